//! The keys of records: a kind's name, a slash, and the record's id as text.

use crate::{
    state::RecordId,
    types::{
        CollectionId, ExecutorId, Index, JobId, LeaseId, NodeId, ParticipantId, PartitionId, Position,
        SegmentId, TaskKey,
    },
};
use bytes::Bytes;
use core::fmt::{self, Write as _};
use quorate_proto::v1 as pb;

/// The id of a record among those of its kind, as text in its key. Numbers are padded, so that keys sort as numbers do.
pub(crate) trait Name: Sized {
    /// The length of the text in bytes, so that a key needs one allocation.
    fn length(&self) -> usize;
    fn write(&self, key: &mut String) -> fmt::Result;
    fn parse(text: &str) -> Option<Self>;
}

macro_rules! numbers {
    ($($name:ident),*) => {$(
        impl Name for $name {
            fn length(&self) -> usize {
                20
            }

            fn write(&self, key: &mut String) -> fmt::Result {
                write!(key, "{:020}", self.0)
            }

            fn parse(text: &str) -> Option<Self> {
                text.parse().ok().map(Self)
            }
        }
    )*};
}

numbers!(Index, NodeId, ExecutorId, LeaseId, CollectionId, PartitionId, SegmentId, ParticipantId, Position);

/// A lease of keys, in hexadecimal as etcd's tools show it.
impl Name for i64 {
    fn length(&self) -> usize {
        16
    }

    fn write(&self, key: &mut String) -> fmt::Result {
        write!(key, "{self:016x}")
    }

    fn parse(text: &str) -> Option<Self> {
        u64::from_str_radix(text, 16).ok().map(u64::cast_signed)
    }
}

impl Name for String {
    fn length(&self) -> usize {
        self.len()
    }

    fn write(&self, key: &mut String) -> fmt::Result {
        key.write_str(self)
    }

    fn parse(text: &str) -> Option<Self> {
        Some(text.to_owned())
    }
}

impl Name for pb::Feed {
    fn length(&self) -> usize {
        1
    }

    fn write(&self, key: &mut String) -> fmt::Result {
        write!(key, "{}", *self as i32)
    }

    fn parse(text: &str) -> Option<Self> {
        Self::try_from(text.parse::<i32>().ok()?).ok()
    }
}

impl Name for JobId {
    fn length(&self) -> usize {
        self.as_str().len()
    }

    fn write(&self, key: &mut String) -> fmt::Result {
        key.write_str(self.as_str())
    }

    fn parse(text: &str) -> Option<Self> {
        Self::parse(text)
    }
}

impl Name for TaskKey {
    fn length(&self) -> usize {
        self.job.as_str().len() + 11
    }

    fn write(&self, key: &mut String) -> fmt::Result {
        write!(key, "{}/{:010}", self.job, self.number)
    }

    fn parse(text: &str) -> Option<Self> {
        let (job, number) = text.split_once('/')?;
        Some(Self { job: JobId::parse(job)?, number: number.parse().ok()? })
    }
}

/// A version of a job.
impl Name for (JobId, u32) {
    fn length(&self) -> usize {
        self.0.as_str().len() + 11
    }

    fn write(&self, key: &mut String) -> fmt::Result {
        write!(key, "{}/{:010}", self.0, self.1)
    }

    fn parse(text: &str) -> Option<Self> {
        TaskKey::parse(text).map(|key| (key.job, key.number))
    }
}

/// A job on an executor.
impl Name for (JobId, ExecutorId) {
    fn length(&self) -> usize {
        self.0.as_str().len() + 21
    }

    fn write(&self, key: &mut String) -> fmt::Result {
        write!(key, "{}/{:020}", self.0, self.1.0)
    }

    fn parse(text: &str) -> Option<Self> {
        let (job, executor) = text.split_once('/')?;
        Some((JobId::parse(job)?, ExecutorId(executor.parse().ok()?)))
    }
}

/// A task on an executor.
impl Name for (TaskKey, ExecutorId) {
    fn length(&self) -> usize {
        self.0.length() + 21
    }

    fn write(&self, key: &mut String) -> fmt::Result {
        self.0.write(key)?;
        write!(key, "/{:020}", self.1.0)
    }

    fn parse(text: &str) -> Option<Self> {
        let (task, executor) = text.rsplit_once('/')?;
        Some((TaskKey::parse(task)?, ExecutorId::parse(executor)?))
    }
}

/// A task, the id of a data directory, and the name of a volume.
impl Name for (TaskKey, u64, String) {
    fn length(&self) -> usize {
        self.0.length() + 18 + self.2.len()
    }

    fn write(&self, key: &mut String) -> fmt::Result {
        self.0.write(key)?;
        write!(key, "/{:016x}/{}", self.1, self.2)
    }

    fn parse(text: &str) -> Option<Self> {
        let (rest, name) = text.rsplit_once('/')?;
        let (task, directory) = rest.rsplit_once('/')?;
        Some((TaskKey::parse(task)?, u64::from_str_radix(directory, 16).ok()?, name.to_owned()))
    }
}

