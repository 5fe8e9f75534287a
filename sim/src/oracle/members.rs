//! The members with their parts, addresses, priorities and data directories, computed from the requests that changed them and
//! compared with the state's own record. A member that a change does not name stays as it was.

use super::{Invariant, Ledger};
use quorate_core::{command::LogCommand, state::State, types::Index};
use quorate_proto::v1::{self as pb, MemberPart, member_change::Change};
use std::collections::{BTreeMap, BTreeSet};

/// What is known of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Member {
    votes: bool,
    /// Where it is reached: by peers, and by clients.
    addresses: [String; 2],
    priority: i32,
    /// 0 = nobody has heard of it.
    storage: u64,
}

/// The rules' memory.
#[derive(Debug, Default)]
pub(super) struct Roster {
    members: BTreeMap<u64, Member>,
    /// Who voted before a change of several voters, until that is over.
    outgoing: BTreeSet<u64>,
    /// Whose directories are given up when they have no vote any more.
    replaced: BTreeSet<u64>,
}

impl Roster {
    /// That of a state which nobody has changed yet.
    pub(super) fn of(state: &State) -> Self {
        let record = state.members().map(|members| members.record()).unwrap_or_default();
        Self { members: by_id(&record), ..Self::default() }
    }

    /// An entry was carried out. `taken`: it was neither refused nor a repetition.
    pub(super) fn applied(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        index: Index,
        command: &LogCommand,
        taken: bool,
    ) {
        match command {
            LogCommand::FoundMembers { members } if self.members.is_empty() => {
                let founders = pb::Membership { members: members.clone(), ..Default::default() };
                self.members = by_id(&founders);
            }
            LogCommand::ChangeMembers { changes } if taken => self.changed(changes),
            LogCommand::LeaveJoint => self.outgoing.clear(),
            LogCommand::KnowMember { node, storage } => {
                if let Some(member) = self.members.get_mut(&node.0).filter(|member| member.storage == 0) {
                    // One that it had before is not taken again, which the state knows.
                    let known = state.members().and_then(|members| members.get(*node));
                    let taken = known.is_some_and(|it| it.storage == storage.0);
                    member.storage = if taken { storage.0 } else { 0 };
                }
            }
            _ if !command.changes_membership() => return,
            _ => {}
        }
        self.give_up();
        self.compare(ledger, state, index, command);
    }

    fn changed(&mut self, changes: &[pb::MemberChange]) {
        let voters = |members: &BTreeMap<u64, Member>| -> BTreeSet<u64> {
            members.iter().filter(|(_, member)| member.votes).map(|(id, _)| *id).collect()
        };
        let before = voters(&self.members);
        for change in changes.iter().filter_map(|change| change.change.as_ref()) {
            let (id, votes) = match change {
                Change::Add(add) => {
                    self.members.insert(add.id, Member { addresses: addresses(add), ..Member::default() });
                    (add.id, false)
                }
                Change::Update(update) => {
                    if let Some(member) = self.members.get_mut(&update.id) {
                        member.addresses = addresses(update);
                    }
                    continue;
                }
                Change::Priority(wanted) => {
                    if let Some(member) = self.members.get_mut(&wanted.id) {
                        member.priority = wanted.priority;
                    }
                    continue;
                }
                Change::Promote(id) => (*id, true),
                Change::Demote(id) => (*id, false),
                Change::Replace(id) => {
                    self.replaced.insert(*id);
                    (*id, false)
                }
                Change::Remove(id) => {
                    self.members.remove(id);
                    continue;
                }
            };
            if let Some(member) = self.members.get_mut(&id) {
                member.votes = votes;
            }
        }
        if before.symmetric_difference(&voters(&self.members)).count() > 1 {
            self.outgoing = before;
        }
    }

    /// A directory that is replaced has its vote until the change is over.
    fn give_up(&mut self) {
        for id in core::mem::take(&mut self.replaced) {
            if self.outgoing.contains(&id) {
                self.replaced.insert(id);
            } else if let Some(member) = self.members.get_mut(&id) {
                member.storage = 0;
            }
        }
    }

