//! Seeds of whole swaps. Members lag, hold entries that were never committed, have diverged, are damaged or were restored. They start
//! in any order, and lose their power at any operation of their disks.
//!
//! The oracle knows only what clients have written: a cluster that begins has exactly that, and healthy members do begin.

use super::*;
use pb::keys_request::Call;
use quorate_core::types::Index;
use quorate_proto::etcd::{CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use std::collections::BTreeMap;

const SEEDS: u64 = 500;
const STEPS_WITH_CRASHES: usize = 12;
const CALM_ROUNDS: usize = 5;
/// The term of the last leader.
const TERM: u64 = 4;

#[derive(Clone, Copy, Debug)]
enum Write {
    /// A key and its value.
    Put(u64, u64),
    Delete(u64),
    Compact,
    /// An entry that changes no key.
    Other,
}

/// What is wrong with one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    None,
    MissedWrite,
    WrongValue,
    Restored,
    Damaged,
}

fn state_after(writes: &[Write]) -> State {
    let mut state = State::default();
    state.apply_unlogged(LogCommand::SetLevel { level: SHIPPED_LEVEL }).unwrap();

    for write in writes {
        let call = match *write {
            Write::Put(key, value) => {
                Call::Txn(TxnRequest::of(PutRequest::of(key.to_string(), value.to_string())))
            }
            Write::Delete(key) => Call::Txn(TxnRequest::of(DeleteRangeRequest {
                key: key.to_string().into(),
                ..Default::default()
            })),
            Write::Compact if state.key_status().compacted < state.revision() => {
                Call::Compact(CompactionRequest { revision: state.revision().signed(), physical: false })
            }
            Write::Compact | Write::Other => continue,
        };
        let request = Box::new(pb::KeysRequest { call: Some(call) });
        state.apply_unlogged(LogCommand::Keys { request, once: false }).unwrap();
    }
    state
}

/// What clients expect after their writes.
fn expected(writes: &[Write]) -> BTreeMap<u64, u64> {
    let mut keys = BTreeMap::new();
    for write in writes {
        match *write {
            Write::Put(key, value) => _ = keys.insert(key, value),
            Write::Delete(key) => _ = keys.remove(&key),
            Write::Compact | Write::Other => {}
        }
    }
    keys
}

struct Member {
    node: NodeId,
    /// The files of etcd. `None`: they cannot be read.
    etcd: Option<Witness>,
    disk: Arc<MemoryDisk>,
    /// `None`: it does not run.
    offer: Option<pb::TakeoverOffer>,
}

impl Member {
    fn stored(&self) -> State {
        let configured = Identity::new(ClusterId(7), self.node, StorageId(1));
        let opened = directory::open(self.disk.clone(), configured, StorageOptions { segment_bytes: 4096 });
        opened.unwrap().1.snapshot.unwrap().state
    }
}

struct Swap {
    draws: Rng,
    members: Vec<Member>,
    fault: Fault,
    /// The committed writes, or those of the backup that the operator has restored.
    promised: Vec<Write>,
    refusals: usize,
}

fn files(term: u64, log: &[Write], committed: usize) -> Witness {
    let last = LogPosition { term: Term(term), index: Index(log.len() as u64) };
    Witness { last, state: state_after(log), committed: state_after(&log[..committed]) }
}

