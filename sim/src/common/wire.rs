//! Encodes messages for the simulated network. Events carry only bytes, so the encoding identifies the
//! protobuf package of each message.

use bytes::{Buf as _, Bytes};
use prost::DecodeError;
use quorate_core::{codec, command::LogProposal, level::FEATURE_LEVEL};
use quorate_proto::{v1 as pb, v2, wire::Wire};

/// The first byte of a message of `quorate.v2`. No protobuf message begins with it, because no field has the number 0.
const V2_PREFIX: u8 = 0;

/// A message of either package.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Either<V1, V2> {
    V1(V1),
    V2(V2),
}

/// The request of a client.
pub(crate) type Request = Either<pb::client_request::Body, v2::Request>;

impl<V1: Wire, V2: Wire> Either<V1, V2> {
    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, DecodeError> {
        if bytes.first() != Some(&V2_PREFIX) {
            return V1::decode(bytes).map(Self::V1);
        }

        bytes.advance(1);
        V2::decode(bytes).map(Self::V2)
    }
}

/// The bytes of the message of `quorate.v2` if there is one, and else those of the message of `quorate.v1`.
pub(crate) fn encode(v1: &impl Wire, v2: Option<&impl Wire>) -> Bytes {
    match v2 {
        Some(v2) => [&[V2_PREFIX], &v2.encode_to_vec()[..]].concat().into(),
        None => v1.encode_to_vec().into(),
    }
}

/// The proposal in a log entry, if it has one. Bytes that do not decode violate an invariant when they are committed.
pub(crate) fn proposal(data: &Bytes) -> Option<LogProposal> {
    if data.is_empty() { None } else { codec::decode_proposal(data, FEATURE_LEVEL).ok() }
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
    pub(crate) fn into_reply(self) -> v2::Reply {
        v2::Reply::new(self.reply, self.tail.unwrap_or_default())
    }
}
