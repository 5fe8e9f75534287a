//! Random schedules of a whole cluster, whose drivers call their nodes in any order.

use super::*;
use core::time::Duration;

struct Machine {
    raft: Raft,
    hard_state: HardState,
    log: Vec<Entry>,
    unsynced: VecDeque<Write>,
    is_tail_uncertain: bool,
}

struct Cluster {
    seed: u64,
    draws: Rng,
    now: Time,
    machines: Vec<Machine>,
    /// Sender, receiver, term and message.
    network: Vec<(NodeId, NodeId, Term, Message)>,
    votes: BTreeMap<(Term, NodeId), NodeId>,
    leaders: BTreeMap<Term, NodeId>,
    committed: Vec<Entry>,
}

fn start(node: NodeId, voters: u64, seed: u64, disk: (HardState, &[Entry]), now: Time) -> Raft {
    let start = RaftStart {
        id: node,
        membership: Membership::of((1..=voters).map(NodeId)),
        timing: Timing::default(),
        flow: FlowControl::default(),
        snapshot_rate: 0,
        seed,
        hard_state: disk.0,
        start: LogPosition::default(),
        entries: disk.1.to_vec(),
        snapshot: None,
        no_vote_until: now,
    };
    let mut raft = Raft::new(start, now);
    raft.grant_vote_right();
    raft
}

impl Machine {
    fn sync(&mut self) {
        let Some(write) = self.unsynced.pop_front() else { return };
        self.hard_state = write.hard_state.unwrap_or(self.hard_state);
        for entry in write.entries {
            self.is_tail_uncertain &= entry.term != self.hard_state.term;
            self.log.truncate(entry.index.0 as usize - 1);
            self.log.push(entry);
        }
        self.raft.write_done(write.io);
    }
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let voters = [3, 3, 5][seed as usize % 3];
        let machines = (1..=voters).map(|node| Machine {
            raft: start(id(node), voters, seed, (HardState::default(), &[]), Time(0)),
            hard_state: HardState::default(),
            log: Vec::new(),
            unsynced: VecDeque::new(),
            is_tail_uncertain: false,
        });

        Self {
            seed,
            draws: Rng::new(seed, 0),
            now: Time(0),
            machines: machines.collect(),
            network: Vec::new(),
            votes: BTreeMap::new(),
            leaders: BTreeMap::new(),
            committed: Vec::new(),
        }
    }

    fn any_machine(&mut self) -> usize {
        self.draws.range(0, self.machines.len() as u64 - 1) as usize
    }

    /// Makes random calls. The machine `absent` does nothing meanwhile.
    fn run(&mut self, calls: usize, absent: Option<usize>) {
        for _ in 0..calls {
            let at = self.any_machine();
            self.now = self.now + Duration::from_micros(500);
            if Some(at) != absent {
                self.call(at);
                self.check(at);
            }
        }
    }

    fn call(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        let raft = &mut machine.raft;
        raft.begin_step(self.now);

        match self.draws.range(0, 9) {
            0 => raft.deadline(),
            1 => raft.applied(raft.commit()),
            2 if self.draws.range(0, 3) == 0 => _ = raft.propose(Bytes::from(self.now.0.to_string())),
            2 => raft.replicate(),
            3 => machine.unsynced.extend(raft.take_write()),
            4 => machine.sync(),
            5 => {
                while let Some(effect) = raft.poll_effect() {
                    let Effect::Send(to, message) = effect else { continue };
                    if let Message::VoteReply { granted: true, .. } = message {
                        let first = *self.votes.entry((raft.term(), raft.id)).or_insert(to);
                        assert_eq!(first, to, "seed {}: two votes in one term", self.seed);
                    }
                    self.network.push((raft.id, to, raft.term(), message));
                }
            }
            _ => {
                if let Some(next) = self.network.iter().position(|(_, to, ..)| *to == raft.id) {
                    let (from, _, term, message) = self.network.remove(next);
                    raft.receive(from, term, message);
                }
            }
        }
    }

    fn check(&mut self, at: usize) {
        let raft = &self.machines[at].raft;
        if raft.role() == Role::Leader {
            let first = *self.leaders.entry(raft.term()).or_insert(raft.id);
            assert_eq!(first, raft.id, "seed {}: two leaders in one term", self.seed);
        }

        let shared = self.committed.len().min(raft.commit().0 as usize);
        assert_eq!(raft.entry(Index(shared as u64)), self.committed[..shared].last(), "seed {}", self.seed);
        let new = (shared as u64 + 1..=raft.commit().0).filter_map(|index| raft.entry(Index(index)));
        self.committed.extend(new.cloned());
    }

    /// All machines lose power. The first one loses synced entries, and others may find a torn write.
    fn lose_power(&mut self) {
        let voters = self.machines.len() as u64;
        let kept = self.machines[0].log.len().saturating_sub(self.draws.range(1, 30) as usize);
        self.machines[0].log.truncate(kept);
        self.machines[0].is_tail_uncertain = true;
        self.network.clear();

        for machine in &mut self.machines {
            machine.unsynced.clear();
            machine.hard_state.commit = machine.hard_state.commit.min(Index(machine.log.len() as u64));
            let disk = (machine.hard_state, &machine.log[..]);
            machine.raft = start(machine.raft.id, voters, self.draws.any(), disk, self.now);

            machine.is_tail_uncertain |= self.draws.range(0, 1) == 0;
            if machine.is_tail_uncertain {
                machine.raft.distrust_tail();
            }
        }
    }

    fn assert_progress(&mut self) {
        let before = self.committed.len();
        let commits = (0..100).any(|_| {
            self.run(500, None);
            self.committed.len() > before
        });
        assert!(commits, "seed {}: nothing is committed", self.seed);
    }
}

