//! Removes a directory tree without leaving it: symbolic links are removed, not followed, and whatever is mounted below stays.
//!
//! A bind mount can have the same device number as the directory that contains it, so mounts are told apart by the mount id that
//! the kernel gives for every open directory.

use rustix::{
    fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, fstat, openat, renameat, unlinkat},
    io::Errno,
};
use std::{
    ffi::{CStr, CString, OsStr},
    fmt, fs, io,
    os::{
        fd::{AsFd, AsRawFd as _, OwnedFd},
        unix::{ffi::OsStrExt as _, fs::PermissionsExt as _},
    },
    path::{Path, PathBuf},
};

/// The most nested directories that are open at a time. Deeper ones are moved up first.
const DEPTH: usize = 64;
/// How many remaining paths are reported at most.
const LEFT: usize = 100;
/// The rights that the owner of a directory needs to empty it.
const OWNER: u32 = 0o700;

/// Something that was not removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Left {
    /// Where it is.
    pub path: PathBuf,
    /// Why it stays.
    pub why: String,
}

impl fmt::Display for Left {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.path.display(), self.why)
    }
}

/// Removes what is at this path. Returns what had to stay: for a directory that could not be emptied, the paths in it.
#[must_use]
pub fn remove_tree(path: &Path) -> Vec<Left> {
    let mut walk = Walk::default();
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        walk.leave(path, "it has no name");
        return walk.left;
    };

    let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
    match openat(CWD, parent, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()) {
        Ok(parent) => {
            // File names contain no zero byte.
            let name = CString::new(name.as_bytes()).unwrap_or_default();
            walk.remove(&parent, &name, path, 0);
        }
        Err(Errno::NOENT) => {}
        Err(error) => walk.leave(path, io::Error::from(error)),
    }
    walk.left
}

/// The state of one removal.
#[derive(Default)]
struct Walk {
    left: Vec<Left>,
    /// The directory that is being removed, once it is open.
    top: Option<OwnedFd>,
    /// Counts directories moved up into `top`, to give each a new name.
    raised: u64,
    /// Whether directories were moved up since `top` was last read.
    moved: bool,
}

impl Walk {
    /// Records a path that stays.
    fn leave(&mut self, path: &Path, why: impl fmt::Display) {
        // A path may be met twice: a directory is read again after others were moved up into it.
        if self.left.len() < LEFT && self.left.iter().all(|left| left.path != path) {
            self.left.push(Left { path: path.to_owned(), why: why.to_string() });
        }
    }

    /// Removes one entry of an open directory.
    fn remove(&mut self, parent: &OwnedFd, name: &CStr, path: &Path, depth: usize) {
        match unlinkat(parent, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => return,
            // POSIX says EPERM for a directory, Linux EISDIR.
            Err(Errno::ISDIR | Errno::PERM) => {}
            Err(error) => return self.leave(path, io::Error::from(error)),
        }

        let directory = match open(parent, name) {
            Ok(Some(directory)) => directory,
            Ok(None) => return self.leave(path, "something is mounted there"),
            Err(error) => return self.leave(path, error),
        };

        let before = self.left.len();
        self.empty(directory, path, depth);
        match unlinkat(parent, name, AtFlags::REMOVEDIR) {
            Ok(()) | Err(Errno::NOENT) => {}
            // The paths in it are reported already.
            Err(_) if self.left.len() > before => {}
            Err(error) => self.leave(path, io::Error::from(error)),
        }
    }

    /// Removes all entries of an open directory.
    fn empty(&mut self, directory: OwnedFd, path: &Path, depth: usize) {
        if depth == 0 {
            self.top = directory.try_clone().ok();
        }

        loop {
            if let Err(error) = self.pass(&directory, path, depth) {
                self.leave(path, error);
            }
            // Directories that were moved up into this one are removed in another pass.
            if depth > 0 || !core::mem::take(&mut self.moved) {
                return;
            }
        }
    }

    /// Visits each entry once.
    fn pass(&mut self, directory: &OwnedFd, path: &Path, depth: usize) -> io::Result<()> {
        for entry in Dir::read_from(directory)? {
            let entry = entry?;
            let name = entry.file_name();
            if name == c"." || name == c".." {
                continue;
            }

            let below = path.join(OsStr::from_bytes(name.to_bytes()));
            if depth < DEPTH || entry.file_type() != FileType::Directory || !self.raise(directory, name) {
                self.remove(directory, name, &below, depth + 1);
            }
        }
        Ok(())
    }

