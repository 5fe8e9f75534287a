//! Applies the committed log once more, beside the nodes. This gives the correct state and answer for each index, and,
//! independently of the state's own code, the content of the keys.

pub use super::reading::{Item, refusal};

use super::{
    Invariant, Jobs, Ledger, declared::Declared, definitions::Definitions, disk_space::Alarms, feeds::Feeds,
    keys::Keys, launches::Launches, members::Roster, reading::is_denial, rights::Rights, segments::Segments,
    stamps::Stamps, unrepeated::Unrepeated,
};
use crate::{
    common::{application::Session, v1_form},
    machines::master::Master,
};
use bytes::Bytes;
use quorate_application::Hosted;
use quorate_core::{
    codec,
    command::{Expected, LogCommand, LogProposal, RequestId},
    contract::Entry,
    level,
    limits::{SESSION_REPLIES, SESSION_REPLY_BYTES},
    state::{ApplyContext, ApplyOutcome, RecordId, State, StateHash},
    trace::TraceEvent,
    types::{AttemptId, Index, LeaseId, SessionId, Term},
};
use quorate_models::Models;
use quorate_proto::{
    message,
    v1::{self as pb, client_reply::Body},
    v2,
    wire::Wire as _,
};
use std::collections::{BTreeMap, BTreeSet};

/// After this many entries the whole state is checked, and not only what has changed.
const WHOLE_CHECK_ENTRIES: u64 = 512;

/// So many proposals of one kind in a row may come too late to change anything.
const IN_VAIN: u32 = 10;

/// The effect of a client's request.
#[derive(Clone, Debug)]
pub struct Effect {
    /// The index of its entry.
    pub index: Index,
    /// Its answer.
    pub reply: pb::ClientReply,
}

/// An open session.
struct Open {
    session: u64,
    /// The lowest sequence number that it keeps.
    lowest: u64,
    /// The sizes of the kept answers in bytes, by sequence number.
    kept: BTreeMap<u64, usize>,
}

impl Open {
    /// Drops the answers for which the client does not wait any more.
    fn keep_from(&mut self, lowest: u64) {
        self.lowest = self.lowest.max(lowest);
        self.kept = self.kept.split_off(&self.lowest);
    }

    /// Adds an answer, and drops the oldest ones if there are too many.
    fn keep(&mut self, sequence: u64, bytes: usize) {
        self.kept.insert(sequence, bytes);
        while self.kept.len() > SESSION_REPLIES || self.kept.values().sum::<usize>() > SESSION_REPLY_BYTES {
            let Some((oldest, _)) = self.kept.pop_first() else { return };
            self.lowest = oldest + 1;
        }
    }
}

