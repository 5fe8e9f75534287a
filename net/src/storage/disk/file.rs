//! A data directory on a real file system.

use super::{super::error::OpenError, Disk, DiskError, Space};
use rustix::{
    buffer::spare_capacity,
    fs::{Advice, FallocateFlags, FlockOperation, OFlags},
    io::Errno,
};
use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::{
        DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
    },
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};

/// The file that is locked while the directory is in use.
const LOCK: &str = "lock";
/// A random UUID that Linux generates at each boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;
/// The rights of others to list a directory, or to open files in it.
const OTHERS_READ: u32 = 0o055;
const NO_FOLLOW: i32 = OFlags::NOFOLLOW.bits() as i32;

/// Linux may cache one large write as a single piece of memory, and writes that whole piece again at the next sync, however little of
/// it has changed. In a file that was filled in pieces of a megabyte, each batch of the log would cost a megabyte. Data that is
/// written page by page is cached in pages, at 1.4 µs more for each.
const PAGE_BYTES: usize = 4096;

/// An open file, and its length.
#[derive(Debug)]
struct Written {
    file: File,
    end: AtomicU64,
}

/// Options for files with clients' data: only the owner may read them, and symbolic links are not followed.
#[must_use]
pub fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(FILE_MODE).custom_flags(NO_FOLLOW);
    options
}

/// Whether other users of the machine may list a directory or open files in it.
#[must_use]
pub fn others_may_read(directory: &Path) -> bool {
    fs::metadata(directory).is_ok_and(|found| found.mode() & OTHERS_READ != 0)
}

/// Creates a directory and its missing parents, for this user only, and syncs their names.
///
/// # Errors
/// The file system's error. Some directories may have been created.
pub fn make_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }

    let parent =
        path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."));
    make_directory(parent)?;
    match fs::DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
        // Another process created it at the same time.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => {}
        made => made?,
    }
    File::open(parent)?.sync_all()
}

/// A data directory of real files, locked against other processes until it is dropped.
#[derive(Debug)]
pub struct FileDisk {
    directory: PathBuf,
    lock: Option<File>,
    /// Files that are open for writing.
    open: Mutex<BTreeMap<String, Arc<Written>>>,
}

impl Drop for FileDisk {
    /// Unlocks explicitly: a child that is being started shares the file until its `exec`, so closing it is not enough.
    fn drop(&mut self) {
        if let Some(lock) = &self.lock {
            let _ = rustix::fs::flock(lock, FlockOperation::Unlock);
        }
    }
}

impl FileDisk {
    /// Creates the directory if it is missing, and locks it.
    ///
    /// # Errors
    /// `Locked` if another process, or another `FileDisk`, uses it.
    pub fn open(directory: &Path) -> Result<Self, OpenError> {
        let name = directory.display().to_string();
        let failed = |operation, error: &io::Error| DiskError::new(operation, &name, error);
        make_directory(directory).map_err(|error| failed("create directory", &error))?;

        let lock = private_file()
            .create(true)
            .truncate(false)
            .open(directory.join(LOCK))
            .map_err(|error| failed("open the lock of", &error))?;
        match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self { directory: directory.to_owned(), lock: Some(lock), open: Mutex::default() }),
            Err(Errno::WOULDBLOCK) => Err(OpenError::Locked { directory: name }),
            Err(error) => Err(failed("lock", &error.into()).into()),
        }
    }

    /// Opens and locks an existing directory, without changing anything in it.
    ///
    /// # Errors
    /// `NotFound` if it does not exist, `Locked` if another process uses it.
    pub fn existing(directory: &Path) -> Result<Self, OpenError> {
        let name = directory.display().to_string();
        let failed = |operation, error: &io::Error| DiskError::new(operation, &name, error);
        fs::read_dir(directory).map_err(|error| failed("open directory", &error))?;

        let lock = OpenOptions::new().read(true).custom_flags(NO_FOLLOW).open(directory.join(LOCK));
        let lock = match lock {
            Ok(lock) => Some(lock),
            // A copy of a directory may lack the lock file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(failed("open the lock of", &error).into()),
        };

        match lock.as_ref().map(|lock| rustix::fs::flock(lock, FlockOperation::NonBlockingLockExclusive)) {
            None | Some(Ok(())) => {}
            Some(Err(Errno::WOULDBLOCK)) => return Err(OpenError::Locked { directory: name }),
            Some(Err(error)) => return Err(failed("lock", &error.into()).into()),
        }
        Ok(Self { directory: directory.to_owned(), lock, open: Mutex::default() })
    }

    /// Opens a directory without a lock, while others may change it: for reading files that are renamed once they are complete.
    #[must_use]
    pub fn unlocked(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), lock: None, open: Mutex::default() }
    }

    /// The handle for all writes and syncs of a file. It must always be the same one, because an earlier write error is
    /// reported only to the handle that was open then.
    fn handle(&self, name: &str) -> io::Result<Arc<Written>> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(file) = open.get(name) {
            return Ok(Arc::clone(file));
        }

        let file = private_file().open(self.directory.join(name))?;
        let found = file.metadata()?;
        if found.mode() & !FILE_MODE & 0o777 != 0 {
            // Older releases created files that everyone could read, and the log reuses its files. This fails if another user
            // owns the file, as on a volume that a group shares.
            let _ = file.set_permissions(fs::Permissions::from_mode(FILE_MODE));
        }

        let end = AtomicU64::new(found.len());
        let written = Arc::new(Written { file, end });
        open.insert(name.to_owned(), Arc::clone(&written));
        Ok(written)
    }

    /// Closes the handle of a name that is complete, or about to be renamed or removed.
    fn forget(&self, name: &str) {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).remove(name);
    }

    /// Runs `action`, and labels its error with the operation and the file's name.
    fn run<T>(
        operation: &'static str,
        name: &str,
        action: impl FnOnce() -> io::Result<T>,
    ) -> Result<T, DiskError> {
        action().map_err(|error| DiskError::new(operation, name, &error))
    }
}

