//! The real file system, on which the targets of subtasks are.

use quorate_net::worker::Files;
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::FileExt as _,
    path::Path,
};

#[derive(Clone, Copy)]
pub(super) struct SharedDirectory;

impl Files for SharedDirectory {
    type Locked = File;

    async fn exists(&self, path: &Path) -> bool {
        path.symlink_metadata().is_ok()
    }

    async fn touch(&self, path: &Path) -> io::Result<()> {
        path.parent().map(fs::create_dir_all).transpose()?;
        File::options().append(true).create(true).open(path).map(drop)
    }

    async fn lock(&self, path: &Path, create: bool) -> io::Result<File> {
        let file = File::options().write(true).create(create).truncate(false).open(path)?;
        file.try_lock()?;
        Ok(file)
    }

    async fn size(&self, file: &File) -> io::Result<u64> {
        Ok(file.metadata()?.len())
    }

    async fn write_at(&self, file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }

    async fn truncate(&self, file: &File, size: u64) -> io::Result<()> {
        file.set_len(size)
    }

    async fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_data()
    }

    async fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        fs::read(path)
    }

    async fn write_synced(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut file = File::create(path)?;
        file.write_all(bytes)?;
        file.sync_data()
    }

    async fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    async fn sync_directory(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }
}
