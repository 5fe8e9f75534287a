//! The files of an executor's machine, and the bucket that all executors share, in memory. Both outlive an agent.

use quorate_net::{
    agent::machine::{Bucket, Files},
    rt::{lock, random},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

/// One in this many requests to the bucket fails, also when the other faults are over, until [`MemoryFiles::repair`].
const FAILS_ONE_IN: u64 = 12;

/// Clones share their content.
#[derive(Clone, Debug, Default)]
pub(in crate::stack) struct MemoryFiles(Arc<Mutex<Content>>);

#[derive(Debug, Default)]
struct Content {
    files: BTreeMap<PathBuf, Vec<u8>>,
    directories: BTreeSet<PathBuf>,
    is_repaired: bool,
}

impl MemoryFiles {
    /// Ends the failures of the bucket.
    pub(super) fn repair(&self) {
        lock(&self.0).is_repaired = true;
    }

    fn may_fail(&self) -> io::Result<()> {
        let fails = !lock(&self.0).is_repaired && random().is_multiple_of(FAILS_ONE_IN);
        if fails { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }

    fn content(&self, path: &Path) -> io::Result<Vec<u8>> {
        lock(&self.0).files.get(path).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

fn below<'a>(paths: impl Iterator<Item = &'a PathBuf>, directory: &Path) -> impl Iterator<Item = &'a Path> {
    paths.filter_map(move |path| path.strip_prefix(directory).ok())
}

impl Files for MemoryFiles {
    fn create_directory(&self, path: &Path, _mode: u32) -> io::Result<()> {
        lock(&self.0).directories.insert(path.to_owned());
        Ok(())
    }

    /// By name, because these files have no times: after a restart, other outputs are evicted first than on a real machine.
    fn names(&self, directory: &Path) -> Vec<String> {
        let content = lock(&self.0);
        let paths = below(content.files.keys().chain(&content.directories), directory);

        let names = paths.filter_map(|path| Some(path.iter().next()?.display().to_string()));
        names.collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn files_below(&self, directory: &Path, most: usize) -> io::Result<Vec<String>> {
        let content = lock(&self.0);
        Ok(below(content.files.keys(), directory).take(most).map(|path| path.display().to_string()).collect())
    }

    fn read(&self, path: &Path, _most: usize) -> io::Result<Vec<u8>> {
        self.content(path)
    }

    fn read_at(&self, path: &Path, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let content = self.content(path)?;
        let part = content.get(offset as usize..offset as usize + buffer.len());

        buffer.copy_from_slice(part.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write(&self, directory: &Path, name: &str, content: &[u8]) -> io::Result<()> {
        lock(&self.0).files.insert(directory.join(name), content.to_vec());
        Ok(())
    }

    fn write_at(&self, path: &Path, parts: &[(u64, &[u8])]) -> io::Result<()> {
        let mut content = lock(&self.0);
        let file = content.files.entry(path.to_owned()).or_default();

        for &(offset, bytes) in parts {
            let end = offset as usize + bytes.len();
            file.resize(file.len().max(end), 0);
            file[offset as usize..end].copy_from_slice(bytes);
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        lock(&self.0).files.remove(path);
        Ok(())
    }

    fn remove_tree(&self, path: &Path) -> io::Result<()> {
        let mut content = lock(&self.0);
        content.files.retain(|file, _| !file.starts_with(path));
        content.directories.retain(|directory| !directory.starts_with(path));
        Ok(())
    }
}

impl Bucket for MemoryFiles {
    fn put(&self, name: &str, content: &[u8]) -> io::Result<()> {
        // The answer is what gets lost.
        self.write(Path::new(""), name, content)?;
        self.may_fail()
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.may_fail()?;
        self.content(Path::new(name))
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.may_fail()?;
        self.remove_file(Path::new(name))
    }

    fn list(&self, folder: &str, limit: usize) -> io::Result<Vec<String>> {
        self.may_fail()?;

        // As in S3, a folder is only the beginning of a name.
        let content = lock(&self.0);
        let names = content.files.keys().filter_map(|name| name.to_str()?.strip_prefix(folder));
        Ok(names.take(limit + 1).map(str::to_owned).collect())
    }
}
