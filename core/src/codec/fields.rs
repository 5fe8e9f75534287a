//! The formats of the fields of commands, which `command/table.rs` refers to by name.
//!
//! Each format is a module. `write` turns a field into a value that bincode encodes, and `read` validates the
//! decoded value and turns it back into the field.

use super::{CodecError, unknown};
use crate::{
    command::{Expected, keys},
    types::{AttemptId, Epoch, JobId, TaskKey},
};
use bytes::Bytes;
use pb::change_users_request::Change;
use quorate_proto::{v1 as pb, v2, wire::Wire};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

type Decoded<T> = Result<T, CodecError>;

/// The payload that a field is read from.
pub(crate) struct Payload<'a> {
    pub(super) tag: u16,
    pub(super) bytes: &'a Bytes,
}

/// Bytes that are copied at once, not one by one.
pub(crate) struct Blob(Bytes);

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
pub(crate) enum WireExpected {
    Absent,
    Value(Blob),
    ModRevision(u64),
}

/// A value that serde encodes as it is.
pub(super) mod plain {
    use super::*;

    pub(crate) fn write<T>(value: &T) -> &T {
        value
    }

    pub(crate) fn read<T>(value: T, _: &Payload<'_>) -> Decoded<T> {
        Ok(value)
    }
}

/// Bytes that are copied out of the entry.
pub(super) mod copied_bytes {
    use super::*;

    pub(crate) fn write(bytes: &Bytes) -> Blob {
        Blob(bytes.clone())
    }

    pub(crate) fn read(Blob(bytes): Blob, _: &Payload<'_>) -> Decoded<Bytes> {
        Ok(bytes)
    }
}

/// Bytes that remain a part of the entry, so that memory holds them once.
pub(super) mod shared_bytes {
    use super::*;

    pub(crate) use super::copied_bytes::write;

    pub(crate) fn read(bytes: &[u8], payload: &Payload<'_>) -> Decoded<Bytes> {
        Ok(payload.bytes.slice_ref(bytes))
    }
}

/// A protobuf message, which may be boxed.
pub(super) mod message {
    use super::*;

    pub(crate) fn write(message: &impl Wire) -> Blob {
        Blob(message.encode_to_vec().into())
    }

    pub(crate) fn read<M: Wire>(Blob(bytes): Blob, _: &Payload<'_>) -> Decoded<M> {
        M::decode(bytes).map_err(|error| CodecError(format!("a message inside the payload: {error}")))
    }
}

/// An optional protobuf message.
pub(super) mod optional_message {
    use super::*;

    pub(crate) fn write(message: &Option<impl Wire>) -> Option<Blob> {
        message.as_ref().map(message::write)
    }

    pub(crate) fn read<M: Wire>(blob: Option<Blob>, payload: &Payload<'_>) -> Decoded<Option<M>> {
        blob.map(|blob| message::read(blob, payload)).transpose()
    }
}

/// A list of protobuf messages.
pub(super) mod messages {
    use super::*;

    pub(crate) fn write(messages: &[impl Wire]) -> Vec<Blob> {
        messages.iter().map(message::write).collect()
    }

    pub(crate) fn read<M: Wire>(blobs: Vec<Blob>, payload: &Payload<'_>) -> Decoded<Vec<M>> {
        blobs.into_iter().map(|blob| message::read(blob, payload)).collect()
    }
}

/// A job id.
pub(super) mod job_id {
    use super::*;

    pub(crate) fn write(id: &JobId) -> &str {
        id.as_str()
    }

    pub(crate) fn read(id: String, _: &Payload<'_>) -> Decoded<JobId> {
        JobId::parse(&id).ok_or_else(|| CodecError(format!("job id {id:?}: it is none")))
    }
}

/// An optional job id.
pub(super) mod optional_job_id {
    use super::*;

    pub(crate) fn write(id: &Option<JobId>) -> Option<&str> {
        id.as_ref().map(JobId::as_str)
    }

    pub(crate) fn read(id: Option<String>, payload: &Payload<'_>) -> Decoded<Option<JobId>> {
        id.map(|id| job_id::read(id, payload)).transpose()
    }
}

/// A list of job ids.
pub(super) mod job_ids {
    use super::*;

    pub(crate) fn write(ids: &[JobId]) -> Vec<&str> {
        ids.iter().map(JobId::as_str).collect()
    }

    pub(crate) fn read(ids: Vec<String>, payload: &Payload<'_>) -> Decoded<Vec<JobId>> {
        ids.into_iter().map(|id| job_id::read(id, payload)).collect()
    }
}

