//! The codec of the methods that expose a typed `tonic::Streaming`.

use super::undecodable;
use crate::wire::Wire;
use bytes::{Buf as _, BufMut as _};
use std::marker::PhantomData;
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

/// The largest buffer that a stream keeps between messages, so that small messages need no allocation.
const KEPT_BYTES: usize = 8 * 1024;

/// Sends `S` and receives `R`. Tonic's own codec would compile both messages again for its buffer types.
#[derive(Default)]
pub(crate) struct WireCodec<S, R> {
    scratch: Vec<u8>,
    messages: PhantomData<(S, R)>,
}

impl<S, R> Codec for WireCodec<S, R>
where
    S: Wire + Default + Send + 'static,
    R: Wire + Default + Send + 'static,
{
    type Encode = S;
    type Decode = R;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<S: Wire, R> Encoder for WireCodec<S, R> {
    type Item = S;
    type Error = Status;

    fn encode(&mut self, message: S, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        self.scratch.clear();
        self.scratch.reserve(message.encoded_len());
        message.append_to(&mut self.scratch);
        buffer.put_slice(&self.scratch);

        if self.scratch.capacity() > KEPT_BYTES {
            self.scratch = Vec::new();
        }
        Ok(())
    }
}

impl<S, R: Wire> Decoder for WireCodec<S, R> {
    type Item = R;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<R>, Status> {
        R::decode(buffer.copy_to_bytes(buffer.remaining())).map(Some).map_err(undecodable)
    }
}