/// The state at the end of the committed log, and its history.
pub struct Reference {
    /// The state after the last committed entry.
    pub state: State,
    /// The hash of the state at `base`, and after each entry since then.
    hashes: Vec<StateHash>,
    base: u64,
    /// The changes that have no request id.
    pub(crate) unrepeated: Unrepeated,
    /// By session and sequence number: the first application of each request.
    pub requests: BTreeMap<(u64, u64), Effect>,
    /// The ids among those that a client has also sent with a different change.
    pub(crate) reused_ids: BTreeSet<(u64, u64)>,
    /// By index: the request in the entry.
    pub asked: BTreeMap<Index, (u64, u64)>,
    /// For each key its values, with the index from which on each applied.
    pub keys: BTreeMap<Bytes, Vec<(Index, Option<Item>)>>,
    /// The rules for jobs, tasks and executors.
    pub jobs: Jobs,
    /// The rules for jobs with options.
    pub declared: Declared,
    pub(crate) launches: Launches,
    pub(crate) definitions: Definitions,
    /// The feature level at which entries are written, from which index on.
    write_levels: BTreeMap<Index, u32>,
    /// The timestamps in entries.
    pub stamps: Stamps,
    /// The rules of a migration's scheduler.
    pub sources: super::sources::Sources,
    /// Events since this list was last taken.
    pub news: Vec<TraceEvent>,
    /// The rules for members without disk space.
    pub alarms: Alarms,
    /// The rules for ticks, definitions and the configuration.
    pub feeds: Feeds,
    /// The rules of etcd's API.
    pub etcd: Keys,
    pub(super) rights: Rights,
    /// The black-box models. A recovered cluster has none, because it has lost a part of its history.
    pub(super) models: Option<Box<Models>>,
    /// The run's application with its workload, if it has one.
    pub(crate) application: Option<Session>,
    segments: Segments,
    members: Roster,
    /// Proposals of the newest leader in a row that changed nothing, by what they are for.
    idle: BTreeMap<(&'static str, u64), InVain>,
    /// The open sessions by their leases.
    sessions: BTreeMap<LeaseId, Open>,
    /// The newest revision of the keys.
    revision: u64,
}

impl Default for Reference {
    fn default() -> Self {
        let state = State::default();
        let hashes = vec![state.hash()];

        Self {
            state,
            hashes,
            unrepeated: Unrepeated::default(),
            base: 0,
            requests: BTreeMap::new(),
            reused_ids: BTreeSet::new(),
            asked: BTreeMap::new(),
            keys: BTreeMap::new(),
            jobs: Jobs::default(),
            news: Vec::new(),
            alarms: Alarms::default(),
            declared: Declared::default(),
            launches: Launches::default(),
            definitions: Definitions::default(),
            write_levels: BTreeMap::new(),
            stamps: Default::default(),
            sources: Default::default(),
            feeds: Feeds::default(),
            etcd: Keys::default(),
            rights: Rights::default(),
            models: None,
            application: None,
            segments: Segments::default(),
            members: Roster::default(),
            idle: BTreeMap::new(),
            sessions: BTreeMap::new(),
            revision: 0,
        }
    }
}

/// The newest term and attempt of some work, and how often in a row it has since changed nothing.
type InVain = ((Term, u64), u32);

/// The kind of work that a leader proposes by itself, with the executor that it is for, or else 0.
const fn leader_work(command: &LogCommand) -> Option<(&'static str, u64)> {
    let kind = match command {
        // The reports of all executors may be overtaken by one entry.
        LogCommand::ReportAttempts { executor, .. }
        | LogCommand::KnowExecutor { executor, .. }
        | LogCommand::ReportExecutor { executor, .. }
        | LogCommand::ReportImages { executor, .. } => return Some(("report", executor.0)),
        LogCommand::ExpireLeases { .. } => "expire",
        LogCommand::Place => "place",
        LogCommand::ForceCancel { .. } => "force",
        LogCommand::ForgetJobs { .. } => "forget",
        LogCommand::KnowMember { .. } => "know",
        LogCommand::LeaveJoint => "leave",
        LogCommand::SetLevel { .. } => "level",
        LogCommand::FoundMembers { .. } => "found",
        LogCommand::StartRuns { .. } => "run",
        LogCommand::CleanCatalog | LogCommand::TendCatalog | LogCommand::PlaceSegments => "catalog",
        _ => return None,
    };
    Some((kind, 0))
}

/// The revision in the answer to a change.
const fn revision_of(reply: &pb::ClientReply) -> Option<u64> {
    match &reply.body {
        Some(Body::Put(put)) => Some(put.revision),
        Some(Body::Delete(delete)) => Some(delete.revision),
        Some(Body::CompareAndSet(set)) => Some(set.revision),
        _ => None,
    }
}

/// Adds the events of an entry to the values that each key has had.
fn note_events(
    keys: &mut BTreeMap<Bytes, Vec<(Index, Option<Item>)>>,
    index: Index,
    events: &[quorate_proto::etcd::Event],
) {
    for new in events.iter().filter_map(|event| event.kv.clone()) {
        let item = (new.version > 0).then_some((new.value, new.mod_revision.unsigned_abs()));
        keys.entry(new.key).or_default().push((index, item));
    }
}

impl Reference {
    /// Applies a whole log from its first entry on, without checking rules.
    #[must_use]
    pub fn of(log: &[Entry]) -> Self {
        Self::of_hosting(log, None)
    }

