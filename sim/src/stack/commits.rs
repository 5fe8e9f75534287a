//! The log as it is on the disks. It determines what is committed: entries that a quorum has made durable in the entry's own
//! term (Raft, section 5.4.2), where the quorum follows from the entries committed before. So this module learns of a commit
//! no later than any master, and can check what masters say.

use super::{
    etcd::{answers::Answers, passwords::Passwords, queue::Queue},
    membership::{Configuration, Configurations},
};
use crate::{
    common::{v1_form, wire},
    oracle::{Invariant, Ledger, Reference},
};
use core::hash::Hasher;
use prost::bytes::Bytes;
use quorate_core::{
    command::LogCommand,
    contract::{Entry, HardState, LogPosition, Recovered, Write},
    limits::PROMOTED_PERCENT,
    types::{Index, NodeId, StorageId, Term},
};
use quorate_proto::v1::{self as pb, member_change::Change};
use std::collections::{BTreeMap, BTreeSet};

/// The log of one master on its disk.
#[derive(Clone, Debug, Default)]
pub(super) struct Image {
    pub(super) hard_state: HardState,
    start: LogPosition,
    entries: BTreeMap<Index, Entry>,
    /// Whether its directory contains the voters.
    voters: bool,
}

impl Image {
    fn of(recovered: &Recovered) -> Self {
        Self {
            hard_state: recovered.hard_state,
            start: recovered.start,
            entries: recovered.entries.iter().map(|entry| (entry.index, entry.clone())).collect(),
            voters: !recovered.voters.is_empty(),
        }
    }

    /// Whether it holds just what `known` does. It may have more entries before that one's start, because a damaged snapshot
    /// makes older ones necessary.
    fn keeps(&self, known: &Self) -> bool {
        let starts = known.start == self.start || self.start.index < known.start.index;
        let held = self.entries.range(known.start.index.next()..);
        known.hard_state == self.hard_state
            && known.voters == self.voters
            && starts
            && known.entries.iter().eq(held)
    }

    pub(super) fn last(&self) -> LogPosition {
        self.entries.values().next_back().map_or(self.start, Entry::position)
    }

    /// A short description.
    pub(super) fn brief(&self) -> String {
        let HardState { term, vote, commit } = self.hard_state;
        let vote = vote.map_or_else(|| "nobody".to_owned(), |vote| vote.to_string());
        let voters = if self.voters { "" } else { " without voters" };
        format!("term {term} vote {vote} commit {commit} log {:?} to {:?}{voters}", self.start, self.last())
    }

    fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.start.index { Some(self.start.term) } else { Some(self.entries.get(&index)?.term) }
    }

    fn carry_out(&mut self, write: &Write) {
        if let Some(start) = write.start {
            if self.term_at(start.index) == Some(start.term) {
                self.entries = self.entries.split_off(&start.index.next());
            } else {
                self.entries.clear();
            }
            self.start = start;
        }
        if let Some(first) = write.entries.first() {
            self.entries.split_off(&first.index);
            self.entries.extend(write.entries.iter().map(|entry| (entry.index, entry.clone())));
        }
        self.hard_state = write.hard_state.unwrap_or(self.hard_state);
        self.voters |= write.voters.is_some();
    }

    /// Whether its master takes part in the cluster, which requires the voters in its directory.
    pub(super) const fn has_joined(&self) -> bool {
        self.voters
    }

    /// The highest index that it knows to be committed.
    pub(super) fn knows(&self) -> Index {
        self.hard_state.commit.max(self.start.index)
    }

    /// Whether it has a change of the members after this index.
    pub(super) fn changes_members_behind(&self, index: Index) -> bool {
        let changes = |entry: &Entry| {
            wire::proposal(&entry.data).is_some_and(|proposal| proposal.command.changes_membership())
        };
        self.entries.range(index.next()..).any(|(_, entry)| changes(entry))
    }
}

