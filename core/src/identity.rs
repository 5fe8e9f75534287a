//! Whether a node's data directory is the one that the cluster knows for that node.
//!
//! A voter that lost its data directory, or was given an old copy of it, has forgotten votes and acknowledgements. If it took
//! part, two leaders could be elected in one term, or a committed entry could be lost. So each directory has a random storage
//! id, and:
//!
//! * Each voter durably stores the storage ids of all voters before its first vote.
//! * An empty directory gets a vote only after every initial member has said that it is empty too, or after a member that is
//!   not empty has named exactly this storage id.
//! * A node that comes with another storage id than the stored one is told so, and its messages are ignored.
//! * A restarted node sends only handshakes until a majority has greeted it: each of them says what the node had acknowledged
//!   to it, and the node must still hold all of that.
//! * A directory that joins an existing cluster takes part when a member names its storage id. The leader writes that id to the
//!   log when it first hears from the directory.
//! * A node that was away while members were added accepts messages of members that it does not know: like any Raft server, it
//!   answers every node of its cluster. Until a majority has greeted it, it asks them who the members are, because only members'
//!   greetings count.

mod denials;
pub(crate) mod histories;
mod removed;
mod waits;

use crate::{
    entry::Voters,
    mark::{self, CodePath},
    raft::{membership::Membership, quorum::Decision},
    state::Members,
    types::{Index, NodeId, StorageId, Term},
};
use core::hash::{Hash, Hasher};
use denials::{given_up, lost, other_storage};
use quorate_proto::{
    v1::{self as pb, envelope::Body},
    wire::Wire,
};
use std::collections::{BTreeMap, BTreeSet};

/// The end of every alarm about two histories, by which `doctor` recognizes them.
pub const HISTORIES_RUNBOOK: &str = "see \"Two histories\" in docs/operations/recovery.md";

/// Whether a data directory takes part in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum DirectoryStatus {
    /// The directory is empty: it waits for all initial members, or until the cluster that it joins knows it.
    Fresh,
    /// The directory knows the voters, and waits for a majority to confirm that it has lost nothing.
    Greeting,
    /// The directory takes part.
    Member,
    /// The directory takes no part until the process restarts, for this reason.
    Denied(String),
}

/// The former name of [`DirectoryStatus`].
pub use DirectoryStatus as Standing;
pub(crate) use waits::WAITS_FOR_FOUNDERS;

/// What is to be done after a handshake message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing.
    Nothing,
    /// Keep these voters durably, then take part.
    Bootstrap(Voters),
    /// Take part.
    Join,
    /// Take no part until the process restarts.
    Deny,
}

/// The members, as they are sent to peers.
#[derive(Clone, Debug)]
struct Record(pb::Membership);

impl Hash for Record {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.encode_to_vec().hash(hasher);
    }
}

/// The members that said that they are empty, with their storage ids. Answers from before the previous round of questions do not
/// count: the cluster may have begun since, and that member may be the only one that holds its acknowledged entries.
#[derive(Clone, Debug, Default)]
struct EmptyPeers {
    this_round: Voters,
    last_round: Voters,
}

/// Hashes both rounds as one array, which keeps the fingerprints of nodes the same across versions.
impl Hash for EmptyPeers {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        [&self.this_round, &self.last_round].hash(hasher);
    }
}

/// What a node knows of its own data directory and of those of the others.
#[derive(Clone, Debug, Hash)]
pub struct Identity {
    node: NodeId,
    storage: StorageId,
    /// Whether this node joins an existing cluster, rather than founding one.
    joins: bool,
    /// The members that this node contacts.
    members: BTreeSet<NodeId>,
    /// The members whose greetings count.
    membership: Membership,
    /// The entry that made that membership, whether applied here or named by a peer.
    members_at: u64,
    /// The data directories of the newest members that this node knows.
    voters: Voters,
    /// The data directories of the members that this node has applied: their votes and acknowledgements count.
    carried: Voters,
    /// Data directories that were replaced or removed.
    given_up: BTreeSet<(NodeId, StorageId)>,
    /// Whether everything is applied that the directory knew to be committed when the node started.
    caught_up: bool,
    /// Whether this node's log holds an entry, or ever did.
    holds_entries: bool,
    standing: DirectoryStatus,
    empty: EmptyPeers,
    /// Members that have greeted this node: they confirmed that it has lost nothing.
    greeted: BTreeSet<NodeId>,
    /// What each peer acknowledged to this node since it came up: a term, and the highest index in that term.
    seen: BTreeMap<NodeId, (Term, Index)>,
    feature_level: u32,
    /// Members that reject this directory: the index of the membership that they know, and their reason.
    denials: BTreeMap<NodeId, (u64, String)>,
    /// The newest members that this node has applied or was told of.
    record: Option<Record>,
    /// The last reason why this directory cannot take part yet.
    told: Option<String>,
    /// Whether the cluster has given this directory up.
    removed: bool,
}

