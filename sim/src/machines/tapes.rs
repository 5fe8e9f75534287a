//! Collects the tapes of a run, and replays tapes to check them.

use crate::common::panics::panic_text;
use anyhow::Context;
/// The former name of [`check_steps`].
pub use check_steps as check_full;

use bytes::Bytes;
use quorate_core::tape::{Difference, Replay, Step, Tape, TapeError, TapeStep};
use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// Receives the bytes of a tape.
pub type TapeSink = Box<dyn FnMut(&[u8]) + Send>;

/// The tapes by master (from 0 on) and run.
pub type TapeBytes = BTreeMap<(u8, u64), Vec<u8>>;

/// The tapes of one simulated run. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Tapes(Arc<Mutex<TapeBytes>>);

impl Tapes {
    fn lock(&self) -> MutexGuard<'_, TapeBytes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the sink for the tape of one run of a master.
    pub fn sink(&self, place: u8, run: u64) -> TapeSink {
        let tapes = self.clone();
        Box::new(move |bytes| tapes.lock().entry((place, run)).or_default().extend_from_slice(bytes))
    }

    /// Takes all tapes.
    #[must_use]
    pub fn take(&self) -> TapeBytes {
        core::mem::take(&mut *self.lock())
    }

    /// Replays all tapes on the core. Returns how many there are, and how many inputs they have. If the recorded node
    /// panicked, the tape lacks the outputs of its last input, and the replay may panic there as well.
    ///
    /// # Errors
    /// The first tape that gives other outputs, panics elsewhere, or is incomplete.
    pub fn check(&self) -> Result<(u64, u64), String> {
        let (mut count, mut steps) = (0, 0);
        for ((place, run), bytes) in self.take() {
            let of = |why: String| format!("node {} run {run}: {why}", place + 1);
            (count, steps) = (count + 1, steps + inputs_of(bytes.into()).map_err(of)?);
        }
        Ok((count, steps))
    }

    /// Writes each tape into a file such as `master-1.run-2.tape`, in a directory that is created if necessary. Returns how
    /// many there are.
    ///
    /// # Errors
    /// The system's error, with the path.
    pub fn write(&self, directory: &Path) -> anyhow::Result<usize> {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("cannot make the directory {}", directory.display()))?;
        let tapes = self.lock();
        for ((place, run), bytes) in &*tapes {
            let path = directory.join(format!("master-{}.run-{run}.tape", place + 1));
            std::fs::write(&path, bytes).with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(tapes.len())
    }
}

/// How many inputs a tape has, or why its outputs differ.
fn inputs_of(bytes: Bytes) -> Result<u64, String> {
    let mut last = None;
    let seen = |step: &TapeStep| last = Some((step.number, step.chain.is_none()));
    match catch_unwind(AssertUnwindSafe(|| check_steps(bytes, seen))) {
        Ok(Ok(checked)) if checked.torn_bytes > 0 => Err(format!("{} torn bytes", checked.torn_bytes)),
        Ok(Ok(checked)) => Ok(checked.steps),
        Ok(Err(error)) => Err(error.to_string()),
        Err(panic) => match (panic_text(panic), last) {
            (_, Some((number, true))) => Ok(number),
            (text, Some((number, false))) => Err(format!("a panic in input {number}: {text}")),
            (text, None) => Err(format!("a panic in the start: {text}")),
        },
    }
}

/// The result of replaying a whole tape.
#[derive(Clone, Debug)]
pub struct Checked {
    /// The version of the program that recorded it.
    pub version: String,
    /// How many inputs it has.
    pub steps: u64,
    /// The time from the start to the last input, in nanoseconds of the node's clock.
    pub span: u64,
    /// The hash chain after the last input.
    pub chain: u64,
    /// The size of an incomplete last record, whose writer was killed.
    pub torn_bytes: u64,
    /// Whether the recorded node did not finish its last input.
    pub unfinished: bool,
    /// The replay with the final state of the node.
    pub replay: Replay,
}

/// Why a replay failed.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The tape cannot be read.
    #[error(transparent)]
    Tape(#[from] TapeError),
    /// The outputs differ.
    #[error("after input {}: expected {:016x}, found {:016x}", .0.step, .0.expected, .0.found)]
    Different(Box<Difference>),
}

/// Replays a tape, and compares the hash chain after each input. Calls `seen` before each input that a [`Step`] can hold.
///
/// # Errors
/// The tape cannot be read, or the first difference.
pub fn check(bytes: Bytes, mut seen: impl FnMut(&Step)) -> Result<Checked, CheckError> {
    // Only a tape can make a `Step`, so a second one is read along. Its one error is an added input: the first has read the record.
    let mut along = Tape::open(bytes.clone())?;

    check_steps(bytes, |_| {
        if let Ok(Some(step)) = along.next_step() {
            seen(&step);
        }
    })
}

/// Like [`check`], and calls `seen` before every input.
///
/// # Errors
/// The tape cannot be read, or the first difference.
pub fn check_steps(bytes: Bytes, mut seen: impl FnMut(&TapeStep)) -> Result<Checked, CheckError> {
    let mut tape = Tape::open(bytes)?;
    let begin = tape.start().now.time;
    let mut replay = Replay::begin(&tape).map_err(CheckError::Different)?;
    let (mut steps, mut span, mut unfinished) = (0, 0, false);
    while let Some(step) = tape.read_step()? {
        seen(&step);
        replay.replay_step(&step).map_err(CheckError::Different)?;
        (steps, unfinished) = (step.number, step.chain.is_none());
        span = step.now.time.0.saturating_sub(begin.0);
    }
    Ok(Checked {
        version: tape.start().version.clone(),
        steps,
        span,
        chain: replay.chain(),
        torn_bytes: tape.torn_bytes(),
        unfinished,
        replay,
    })
}
