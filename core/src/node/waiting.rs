//! The requests that a node has accepted and not answered yet, and what each of them waits for.

use super::{callers::Caller, question::Question};
use crate::{
    fingerprint::Fingerprint,
    mark::{self, CodePath},
    random,
    types::{Index, NodeId, RequestKey, Term, Time},
};
use quorate_proto::v1 as pb;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Who gets the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requester {
    /// A client of this node.
    Client(RequestKey),
    /// A follower that forwarded its client's request.
    Peer { node: NodeId, id: u64 },
}

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WaitsFor {
    Proposal(Index),
    Read(u64),
    Forwarded(u64),
    Transfer(u64),
    Cold(u64),
}

/// A question that waits until this node has confirmed that it leads.
#[derive(Clone, Debug)]
pub(super) struct Read {
    pub(super) requester: Requester,
    pub(super) caller: Caller,
    pub(super) question: Question,
    /// When the question arrived. A lease is renewed as of this moment.
    pub(super) heard: Time,
}

/// A request that was forwarded to the leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Forwarded {
    pub(super) leader: NodeId,
    /// `None`: it asks for a read index, or its client has left; if a session is opened for that, it is closed again.
    pub(super) key: Option<RequestKey>,
    pub(super) opens_session: bool,
    /// Its client cannot send it again: see [`Waiting::unrepeatable`].
    pub(super) is_unrepeatable: bool,
}

/// All requests that wait.
#[derive(Clone, Debug, Default)]
pub(super) struct Waiting {
    /// The proposals of etcd's API. They have no id, so their clients cannot send them again after an unknown outcome.
    pub(super) unrepeatable: BTreeSet<Index>,
    /// Proposed changes by their index, with the term in which they were proposed.
    pub(super) proposals: BTreeMap<Index, (Term, Requester)>,
    /// Changes of the members that are applied, but not yet confirmed by a majority of the new members.
    pub(super) changes: BTreeMap<Index, (Requester, pb::ClientReply)>,
    /// Reads that a majority has not confirmed yet, by their token.
    pub(super) reads: BTreeMap<u64, Read>,
    /// Confirmed reads, each of which waits until the state has applied its index.
    pub(super) confirmed: BTreeMap<(Index, u64), Read>,
    pub(super) forwarded: BTreeMap<u64, Forwarded>,
    /// The tokens of a follower's reads for which it has yet to ask the leader for an index.
    pub(super) unasked: Vec<u64>,
    /// For each such question among the forwarded requests, the tokens of the reads that share it.
    pub(super) sharing: BTreeMap<u64, Vec<u64>>,
    /// Transfers of leadership, each of which waits until that node leads.
    pub(super) transfers: BTreeMap<u64, (NodeId, Requester)>,
    /// Answers that wait for values from files, by the token of that work.
    pub(super) cold: BTreeMap<u64, Requester>,
    /// In the order of their deadlines, because all requests have the same timeout.
    pub(super) deadlines: VecDeque<(Time, WaitsFor)>,
    /// What each request of this node's own clients waits for, so that it is found when its client leaves.
    pub(super) clients: BTreeMap<RequestKey, WaitsFor>,
    /// The last token that was given out.
    next: u64,
}

impl Waiting {
    /// Ids differ between two runs of a node, so that an answer from before a restart matches no request.
    pub(super) fn new(seed: u64) -> Self {
        Self { next: random::mix(seed) & !u64::from(u32::MAX), ..Self::default() }
    }

    /// How many proposals are not answered yet.
    pub(super) fn proposed(&self) -> usize {
        self.proposals.len()
    }

