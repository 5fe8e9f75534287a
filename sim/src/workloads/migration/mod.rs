//! The migration workload: workers, and the targets that they write. The targets are the ground truth.
//!
//! Each process runs the real [`Worker`] with simulated units. The units check no lease and their targets
//! have no fencing, so mutual exclusion depends on the protocol alone. The due timers of a process fire
//! before each client event, and its client only transports its requests.

mod oracle;
mod orders;

use crate::{
    common::{
        random::{again, within},
        time::MILLISECOND,
        v1_form,
        wire::{Answer, Request},
    },
    oracle::{Invariant, Ledger},
    plan::{MigrationStep, operator},
};
use oracle::WorkerOracle;
use orders::Orders;
use quorate_core::{
    agent::worker::{
        MigrationWorkerInput, MigrationWorkerOutput, UnitEnd, UnitId, Work, Worker, WorkerInput, WorkerOutput,
    },
    limits::WORKER_STOP_MS,
    types::Time,
};
use quorate_proto::{
    v1::{self as pb, client_request::Body as Ask},
    v2,
};
use std::collections::{BTreeMap, BTreeSet};

const WRITE_MS: u64 = 150;
/// Some units are slower to stop than their worker can wait.
const STOP_MS: [u64; 8] = [0, 5, 50, 200, 450, 450, 900, 6_000];

/// A database rejects the last line of so many, until an operator has it left out.
const REJECTED_EVERY: usize = 3;

/// A relay or a subtask that runs.
#[derive(Clone, Debug)]
struct Unit {
    work: Work,
    /// The line that it writes next, and when.
    line: usize,
    at: Time,
    ends: Option<Time>,
    /// Lines that are left of its load.
    load: u64,
    /// The order that it was started with.
    order: Option<v2::Order>,
    /// Whether this run has told its worker where it is.
    has_reported: bool,
}

impl Unit {
    fn target(&self) -> Option<(String, String)> {
        let subtask = self.work.subtask.as_ref()?;

        // Each subtask into a database has an empty one of its own.
        let target = if subtask.target.is_empty() {
            format!("database-{}-{}", subtask.task, subtask.serial)
        } else {
            subtask.target.clone()
        };
        Some((subtask.source.clone(), target))
    }

    /// Whether its database rejects the next line.
    fn is_rejected(&self) -> bool {
        self.work.subtask.as_ref().is_some_and(|it| it.target.is_empty())
            && (self.line + 1).is_multiple_of(REJECTED_EVERY)
    }

    /// Some units report only a text, as those of version 0.3.0 do.
    fn progress(&mut self, unit: UnitId) -> MigrationWorkerInput {
        self.has_reported = true;
        let text = self.line.to_string();
        let loaded = self.load == 0;
        if self.work.epoch.is_multiple_of(2) {
            return WorkerInput::Progress { unit, position: text, loaded }.into();
        }

        let mut measured = Box::<v2::Progress>::default();
        measured.position.clone_from(&text);
        if loaded {
            measured.gtids = format!("0-1-{text}");
            measured.lag_seconds = Some(1);
        } else {
            let load = measured.load.insert(v2::Load::default());
            load.rows = self.line as u64;
            load.total = load.rows + self.load;
            load.rate = 1_000 / WRITE_MS;
        }
        MigrationWorkerInput::Progress { unit, measured, text, loaded }
    }
}

#[derive(Clone, Debug)]
struct Process {
    worker: Worker,
    units: BTreeMap<UnitId, Unit>,
    /// The request that its client has not taken yet, and the number of the one that it has.
    outbox: Option<(u64, Request)>,
    carried: Option<u64>,
    leaves: bool,
    /// Whether its program knows `quorate.v2`. Otherwise it is that of version 0.3.0.
    takes_orders: bool,
    oracle: WorkerOracle,
}