impl Identity {
    /// `voters`: as stored in the directory; empty for an empty one.
    #[must_use]
    pub fn new(
        (node, storage): (NodeId, StorageId),
        members: BTreeSet<NodeId>,
        joins: bool,
        voters: Voters,
        feature_level: u32,
    ) -> Self {
        let standing = match voters.get(&node) {
            None if voters.is_empty() => DirectoryStatus::Fresh,
            Some(&kept) if kept == storage => DirectoryStatus::Greeting,
            Some(_) | None => {
                DirectoryStatus::Denied("the data directory holds the log of another one".to_owned())
            }
        };

        // A node that joined a cluster learns the voters by applying the log.
        let founders = if joins { voters.keys().copied().collect() } else { members.clone() };
        Self {
            node,
            storage,
            joins,
            members,
            membership: Membership::of(founders),
            members_at: 0,
            carried: voters.clone(),
            given_up: BTreeSet::new(),
            caught_up: false,
            holds_entries: false,
            voters,
            standing,
            empty: EmptyPeers::default(),
            greeted: BTreeSet::new(),
            seen: BTreeMap::new(),
            feature_level,
            denials: BTreeMap::new(),
            record: None,
            told: None,
            removed: false,
        }
    }

    /// This node has applied a membership. Returns the nodes whose data directories have changed: what was known of the old
    /// ones does not hold for the new ones, which must be stored durably. `None`: the membership does not name this directory.
    /// It joined later, or was removed or replaced; then the others tell it.
    #[must_use]
    pub fn follow(&mut self, members: &Members) -> Option<BTreeSet<NodeId>> {
        if members.get(self.node).is_none_or(|own| own.storage != self.storage.0) {
            self.removed |= removed::gives_up(&members.record(), self.node, self.storage);
            mark::reach(CodePath::IdentityOlder);
            return None;
        }

        let storages = members.storages();
        let changed = differ(&self.carried, &storages);
        self.carried = storages;

        // A peer may already have named newer members.
        mark::reach_if(members.index() < self.members_at, CodePath::IdentityToldNewer);
        if members.index() >= self.members_at {
            self.count_on(members);
        }
        Some(changed)
    }

    /// A peer names the members. They count only if they are newer than the known ones and include this directory. The node
    /// needs them to know whose greetings count, and to accept messages of directories that replaced known ones.
    fn told(&mut self, record: &pb::Membership) {
        let listens = matches!(self.standing, DirectoryStatus::Greeting | DirectoryStatus::Member);
        if !listens || record.index <= self.members_at {
            return;
        }

        let Ok(members) = Members::from_record(record) else { return };
        if members.get(self.node).is_some_and(|own| own.storage == self.storage.0) {
            mark::reach(CodePath::IdentityTold);
            self.count_on(&members);
        }
    }

    /// Makes these the newest known members, and forgets what was known of the data directories that they replace.
    fn count_on(&mut self, members: &Members) {
        self.members_at = members.index();
        self.record = Some(Record(members.record()));
        self.membership.clone_from(members.membership());
        self.members = members.iter().map(|(node, _)| node).collect();
        self.given_up = members.given_up();

        let known = core::mem::replace(&mut self.voters, members.storages());
        let changed = differ(&known, &self.voters);
        self.seen.retain(|node, _| !changed.contains(node));
        self.greeted.retain(|node| !changed.contains(node));
    }

    /// Everything is applied that the directory knew to be committed: the node can rely on the members in its state.
    pub fn caught_up(&mut self) -> Verdict {
        if self.caught_up {
            return Verdict::Nothing;
        }
        self.caught_up = true;
        self.decide()
    }

