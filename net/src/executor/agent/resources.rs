//! The files of resources: in `job-resources/EXECUTOR-SERIAL/` of the data directory, or in `quorate-resources/JOB/SERIAL/` of a bucket.
//! `EXECUTOR` is the registration that has created the resource. The file `job-resources/kept` lists the resources that
//! the directory had when it was found to be a copy.
//!
//! Every method waits for the disk or the store.

use super::machine::{Bucket, Files};
use crate::shared::{
    limits::{RESOURCE_FILE_BYTES, RESOURCE_FILES},
    rt::lock,
};
use quorate_proto::v1 as pb;
use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// The name of the list of resources that are kept although the cluster does not know them. It has one name per line.
pub(super) const KEPT: &str = "kept";

pub(super) struct Storage {
    files: Arc<dyn Files>,
    directory: PathBuf,
    pub(super) bucket: Option<Box<dyn Bucket>>,
    /// Whether tasks may use the directories themselves. Those of other users must not: the executor would follow their links
    /// with its own rights.
    shares_paths: bool,
    /// The earlier registration that has created a resource, by its serial, once the resource has been looked up.
    creators: Mutex<BTreeMap<u64, u64>>,
    /// This process has learned that its data directory is a copy. [`KEPT`] may not be written yet.
    is_copy: AtomicBool,
}

/// Where the files of one resource are: in a directory, or in a folder of the bucket.
enum Place<'a> {
    Local(PathBuf),
    Bucket(&'a dyn Bucket, String),
}

/// The creator and the serial in the name of a local resource.
fn parse(name: &str) -> Option<(u64, u64)> {
    let (creator, serial) = name.split_once('-')?;
    creator.parse().ok().zip(serial.parse().ok())
}

impl Storage {
    pub(super) fn new(
        files: Arc<dyn Files>,
        directory: PathBuf,
        bucket: Option<Box<dyn Bucket>>,
        shares_paths: bool,
    ) -> Self {
        Self { files, directory, bucket, shares_paths, creators: Mutex::default(), is_copy: false.into() }
    }

    /// Keeps the resources of earlier registrations. If a copy has registered first, the masters take the original for the
    /// copy, so these may be the only data.
    pub(super) fn note_copy(&self) {
        self.is_copy.store(true, Relaxed);
    }

    fn path(&self, creator: u64, serial: u64) -> PathBuf {
        self.directory.join(format!("{creator}-{serial}"))
    }

    /// The creator and the serial of each local resource on the disk.
    fn local(&self) -> impl Iterator<Item = (u64, u64)> {
        self.files.names(&self.directory).into_iter().filter_map(|name| parse(&name))
    }

    /// The serials in [`KEPT`]. `None`: they are not known, so all resources must stay.
    fn kept_by_copy(&self) -> Option<Vec<u64>> {
        let list = match self.files.read(&self.directory.join(KEPT), usize::MAX) {
            _ if self.is_copy.load(Relaxed) => return None,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            list => {
                list.inspect_err(|error| tracing::warn!(%error, "job-resources/kept cannot be read")).ok()?
            }
        };

        let list = String::from_utf8_lossy(&list);
        let serials = list.split_whitespace().map(|name| {
            let serial = parse(name).map(|(_, serial)| serial);
            if serial.is_none() {
                tracing::warn!(
                    name,
                    "job-resources/kept must list names such as 3-17: nothing is cleaned up"
                );
            }
            serial
        });
        serials.collect()
    }

    /// Like [`place`](Self::place), for a local resource that this registration may have inherited from an earlier one.
    fn look_up(&self, resource: &pb::Resource) -> Place<'_> {
        let is_inherited =
            |&(creator, serial): &(u64, u64)| serial == resource.serial && creator != resource.executor;
        if resource.executor != 0
            && let Some((creator, serial)) = self.local().find(is_inherited)
        {
            lock(&self.creators).insert(serial, creator);
        }
        self.place(resource)
    }

    fn place(&self, resource: &pb::Resource) -> Place<'_> {
        match self.bucket.as_deref().filter(|_| resource.executor == 0) {
            Some(bucket) => {
                Place::Bucket(bucket, format!("quorate-resources/{}/{}/", resource.job, resource.serial))
            }
            None => {
                let creator = lock(&self.creators).get(&resource.serial).copied();
                Place::Local(self.path(creator.unwrap_or(resource.executor), resource.serial))
            }
        }
    }

    /// Creates and returns the directory of a local resource. The path is empty for a resource in the bucket, and if it is not shared.
    pub(super) fn open(&self, resource: &pb::Resource) -> io::Result<String> {
        let Place::Local(path) = self.look_up(resource) else { return Ok(String::new()) };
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
        match self.look_up(resource) {
            Place::Local(path) => {
                lock(&self.creators).remove(&resource.serial);
                self.files.remove_tree(&path).map(|()| true)
            }
            Place::Bucket(bucket, folder) => {
                let names = bucket.list(&folder, RESOURCE_FILES)?;
                names.iter().try_for_each(|name| bucket.delete(&format!("{folder}{name}")))?;
                Ok(names.len() <= RESOURCE_FILES)
            }
        }
    }

    /// Deletes the local resources of registrations other than `executor`, except the `kept` serials, as long as `is_current`.
    pub(super) fn clear(&self, executor: u64, mut kept: Vec<u64>, is_current: impl Fn() -> bool) {
        let Some(of_copy) = self.kept_by_copy() else { return };
        kept.extend(of_copy);
        kept.sort_unstable();

        for (creator, serial) in self.local().take_while(|_| is_current()) {
            if creator != executor && kept.binary_search(&serial).is_err() {
                lock(&self.creators).remove(&serial);
                if let Err(error) = self.files.remove_tree(&self.path(creator, serial)) {
                    tracing::warn!(%error, "a clean-up left this");
                }
            }
        }
    }
}
