//! The errors of the storage, and what to do about them.

use quorate_core::{level::FEATURE_LEVEL, state::ValueError};
use std::io;

/// A file operation that failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{operation} {file}: {message}")]
pub struct DiskError {
    /// The operation.
    pub operation: &'static str,
    /// The file's name in the data directory, or the directory.
    pub file: String,
    /// The kind of error.
    pub kind: io::ErrorKind,
    /// The system's message.
    pub message: String,
}

impl DiskError {
    /// Wraps the system's error. If the disk is full, the message also says what to do.
    #[must_use]
    pub fn new(operation: &'static str, file: &str, error: &io::Error) -> Self {
        let message = error.to_string();
        let error = Self { operation, file: file.to_owned(), kind: error.kind(), message };
        if error.is_full() {
            let message = error.message + ": make room on the file system of the data directory";
            return Self { message, ..error };
        }
        error
    }

    /// Whether there was too little space on the file system, or in the user's quota.
    #[must_use]
    pub const fn is_full(&self) -> bool {
        matches!(self.kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    /// Whether the operation may succeed later, when there is more space. This excludes a failed sync, whatever its reason:
    /// repeating it proves nothing.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        self.is_full() && self.operation != "sync"
    }

    /// Whether the disk cannot return what was written: the file counts as damaged.
    #[must_use]
    pub const fn is_unreadable(&self) -> bool {
        matches!(self.kind, io::ErrorKind::InvalidData)
    }

    /// Whether the file does not exist.
    #[must_use]
    pub fn is_missing(&self) -> bool {
        self.kind == io::ErrorKind::NotFound
    }
}

/// Why a write failed. Final for a [`Storage`](super::Storage), because the content of the disk is unknown from then on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// The disk failed. End the process; a restart reads what is really on the disk.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The write contradicts the log: a bug of the caller.
    #[error("this write would break the log: {0}")]
    Refused(String),
    /// A chunk of a snapshot came out of order. Ask the sender to start over with chunk 0.
    #[error("chunk {number} of snapshot {snapshot} came where {expected} was due: start over with chunk 0")]
    ChunkOutOfOrder {
        /// The snapshot, as `term.index`.
        snapshot: String,
        /// The number of the chunk that arrived.
        number: u64,
        /// The number that was expected.
        expected: u64,
    },
    /// A chunk or an entry exceeds its limit.
    #[error("{what} has {size} bytes: at most {limit} are allowed")]
    TooLarge {
        /// The kind of data.
        what: &'static str,
        /// Its size, in bytes.
        size: usize,
        /// The limit, in bytes.
        limit: usize,
    },
    /// A snapshot has a feature level that this program does not know.
    #[error("{file} is of feature level {level}: this program knows up to {known}", known = FEATURE_LEVEL)]
    TooNew {
        /// The file.
        file: String,
        /// The file's level is at least this one.
        level: u32,
    },
    /// A snapshot file is damaged.
    #[error("{file} is damaged at byte {offset} ({what})")]
    Damaged {
        /// The file.
        file: String,
        /// The offset of the damage, in bytes.
        offset: u64,
        /// What is wrong.
        what: String,
    },
}

impl From<ValueError> for StorageError {
    fn from(error: ValueError) -> Self {
        Self::Damaged { file: "a value file".to_owned(), offset: 0, what: error.to_string() }
    }
}

impl StorageError {
    /// Whether there was too little space, so that the write may succeed later: see [`DiskError::may_pass`].
    #[must_use]
    pub fn may_pass(&self) -> bool {
        matches!(self, Self::Disk(error) if error.may_pass())
    }
}

