//! A plan in the making, and the vocabulary in which features add to it.

use super::Limits;
use crate::{
    common::{endpoint::PLACES, random::again},
    plan::{
        Action, ActionKind, ClientPlan, Damageable, Fault, FaultKind, MemberAction, MemberStep, Operation,
        Plan, PlannedOperation, RareRequest, Settings,
    },
};
use core::{cell::RefCell, ops::Range};
use quorate_core::random::Rng;

/// By then a cluster has a leader, its feature level and its executors.
pub(super) const READY_MS: u64 = 1_000;
/// The client that does what an operator would. It is always root.
pub(super) const OPERATOR: u8 = 0;
/// The least number of clients that no feature owns.
pub(super) const SHARED_CLIENTS: u8 = 3;
/// The API's values for an executor that is not drained, and for one whose tasks move.
pub(super) const OPEN: u8 = 0;
pub(super) const MOVING: u8 = 2;
/// The most rounds of one feature, however long its plan is.
const ROUNDS_MOST: usize = 1_000;

/// The random draws that a seed has for one purpose.
pub(super) fn draws_for(seed: u64, purpose: &str) -> Rng {
    Rng::new(seed, purpose.bytes().fold(0, |hash, byte| again(hash, byte.into())))
}

pub(super) struct Draft {
    pub(super) plan: Plan,
    pub(super) actions: Vec<Action>,
    /// The masters whose directories faults may damage.
    pub(super) damageable: Damageable,
    /// Changes of the settings that the seed implies.
    pub(super) setting_changes: Vec<fn(&mut Settings)>,
    /// Whether the timeouts stay as they are, even if the hardware is too slow for them.
    pub(super) keeps_timeouts: bool,
    /// Whether all machines are repaired when the faults end, and not only a quorum.
    pub(super) repairs_everything: bool,
    /// The settings of a new client.
    pub(super) new_client: ClientPlan,
    /// Those of the present feature. They are in a cell so that a draw can be an argument of a change.
    draws: RefCell<Rng>,
    /// By how many percent the present feature stretches the pauses between its requests.
    pace: u64,
    /// How long the user of the present feature works, and then rests, in turns.
    breaks_ms: (u64, u64),
    /// The clients that no feature owns, the next one to be used again first.
    shared: Vec<u8>,
    /// How many clients the present feature may still own, and how many all remaining features may.
    own_clients: (u8, u8),
}

impl Draft {
    /// Turns an empty plan into a small, fast cluster on which nothing happens. Its features will own so many clients.
    pub(super) fn new(plan: Plan, limits: &Limits, masters: u8, own_clients: u8) -> Self {
        let seed = plan.seed;
        let new_client = ClientPlan {
            session_ttl_ms: 0,
            timeout_ms: 300,
            give_up_ms: 8_000,
            hoards: false,
            operations: Vec::new(),
        };
        let mut draft = Self {
            plan,
            actions: Vec::new(),
            damageable: Damageable::choose(&mut draws_for(seed, "damageable"), masters.into()),
            setting_changes: Vec::new(),
            keeps_timeouts: false,
            repairs_everything: !limits.faults,
            new_client,
            draws: RefCell::new(draws_for(seed, "cluster")),
            pace: 100,
            breaks_ms: (1, 0),
            shared: Vec::new(),
            own_clients: (0, own_clients),
        };

        draft.add_cluster(limits, masters);
        assert_eq!(draft.client(), OPERATOR);
        draft
    }

    /// Turns to the next feature.
    pub(super) fn begin(&mut self, feature: &str, own_clients: u8) {
        self.own_clients = (own_clients, self.own_clients.1 - self.own_clients.0);
        self.draws.replace(draws_for(self.plan.seed, feature));
        self.pace = self.pick(&[60, 100, 150, 200, 400]);
        self.breaks_ms = (1, 0);
    }

    /// In some seeds, the features that call this all rest at the same times. Only timers then keep the cluster going.
    pub(super) fn take_breaks(&mut self, percent_of_seeds: u64) {
        let draws = &mut draws_for(self.plan.seed, "breaks");
        if draws.range(0, 99) < percent_of_seeds {
            self.breaks_ms = (draws.range(1_000, 4_000), draws.range(2_500, 6_000));
        }
    }

