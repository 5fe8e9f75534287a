//! Encodes messages for the simulated network. Events carry only bytes, so the encoding identifies the
//! protobuf package of each message.

use bytes::{Buf as _, Bytes};
use prost::DecodeError;
use quorate_proto::{v1 as pb, v2, wire::Wire};

/// The first byte of a message of `quorate.v2`. No protobuf message begins with it, because no field has the number 0.
const ADDED: u8 = 0;

/// A message of either package.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Either<Released, Added> {
    Released(Released),
    Added(Added),
}

/// The request of a client.
pub(crate) type Request = Either<pb::client_request::Body, v2::AddedRequest>;

impl<Released: Wire, Added: Wire> Either<Released, Added> {
    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, DecodeError> {
        if bytes.first() != Some(&ADDED) {
            return Released::decode(bytes).map(Self::Released);
        }

        bytes.advance(1);
        Added::decode(bytes).map(Self::Added)
    }
}

/// The bytes of the added message if there is one, and else those of the released one.
pub(crate) fn encode(released: &impl Wire, added: Option<&impl Wire>) -> Bytes {
    match added {
        Some(added) => [&[ADDED], &added.encode_to_vec()[..]].concat().into(),
        None => released.encode_to_vec().into(),
    }
}

/// A master's answer, with what a real connection carries beside it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Answer {
    pub(crate) reply: pb::ClientReply,
    /// `None`: the master's program knows no tails, so their absence says nothing.
    pub(crate) tail: Option<v2::ReplyTail>,
    pub(crate) reason: pb::RefusalReason,
}

/// An [`Answer`] whose messages are encoded, so that this crate does not compile their codecs again.
#[derive(prost::Message)]
struct EncodedAnswer {
    #[prost(bytes = "bytes", required, tag = "1")]
    reply: Bytes,
    #[prost(bytes = "bytes", optional, tag = "2")]
    tail: Option<Bytes>,
    #[prost(enumeration = "pb::RefusalReason", tag = "3")]
    reason: i32,
}

impl Answer {
    pub(crate) fn encode_to_vec(&self) -> Vec<u8> {
        prost::Message::encode_to_vec(&EncodedAnswer {
            reply: self.reply.encode_to_vec().into(),
            tail: self.tail.as_ref().map(|tail| tail.encode_to_vec().into()),
            reason: self.reason.into(),
        })
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let encoded: EncodedAnswer = prost::Message::decode(bytes)?;
        Ok(Self {
            reason: encoded.reason(),
            reply: Wire::decode(encoded.reply)?,
            tail: encoded.tail.map(Wire::decode).transpose()?,
        })
    }

    /// What the client library hands to a caller that reads tails.
    pub(crate) fn into_full(self) -> v2::FullReply {
        v2::FullReply::new(self.reply, self.tail.unwrap_or_default())
    }
}
