//! Checks elections, logs and commits: rules G1 to G4, which follow figure 3 of the Raft paper (Ongaro and Ousterhout), with durability
//! added.

use super::{
    Invariant, Ledger, Reference,
    quorum::{is_quorum, place_of, reached},
};
use crate::{common::wire, machines::master::Master};
use bytes::Bytes;
use quorate_core::{
    Node,
    contract::{Entry, LogPosition, Write},
    raft::{Role, membership::Membership},
    state::Members,
    types::{Index, NodeId, Term},
};
use quorate_proto::v1::{self as pb, envelope::Body};
use std::collections::{BTreeMap, BTreeSet};

/// The state of a node after its last step.
#[derive(Clone, Debug, Default)]
struct Seen {
    run: u64,
    term: Term,
    leads: bool,
    commit: Index,
    applied: Index,
    /// The voters after that step, and the entry that made them.
    voters: (Index, Membership),
}

/// A committed entry.
#[derive(Clone, Debug)]
struct Committed {
    entry: Entry,
    /// The highest term in which it may have been committed, as of when it was first seen.
    in_term: Term,
}

/// The state of these rules.
#[derive(Default)]
pub struct Consensus {
    seen: Vec<Option<Seen>>,
    leaders: BTreeMap<Term, NodeId>,
    votes_given: BTreeMap<(u64, u64), u64>,
    votes_durable: BTreeMap<(Term, NodeId), BTreeSet<usize>>,
    /// The data of each entry that was written, and the term of the entry before it.
    written: BTreeMap<(Index, Term), (Bytes, Term)>,
    /// The last index of the former cluster, before the first of `committed`.
    base: Index,
    committed: Vec<Committed>,
    /// The index of each membership that any node has applied.
    memberships: Vec<Index>,
    term_max: Term,
    /// Unused, and kept because earlier releases have it.
    pub crowded: bool,
}

fn digest(data: &[u8]) -> u64 {
    use core::hash::Hasher;
    let mut hasher = siphasher::sip::SipHasher13::new();
    hasher.write(data);
    hasher.finish()
}

impl Consensus {
    /// The state for a new cluster that starts after this position with the data of a former one.
    #[must_use]
    pub fn heir(&self, at: LogPosition) -> Self {
        Self { base: at.index, term_max: at.term, ..Self::default() }
    }

    /// The last index of the former cluster; 0 = there was none.
    #[must_use]
    pub const fn inherited(&self) -> Index {
        self.base
    }

    /// The last entry that is known to be committed.
    #[must_use]
    pub fn frontier(&self) -> Index {
        Index(self.base.0 + self.committed.len() as u64)
    }

