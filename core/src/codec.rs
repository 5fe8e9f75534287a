//! The bytes of an entry: version byte, command tag (16 bits), length (32 bits), bincode payload.
//!
//! All numbers are little-endian. Tags and the fields of payloads are append-only. Messages of the API are stored as protobuf
//! bytes inside the payload, so that they can grow. No other module uses bincode.

mod added;

use crate::{
    command::{Command, Expected, FullCommand, FullProposal, Proposal, RequestId, keys},
    level::{self, FEATURE_LEVEL, FIRST_LEVEL, REQUEST_DIGESTS_LEVEL, VERSION},
    limits::ENTRY_BYTES,
    types::{AttemptId, ClusterTime, Epoch, ExecutorId, Incarnation, JobId, LeaseId, SessionId, TaskKey},
};
use bincode::{
    config::{Configuration, Fixint, Limit, LittleEndian},
    enc::write::{SizeWriter, Writer},
    error::EncodeError,
};
use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use quorate_proto::v1 as pb;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Why bytes are not an entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CodecError(pub String);

const HEADER_BYTES: usize = 7;

/// Names the released commands in entries; each feature begins at a multiple of 16. A number is never reused.
mod tag {
    pub(super) const OPEN_SESSION: u16 = 1;
    pub(super) const CLOSE_SESSION: u16 = 2;
    pub(super) const EXPIRE_LEASES: u16 = 3;
    pub(super) const PUT: u16 = 16;
    pub(super) const DELETE: u16 = 17;
    pub(super) const COMPARE_AND_SET: u16 = 18;
    pub(super) const REGISTER_EXECUTOR: u16 = 32;
    pub(super) const DEREGISTER_EXECUTOR: u16 = 33;
    pub(super) const REMOVE_EXECUTOR: u16 = 34;
    pub(super) const REPORT_ATTEMPTS: u16 = 35;
    pub(super) const ATTEMPT_REFUSED: u16 = 36;
    pub(super) const DRAIN_EXECUTOR: u16 = 37;
    pub(super) const SUBMIT_JOB: u16 = 48;
    pub(super) const CANCEL_JOB: u16 = 49;
    pub(super) const DELETE_JOB: u16 = 50;
    pub(super) const PLACE: u16 = 51;
    pub(super) const FORCE_CANCEL: u16 = 52;
    pub(super) const FORGET_JOBS: u16 = 53;
    pub(super) const CHANGE_MEMBERS: u16 = 64;
    pub(super) const FOUND_MEMBERS: u16 = 65;
    pub(super) const KNOW_MEMBER: u16 = 66;
    pub(super) const LEAVE_JOINT: u16 = 67;
    pub(super) const REFUSE_CHANGE: u16 = 68;
    pub(super) const HOLD_LEVEL: u16 = 72;
    pub(super) const SET_LEVEL: u16 = 73;
    pub(super) const RAISE_ALARM: u16 = 80;
    pub(super) const DISARM_ALARM: u16 = 81;
    pub(super) const CLEAR_ALARM: u16 = 82;
    pub(super) const RAISE_TIMESTAMP_BOUND: u16 = 96;
    pub(super) const CATALOG: u16 = 97;
    pub(super) const CLEAN_CATALOG: u16 = 98;
    pub(super) const KEYS: u16 = 112;
    pub(super) const EXPIRE_KEY_LEASES: u16 = 113;
    pub(super) const COMPACT_KEYS: u16 = 114;
    pub(super) const USERS: u16 = 128;
    pub(super) const AS: u16 = 129;
    pub(super) const JOBS: u16 = 144;
    pub(super) const START_RUNS: u16 = 145;
    pub(super) const SOURCES: u16 = 160;
}

/// The start of every payload.
#[derive(Serialize, Deserialize)]
struct Header {
    time: ClusterTime,
    wall_ms: u64,
    /// The request's session, sequence and lowest open sequence.
    request: Option<(SessionId, u64, u64)>,
}

impl Header {
    fn new(time: ClusterTime, wall_ms: u64, request: Option<RequestId>) -> Self {
        Self { time, wall_ms, request: request.map(|it| (it.session, it.sequence, it.lowest_open)) }
    }
}

