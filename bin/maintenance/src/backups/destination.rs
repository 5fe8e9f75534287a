//! Where backups are stored: a directory, or a bucket that speaks S3.

use crate::limits::{DOWNLOAD_PART_BYTES, UPLOAD_PART_BYTES};
use quorate_net::{
    agent::{ObjectStore, machine::Bucket as _},
    storage::{make_directory, private_file},
};
use std::{
    fs::{self, File},
    io::{self, Cursor, ErrorKind, Read, Write as _},
    path::{Path, PathBuf},
};

/// The bytes of a file, in pieces of any size.
pub(super) type Parts<'a> = &'a mut dyn Iterator<Item = io::Result<Vec<u8>>>;

/// A place for files. Every method blocks.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Destination {
    /// A directory, and the number of bytes that must stay free on its file system.
    Directory(PathBuf, u64),
    /// A bucket, with a prefix.
    Bucket(Box<ObjectStore>),
}

fn aside(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("{name}.part"))
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl Destination {
    /// Stores a file, which appears under its name only when it is complete and durable.
    pub(super) fn write(&self, name: &str, parts: Parts<'_>) -> io::Result<()> {
        match self {
            Self::Directory(directory, reserve) => write_file(directory, name, parts, *reserve),
            Self::Bucket(bucket) => {
                bucket.put_parts(name, &mut std::iter::from_fn(|| next_upload(parts).transpose()))
            }
        }
    }

    /// Like [`write`](Self::write), for a small file that is needed to free space.
    pub(super) fn write_text(&self, name: &str, text: &str) -> io::Result<()> {
        match self {
            Self::Directory(directory, _) => {
                write_file(directory, name, &mut std::iter::once(Ok(text.into())), 0)
            }
            Self::Bucket(bucket) => bucket.put(name, text.as_bytes()),
        }
    }

    /// Reads a file that should have this size.
    pub(super) fn read(&self, name: &str, size: u64) -> io::Result<Box<dyn Read + '_>> {
        Ok(match self {
            Self::Directory(directory, _) => {
                let file = File::open(directory.join(name))?;
                // Otherwise the bytes would come from the page cache, and not from the disk.
                rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
                Box::new(file)
            }
            Self::Bucket(bucket) => {
                Box::new(Download { bucket, name: name.to_owned(), offset: 0, size, part: Cursor::default() })
            }
        })
    }

    /// Reads a small file. `None`: it does not exist.
    pub(super) fn read_text(&self, name: &str) -> io::Result<Option<String>> {
        let bytes = unless_missing(match self {
            Self::Directory(directory, _) => fs::read(directory.join(name)),
            Self::Bucket(bucket) => bucket.get(name),
        })?;
        Ok(bytes.map(|it| String::from_utf8_lossy(&it).into_owned()))
    }

    /// Deletes a file, and what an interrupted write has left of it.
    pub(super) fn delete(&self, name: &str) -> io::Result<()> {
        match self {
            Self::Directory(directory, _) => [aside(directory, name), directory.join(name)]
                .iter()
                .try_for_each(|path| unless_missing(fs::remove_file(path)).map(drop)),
            Self::Bucket(bucket) => bucket.delete(name),
        }
    }
}

fn write_file(directory: &Path, name: &str, parts: Parts<'_>, reserve: u64) -> io::Result<()> {
    make_directory(directory)?;
    let aside = aside(directory, name);
    let mut file = private_file().create(true).truncate(true).open(&aside)?;

    for part in parts {
        let part = part?;
        let space = rustix::fs::fstatvfs(&file)?;

        // The file system may also hold the master's log.
        if reserve > 0
            && space.f_bavail.saturating_mul(space.f_frsize) < reserve.saturating_add(part.len() as u64)
        {
            let message = format!(
                "the backup would leave less than {} MiB free in {}",
                reserve >> 20,
                directory.display()
            );
            return Err(io::Error::new(ErrorKind::StorageFull, message));
        }
        file.write_all(&part)?;
    }

    file.sync_all()?;
    fs::rename(aside, directory.join(name))?;
    File::open(directory)?.sync_all()
}

/// Joins parts until they are large enough for S3.
fn next_upload(parts: Parts<'_>) -> io::Result<Option<Vec<u8>>> {
    let mut joined = Vec::new();
    while joined.len() < UPLOAD_PART_BYTES
        && let Some(part) = parts.next()
    {
        joined.extend(part?);
    }
    Ok(Some(joined).filter(|it| !it.is_empty()))
}

/// Reads an object in ranges.
struct Download<'a> {
    bucket: &'a ObjectStore,
    name: String,
    offset: u64,
    size: u64,
    part: Cursor<Vec<u8>>,
}

impl Read for Download<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.part.position() == self.part.get_ref().len() as u64 && self.offset < self.size {
            let length = DOWNLOAD_PART_BYTES.min(self.size - self.offset);
            self.part = Cursor::new(self.bucket.get_part(&self.name, self.offset, length)?);
            self.offset += length;
        }
        self.part.read(into)
    }
}