    pub(super) fn outside_breaks(&self, mut times: Vec<u64>) -> Vec<u64> {
        let (work_ms, rest_ms) = self.breaks_ms;
        times.retain(|at_ms| (at_ms - READY_MS) % (work_ms + rest_ms) < work_ms);
        times
    }

    /// A number from `least` to `most`, inclusive.
    pub(super) fn range(&self, least: u64, most: u64) -> u64 {
        self.draws.borrow_mut().range(least, most)
    }

    pub(super) fn percent(&self, cases: u64) -> bool {
        self.range(0, 99) < cases
    }

    pub(super) fn pick<T: Copy>(&self, from: &[T]) -> T {
        from[self.range(0, from.len() as u64 - 1) as usize]
    }

    /// About so many percent of the items, and at least one.
    pub(super) fn subset<T: Copy>(&self, of: &[T], percent: u64) -> Vec<T> {
        let sure = self.range(0, of.len() as u64 - 1);
        (0..).zip(of).filter(|(place, _)| self.percent(percent) || *place == sure).map(|it| *it.1).collect()
    }

    /// A list to pick from, with most of the items, each as often as its weight.
    pub(super) fn mix<T: Copy>(&self, weights: &[(usize, T)]) -> Vec<T> {
        self.subset(weights, 85).into_iter().flat_map(|(weight, item)| vec![item; weight]).collect()
    }

    pub(super) fn shuffled(&self, numbers: Range<u8>) -> Vec<u8> {
        let mut numbers = Vec::from_iter(numbers);
        numbers.sort_by_cached_key(|_| self.luck());
        numbers
    }

    /// The number from which a workload draws the details of a request.
    pub(super) fn luck(&self) -> u32 {
        self.draws.borrow_mut().any() as u32
    }

    pub(super) const fn masters(&self) -> Range<u8> {
        0..self.plan.masters.clocks.len() as u8
    }

    pub(super) fn master(&self) -> u8 {
        self.range(0, u64::from(self.masters().end) - 1) as u8
    }

    pub(super) fn masters_except(&self, these: &[u8]) -> Vec<u8> {
        self.masters().filter(|master| !these.contains(master)).collect()
    }

    pub(super) fn other_master(&self, than: u8) -> u8 {
        self.pick(&self.masters_except(&[than]))
    }

    pub(super) fn damageable_master(&self) -> Option<u8> {
        self.damageable.one(&mut self.draws.borrow_mut())
    }

    pub(super) const fn executors(&self) -> Range<u8> {
        0..self.plan.executors.clocks.len() as u8
    }

    /// Lets at least the first three executors run the newest program.
    pub(super) fn give_identities(&mut self) {
        self.setting_changes.push(|settings| {
            settings.new_executors = settings.new_executors.max(3);
            settings.durable_executors = settings.durable_executors.max(3);
        });
    }

    pub(super) fn executor(&self) -> u8 {
        self.range(0, u64::from(self.executors().end) - 1) as u8
    }

    /// A client that keeps no state of a workload. It is a new one while there is room.
    pub(super) fn client(&mut self) -> u8 {
        if self.plan.clients.len() + usize::from(self.own_clients.1) < PLACES {
            self.shared.push(self.plan.clients.len() as u8);
            self.plan.clients.push(self.new_client.clone());
        } else {
            self.shared.rotate_left(1);
        }
        *self.shared.last().expect("some clients are always shared")
    }

    pub(super) fn clients(&mut self, count: u64) -> Vec<u8> {
        (0..count).map(|_| self.client()).collect()
    }

    /// A client that no other feature uses. The table says how many a feature may have.
    pub(super) fn own_client(&mut self) -> u8 {
        assert!(self.own_clients.0 > 0, "the feature takes more clients than the table gives it");
        self.own_clients = (self.own_clients.0 - 1, self.own_clients.1 - 1);
        self.plan.clients.push(self.new_client.clone());
        self.plan.clients.len() as u8 - 1
    }