impl Swap {
    fn new(seed: u64) -> Self {
        let mut draws = Rng::new(seed, 0);
        let faults = [
            Fault::None,
            Fault::None,
            Fault::MissedWrite,
            Fault::WrongValue,
            Fault::Restored,
            Fault::Damaged,
        ];
        let fault = faults[draws.range(0, 5) as usize];

        let mut history = vec![Write::Put(0, 0)];
        for value in 1..draws.range(3, 12) {
            let key = draws.range(0, 4);
            history.push(match draws.range(0, 7) {
                0 => Write::Delete(key),
                1 => Write::Compact,
                _ => Write::Put(key, value),
            });
        }

        let count = if draws.range(0, 3) == 0 { 5 } else { 3 };
        let mut swap = Self { draws, members: Vec::new(), fault, promised: history.clone(), refusals: 0 };
        for id in 1..=count {
            let etcd = match id {
                1 => swap.faulty(history.clone()),
                _ if id <= count / 2 + 1 => Some(swap.up_to_date(history.clone())),
                _ => Some(swap.lagging(&history)),
            };
            swap.members.push(Member {
                node: NodeId(id),
                etcd,
                disk: Arc::new(MemoryDisk::new()),
                offer: None,
            });
        }
        swap
    }

    fn up_to(&mut self, most: usize) -> usize {
        self.draws.range(0, most as u64) as usize
    }

    /// A member of the majority. It may not know yet that its last entries are committed.
    fn up_to_date(&mut self, mut log: Vec<Write>) -> Witness {
        let committed = log.len() - self.up_to(2);
        log.extend(vec![Write::Other; self.up_to(2)]);
        files(TERM, &log, committed)
    }

    /// A member that has a part of the history, and perhaps entries of a deposed leader behind that.
    fn lagging(&mut self, history: &[Write]) -> Witness {
        let committed = self.up_to(history.len());
        let mut log = history[..committed].to_vec();
        if self.up_to(2) == 0 {
            return files(TERM, &log, committed);
        }

        log.extend(vec![Write::Put(9, 9); self.up_to(12)]);
        // Two members with a log of one term have the same entries, so each has a term of its own.
        files(TERM - 1 - self.members.len() as u64 % 2, &log, committed)
    }

    fn faulty(&mut self, mut log: Vec<Write>) -> Option<Witness> {
        let at = self.up_to(log.len() - 1);

        match (self.fault, log[at]) {
            (Fault::Damaged, _) => return None,
            (Fault::Restored, _) => {
                self.promised.truncate(at + 1);
                let mut restored = files(1, &self.promised, at + 1);
                if restored.state.revision().0 > 2 && self.up_to(1) == 0 {
                    // It has run as an etcd since, without a write.
                    restored.last = LogPosition { term: Term(2), index: Index(1) };
                }
                return Some(restored);
            }
            (Fault::MissedWrite, _) => log[at] = Write::Other,
            (Fault::WrongValue, Write::Put(key, _)) => log[at] = Write::Put(key, 99),
            (Fault::WrongValue | Fault::None, _) => {}
        }
        Some(self.up_to_date(log))
    }

    /// What a member installs next, if anything.
    fn next_candidate(&mut self, at: usize) -> Option<Candidate> {
        let member = &self.members[at];
        let etcd = member.etcd.as_ref()?;

        let Some(own) = &member.offer else {
            if let Progress::Offered(_, record) = Progress::of(&*member.disk).unwrap() {
                self.members[at].offer = record.offer;
                return None;
            }
            let founders =
                self.members.iter().map(|it| pb::TakeoverMember { id: it.node.0, ..Default::default() });
            return Some(Candidate::new(7, etcd.last, founders.collect(), etcd.state.clone()));
        };

        let others = Vec::from_iter(self.members.iter().filter(|other| other.node != member.node));
        let founders = own.members.iter().filter(|founder| founder.id != member.node.0);
        let offers = Vec::from_iter(founders.zip(others.iter().map(|other| other.offer.clone())));
        match choose(own, &offers) {
            Choice::Keep => return None,
            Choice::Take(place) => {
                let newer = Candidate { offer: others[place].offer.clone()?, state: others[place].stored() };
                if newer.check_against(etcd).is_ok() {
                    return Some(newer);
                }
            }
            Choice::Conflict(_) | Choice::RestoredAlone(_) => {}
        }

        self.refusals += 1;
        self.members[at].offer = None;
        None
    }

