//! One seed: the source is written to while workers run the subtask, and are killed, frozen and replaced.

use crate::{
    database::foreign_table,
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
    rules::Rules,
    statement::{Dialect, Statement},
    subtask::{Mode, Subtask},
    task::{Instance, Order, Route, Selection, Task},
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

/// The pauses that an operator can mend, by a part of their errors.
const MENDABLE: [&str; 3] = ["is broken", "only the rows show", "`users_own` that is not from this task"];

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
    is_finished: bool,
}

/// Runs one seed.
///
/// # Errors
/// The rule that is broken.
pub fn simulate(seed: u64) -> Result<Marks, String> {
    let mut simulation = Simulation::new(seed);
    while simulation.step < STEPS {
        simulation.inject_faults();
        simulation.advance()?;
    }

    simulation.world.lock().has_faults = false;
    while !simulation.has_all() {
        simulation.advance()?;
        if simulation.step > STEPS + SETTLING_STEPS {
            let checkpoint = oracle::checkpoint(&simulation.world.lock().target.stored);
            return Err(format!("MG6: the task has stopped at {checkpoint:?}"));
        }
    }
    Ok(std::mem::take(&mut simulation.world.lock().marks))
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
        rules: Rules::new(&Task::default(), &instance).expect("the rules are right"),
        instance,
        allows_rows_in_target: false,
        order: None,
    }
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed, 0);
        let mut target = Target::default();
        for text in ["CREATE DATABASE `extra`".to_owned(), format!("CREATE TABLE {} Id 1", foreign_table())] {
            target.stored.database.execute(&text).expect("the target is empty");
        }

        let world = World {
            rng: Rng::new(seed, 1),
            source: Source::new(&mut rng),
            target,
            has_faults: true,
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
            let models =
                Models { world: self.world.clone(), rules: subtask.rules.clone(), told: Mutex::default() };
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

    /// The subtask of the next run. Now and then, an operator has let a task that has begun take all tables, and then undoes that.
    fn next_subtask(&mut self) -> Subtask {
        let mut subtask = self.subtask.clone();
        let world = self.world.lock();
        let has_position = oracle::checkpoint(&world.target.stored).is_some_and(|it| it.position.is_some());

        if world.has_faults && has_position && chance(&mut self.rng, 10) {
            subtask.instance.selection = Selection::default();
            subtask.rules = Rules::new(&Task::default(), &subtask.instance).expect("the rules are right");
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
            Err(Error::Permanent(why)) if why.contains("now takes `ignored`") => {
                self.world.lock().mark("a table that was not loaded is refused", true);
                Ok(())
            }
            Err(Error::Permanent(why)) if MENDABLE.iter().any(|cause| why.contains(cause)) => self.mend(&why),
            other => Err(format!("MG6: a run has ended with {other:?}")),
        }
    }

    /// Does what an operator does about a pause, and resumes.
    fn mend(&mut self, why: &str) -> Result<(), String> {
        let mut world = self.world.lock();
        let position =
            oracle::checkpoint(&world.target.stored).and_then(|it| it.position).expect("the task has begun");
        if !why.contains(&format!("the transaction at {position} ")) {
            return Err(format!("MG7: the checkpoint is at {position}, and the error says: {why}"));
        }

        let count = Source::count(&position);
        let Some(text) = world.source.log[count].statement.clone() else {
            world.mark("a change of rows is rejected", true);
            world.target.rejects = None;
            return Ok(());
        };
        let statement = Statement::parse(&text, "", Dialect::default());
        let routed =
            statement.rewritten(|name| self.subtask.rules.route(name)).expect("each table has one route");
        let mut order = Order { id: self.step, at: position.to_string(), to: None, replace: vec![routed] };

        if why.contains("is broken") {
            world.target.rejects = None;
            let replaces = text.starts_with("ALTER") && chance(&mut self.rng, 2);
            world.mark("an operator replaces a statement", replaces);
            if !replaces {
                return Ok(());
            }
        } else if why.contains("not from this task") {
            order.replace.clear();
            world.mark("an operator skips the drop of the user's table", true);
        } else {
            // A real operator looks at the rows.
            if world.target.executed_at == Some(count) {
                order.replace.clear();
            }
            world.mark("an operator decides about a swap", true);
        }
        self.subtask.order = Some(order);
        Ok(())
    }
}
