//! The outputs that a driver has not taken yet.

use crate::{contract::NodeOutput, types::RequestKey};
use quorate_proto::v1::RefusalReason;
use std::collections::{BTreeMap, VecDeque};

#[derive(Clone, Debug, Default)]
pub(super) struct Outputs {
    queue: VecDeque<NodeOutput>,
    /// The reasons of the refusals among the outputs of the last step.
    refusal_reasons: BTreeMap<RequestKey, RefusalReason>,
}

impl Outputs {
    pub(super) fn push_back(&mut self, output: impl Into<NodeOutput>) {
        self.queue.push_back(output.into());
    }

    pub(super) fn pop_front(&mut self) -> Option<NodeOutput> {
        self.queue.pop_front()
    }

    pub(super) fn note_reason(&mut self, key: RequestKey, reason: RefusalReason) {
        self.refusal_reasons.insert(key, reason);
    }

    pub(super) fn reason(&self, key: RequestKey) -> RefusalReason {
        self.refusal_reasons.get(&key).copied().unwrap_or_default()
    }

    pub(super) fn forget_reasons(&mut self) {
        self.refusal_reasons.clear();
    }
}