/// The state of these rules.
pub(super) struct Commits {
    images: Vec<Image>,
    /// The content of each disk once its present write is done.
    begun: Vec<Option<Image>>,
    /// The masters that have begun to rebuild their directories.
    pub(super) rebuilding: BTreeSet<usize>,
    /// The present directory of each master.
    directories: Vec<StorageId>,
    /// The members.
    pub(super) configurations: Configurations,
    written: BTreeMap<(Index, Term), (u64, Term)>,
    /// For each term, the last entry of that term that each directory made durable in that term.
    durable: BTreeMap<Term, BTreeMap<StorageId, Index>>,
    votes: BTreeMap<(Term, NodeId), BTreeSet<StorageId>>,
    given: BTreeMap<(StorageId, Term), NodeId>,
    /// How many changes of the members there had been when the first vote of a term became durable.
    voted: BTreeMap<Term, usize>,
    leaders: BTreeMap<Term, usize>,
    committed: Vec<Entry>,
    hashes: Vec<u128>,
    /// The first index for each revision of the keys.
    revisions: BTreeMap<u64, Index>,
    /// The indexes at which each written value took effect. Clients use each value only once.
    pub(super) values: BTreeMap<Bytes, Vec<Index>>,
    /// The state after applying the committed log once more.
    pub(super) reference: Reference,
    /// The rules for the answers of etcd's API.
    pub(super) etcd_answers: Answers,
    /// The rules for its locks.
    pub(super) queue: Queue,
    /// The rule for its logins.
    pub(super) passwords: Passwords,
}

fn digest(data: &[u8]) -> u64 {
    let mut hasher = siphasher::sip::SipHasher13::new();
    hasher.write(data);
    hasher.finish()
}

const fn id(place: usize) -> NodeId {
    NodeId(place as u64 + 1)
}

impl Commits {
    /// `directories`: one for each master; the first `founding` of them found the cluster.
    pub(super) fn new(directories: Vec<StorageId>, founding: usize) -> Self {
        let reference = Reference::default();
        let masters = directories.len();

        Self {
            images: vec![Image::default(); masters],
            begun: vec![None; masters],
            rebuilding: BTreeSet::new(),
            configurations: Configurations::founded(&directories[..founding]),
            directories,
            written: BTreeMap::new(),
            durable: BTreeMap::new(),
            votes: BTreeMap::new(),
            given: BTreeMap::new(),
            voted: BTreeMap::new(),
            leaders: BTreeMap::new(),
            committed: Vec::new(),
            hashes: vec![reference.state.hash().0],
            revisions: BTreeMap::from([(0, Index(0))]),
            values: BTreeMap::new(),
            reference,
            etcd_answers: Answers::default(),
            queue: Queue::default(),
            passwords: Passwords::default(),
        }
    }

    /// The last committed entry.
    pub(super) fn frontier(&self) -> Index {
        Index(self.committed.len() as u64)
    }

    /// The first and the last index at which the keys had this revision. `None`: there was no such revision.
    pub(super) fn at_revision(&self, revision: u64) -> Option<(Index, Index)> {
        let first = *self.revisions.get(&revision)?;
        let next = self.revisions.range(revision + 1..).next();
        Some((first, next.map_or(Index(u64::MAX), |(_, index)| Index(index.0 - 1))))
    }

    /// The content of a master's disk.
    pub(super) fn image(&self, place: usize) -> &Image {
        &self.images[place]
    }

    /// A disk begins to write this batch.
    pub(super) fn begins(&mut self, place: usize, batch: &[Write]) {
        let mut image = self.images[place].clone();
        for write in batch {
            image.carry_out(write);
        }
        self.begun[place] = Some(image);
    }

    /// A disk has made this batch durable.
    pub(super) fn durable(&mut self, ledger: &mut Ledger, place: usize, batch: &[Write]) {
        self.begun[place] = None;
        for write in batch {
            self.caught_up(ledger, write);
            self.log_matching(ledger, place, write);
            let before = self.images[place].hard_state.term;
            self.images[place].carry_out(write);
            let hard_state = self.images[place].hard_state;
            ledger.check(Invariant::TermGrows, hard_state.term >= before, || {
                format!("node {} goes from term {before} to {} on its disk", id(place), hard_state.term)
            });
            self.vote(ledger, place, hard_state);
            self.acknowledges(place);
        }
        self.advance(ledger);
        self.agrees(ledger, place);
    }

