//! Workers of a data migration, and the targets that they write: those are the truth.
//!
//! Each process is the real [`Worker`] with simulated units. These ask for no lease and meet no fence at their target, so only the
//! protocol keeps two of them apart. A process has its own timers, which are caught up before each event of a client; its client
//! only carries its requests.

mod obedience;
mod operator;

use crate::{
    draw::{again, within},
    oracle::{Ledger, Rule},
    plan::MigrationStep,
    time::MILLISECOND,
};
use obedience::Obedience;
use quorate_core::{
    agent::worker::{UnitEnd, UnitId, Work, Worker, WorkerInput, WorkerOutput},
    limits::WORKER_STOP_MS,
    types::Time,
};
use quorate_proto::v1::{self as pb, client_reply::Body, client_request::Body as Ask};
use std::collections::{BTreeMap, BTreeSet};

const WRITE_MS: u64 = 150;
/// Some units are slower to stop than their worker can wait.
const STOP_MS: [u64; 8] = [0, 5, 50, 200, 450, 450, 900, 6_000];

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
}

impl Unit {
    fn target(&self) -> Option<(String, String)> {
        self.work.subtask.as_ref().map(|it| (it.source.clone(), it.target.clone()))
    }
}

#[derive(Clone, Debug)]
struct Process {
    worker: Worker,
    units: BTreeMap<UnitId, Unit>,
    /// The request that its client has not taken yet, and the number of the one that it has.
    outbox: Option<(u64, Ask)>,
    carried: Option<u64>,
    leaves: bool,
    obedience: Obedience,
}

impl Process {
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
}

impl Migration {
    /// All processes are stopped, because their cluster is given up.
    pub(crate) fn give_up(&mut self) {
        *self = Self { is_inherited: true, ..Self::default() };
    }

