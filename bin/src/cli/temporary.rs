//! Files and folders in `TMPDIR`, which only their owner can read.

use crate::{cluster::storage::private_file, config::identity::random_id, failure::Failure};
use std::{
    env,
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::PathBuf,
};

fn make<T>(at: impl FnOnce(PathBuf) -> io::Result<T>) -> Result<T, Failure> {
    at(env::temp_dir().join(format!("quorate-{:x}", random_id()?))).map_err(|error| {
        Failure::refused(format!("no file can be made in {}: {error}", env::temp_dir().display()))
            .with_next("set TMPDIR")
    })
}

/// A file that goes when it is closed, however the process ends.
pub(super) fn nameless_file() -> Result<File, Failure> {
    make(|path| {
        let file = private_file().read(true).create_new(true).open(&path)?;
        fs::remove_file(&path)?;
        Ok(file)
    })
}

/// A folder that goes when this is dropped.
pub(super) struct Folder(pub(super) PathBuf);

impl Folder {
    pub(super) fn new() -> Result<Self, Failure> {
        make(|path| DirBuilder::new().mode(0o700).create(&path).map(|()| Self(path)))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(folder = %self.0.display(), %error, "a temporary folder is left behind");
        }
    }
}