    fn log_matching(&mut self, ledger: &mut Ledger, place: usize, write: &Write) {
        let Some(first) = write.entries.first() else { return };
        let image = &self.images[place];
        let begins = write.start.filter(|start| start.index.next() == first.index);
        let before = begins.map(|start| start.term);
        let before = before.or_else(|| image.term_at(Index(first.index.0.saturating_sub(1))));
        let Some(mut previous) = before else {
            let last = image.last();
            ledger.report(
                Invariant::DiskContract,
                format!("node {} writes {:?} behind {last:?}", id(place), first.position()),
            );
            return;
        };
        for entry in &write.entries {
            let this = (digest(&entry.data), previous);
            let known = *self.written.entry((entry.index, entry.term)).or_insert(this);
            ledger.check(Invariant::LogMatching, known == this, || {
                format!(
                    "node {}: entry {:?} has data {:x} behind term {}, elsewhere {:x} behind term {}",
                    id(place),
                    entry.position(),
                    this.0,
                    this.1,
                    known.0,
                    known.1
                )
            });
            previous = entry.term;
        }
    }

    /// Checks that a new voter has most of the log when its promotion is proposed.
    fn caught_up(&self, ledger: &mut Ledger, write: &Write) {
        let Some(members) = self.configurations.members() else { return };
        // Only for the newest term: an older leader may know other members, and entries on which it relied may have been removed since.
        let newest = self.voted.last_key_value().map_or(Term(0), |(term, _)| *term);
        let new =
            |entry: &&Entry| entry.term == newest && !self.written.contains_key(&(entry.index, entry.term));
        for entry in write.entries.iter().filter(new) {
            let Some(proposal) = wire::proposal(&entry.data) else { continue };
            // A repeated request gets its former answer, and changes nothing.
            let asked = proposal.request.map(|request| (request.session.0, request.sequence));
            let LogCommand::ChangeMembers { changes } = proposal.command else { continue };
            let again = asked.is_some_and(|asked| self.reference.requests.contains_key(&asked));
            if again || members.changed(&changes).is_err() {
                continue;
            }
            for change in changes {
                let Some(Change::Promote(id)) = change.change else { continue };
                let named = members.get(NodeId(id)).map(|it| StorageId(it.storage));
                if members.membership().is_voter(NodeId(id)) {
                    continue;
                }

                // A directory that was lost meanwhile is skipped, because the leader cannot know that.
                let place = self.directories.iter().position(|it| Some(*it) == named);
                let Some(place) = place else { continue };
                let held = self.images[place].last().index;
                let most = (held.0 + 1) * 100 >= entry.index.0 * PROMOTED_PERCENT;
                ledger.check(Invariant::CaughtUp, most, || {
                    format!("node {id} is to vote by {}, and holds {held}", entry.index)
                });
            }
        }
    }

    fn vote(&mut self, ledger: &mut Ledger, place: usize, hard_state: HardState) {
        let Some(vote) = hard_state.vote else { return };
        let own = self.directories[place];
        let term = hard_state.term;
        self.votes.entry((term, vote)).or_default().insert(own);
        self.voted.entry(term).or_insert_with(|| self.configurations.changes());
        let first = *self.given.entry((own, term)).or_insert(vote);
        ledger.check(Invariant::OneVote, first == vote, || {
            format!("node {} votes in term {term} for {first} and for {vote}", id(place))
        });
        ledger.check(Invariant::NoVoteWiped, self.configurations.knows(own), || {
            format!(
                "node {} votes in term {term} for {vote}, and nobody knows its directory {own}",
                id(place)
            )
        });
    }

    fn acknowledges(&mut self, place: usize) {
        let image = &self.images[place];
        let term = image.hard_state.term;
        let last = image.last();
        if last.term == term && !image.entries.is_empty() {
            let own = self.directories[place];
            let known = self.durable.entry(term).or_default().entry(own).or_default();
            *known = last.index.max(*known);
        }
    }