    /// The request of a client's step, if it makes one.
    pub(crate) fn request(&mut self, client: u8, step: MigrationStep, luck: u32) -> Option<Ask> {
        match step {
            MigrationStep::Work { name, ttl_ms } => {
                let registration = pb::RegisterWorkerRequest {
                    name: operator::worker(name.into()),
                    address: String::new(),
                    incarnation: u64::from(luck) << 8 | u64::from(client) | 1 << 40,
                    ttl_ms,
                    relay_ttl_ms: ttl_ms + 1_000,
                };
                let process = self.processes.entry(client).or_insert_with(|| {
                    self.luck ^= u64::from(luck);
                    let (worker, obedience) = (Worker::new(registration, self.now), Obedience::default());
                    Process {
                        worker,
                        units: BTreeMap::new(),
                        outbox: None,
                        carried: None,
                        leaves: false,
                        obedience,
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
            step => operator::request(step, luck),
        }
    }

    /// A client got an answer.
    pub(crate) fn answered(&mut self, ledger: &mut Ledger, client: u8, answer: &Body) {
        self.advance(ledger);
        let Some(process) = self.processes.get_mut(&client) else { return };
        let Some(number) = process.carried.take() else { return };
        process.obedience.answered(number, answer);
        self.step(ledger, client, WorkerInput::Answer(number, Some(Box::new(answer.clone()))));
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
                    Some(WorkerInput::Leave)
                }
                None => Some(WorkerInput::Deadline),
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
    fn work(&mut self, ledger: &mut Ledger, client: u8, id: UnitId) -> Option<WorkerInput> {
        let (now, fate) = (self.now, self.draw(59));
        let process = self.processes.get_mut(&client)?;
        let (leased_until, unit) = (process.obedience.leased_until, process.units.get_mut(&id)?);
        ledger.hold(Rule::WorkerFenced, now.0 <= leased_until.0 + WORKER_STOP_MS * MILLISECOND, || {
            format!(
                "client {client} runs {:?} at {now:?}, and its lease has ended at {leased_until:?}",
                unit.work
            )
        });
        if let Some(lines) = unit.target().map(|target| self.targets.entry(target).or_default()) {
            ledger.hold(Rule::TargetWhole, lines.len() == unit.line, || {
                format!("{:?} writes line {} to a target that has {lines:?}", unit.work, unit.line)
            });
            lines.push(unit.line);
        }
        (unit.line, unit.at, unit.load) =
            (unit.line + 1, Time(now.0 + WRITE_MS * MILLISECOND), unit.load.saturating_sub(1));
        self.loaded.extend(
            unit.work.subtask.iter().filter(|_| unit.load == 0).map(|it| (it.source.clone(), it.serial)),
        );

        let end = match fate {
            _ if unit.ends.is_some_and(|end| end <= now) => UnitEnd::Stopped,
            _ if unit.load == 0
                && unit.work.subtask.as_ref().is_some_and(|it| it.mode() == pb::TaskMode::Full) =>
            {
                UnitEnd::Finished
            }
            0 | 1 => UnitEnd::Interrupted("the source is away".to_owned()),
            2 => UnitEnd::Failed("the target is gone".to_owned()),
            _ => {
                return Some(WorkerInput::Progress {
                    unit: id,
                    position: unit.line.to_string(),
                    loaded: unit.load == 0,
                });
            }
        };
        let unit = process.units.remove(&id)?;
        process.obedience.ended(now, &unit, &end);
        Some(WorkerInput::Ended(id, end))
    }

    fn step(&mut self, ledger: &mut Ledger, client: u8, input: WorkerInput) {
        let Some(mut process) = self.processes.remove(&client) else { return };
        process.obedience.is_leaving |= matches!(input, WorkerInput::Leave);
        process.worker.step(self.now, input);
        while let Some(output) = process.worker.poll_output() {
            match output {
                WorkerOutput::Ask(number, ask) => {
                    let gives_up = match &*ask {
                        Ask::WorkerHeartbeat(beat) => beat.released != 0,
                        other => matches!(other, Ask::LeaveWorker(_)),
                    };
                    let writer = process.units.values().find(|it| gives_up && it.target().is_some());
                    ledger.hold(Rule::OneWriter, writer.is_none(), || {
                        format!("{ask:?} is sent while {writer:?} runs")
                    });
                    process.obedience.asked = (number, self.now);
                    process.outbox = Some((number, *ask));
                }
                WorkerOutput::Start(id, work) => {
                    process.obedience.starts(ledger, self.now, &work);
                    let unit = self.start(ledger, &process, *work);
                    process.units.insert(id, unit);
                }
                WorkerOutput::Stop(id) => {
                    let ends = Time(
                        self.now.0 + STOP_MS[self.draw(STOP_MS.len() as u64 - 1) as usize] * MILLISECOND,
                    );
                    process.units.entry(id).and_modify(|unit| unit.ends = Some(ends));
                }
                WorkerOutput::Abort(_) | WorkerOutput::Done(_) => return,
            }
        }
        process.obedience.check(ledger, self.now, &process.units);
        self.processes.insert(client, process);
    }

    /// A subtask goes on where its target ends.
    fn start(&mut self, ledger: &mut Ledger, own: &Process, work: Work) -> Unit {
        if let Some(subtask) = &work.subtask {
            let is_loaded = self.loaded.contains(&(subtask.source.clone(), subtask.serial));
            let skips_load =
                subtask.mode() != pb::TaskMode::Incremental && !subtask.is_loading() && !is_loaded;
            ledger.hold(Rule::TargetWhole, !skips_load || self.is_inherited, || {
                format!("{work:?} begins without its load")
            });

            let has_its_password =
                work.target_password == operator::password(&subtask.config) && work.password.is_empty();
            ledger.hold(Rule::WorkerObeys, has_its_password, || format!("{work:?} has another password"));
        }

        let load = work.subtask.as_ref().filter(|it| it.is_loading()).map_or(0, |_| 1 + self.draw(12));
        let mut unit = Unit { work, line: 0, at: self.now, ends: None, load };
        let Some(target) = unit.target() else { return unit };
        let others = self.processes.values().flat_map(|it| it.units.values());
        let rival = others.filter(|it| it.target().is_some_and(|(source, _)| source == target.0));
        let rival = rival.chain(own.units.values().filter(|it| it.target().as_ref() == Some(&target))).next();
        let epoch = self.epochs.entry(target.0.clone()).or_default();
        ledger.hold(Rule::OneWriter, rival.is_none() && *epoch <= unit.work.epoch, || {
            format!("{:?} begins after epoch {epoch}, and beside {rival:?}", unit.work)
        });
        (*epoch, unit.line) = (unit.work.epoch, self.targets.get(&target).map_or(0, Vec::len));
        unit
    }
}