    /// The newest members that this node has applied or was told of; `None` until there are some that include its directory.
    #[must_use]
    pub fn newest_members(&self) -> Option<&pb::Membership> {
        self.record.as_ref().map(|record| &record.0)
    }

    /// The data directories of the newest members that this node knows.
    #[must_use]
    pub const fn known(&self) -> &Voters {
        &self.voters
    }

    /// The data directories of the members that this node has applied: their votes and acknowledgements count.
    #[must_use]
    pub const fn carried(&self) -> &Voters {
        &self.carried
    }

    /// Whether votes and acknowledgements of this data directory count. A directory that replaced another one holds nothing of
    /// what the old members have decided. Until this node has applied the replacement, it accepts messages of the new
    /// directory, but does not count its votes.
    #[must_use]
    pub fn counts(&self, from: NodeId, storage: StorageId) -> bool {
        let known = self.carried.get(&from).is_none_or(|kept| *kept == storage);
        mark::reach_if(!known, CodePath::IdentityDoesNotCount);
        known
    }

    /// Whether messages of this data directory are accepted: not if another directory is known for that node, or this one was
    /// given up.
    #[must_use]
    pub fn hears(&self, from: NodeId, storage: StorageId) -> bool {
        let known = |voters: &Voters| voters.get(&from).is_none_or(|kept| *kept == storage);
        let decides = self.carried.get(&from) == Some(&storage);
        decides || (known(&self.voters) && known(&self.carried) && !self.given_up.contains(&(from, storage)))
    }

    /// Whether this data directory takes part.
    #[must_use]
    pub const fn standing(&self) -> &DirectoryStatus {
        &self.standing
    }

    /// Checks whether the node can take part now. Called at its start, and after each answer.
    #[must_use]
    pub fn decide(&mut self) -> Verdict {
        match self.standing {
            DirectoryStatus::Fresh if !self.joins && self.has_heard_all() => {
                mark::reach(CodePath::IdentityBegins);
                let EmptyPeers { this_round: newer, last_round: older } = &self.empty;
                let mut voters: Voters = older.iter().chain(newer).map(|(node, id)| (*node, *id)).collect();
                voters.insert(self.node, self.storage);
                self.adopt(voters)
            }
            DirectoryStatus::Greeting if self.caught_up && self.is_greeted() => {
                mark::reach(CodePath::IdentityReturns);
                self.standing = DirectoryStatus::Member;
                Verdict::Join
            }
            DirectoryStatus::Fresh
            | DirectoryStatus::Greeting
            | DirectoryStatus::Member
            | DirectoryStatus::Denied(_) => Verdict::Nothing,
        }
    }

    /// Whether a majority has confirmed that this directory has lost nothing.
    fn is_greeted(&self) -> bool {
        if self.is_unknown() {
            return false;
        }
        let all = self.greeted.iter().copied().chain([self.node]);
        self.membership.decide(&all.map(|node| (node, true)).collect()) == Decision::Won
    }

    /// Whether this node joined, and does not know yet that the cluster has it as a member.
    const fn is_unknown(&self) -> bool {
        self.joins && self.record.is_none()
    }

    fn has_heard_all(&self) -> bool {
        let missing = self.not_heard().count();
        missing == 0
    }

    /// Members that have not said recently that they are empty.
    fn not_heard(&self) -> impl Iterator<Item = NodeId> {
        let EmptyPeers { this_round, last_round } = &self.empty;
        let heard = move |node: &NodeId| this_round.contains_key(node) || last_round.contains_key(node);
        self.members.iter().copied().filter(move |node| *node != self.node && !heard(node))
    }

    /// Takes part with these voters, whose votes count until this node applies a change of the members. Otherwise it would
    /// count votes of a directory that replaced a founder's and holds nothing, and could be elected by them.
    fn adopt(&mut self, voters: Voters) -> Verdict {
        self.voters.clone_from(&voters);
        self.carried.clone_from(&voters);
        self.standing = DirectoryStatus::Member;
        Verdict::Bootstrap(voters)
    }