    fn step(&mut self, at: usize, crashes: bool) {
        let candidate = self.next_candidate(at);
        let member = &mut self.members[at];

        if crashes {
            member.disk.halt_after(self.draws.range(0, 40));
        }
        if let Some(candidate) = candidate {
            let installed = candidate.install(&*member.disk, (member.node, StorageId(1)), 9);
            assert!(crashes || installed.is_ok(), "{installed:?}");
            member.offer = installed.ok().and_then(|record| record.offer);
        }
        if crashes {
            member.disk.power_loss(&mut self.draws);
            member.offer = None;
        }
    }

    /// Founders begin as soon as all run with the same id of their cluster.
    fn has_begun(&self) -> bool {
        let id = |member: &Member| member.offer.as_ref().map(|offer| offer.cluster);
        self.members.iter().all(|member| id(member).is_some() && id(member) == id(&self.members[0]))
    }

    fn run(&mut self) {
        let count = self.members.len();

        for step in 0..STEPS_WITH_CRASHES + CALM_ROUNDS * count {
            let is_calm = step >= STEPS_WITH_CRASHES;
            let at = if is_calm { step % count } else { self.up_to(count - 1) };
            let crashes = !is_calm && self.up_to(2) == 0;

            self.step(at, crashes);
            if self.has_begun() {
                return;
            }
        }
    }
}

#[test]
fn a_cluster_begins_with_what_was_promised_or_is_refused() {
    let number = |bytes: &[u8]| String::from_utf8_lossy(bytes).parse::<u64>().unwrap();
    let mut refused = BTreeMap::<Fault, u64>::new();

    for seed in 0..SEEDS {
        let mut swap = Swap::new(seed);
        swap.run();
        let fault = swap.fault;
        assert!(fault != Fault::None || swap.refusals == 0, "seed {seed}: healthy members are refused");

        if !swap.has_begun() {
            assert!(swap.refusals > 0 || fault == Fault::Damaged, "seed {seed}: nobody says why they wait");
            *refused.entry(fault).or_default() += 1;
            continue;
        }

        for member in &swap.members {
            let items = member.stored().pages(RangeRequest::prefix("")).unwrap().flat_map(|page| page.kvs);
            let found = BTreeMap::from_iter(items.map(|item| (number(&item.key), number(&item.value))));
            assert_eq!(found, expected(&swap.promised), "seed {seed}, with {fault:?}");
        }
    }
    assert!(refused.len() == 4 && refused.values().all(|seeds| *seeds >= SEEDS / 50), "{refused:?}");
}

#[test]
fn behind_a_compaction_the_keys_that_are_left_are_compared() {
    let older = state_after(&[Write::Put(1, 1), Write::Put(2, 2), Write::Put(3, 3)]);
    let newer = |third| {
        state_after(&[
            Write::Put(1, 1),
            Write::Put(2, 2),
            third,
            Write::Delete(1),
            Write::Put(2, 5),
            Write::Compact,
        ])
    };

    assert_eq!(continues(&older, &newer(Write::Put(3, 3))), Ok(()));
    assert_eq!(continues(&older, &newer(Write::Put(3, 4))), Err(Difference::Key("3".to_owned(), 4)));
    assert_eq!(continues(&older, &newer(Write::Put(4, 3))), Err(Difference::Key("4".to_owned(), 4)));
}

#[test]
fn at_the_same_entry_members_must_have_the_same_roles() {
    let own = files(TERM, &[Write::Other], 1);
    let mut state = own.state.clone();
    let change = Box::new(pb::change_users_request::Change::AddRole("extra".to_owned()));
    state.apply_unlogged(LogCommand::Users { change }).unwrap();

    let at = |index| Candidate::new(7, LogPosition { index, ..own.last }, Vec::new(), state.clone());
    assert_eq!(at(Index(1)).check_against(&own), Err(Difference::Users));
    assert_eq!(at(Index(2)).check_against(&own), Ok(()));
}
