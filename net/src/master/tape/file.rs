//! The file in which a server records its tape.

use super::{Recording, TapeSource, start_recording};
use crate::shared::limits::TAPE_FILES;
use quorate_core::tape::StartRef;
use std::{
    fs::{File, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// Where and how a server records its tape.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TapeOptions {
    /// The file. If it exists, the first free name of `FILE.1`, `FILE.2` and so on is used: each start records a new tape.
    pub file: PathBuf,
    /// The recording ends before the file exceeds this size, in bytes.
    pub limit: u64,
}

/// A new, empty file for a tape.
#[derive(Debug)]
pub struct FileTape {
    path: PathBuf,
    file: File,
    limit: u64,
}

impl FileTape {
    /// Creates the file. `None`: it cannot be created now, for instance because the disk is full or all numbers are
    /// taken; this is logged, and the server runs without a tape.
    ///
    /// # Errors
    /// The path is wrong: no file could ever be created there.
    pub fn create(options: &TapeOptions) -> io::Result<Option<Self>> {
        for number in 0..TAPE_FILES {
            let path = numbered(&options.file, number);
            // Only the owner may read a tape: it contains clients' data.
            match OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path) {
                Ok(file) => {
                    tracing::info!(file = %path.display(), limit = options.limit, "records its inputs");
                    return Ok(Some(Self { path, file, limit: options.limit }));
                }
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) if is_wrong_path(&error) => return Err(error),
                Err(error) => {
                    tracing::error!(file = %path.display(), %error, "cannot make a tape: goes on without");
                    return Ok(None);
                }
            }
        }

        let file = options.file.display();
        tracing::error!(%file, TAPE_FILES, "all numbers of the tape are taken: goes on without, move some away");
        Ok(None)
    }
}

impl TapeSource for FileTape {
    fn begin(self: Box<Self>, start: &StartRef<'_>) -> io::Result<Recording> {
        start_recording(Box::new(self.file), self.path, self.limit, start)
    }

    fn is_full(&self) -> bool {
        true
    }
}

/// `FILE` for number 0, otherwise `FILE.NUMBER`.
fn numbered(file: &Path, number: usize) -> PathBuf {
    if number == 0 {
        return file.to_owned();
    }
    let mut name = file.as_os_str().to_owned();
    name.push(format!(".{number}"));
    PathBuf::from(name)
}

fn is_wrong_path(error: &io::Error) -> bool {
    use io::ErrorKind::{
        InvalidFilename, InvalidInput, IsADirectory, NotADirectory, NotFound, PermissionDenied,
        ReadOnlyFilesystem,
    };
    matches!(
        error.kind(),
        NotFound
            | PermissionDenied
            | NotADirectory
            | IsADirectory
            | InvalidInput
            | InvalidFilename
            | ReadOnlyFilesystem
    )
}