    fn advance(&mut self, ledger: &mut Ledger) {
        while let Some((end, term)) = self.decided() {
            let holds =
                |image: &&Image| image.term_at(end) == Some(term) && image.start.index <= self.frontier();
            let Some(image) = self.images.iter().find(holds) else { return };
            let from = self.frontier().next();
            let entries: Vec<Entry> =
                image.entries.range(from..=end).map(|(_, entry)| entry.clone()).collect();
            for entry in entries {
                self.commit(ledger, entry);
            }
        }
    }

    /// The last entry after the committed ones that a quorum has made durable in its own term.
    fn decided(&self) -> Option<(Index, Term)> {
        let frontier = self.frontier();
        let end = |configuration: &Configuration, ends: &BTreeMap<StorageId, Index>| {
            configuration
                .reached(&self.directories, |storage| ends.get(&storage).copied().unwrap_or_default())
        };
        let of_term = |(&term, ends)| {
            let ends = self
                .configurations
                .deciding()
                .iter()
                .map(|configuration| end(configuration, ends))
                .filter(|end| *end > frontier);
            Some((ends.max()?, term))
        };
        self.durable.iter().filter_map(of_term).max()
    }

    fn commit(&mut self, ledger: &mut Ledger, entry: Entry) {
        let proposal = wire::proposal(&entry.data);
        let revision = self.reference.revision().cast_signed();
        if let Some(proposal) = &proposal {
            self.etcd_answers.committed(ledger, &self.reference.state, entry.index, proposal);
        }

        self.reference.apply(ledger, &entry, None);
        if let Some(LogCommand::PutBatch { batch }) = proposal.as_ref().map(|it| &it.command) {
            // The model says which revisions the batch has made: none, if it was refused.
            for (put, made) in
                batch.puts.chunks(1).zip(revision.unsigned_abs() + 1..=self.reference.revision())
            {
                self.etcd_answers.put_in_batch(
                    ledger,
                    entry.index,
                    &v1_form::of_puts(put),
                    made.cast_signed(),
                );
                self.revisions.insert(made, entry.index);
            }
        }
        self.passwords.applied(&self.reference.state);
        if let Some(proposal) = proposal {
            self.queue.applied(ledger, &self.reference.etcd, revision, &proposal.command);
        }

        self.hashes.push(self.reference.state.hash().0);
        self.configurations.follow(&self.reference.state);
        let index = entry.index;
        let effect = self.reference.asked.get(&index).and_then(|asked| self.reference.requests.get(asked));
        self.revisions.entry(self.reference.revision()).or_insert(index);
        if effect.is_some_and(|effect| effect.index == index) {
            self.value(ledger, &entry);
        }
        self.committed.push(entry);
    }

    /// Checks that no value takes effect twice, which would mean that a request was applied twice.
    fn value(&mut self, ledger: &mut Ledger, entry: &Entry) {
        let Some(proposal) = wire::proposal(&entry.data) else { return };
        let (LogCommand::Put { value, .. } | LogCommand::CompareAndSet { value, .. }) = proposal.command
        else {
            return;
        };
        let places = self.values.entry(value.clone()).or_default();
        places.push(entry.index);
        ledger.check(Invariant::AppliedOnce, places.len() == 1, || {
            format!("the change to {value:?} took effect at {places:?}")
        });
    }

    /// Checks that the entries that a disk says are committed are the committed ones.
    fn agrees(&self, ledger: &mut Ledger, place: usize) {
        let image = &self.images[place];
        let commit = image.hard_state.commit;
        ledger.check(Invariant::CommitDurable, commit <= self.frontier(), || {
            format!(
                "the disk of node {} says {commit} is committed; committed is {}",
                id(place),
                self.frontier()
            )
        });
        // Earlier entries were checked before.
        for (index, entry) in image.entries.range(..=commit).rev().take(64) {
            let Some(known) = (index.0 as usize).checked_sub(1).and_then(|at| self.committed.get(at)) else {
                continue;
            };
            ledger.check(Invariant::StateMachineSafety, known == entry, || {
                format!(
                    "node {} has {:?} as committed; {:?} is committed there",
                    id(place),
                    entry.position(),
                    known.position()
                )
            });
        }
    }