/// Bytes that are copied at once, not one by one.
struct Blob(Bytes);

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl serde::de::Visitor<'_> for Visitor {
            type Value = Blob;

            fn expecting(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                formatter.write_str("bytes")
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Blob, E> {
                Ok(Blob(Bytes::copy_from_slice(bytes)))
            }

            fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Blob, E> {
                Ok(Blob(bytes.into()))
            }
        }
        deserializer.deserialize_byte_buf(Visitor)
    }
}

/// What a compare-and-set expects. The variants' order is their number: append only.
#[derive(Serialize, Deserialize)]
enum WireExpected {
    Absent,
    Value(Blob),
    ModRevision(u64),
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
    bincode::serde::borrow_decode_from_slice(bytes, configuration())
        .map_err(|error| CodecError(format!("payload of {} bytes: {error}", bytes.len())))
}

/// Decodes a value that must take up all of these bytes.
pub(crate) fn unpack<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, CodecError> {
    let (value, used) = unpack_front(bytes)?;
    if used != bytes.len() {
        return Err(CodecError(format!(
            "payload of {} bytes: only {used} of them have a meaning",
            bytes.len()
        )));
    }
    Ok(value)
}

/// The bytes of a proposal at the first feature level, which every program can read.
#[must_use]
pub fn encode(proposal: &Proposal) -> Bytes {
    encode_at(proposal, FIRST_LEVEL)
}

/// The bytes of a proposal, as a cluster at this feature level writes them. Every program that supports the level can read
/// them.
#[must_use]
pub fn encode_at(proposal: &Proposal, level: u32) -> Bytes {
    let header = Header::new(proposal.time, proposal.wall_ms, proposal.request);
    entry(level, None, encode_command(&header, &proposal.command))
}

/// Like [`encode_at`], for any command.
#[must_use]
pub fn encode_full(proposal: &FullProposal, level: u32) -> Bytes {
    let header = Header::new(proposal.time, proposal.wall_ms, proposal.request);
    let command = match &proposal.command {
        FullCommand::Released(command) => encode_command(&header, command),
        FullCommand::Added(command, caller) => added::encode(&header, caller.as_deref(), command),
    };
    entry(level, proposal.digest, command)
}

fn entry(level: u32, digest: Option<u64>, (tag, payload): (u16, Vec<u8>)) -> Bytes {
    let length = payload.len() + digest.map_or(0, |digest| size_of_val(&digest) + size_of_val(&tag));
    let mut bytes = BytesMut::with_capacity(HEADER_BYTES + length);
    bytes.put_u8(level::version(level));
    bytes.put_u16_le(if digest.is_some() { added::WITH_DIGEST } else { tag });
    bytes.put_u32_le(u32::try_from(length).unwrap_or(u32::MAX));

    if let Some(digest) = digest {
        bytes.put_u64_le(digest);
        bytes.put_u16_le(tag);
    }
    bytes.put_slice(&payload);
    bytes.freeze()
}