    /// Like [`of`](Self::of), for a log with the entries of an application. Its workload is not told of them.
    pub(crate) fn of_hosting(log: &[Entry], application: Option<Hosted>) -> Self {
        let mut reference = Self::default();
        reference.state.host(application);
        let mut ledger = Ledger::default();
        for entry in log {
            reference.apply(&mut ledger, entry, None);
        }
        reference
    }

    /// A new cluster takes over the present state, which was converted to `state`. `sessions`: whether sessions are kept.
    pub fn inherits(&mut self, state: State, sessions: bool) {
        if !sessions {
            self.sessions.clear();
        }
        self.jobs.inherit(&state);
        self.declared.inherit(&state);
        self.definitions.inherit(&state);
        self.write_levels.insert(state.index(), state.write_level());
        self.sources.inherit(&state);
        self.feeds.inherit();
        note_events(&mut self.keys, state.index(), self.etcd.inherit(&state));
        self.revision = self.etcd.revision();
        self.launches.forget_ports();
        self.rights.follow_sessions(&state);
        self.segments.inherit();
        self.members = Roster::of(&state);
        self.alarms = Alarms::inherited(&state);
        self.base = state.index().0;
        self.hashes = vec![state.hash()];
        self.news.clear();
        self.state = state;
    }

    /// Applies the next committed entry. The last argument is unused, and kept because earlier releases have it.
    pub fn apply(&mut self, ledger: &mut Ledger, entry: &Entry, _: Option<Index>) {
        if entry.data.is_empty() {
            self.etcd.empty_entry(entry.term, self.state.time());
            self.state.skip(entry.index);
            self.hashes.push(self.state.hash());
            return;
        }
        let version = entry.data[0];
        let level = self.state.feature_level();
        ledger.check(Invariant::LevelWritten, version <= level::version(level), || {
            format!("entry {} of version {version} is committed at feature level {level}", entry.index)
        });
        let proposal = match codec::decode_proposal(&entry.data, level::FEATURE_LEVEL) {
            Ok(proposal) => proposal,
            Err(error) => {
                return ledger.report(
                    Invariant::Contract,
                    format!("committed entry {} does not decode: {error}", entry.index),
                );
            }
        };
        ledger.check(
            Invariant::LevelWritten,
            proposal.digest.is_none() || level >= level::REQUEST_DIGESTS_LEVEL,
            || format!("entry {} has the digest of a request at feature level {level}", entry.index),
        );

        let applied = self.state.apply_proposal(&ApplyContext { index: entry.index }, proposal.clone());
        self.hashes.push(self.state.hash());
        if self.write_level_at(entry.index) != self.state.write_level() {
            self.write_levels.insert(entry.index, self.state.write_level());
        }

        if let Err(error) = self.state.check_records(&applied.touched) {
            ledger.report(Invariant::Tables, format!("after entry {}: {error}", entry.index));
        }
        let whole = entry.index.0.is_multiple_of(WHOLE_CHECK_ENTRIES);
        let checked = if whole { self.state.check() } else { Ok(()) };
        ledger.check(Invariant::Tables, checked.is_ok(), || {
            format!("after entry {}: {checked:?}", entry.index)
        });
        self.check_application(ledger, &proposal.command, &applied);
        self.check_entry(ledger, entry, &proposal, applied);
    }