impl Process {
    /// Its worker makes the request with this number, at this time.
    fn asks(&mut self, ledger: &mut Ledger, (number, now): (u64, Time), request: Request) {
        let ask = match &request {
            Request::V1(ask) => Some(ask.clone()),
            Request::V2(added) => v1_form::of_request(added).body,
        };
        let gives_up = match &ask {
            Some(Ask::WorkerHeartbeat(beat)) => beat.released != 0,
            other => matches!(other, Some(Ask::LeaveWorker(_))),
        };
        let writer = self.units.values().find(|it| gives_up && it.target().is_some());
        ledger.check(Invariant::OneWriter, writer.is_none(), || {
            format!("{ask:?} is sent while {writer:?} runs")
        });

        let is_stuck = self.oracle.is_registered && matches!(ask, Some(Ask::RegisterWorker(_)));
        ledger.check(Invariant::WorkerObeys, !is_stuck, || format!("a registered worker sends {ask:?}"));

        if let Request::V2(added) = &request
            && let Some(v2::request::Body::WorkerHeartbeat(beat)) = &added.body
        {
            beat.progress.iter().for_each(|progress| self.oracle.reports(ledger, progress, &self.units));
        }

        self.oracle.asked = (number, now);
        self.outbox = Some((number, request));
    }

    /// When something happens next, and to which unit.
    fn next(&self) -> Option<(Time, Option<UnitId>)> {
        let units =
            self.units.iter().map(|(id, it)| (it.ends.map_or(it.at, |end| end.min(it.at)), Some(*id)));
        units.chain(self.worker.next_deadline().map(|at| (at, None))).min()
    }
}

/// All processes, by their clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct Migration {
    now: Time,
    luck: u64,
    processes: BTreeMap<u8, Process>,
    /// By source and target: the lines, which are numbers.
    targets: BTreeMap<(String, String), Vec<usize>>,
    /// The highest that has written each source.
    epochs: BTreeMap<String, u64>,
    /// The subtasks whose load was done, by source and serial.
    loaded: BTreeSet<(String, u64)>,
    /// Whether a cluster that was given up has had workers, which may have done loads.
    is_inherited: bool,
    /// How many names of workers belong to programs that take orders.
    pub(crate) new_workers: u8,
    pub(crate) orders: Orders,
}

impl Migration {
    /// All processes are stopped, because their cluster is given up.
    pub(crate) fn give_up(&mut self) {
        // The orders stay in the state, and operators may still wait for their answers.
        let orders = core::mem::take(&mut self.orders);
        *self = Self { is_inherited: true, new_workers: self.new_workers, orders, ..Self::default() };
    }

    /// The request of a client's step, if it makes one.
    pub(crate) fn request(&mut self, client: u8, step: MigrationStep, luck: u32) -> Option<Request> {
        match step {
            MigrationStep::Work { name, ttl_ms } => {
                let registration = pb::RegisterWorkerRequest {
                    name: operator::worker(name.into()),
                    address: format!("c{client}:1"),
                    incarnation: u64::from(luck) << 8 | u64::from(client) | 1 << 40,
                    ttl_ms,
                    relay_ttl_ms: ttl_ms + 1_000,
                };
                let process = self.processes.entry(client).or_insert_with(|| {
                    self.luck ^= u64::from(luck);
                    let takes_orders = name < self.new_workers;
                    let program = if takes_orders { Worker::start } else { Worker::new };
                    Process {
                        worker: program(registration, self.now),
                        units: BTreeMap::new(),
                        outbox: None,
                        carried: None,
                        leaves: false,
                        takes_orders,
                        oracle: WorkerOracle::default(),
                    }
                });
                let (number, ask) = process.outbox.take()?;
                process.carried = Some(number);
                Some(ask)
            }
            MigrationStep::Crash => self.processes.remove(&client).and(None),
            MigrationStep::Leave => self.processes.get_mut(&client).and_then(|it| {
                it.leaves = true;
                None
            }),
            step => operator::request(step, luck).map(Request::V1),
        }
    }

    /// A client got an answer.
    pub(crate) fn answered(&mut self, ledger: &mut Ledger, client: u8, answer: &Answer) {
        self.advance(ledger);
        let Some(process) = self.processes.get_mut(&client) else { return };
        let Some(number) = process.carried.take() else { return };
        let Some(body) = &answer.reply.body else { return };

        let tail = if process.takes_orders { answer.tail.as_ref() } else { None };
        process.oracle.answered(number, body, tail.map_or(&[], |tail| &tail.orders));
        let input = if process.takes_orders {
            MigrationWorkerInput::Answer(number, Some(Box::new(answer.clone().into_reply())))
        } else {
            WorkerInput::Answer(number, Some(Box::new(body.clone()))).into()
        };
        self.step(ledger, client, input);
    }

