//! The framing of gRPC: the reader that cuts a body into messages, and the counter that charges a caller for them.

use super::pieces;
use crate::choices::Choices;
use quorate_net::{
    fuzzing::{grpc_charges, grpc_messages},
    limits::ETCD_MESSAGE_BYTES,
};
use tonic::Code;

const PREFIX_BYTES: usize = 5;

/// Reads a body of gRPC. The first byte says how it is cut into pieces, and the second how large a message may be.
///
/// # Panics
/// When the messages, the error or the charges differ from those of a plain reading of the whole body.
pub fn run(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let cut = choices.byte();
    let limit = match choices.byte() {
        0 => ETCD_MESSAGE_BYTES,
        small => small.into(),
    };
    let body = choices.rest();
    let pieces = pieces(body, cut);

    let read = grpc_messages(&pieces, limit);
    let read = Vec::from_iter(read.iter().map(|item| item.as_deref().map_err(tonic::Status::code)));
    assert_eq!(read, messages(body, limit), "with a limit of {limit}");

    let mut arrived = 0;
    for (piece, charged) in pieces.iter().zip(grpc_charges(&pieces)) {
        arrived += piece.len();
        assert_eq!(charged, charges(&body[..arrived]), "after {arrived} bytes");
    }
}

/// The flag and the length in front of a message, and what follows them.
fn split_prefix(body: &[u8]) -> Option<(u8, usize, &[u8])> {
    let (&[flag, length @ ..], rest) = body.split_first_chunk::<PREFIX_BYTES>()?;
    Some((flag, u32::from_be_bytes(length) as usize, rest))
}

/// The messages of a whole body, up to the first error.
fn messages(mut body: &[u8], limit: usize) -> Vec<Result<&[u8], Code>> {
    let mut all = Vec::new();
    while !body.is_empty() && all.last().is_none_or(Result::is_ok) {
        all.push(match split_prefix(body) {
            Some((1.., ..)) => Err(Code::Unimplemented),
            Some((_, length, _)) if length > limit => Err(Code::ResourceExhausted),
            Some((_, length, rest)) if length <= rest.len() => {
                body = &rest[length..];
                Ok(&rest[..length])
            }
            _ => Err(Code::InvalidArgument),
        });
    }
    all
}

/// The bytes behind the last whole message, and the longest length that was announced.
fn charges(mut body: &[u8]) -> (usize, usize) {
    let mut longest = 0;
    while let Some((_, length, rest)) = split_prefix(body) {
        longest = longest.max(length);
        let Some(rest) = rest.get(length..) else { break };
        body = rest;
    }
    (body.len(), longest.min(ETCD_MESSAGE_BYTES))
}
