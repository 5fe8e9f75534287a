//! The bytes of a batch between masters. They are those of tonic's codec, which calls into its buffer for each byte of a number.

use bytes::{Buf as _, BufMut as _};
use quorate_proto::{v2::PeerBatch, wire::Wire as _};
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

pub(crate) struct BatchCodec;

impl Codec for BatchCodec {
    type Encode = PeerBatch;
    type Decode = PeerBatch;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BatchCodec {
    type Item = PeerBatch;
    type Error = Status;

    fn encode(&mut self, batch: PeerBatch, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&batch.encode_to_vec());
        Ok(())
    }
}

impl Decoder for BatchCodec {
    type Item = PeerBatch;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<PeerBatch>, Status> {
        let bytes = buffer.copy_to_bytes(buffer.remaining());
        PeerBatch::decode(bytes).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