    /// Checks what was read from a directory: it must have all durable data, and may have the write that was in progress.
    pub(super) fn check_recovered(&self, ledger: &mut Ledger, place: usize, recovered: &Recovered) {
        let snapshot = recovered.snapshot.as_ref().map_or(Index(0), |snapshot| snapshot.at.index);
        ledger.check(Invariant::CompactionCovered, recovered.start.index <= snapshot, || {
            format!(
                "node {}: its log begins behind {:?}, its snapshot covers {snapshot}",
                id(place),
                recovered.start
            )
        });

        let image = Image::of(recovered);
        let old = &self.images[place];
        let begun = self.begun[place].as_ref();
        ledger.check(
            Invariant::AckDurable,
            image.keeps(old) || begun.is_some_and(|it| image.keeps(it)),
            || {
                let begun = begun.map_or_else(|| "nothing".to_owned(), Image::brief);
                format!(
                    "node {} starts with {}; durable was {}, being written {begun}",
                    id(place),
                    image.brief(),
                    old.brief()
                )
            },
        );
    }

    /// Checks a directory when it is opened, and goes on with what it holds. Returns what happened to the write that was in
    /// progress.
    pub(super) fn recovered(
        &mut self,
        ledger: &mut Ledger,
        place: usize,
        recovered: &Recovered,
    ) -> Option<&'static str> {
        if self.rebuilding.remove(&place) && recovered.entries.is_empty() {
            self.rebuilt(ledger, place, Image::of(recovered));
        }
        self.check_recovered(ledger, place, recovered);

        let image = Image::of(recovered);
        let is_lost = image.keeps(&self.images[place]);
        let kept = if is_lost { "a cut-off write was lost" } else { "a cut-off write was kept" };
        let fate = self.begun[place].take().is_some().then_some(kept);