    /// Excludes this directory until the process restarts. An empty directory that joins only notes the reason, and waits.
    fn deny(&mut self, message: String) -> Verdict {
        // The peer may not know yet that this directory was added, or replaces another one.
        if self.joins && self.standing == DirectoryStatus::Fresh {
            mark::reach(CodePath::IdentityWaits);
            self.told = Some(message);
            return Verdict::Nothing;
        }
        self.standing = DirectoryStatus::Denied(message);
        Verdict::Deny
    }

    /// Excludes this directory, because another history continues in the place of its own.
    pub(crate) fn fence(&mut self, reason: String) -> Verdict {
        self.standing = DirectoryStatus::Denied(reason);
        Verdict::Deny
    }

    /// The handshakes of one round of questions, and their receivers. `lost`: this node hears no leader.
    pub fn questions(&mut self, lost: bool) -> Vec<(NodeId, Body)> {
        let EmptyPeers { this_round: newer, last_round: older } = &mut self.empty;
        *older = core::mem::take(newer);

        let asks = match self.standing {
            // Asks members that were empty as well: the cluster may have begun since, and then they know this directory. Also
            // asks members that have greeted it: others that it waits for may have been removed meanwhile, or this node may
            // have been added again.
            DirectoryStatus::Fresh | DirectoryStatus::Greeting => true,
            // A member without a leader may have been removed.
            DirectoryStatus::Member => lost,
            DirectoryStatus::Denied(_) => false,
        };

        let others = self.members.iter().filter(|&&peer| asks && peer != self.node);
        others.map(|&peer| (peer, self.hello(peer, true))).collect()
    }

    /// This node's handshake for a peer. `ask`: the peer is to answer with its own.
    fn hello(&self, to: NodeId, ask: bool) -> Body {
        Body::Hello(self.handshake(to, ask))
    }

    fn handshake(&self, to: NodeId, ask: bool) -> pb::Hello {
        let voters = self
            .voters
            .iter()
            .map(|(node, storage)| pb::VoterStorage { node: node.0, storage: storage.0 })
            .collect();
        let (term, index) = self.seen.get(&to).copied().unwrap_or_default();
        pb::Hello {
            empty: self.voters.is_empty(),
            feature_level: self.feature_level,
            ask,
            voters,
            seen_term: term.0,
            seen_index: index.0,
            membership: self.record.as_ref().map(|record| record.0.clone()),
            joins: self.joins,
            no_entries: !self.holds_entries,
        }
    }

    /// Notes that the log holds an entry, or did.
    pub const fn holds_entries(&mut self) {
        self.holds_entries = true;
    }

    /// A peer's handshake has arrived. It may name newer members, among them the peer itself with a data directory that is
    /// unknown here.
    pub fn learn(&mut self, hello: &pb::Hello) {
        if let Some(members) = &hello.membership {
            self.removed |= removed::gives_up(members, self.node, self.storage);
            self.told(members);
        }
    }

    /// What to tell a peer that rejects this directory only because it knows older members.
    #[must_use]
    pub fn correction(&self, from: NodeId, denial: &pb::Denied) -> Option<Body> {
        let current = self.standing == DirectoryStatus::Member && denial.storage == self.storage.0;
        let corrects = current && denial.members_index < self.members_at;
        mark::reach_if(corrects, CodePath::IdentityCorrects);
        corrects.then(|| self.hello(from, false))
    }

    /// Whether a peer's message is accepted.
    ///
    /// # Errors
    /// The answer for the peer, if it gets one.
    pub fn admit(
        &self,
        from: NodeId,
        storage: StorageId,
        is_handshake: bool,
    ) -> Result<(), Option<Box<Body>>> {
        // A node that restarts before it has applied its own addition contacts only the members that it was given. They may all
        // be gone, so it asks a stored voter who the members are, as it asks a stranger.
        let waits = self.standing == DirectoryStatus::Greeting && self.caught_up;
        let must_ask = waits && !self.members.contains(&from);

        match self.voters.get(&from) {
            Some(&kept) if kept == storage && must_ask => self.admit_unknown(from, is_handshake),
            Some(&kept) if kept == storage => Ok(()),
            // Peers may have named newer members. Until this node has applied that change, it still needs the old ones.
            _ if self.standing == DirectoryStatus::Member && self.carried.get(&from) == Some(&storage) => {
                Ok(())
            }
            Some(&kept) => {
                mark::reach(CodePath::IdentityOtherStorage);
                Err(Some(Box::new(other_storage(from, storage, kept, self.members_at))))
            }
            None if self.given_up.contains(&(from, storage)) => {
                mark::reach(CodePath::IdentityGivenUp);
                Err(Some(Box::new(given_up(from, storage, self.members_at))))
            }
            None if self.voters.is_empty() && self.members.contains(&from) => Ok(()),
            // The handshake makes the peer's directory known.
            None if is_handshake && self.members.contains(&from) => Ok(()),
            None => self.admit_unknown(from, is_handshake),
        }
    }

