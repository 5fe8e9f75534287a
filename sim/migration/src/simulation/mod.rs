//! One seed: the source is written to while workers run the subtask, and are killed, frozen and replaced.

mod operator;

use crate::{
    database::{KeyKind, Table, foreign_table, prepared_tables},
    oracle::{self, Oracle},
    servers::{Models, Told},
    source::{Source, chance, pick},
    target::{Connection, Request, Target},
    world::{Shared, World},
};
use quorate_base::random::Rng;
use quorate_migration::{
    error::{CAN_BE_SKIPPED, Error, Outcome},
    name::TableName,
    options::Options,
    rules::Rules,
    subtask::{Mode, Subtask},
    task::{Instance, Route, Selection, Task},
};
use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::Mutex,
    task::{Context, Poll, Waker},
};

/// The steps with faults.
const STEPS: u64 = 5_000;
/// The steps after those, within which the target must have all.
const SETTLING_STEPS: u64 = 60_000;

/// How often each rare thing has happened.
pub type Marks = BTreeMap<&'static str, u64>;

struct Run {
    epoch: u64,
    future: Pin<Box<dyn Future<Output = (Outcome, Told)>>>,
    /// The step until which its worker is frozen.
    wakes_at: u64,
}

/// One in how many steps something happens.
struct Odds {
    write: u64,
    /// Of the writes.
    statement: u64,
    kill: u64,
    freeze: u64,
    break_target: u64,
}

struct Simulation {
    world: Shared,
    rng: Rng,
    odds: Odds,
    /// As the next run gets it.
    subtask: Subtask,
    /// The runs of the newest epoch, and of workers that have not noticed yet that they have lost theirs.
    runs: Vec<Run>,
    oracle: Oracle,
    step: u64,
    /// No further run begins.
    is_finished: bool,
    /// The task has paused at a table that it cannot copy, as it must.
    is_refused: bool,
}

/// Runs one seed.
///
/// # Errors
/// The rule that is broken.
pub fn simulate(seed: u64) -> Result<Marks, String> {
    let mut simulation = Simulation::new(seed);
    while simulation.step < STEPS {
        simulation.inject_faults();
        simulation.compare()?;
        simulation.advance()?;
    }

    simulation.world.lock().target.halt = None;
    let is_stopped = chance(&mut simulation.rng, 5) && simulation.stop()?;

    simulation.world.lock().has_faults = false;
    while !is_stopped && !simulation.is_refused && !simulation.has_all() {
        simulation.advance()?;
        if simulation.step > STEPS + SETTLING_STEPS {
            let checkpoint = oracle::checkpoint(&simulation.world.lock().target.stored);
            return Err(format!("MG6: the task has stopped at {checkpoint:?}"));
        }
    }
    Ok(std::mem::take(&mut simulation.world.lock().marks))
}

fn rules(instance: &Instance) -> Rules {
    let mut options = Options::default();
    options.online_ddl = true;
    Rules::new(&Task::default(), instance)
        .and_then(|rules| rules.with_options(&options))
        .expect("the rules are right")
}

/// A target with tables of its user's.
fn target(rng: &mut Rng) -> Target {
    let mut target = Target::default();
    let database = &mut target.stored.database;

    for name in prepared_tables().into_iter().filter(|_| chance(rng, 3)).chain([foreign_table()]) {
        database.schemas.insert(name.schema.clone());
        database.tables.insert(name, Table { is_reordered: true, ..Table::new(KeyKind::Id, None) });
    }
    target
}