/// Why a data directory cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// The disk failed. Check it, then start again.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Another process uses the directory.
    #[error(
        "data directory {directory} is in use by another process: stop that one first, or choose another directory"
    )]
    Locked {
        /// The data directory.
        directory: String,
    },
    /// The directory belongs to another node or cluster.
    #[error(
        "data directory {directory} is not this node's ({file}): {field} is {found}, expected {expected}; \
         correct the configuration, or point it at the right directory"
    )]
    Foreign {
        /// The data directory.
        directory: String,
        /// The file with the other identity.
        file: String,
        /// The field that differs.
        field: &'static str,
        /// The value in the file.
        found: u64,
        /// The value in the configuration.
        expected: u64,
    },
    /// Another version wrote the directory, in a format that this one cannot read.
    #[error(
        "data directory {directory}: {file} has format {found}, this version reads format {known}; {}",
        other_format_hint(*found, *known)
    )]
    OtherFormat {
        /// The data directory.
        directory: String,
        /// The file in that format.
        file: String,
        /// Its format.
        found: u32,
        /// The format of this version.
        known: u32,
    },
    /// The directory contains data, but no identity.
    #[error(
        "data directory {directory} has {file} but no file `identity`: it is not known whose data this is; \
         point the configuration at the right directory, or move this one away and replace the member"
    )]
    NoIdentity {
        /// The data directory.
        directory: String,
        /// One of its files.
        file: String,
    },
    /// No master has used the directory, but it contains a file with a name that a master would use.
    #[error(
        "data directory {directory} is no master's, and has a file `{file}` of somebody else: choose a directory that is empty or \
         not there"
    )]
    Occupied {
        /// The data directory.
        directory: String,
        /// The file.
        file: String,
    },
    /// A restore or a recovery was interrupted after the point of no return.
    #[error(
        "data directory {directory}: a restore or a recovery was cut off near its end; start the master, or give the same \
         command again: both finish it"
    )]
    Unfinished {
        /// The data directory.
        directory: String,
    },
    /// A newer version wrote the directory, at a feature level that this one does not know.
    #[error(
        "data directory {directory}: {file} is of feature level {level}, and this program knows up to {known}: run the version \
         that wrote it, or a newer one; to go back, run `quorate level hold {known}` first", known = FEATURE_LEVEL
    )]
    TooNew {
        /// The data directory.
        directory: String,
        /// The file.
        file: String,
        /// The file's level is at least this one.
        level: u32,
    },
    /// The state of this replica was found to differ from the majority's.
    #[error(
        "data directory {directory}: its file `differs` says: {said}; this node must not serve what it holds: keep the directory, \
         and replace the member, the others hold everything; if you know that it is right, remove that file"
    )]
    Differs {
        /// The data directory.
        directory: String,
        /// The text that was recorded when the difference was found.
        said: String,
    },
    /// The newest part of the log is missing.
    #[error(
        "data directory {directory}: {file}, the newest file of the log, {what}, and what was written to it is lost: {left}; this \
         node must not vote with it: check the disk; while the other masters have a leader, a start rebuilds it, or you can \
         replace the member; otherwise keep the directory: `quorate wal repair --accept-loss` continues without a corrupt end \
         of that file, and in a cluster of one also without the file"
    )]
    Lost {
        /// The data directory.
        directory: String,
        /// The file.
        file: String,
        /// What happened to it.
        what: &'static str,
        /// Where the log ends without it.
        left: String,
    },
    /// Data that was durable is damaged.
    #[error(
        "data directory {directory}: {file} is damaged at byte {offset} ({what}); this node must not vote with it: \
         check the disk; unless a start rebuilds it from the others, move the directory away and replace the member; \
         if the others can no longer elect a leader, see `quorate recover --help`"
    )]
    Corrupt {
        /// The data directory.
        directory: String,
        /// The file.
        file: String,
        /// The offset of the damage, in bytes.
        offset: u64,
        /// What is wrong.
        what: String,
    },
}

fn other_format_hint(found: u32, known: u32) -> &'static str {
    if found > known {
        "run the version that wrote it, or a newer one"
    } else {
        "run the version that wrote it, or move the directory away and replace the member"
    }
}