/// Writes at an offset, at most one page per call: see [`PAGE_BYTES`].
fn write_pages(file: &File, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        let room = PAGE_BYTES - (offset % PAGE_BYTES as u64) as usize;
        let (piece, rest) = bytes.split_at(room.min(bytes.len()));
        file.write_all_at(piece, offset)?;
        bytes = rest;
        offset += piece.len() as u64;
    }
    Ok(())
}

/// Marks errors that mean that stored bytes cannot be read back, as `InvalidData`.
fn unreadable(error: io::Error, offset: u64) -> io::Error {
    match Errno::from_io_error(&error) {
        Some(Errno::IO | Errno::BADMSG | Errno::UCLEAN) => {
            io::Error::new(io::ErrorKind::InvalidData, format!("{error} from byte {offset} on"))
        }
        _ => error,
    }
}

impl Disk for FileDisk {
    fn shared(&self) -> Option<Arc<dyn Disk>> {
        Some(Arc::new(Self::unlocked(&self.directory)))
    }

    fn location(&self) -> String {
        self.directory.display().to_string()
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        Self::run("list", &self.location(), || {
            let mut names = Vec::new();
            for item in fs::read_dir(&self.directory)? {
                let item = item?;
                if item.file_type()?.is_file() && item.file_name() != LOCK {
                    names.push(item.file_name().to_string_lossy().into_owned());
                }
            }
            names.sort();
            Ok(names)
        })
    }

    fn size(&self, name: &str) -> Result<u64, DiskError> {
        Self::run("size of", name, || Ok(fs::metadata(self.directory.join(name))?.len()))
    }

