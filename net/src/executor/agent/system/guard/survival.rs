//! How the guard of an attempt with `disconnect` outlives its executor, and is adopted by the executor's next process.
//!
//! ```text
//! guards/NAME/socket              where the next executor connects
//! guards/NAME/output.old, output  what the task has written while there was no executor
//! guards/NAME/result              the last report, if the task of a batch job has ended by itself
//! ```
//!
//! A guard without an executor is an *orphan*. It answers a connection with new pipes and with its *deposit*, the bytes that
//! the executor has left with it. They may contain secrets, so they are never written to a disk. A guard that is stopping
//! does not answer, and the connection is closed when all its processes have ended.
//!
//! The executor that connects may be of a later release, so none of this may change.

use super::{
    super::descriptors,
    protocol::{Report, SurvivalTerms},
};
use crate::shared::limits::{GUARD_HANDOVER, ORPHAN_OUTPUT_BYTES};
use quorate_core::limits::OUTPUT_CHUNK_BYTES;
use rustix::{
    fs::OFlags,
    stdio::{dup2_stdin, dup2_stdout},
};
use std::{
    fs::{self, DirBuilder, File},
    io::{self, Read as _, Write as _},
    os::{
        fd::{AsFd as _, AsRawFd as _, BorrowedFd},
        unix::{
            fs::{DirBuilderExt as _, OpenOptionsExt as _},
            net::{UnixListener, UnixStream},
        },
    },
    path::{Path, PathBuf},
    time::Duration,
};

const SOCKET: &str = "socket";
const RESULT: &str = "result";
const OUTPUT: &str = "output";
const OLD_OUTPUT: &str = "output.old";

/// The directory of one guard. Its files are reached through a descriptor, because the path of a socket is limited to 107
/// bytes.
pub(in crate::executor::agent) struct GuardDirectory(File);

impl GuardDirectory {
    pub(in crate::executor::agent) fn open(path: &Path) -> io::Result<Self> {
        File::open(path).map(Self)
    }

    /// Replaces the directory that an earlier process of the same attempt may have left.
    fn create(path: &Path) -> io::Result<Self> {
        if path.exists() {
            fs::remove_dir_all(path)?;
        }
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        Self::open(path)
    }

    fn file(&self, name: &str) -> PathBuf {
        format!("/proc/self/fd/{}/{name}", self.0.as_raw_fd()).into()
    }

    pub(in crate::executor::agent) fn connect(&self) -> io::Result<UnixStream> {
        UnixStream::connect(self.file(SOCKET))
    }

    /// Reads and deletes the output that the guard has kept as an orphan.
    pub(in crate::executor::agent) fn take_output(&self) -> Vec<u8> {
        let mut output = Vec::new();
        for path in [OLD_OUTPUT, OUTPUT].map(|name| self.file(name)) {
            output.extend(fs::read(&path).unwrap_or_default());
            _ = fs::remove_file(path);
        }
        output
    }

    pub(in crate::executor::agent) fn result(&self) -> Option<Report> {
        // Without its line end, the file is incomplete.
        Report::parse(fs::read_to_string(self.file(RESULT)).ok()?.strip_suffix('\n')?)
    }
}

/// Opens the reading end of this process's stderr. As long as it is open, the task can write without an executor.
pub(super) fn open_output() -> io::Result<File> {
    File::options().read(true).custom_flags(OFlags::NONBLOCK.bits().cast_signed()).open("/proc/self/fd/2")
}

pub(super) struct Survival {
    terms: SurvivalTerms,
    deposit: Vec<u8>,
    directory: GuardDirectory,
    listener: UnixListener,
    /// See [`open_output`].
    output: File,
    /// The bytes in the file [`OUTPUT`].
    kept_bytes: u64,
    /// The task was told to stop, so it must not be adopted, and its end is no result.
    is_stopping: bool,
    is_orphan: bool,
}

impl Survival {
    pub(super) fn begin(terms: SurvivalTerms, deposit: Vec<u8>, output: File) -> io::Result<Self> {
        let directory = GuardDirectory::create(Path::new(&terms.directory))?;
        let listener = UnixListener::bind(directory.file(SOCKET))?;
        listener.set_nonblocking(true)?;

        Ok(Self {
            terms,
            deposit,
            directory,
            listener,
            output,
            kept_bytes: 0,
            is_stopping: false,
            is_orphan: false,
        })
    }

    pub(super) const fn is_orphan(&self) -> bool {
        self.is_orphan
    }

    /// Notes that the task is told to stop. Returns its time for that, unless it was told before.
    pub(super) fn stop(&mut self) -> Option<Duration> {
        (!std::mem::replace(&mut self.is_stopping, true)).then_some(self.terms.stop_timeout)
    }

    /// A signal for all processes of a service or machine has reached the task too, which may answer it with exit code 0.
    pub(super) const fn distrust_result(&mut self) {
        self.terms.keeps_result = false;
    }

    /// The executor has ended. Returns whether the task keeps running.
    pub(super) const fn lose_executor(&mut self) -> bool {
        self.is_orphan = true;
        !self.is_stopping
    }

    /// What an orphan waits for.
    pub(super) fn descriptors(&self) -> [BorrowedFd<'_>; 2] {
        [self.listener.as_fd(), self.output.as_fd()]
    }

    /// Does an orphan's work. Returns false when everything is to be killed.
    pub(super) fn await_executor(&mut self, is_called: bool) -> bool {
        self.keep_output();
        if is_called {
            // A stopping task must be gone before the new executor gives its volumes and ports to another.
            if self.is_stopping {
                return false;
            }
            self.is_orphan = self.hand_over().is_err();
        }

        // Without the socket, no executor could ever stop the task.
        !matches!(self.directory.file(SOCKET).try_exists(), Ok(false))
    }

    fn hand_over(&mut self) -> io::Result<()> {
        let (mut executor, _) = self.listener.accept()?;
        let (orders, orders_sender) = io::pipe()?;
        let (reports_receiver, reports) = io::pipe()?;

        executor.set_write_timeout(Some(GUARD_HANDOVER))?;
        descriptors::send(
            &executor,
            &[orders_sender.as_fd(), reports_receiver.as_fd(), self.output.as_fd()],
        )?;
        executor.write_all(&self.deposit)?;

        dup2_stdout(reports)?;
        dup2_stdin(orders)?;
        self.kept_bytes = 0;
        Ok(())
    }

    /// Moves one chunk of output to the disk. What the disk does not take is lost, and the task keeps running.
    fn keep_output(&mut self) {
        let mut buffer = vec![0; OUTPUT_CHUNK_BYTES];
        let Ok(length @ 1..) = self.output.read(&mut buffer) else { return };

        let path = self.directory.file(OUTPUT);
        if self.kept_bytes >= ORPHAN_OUTPUT_BYTES {
            _ = fs::rename(&path, self.directory.file(OLD_OUTPUT));
            self.kept_bytes = 0;
        }
        self.kept_bytes += length as u64;
        _ = File::options()
            .append(true)
            .create(true)
            .open(path)
            .and_then(|mut it| it.write_all(&buffer[..length]));
    }

    /// All processes have ended. The result is stored even if there is an executor, which may die before it reads the report.
    pub(super) fn finish(&mut self, end: &Report) {
        if self.is_orphan {
            self.keep_output();
        }
        if self.terms.keeps_result && !self.is_stopping {
            // If this fails, the result is only as safe as the executor's own copy.
            _ = File::create(self.directory.file(RESULT))
                .and_then(|mut file| file.write_all(end.line().as_bytes()).and_then(|()| file.sync_all()));
        }
    }
}
