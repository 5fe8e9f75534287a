//! Tracks which members lack disk space, from the committed log, independently of the state's own table, and checks that
//! requests that need disk space are refused if too few members have some.

use super::{
    Invariant, Ledger,
    directories::Directories,
    limit_refusals,
    reading::{RequestView, refusal},
};
use crate::{common::wire, machines::master::Master};
use quorate_core::{
    command::LogCommand,
    level::OPERATED_LEVEL,
    raft::Role,
    state::State,
    types::{Index, NodeId, StorageId},
};
use quorate_proto::{
    etcd::request_op::Request,
    v1::{
        self as pb, client_reply::Body, client_request::Body as Ask, define_request::Definition,
        keys_request::Call,
    },
};
use std::collections::{BTreeMap, BTreeSet};

/// How much of a command a message shows, in characters.
const SHOWN: usize = 120;

/// The state of these rules.
#[derive(Debug, Default)]
pub struct Alarms {
    raised: BTreeSet<NodeId>,
    /// Members whose states differ from the majority's, with their directories.
    differing: BTreeMap<NodeId, StorageId>,
    directories: Directories,
    /// Whether the cluster refuses new data because members lack disk space.
    short: bool,
    /// The entry after which it accepted data again.
    ended: Index,
}

impl Alarms {
    /// The state for a new cluster with the data of a former one. Answers of the former one may still arrive.
    #[must_use]
    pub fn inherited(state: &State) -> Self {
        Self { ended: state.index(), ..Self::default() }
    }

    /// The member for which the cluster refuses new data; `None`: it accepts data.
    #[must_use]
    pub fn room(&self, state: &State) -> Option<NodeId> {
        refuses(state, &self.raised)
    }

    /// Checks an applied entry that is no repetition. `state`: the one after it.
    pub(crate) fn check_entry(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        command: &LogCommand,
        reply: &pb::ClientReply,
    ) {
        match command {
            LogCommand::RaiseAlarm { alarm } => self.raised(state, alarm),
            command if command.changes_membership() => {
                self.directories.follow(ledger, state.members());
                self.differing.retain(|node, storage| storage_of(state, *node) == Some(*storage));
            }
            LogCommand::DisarmAlarm { node } => self.disarmed(ledger, *node, reply),
            LogCommand::ClearAlarm { node } => _ = self.raised.remove(node),
            _ => {}
        }

        // The rules of keys check the refusals for their quota.
        let is_exhausted = refusal(reply).is_some_and(|it| {
            it.code() == pb::RefusalCode::Exhausted
                && it.message != quorate_core::key_error::KeyError::NoSpace.text()
        });
        let lacks_room = self.room(state).is_some() && takes_room(command);
        // Jobs can also be refused because of other limits. Without an alarm, that is the only reason that there can be.
        let has_other_reason = || self.raised.is_empty() || limit_refusals::is_full(state);
        ledger.check(
            Invariant::RoomShort,
            is_exhausted == lacks_room || (is_exhausted && has_other_reason()),
            || {
                let asked: String = format!("{command:?}").chars().take(SHOWN).collect();
                format!("{asked} is answered {:?}; without room: {:?}", reply.body, self.raised)
            },
        );
        if is_exhausted && !lacks_room {
            limit_refusals::refused(ledger, state, state.index(), reply);
        }

        let short = self.room(state).is_some();
        if self.short && !short {
            self.ended = state.index();
        }
        self.short = short;
    }

    /// Checks an answer without an entry. `floor`: the highest index of an answer before the request.
    pub(crate) fn refused_unlogged(
        &self,
        ledger: &mut Ledger,
        request: RequestView<'_>,
        floor: Index,
        reason: pb::RefusalReason,
    ) {
        if reason == pb::RefusalReason::NoSpace {
            ledger.check(Invariant::RoomShort, self.short || self.ended > floor, || {
                format!(
                    "{} is refused; there is room since {}, and {floor} was answered",
                    request.brief(),
                    self.ended
                )
            });
        }
    }

    fn raised(&mut self, state: &State, alarm: &pb::Alarm) {
        let node = NodeId(alarm.node);
        let storage = StorageId(alarm.storage);
        match alarm.kind() {
            _ if !is_member(state, node) => {}
            pb::AlarmKind::Differs
                if !self.raised.contains(&node) && storage_of(state, node) == Some(storage) =>
            {
                self.differing.insert(node, storage);
            }
            pb::AlarmKind::Space => {
                self.differing.remove(&node);
                self.raised.insert(node);
            }
            _ => {}
        }
    }

    fn disarmed(&mut self, ledger: &mut Ledger, node: Option<NodeId>, reply: &pb::ClientReply) {
        let wanted = |raised: &NodeId| node.is_none_or(|node| node == *raised);
        let all: BTreeSet<NodeId> = self.raised.iter().chain(self.differing.keys()).copied().collect();
        let taken: Vec<u64> = all.iter().filter(|raised| wanted(raised)).map(|node| node.0).collect();
        self.raised.retain(|raised| !wanted(raised));
        self.differing.retain(|raised, _| !wanted(raised));
        let Some(Body::DisarmAlarm(told)) = &reply.body else { return };
        // The rules of keys check the alarm of their quota, which belongs to no node.
        let told: Vec<u64> = told.alarms.iter().map(|alarm| alarm.node).filter(|node| *node != 0).collect();
        ledger.check(Invariant::RoomShort, told == taken, || {
            format!("alarms of {told:?} are disarmed; raised were, of those that are meant, {taken:?}")
        });
    }
}

