//! What the generated clients and servers call. Messages pass through tonic in their encoded form, so that tonic's code is
//! compiled once, and not for every method. `proto/over_bytes.rs` writes the calls.

pub(crate) mod client;
#[cfg(feature = "grpc")]
pub(crate) mod server;
pub(crate) mod streams;

use crate::wire::Wire;
use bytes::{Buf as _, BufMut as _, Bytes};
use prost::DecodeError;
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

pub(crate) fn encode(message: impl Wire) -> Vec<u8> {
    message.encode_to_vec()
}

/// The status that gRPC specifies for a message that cannot be parsed.
fn undecodable(error: DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// Passes encoded messages through unchanged.
struct Encoded;

impl Codec for Encoded {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Encoded {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