        self.images[place] = image;
        self.vote(ledger, place, recovered.hard_state);
        self.acknowledges(place);
        self.advance(ledger);
        self.agrees(ledger, place);
        fate
    }

    /// A directory has opened with an uncertain tail. It may have the vote of the write that was in progress
    /// without its entries. If it was corrupted it may lack durable entries, but never a durable vote.
    pub(super) fn opens_uncertain(&mut self, place: usize, recovered: &Recovered, is_corrupt: bool) {
        let HardState { term, vote, .. } = recovered.hard_state;
        let image = &mut self.images[place];
        if (term, vote.is_some()) > (image.hard_state.term, image.hard_state.vote.is_some()) {
            image.hard_state = HardState { term, vote, ..image.hard_state };
        }
        if is_corrupt && (term, vote) == (image.hard_state.term, image.hard_state.vote) {
            *image = Image::of(recovered);
            self.rebuilding.remove(&place);
        }
    }

    /// A peer's state has replaced a master's log.
    fn rebuilt(&mut self, ledger: &mut Ledger, place: usize, new: Image) {
        let old = &self.images[place];
        let last_held = self.committed.iter().rfind(|entry| old.term_at(entry.index) == Some(entry.term));
        let keeps_entries = last_held.is_none_or(|entry| entry.index <= new.start.index);

        // A vote for itself has ended with its process.
        let voted_in = old.hard_state.vote.filter(|vote| *vote != id(place)).map(|_| old.hard_state.term);
        let keeps_vote =
            voted_in.is_none_or(|term| (new.hard_state.term, new.hard_state.vote.is_some()) >= (term, true));
        ledger.check(Invariant::PromisesRebuilt, keeps_entries && keeps_vote, || {
            format!("node {} had {}, and is rebuilt with {}", id(place), old.brief(), new.brief())
        });

        self.given
            .retain(|(storage, term), _| *storage != self.directories[place] || *term < new.hard_state.term);
        self.images[place] = new;
    }

    /// The directory of a master was replaced by an empty one.
    pub(super) fn wipe(&mut self, place: usize, storage: StorageId) {
        self.images[place] = Image::default();
        self.begun[place] = None;
        self.directories[place] = storage;
    }

    /// Whether a majority of the newest members will still know the change at `at` after a restart. Directories that were
    /// lost do not count against it.
    pub(super) fn is_known(&self, at: Index) -> bool {
        self.configurations.newest().is_quorum(&self.directories, |storage| {
            let place = self.directories.iter().position(|it| *it == storage);
            place.is_none_or(|place| self.images[place].knows() >= at)
        })
    }

    /// Whether some log contains, or is about to contain, an uncommitted change of the members.
    pub(super) fn holds_changes(&self) -> bool {
        let frontier = self.frontier();
        let mut all = self.images.iter().chain(self.begun.iter().flatten());
        all.any(|image| image.changes_members_behind(frontier))
    }

    /// A master says that it leads. Returns whether this term had no leader before.
    pub(super) fn leads(&mut self, ledger: &mut Ledger, place: usize, term: Term) -> bool {
        let new = !self.leaders.contains_key(&term);
        let first = *self.leaders.entry(term).or_insert(place);
        ledger.check(Invariant::OneLeader, first == place, || {
            format!("nodes {} and {} lead in term {term}", id(first), id(place))
        });
        let votes = self.votes.get(&(term, id(place))).cloned().unwrap_or_default();
        let voted = self.voted.get(&term).copied().unwrap_or_else(|| self.configurations.changes());
        let configurations = self.configurations.since(voted);
        let won = |configuration: &Configuration| {
            let voter = configuration.membership().is_voter(id(place));
            voter && configuration.is_quorum(&self.directories, |storage| votes.contains(&storage))
        };
        ledger.check(Invariant::LeaderQuorum, configurations.iter().any(won), || {
            let deciding: Vec<String> =
                configurations.iter().map(|it| it.membership().to_string()).collect();
            format!(
                "node {} leads in term {term} with the durable votes of directories {votes:?}; who decides: {}",
                id(place),
                deciding.join(", or ")
            )
        });
        new
    }

    /// Checks what a master says about itself against the log.
    pub(super) fn status(&self, ledger: &mut Ledger, place: usize, status: &pb::StatusReply) {
        let commit = Index(status.commit_index);
        let applied = Index(status.applied_index);
        ledger.check(Invariant::CommitDurable, commit <= self.frontier(), || {
            format!(
                "node {} says {commit} is committed; on the disks of a quorum is {}",
                id(place),
                self.frontier()
            )
        });
        ledger.check(Invariant::CommitGrows, applied <= commit, || {
            format!("node {} applied {applied}; it says that {commit} is committed", id(place))
        });
        let known = usize::try_from(applied.0).ok().and_then(|at| self.hashes.get(at));
        let said = <[u8; 16]>::try_from(&status.state_hash[..]).map(u128::from_le_bytes).ok();
        ledger.check(Invariant::SameState, known.is_some() && known.copied() == said, || {
            format!("node {} at {applied} has state {said:x?}; the committed log gives {known:x?}", id(place))
        });
    }

    /// Checks what a master says about itself against what it said before in the same run.
    #[allow(clippy::unused_self, reason = "it belongs to the rules of the log")]
    pub(super) fn grows(
        &self,
        ledger: &mut Ledger,
        place: usize,
        before: &pb::StatusReply,
        now: &pb::StatusReply,
    ) {
        ledger.check(Invariant::TermGrows, now.term >= before.term, || {
            format!("node {} goes from term {} to {}", id(place), before.term, now.term)
        });
        let grows = now.commit_index >= before.commit_index && now.applied_index >= before.applied_index;
        ledger.check(Invariant::CommitGrows, grows, || {
            format!(
                "node {} had committed {} and applied {}, and then {} and {}",
                id(place),
                before.commit_index,
                before.applied_index,
                now.commit_index,
                now.applied_index
            )
        });
    }
}
