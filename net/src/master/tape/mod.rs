//! Records a node's inputs as a [tape](quorate_core::tape).

mod compat;
#[cfg(not(madsim))]
mod file;
pub(crate) mod recorder;

#[cfg(not(madsim))]
pub use file::{FileTape, TapeOptions};
#[doc(hidden)]
pub use recorder::start_recording;

// What earlier releases offered in its place.
#[doc(hidden)]
pub use {crate::released::record, recorder::start_recording as record_full};

use crate::shared::rt::Finished;
use core::fmt::Debug;
use quorate_core::{
    Input, Output,
    contract::{NodeInput, NodeOutput},
    tape::{StartRef, TapeWriter},
    types::Now,
};
use std::io;

/// Records the inputs and outputs of a node. Called in the driver's loop, so it must not block.
pub trait Recorder: Send {
    /// A step begins. `fed`: more inputs of the same batch follow.
    fn input(&mut self, now: Now, input: &Input, fed: bool);
    /// An output of the step, or of the node's start.
    fn output(&mut self, output: &Output);
    /// The step is complete: all outputs were taken.
    fn end(&mut self);

    /// Like [`input`](Self::input), with any input. The driver calls only this one. The default hands on the released input that
    /// does the same.
    fn full_input(&mut self, now: Now, input: &NodeInput, fed: bool) {
        self.input(now, &compat::released_input(input), fed);
    }

    /// Like [`output`](Self::output), with any output. The driver calls only this one. The default hands on its released part.
    fn full_output(&mut self, output: &NodeOutput) {
        if let NodeOutput::Released(output) = output {
            self.output(output);
        } else if let Some(output) = output.clone().into_released() {
            self.output(&output);
        }
    }
}

/// A recorder, and a future that resolves once everything is written after the recorder was dropped.
pub type Recording = (Box<dyn Recorder>, Option<Finished>);

/// Creates a recorder when a node starts.
pub trait TapeSource: Send + Debug {
    /// Begins a tape, just before the node is created.
    ///
    /// # Errors
    /// The system cannot start a thread.
    fn begin(self: Box<Self>, start: &StartRef<'_>) -> io::Result<Recording>;

    /// Whether its tape is for [`Node::start`](quorate_core::Node::start), and its recorder takes every [`NodeInput`] and
    /// [`NodeOutput`]. If not, the master keeps its cluster at feature level 9, so that the tape replays.
    fn is_full(&self) -> bool {
        false
    }
}

impl<S: FnMut(&[u8]) + Send> Recorder for TapeWriter<S> {
    fn input(&mut self, now: Now, input: &Input, fed: bool) {
        if fed { Self::fed(self, now, input) } else { Self::input(self, now, input) }
    }

    fn output(&mut self, output: &Output) {
        Self::output(self, output);
    }

    fn end(&mut self) {
        Self::end(self);
    }

    fn full_input(&mut self, now: Now, input: &NodeInput, fed: bool) {
        Self::record_input(self, now, input, fed);
    }

    fn full_output(&mut self, output: &NodeOutput) {
        Self::record_output(self, output);
    }
}
