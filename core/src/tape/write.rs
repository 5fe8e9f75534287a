//! Records a tape.

use super::{
    chain::Chain,
    input,
    output::pair,
    record::{Framer, kind, preamble},
    start::{self, StartRef},
};
use crate::{
    codec::pack,
    contract::{Input, NodeInput, NodeOutput, Output},
    state::State,
    types::Now,
};
use bytes::BufMut;

/// Records what a node is given, and what it outputs. Call for each step: [`input`](Self::input), [`output`](Self::output) for
/// each output, [`end`](Self::end). The outputs before the first step belong to the start, and need an `end` as well.
///
/// The sink gets complete records, in order. A step that is dropped unfinished is recorded as such.
pub struct TapeWriter<S: FnMut(&[u8])> {
    sink: S,
    framer: Framer,
    chain: Chain,
    /// The body of the current step: space for the chain, then the input.
    body: Vec<u8>,
    phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Waits for the outputs of the start.
    Starting { entries: u64, snapshot: Option<((u64, u64), u64)> },
    /// Between two steps.
    Idle,
    /// Within a step; `fed`: others follow at once.
    Stepping { fed: bool },
    /// A record was over the limit: nothing more is recorded.
    Over,
}

const CHAIN_BYTES: usize = 8;

impl<S: FnMut(&[u8])> TapeWriter<S> {
    /// Begins a tape: call it just before [`Node::start`](crate::Node::start).
    pub fn start(sink: S, start: &StartRef<'_>) -> Self {
        let head = start::encode(start);
        let mut tape = Self {
            sink,
            framer: Framer::new(),
            chain: Chain::new(&head),
            body: Vec::new(),
            phase: Phase::Idle,
        };

        (tape.sink)(&preamble());
        tape.put(kind::START, &head);
        for entry in &start.recovered.entries {
            let mut body = pack(&(entry.term, entry.index));
            body.extend_from_slice(&entry.data);
            tape.put(kind::ENTRY, &body);
        }
        let snapshot = start.recovered.snapshot.as_ref();
        let snapshot = snapshot.map(|snapshot| (pair(snapshot.at), tape.put_state(&snapshot.state)));

        if tape.phase != Phase::Over {
            tape.phase = Phase::Starting { entries: start.recovered.entries.len() as u64, snapshot };
        }
        tape
    }

    /// Begins a step: call it just before [`Node::step`](crate::Node::step).
    pub fn input(&mut self, now: Now, input: &Input) {
        self.begin_step(Some(input), false, |body, chunks| input::push(body, now, input, chunks));
    }

    /// Like [`input`](Self::input), for an input that goes to [`Node::feed`](crate::Node::feed).
    pub fn fed(&mut self, now: Now, input: &Input) {
        self.begin_step(Some(input), true, |body, chunks| input::push(body, now, input, chunks));
    }

    /// Like [`input`](Self::input) or, with `fed`, like [`fed`](Self::fed), with any input.
    pub fn record_input(&mut self, now: Now, input: &NodeInput, fed: bool) {
        let released = if let NodeInput::Released(input) = input { Some(input) } else { None };
        self.begin_step(released, fed, |body, chunks| input::push_any(body, now, input, chunks));
    }

    /// `push` adds the step's bytes, given the number of chunks that its snapshot has.
    fn begin_step(&mut self, released: Option<&Input>, fed: bool, push: impl FnOnce(&mut Vec<u8>, u64)) {
        if self.phase != Phase::Idle {
            return;
        }

        let chunks = match released {
            Some(Input::SnapshotLoaded { state: Some(state), .. }) => self.put_state(state),
            _ => 0,
        };

        self.body.clear();
        self.body.put_u64_le(0);
        push(&mut self.body, chunks);
        self.chain.begin(&self.body[CHAIN_BYTES..]);

        if self.phase != Phase::Over {
            self.phase = Phase::Stepping { fed };
        }
    }

    /// Adds an output of the step, or of the start, to the chain.
    pub fn output(&mut self, output: &Output) {
        self.chain.output(output);
    }

    /// Like [`output`](Self::output), with any output.
    pub fn record_output(&mut self, output: &NodeOutput) {
        self.chain.any_output(output);
    }

    /// Finishes the step, or the start, once all its outputs are drained.
    pub fn end(&mut self) {
        let chain = self.chain.end();
        match self.phase {
            Phase::Starting { entries, snapshot } => {
                self.phase = Phase::Idle;
                self.put(kind::BEGUN, &pack(&(entries, snapshot, chain)));
            }
            Phase::Stepping { fed } => {
                self.phase = Phase::Idle;
                let mut body = core::mem::take(&mut self.body);
                body[..CHAIN_BYTES].copy_from_slice(&chain.to_le_bytes());
                self.put(if fed { kind::FED } else { kind::STEP }, &body);
                self.body = body;
            }
            Phase::Idle | Phase::Over => {}
        }
    }

    /// Whether a record was over [`TAPE_RECORD_BYTES`](crate::limits::TAPE_RECORD_BYTES): the tape ends before it.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }

    /// Records a state as chunks, and returns their number.
    fn put_state(&mut self, state: &State) -> u64 {
        let mut count = 0;
        for chunk in state.encode() {
            self.put(kind::CHUNK, &chunk);
            count += 1;
        }
        count
    }

    fn put(&mut self, kind: u8, body: &[u8]) {
        if self.phase == Phase::Over {
            return;
        }
        match self.framer.header(kind, body) {
            Some(header) => {
                (self.sink)(&header);
                (self.sink)(body);
            }
            None => self.phase = Phase::Over,
        }
    }
}

impl<S: FnMut(&[u8])> Drop for TapeWriter<S> {
    fn drop(&mut self) {
        if matches!(self.phase, Phase::Stepping { .. }) {
            self.phase = Phase::Idle;
            let body = core::mem::take(&mut self.body);
            self.put(kind::OPEN, &body);
        }
    }
}

impl<S: FnMut(&[u8])> core::fmt::Debug for TapeWriter<S> {
    fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        formatter.debug_struct("TapeWriter").field("framer", &self.framer).finish_non_exhaustive()
    }
}
