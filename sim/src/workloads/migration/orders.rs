//! Checks what workers skip against the operators' orders, using only the operators' requests and their
//! responses.

use crate::oracle::{Invariant, Ledger, reading::refusal};
use quorate_proto::{v1 as pb, v2};
use std::collections::BTreeMap;

/// A source, a task, and a position.
type Place = (String, String, String);

/// A place, where to go on, and the statements.
type Content = (Place, String, Vec<String>);

#[derive(Clone, Copy, Debug, Default)]
struct Pauses {
    /// How often a worker that takes orders has failed at the transaction there.
    failed: u32,
    acknowledged: u32,
}

#[derive(Clone, Copy, Debug, Default)]
struct Uses {
    /// The orders that are acknowledged or unanswered.
    standing: u32,
    obeyed: u32,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Orders {
    pauses: BTreeMap<Place, Pauses>,
    uses: BTreeMap<Content, Uses>,
}

fn content_of(skip: &v2::SkipRequest) -> Content {
    ((skip.source.clone(), skip.task.clone(), skip.at.clone()), skip.to.clone(), skip.replace.clone())
}

fn place_of(subtask: &pb::Subtask, line: usize) -> Place {
    (subtask.source.clone(), subtask.task.clone(), line.to_string())
}

impl Orders {
    /// An operator sends an order for the first time.
    pub(crate) fn sent(&mut self, skip: &v2::SkipRequest) {
        self.uses.entry(content_of(skip)).or_default().standing += 1;
    }

    /// An operator gets the final answer to an order.
    pub(crate) fn answered(&mut self, ledger: &mut Ledger, skip: &v2::SkipRequest, reply: &pb::ClientReply) {
        let content = content_of(skip);

        match refusal(reply).map(pb::Refusal::code) {
            None => {
                let pauses = self.pauses.entry(content.0).or_default();
                pauses.acknowledged += 1;
                ledger.check(Invariant::OrderKept, pauses.acknowledged <= pauses.failed, || {
                    format!("{skip:?} is acknowledged; at that position: {pauses:?}")
                });
            }
            // Only these refusals are kept in the session. After any other, an earlier try may have taken effect.
            Some(pb::RefusalCode::Precondition | pb::RefusalCode::NotFound) => {
                let uses = self.uses.entry(content).or_default();
                uses.standing -= 1;
                ledger.check(Invariant::SkipOrdered, uses.obeyed <= uses.standing, || {
                    format!("{skip:?} is refused, and a worker has obeyed it: {uses:?}")
                });
            }
            Some(_) => {}
        }
    }

    /// A worker that takes orders has failed at the transaction of this line.
    pub(super) fn failed(&mut self, subtask: &pb::Subtask, line: usize) {
        self.pauses.entry(place_of(subtask, line)).or_default().failed += 1;
    }

    /// A worker leaves this line out, as an order says.
    pub(super) fn obeyed(
        &mut self,
        ledger: &mut Ledger,
        subtask: &pb::Subtask,
        line: usize,
        order: &v2::Order,
    ) {
        let content = (place_of(subtask, line), order.to.clone(), order.replace.clone());
        let uses = self.uses.entry(content).or_default();

        uses.obeyed += 1;
        ledger.check(Invariant::SkipOrdered, uses.obeyed <= uses.standing, || {
            format!("task {} on {} obeys {order:?}; of such orders: {uses:?}", subtask.task, subtask.source)
        });
    }
}
