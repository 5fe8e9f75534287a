//! File systems for a test, on which a power loss can be simulated.

use crate::tools::{need, need_root};
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

/// The size of the image in bytes. It is sparse, so it takes only the space that is used.
const BYTES: u64 = 512 * 1_024 * 1_024;
/// `FS_IOC_SHUTDOWN` with `NOLOGFLUSH`: from then on nothing reaches the disk, not even the journal.
const SHUT_DOWN: &str = "\
import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";

/// A mounted ext4 file system in a file. Dropping this removes it.
#[derive(Debug)]
pub struct Volume {
    image: PathBuf,
    place: PathBuf,
}

impl Volume {
    /// Creates a file system, with its image beside `place`, and mounts it there.
    ///
    /// # Panics
    /// If it cannot be created, for instance without root rights.
    #[must_use]
    pub fn new(place: &Path) -> Self {
        need_root("to mount a file system");
        need("mkfs.ext4", "e2fsprogs");
        need("mount", "mount");
        need("python3", "python3");
        let image = place.with_extension("image");
        File::create(&image).and_then(|file| file.set_len(BYTES)).expect("an image can be made");
        fs::create_dir_all(place).expect("a directory can be made");
        run(Command::new("mkfs.ext4").arg("-q").arg(&image));
        let volume = Self { image, place: place.to_owned() };
        volume.mount();
        volume
    }

    fn mount(&self) {
        run(Command::new("mount").args(["-o", "loop"]).arg(&self.image).arg(&self.place));
    }

    /// Simulates a power loss: unsynced data is lost, and every later operation fails.
    ///
    /// # Panics
    /// If the file system does not support this.
    pub fn shut_down(&self) {
        run(Command::new("python3").args(["-c", SHUT_DOWN]).arg(&self.place));
    }

    /// Mounts the file system again after the power loss. No process may still use it.
    ///
    /// # Panics
    /// If it cannot be mounted.
    pub fn restore(&self) {
        run(Command::new("umount").arg(&self.place));

        // A mount namespace that another test has made meanwhile keeps the dead file system, and the same image would bring that back.
        let copy = self.image.with_extension("copy");
        run(Command::new("cp").arg("--sparse=always").args([&self.image, &copy]));
        fs::rename(&copy, &self.image).expect("an image can be replaced");

        self.mount();
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // Lazily, because a process may still use it.
        let _ended = Command::new("umount").arg("--lazy").arg(&self.place).output();
        let _removed = fs::remove_file(&self.image);
    }
}

fn run(command: &mut Command) {
    let output = command.output().expect("the program is there");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}