    /// Hands an entry that was just applied to all rules.
    fn check_entry(
        &mut self,
        ledger: &mut Ledger,
        entry: &Entry,
        proposal: &LogProposal,
        applied: ApplyOutcome,
    ) {
        let command = &proposal.command;
        match command {
            LogCommand::Keys { request, once: false } => self.unrepeated.settled(ledger, request),
            LogCommand::PutBatch { batch } => self.unrepeated.settled(ledger, &v1_form::of_puts(&batch.puts)),
            _ => {}
        }

        if !self.admitted(ledger, proposal, &applied.reply) {
            self.jobs.check_entry(ledger, &self.state, entry.position(), proposal, &applied, false);
            return self.observe_commit(ledger, command, &applied);
        }
        self.session(ledger, entry.index, proposal, &applied);
        let anew = self.is_asked_anew(proposal, &applied.reply) && !is_denial(&applied.reply);
        if anew {
            self.rights.follow_logouts(&self.state, refusal(&applied.reply).is_none().then_some(command));
            self.alarms.check_entry(ledger, &self.state, command, &applied.reply);
            self.segments.applied(ledger, &self.state, command, &applied);
            self.feeds.applied(ledger, (&self.state, &self.segments), command, &applied);
        }
        let first = self.request(ledger, entry.index, proposal, &applied.reply);
        if first {
            self.key(ledger, entry.index, proposal, &applied.reply);
        }
        if anew {
            self.etcd_keys(ledger, command, &applied);
        }
        self.useful(ledger, entry, command, &applied);

        self.members.applied(ledger, &self.state, entry.index, command, first);
        self.jobs.check_entry(ledger, &self.state, entry.position(), proposal, &applied, first);
        if anew {
            self.definitions.applied(ledger, &self.state, command, &applied);
        }
        if first {
            self.launches.applied(ledger, &self.state, command, &applied);
            self.stamps.applied(ledger.time, entry.index, command);
        }
        self.declared.check_entry(ledger, &self.state, proposal, &applied, first);
        self.sources.check_entry(ledger, &self.state, command, &applied, first);
        self.observe_commit(ledger, command, &applied);
        self.news.extend(applied.events.into_iter().filter_map(|event| event.try_into().ok()));
    }

    /// Both APIs have the same keys.
    fn etcd_keys(&mut self, ledger: &mut Ledger, command: &LogCommand, applied: &ApplyOutcome) {
        let events = self.etcd.applied(ledger, &self.state, command, applied);
        if !matches!(
            command,
            LogCommand::Put { .. } | LogCommand::CompareAndSet { .. } | LogCommand::Delete { .. }
        ) {
            note_events(&mut self.keys, self.state.index(), events);
        }
        self.revision = self.etcd.revision();
    }

    /// Tracks and checks sessions.
    fn session(&mut self, ledger: &mut Ledger, index: Index, proposal: &LogProposal, applied: &ApplyOutcome) {
        if let Some(id) = proposal.request {
            let session = id.session.0;
            let open = self.sessions.values_mut().find(|open| open.session == session);
            let expired = refusal(&applied.reply)
                .is_some_and(|refusal| refusal.code == i32::from(pb::RefusalCode::SessionExpired));
            let kept = open.as_ref().map(|open| open.lowest);
            ledger.check(Invariant::SessionKept, !expired || kept.is_none_or(|lowest| id.sequence < lowest), || {
                format!("request {session}/{} at {index} is refused as expired; the session is open from {kept:?} on", id.sequence)
            });
            ledger.check(Invariant::SessionOver, expired || kept.is_some(), || {
                format!(
                    "request {session}/{} at {index} is answered {:?}; the session is over",
                    id.sequence, applied.reply.body
                )
            });
            if let Some(open) = open
                && !expired
                && !open.kept.contains_key(&id.sequence)
            {
                open.keep_from(id.lowest_open.min(id.sequence));
                let tail = message!(v2::KeptReplyTail { request_digest: proposal.digest });
                open.keep(id.sequence, applied.reply.encoded_len() + tail.encoded_len());

                // Few clients ask again for an old answer, so its loss would hardly ever show.
                if let Some(&sequence) = open.kept.keys().next()
                    && self.state.session_lease(id.session).is_some()
                {
                    ledger.check(Invariant::SessionKept, self.state.has_answered(&RequestId { sequence, ..id }), || {
                        format!("after entry {index}, the answer to the open request {session}/{sequence} is gone")
                    });
                }
            }
        }
        if let Some(Body::OpenSession(open)) = &applied.reply.body
            && let Some(lease) = self.state.session_lease(SessionId(open.session))
        {
            let open = Open { session: open.session, lowest: 1, kept: BTreeMap::new() };
            self.sessions.insert(lease, open);
        }
        for key in &applied.touched {
            if let RecordId::Lease(lease) = key
                && self.state.lease(*lease).is_none()
            {
                self.sessions.remove(lease);
            }
        }
    }