/// The job, task number and epoch of an attempt.
pub(super) mod attempt_id {
    use super::*;

    pub(crate) fn write(id: &AttemptId) -> (&str, u32, Epoch) {
        (id.task.job.as_str(), id.task.number, id.epoch)
    }

    pub(crate) fn read(
        (job, number, epoch): (String, u32, Epoch),
        payload: &Payload<'_>,
    ) -> Decoded<AttemptId> {
        Ok(AttemptId { task: TaskKey { job: job_id::read(job, payload)?, number }, epoch })
    }
}

/// What a compare-and-set expects.
pub(super) mod expectation {
    use super::*;

    pub(crate) fn write(expected: &Expected) -> WireExpected {
        match expected {
            Expected::Absent => WireExpected::Absent,
            Expected::Value(value) => WireExpected::Value(Blob(value.clone())),
            Expected::ModRevision(revision) => WireExpected::ModRevision(*revision),
        }
    }

    pub(crate) fn read(expected: WireExpected, _: &Payload<'_>) -> Decoded<Expected> {
        Ok(match expected {
            WireExpected::Absent => Expected::Absent,
            WireExpected::Value(Blob(value)) => Expected::Value(value),
            WireExpected::ModRevision(revision) => Expected::ModRevision(revision),
        })
    }
}

/// How an executor is drained.
pub(super) mod drain_mode {
    use super::*;

    pub(crate) fn write(drain: &pb::ExecutorDrain) -> i32 {
        *drain as i32
    }

    pub(crate) fn read(drain: i32, _: &Payload<'_>) -> Decoded<pb::ExecutorDrain> {
        pb::ExecutorDrain::try_from(drain)
            .map_err(|_| CodecError(format!("drain {drain}: this program does not know it")))
    }
}

/// A `quorate.v1` request with a body that this binary knows.
pub(super) mod v1_request {
    use super::*;

    pub(crate) use super::message::write;

    pub(crate) fn read(blob: Blob, payload: &Payload<'_>) -> Decoded<Box<pb::ClientRequest>> {
        let request: Box<pb::ClientRequest> = message::read(blob, payload)?;
        if request.body.is_none() {
            return Err(unknown(payload.tag));
        }
        Ok(request)
    }
}

/// Like [`v1_request`], with an error that names the catalog.
pub(super) mod catalog_request {
    use super::*;

    pub(crate) use super::message::write;

    pub(crate) fn read(blob: Blob, payload: &Payload<'_>) -> Decoded<Box<pb::ClientRequest>> {
        let request: Box<pb::ClientRequest> = message::read(blob, payload)?;
        if request.body.is_none() {
            return Err(CodecError("a request to the catalog: this program does not know it".to_owned()));
        }
        Ok(request)
    }
}

/// A call of the etcd API, whose values remain parts of the entry.
pub(super) mod keys_request {
    use super::*;

    pub(crate) use super::message::write;

    pub(crate) fn read(bytes: &[u8], payload: &Payload<'_>) -> Decoded<Box<pb::KeysRequest>> {
        let request = message::read(Blob(payload.bytes.slice_ref(bytes)), payload)?;
        // The store relies on these checks, and an unknown call fails them.
        keys::check(&request, true).map_err(|why| CodecError(format!("a call on keys: {}", why.message)))?;
        Ok(Box::new(request))
    }
}

/// A batch of puts, whose values remain parts of the entry.
pub(super) mod put_batch {
    use super::*;

    pub(crate) use super::message::write;

    pub(crate) fn read(bytes: &[u8], payload: &Payload<'_>) -> Decoded<v2::PutBatch> {
        let batch = message::read(Blob(payload.bytes.slice_ref(bytes)), payload)?;
        keys::check_batch(&batch).map_err(|why| CodecError(format!("a batch of puts: {}", why.message)))?;
        Ok(batch)
    }
}

/// A change of users or roles, which is stored inside its request.
pub(super) mod users_change {
    use super::*;

    pub(crate) fn write(change: &Change) -> Blob {
        message::write(&pb::ChangeUsersRequest { request_id: None, change: Some(change.clone()) })
    }

    pub(crate) fn read(blob: Blob, payload: &Payload<'_>) -> Decoded<Box<Change>> {
        let request: pb::ChangeUsersRequest = message::read(blob, payload)?;
        request.change.map(Box::new).ok_or_else(|| unknown(payload.tag))
    }
}