/// Returns the tag and the payload of a command.
fn encode_command(header: &Header, command: &Command) -> (u16, Vec<u8>) {
    let blob = |bytes: &Bytes| Blob(bytes.clone());
    match command {
        Command::OpenSession { ttl_ms } => (tag::OPEN_SESSION, pack(&(header, ttl_ms))),
        Command::CloseSession { session } => (tag::CLOSE_SESSION, pack(&(header, session))),
        Command::ExpireLeases { leases } => (tag::EXPIRE_LEASES, pack(&(header, leases))),
        Command::Put { key, value } => (tag::PUT, pack(&(header, blob(key), blob(value)))),
        Command::Delete { key } => (tag::DELETE, pack(&(header, blob(key)))),
        Command::CompareAndSet { key, expected, value } => {
            let expected = match expected {
                Expected::Absent => WireExpected::Absent,
                Expected::Value(value) => WireExpected::Value(blob(value)),
                Expected::ModRevision(revision) => WireExpected::ModRevision(*revision),
            };
            (tag::COMPARE_AND_SET, pack(&(header, blob(key), expected, blob(value))))
        }
        Command::RegisterExecutor { request, ttl_ms, grace_ms } => {
            (tag::REGISTER_EXECUTOR, pack(&(header, message(request), ttl_ms, grace_ms)))
        }
        Command::DeregisterExecutor { executor, incarnation } => {
            (tag::DEREGISTER_EXECUTOR, pack(&(header, executor, incarnation)))
        }
        Command::RemoveExecutor { executor } => (tag::REMOVE_EXECUTOR, pack(&(header, executor))),
        Command::ReportAttempts { executor, incarnation, reports } => {
            let reports: Vec<_> = reports.iter().map(message).collect();
            (tag::REPORT_ATTEMPTS, pack(&(header, executor, incarnation, reports)))
        }
        Command::AttemptRefused { executor, attempt } => {
            let AttemptId { task: TaskKey { job, number }, epoch } = attempt;
            (tag::ATTEMPT_REFUSED, pack(&(header, executor, job.as_str(), number, epoch)))
        }
        Command::DrainExecutor { executor, drain, deadline_ms } => {
            (tag::DRAIN_EXECUTOR, pack(&(header, executor, *drain as i32, deadline_ms)))
        }
        Command::SubmitJob { id, specification } => {
            (tag::SUBMIT_JOB, pack(&(header, id.as_ref().map(JobId::as_str), message(specification))))
        }
        Command::CancelJob { id, timeout_ms } => (tag::CANCEL_JOB, pack(&(header, id.as_str(), timeout_ms))),
        Command::DeleteJob { id } => (tag::DELETE_JOB, pack(&(header, id.as_str()))),
        Command::Place => (tag::PLACE, pack(&(header,))),
        Command::ForceCancel { jobs } => {
            let jobs: Vec<_> = jobs.iter().map(JobId::as_str).collect();
            (tag::FORCE_CANCEL, pack(&(header, jobs)))
        }
        Command::ForgetJobs { jobs } => {
            let jobs: Vec<_> = jobs.iter().map(JobId::as_str).collect();
            (tag::FORGET_JOBS, pack(&(header, jobs)))
        }
        Command::ChangeMembers { changes } => {
            let changes: Vec<_> = changes.iter().map(message).collect();
            (tag::CHANGE_MEMBERS, pack(&(header, changes)))
        }
        Command::FoundMembers { members } => {
            let members: Vec<_> = members.iter().map(message).collect();
            (tag::FOUND_MEMBERS, pack(&(header, members)))
        }
        Command::KnowMember { node, storage } => (tag::KNOW_MEMBER, pack(&(header, node, storage))),
        Command::LeaveJoint => (tag::LEAVE_JOINT, pack(&(header,))),
        Command::RefuseChange { reason } => (tag::REFUSE_CHANGE, pack(&(header, reason.as_str()))),
        Command::HoldLevel { most } => (tag::HOLD_LEVEL, pack(&(header, most))),
        Command::SetLevel { level } => (tag::SET_LEVEL, pack(&(header, level))),
        Command::RaiseAlarm { alarm } => (tag::RAISE_ALARM, pack(&(header, message(alarm)))),
        Command::DisarmAlarm { node } => (tag::DISARM_ALARM, pack(&(header, node))),
        Command::ClearAlarm { node } => (tag::CLEAR_ALARM, pack(&(header, node))),
        Command::RaiseTimestampBound { until_ms } => (tag::RAISE_TIMESTAMP_BOUND, pack(&(header, until_ms))),
        Command::Catalog { request, at } => (tag::CATALOG, pack(&(header, message(request.as_ref()), at))),
        Command::CleanCatalog => (tag::CLEAN_CATALOG, pack(&(header,))),
        Command::Keys { request, once } => (tag::KEYS, pack(&(header, message(request.as_ref()), once))),
        Command::ExpireKeyLeases => (tag::EXPIRE_KEY_LEASES, pack(&(header,))),
        Command::CompactKeys { revision } => (tag::COMPACT_KEYS, pack(&(header, revision))),
        Command::Users { change } => {
            let request = pb::ChangeUsersRequest { request_id: None, change: Some(change.as_ref().clone()) };
            (tag::USERS, pack(&(header, message(&request))))
        }
        Command::Jobs { request } => (tag::JOBS, pack(&(header, message(request.as_ref())))),
        Command::Sources { request } => (tag::SOURCES, pack(&(header, message(request.as_ref())))),
        Command::StartRuns { runs } => {
            (tag::START_RUNS, pack(&(header, runs.iter().map(message).collect::<Vec<_>>())))
        }
        Command::As { caller, command } => {
            let (inner, payload) = encode_command(header, command);
            (tag::AS, [pack(&(message(caller.as_ref()), inner)), payload].concat())
        }
    }
}