    /// Decides on a peer of this cluster whose node or data directory is unknown here: this node may have missed its addition.
    fn admit_unknown(&self, from: NodeId, is_handshake: bool) -> Result<(), Option<Box<Body>>> {
        let asks = match self.standing {
            DirectoryStatus::Member => {
                mark::reach(CodePath::IdentityUnknownHeard);
                return Ok(());
            }
            DirectoryStatus::Greeting => true,
            DirectoryStatus::Fresh => self.joins,
            DirectoryStatus::Denied(_) => false,
        };
        match (asks, is_handshake) {
            (false, _) => Err(None),
            (true, true) => Ok(()),
            (true, false) => {
                mark::reach(CodePath::IdentityUnknownAsked);
                Err(Some(Box::new(self.hello(from, true))))
            }
        }
    }

    /// Notes that a peer acknowledged everything up to `index` in `term`, or, with index 0, voted in it.
    pub fn saw(&mut self, (from, storage): (NodeId, StorageId), term: Term, index: Index) {
        // What another data directory of the same node has acknowledged does not count for this one.
        if self.voters.get(&from) != Some(&storage) {
            return;
        }
        let seen = self.seen.entry(from).or_default();
        *seen = (*seen).max((term, index));
    }

    /// The newest promise that each data directory of a peer has given this node: a term, and the highest index in it.
    pub fn promises(&self) -> impl Iterator<Item = (StorageId, Term, Index)> {
        self.seen.iter().filter_map(|(node, (term, index))| Some((*self.voters.get(node)?, *term, *index)))
    }

    /// Handles the handshake of an admitted peer; returns the answer to it, if it asks for one, and the verdict. `held` is this
    /// node's term and the last index that it holds durably.
    pub fn hello_heard(
        &mut self,
        from: NodeId,
        storage: StorageId,
        hello: &pb::Hello,
        held: (Term, Index),
    ) -> (Option<Body>, Verdict) {
        let answer = hello.ask.then(|| self.hello(from, false));

        let verdict = match self.standing {
            DirectoryStatus::Fresh if hello.empty && hello.joins => {
                mark::reach(CodePath::IdentityJoinerEmpty);
                Verdict::Nothing
            }
            DirectoryStatus::Fresh if hello.empty => {
                self.empty.this_round.insert(from, storage);
                self.decide()
            }
            DirectoryStatus::Fresh => self.heard_of_cluster(from, hello),
            // Checked even after a majority has greeted this node: the member that knows of a loss may answer last.
            DirectoryStatus::Greeting | DirectoryStatus::Member if !hello.empty => {
                self.heard_seen(from, hello, held)
            }
            DirectoryStatus::Greeting | DirectoryStatus::Member | DirectoryStatus::Denied(_) => {
                mark::reach_if(hello.empty, CodePath::IdentityEmptyPeer);
                Verdict::Nothing
            }
        };
        (answer, verdict)
    }