#[test]
fn competing_elections_are_safe_in_any_order_of_calls() {
    for seed in 0..40 {
        let mut cluster = Cluster::new(seed);
        for _ in 0..100 {
            let at = cluster.any_machine();
            cluster.machines[at].raft.campaign(false);
            cluster.run(50, None);
        }
        cluster.assert_progress();
    }
}

#[test]
fn an_uncertain_tail_loses_no_committed_entry_and_all_voters_together_recover() {
    for seed in 0..40 {
        let mut cluster = Cluster::new(seed);
        for _ in 0..3 {
            let absent = cluster.any_machine();
            cluster.run(3_000, Some(absent));
            cluster.lose_power();
        }
        cluster.assert_progress();
    }
}

#[test]
fn a_driver_that_never_reports_applied_entries_is_told_why_there_is_no_election() {
    let mut raft = Bench::new(3, 1, &[(1, 1)]).raft;
    raft.hear_commit(place(1, 1));
    raft.begin_step(raft.next_deadline());
    raft.deadline();

    let effect = raft.poll_effect();
    assert!(
        matches!(effect, Some(Effect::Trace(TraceEvent::NoVote { message })) if message.contains("applied"))
    );
}

#[test]
fn a_leader_that_contradicts_a_committed_entry_is_reported_and_not_followed() {
    let appends: [(_, &[_]); 3] =
        [(place(1, 1), &[(2, 2)]), (place(2, 2), &[]), (place(1, 1), &[(2, 2), (2, 3), (2, 4)])];
    for compacted in [0, 2, 3] {
        for (previous, new) in appends {
            let mut bench = Bench::new(3, 1, &[(1, 1), (1, 2), (1, 3)]);
            bench.raft.hear_commit(place(1, 3));
            bench.raft.compact(Index(compacted));

            let sent =
                bench.hear(2, 2, Message::Append { previous, entries: entries(new), commit: Index(1) });
            assert_eq!([sent, bench.sync()], [[], []]);
            assert!(bench.effects.contains(&Effect::Disagrees { index: Index(2), with: None }));
            assert_eq!(
                (bench.raft.contradiction(), bench.raft.last_index()),
                (Some((id(2), Index(2))), Index(3))
            );
        }
    }
}
