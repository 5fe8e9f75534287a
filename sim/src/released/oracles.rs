//! The entry points of oracles that take released types. The simulator itself does not call them.

use crate::{
    machines::master::{Master, Waiting},
    oracle::{
        Answers, Consensus, Jobs, Ledger, Reference, declared::Declared, disk_space::Alarms, fleet::Fleet,
        limit_refusals, reading::refusal, sources::Sources,
    },
};
use quorate_core::{
    command::{Command, FullProposal, LogCommand, LogProposal, Proposal},
    contract::{Flow, LogPosition},
    state::{Applied, State},
    types::{ClusterTime, Index},
};
use quorate_proto::v1::{self as pb, RefusalReason};

fn widen(proposal: &Proposal) -> LogProposal {
    FullProposal::from(proposal.clone()).into()
}

fn widen_command(command: &Command) -> LogCommand {
    widen(&Proposal { time: ClusterTime(0), wall_ms: 0, request: None, command: command.clone() }).command
}

/// Callers pass a reply without its reason, so the text of a refusal has to tell whether disk space is short.
fn reason_in_text(reply: &pb::ClientReply) -> RefusalReason {
    match refusal(reply) {
        Some(refusal) if refusal.message.contains("has no more room") => RefusalReason::NoSpace,
        _ => RefusalReason::Unspecified,
    }
}

/// Checks that a leader refuses a request at once only if it has reached a limit.
pub fn answered(
    ledger: &mut Ledger,
    master: &Master,
    waiting: &Waiting,
    reply: &pb::ClientReply,
    flow: &Flow,
) {
    limit_refusals::check_answer(
        ledger,
        master,
        (&*waiting.request).into(),
        (reply, reason_in_text(reply)),
        flow,
    );
}

impl Answers {
    /// Checks an answer. `floor`: the value of [`floor`](Self::floor) at the first try of the request.
    pub fn answered(
        &mut self,
        ledger: &mut Ledger,
        consensus: &Consensus,
        reference: &Reference,
        request: &pb::ClientRequest,
        floor: Index,
        reply: &pb::ClientReply,
    ) {
        self.check_answer(
            ledger,
            consensus,
            reference,
            request.into(),
            floor,
            (reply, reason_in_text(reply)),
        );
    }
}

impl Reference {
    /// Checks an answer against who its client really is.
    pub fn told(
        &self,
        ledger: &mut Ledger,
        caller: &pb::Caller,
        request: &pb::ClientRequest,
        reply: &pb::ClientReply,
    ) {
        if request.body.is_some() {
            self.check_caller(ledger, caller, request.into(), reply);
        }
    }
}

impl Alarms {
    /// Checks an applied entry that is no repetition. `state`: the one after it.
    pub fn applied(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        command: &Command,
        reply: &pb::ClientReply,
    ) {
        self.check_entry(ledger, state, &widen_command(command), reply);
    }

    /// Checks an answer without an entry. `floor`: the highest index of an answer before the request.
    pub fn answered(
        &self,
        ledger: &mut Ledger,
        request: &pb::ClientRequest,
        floor: Index,
        reply: &pb::ClientReply,
    ) {
        self.refused_unlogged(ledger, request.into(), floor, reason_in_text(reply));
    }
}

impl Jobs {
    /// Checks an applied entry. `took_effect`: it was neither refused nor a repetition.
    pub fn applied(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        at: LogPosition,
        proposal: &Proposal,
        applied: &Applied,
        took_effect: bool,
    ) {
        self.check_entry(ledger, state, at, &widen(proposal), &applied.clone().into(), took_effect);
    }
}

impl Fleet {
    /// Checks an applied entry. `took_effect`: it was neither refused nor a repetition.
    pub fn applied(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        index: Index,
        proposal: &Proposal,
        applied: &Applied,
        took_effect: bool,
    ) {
        self.check_entry(ledger, state, index, &widen(proposal), &applied.clone().into(), took_effect);
    }
}

impl Declared {
    /// Checks an applied entry. `took_effect`: it was neither refused nor a repetition.
    pub fn applied(
        &mut self,
        ledger: &mut Ledger,
        after: &State,
        proposal: &Proposal,
        applied: &Applied,
        took_effect: bool,
    ) {
        self.check_entry(ledger, after, &widen(proposal), &applied.clone().into(), took_effect);
    }
}

impl Sources {
    /// Checks an applied entry. `took_effect`: it was neither refused nor a repetition.
    pub fn applied(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        command: &Command,
        applied: &Applied,
        took_effect: bool,
    ) {
        self.check_entry(ledger, state, &widen_command(command), &applied.clone().into(), took_effect);
    }
}
