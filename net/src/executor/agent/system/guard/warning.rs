//! Warnings of a guard. Nothing may hold it up while processes run, and its stderr is the user's.

use rustix::termios::{LocalModes, tcgetattr};
use std::{io, sync::mpsc, thread, time::Duration};

/// How long the guard waits for a warning to be written. It may end right afterwards.
const PATIENCE: Duration = Duration::from_millis(20);

pub(super) fn warn(text: &str) {
    // Such a terminal stops a process in the background that writes to it.
    if tcgetattr(io::stderr()).is_ok_and(|terminal| terminal.local_modes.contains(LocalModes::TOSTOP)) {
        return;
    }

    // A full pipe, or a terminal after Ctrl-S, blocks the thread that writes.
    let line = format!("warning: {text}\n");
    let (done, written) = mpsc::channel();
    _ = thread::Builder::new().spawn(move || done.send(rustix::io::write(io::stderr(), line.as_bytes())));
    _ = written.recv_timeout(PATIENCE);
}