    /// The cluster has begun already: this directory belongs to it only if the cluster names it.
    fn heard_of_cluster(&mut self, from: NodeId, hello: &pb::Hello) -> Verdict {
        self.empty.this_round.remove(&from);
        self.empty.last_round.remove(&from);

        let voters: Voters =
            hello.voters.iter().map(|voter| (NodeId(voter.node), StorageId(voter.storage))).collect();
        match voters.get(&self.node) {
            None if self.joins => self.deny(format!("node {from} does not know node {}: add it", self.node)),
            Some(&kept) if kept == self.storage && (self.joins || self.is_founder(&voters, hello)) => {
                mark::reach(CodePath::IdentityLate);
                let verdict = self.adopt(voters);
                self.learn(hello);
                verdict
            }
            Some(&kept) if kept != self.storage => {
                mark::reach(CodePath::IdentityLost);
                self.deny(lost(self.node, from, kept, self.storage))
            }
            // A peer that has just restarted does not know yet whether the members have changed since the cluster was founded.
            Some(_)
                if !self.joins
                    && hello.membership.as_ref().is_none_or(|it| it.changes == 0)
                    && voters.keys().eq(self.members.iter()) =>
            {
                self.told = Some(format!(
                    "node {from} has begun, and cannot say yet who founded the cluster: if it never can, start this node \
                     so that it joins"
                ));
                Verdict::Nothing
            }
            Some(_) if !self.joins && hello.membership.as_ref().is_some_and(|it| it.changes > 0) => {
                mark::reach(CodePath::IdentityMustJoin);
                self.deny(format!(
                    "node {from} is of a cluster whose members have changed: start this node so that it joins"
                ))
            }
            Some(_) | None => self.deny(format!(
                "node {from} is of a cluster with other members, or is waiting for a new directory of this node: \
                 after `quorate member add` or `member replace`, start this master with the `join` setting"
            )),
        }
    }

    /// Whether the peer's members are the founders, and were never changed. Only then does the configuration of a node that
    /// does not join name the right voters. A peer that has just restarted may store newer data directories than those of the
    /// members that it has applied.
    fn is_founder(&self, voters: &Voters, hello: &pb::Hello) -> bool {
        let storages = |it: &pb::Membership| {
            it.members.iter().map(|member| (NodeId(member.id), StorageId(member.storage))).collect::<Voters>()
        };
        let founding = match &hello.membership {
            Some(members) => members.changes == 0 && storages(members) == *voters,
            None => hello.no_entries && !hello.joins,
        };
        voters.keys().eq(self.members.iter()) && founding
    }

    /// Compares what a peer has seen this directory acknowledge with what it holds. If nothing is lost, the peer's greeting counts.
    fn heard_seen(&mut self, from: NodeId, hello: &pb::Hello, (term, index): (Term, Index)) -> Verdict {
        let seen_term = Term(hello.seen_term);
        let seen_index = Index(hello.seen_index);
        // A delayed message may speak of the directory that this one replaced.
        let own = hello.voters.iter().any(|it| (it.node, it.storage) == (self.node.0, self.storage.0));

        let lost = own && (seen_term, seen_index) > (term, index);
        if lost {
            mark::reach(CodePath::IdentityWentBack);
            return self.deny(format!(
                "the data directory went back in time: node {from} has seen it acknowledge index {seen_index} in \
                 term {seen_term}, and it holds index {index} in term {term}; if the end of its log was unreadable, \
                 restart it, and otherwise replace the member"
            ));
        }

        if self.members.contains(&from) {
            self.greeted.insert(from);
        }
        self.decide()
    }

    /// A peer rejects this directory, because it knows another one. That peer may be behind, so only an empty directory takes
    /// no part then; any other raises an alarm.
    pub fn denied_heard(&mut self, from: NodeId, denial: &pb::Denied) -> Verdict {
        if matches!(self.standing, DirectoryStatus::Denied(_)) || denial.storage != self.storage.0 {
            mark::reach(CodePath::IdentityDeniedAgain);
            return Verdict::Nothing;
        }

        mark::reach(CodePath::IdentityDenied);
        if self.standing == DirectoryStatus::Fresh {
            return self.deny(denial.message.clone());
        }
        if self.members.contains(&from) {
            self.denials.insert(from, (denial.members_index, denial.message.clone()));
        }
        Verdict::Nothing
    }

    /// A message of this peer was accepted, so it no longer rejects this directory.
    pub fn heard(&mut self, from: NodeId) {
        self.denials.remove(&from);
    }

    /// The members that reject this directory, and why, unless they know only older members than this node.
    pub fn denials(&self) -> impl Iterator<Item = (NodeId, &str)> {
        let current = self.denials.iter().filter(|(_, (index, _))| *index >= self.members_at);
        current.map(|(node, (_, message))| (*node, message.as_str()))
    }
}

/// The nodes whose data directories differ, or are known to only one side.
fn differ(one: &Voters, other: &Voters) -> BTreeSet<NodeId> {
    one.keys().chain(other.keys()).copied().filter(|node| one.get(node) != other.get(node)).collect()
}

#[cfg(test)]
mod tests;