    /// What a leader proposes by itself may come too late to change anything, but not for ever.
    fn useful(&mut self, ledger: &mut Ledger, entry: &Entry, command: &LogCommand, applied: &ApplyOutcome) {
        // Any entry places what is due, and so overtakes each `Place` for a backoff that is shorter than a commit.
        let is_placed = |key| self.state.task(key).is_some_and(|task| task.epoch == entry.index.0);
        if applied.touched.iter().any(|key| matches!(key, RecordId::Task(key) if is_placed(key))) {
            self.idle.remove(&("place", 0));
        }

        let Some(work) = leader_work(command) else { return };
        let has_touched = !applied.touched.is_empty();
        // A report about a newer attempt is no repetition.
        let reports =
            if let LogCommand::ReportAttempts { reports, .. } = command { &reports[..] } else { &[] };
        let epoch = reports.iter().filter_map(|it| Some(it.attempt.as_ref()?.epoch)).max().unwrap_or(0);

        let term = entry.term;
        let (newest, in_vain) = self.idle.entry(work).or_default();
        if *newest < (term, epoch) || has_touched {
            *newest = (term, epoch).max(*newest);
            *in_vain = 0;
        }
        *in_vain += u32::from(!has_touched);
        ledger.check(Invariant::Useful, *in_vain <= IN_VAIN, || {
            format!(
                "entry {}, {command:?}, changes nothing, and neither did the {in_vain} before it of this kind in term {term}",
                entry.index
            )
        });
    }

    /// Whether the entry is applied, rather than being a repeated request or one of an expired session.
    pub(super) fn is_asked_anew(&self, proposal: &LogProposal, reply: &pb::ClientReply) -> bool {
        let expired =
            refusal(reply).is_some_and(|refusal| refusal.code == i32::from(pb::RefusalCode::SessionExpired));
        let known = |id: RequestId| self.requests.contains_key(&(id.session.0, id.sequence));
        !expired && !proposal.request.is_some_and(known)
    }

    /// Checks the request of an entry, and records its effect if it is neither refused nor repeated.
    fn request(
        &mut self,
        ledger: &mut Ledger,
        index: Index,
        proposal: &LogProposal,
        reply: &pb::ClientReply,
    ) -> bool {
        let Some(id) = proposal.request else { return refusal(reply).is_none() };
        let key = (id.session.0, id.sequence);
        self.asked.insert(index, key);
        let expired =
            refusal(reply).is_some_and(|refusal| refusal.code == i32::from(pb::RefusalCode::SessionExpired));
        if expired {
            return false;
        }
        if let Some(before) = self.requests.get(&key) {
            let is_refused_reuse = self.reused_ids.contains(&key)
                && refusal(reply).is_some_and(|it| it.code() == pb::RefusalCode::Invalid);
            ledger.check(Invariant::AppliedOnce, is_refused_reuse || before.reply.body == reply.body, || {
                format!(
                    "request {}/{} at {index} is answered {reply:?}; at {} it was answered {:?}",
                    key.0, key.1, before.index, before.reply
                )
            });
            return false;
        }
        self.requests.insert(key, Effect { index, reply: reply.clone() });
        refusal(reply).is_none()
    }

    /// Checks the specification with which an executor starts an attempt.
    pub fn launched(&self, ledger: &mut Ledger, attempt: &AttemptId, specification: &pb::JobSpecification) {
        self.launches.started(ledger, &self.keys, attempt, specification);
    }

    /// The feature level at which the cluster wrote after an entry.
    pub(crate) fn write_level_at(&self, index: Index) -> u32 {
        self.write_levels.range(..=index).next_back().map_or(level::FIRST_LEVEL, |(_, level)| *level)
    }

    /// The value of a key at an index.
    #[must_use]
    pub fn key_at(&self, key: &[u8], index: Index) -> Option<&Item> {
        let history = self.keys.get(key)?;
        let place = history.partition_point(|(from, _)| *from <= index);
        history.get(place.checked_sub(1)?)?.1.as_ref()
    }

