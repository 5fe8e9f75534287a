//! The chain of hashes over inputs and outputs.

use super::output;
use crate::contract::{NodeOutput, Output};
use core::hash::Hasher;
use siphasher::sip::SipHasher13;

// Never changed, so that a tape of another version has the same chain, unless the outputs differ.
const KEY: u64 = 0x6368_6169_6e21_2121;

/// `H(before, input, outputs)`, one step after the other.
#[derive(Clone, Debug)]
pub(super) struct Chain {
    value: u64,
    hasher: SipHasher13,
    scratch: Vec<u8>,
    stopped: bool,
}

impl Chain {
    /// The chain before the first step, made from the start's bytes.
    pub(super) fn new(start: &[u8]) -> Self {
        let hasher = SipHasher13::new_with_keys(KEY, 0);
        let mut chain = Self { value: 0, hasher, scratch: Vec::new(), stopped: false };
        chain.begin(start);
        chain
    }

    /// Begins the hash of a step with its input.
    pub(super) fn begin(&mut self, input: &[u8]) {
        self.hasher = SipHasher13::new_with_keys(KEY, self.value);
        self.hasher.write(&(input.len() as u64).to_le_bytes());
        self.hasher.write(input);
    }

    /// Adds an output of the step. Outputs after a stop do not count, because not all drivers carry them out.
    pub(super) fn output(&mut self, output: &Output) {
        self.add(matches!(output, Output::Stop(_)), |bytes| output::push(bytes, output));
    }

    /// Like [`output`](Self::output), with any output.
    pub(super) fn any_output(&mut self, output: &NodeOutput) {
        let stops = matches!(output, NodeOutput::Released(Output::Stop(_)));
        self.add(stops, |bytes| output::push_any(bytes, output));
    }

    fn add(&mut self, stops: bool, push: impl FnOnce(&mut Vec<u8>)) {
        if self.stopped {
            return;
        }

        self.stopped = stops;
        self.scratch.clear();
        push(&mut self.scratch);
        self.hasher.write(&(self.scratch.len() as u64).to_le_bytes());
        self.hasher.write(&self.scratch);
    }

    /// Finishes a step, and returns the new value of the chain.
    pub(super) fn end(&mut self) -> u64 {
        self.value = self.hasher.finish();
        self.value
    }
}
