//! What an operator does: mends what has paused the task, compares its tables, and stops it.

use super::{SETTLING_STEPS, Simulation};
use crate::{
    database::prepared_tables,
    oracle,
    servers::Models,
    source::{Source, chance, online_table},
};
use quorate_migration::{
    cut_over, fence,
    servers::{Halt, Servers as _},
    statement::{Dialect, Statement},
    task::Order,
};
use std::{
    pin::pin,
    task::{Context, Waker},
};

/// For how many steps the target is watched after a stop. Each frozen worker wakes within them.
const STEPS_AFTER_STOP: u64 = 1_600;

/// The pauses at a transaction that an operator can mend, by a part of their errors.
const MENDABLE: [&str; 4] =
    ["is broken", "only the rows show", "`users_own` that is not from this task", "not seen the beginning"];

impl Simulation {
    /// Takes the next step of a comparison, now and then.
    pub(super) fn compare(&mut self) -> Result<(), String> {
        let mut world = self.world.lock();
        let is_due = chance(&mut self.rng, if world.target.halt.is_none() { 1_000 } else { 60 });
        if !is_due {
            return Ok(());
        }

        let checkpoint = oracle::checkpoint(&world.target.stored).filter(|it| !it.is_loading);
        let Some(reached) = checkpoint.and_then(|it| it.position) else { return Ok(()) };
        world.target.halt = match &world.target.halt {
            None => Some(Halt::Now),
            Some(Halt::Now) => Some(Halt::At(world.source.position(world.source.log.len(), false))),
            Some(Halt::At(halt)) if Source::count(&reached) > Source::count(halt) => {
                return Err(format!("MG9: the sync was to halt at {halt}, and is at {reached}"));
            }
            Some(_) => None,
        };
        Ok(())
    }

    /// Stops the task or cuts it over, while the source is written to. Returns `false` if it has not begun.
    pub(super) fn stop(&mut self) -> Result<bool, String> {
        if !self.subtask.has_begun {
            return Ok(false);
        }

        // No worker hears of a cut-over, and the newest keeps trying.
        let is_for_good = chance(&mut self.rng, 2);
        let epoch = self.subtask.epoch;
        if !is_for_good {
            self.runs.retain(|run| run.epoch != epoch);
            self.is_finished = true;
        }

        let models = self.models(&self.subtask);
        let try_once = async || {
            let session = models.session().await?;
            if is_for_good {
                cut_over::<Models>(session).await
            } else {
                fence::<Models>(session, epoch).await
            }
        };
        let mut fenced = pin!(async { while try_once().await.is_err() {} });
        while fenced.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            self.advance()?;
            if self.step > SETTLING_STEPS {
                return Err("MG6: the target cannot be fenced".to_owned());
            }
        }

        let before = self.world.lock().target.stored.database.tables.clone();
        for _ in 0..STEPS_AFTER_STOP {
            self.inject_faults();
            self.advance()?;
        }
        let is_same = self.world.lock().target.stored.database.tables == before;
        if is_same {
            Ok(true)
        } else {
            Err("MG10: the target is written to after its task was stopped".to_owned())
        }
    }

    /// Looks at the cause of a pause.
    pub(super) fn paused(&mut self, why: &str) -> Result<(), String> {
        if MENDABLE.iter().any(|cause| why.contains(cause)) {
            return self.mend(why);
        }

        let mut world = self.world.lock();
        let misfit =
            prepared_tables().into_iter().find(|name| why.contains(&format!("{name} lists other values")));
        let mark = if let Some(name) = misfit {
            world.target.stored.database.table(&name)?.is_reordered = false;
            "an operator alters a table that does not fit"
        } else if why.contains("`stray` cannot be copied") {
            self.is_refused = true;
            "a table whose parent is left out is refused"
        } else if why.contains("now takes `ignored`") {
            "a table that was not loaded is refused"
        } else if why.contains("with the warning 1265") || why.contains("warnings are lost") {
            world.target.has_untold_warning = false;
            // The worker may be restarted before an operator looks.
            world.awaits_resume = chance(&mut self.rng, 2);
            world.resumed += u64::from(!world.awaits_resume);
            "a warning pauses the task"
        } else if why.contains("was cut over") || why.contains(&format!("in epoch {}", u64::MAX)) {
            "a run meets a target that was cut over"
        } else {
            return Err(format!("MG6: a run has ended with: {why}"));
        };
        world.mark(mark, true);
        Ok(())
    }

    /// Does what an operator does about a pause at a transaction, and resumes.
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
        } else if why.contains("not seen the beginning") {
            let table = online_table();
            let [before, after] =
                [count, count + 1].map(|count| world.source.states[count].tables[&table].columns);
            order.replace = (before..after).map(|_| format!("ALTER TABLE {table} ADD")).collect();
            world.mark("an operator replaces an online change", true);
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