    /// The same in the form of an answer, with its revisions since the key was last created.
    #[must_use]
    pub fn item_at(&self, key: &Bytes, index: Index) -> Option<pb::KeyValue> {
        let history = self.keys.get(key)?;
        let place = history.partition_point(|(from, _)| *from <= index);
        let life: Vec<&Item> = history[..place].iter().rev().map_while(|(_, item)| item.as_ref()).collect();
        let newest = life.first()?;
        let first = life.last()?;
        Some(pb::KeyValue {
            key: key.clone(),
            value: newest.0.clone(),
            create_revision: first.1,
            mod_revision: newest.1,
            version: life.len() as u64,
        })
    }

    /// The newest revision of the keys.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    fn key(&mut self, ledger: &mut Ledger, index: Index, proposal: &LogProposal, reply: &pb::ClientReply) {
        let (key, change, fits) = match (&proposal.command, &reply.body) {
            (LogCommand::Put { key, value }, Some(Body::Put(put))) => {
                (key, Some(Some((value.clone(), put.revision))), true)
            }
            (LogCommand::Delete { key }, Some(Body::Delete(delete))) => {
                let there = self.key_at(key, index).is_some();
                (key, there.then_some(None), delete.deleted == there)
            }
            (LogCommand::CompareAndSet { key, expected, value }, Some(Body::CompareAndSet(set))) => {
                let now = self.key_at(key, index);
                let matches = match expected {
                    Expected::Absent => now.is_none(),
                    Expected::Value(value) => now.is_some_and(|item| item.0 == *value),
                    Expected::ModRevision(revision) => now.is_some_and(|item| item.1 == *revision),
                };
                let after = if matches { Some((value.clone(), set.revision)) } else { now.cloned() };
                let said = set.current.as_ref().map(|item| (item.value.clone(), item.mod_revision));
                let fits = set.succeeded == matches && said == after;
                (key, matches.then_some(after), fits)
            }
            _ => return,
        };
        ledger.check(Invariant::AnswerValue, fits, || {
            format!(
                "entry {index}, {:?}, is answered {:?}; the key held {:?}",
                proposal.command,
                reply.body,
                self.key_at(key, index)
            )
        });
        if let Some(change) = change {
            let before = self.revision;
            let after = revision_of(reply).unwrap_or(0);
            ledger.check(Invariant::RevisionGrows, after > before, || {
                format!("entry {index}, {:?}, changes revision {before} to {after}", proposal.command)
            });
            self.revision = self.revision.max(after);
            self.keys.entry(key.clone()).or_default().push((index, change));
            let [.., one, other] = self.hashes[..] else { return };
            ledger.check(Invariant::HashTells, one != other, || {
                format!("entry {index}, {:?}, leaves the state's hash at {one:x?}", proposal.command)
            });
        }
    }

    /// The hash of the state at an index, if it is known.
    #[must_use]
    pub fn hash_at(&self, index: Index) -> Option<StateHash> {
        self.hashes.get(usize::try_from(index.0.checked_sub(self.base)?).ok()?).copied()
    }

    /// The last applied index.
    #[must_use]
    pub fn index(&self) -> Index {
        Index(self.base + self.hashes.len() as u64 - 1)
    }

    /// Checks that the state of a node is that of the log at the same index.
    pub fn same_state(&self, ledger: &mut Ledger, master: &Master) {
        let Some(node) = &master.node else { return };
        let index = node.state().index();
        let hash = node.state().hash();
        let known = self.hash_at(index);
        ledger.check(Invariant::SameState, known == Some(hash), || {
            format!("node {} at {index} has state {hash:x?}; the committed log gives {known:x?}", master.id)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_keeps_what_its_client_waits_for_within_its_limits() {
        let mut open = Open { session: 7, lowest: 1, kept: BTreeMap::new() };
        for sequence in 1..=SESSION_REPLIES as u64 {
            open.keep_from(1);
            open.keep(sequence, 10);
        }
        assert_eq!((open.lowest, open.kept.len()), (1, SESSION_REPLIES));
        open.keep(1_000, 10);
        assert_eq!((open.lowest, open.kept.len()), (2, SESSION_REPLIES));
        open.keep(1_001, SESSION_REPLY_BYTES);
        assert_eq!((open.lowest, open.kept.len()), (1_001, 1));
        open.keep_from(2_000);
        assert_eq!((open.lowest, open.kept.len()), (2_000, 0));
    }
}