    /// Whether no request waits, and no client of an earlier one is remembered.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.count() == 0 && self.clients.is_empty() && self.sharing.is_empty()
    }

    pub(super) fn count(&self) -> usize {
        self.proposals.len()
            + self.changes.len()
            + self.reads.len()
            + self.confirmed.len()
            + self.forwarded.len()
            + self.transfers.len()
            + self.cold.len()
    }

    /// Checks that each waiting request has a deadline, and that no client is remembered whose request waits no more.
    pub(super) fn check_books(&self) -> Result<(), String> {
        let proposals =
            self.proposals.keys().chain(self.changes.keys()).map(|index| WaitsFor::Proposal(*index));
        let reads = self.reads.keys().chain(self.confirmed.keys().map(|(_, token)| token));
        let waiting: Vec<WaitsFor> = proposals
            .chain(reads.map(|token| WaitsFor::Read(*token)))
            .chain(self.forwarded.keys().map(|id| WaitsFor::Forwarded(*id)))
            .chain(self.transfers.keys().map(|id| WaitsFor::Transfer(*id)))
            .chain(self.cold.keys().map(|token| WaitsFor::Cold(*token)))
            .collect();

        if let Some(endless) = waiting.iter().find(|it| self.deadlines.iter().all(|(_, timed)| timed != *it))
        {
            return Err(format!("{endless:?} waits without a deadline"));
        }
        if let Some(id) = self.sharing.keys().find(|id| !self.forwarded.contains_key(id)) {
            return Err(format!("reads share the question {id}, which waits no more"));
        }
        match self.clients.iter().find(|(_, waits_for)| !waiting.contains(waits_for)) {
            Some(left) => Err(format!("{left:?} is remembered, and waits no more")),
            None => Ok(()),
        }
    }

    /// The keys of requests are left out: they may differ between nodes that behave alike.
    pub(super) fn fingerprint(&self, print: &mut Fingerprint) {
        for (index, (term, requester)) in &self.proposals {
            print.add((index, term, matches!(requester, Requester::Client(_))));
        }
        for (index, (requester, _)) in &self.changes {
            print.add((index, matches!(requester, Requester::Client(_))));
        }
        print.add((self.reads.len(), self.confirmed.len(), self.forwarded.len(), self.transfers.len()));
        for (deadline, _) in &self.deadlines {
            print.add_time(*deadline);
        }
    }

    /// Notes the deadline of a request that was just queued, and its client.
    pub(super) fn add(&mut self, deadline: Time, waits_for: WaitsFor, requester: Requester) {
        debug_assert!(
            self.deadlines.back().is_none_or(|(last, _)| *last <= deadline),
            "deadlines must be queued in order, because only the first one is looked at"
        );

        self.deadlines.push_back((deadline, waits_for));
        if let Requester::Client(key) = requester {
            self.clients.insert(key, waits_for);
        }
    }

    /// Makes the deadline of a read hold for the request that was queued last, which has taken the read's place.
    pub(super) fn pass_deadline_on(&mut self, token: u64, deadline: Time) {
        let &(_, successor) = self.deadlines.back().expect("a request was just queued");
        let first = self.deadlines.partition_point(|(due, _)| *due < deadline);

        let mut later = self.deadlines.range_mut(first..).map(|(_, waits_for)| waits_for);
        let read = later.find(|waits_for| **waits_for == WaitsFor::Read(token));
        *read.expect("a read that waits has a deadline") = successor;
    }

    /// A new id for a read, a forwarded request or a transfer.
    pub(super) const fn token(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Removes a waiting request, and returns who has asked.
    pub(super) fn take(&mut self, waits_for: WaitsFor) -> Option<Requester> {
        match waits_for {
            WaitsFor::Proposal(index) => {
                self.unrepeatable.remove(&index);
                let proposed = self.proposals.remove(&index).map(|(_, requester)| requester);
                proposed.or_else(|| self.changes.remove(&index).map(|(requester, _)| requester))
            }
            WaitsFor::Read(token) => match self.reads.remove(&token) {
                Some(read) => Some(read.requester),
                None => {
                    let key = *self.confirmed.keys().find(|(_, confirmed)| *confirmed == token)?;
                    self.confirmed.remove(&key).map(|read| read.requester)
                }
            },
            WaitsFor::Forwarded(id) => self.forwarded.remove(&id)?.key.map(Requester::Client),
            WaitsFor::Transfer(id) => self.transfers.remove(&id).map(|(_, requester)| requester),
            WaitsFor::Cold(token) => self.cold.remove(&token),
        }
    }

    /// Forgets a request whose client has left. A forwarded request for a session stays, so that the session can be closed.
    pub(super) fn client_left(&mut self, key: RequestKey) {
        if let Some(waits_for) = self.clients.remove(&key) {
            mark::reach(CodePath::ClientLeft);
            if let WaitsFor::Forwarded(id) = waits_for
                && let Some(forwarded) = self.forwarded.get_mut(&id).filter(|it| it.opens_session)
            {
                forwarded.key = None;
                return;
            }
            self.take(waits_for);
        }
    }

    /// Drops the earliest deadlines if their requests are answered. Each would otherwise wake the node for nothing.
    pub(super) fn drop_answered_deadlines(&mut self) {
        while self.deadlines.front().is_some_and(|(_, waits_for)| !self.contains(*waits_for)) {
            self.deadlines.pop_front();
        }
    }

    fn contains(&self, waits_for: WaitsFor) -> bool {
        match waits_for {
            WaitsFor::Proposal(index) => {
                self.proposals.contains_key(&index) || self.changes.contains_key(&index)
            }
            WaitsFor::Read(token) => {
                self.reads.contains_key(&token) || self.confirmed.keys().any(|(_, it)| *it == token)
            }
            WaitsFor::Forwarded(id) => self.forwarded.contains_key(&id),
            WaitsFor::Transfer(id) => self.transfers.contains_key(&id),
            WaitsFor::Cold(token) => self.cold.contains_key(&token),
        }
    }

    pub(super) fn next_deadline(&self) -> Time {
        self.deadlines.front().map_or(Time::FAR, |(deadline, _)| *deadline)
    }
}
