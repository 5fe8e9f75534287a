//! The bytes of an entry: version byte, command tag (16 bits), length (32 bits), bincode payload.
//!
//! All numbers are little-endian. Tags and the fields of payloads are append-only. Messages of the API are stored as protobuf
//! bytes inside the payload, so that they can grow. No other module uses bincode.
//!
//! [`encode_proposal`] and [`decode_proposal`] take the tags and the fields from `command/table.rs`.

mod fields;

pub use crate::released::codec::{decode, decode_full, decode_known, encode, encode_at, encode_full};

use crate::{
    command::{FIRST_V2_TAG, LogCommand, LogProposal, RequestId, with_commands},
    level::{self, REQUEST_DIGESTS_LEVEL, VERSION},
    limits::ENTRY_BYTES,
    types::{ClusterTime, SessionId},
};
use bincode::{
    config::{Configuration, Fixint, Limit, LittleEndian},
    enc::write::{SizeWriter, Writer},
    error::EncodeError,
};
use bytes::{BufMut, Bytes, BytesMut};
use fields::{Blob, Payload, message, optional_message};
use quorate_proto::v1 as pb;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Why bytes are not an entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CodecError(pub String);

const HEADER_BYTES: usize = 7;

/// Not a command: the payload is a caller, followed by the tag and the payload of a command that has no field
/// for its caller.
const WITH_CALLER: u16 = 129;
/// Not a command: the payload is the digest of a request, followed by the tag and the payload of its command.
const WITH_DIGEST: u16 = 0x8000;

/// The start of every payload.
#[derive(Serialize, Deserialize)]
struct Header {
    time: ClusterTime,
    wall_ms: u64,
    /// The request's session, sequence and lowest open sequence.
    request: Option<(SessionId, u64, u64)>,
}

/// What precedes the fields of a command; see [`FIRST_V2_TAG`].
#[derive(Serialize)]
#[serde(untagged)]
enum Prefix {
    V1(Header),
    V2(Header, Option<Blob>),
}

const fn configuration() -> Configuration<LittleEndian, Fixint, Limit<ENTRY_BYTES>> {
    bincode::config::standard().with_fixed_int_encoding().with_limit::<ENTRY_BYTES>()
}

/// Encodes a value with bincode.
pub(crate) fn pack(value: &impl Serialize) -> Vec<u8> {
    // The size is counted first: a vector that grows with each field would be copied over and over.
    let mut size = SizeWriter::default();
    let counted = bincode::serde::encode_into_writer(value, &mut size, configuration());

    let mut bytes = Appended(Vec::with_capacity(size.bytes_written));
    let written =
        counted.and_then(|()| bincode::serde::encode_into_writer(value, &mut bytes, configuration()));
    written.expect("numbers, strings and bytes always encode");
    bytes.0
}

/// A bincode writer that appends to a vector.
struct Appended(Vec<u8>);

impl Writer for Appended {
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// Decodes a value from the front of these bytes. Returns it, and how many bytes it takes.
pub(crate) fn unpack_front<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, usize), CodecError> {
    unpack_at(bytes, 0)
}

fn unpack_at<'a, T: Deserialize<'a>>(bytes: &'a [u8], start: usize) -> Result<(T, usize), CodecError> {
    bincode::serde::borrow_decode_from_slice(&bytes[start..], configuration())
        .map_err(|error| CodecError(format!("payload of {} bytes: {error}", bytes.len())))
}

/// Decodes a value that must take up all of these bytes.
pub(crate) fn unpack<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, CodecError> {
    unpack_rest(bytes, 0)
}

/// Decodes a value that must take up all bytes from `start` on.
fn unpack_rest<'a, T: Deserialize<'a>>(bytes: &'a [u8], start: usize) -> Result<T, CodecError> {
    let (value, length) = unpack_at(bytes, start)?;
    let used = start + length;
    if used != bytes.len() {
        return Err(CodecError(format!(
            "payload of {} bytes: only {used} of them have a meaning",
            bytes.len()
        )));
    }
    Ok(value)
}

/// Encodes an entry as a cluster at this feature level writes it. Every binary that supports the level can
/// read it.
#[must_use]
pub fn encode_proposal(proposal: &LogProposal, level: u32) -> Bytes {
    entry(level, proposal.digest, tag_and_payload(proposal))
}

pub(crate) fn tag_and_payload(proposal: &LogProposal) -> (u16, Vec<u8>) {
    let request = proposal.request.map(|id| (id.session, id.sequence, id.lowest_open));
    let header = Header { time: proposal.time, wall_ms: proposal.wall_ms, request };
    let caller = proposal.caller.as_deref();

    let tag = proposal.command.tag();
    if tag >= FIRST_V2_TAG {
        return (tag, pack_fields(&Prefix::V2(header, caller.map(message::write)), &proposal.command));
    }

    let command = (tag, pack_fields(&Prefix::V1(header), &proposal.command));
    match caller {
        Some(caller) => with_caller(caller, command),
        None => command,
    }
}

/// See [`WITH_CALLER`].
pub(crate) fn with_caller(caller: &pb::Caller, (tag, payload): (u16, Vec<u8>)) -> (u16, Vec<u8>) {
    (WITH_CALLER, [pack(&(message::write(caller), tag)), payload].concat())
}