    /// Moves a directory up into `top`, so that a tree of any depth needs a bounded number of open directories.
    fn raise(&mut self, directory: &OwnedFd, name: &CStr) -> bool {
        let Some(top) = &self.top else { return false };
        self.raised += 1;
        let moved = renameat(directory, name, top, format!(".raised-{}", self.raised)).is_ok();
        self.moved |= moved;
        moved
    }
}

/// Opens a directory; `None` if something is mounted there. Restores the owner's rights first, because a task may have removed
/// them.
fn open(parent: &OwnedFd, name: &CStr) -> io::Result<Option<OwnedFd>> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let place = openat(parent, name, flags | OFlags::PATH, Mode::empty())?;
    if mount(&place)? != mount(parent)? {
        return Ok(None);
    }

    let mode = fstat(&place)?.st_mode;
    if mode & OWNER != OWNER {
        let path = format!("/proc/self/fd/{}", place.as_raw_fd());
        // If another user owns it, the next call reports that.
        let _ = fs::set_permissions(path, fs::Permissions::from_mode(OWNER));
    }
    Ok(Some(openat(&place, c".", flags | OFlags::RDONLY, Mode::empty())?))
}

/// The number of the mount that an open file is on.
fn mount(file: &impl AsFd) -> io::Result<u64> {
    let path = format!("/proc/self/fdinfo/{}", file.as_fd().as_raw_fd());
    let text = fs::read_to_string(&path).map_err(|error| {
        io::Error::new(error.kind(), format!("what is mounted is not known: {path}: {error}"))
    })?;
    let number = text.lines().find_map(|line| line.strip_prefix("mnt_id:")?.trim().parse().ok());
    number.ok_or_else(|| io::Error::other(format!("what is mounted is not known: {path} has no mnt_id")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    struct Place(PathBuf);

    impl Place {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("quorate-remove-{name}-{}", std::process::id()));
            fs::create_dir(&path).unwrap();
            Self(path)
        }
    }

    impl Drop for Place {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.0);
        }
    }

    #[test]
    fn links_are_removed_and_not_their_targets() {
        let place = Place::new("links");
        let kept = place.0.join("kept");
        let tree = place.0.join("tree");
        fs::create_dir(&kept).unwrap();
        fs::write(kept.join("file"), "precious").unwrap();
        fs::create_dir_all(tree.join("below")).unwrap();
        symlink(&kept, tree.join("below/link")).unwrap();
        symlink("nowhere", tree.join("dangling")).unwrap();
        assert_eq!(remove_tree(&tree), []);
        assert!(!tree.exists());
        symlink(&kept, &tree).unwrap();
        assert_eq!(remove_tree(&tree), []);
        assert_eq!(remove_tree(&tree), [], "it is gone already");
        assert_eq!(fs::read_to_string(kept.join("file")).unwrap(), "precious");
    }

    #[test]
    fn a_directory_that_nobody_may_write_to_is_removed_by_its_owner() {
        let place = Place::new("modes");
        let tree = place.0.join("tree");
        fs::create_dir_all(tree.join("closed/below")).unwrap();
        fs::write(tree.join("closed/file"), "").unwrap();
        for (path, mode) in [("closed/below", 0), ("closed", 0o500)] {
            fs::set_permissions(tree.join(path), fs::Permissions::from_mode(mode)).unwrap();
        }
        assert_eq!(remove_tree(&tree), []);
        assert!(!tree.exists());
    }

    #[test]
    fn a_tree_of_any_depth_is_removed() {
        let place = Place::new("deep");
        let tree = place.0.join("tree");
        fs::create_dir(&tree).unwrap();
        let open = |at: &OwnedFd| openat(at, c"d", OFlags::PATH | OFlags::DIRECTORY, Mode::empty()).unwrap();
        let mut at: OwnedFd = fs::File::open(&tree).unwrap().into();
        for _ in 0..3_000 {
            rustix::fs::mkdirat(&at, c"d", Mode::RWXU).unwrap();
            at = open(&at);
        }
        assert_eq!(remove_tree(&tree), []);
        assert!(!tree.exists());
    }
}
