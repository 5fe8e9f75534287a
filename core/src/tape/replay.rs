//! Replays a tape on this program's node, and compares the outputs.

use super::{Step, Tape, TapeStep, chain::Chain};
use crate::{
    Node,
    contract::{Input, NodeInput, NodeOutput, Output},
    types::Now,
};

/// The first input whose outputs differ from those that were recorded.
#[derive(Clone, Debug)]
pub struct Difference {
    /// The input's number; 0 = the start itself.
    pub step: u64,
    /// Where its record begins; 0 for the start.
    pub offset: u64,
    /// The clocks.
    pub now: Now,
    /// The input; `None` for the start, and for an added input, which only its [`TapeStep`] has.
    pub input: Option<Input>,
    /// The recorded chain.
    pub expected: u64,
    /// The chain of the replay.
    pub found: u64,
    /// The outputs of the replay, as far as they are released ones.
    pub outputs: Vec<Output>,
}

/// A node that replays a tape.
#[derive(Clone, Debug)]
pub struct Replay {
    node: Node,
    chain: Chain,
    /// The chain after the last step.
    value: u64,
}

impl Replay {
    /// Starts the node as the recorded one was started.
    ///
    /// # Errors
    /// Its first outputs differ.
    pub fn begin(tape: &Tape) -> Result<Self, Box<Difference>> {
        let (head, expected) = tape.begun();
        let start = tape.start();
        let now = start.now;
        let node = Node::start(start.config.clone(), start.recovered.clone(), start.seed, now, None);
        let mut replay = Self { node, chain: Chain::new(head), value: 0 };

        let outputs = replay.drain();
        let found = replay.value;
        if found == expected {
            return Ok(replay);
        }
        Err(Box::new(Difference { step: 0, offset: 0, now, input: None, expected, found, outputs }))
    }

    /// Replays the next step. If the recorded node did not finish it, there is nothing to compare.
    ///
    /// # Errors
    /// The outputs differ.
    pub fn take(&mut self, step: &Step) -> Result<(), Box<Difference>> {
        self.replay_step(&step.clone().into())
    }

    /// Like [`take`](Self::take), with any input.
    ///
    /// # Errors
    /// The outputs differ.
    pub fn replay_step(&mut self, step: &TapeStep) -> Result<(), Box<Difference>> {
        self.chain.begin(&step.bytes);
        if step.fed {
            self.node.process_batched(step.now, step.input.clone());
        } else {
            self.node.process(step.now, step.input.clone());
        }

        let outputs = self.drain();
        match step.chain {
            Some(expected) if expected != self.value => Err(Box::new(Difference {
                step: step.number,
                offset: step.offset,
                now: step.now,
                input: if let NodeInput::Released(input) = &step.input { Some(input.clone()) } else { None },
                expected,
                found: self.value,
                outputs,
            })),
            Some(_) | None => Ok(()),
        }
    }

    /// Takes the node's outputs, and finishes the step in the chain.
    fn drain(&mut self) -> Vec<Output> {
        let mut outputs = Vec::new();
        while let Some(output) = self.node.next_output() {
            self.chain.any_output(&output);
            outputs.extend(NodeOutput::into_released(output));
        }
        self.value = self.chain.end();
        outputs
    }

    /// The node, as it is after the last step.
    #[must_use]
    pub const fn node(&self) -> &Node {
        &self.node
    }

    /// The chain after the last step.
    #[must_use]
    pub const fn chain(&self) -> u64 {
        self.value
    }
}
