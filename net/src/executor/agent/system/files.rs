//! The real files of outputs and of local resources.

use super::{inputs, remove::remove_tree};
use crate::executor::agent::{logs::LogStore, machine::Files};
use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt as _, FileExt as _},
    path::Path,
    sync::Arc,
};
use walkdir::{DirEntry, WalkDir};

/// The file system of this machine.
#[derive(Debug)]
pub(super) struct LocalFiles;

impl Files for LocalFiles {
    fn create_directory(&self, path: &Path, mode: u32) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(mode).create(path)
    }

    fn names(&self, directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let dated = |entry: fs::DirEntry| {
            Some((entry.metadata().ok()?.modified().ok()?, entry.file_name().into_string().ok()?))
        };

        let mut names: Vec<_> = entries.filter_map(dated).collect();
        names.sort();
        names.into_iter().map(|(_, name)| name).collect()
    }

    fn files_below(&self, directory: &Path, most: usize) -> io::Result<Vec<String>> {
        let entries = WalkDir::new(directory).into_iter();
        let files = entries.filter(|it| !it.as_ref().is_ok_and(|it| it.file_type().is_dir()));

        let name =
            |file: DirEntry| file.path().strip_prefix(directory).unwrap_or(file.path()).display().to_string();
        Ok(files.take(most).map(|file| file.map(name)).collect::<Result<_, _>>()?)
    }

    fn read(&self, path: &Path, most: usize) -> io::Result<Vec<u8>> {
        if fs::metadata(path)?.len() > most as u64 {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        fs::read(path)
    }

    fn read_at(&self, path: &Path, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        File::open(path)?.read_exact_at(buffer, offset)
    }

    fn write(&self, directory: &Path, name: &str, content: &[u8]) -> io::Result<()> {
        inputs::write(directory, name, content, 0o644)
    }

    fn write_at(&self, path: &Path, parts: &[(u64, &[u8])]) -> io::Result<()> {
        let file = File::options().write(true).create(true).truncate(false).open(path)?;
        parts.iter().try_for_each(|(offset, bytes)| file.write_all_at(bytes, *offset))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_tree(&self, path: &Path) -> io::Result<()> {
        let left: Vec<String> = remove_tree(path).iter().map(ToString::to_string).collect();
        if left.is_empty() { Ok(()) } else { Err(io::Error::other(left.join("; "))) }
    }
}

impl Default for LogStore {
    fn default() -> Self {
        let directory =
            std::env::temp_dir().join(format!("quorate-output-{:016x}", crate::shared::rt::random()));
        Self::temporary(Arc::new(LocalFiles), directory)
    }
}