    /// A committed entry.
    #[must_use]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        let place = usize::try_from(index.0.checked_sub(self.base.0 + 1)?).ok()?;
        self.committed.get(place).map(|committed| &committed.entry)
    }

    /// Whether a node has led in the term of a committed entry, or later. After a recovery, that is not known.
    pub(crate) fn may_have_led_since(&self, node: NodeId, index: Index) -> bool {
        let term = self.entry(index).map_or(Term(0), |entry| entry.term);
        self.base != Index(0) || self.leaders.range(term..).any(|(_, leader)| *leader == node)
    }

    fn seen(&mut self, place: usize) -> &mut Option<Seen> {
        if self.seen.len() <= place {
            self.seen.resize(place + 1, None);
        }
        &mut self.seen[place]
    }

    /// A write became durable.
    pub fn durable(&mut self, place: usize, write: &Write) {
        if let Some(hard_state) = write.hard_state
            && let Some(vote) = hard_state.vote
        {
            self.votes_durable.entry((hard_state.term, vote)).or_default().insert(place);
        }
    }

    /// Checks a write of a node: its entries must match those of other nodes at the same indexes.
    pub fn write(&mut self, ledger: &mut Ledger, master: &Master, write: &Write) {
        let Some(first) = write.entries.first() else { return self.compaction(ledger, master, write) };
        let before = Index(first.index.0.saturating_sub(1));
        let node = master.node.as_ref();
        let mut previous = node.and_then(|node| node.raft().term_at(before)).unwrap_or(Term(0));
        for entry in &write.entries {
            let known = self.written.entry((entry.index, entry.term));
            let (data, behind) = known.or_insert_with(|| (entry.data.clone(), previous));
            ledger.check(Invariant::LogMatching, *data == entry.data && *behind == previous, || {
                format!(
                    "node {}: entry {:?} has data {:x} behind term {}, elsewhere {:x} behind term {}",
                    master.id,
                    entry.position(),
                    digest(&entry.data),
                    previous,
                    digest(data),
                    behind
                )
            });
            previous = entry.term;
        }
        if let Some(node) = node.filter(|node| node.raft().role() == Role::Leader) {
            changes_in_turn(ledger, node, master.id, &write.entries);
        }
        self.compaction(ledger, master, write);
    }

    #[allow(clippy::unused_self, reason = "it belongs to the rules of the log")]
    fn compaction(&self, ledger: &mut Ledger, master: &Master, write: &Write) {
        let Some(start) = write.start else { return };
        let covered = master.disk.image.snapshot.as_ref().map_or(Index(0), |snapshot| snapshot.at.index);
        ledger.check(Invariant::CompactionCovered, start.index <= covered, || {
            format!("node {} cuts its log at {}, its snapshot covers {covered}", master.id, start.index)
        });
    }

    /// Checks a message of a node: everything that it acknowledges must be durable.
    pub fn send(&mut self, ledger: &mut Ledger, master: &Master, envelope: &pb::Envelope) {
        let image = &master.disk.image;
        let term = Term(envelope.term);
        let Some(body) = &envelope.body else { return };
        if let Body::VoteReply(reply) = body
            && reply.granted
        {
            let hard_state = image.hard_state;
            let durable = hard_state.term > term
                || (hard_state.term == term && hard_state.vote == Some(NodeId(envelope.to)));
            ledger.check(Invariant::VoteDurable, durable, || {
                format!(
                    "node {} grants term {term} to {}; on its disk: {hard_state:?}",
                    master.id, envelope.to
                )
            });
            let first = *self.votes_given.entry((master.id.0, envelope.term)).or_insert(envelope.to);
            // Votes that the directory has forgotten do not count. Whether it may forget them is checked at that time.
            ledger.check(Invariant::OneVote, first == envelope.to || term <= master.forgot, || {
                format!("node {} votes in term {term} for {first} and for {}", master.id, envelope.to)
            });
            ledger.check(Invariant::NoVoteWiped, !master.wiped, || {
                format!("node {} was wiped and grants term {term} to {}", master.id, envelope.to)
            });
        }
        let acknowledged = match body {
            Body::AppendReply(reply) if reply.accepted => Some(reply.index),
            Body::HeartbeatAnswer(answer) => Some(answer.verified_index),
            _ => None,
        };
        if let Some(index) = acknowledged.map(Index) {
            let own = master.node.as_ref().and_then(|node| node.raft().term_at(index));
            let on_disk = image.term_at(index);
            let holds =
                index <= image.start.index || (on_disk.is_some() && (own.is_none() || own == on_disk));
            ledger.check(Invariant::AckDurable, holds, || {
                format!(
                    "node {} acknowledges {index} (term {own:?}) to {}; on its disk: {:?} to {:?}, there {on_disk:?}",
                    master.id,
                    envelope.to,
                    image.start,
                    image.last()
                )
            });
            // Without this term on its disk, the node could follow an older leader again, and drop what it acknowledges here.
            ledger.check(Invariant::AckDurable, index.0 == 0 || image.hard_state.term >= term, || {
                format!(
                    "node {} acknowledges {index} of term {term}; on its disk: {:?}",
                    master.id, image.hard_state
                )
            });
        }
    }

    /// Checks a node after each step.
    pub fn stepped(
        &mut self,
        ledger: &mut Ledger,
        reference: &mut Reference,
        masters: &[Master],
        place: usize,
    ) {
        let master = &masters[place];
        let Some(node) = &master.node else { return };
        let raft = node.raft();
        let (term, commit, applied) = (raft.term(), raft.commit(), node.state().index());
        let leads = raft.role() == Role::Leader;
        let mut before = self.seen(place).take().unwrap_or_default();
        if before.run != master.run {
            let voters = (members_of(node), raft.membership().clone());
            before =
                Seen { run: master.run, term: before.term, commit: self.base, voters, ..Seen::default() };
            let durable = master.disk.image.hard_state.term;
            ledger.check(Invariant::TermGrows, term >= durable, || {
                format!("node {} starts in term {term}, its disk says {durable}", master.id)
            });
            let (own, on_disk) = (raft.hard_state().vote, master.disk.image.hard_state.vote);
            ledger.check(
                Invariant::VoteRemembered,
                term != durable || on_disk.is_none() || own == on_disk,
                || {
                    format!(
                        "node {} starts in term {term} with vote {own:?}, its disk says {on_disk:?}",
                        master.id
                    )
                },
            );
        } else {
            ledger.check(Invariant::TermGrows, term >= before.term, || {
                format!("node {} goes from term {} to {term}", master.id, before.term)
            });
        }
        if term > self.term_max {
            let begun = raft.role() == Role::Candidate || leads;
            let most = if begun { self.term_max.next() } else { self.term_max };
            ledger.check(Invariant::TermObserved, term <= most, || {
                format!(
                    "node {} is {:?} in term {term}; the highest so far is {}",
                    master.id,
                    raft.role(),
                    self.term_max
                )
            });
            self.term_max = term;
        }
        if master.wiped {
            ledger.check(Invariant::NoVoteWiped, !raft.has_vote() && raft.role() == Role::Follower, || {
                format!(
                    "node {} was wiped, and is {:?} with a vote: {}",
                    master.id,
                    raft.role(),
                    raft.has_vote()
                )
            });
        }
        let members_at = members_of(node);
        if self.memberships.last().is_none_or(|last| *last < members_at) {
            self.memberships.push(members_at);
        }
        let voters = &before.voters.1;
        // A removed leader leads until the remaining members know of its removal.
        let may_lead = raft.membership().is_voter(master.id) || raft.is_confirming();
        ledger.check(Invariant::LeaderVotes, !leads || may_lead, || {
            format!("node {} leads in term {term}; the voters are {}", master.id, raft.membership())
        });
        if leads && !(before.leads && before.term == term) {
            self.elected(ledger, masters, place, voters);
        }
        self.follows(ledger, master.id, term, raft.leader());
        if commit != before.commit {
            let led = leads && before.leads && before.term == term;
            self.committed(ledger, reference, masters, place, (before.commit, commit, led), voters);
        }
        if leads {
            Self::acks(ledger, masters, master, term);
        }
        if applied != before.applied {
            ledger.check(Invariant::CommitGrows, applied >= before.applied && applied <= commit, || {
                format!(
                    "node {} applied {} and then {applied}; committed is {commit}",
                    master.id, before.applied
                )
            });
            reference.same_state(ledger, master);
        }
        let mut voters = before.voters;
        if voters.0 != members_at {
            voters = (members_at, raft.membership().clone());
        }
        *self.seen(place) = Some(Seen { run: master.run, term, leads, commit, applied, voters });
    }

    /// Checks the entries that a leader assumes to be durable elsewhere. They are, unless there is a newer leader.
    fn acks(ledger: &mut Ledger, masters: &[Master], leader: &Master, term: Term) {
        let Some(node) = &leader.node else { return };
        let raft = node.raft();
        // Only peers with the directory that the leader knows: it may not have learned of a replacement.
        let same = |peer: &Master| node.identity().hears(peer.id, peer.storage);
        let others = masters.iter().filter(|peer| peer.id != leader.id && !peer.wiped && !peer.rolled);
        for peer in others.filter(|peer| same(peer)) {
            let image = &peer.disk.image;
            let newer = image.hard_state.term > term
                || image.last().term > term
                || peer.node.as_ref().is_some_and(|node| node.raft().term() > term);
            let Some(index) = raft.matched(peer.id).filter(|index| index.0 > 0 && !newer) else { continue };
            let Some(own) = raft.term_at(index) else { continue };
            ledger.check(Invariant::AckCounts, image.holds(LogPosition { term: own, index }), || {
                format!(
                    "leader {} of term {term} takes {index} (term {own}) to be on the disk of node {}; it holds {:?} to {:?}, there {:?}",
                    leader.id, peer.id, image.start, image.last(), image.term_at(index)
                )
            });
        }
    }

    /// Checks that a node takes nobody for its leader but the one that was elected in its term.
    fn follows(&self, ledger: &mut Ledger, node: NodeId, term: Term, leader: Option<NodeId>) {
        let Some((leader, &elected)) = leader.zip(self.leaders.get(&term)) else { return };

        ledger.check(Invariant::OneLeader, leader == elected, || {
            format!("node {node} follows {leader} in term {term}, in which {elected} was elected")
        });
    }

    /// Checks a newly elected leader. `voters`: as the node knew them before this step, which may have changed them.
    fn elected(&mut self, ledger: &mut Ledger, masters: &[Master], place: usize, voters: &Membership) {
        let master = &masters[place];
        let Some(node) = &master.node else { return };
        let term = node.raft().term();
        let first = *self.leaders.entry(term).or_insert(master.id);
        ledger.check(Invariant::OneLeader, first == master.id, || {
            format!("nodes {first} and {} lead in term {term}", master.id)
        });
        let votes = self.votes_durable.get(&(term, master.id)).cloned().unwrap_or_default();
        let won = |voters| is_quorum(voters, |place| votes.contains(&place));
        ledger.check(Invariant::LeaderQuorum, won(voters) || won(node.raft().membership()), || {
            format!(
                "node {} leads in term {term} with durable votes of places {votes:?}; the voters are {voters}",
                master.id
            )
        });
        // A slow processor may handle old votes, and elect a leader of an outdated term.
        if self.leaders.last_key_value().is_none_or(|(newest, _)| *newest <= term) {
            self.is_neighbour(ledger, master, node);
        }
        let (index, there) = (node.raft().last_index(), node.raft().term_at(node.raft().last_index()));
        ledger.check(Invariant::FirstEntry, there == Some(term), || {
            format!("node {} leads in term {term}; its last entry {index} is of term {there:?}", master.id)
        });
        // Because of log matching, it is enough to check the last entry that was committed in an earlier term.
        let last = self.committed.iter().rposition(|committed| committed.in_term < term);
        if let Some(entry) = last.map(|at| self.committed[at].entry.position()) {
            let raft = node.raft();
            let has = raft.term_at(entry.index);
            ledger.check(
                Invariant::LeaderCompleteness,
                has == Some(entry.term) || entry.index < raft.first_index(),
                || {
                    format!(
                        "node {} leads in term {term}; it lacks {entry:?}, there it has {has:?}",
                        master.id
                    )
                },
            );
        }
    }

    fn committed(
        &mut self,
        ledger: &mut Ledger,
        reference: &mut Reference,
        masters: &[Master],
        place: usize,
        (from, to, by_count): (Index, Index, bool),
        voters: &Membership,
    ) {
        let master = &masters[place];
        let Some(node) = &master.node else { return };
        let raft = node.raft();
        ledger.check(Invariant::CommitGrows, to >= from && to <= raft.last_index(), || {
            format!(
                "node {} had committed {from}, and then {to}; its log ends at {}",
                master.id,
                raft.last_index()
            )
        });
        if by_count {
            let there = raft.term_at(to);
            ledger.check(Invariant::CommitOwnTerm, there == Some(raft.term()), || {
                format!("leader {} of term {} commits {to} of term {there:?}", master.id, raft.term())
            });
        }
        for index in (from.0 + 1..=to.0).map(Index) {
            let Some(entry) = raft.entry(index) else {
                ledger.check(Invariant::StateMachineSafety, index <= self.frontier(), || {
                    format!("node {} has {index} in a snapshot; committed is {}", master.id, self.frontier())
                });
                continue;
            };
            if let Some(known) = self.entry(index) {
                ledger.check(Invariant::StateMachineSafety, known == entry, || {
                    format!(
                        "node {} commits {:?} (data {:x}); before, {:?} (data {:x}) was committed there",
                        master.id,
                        entry.position(),
                        digest(&entry.data),
                        known.position(),
                        digest(&known.data)
                    )
                });
                continue;
            }
            let entry = entry.clone();
            self.on_a_quorum(ledger, masters, master, voters, entry.position());
            reference.apply(ledger, &entry, None);
            self.committed.push(Committed { entry, in_term: raft.term() });
        }
    }

    fn on_a_quorum(
        &self,
        ledger: &mut Ledger,
        masters: &[Master],
        master: &Master,
        voters: &Membership,
        at: LogPosition,
    ) {
        let Some(node) = &master.node else { return };
        let now = node.raft().membership();
        let holds = |place: usize| {
            masters.get(place).is_some_and(|master| master.wiped || master.disk.image.holds(at))
        };
        ledger.check(Invariant::CommitDurable, is_quorum(voters, holds) || is_quorum(now, holds), || {
            let holders: Vec<usize> = (0..masters.len()).filter(|place| holds(*place)).collect();
            format!(
                "node {} commits {at:?}; it is on the disks of places {holders:?}; the voters are {voters}",
                master.id
            )
        });
        self.is_neighbour(ledger, master, node);
    }

    /// Checks that a node that decides uses the newest membership that any node has applied, or the one before it.
    fn is_neighbour(&self, ledger: &mut Ledger, master: &Master, node: &Node) {
        let [.., before, _] = self.memberships[..] else { return };
        ledger.check(Invariant::NewestVoters, members_of(node) >= before, || {
            format!(
                "node {} decides with the members of entry {}; those of {before} and of a later one were carried out",
                master.id,
                members_of(node)
            )
        });
    }
}

