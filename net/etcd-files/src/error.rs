//! Why a file of etcd's cannot be used.

use quorate_core::state::KeyLoadError;
use std::{fmt::Display, io};

/// A problem, and the file that has it.
#[derive(Debug, thiserror::Error)]
#[error("{file} {problem}")]
pub struct Error {
    /// The file or directory.
    pub file: String,
    /// What is wrong with it.
    pub problem: Problem,
}

/// What is wrong with a file. Each text continues a sentence that begins with the file's name.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The system has refused to read it.
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    /// A running etcd holds its lock.
    #[error("is in use: stop the etcd that runs on it")]
    InUse,
    /// It is shorter than it says.
    #[error("is cut short: it has {found} bytes, and needs {needed}; use a complete copy")]
    Cut {
        /// Its size.
        found: u64,
        /// The least size that its content needs.
        needed: u64,
    },
    /// Its bytes contradict its format, or each other.
    #[error("is damaged ({0}): use another copy")]
    Damaged(String),
    /// It is whole, but holds something that Quorate cannot keep. The text says what to do.
    #[error("holds {0}")]
    Unsupported(String),
}

impl Problem {
    pub(crate) fn damaged(what: impl Display) -> Self {
        Self::Damaged(what.to_string())
    }

    /// Names the file that has this problem.
    #[must_use]
    pub fn of(self, file: impl Display) -> Error {
        Error { file: file.to_string(), problem: self }
    }
}

pub(crate) type Checked<T> = Result<T, Problem>;

impl From<KeyLoadError> for Problem {
    fn from(error: KeyLoadError) -> Self {
        match error {
            KeyLoadError::Impossible { .. } | KeyLoadError::Revision(_) => Self::damaged(error),
            KeyLoadError::Twice { .. } => {
                Self::Unsupported(format!("{error}: compact etcd's history at a later revision"))
            }
            KeyLoadError::Reserved { .. } | KeyLoadError::TooLarge { .. } => {
                Self::Unsupported(format!("{error}: delete that key in etcd, and compact its history"))
            }
        }
    }
}
