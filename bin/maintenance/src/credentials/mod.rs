//! The certificates of a node in a cluster that has its own CA: how the node gets them, stores them and renews them.

mod directory;
mod joining;
mod renewal;
mod token;

pub use directory::CredentialsDirectory;
pub use joining::{Applicant, promote};
pub use token::JoinToken;

use quorate_net::{ClientError, tls::TlsError};

/// Why a node has no new credentials.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file or a certificate cannot be used.
    #[error("{0}")]
    Local(String),
    /// The cluster has refused, or has not responded.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl From<String> for Error {
    fn from(message: String) -> Self {
        Self::Local(message)
    }
}

impl From<TlsError> for Error {
    fn from(error: TlsError) -> Self {
        Self::Local(error.to_string())
    }
}