/// The directory of a member. A node that is no member has the storage id 0.
fn storage_of(state: &State, node: NodeId) -> Option<StorageId> {
    state.members().map(|members| members.get(node).map_or(StorageId(0), |record| StorageId(record.storage)))
}

/// The members that lack disk space according to this state.
pub fn without_room(state: &State) -> impl Iterator<Item = NodeId> {
    let space = state.alarms().filter(|alarm| alarm.kind() == pb::AlarmKind::Space);
    space.map(|alarm| NodeId(alarm.node)).filter(|node| is_member(state, *node))
}

/// The first of these members, if the cluster refuses new data because of them: at feature level 1 for any of them, later only
/// if the others are no majority.
fn refuses(state: &State, short: &BTreeSet<NodeId>) -> Option<NodeId> {
    let first = short.iter().copied().find(|node| is_member(state, *node))?;
    let membership = state.members()?.membership();
    let most =
        |voters: &BTreeSet<NodeId>| voters.is_empty() || 2 * voters.difference(short).count() > voters.len();
    let enough = most(membership.voters()) && most(membership.outgoing());
    (state.feature_level() < OPERATED_LEVEL || !enough).then_some(first)
}

/// The same according to this state.
pub fn refused_for(state: &State) -> Option<NodeId> {
    // Every step asks, and nearly always there is no alarm to make a set of.
    without_room(state).next()?;
    refuses(state, &without_room(state).collect())
}

/// Checks a leader after each step: if it already refused new data before, and still does, it must not have accepted any.
pub fn stepped(ledger: &mut Ledger, master: &Master) {
    if !master.led || !master.short {
        return;
    }

    let Some(node) = master.node.as_ref() else { return };
    let Some(short) = refused_for(node.state()) else { return };
    let raft = node.raft();
    if raft.role() != Role::Leader {
        return;
    }
    for index in master.ended_at.0 + 1..=raft.last_index().0 {
        let entry = raft.entry(Index(index)).and_then(|entry| wire::proposal(&entry.data));
        let Some(proposal) = entry else { continue };
        ledger.check(Invariant::RoomKept, !takes_room(&proposal.command), || {
            let taken: String = format!("{:?}", proposal.command).chars().take(SHOWN).collect();
            format!("leader {} takes entry {index}, {taken}, while node {short} has no more room", master.id)
        });
    }
}

fn is_member(state: &State, node: NodeId) -> bool {
    state.members().is_some_and(|members| members.get(node).is_some())
}

/// Listed here independently of the code that is tested.
fn takes_room(command: &LogCommand) -> bool {
    match command {
        LogCommand::Put { .. }
        | LogCommand::PutBatch { .. }
        | LogCommand::CompareAndSet { .. }
        | LogCommand::SubmitJob { .. }
        | LogCommand::ApplyJob { .. }
        | LogCommand::CallApplication { .. }
        | LogCommand::Skip { .. } => true,
        LogCommand::CatalogV2 { request, .. } => {
            use quorate_proto::v2::request::Body::{Load, RegisterSegment};
            matches!(request.body, Some(Load(_) | RegisterSegment(_)))
        }
        LogCommand::Jobs { request } => match &request.body {
            Some(Ask::ControlJob(it)) => it.action() == pb::JobAction::Run,
            Some(Ask::Engine(it)) => {
                use pb::engine_change::Change::{Put, StartWorker};
                matches!(super::declared::change_of(it), Some(StartWorker(_) | Put(_)))
            }
            other => matches!(other, Some(Ask::ApplyJob(_) | Ask::RunJob(_))),
        },
        LogCommand::Sources { request } => {
            use pb::change_sources_request::Change::{Create, StartTask, UpdateTask};
            matches!(&request.body, Some(Ask::ChangeSources(it)) if matches!(it.change, Some(Create(_) | StartTask(_) | UpdateTask(_))))
        }
        LogCommand::Keys { request, .. } => match &request.call {
            Some(Call::Txn(txn)) => txn.has(&|operation| matches!(operation, Request::RequestPut(_))),
            call => matches!(call, Some(Call::Grant(_) | Call::Imported(_))),
        },
        LogCommand::Catalog { request, .. } => match &request.body {
            Some(Ask::Define(ask)) => {
                !matches!(ask.definition, Some(Definition::DropCollection(_) | Definition::DropPartition(_)))
            }
            Some(Ask::Configure(ask)) => !ask.set.is_empty(),
            Some(Ask::ReportStatistics(ask)) => !ask.indexes.is_empty(),
            other => matches!(
                other,
                Some(Ask::CreateCollection(_) | Ask::CreatePartition(_) | Ask::CreateTenant(_))
            ),
        },
        _ => false,
    }
}