    fn read(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        let read = || {
            let file = File::open(self.directory.join(name))?;
            let left = usize::try_from(file.metadata()?.len().saturating_sub(offset)).unwrap_or(usize::MAX);
            let length = length.min(left);
            let mut bytes = Vec::new();
            bytes.try_reserve_exact(length).map_err(|_| io::Error::from(io::ErrorKind::OutOfMemory))?;

            while bytes.len() < length {
                let at = offset + bytes.len() as u64;
                match rustix::io::pread(&file, spare_capacity(&mut bytes), at) {
                    Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                    Ok(_) | Err(Errno::INTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }

            // The buffer may be larger than asked for, and so may the part that was read.
            bytes.truncate(length);
            Ok(bytes)
        };
        Self::run("read", name, || read().map_err(|error| unreadable(error, offset)))
    }

    fn create(&self, name: &str) -> Result<(), DiskError> {
        Self::run("create", name, || {
            let file = private_file().create_new(true).open(self.directory.join(name))?;
            let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
            open.insert(name.to_owned(), Arc::new(Written { file, end: AtomicU64::new(0) }));
            Ok(())
        })
    }

    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        Self::run("append to", name, || {
            let written = self.handle(name)?;
            let end = written.end.load(Ordering::Relaxed);
            written.file.write_all_at(bytes, end)?;
            written.end.store(end + bytes.len() as u64, Ordering::Relaxed);
            Ok(())
        })
    }

    fn write_at(&self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        Self::run("write to", name, || {
            let written = self.handle(name)?;
            write_pages(&written.file, bytes, offset)?;
            written.end.fetch_max(offset + bytes.len() as u64, Ordering::Relaxed);
            Ok(())
        })
    }

    fn allocate(&self, name: &str, bytes: u64) -> Result<(), DiskError> {
        Self::run("allocate", name, || {
            let written = self.handle(name)?;
            match rustix::fs::fallocate(&written.file, FallocateFlags::empty(), 0, bytes) {
                Ok(()) => {
                    written.end.fetch_max(bytes, Ordering::Relaxed);
                    Ok(())
                }
                Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(()),
                Err(error) => Err(error.into()),
            }
        })
    }

    fn truncate(&self, name: &str, bytes: u64) -> Result<(), DiskError> {
        Self::run("cut", name, || {
            let written = self.handle(name)?;
            if written.file.metadata()?.len() > bytes {
                written.file.set_len(bytes)?;
                written.end.store(bytes, Ordering::Relaxed);
            }
            Ok(())
        })
    }

    fn close(&self, name: &str) {
        self.forget(name);
    }

    fn will_read(&self, name: &str) {
        if let Ok(file) = File::open(self.directory.join(name)) {
            // Only a hint, so an error does not matter.
            let _ = rustix::fs::fadvise(&file, 0, None, Advice::WillNeed);
        }
    }

    fn forget_read(&self, name: &str) {
        if let Ok(file) = File::open(self.directory.join(name)) {
            // Only a hint, so an error does not matter.
            let _ = rustix::fs::fadvise(&file, 0, None, Advice::DontNeed);
        }
    }

    fn space(&self) -> Result<Option<Space>, DiskError> {
        Self::run("space of", &self.location(), || {
            let found = rustix::fs::statvfs(&self.directory)?;
            let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
            Ok(Some(Space { total: bytes(found.f_blocks), free: bytes(found.f_bavail) }))
        })
    }

    fn sync(&self, name: &str) -> Result<(), DiskError> {
        Self::run("sync", name, || Ok(rustix::fs::fdatasync(&self.handle(name)?.file)?))
    }

    fn sync_both(&self, one: &str, other: &str) -> Result<(), DiskError> {
        thread::scope(|scope| {
            let concurrent = thread::Builder::new().spawn_scoped(scope, || self.sync(other));
            self.sync(one)?;
            match concurrent {
                Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                Err(_) => self.sync(other),
            }
        })
    }

    fn boot_id(&self) -> Option<u64> {
        let uuid = fs::read_to_string(BOOT_ID).unwrap_or_default();
        let id = u128::from_str_radix(&uuid.trim().replace('-', ""), 16);
        // Without the kernel's id, any start may follow a power loss.
        Some(id.map_or_else(|_| crate::shared::rt::random(), |id| id as u64))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.forget(from);
        self.forget(to);
        Self::run("rename", from, || fs::rename(self.directory.join(from), self.directory.join(to)))
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.forget(name);
        Self::run("remove", name, || fs::remove_file(self.directory.join(name)))
    }

    fn sync_dir(&self) -> Result<(), DiskError> {
        Self::run("sync", &self.location(), || File::open(&self.directory)?.sync_all())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permanent_read_errors_are_told_from_temporary_ones() {
        let kind = |error: Errno| unreadable(error.into(), 7).kind();
        for error in [Errno::IO, Errno::BADMSG, Errno::UCLEAN] {
            assert_eq!(kind(error), io::ErrorKind::InvalidData);
        }
        for error in [Errno::NOENT, Errno::MFILE, Errno::NOMEM, Errno::ACCESS] {
            assert_ne!(kind(error), io::ErrorKind::InvalidData, "{error}");
        }
        assert!(unreadable(Errno::IO.into(), 7).to_string().ends_with("from byte 7 on"));
    }
}