/// The proposal in these bytes, if this program supports it. It lacks the [digest](FullProposal::digest) of its
/// request, so a replica of a cluster at feature level 11 needs [`decode_full`].
///
/// # Errors
/// An unknown version or tag, a wrong length, a payload that does not decode; or an added command, which needs [`decode_full`].
pub fn decode(bytes: &Bytes) -> Result<Proposal, CodecError> {
    decode_known(bytes, FEATURE_LEVEL)
}

/// The proposal in these bytes, as a program reads it that supports feature levels up to `known`.
///
/// # Errors
/// As [`decode`].
pub fn decode_known(bytes: &Bytes, known: u32) -> Result<Proposal, CodecError> {
    let proposal = decode_full(bytes, known)?;
    let level = proposal.command.level();

    proposal
        .into_released()
        .ok_or_else(|| CodecError(format!("a command of feature level {level}: `decode_full` reads it")))
}

/// Like [`decode_known`], for any command.
///
/// # Errors
/// An unknown version or tag, a wrong length, a payload that does not decode.
pub fn decode_full(bytes: &Bytes, known: u32) -> Result<FullProposal, CodecError> {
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
        added::WITH_DIGEST if known >= REQUEST_DIGESTS_LEVEL => {
            let ((digest, tag), used) = unpack_front(payload)?;
            (Some(digest), tag, &payload[used..])
        }
        tag => (None, tag, payload),
    };

    let (header, command) = if tag < added::FIRST_TAG {
        decode_command(tag, &bytes.slice_ref(payload)).map(|(header, command)| (header, command.into()))?
    } else {
        added::decode(tag, &bytes.slice_ref(payload))?
    };
    if command.level() > known {
        return Err(unknown(tag));
    }

    let request =
        header.request.map(|(session, sequence, lowest_open)| RequestId { session, sequence, lowest_open });
    Ok(FullProposal { time: header.time, wall_ms: header.wall_ms, request, command, digest })
}

fn decode_command(tag: u16, payload: &Bytes) -> Result<(Header, Command), CodecError> {
    Ok(match tag {
        tag::OPEN_SESSION => {
            let (header, ttl_ms) = unpack(payload)?;
            (header, Command::OpenSession { ttl_ms })
        }
        tag::CLOSE_SESSION => {
            let (header, session) = unpack(payload)?;
            (header, Command::CloseSession { session })
        }
        tag::EXPIRE_LEASES => {
            let (header, leases): (_, Vec<LeaseId>) = unpack(payload)?;
            (header, Command::ExpireLeases { leases })
        }
        tag::PUT..=tag::COMPARE_AND_SET => decode_keyvalue(tag, payload)?,
        tag::REGISTER_EXECUTOR..=tag::DRAIN_EXECUTOR => decode_fleet(tag, payload)?,
        tag::SUBMIT_JOB..=tag::FORGET_JOBS | tag::START_RUNS => decode_jobs(tag, payload)?,
        tag::JOBS | tag::SOURCES => {
            let (header, request) = unpack(payload)?;
            let request: Box<pb::ClientRequest> = Box::new(parse_message(request)?);
            request.body.as_ref().ok_or_else(|| unknown(tag))?;
            (header, if tag == tag::JOBS { Command::Jobs { request } } else { Command::Sources { request } })
        }
        tag::CHANGE_MEMBERS..=tag::REFUSE_CHANGE => decode_members(tag, payload)?,
        tag::KEYS..=tag::COMPACT_KEYS => decode_keys(tag, payload)?,
        tag::USERS..=tag::AS => decode_users(tag, payload)?,
        tag::HOLD_LEVEL => {
            let (header, most) = unpack(payload)?;
            (header, Command::HoldLevel { most })
        }
        tag::SET_LEVEL => {
            let (header, level) = unpack(payload)?;
            (header, Command::SetLevel { level })
        }
        tag::RAISE_ALARM => {
            let (header, alarm) = unpack(payload)?;
            (header, Command::RaiseAlarm { alarm: parse_message(alarm)? })
        }
        tag::DISARM_ALARM => {
            let (header, node) = unpack(payload)?;
            (header, Command::DisarmAlarm { node })
        }
        tag::CLEAR_ALARM => {
            let (header, node) = unpack(payload)?;
            (header, Command::ClearAlarm { node })
        }
        tag::RAISE_TIMESTAMP_BOUND => {
            let (header, until_ms) = unpack(payload)?;
            (header, Command::RaiseTimestampBound { until_ms })
        }
        tag::CATALOG => {
            let (header, request, at) = unpack(payload)?;
            let request: pb::ClientRequest = parse_message(request)?;
            if request.body.is_none() {
                return Err(CodecError("a request to the catalog: this program does not know it".to_owned()));
            }
            (header, Command::Catalog { request: Box::new(request), at })
        }
        tag::CLEAN_CATALOG => {
            let (header,) = unpack(payload)?;
            (header, Command::CleanCatalog)
        }
        _ => return Err(unknown(tag)),
    })
}

