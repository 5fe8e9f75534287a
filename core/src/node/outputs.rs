//! The outputs that a driver has not taken yet.

use crate::contract::NodeOutput;
use std::collections::VecDeque;

/// One queue for released and added outputs, because their order counts.
#[derive(Clone, Debug, Default)]
pub(super) struct Outputs(VecDeque<NodeOutput>);

impl Outputs {
    pub(super) fn push_back(&mut self, output: impl Into<NodeOutput>) {
        self.0.push_back(output.into());
    }

    pub(super) fn pop_front(&mut self) -> Option<NodeOutput> {
        self.0.pop_front()
    }
}
