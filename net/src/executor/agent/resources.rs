//! The files of resources: in `job-resources/EXECUTOR-SERIAL/` of the data directory, or in `quorate-resources/JOB/SERIAL/` of a bucket.
//! Every method waits for the disk or the store.

use super::machine::{Bucket, Files};
use crate::shared::limits::{RESOURCE_FILE_BYTES, RESOURCE_FILES};
use quorate_proto::v1 as pb;
use std::{io, path::PathBuf, sync::Arc};

pub(super) struct Storage {
    pub(super) files: Arc<dyn Files>,
    pub(super) directory: PathBuf,
    pub(super) bucket: Option<Box<dyn Bucket>>,
    /// Whether tasks may use the directories themselves. Those of other users must not: the executor would follow their links
    /// with its own rights.
    pub(super) shares_paths: bool,
}

/// Where the files of one resource are: in a directory, or in a folder of the bucket.
enum Place<'a> {
    Local(PathBuf),
    Bucket(&'a dyn Bucket, String),
}

impl Storage {
    fn place(&self, resource: &pb::Resource) -> Place<'_> {
        match self.bucket.as_deref().filter(|_| resource.executor == 0) {
            Some(bucket) => {
                Place::Bucket(bucket, format!("quorate-resources/{}/{}/", resource.job, resource.serial))
            }
            None => Place::Local(self.directory.join(format!("{}-{}", resource.executor, resource.serial))),
        }
    }

    /// Creates and returns the directory of a local resource. The path is empty for a resource in the bucket, and if it is not shared.
    pub(super) fn open(&self, resource: &pb::Resource) -> io::Result<String> {
        let Place::Local(path) = self.place(resource) else { return Ok(String::new()) };
        self.files.create_directory(&path, 0o777)?;
        Ok(if self.shares_paths { path.display().to_string() } else { String::new() })
    }

    pub(super) fn write(&self, resource: &pb::Resource, name: &str, content: &[u8]) -> io::Result<()> {
        match self.place(resource) {
            Place::Local(path) => self.files.write(&path, name, content),
            Place::Bucket(bucket, folder) => bucket.put(&(folder + name), content),
        }
    }

    pub(super) fn read(&self, resource: &pb::Resource, name: &str) -> io::Result<Vec<u8>> {
        match self.place(resource) {
            Place::Local(path) => self.files.read(&path.join(name), RESOURCE_FILE_BYTES),
            Place::Bucket(bucket, folder) => bucket.get(&(folder + name)),
        }
    }

    pub(super) fn list(&self, resource: &pb::Resource) -> io::Result<Vec<String>> {
        let mut names = match self.place(resource) {
            Place::Local(path) => self.files.files_below(&path, RESOURCE_FILES + 1)?,
            Place::Bucket(bucket, folder) => bucket.list(&folder, RESOURCE_FILES)?,
        };

        if names.len() > RESOURCE_FILES {
            return Err(io::Error::other(format!(
                "it has more than {RESOURCE_FILES} files, which is the limit"
            )));
        }
        names.sort();
        Ok(names)
    }

    /// Deletes a resource's files. Returns whether none is left.
    pub(super) fn clean(&self, resource: &pb::Resource) -> io::Result<bool> {
        match self.place(resource) {
            Place::Local(path) => self.files.remove_tree(&path).map(|()| true),
            Place::Bucket(bucket, folder) => {
                let names = bucket.list(&folder, RESOURCE_FILES)?;
                names.iter().try_for_each(|name| bucket.delete(&format!("{folder}{name}")))?;
                Ok(names.len() <= RESOURCE_FILES)
            }
        }
    }

    /// Deletes the local resources of all registrations but the one whose id `keep` returns.
    pub(super) fn clear(&self, keep: impl Fn() -> u64) {
        for name in self.files.names(&self.directory) {
            let numbers =
                name.split_once('-').map(|(executor, serial)| [executor, serial].map(str::parse::<u64>));

            if matches!(numbers, Some([Ok(executor), Ok(_)]) if executor != keep())
                && let Err(error) = self.files.remove_tree(&self.directory.join(name))
            {
                tracing::warn!(%error, "a clean-up left this");
            }
        }
    }
}