fn unknown(tag: u16) -> CodecError {
    CodecError(format!("command tag {tag}: this program does not know it"))
}

fn decode_keyvalue(tag: u16, payload: &Bytes) -> Result<(Header, Command), CodecError> {
    Ok(match tag {
        tag::PUT => {
            let (header, key, value) = unpack(payload)?;
            (header, Command::Put { key: payload.slice_ref(key), value: payload.slice_ref(value) })
        }
        tag::DELETE => {
            let (header, Blob(key)) = unpack(payload)?;
            (header, Command::Delete { key })
        }
        _ => {
            let (header, Blob(key), expected, Blob(value)) = unpack(payload)?;
            let expected = match expected {
                WireExpected::Absent => Expected::Absent,
                WireExpected::Value(Blob(value)) => Expected::Value(value),
                WireExpected::ModRevision(revision) => Expected::ModRevision(revision),
            };
            (header, Command::CompareAndSet { key, expected, value })
        }
    })
}

fn decode_keys(tag: u16, payload: &Bytes) -> Result<(Header, Command), CodecError> {
    Ok(match tag {
        tag::KEYS => {
            let (header, request, once) = unpack(payload)?;
            // The values stay parts of the entry, so that memory holds each once.
            let request: pb::KeysRequest = parse_message(Blob(payload.slice_ref(request)))?;
            // The store relies on these checks, and an unknown call fails them.
            keys::check(&request, true)
                .map_err(|why| CodecError(format!("a call on keys: {}", why.message)))?;
            (header, Command::Keys { request: Box::new(request), once })
        }
        tag::EXPIRE_KEY_LEASES => {
            let (header,) = unpack(payload)?;
            (header, Command::ExpireKeyLeases)
        }
        _ => {
            let (header, revision) = unpack(payload)?;
            (header, Command::CompactKeys { revision })
        }
    })
}

fn decode_users(tag: u16, payload: &Bytes) -> Result<(Header, Command), CodecError> {
    if tag == tag::USERS {
        let (header, request) = unpack(payload)?;
        let change = parse_message::<pb::ChangeUsersRequest>(request)?.change.ok_or_else(|| unknown(tag))?;
        return Ok((header, Command::Users { change: Box::new(change) }));
    }

    let ((caller, inner), used) = unpack_front(payload)?;
    if inner == tag::AS {
        return Err(CodecError("a command with two callers: it has at most one".to_owned()));
    }
    let caller = parse_message::<pb::Caller>(caller)?.into();
    let (header, command) = decode_command(inner, &payload.slice(used..))?;
    Ok((header, Command::As { caller, command: Box::new(command) }))
}

