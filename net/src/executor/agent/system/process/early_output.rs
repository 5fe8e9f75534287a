//! Stores the output of adopted tasks while their executor is still starting. Their guards no longer read it, so a
//! container engine that hangs would otherwise freeze every task whose pipe is full.

use crate::executor::agent::logs::LogStore;
use quorate_core::{limits::OUTPUT_CHUNK_BYTES, types::AttemptId};
use rustix::{
    event::{PollFd, PollFlags, poll},
    io::Errno,
};
use std::{
    io::{self, PipeReader, PipeWriter},
    os::fd::{AsFd as _, OwnedFd},
    thread::{self, JoinHandle},
};

/// Reads the pipes until it is dropped. All that it has read is stored by then.
pub(in crate::executor::agent) struct EarlyOutput(Option<(PipeWriter, JoinHandle<()>)>);

impl EarlyOutput {
    /// The pipes must not block.
    pub(super) fn start(pipes: Vec<(AttemptId, OwnedFd)>, logs: LogStore) -> io::Result<Self> {
        let (stopped, stop) = io::pipe()?;
        let reader = thread::Builder::new().spawn(move || store(pipes, &logs, &stopped))?;
        Ok(Self(Some((stop, reader))))
    }
}

impl Drop for EarlyOutput {
    fn drop(&mut self) {
        if let Some((stop, reader)) = self.0.take() {
            drop(stop);
            _ = reader.join();
        }
    }
}

fn store(mut pipes: Vec<(AttemptId, OwnedFd)>, logs: &LogStore, stopped: &PipeReader) {
    let mut buffer = vec![0; OUTPUT_CHUNK_BYTES];

    loop {
        let all = [stopped.as_fd()].into_iter().chain(pipes.iter().map(|(_, pipe)| pipe.as_fd()));
        let mut all = Vec::from_iter(all.map(|it| PollFd::from_borrowed_fd(it, PollFlags::IN)));
        if !matches!(poll(&mut all, None), Ok(_) | Err(Errno::INTR)) || !all[0].revents().is_empty() {
            return;
        }

        pipes.retain(|(attempt, pipe)| match rustix::io::read(pipe, &mut buffer[..]) {
            Ok(length @ 1..) => {
                logs.append(attempt, &buffer[..length]);
                true
            }
            Err(Errno::AGAIN | Errno::INTR) => true,
            Ok(0) | Err(_) => false,
        });
    }
}