    fn compare(&self, ledger: &mut Ledger, state: &State, index: Index, command: &LogCommand) {
        let Some(members) = state.members() else { return };
        let record = members.record();
        let outgoing: BTreeSet<u64> = record.outgoing.iter().copied().collect();
        let mut found = by_id(&record);
        // A member that is being removed votes until the joint configuration is left.
        found.retain(|id, _| self.members.contains_key(id) || !outgoing.contains(id));
        let holds = found == self.members && outgoing == self.outgoing;
        ledger.check(Invariant::MembersFollow, holds, || {
            format!(
                "entry {index}, {command:?}, makes the members {found:?}, before {outgoing:?}; they are to be {:?}, before {:?}",
                self.members, self.outgoing
            )
        });
    }
}

fn by_id(record: &pb::Membership) -> BTreeMap<u64, Member> {
    let member = |it: &pb::MemberRecord| Member {
        votes: it.part() == MemberPart::Voter,
        addresses: [it.peer_address.clone(), it.client_address.clone()],
        priority: it.priority,
        storage: it.storage,
    };
    record.members.iter().map(|it| (it.id, member(it))).collect()
}

fn addresses(member: &pb::AddMember) -> [String; 2] {
    [member.peer_address.clone(), member.client_address.clone()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::reading::refusal;
    use quorate_core::{
        command::{LogProposal, RequestId},
        state::ApplyContext,
        types::SessionId,
    };
    use quorate_proto::v1::client_reply::Body;

    fn change(change: Change) -> LogCommand {
        LogCommand::ChangeMembers { changes: vec![pb::MemberChange { change: Some(change) }] }
    }

    /// A state that carries out one of these, and a roster that hears of the other; both with three voters.
    fn follow(carried_out: LogCommand, asked: &LogCommand) -> Option<Invariant> {
        let member = |id: u64| pb::MemberRecord {
            id,
            peer_address: format!("m{id}:1"),
            client_address: format!("m{id}:2"),
            storage: 100 + id,
            part: MemberPart::Voter.into(),
            ..pb::MemberRecord::default()
        };
        let found = LogCommand::FoundMembers { members: (1..=3).map(member).collect() };
        let (mut state, mut roster, mut ledger) = (State::default(), Roster::default(), Ledger::default());
        let propose = |state: &State, request, command| {
            let mut proposal = LogProposal::new(state.time(), 0, command);
            proposal.request = request;
            proposal
        };
        let open = propose(&state, None, LogCommand::OpenSession { ttl_ms: 60_000 });
        let opened = state.apply_proposal(&ApplyContext { index: Index(1) }, open);
        let Some(Body::OpenSession(open)) = opened.reply.body else { panic!("no session was opened") };
        let request = RequestId { session: SessionId(open.session), sequence: 1, lowest_open: 1 };
        for (index, carried_out, asked) in [(2, found.clone(), &found), (3, carried_out, asked)] {
            let index = Index(index);
            let proposal = propose(&state, Some(request), carried_out);
            let applied = state.apply_proposal(&ApplyContext { index }, proposal);
            assert_eq!(refusal(&applied.reply), None);
            roster.applied(&mut ledger, &state, index, asked, true);
        }
        ledger.first_violation().map(|violation| violation.rule)
    }

    #[test]
    fn members_change_only_as_requested() {
        let (demoted, removed) = (change(Change::Demote(3)), change(Change::Remove(3)));
        assert_eq!(follow(demoted.clone(), &demoted), None);
        assert_eq!(follow(removed.clone(), &removed), None);
        assert_eq!(follow(removed.clone(), &demoted), Some(Invariant::MembersFollow));
        assert_eq!(follow(demoted, &removed), Some(Invariant::MembersFollow));
        let preferred = |priority| change(Change::Priority(pb::MemberPriority { id: 2, priority }));
        assert_eq!(follow(preferred(5), &preferred(5)), None);
        assert_eq!(follow(preferred(0), &preferred(5)), Some(Invariant::MembersFollow));
    }
}