fn decode_fleet(tag: u16, payload: &[u8]) -> Result<(Header, Command), CodecError> {
    Ok(match tag {
        tag::REGISTER_EXECUTOR => {
            let (header, request, ttl_ms, grace_ms) = unpack(payload)?;
            (header, Command::RegisterExecutor { request: parse_message(request)?, ttl_ms, grace_ms })
        }
        tag::DEREGISTER_EXECUTOR => {
            let (header, executor, incarnation) = unpack(payload)?;
            (header, Command::DeregisterExecutor { executor, incarnation })
        }
        tag::REMOVE_EXECUTOR => {
            let (header, executor) = unpack(payload)?;
            (header, Command::RemoveExecutor { executor })
        }
        tag::REPORT_ATTEMPTS => {
            let (header, executor, incarnation, reports): (_, ExecutorId, Incarnation, Vec<Blob>) =
                unpack(payload)?;
            let reports: Result<Vec<pb::AttemptReport>, _> = reports.into_iter().map(parse_message).collect();
            (header, Command::ReportAttempts { executor, incarnation, reports: reports? })
        }
        tag::DRAIN_EXECUTOR => {
            let (header, executor, drain, deadline_ms): (_, _, i32, _) = unpack(payload)?;
            let drain = pb::ExecutorDrain::try_from(drain)
                .map_err(|_| CodecError(format!("drain {drain}: this program does not know it")))?;
            (header, Command::DrainExecutor { executor, drain, deadline_ms })
        }
        _ => {
            let (header, executor, job, number, epoch): (_, _, String, _, Epoch) = unpack(payload)?;
            let attempt = AttemptId { task: TaskKey { job: parse_job(&job)?, number }, epoch };
            (header, Command::AttemptRefused { executor, attempt })
        }
    })
}

fn decode_jobs(tag: u16, payload: &[u8]) -> Result<(Header, Command), CodecError> {
    Ok(match tag {
        tag::SUBMIT_JOB => {
            let (header, id, specification): (_, Option<String>, _) = unpack(payload)?;
            let id = id.as_deref().map(parse_job).transpose()?;
            (header, Command::SubmitJob { id, specification: parse_message(specification)? })
        }
        tag::CANCEL_JOB => {
            let (header, id, timeout_ms): (_, String, _) = unpack(payload)?;
            (header, Command::CancelJob { id: parse_job(&id)?, timeout_ms })
        }
        tag::DELETE_JOB => {
            let (header, id): (_, String) = unpack(payload)?;
            (header, Command::DeleteJob { id: parse_job(&id)? })
        }
        tag::START_RUNS => {
            let (header, runs): (_, Vec<Blob>) = unpack(payload)?;
            (
                header,
                Command::StartRuns { runs: runs.into_iter().map(parse_message).collect::<Result<_, _>>()? },
            )
        }
        tag::PLACE => {
            let (header,) = unpack(payload)?;
            (header, Command::Place)
        }
        _ => {
            let (header, jobs): (_, Vec<String>) = unpack(payload)?;
            let jobs = jobs.iter().map(|id| parse_job(id)).collect::<Result<Vec<_>, _>>()?;
            let forced = tag == tag::FORCE_CANCEL;
            (header, if forced { Command::ForceCancel { jobs } } else { Command::ForgetJobs { jobs } })
        }
    })
}

fn decode_members(tag: u16, payload: &[u8]) -> Result<(Header, Command), CodecError> {
    Ok(match tag {
        tag::CHANGE_MEMBERS => {
            let (header, changes): (_, Vec<Blob>) = unpack(payload)?;
            let changes: Result<_, _> = changes.into_iter().map(parse_message).collect();
            (header, Command::ChangeMembers { changes: changes? })
        }
        tag::FOUND_MEMBERS => {
            let (header, members): (_, Vec<Blob>) = unpack(payload)?;
            let members: Result<_, _> = members.into_iter().map(parse_message).collect();
            (header, Command::FoundMembers { members: members? })
        }
        tag::KNOW_MEMBER => {
            let (header, node, storage) = unpack(payload)?;
            (header, Command::KnowMember { node, storage })
        }
        tag::REFUSE_CHANGE => {
            let (header, reason) = unpack(payload)?;
            (header, Command::RefuseChange { reason })
        }
        _ => {
            let (header,) = unpack(payload)?;
            (header, Command::LeaveJoint)
        }
    })
}

/// Encodes a protobuf message for a payload.
fn message(message: &impl Message) -> Blob {
    Blob(message.encode_to_vec().into())
}

fn parse_message<M: Message + Default>(Blob(bytes): Blob) -> Result<M, CodecError> {
    M::decode(bytes).map_err(|error| CodecError(format!("a message inside the payload: {error}")))
}

fn parse_job(id: &str) -> Result<JobId, CodecError> {
    JobId::parse(id).ok_or_else(|| CodecError(format!("job id {id:?}: it is none")))
}

#[cfg(test)]
mod tests;
