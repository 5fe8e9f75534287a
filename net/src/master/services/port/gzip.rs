//! Inflates the messages of a gRPC request that its client has compressed. Answers are never compressed, which gRPC allows.

use crate::master::services::etcd::methods::{PREFIX_BYTES, prefix};
use bytes::{Buf as _, Bytes, BytesMut};
use flate2::read::GzDecoder;
use hyper::{HeaderMap, header::HeaderName};
use std::io::Read as _;
use tonic::Status;

const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// Whether a request's messages may be compressed. Removes the header that says so: the services get them inflated.
pub(super) fn take_header(headers: &mut HeaderMap) -> bool {
    headers.get(ENCODING).is_some_and(|it| it == "gzip") && headers.remove(ENCODING).is_some()
}

/// Collects the bytes of a request, and gives out whole messages.
#[derive(Debug, Default)]
pub(super) struct Inflater {
    unread: BytesMut,
}

impl Inflater {
    pub(super) fn push(&mut self, data: &[u8]) {
        self.unread.extend_from_slice(data);
    }

    pub(super) fn unread_bytes(&self) -> usize {
        self.unread.len()
    }

    /// The next message with its prefix, if all of it has arrived. It may have `limit` bytes, both compressed and inflated.
    pub(super) fn next(&mut self, limit: usize) -> Result<Option<Bytes>, Status> {
        let too_large =
            || Status::resource_exhausted(format!("grpc: received message larger than max ({limit})"));
        let Some(mut head) = self.unread.get(..PREFIX_BYTES) else { return Ok(None) };
        let is_compressed = head.get_u8() == 1;
        let length = head.get_u32() as usize;
        if length > limit {
            return Err(too_large());
        }
        if self.unread.len() < PREFIX_BYTES + length {
            return Ok(None);
        }

        let message = self.unread.split_to(PREFIX_BYTES + length).freeze();
        if !is_compressed {
            return Ok(Some(message));
        }

        let mut inflated = Vec::new();
        GzDecoder::new(&message[PREFIX_BYTES..])
            .take(limit as u64 + 1)
            .read_to_end(&mut inflated)
            .map_err(|error| Status::invalid_argument(format!("the request is no valid gzip: {error}")))?;
        if inflated.len() > limit {
            return Err(too_large());
        }
        Ok(Some([prefix(inflated.len(), 0)?, inflated].concat().into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::{Compression, read::GzEncoder};
    use tonic::Code;

    fn framed(flag: u8, body: &[u8]) -> Vec<u8> {
        [&[flag][..], &(body.len() as u32).to_be_bytes(), body].concat()
    }

    fn compressed(message: &[u8]) -> Vec<u8> {
        let mut body = Vec::new();
        GzEncoder::new(message, Compression::fast()).read_to_end(&mut body).unwrap();
        framed(1, &body)
    }

    #[test]
    fn messages_come_out_whole_however_they_are_cut() {
        let bytes = [compressed(&[7; 100]), framed(0, b"plain"), compressed(b"")].concat();
        for size in 1..bytes.len() {
            let mut inflater = Inflater::default();
            let mut found = Vec::new();
            for piece in bytes.chunks(size) {
                inflater.push(piece);
                found.extend(std::iter::from_fn(|| inflater.next(100).unwrap()));
            }
            assert_eq!(found, [framed(0, &[7; 100]), framed(0, b"plain"), framed(0, b"")]);
        }
    }

    #[test]
    fn a_message_that_inflates_beyond_the_limit_or_is_damaged_is_refused() {
        let code = |bytes: &[u8]| Inflater { unread: bytes.into() }.next(100).unwrap_err().code();

        assert_eq!(code(&compressed(&[7; 101])), Code::ResourceExhausted);
        assert_eq!(code(&[1, 0, 0, 0, 101]), Code::ResourceExhausted);
        assert_eq!(code(&framed(1, b"no gzip")), Code::InvalidArgument);
    }
}