fn pack_fields(prefix: &Prefix, command: &LogCommand) -> Vec<u8> {
    macro_rules! encoders {
        ($(
            $(#[$doc:meta])*
            $name:ident $({ $($field:ident: $type:ty as $format:ident),* $(,)? })? => $tag:literal, $rest:tt;
        )*) => {
            match command {
                $(LogCommand::$name $({ $($field),* })? => {
                    pack(&(prefix, $($(fields::$format::write($field),)*)?))
                })*
            }
        };
    }
    with_commands!(encoders)
}

/// Frames the tag and the payload of a command.
pub(crate) fn entry(level: u32, digest: Option<u64>, (tag, payload): (u16, Vec<u8>)) -> Bytes {
    let length = payload.len() + digest.map_or(0, |digest| size_of_val(&digest) + size_of_val(&tag));
    let mut bytes = BytesMut::with_capacity(HEADER_BYTES + length);
    bytes.put_u8(level::version(level));
    bytes.put_u16_le(if digest.is_some() { WITH_DIGEST } else { tag });
    bytes.put_u32_le(u32::try_from(length).unwrap_or(u32::MAX));

    if let Some(digest) = digest {
        bytes.put_u64_le(digest);
        bytes.put_u16_le(tag);
    }
    bytes.put_slice(&payload);
    bytes.freeze()
}

/// Decodes an entry as a binary does that supports the feature levels up to `known`.
///
/// # Errors
/// An unknown version or tag, a wrong length, a payload that does not decode.
pub fn decode_proposal(bytes: &Bytes, known: u32) -> Result<LogProposal, CodecError> {
    let Some((&[version, tag_low, tag_high, ref length @ ..], payload)) =
        bytes.split_first_chunk::<HEADER_BYTES>()
    else {
        return Err(CodecError(format!(
            "entry of {} bytes: it must have {HEADER_BYTES} at least",
            bytes.len()
        )));
    };
    if !(VERSION..=level::version(known)).contains(&version) {
        let newest = level::version(known);
        return Err(CodecError(format!(
            "entry of version {version}: this program knows up to version {newest}"
        )));
    }

    let length = u32::from_le_bytes(*length) as usize;
    if length != payload.len() || bytes.len() > ENTRY_BYTES {
        let there = payload.len();
        return Err(CodecError(format!(
            "payload of {there} bytes: it says {length}, and {ENTRY_BYTES} is the limit"
        )));
    }

    let (digest, tag, payload) = match u16::from_le_bytes([tag_low, tag_high]) {
        WITH_DIGEST if known >= REQUEST_DIGESTS_LEVEL => {
            let ((digest, tag), used) = unpack_front(payload)?;
            (Some(digest), tag, &payload[used..])
        }
        tag => (None, tag, payload),
    };

    let mut proposal = decode_payload(tag, &bytes.slice_ref(payload))?;
    if proposal.level() > known {
        return Err(unknown(tag));
    }

    proposal.digest = digest;
    Ok(proposal)
}

fn decode_payload(tag: u16, bytes: &Bytes) -> Result<LogProposal, CodecError> {
    if tag == WITH_CALLER {
        return decode_with_caller(bytes);
    }

    // An unknown tag is reported as such, whatever its payload is.
    let decode_fields = decoder(tag).ok_or_else(|| unknown(tag))?;
    let (Header { time, wall_ms, request }, caller, command) = if tag < FIRST_V2_TAG {
        let (header, start) = unpack_front(bytes)?;
        (header, None, decode_fields(&Payload { tag, bytes }, start)?)
    } else {
        let ((header, caller), start) = unpack_front(bytes)?;
        let payload = Payload { tag, bytes: &bytes.slice(start..) };
        (header, optional_message::read(caller, &payload)?.map(Arc::new), decode_fields(&payload, 0)?)
    };

    let request =
        request.map(|(session, sequence, lowest_open)| RequestId { session, sequence, lowest_open });
    Ok(LogProposal { time, wall_ms, request, digest: None, caller, command })
}

fn decode_with_caller(bytes: &Bytes) -> Result<LogProposal, CodecError> {
    let ((caller, tag), start) = unpack_front(bytes)?;
    if tag == WITH_CALLER {
        return Err(CodecError("a command with two callers: it has at most one".to_owned()));
    }

    let caller = Arc::new(message::read(caller, &Payload { tag, bytes })?);
    if tag >= FIRST_V2_TAG {
        return Err(unknown(tag));
    }
    Ok(LogProposal { caller: Some(caller), ..decode_payload(tag, &bytes.slice(start..))? })
}

/// Decodes the fields of one command, which begin at an offset of the payload.
type Decoder = fn(&Payload<'_>, usize) -> Result<LogCommand, CodecError>;

#[deny(unreachable_patterns, reason = "two commands must not share a tag")]
fn decoder(tag: u16) -> Option<Decoder> {
    macro_rules! decoders {
        ($(
            $(#[$doc:meta])*
            $name:ident $({ $($field:ident: $type:ty as $format:ident),* $(,)? })? => $tag:literal, $rest:tt;
        )*) => {
            match tag {
                WITH_CALLER | WITH_DIGEST => None,
                $($tag => Some(|payload, start| {
                    let ($($($field,)*)?) = unpack_rest(payload.bytes, start)?;
                    Ok(LogCommand::$name $({ $($field: fields::$format::read($field, payload)?),* })?)
                }),)*
                _ => None,
            }
        };
    }
    with_commands!(decoders)
}

fn unknown(tag: u16) -> CodecError {
    CodecError(format!("command tag {tag}: this program does not know it"))
}

#[cfg(test)]
mod tests;