/// A channel of a collection.
impl Name for (CollectionId, u32) {
    fn length(&self) -> usize {
        24
    }

    fn write(&self, key: &mut String) -> fmt::Result {
        write!(key, "{:020}/{:03}", self.0.0, self.1)
    }

    fn parse(text: &str) -> Option<Self> {
        let (collection, channel) = text.split_once('/')?;
        Some((CollectionId::parse(collection)?, channel.parse().ok()?))
    }
}

/// The only record of its kind.
impl Name for () {
    fn length(&self) -> usize {
        0
    }

    fn write(&self, _: &mut String) -> fmt::Result {
        Ok(())
    }

    fn parse(text: &str) -> Option<Self> {
        text.is_empty().then_some(())
    }
}

/// A source, and a task of a migration.
impl Name for (String, String) {
    fn length(&self) -> usize {
        self.0.len() + 1 + self.1.len()
    }

    fn write(&self, key: &mut String) -> fmt::Result {
        write!(key, "{}/{}", self.0, self.1)
    }

    fn parse(text: &str) -> Option<Self> {
        text.split_once('/').map(|(source, task)| (source.to_owned(), task.to_owned()))
    }
}

/// The key of a record in the system store: `<folder>/<id>`.
pub(crate) fn key_of(folder: &str, id: &impl Name) -> Bytes {
    let mut key = String::with_capacity(folder.len() + 1 + id.length());
    key.push_str(folder);
    key.push('/');
    // Writing to a string never fails.
    let _ = id.write(&mut key);
    key.into()
}

/// The ids and keys of one kind of records.
pub(crate) trait Keyed {
    type Id;

    /// The key of the record with this id.
    fn key(id: &Self::Id) -> RecordId;
}

/// Declares the kinds of records: up to feature level 9, those with many records and those with one; and then
/// all later kinds. Rules visit touched records in this order.
macro_rules! kinds {
    (
        many { $($(#[$doc:meta])* $kind:ident($id:ty) = $folder:literal: $record:ty;)* }
        one { $($(#[$one_doc:meta])* $one:ident = $file:literal: $one_record:ty;)* }
        from_level_10 {
            $($(#[$later_doc:meta])* $later:ident($later_id:ty) = $later_folder:literal: $later_record:ty;)*
        }
    ) => {
        /// Names one record.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum RecordId {
            $($(#[$doc])* $kind($id),)*
            $($(#[$one_doc])* $one,)*
            $($(#[$later_doc])* $later($later_id),)*
        }

        impl RecordId {
            /// A few rules ask whether an entry has touched any records, or how many. They count only these
            /// kinds, and stored logs depend on that.
            #[must_use]
            pub fn predates_level_10(&self) -> bool {
                !matches!(self, $(Self::$later(_))|*)
            }
        }

        records::kinds! {
            @keys
            { $($kind($id) = $folder: $record;)* $($later($later_id) = $later_folder: $later_record;)* }
            { $($one = $file: $one_record;)* }
        }
    };
    (
        @keys
        { $($kind:ident($id:ty) = $folder:literal: $record:ty;)* }
        { $($one:ident = $file:literal: $one_record:ty;)* }
    ) => {
        $(impl records::Keyed for $record {
            type Id = $id;

            fn key(id: &$id) -> RecordId {
                RecordId::$kind(id.clone())
            }
        })*

        $(impl records::Keyed for $one_record {
            type Id = ();

            fn key(_: &()) -> RecordId {
                RecordId::$one
            }
        })*

        impl RecordId {
            /// The key in the system store.
            pub(crate) fn bytes(&self) -> bytes::Bytes {
                match self {
                    $(Self::$kind(id) => records::key_of($folder, id),)*
                    $(Self::$one => bytes::Bytes::from_static($file.as_bytes()),)*
                }
            }

            /// The record that a key of the system store names.
            pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
                let text = core::str::from_utf8(bytes).ok()?;
                let key = match text.split_once('/') {
                    $(Some(($folder, id)) => Self::$kind(records::Name::parse(id)?),)*
                    $(None if text == $file => Self::$one,)*
                    _ => return None,
                };
                (key.bytes() == bytes).then_some(key)
            }
        }

        impl AllTables {
            /// See [`records::load`].
            fn load(&mut self, key: &RecordId, value: &[u8]) -> Result<(), String> {
                match key {
                    $(RecordId::$kind(id) => records::load::<$record>(self.as_mut(), id, value),)*
                    $(RecordId::$one => records::load::<$one_record>(self.as_mut(), &(), value),)*
                }
            }

            /// See [`records::agrees`].
            fn agree(&self, key: &RecordId, value: &[u8]) -> Result<bool, String> {
                match key {
                    $(RecordId::$kind(id) => records::agrees::<$record>(self.as_ref(), id, value),)*
                    $(RecordId::$one => records::agrees::<$one_record>(self.as_ref(), &(), value),)*
                }
            }
        }
    };
}

pub(crate) use kinds;

impl RecordId {
    /// The key under which clients read the record.
    #[must_use]
    pub fn public_key(&self) -> Bytes {
        [crate::limits::FRAME_PREFIX, &self.bytes()].concat().into()
    }
}