    pub(super) fn client_plan(&mut self, client: u8) -> &mut ClientPlan {
        &mut self.plan.clients[usize::from(client)]
    }

    /// The end of the faults, or so long before.
    pub(super) const fn before_end(&self, ms: u64) -> u64 {
        self.plan.duration_ms.saturating_sub(ms)
    }

    /// A time at which the cluster is ready.
    pub(super) fn sometime(&self) -> u64 {
        self.range(READY_MS, self.plan.duration_ms.max(READY_MS))
    }

    /// Times from the moment when the cluster is ready to the end of the faults, with gaps between these bounds.
    pub(super) fn times(&self, least_ms: u64, most_ms: u64) -> Vec<u64> {
        let first_ms = READY_MS + self.range(0, least_ms);
        let times =
            core::iter::successors(Some(first_ms), |at_ms| Some(at_ms + self.range(least_ms, most_ms)));
        times.take_while(|at_ms| *at_ms < self.plan.duration_ms).take(ROUNDS_MOST).collect()
    }

    /// Times that are about `gap_ms` apart, multiplied by the pace that the feature has in this seed.
    pub(super) fn paced(&self, gap_ms: u64) -> Vec<u64> {
        self.outside_breaks(self.times(1, gap_ms * self.pace / 50))
    }

    pub(super) fn ask(&mut self, client: u8, at_ms: u64, operation: Operation) {
        self.client_plan(client).operations.push(PlannedOperation { at_ms, operation });
    }

    /// The client makes such a request about once in `gap_ms`.
    pub(super) fn keep_asking(&mut self, client: u8, gap_ms: u64, operation: impl Fn(&Self) -> Operation) {
        for at_ms in self.paced(gap_ms) {
            self.ask(client, at_ms, operation(self));
        }
    }

    pub(super) fn act(&mut self, at_ms: u64, for_ms: u64, kind: ActionKind) {
        self.actions.push(Action { at_ms, for_ms, kind });
    }

    pub(super) fn ask_rare(&mut self, client: u8, at_ms: u64, request: RareRequest) {
        self.act(at_ms, 0, ActionKind::Rare { client, request, luck: self.luck() });
    }

    /// A client makes rare requests of these kinds, about once in `gap_ms`.
    pub(super) fn rare_requests(&mut self, kinds: &[RareRequest], gap_ms: u64) {
        let client = self.client();
        for at_ms in self.paced(gap_ms) {
            self.ask_rare(client, at_ms, self.pick(kinds));
        }
    }

    /// Clients put and get a few keys all the time, each about once in `gap_ms`.
    pub(super) fn steady_writes(&mut self, writers: u64, gap_ms: u64) {
        for client in self.clients(writers) {
            for at_ms in self.times(1, 2 * gap_ms) {
                let key = format!("steady-{}", self.range(0, 7));
                self.ask(client, at_ms, if self.percent(80) { put(key) } else { get(key) });
            }
        }
    }

    /// The operator asks the leader to hand over to this master, or to any.
    pub(super) fn transfer(&mut self, at_ms: u64, to: impl Into<Option<u8>>) {
        self.ask(OPERATOR, at_ms, Operation::TransferLeader { to: to.into() });
    }

    pub(super) fn change_members(&mut self, client: u8, at_ms: u64, steps: &[(MemberAction, u8)]) {
        let steps = steps.iter().map(|&(what, master)| MemberStep { what, master }).collect();
        self.ask(client, at_ms, Operation::ChangeMembers { steps });
    }

    pub(super) fn fault(&mut self, at_ms: u64, for_ms: u64, kind: FaultKind) {
        self.plan.faults.push(Fault { at_ms, for_ms, kind });
    }

    /// Adds a fault that lasts until shortly before the end.
    pub(super) fn throughout(&mut self, kind: FaultKind) {
        self.fault(0, self.before_end(10).max(1), kind);
    }
}

pub(super) fn put(key: impl Into<String>) -> Operation {
    Operation::Put { key: key.into() }
}

pub(super) fn get(key: impl Into<String>) -> Operation {
    Operation::Get { key: key.into(), stale: false }
}