/// Checks that a leader adds a change of the members only after it has applied the previous one, and an entry of its own
/// term is committed. Both may have happened in the same step as this write.
fn changes_in_turn(ledger: &mut Ledger, node: &Node, leader: NodeId, entries: &[Entry]) {
    let raft = node.raft();
    let changes = |entry: &Entry| {
        wire::proposal(&entry.data).is_some_and(|proposal| proposal.command.changes_membership())
    };
    for entry in entries.iter().filter(|entry| entry.term == raft.term() && changes(entry)) {
        let waits = (node.state().index().0 + 1..entry.index.0)
            .map(Index)
            .find(|index| raft.entry(*index).is_some_and(changes));
        let own = raft.term_at(raft.commit()).is_none_or(|term| term == raft.term());
        ledger.check(Invariant::ChangeInTurn, waits.is_none() && own, || {
            format!(
                "leader {leader} of term {} adds the change {}; the one of {waits:?} is not carried out, {} is committed",
                raft.term(),
                entry.index,
                raft.commit()
            )
        });
    }
}

/// The entry that made the members that a node uses.
fn members_of(node: &Node) -> Index {
    Index(node.state().members().map_or(0, Members::index))
}

/// The highest term that a quorum has on its disks. Confirmations in lower terms are void. `leases`: a node that has promised
/// its leader not to vote may still follow it in a higher term, so only terms with a vote count.
#[must_use]
pub fn quorum_term(masters: &[Master], voters: &Membership, leases: bool) -> Term {
    let master = |node| place_of(node).and_then(|place| masters.get(place));
    let floor = |master: &Master| {
        let voted = master.disk.image.hard_state.vote.is_some();
        if leases && !voted { Term(0) } else { master.term_floor() }
    };
    Term(reached(voters, |node| master(node).map_or(0, |it| floor(it).0)))
}