fn subtask(rng: &mut Rng) -> Subtask {
    let route = |from: (&str, &str), to: (&str, &str)| Route {
        from: TableName::new(from.0, from.1),
        to: TableName::new(to.0, to.1),
    };
    let instance = Instance {
        selection: Selection { ignore_schemas: vec!["ignored".to_owned()], ..Selection::default() },
        routes: vec![route(("shard", "t*"), ("merged", "t")), route(("app", ""), ("renamed", ""))],
        lanes: rng.range(1, 4) as u32,
        batch: rng.range(1, 8) as u32,
        ..Instance::default()
    };

    Subtask {
        epoch: 1,
        has_begun: false,
        mode: if chance(rng, 8) { Mode::Full } else { Mode::All },
        rules: rules(&instance),
        instance,
        allows_rows_in_target: false,
        order: None,
    }
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed, 0);
        let target = target(&mut rng);

        let world = World {
            rng: Rng::new(seed, 1),
            source: Source::new(&mut rng),
            target,
            has_faults: true,
            resumed: 0,
            awaits_resume: false,
            chunk_rows: rng.range(1, 8),
            marks: Marks::new(),
        };
        let odds = Odds {
            write: rng.range(15, 90),
            statement: rng.range(2, 12),
            kill: rng.range(200, 2_000),
            freeze: rng.range(150, 1_500),
            break_target: rng.range(500, 5_000),
        };

        Self {
            world: Shared::new(world),
            subtask: subtask(&mut rng),
            rng,
            odds,
            runs: Vec::new(),
            oracle: Oracle::default(),
            step: 0,
            is_finished: false,
            is_refused: false,
        }
    }

    fn has_all(&self) -> bool {
        let world = self.world.lock();
        let checkpoint =
            oracle::checkpoint(&world.target.stored).filter(|it| !it.is_loading && it.pending.is_none());
        let count = checkpoint.and_then(|it| it.position).as_ref().map(Source::count);
        count.is_some() && (self.is_finished || count == Some(world.source.log.len()))
    }

    fn inject_faults(&mut self) {
        let Self { rng, odds, runs, subtask, step, world, .. } = self;

        // A rename is over so soon that hardly any kill would meet it.
        let renames = |it: &Connection| matches!(&it.running, Some(Request::Execute(text)) if text.starts_with("RENAME"));
        let is_renaming = world.lock().target.connections.values().any(|it| !it.is_closing && renames(it));
        if chance(rng, if is_renaming { 6 } else { odds.kill }) {
            runs.retain(|run| run.epoch != subtask.epoch);
            // Either the same worker starts again, or the masters bind the source to another.
            subtask.epoch += rng.range(0, 1);
        }
        if chance(rng, odds.freeze) {
            runs.iter_mut()
                .filter(|run| run.epoch == subtask.epoch)
                .for_each(|run| run.wakes_at = *step + rng.range(1, 1_500));
            subtask.epoch += 1;
        }

        let World { source, target, .. } = &mut *self.world.lock();
        if chance(rng, odds.write) {
            source.write(rng, odds.statement);
        }
        if *step == STEPS * 3 / 4 && chance(rng, 12) {
            let child = Table::new(KeyKind::Id, Some(TableName::new("ignored", "t")));
            source.define(child.definition(&TableName::new("shop", "stray")));
        }
        if source.has_gtids && chance(rng, 2_000) {
            source.server += 1;
        }
        if chance(rng, odds.break_target) {
            target.rejects = pick(rng, ["renamed", "parent", "extra"]).map(String::from);
        }
    }

    /// Lets the target and each worker take a step.
    fn advance(&mut self) -> Result<(), String> {
        self.step += 1;
        self.advance_target()?;

        if !self.is_finished && self.runs.iter().all(|run| run.epoch != self.subtask.epoch) {
            let subtask = self.next_subtask();
            let models = self.models(&subtask);
            let future = Box::pin(async move {
                let outcome = quorate_migration::run(&models, &subtask).await;
                (outcome, models.told.into_inner().expect("one thread has it"))
            });
            self.runs.push(Run { epoch: self.subtask.epoch, future, wakes_at: 0 });
        }

        let mut ended = Vec::new();
        let mut context = Context::from_waker(Waker::noop());
        self.runs.retain_mut(|run| {
            let poll = if run.wakes_at <= self.step {
                run.future.as_mut().poll(&mut context)
            } else {
                Poll::Pending
            };
            poll.map(|result| ended.push((run.epoch, result))).is_pending()
        });

        for (epoch, (result, told)) in ended {
            self.check_told(epoch, &result, &told)?;
            self.ended(epoch, result)?;
        }
        Ok(())
    }

    fn models(&self, subtask: &Subtask) -> Models {
        let resumed = self.world.lock().resumed;
        Models { resumed, world: self.world.clone(), rules: subtask.rules.clone(), told: Mutex::default() }
    }

    /// The subtask of the next run. Now and then, an operator has let a task that has begun take all tables, and then undoes that.
    fn next_subtask(&mut self) -> Subtask {
        let mut subtask = self.subtask.clone();
        let world = self.world.lock();
        let has_position = oracle::checkpoint(&world.target.stored).is_some_and(|it| it.position.is_some());

        if world.has_faults && has_position && chance(&mut self.rng, 10) {
            subtask.instance.selection = Selection::default();
            subtask.rules = rules(&subtask.instance);
        }
        subtask
    }

    fn advance_target(&mut self) -> Result<(), String> {
        let World { source, target, .. } = &mut *self.world.lock();

        // What a client that is gone has left running may take long.
        let running = target.connections.iter().filter(|(_, connection)| connection.running.is_some());
        let due = running.filter(|(_, it)| chance(&mut self.rng, if it.is_closing { 40 } else { 3 }));
        for id in Vec::from_iter(due.map(|(id, _)| *id)) {
            if target.finish(id) {
                self.oracle.check(source, &target.stored)?;
                self.subtask.has_begun = true;
            } else {
                target.executed_at =
                    oracle::checkpoint(&target.stored).and_then(|it| it.position).as_ref().map(Source::count);
            }
        }
        target.close_idle();
        Ok(())
    }

    /// Checks that the next run would obey an order that an operator gives by what a run has told.
    fn check_told(&self, epoch: u64, result: &Outcome, told: &Told) -> Result<(), String> {
        let stored = oracle::checkpoint(&self.world.lock().target.stored).and_then(|it| it.position);
        let reported = told.position.as_ref().map(Source::count);
        let saved = stored.as_ref().map(Source::count);

        // The checkpoint may be ahead: the answer to a commit can be lost, and a later run may have written.
        let is_exact = told.is_at_transaction && epoch == self.subtask.epoch;
        if reported > saved || (is_exact && reported != saved) {
            return Err(format!(
                "MG7: the checkpoint is at {stored:?}, and the run has ended at {:?}",
                told.position
            ));
        }

        let is_rejected = matches!(result, Err(Error::Permanent(why)) if why.ends_with(CAN_BE_SKIPPED));
        if told.is_at_transaction != is_rejected {
            return Err(format!(
                "MG7: only one of a run and its error says that it can be skipped: {result:?}"
            ));
        }
        Ok(())
    }

    fn ended(&mut self, epoch: u64, result: Outcome) -> Result<(), String> {
        let is_outdated = epoch != self.subtask.epoch;
        let is_fenced = result.as_ref().is_err_and(|error| error.text().contains("claimed"));
        self.world.lock().mark("an outdated worker is fenced", is_outdated && is_fenced);

        match result {
            _ if is_outdated => Ok(()),
            Ok(()) if self.subtask.mode == Mode::Full => {
                self.is_finished = true;
                Ok(())
            }
            Err(error) if error.is_transient() => Ok(()),
            Err(Error::Permanent(why)) => self.paused(&why),
            other => Err(format!("MG6: a run has ended with {other:?}")),
        }
    }
}