    /// Lets everything happen that is due by now, in the order of time.
    pub(crate) fn advance(&mut self, ledger: &mut Ledger) {
        while let Some(((at, unit), client)) =
            self.processes.iter().filter_map(|(client, it)| Some((it.next()?, *client))).min()
            && at.0 <= ledger.time
            && ledger.violation.is_none()
        {
            self.now = self.now.max(at);
            let input = match unit {
                Some(unit) => self.work(ledger, client, unit),
                None if self.processes.get_mut(&client).is_some_and(|it| core::mem::take(&mut it.leaves)) => {
                    Some(WorkerInput::Leave.into())
                }
                None => Some(WorkerInput::Deadline.into()),
            };
            input.into_iter().for_each(|input| self.step(ledger, client, input));
        }
        self.now = Time(ledger.time);
    }

    fn draw(&mut self, most: u64) -> u64 {
        self.luck = again(self.luck, 1);
        within(self.luck, 0, most)
    }

    /// A unit writes a line, and may end.
    fn work(&mut self, ledger: &mut Ledger, client: u8, id: UnitId) -> Option<MigrationWorkerInput> {
        let now = self.now;
        let fate = self.draw(59);
        let process = self.processes.get_mut(&client)?;
        let leased_until = process.oracle.leased_until;
        let unit = process.units.get_mut(&id)?;
        ledger.check(Invariant::WorkerFenced, now.0 <= leased_until.0 + WORKER_STOP_MS * MILLISECOND, || {
            format!(
                "client {client} runs {:?} at {now:?}, and its lease has ended at {leased_until:?}",
                unit.work
            )
        });
        if unit.is_rejected() {
            return self.meet_rejection(ledger, client, id);
        }

        if let Some(lines) = unit.target().map(|target| self.targets.entry(target).or_default()) {
            ledger.check(Invariant::TargetWhole, lines.len() == unit.line, || {
                format!("{:?} writes line {} to a target that has {lines:?}", unit.work, unit.line)
            });
            lines.push(unit.line);
        }
        unit.line += 1;
        unit.at = Time(now.0 + WRITE_MS * MILLISECOND);
        unit.load = unit.load.saturating_sub(1);
        if unit.load == 0 {
            self.loaded.extend(unit.work.subtask.iter().map(|it| (it.source.clone(), it.serial)));
        }

        let end = match fate {
            _ if unit.ends.is_some_and(|end| end <= now) => UnitEnd::Stopped,
            _ if unit.load == 0
                && unit.work.subtask.as_ref().is_some_and(|it| it.mode() == pb::TaskMode::Full) =>
            {
                UnitEnd::Finished
            }
            0 | 1 => UnitEnd::Interrupted("the source is away".to_owned()),
            2 => UnitEnd::Failed("the target is gone".to_owned()),
            _ => return Some(unit.progress(id)),
        };

        // A unit with a database fences that before it ends.
        if unit.has_reported && unit.work.subtask.as_ref().is_some_and(|it| it.target.is_empty()) {
            let mut last = unit.progress(id);
            if let MigrationWorkerInput::Progress { measured, .. } = &mut last {
                measured.is_fenced = true;
                self.step(ledger, client, last);
            }
        }

        let process = self.processes.get_mut(&client)?;
        let unit = process.units.remove(&id)?;
        process.oracle.ended(now, &unit, &end);
        Some(WorkerInput::Ended(id, end).into())
    }

    /// A unit comes to a line that its database rejects. It leaves the line out if its order says so, and fails otherwise.
    fn meet_rejection(
        &mut self,
        ledger: &mut Ledger,
        client: u8,
        id: UnitId,
    ) -> Option<MigrationWorkerInput> {
        let process = self.processes.get_mut(&client)?;
        let unit = process.units.get_mut(&id)?;
        let subtask = unit.work.subtask.clone()?;
        let is_over = unit.ends.is_some_and(|end| end <= self.now);
        unit.at = Time(self.now.0 + WRITE_MS * MILLISECOND);

        // An order names the last position that the unit has reported before it failed.
        if !unit.has_reported && !is_over {
            return Some(unit.progress(id));
        }
        if let Some(order) = unit.order.take_if(|order| !is_over && order.at == unit.line.to_string()) {
            self.orders.obeyed(ledger, &subtask, unit.line, &order);

            let next = if order.to.is_empty() {
                unit.line + 1
            } else {
                order.to.parse().expect("operators name lines")
            };
            self.targets.entry(unit.target()?).or_default().extend(unit.line..next);
            unit.line = next;
            return Some(unit.progress(id));
        }

        let unit = process.units.remove(&id)?;
        let error = format!("the database rejects line {}", unit.line);
        let end = if is_over { UnitEnd::Stopped } else { UnitEnd::Failed(error.clone()) };
        process.oracle.ended(self.now, &unit, &end);
        if is_over || !process.takes_orders {
            return Some(WorkerInput::Ended(id, end).into());
        }

        self.orders.failed(&subtask, unit.line);
        Some(MigrationWorkerInput::FailedAtTransaction(id, error))
    }

    fn step(&mut self, ledger: &mut Ledger, client: u8, input: MigrationWorkerInput) {
        let Some(mut process) = self.processes.remove(&client) else { return };
        process.oracle.is_leaving |= matches!(input, MigrationWorkerInput::Released(WorkerInput::Leave));
        process.worker.process(self.now, input);

        while let Some(output) = process.worker.next_output() {
            match output {
                MigrationWorkerOutput::Released(WorkerOutput::Ask(number, ask)) => {
                    process.asks(ledger, (number, self.now), Request::V1(*ask));
                }
                MigrationWorkerOutput::Ask(number, request) => {
                    process.asks(ledger, (number, self.now), Request::V2(*request));
                }
                MigrationWorkerOutput::Released(WorkerOutput::Start(id, work)) => {
                    let unit = self.start(ledger, &process, *work, None);
                    process.units.insert(id, unit);
                }
                MigrationWorkerOutput::Start { unit: id, work, order, .. } => {
                    let unit = self.start(ledger, &process, *work, Some(*order));
                    process.units.insert(id, unit);
                }
                MigrationWorkerOutput::Released(WorkerOutput::Stop(id)) => {
                    let ends = Time(
                        self.now.0 + STOP_MS[self.draw(STOP_MS.len() as u64 - 1) as usize] * MILLISECOND,
                    );
                    process.units.entry(id).and_modify(|unit| unit.ends = Some(ends));
                }
                MigrationWorkerOutput::Released(WorkerOutput::Abort(_) | WorkerOutput::Done(_)) => return,
                other => unreachable!("the simulator does not carry out {other:?}"),
            }
        }
        process.oracle.check(ledger, self.now, &process.units);
        self.processes.insert(client, process);
    }

    /// A subtask goes on where its target ends.
    fn start(&mut self, ledger: &mut Ledger, own: &Process, work: Work, order: Option<v2::Order>) -> Unit {
        own.oracle.starts(ledger, self.now, &work);
        if let Some(subtask) = &work.subtask {
            let is_loaded = self.loaded.contains(&(subtask.source.clone(), subtask.serial));
            let skips_load =
                subtask.mode() != pb::TaskMode::Incremental && !subtask.is_loading() && !is_loaded;
            ledger.check(Invariant::TargetWhole, !skips_load || self.is_inherited, || {
                format!("{work:?} begins without its load")
            });

            let is_file = matches!(work.source.upstream(), Some(pb::source_config::Upstream::File(_)));
            let of_source = if is_file { String::new() } else { operator::password(&subtask.source) };
            let has_its_password =
                work.target_password == operator::password(&subtask.config) && work.password == of_source;
            ledger
                .check(Invariant::WorkerObeys, has_its_password, || format!("{work:?} has another password"));
        }

        let load = work.subtask.as_ref().filter(|it| it.is_loading()).map_or(0, |_| 1 + self.draw(12));
        let mut unit = Unit { work, line: 0, at: self.now, ends: None, load, order, has_reported: false };
        let Some(target) = unit.target() else { return unit };
        let others = self.processes.values().flat_map(|it| it.units.values());
        let rival = others.filter(|it| it.target().is_some_and(|(source, _)| source == target.0));
        let rival = rival.chain(own.units.values().filter(|it| it.target().as_ref() == Some(&target))).next();
        let epoch = self.epochs.entry(target.0.clone()).or_default();
        ledger.check(Invariant::OneWriter, rival.is_none() && *epoch <= unit.work.epoch, || {
            format!("{:?} begins after epoch {epoch}, and beside {rival:?}", unit.work)
        });
        *epoch = unit.work.epoch;
        unit.line = self.targets.get(&target).map_or(0, Vec::len);
        unit
    }
}
