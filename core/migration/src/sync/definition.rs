//! Applies a transaction that has a statement, or that an operator has given an order about.
//!
//! A statement that defines data commits by itself. So the checkpoint first notes how its tables are defined. A run that finds
//! such a note, and other definitions, knows that the statement was run.

use super::{
    Applier, Extras,
    steps::{Condition, Step, Tables},
    translation::{Origin, Translation},
};
use crate::{
    case,
    error::{Error, Outcome, excerpt},
    fit::shape_of,
    name::TableName,
    record::{Checkpoint, Pending, TableState},
    servers::{Definition, Report, Servers, Session, Transaction},
    statement::{Effect, Statement},
    warned,
    writer::TableEdits,
};
use core::hash::Hasher as _;
use siphasher::sip::SipHasher13;
use std::collections::BTreeSet;

/// What the target does for a transaction.
#[derive(Default)]
struct Plan<'a> {
    steps: Vec<Step>,
    edits: TableEdits,
    /// The source's statements, each with the place of the step that is the statement itself, if there is one.
    statements: Vec<(Statement<'a>, Option<usize>)>,
}

impl<S: Servers> Applier<'_, S> {
    pub(super) async fn apply_alone(&mut self, transaction: &Transaction<S>) -> Outcome {
        let Transaction { end, definition, changes, problem } = transaction;
        let order = self.order.take();
        let Translation { statements, records, refusal } = match definition {
            Some(definition) => self.translate(definition).await?,
            None => Translation::default(),
        };
        if let (Some(why), None) = (problem.clone().or(refusal), order) {
            return Err(Error::Rejected(why));
        }

        let Plan { mut steps, edits, statements } = match definition {
            Some(definition) => self.plan(definition, &statements, order.is_none()).await?,
            None => Plan::default(),
        };

        // An operator's statements that change rows share the transaction of the checkpoint.
        let mut extras = Extras { statements: Vec::new(), records };
        for text in order.iter().flat_map(|order| &order.replace) {
            match Step::of_operator(text) {
                Some(step) => steps.push(step),
                None => extras.statements.push(text),
            }
        }
        let unwanted = self.run_steps(&steps, order.map(|order| order.id), definition.as_ref()).await?;

        for (place, (statement, step)) in statements.iter().enumerate() {
            let has_run = step.is_some_and(|step| !unwanted.contains(&step));
            let later = Vec::from_iter(statements[place + 1..].iter().filter_map(|(later, _)| later.shape()));
            self.admit(statement, has_run, &later).await?;
        }

        // The rows of a `CREATE TABLE … SELECT` also follow a statement that replaces it.
        self.destinations.clear();
        let keeps_rows = order.is_none_or(|order| definition.is_some() && !order.replace.is_empty());
        let writes = if keeps_rows { self.writes(changes, &edits)? } else { Vec::new() };

        let adds_tables = edits.values().any(Option::is_some);
        let begun = self.position.to_string();
        let obeyed = order.map(|order| order.id).or(self.writer.checkpoint.obeyed);
        self.commit(&extras, &writes, Checkpoint { obeyed, ..self.checkpoint_at(end) }, edits).await?;
        if order.is_some() {
            self.servers
                .report(Report::LeftOut(format!("the transaction at {begun}, as an operator has said")));
        }
        if adds_tables { case::review(&self.subtask.rules, self.writer).await } else { Ok(()) }
    }

    /// Plans the statements into which a definition was translated. Unless it `runs` them, they change only records.
    async fn plan<'a>(
        &mut self,
        definition: &Definition<S::Context>,
        texts: &'a [(Origin, String)],
        runs: bool,
    ) -> Outcome<Plan<'a>> {
        let mut plan = Plan::default();

        for (origin, text) in texts {
            let statement = Statement::parse(text, &definition.schema, definition.dialect);
            if let Effect::NoTable(keyword) = statement.effect {
                self.servers.report(Report::LeftOut(format!("a statement at {}: {keyword}", self.position)));
            }

            let is_ours = statement.concerns(&self.subtask.rules);
            let of_others = if is_ours { self.writer.targets_of_others().await? } else { BTreeSet::new() };
            if is_ours {
                self.admit_names(&statement).await?;
            }
            self.unload(&statement, &of_others).await?;

            if runs
                && is_ours
                && *origin == Origin::ShadowCreated
                && let Effect::CreateTable { table, .. } = &statement.effect
            {
                let target = self.subtask.rules.route(table)?;
                let copy = self.writer.session().definition(&target).await?.unwrap_or_default();
                plan.steps.push(Step::renaming_keys(target, &copy, &statement));
            }

            let tables = self.tables(&of_others);
            let mut steps = Vec::new();
            if runs && *origin != Origin::ShadowCreated {
                steps = tables.steps(&statement, text, &definition.schema)?;
            }
            if *origin == Origin::ShadowAltered && statement.differs_from_copying() {
                steps.iter_mut().for_each(|step| step.condition = Condition::RequireEmpty);
            }

            let mut edits = tables.edits(&statement.effect, &steps)?;
            if matches!(statement.effect, Effect::CreateTable { .. }) && self.gets_open_parent(&statement) {
                edits.values_mut().flatten().for_each(|record| record.state = TableState::Waiting);
            }

            plan.edits.extend(edits);
            plan.statements.push((statement, steps.len().checked_sub(1).map(|last| plan.steps.len() + last)));
            plan.steps.extend(steps);
        }
        Ok(plan)
    }

    pub(super) fn tables<'a>(&'a self, of_others: &'a BTreeSet<TableName>) -> Tables<'a> {
        let allows_rows = self.subtask.allows_rows_in_target;
        let folds = self.writer.lane.session.folds_names();
        Tables { rules: &self.subtask.rules, records: &self.writer.tables, of_others, allows_rows, folds }
    }

    /// Runs each step once, however often this is interrupted. `order` is the order that the steps come from. Returns the places of
    /// those that their conditions have left out.
    async fn run_steps(
        &mut self,
        steps: &[Step],
        order: Option<u64>,
        definition: Option<&Definition<S::Context>>,
    ) -> Outcome<BTreeSet<usize>> {
        let context = definition.map(|definition| &definition.context);
        let mut unwanted = BTreeSet::new();
        let is_at_checkpoint = self.unsaved == 0;
        let pending =
            self.writer.checkpoint.pending.filter(|pending| is_at_checkpoint && pending.order == order);

        for (done, step) in steps.iter().enumerate().skip(pending.map_or(0, |pending| pending.done)) {
            let (before, exists) = self.hash_definitions(&step.subjects).await?;

            match pending.filter(|pending| pending.done == done).and_then(|pending| pending.before) {
                Some(noted) if noted != before => {
                    let error = warned::note_lost(self.servers, self.writer, &step.text, context).await?;
                    self.pause_behind(order, done, error).await?;
                    continue;
                }
                Some(_) if step.swaps_rows => {
                    return Err(Error::Rejected(format!(
                        "a worker was interrupted at this statement, and only the rows show whether the target has run it. \
                         Skip it if so, and otherwise replace it by itself: {}",
                        excerpt(&step.text)
                    )));
                }
                _ => {}
            }

            if !self.is_wanted(step, exists).await? {
                unwanted.insert(done);
                continue;
            }

            // An operator writes statements for the target.
            let text = match definition.filter(|_| order.is_none()) {
                Some(definition) => self.adapt(step, definition).await?,
                None => step.text.clone(),
            };

            self.note(Pending { order, done, before: Some(before) }).await?;
            let result = self.writer.session().execute(&text, context).await;
            // An operator who now mends the target must not make it look as if the statement had been run.
            if matches!(result, Err(Error::Rejected(_))) {
                self.note(Pending { order, done, before: None }).await?;
            }
            result?;

            let error = warned::note(self.servers, self.writer, &step.text).await?;
            self.pause_behind(order, done, error).await?;
        }
        Ok(unwanted)
    }

    /// The text that the target runs for a step. Fails if MariaDB and MySQL may make different values of its table's rows.
    async fn adapt(&mut self, step: &Step, definition: &Definition<S::Context>) -> Outcome<String> {
        let session = self.writer.session();
        let Some(crossing) = session.crossing(&definition.context) else { return Ok(step.text.clone()) };

        let name = &step.subjects[0];
        let text = Statement::parse(&step.text, "", definition.dialect).across(crossing);
        let statement = Statement::parse(&text, "", definition.dialect);
        if matches!(statement.effect, Effect::AlterTable { .. })
            && let Some(copy) = session.definition(name).await?
        {
            let copy = shape_of(name, &copy).map_err(Error::Rejected)?;
            for (column, condition) in statement.doubts(&copy, crossing) {
                if session.has_row(name, &condition).await? {
                    return Err(Error::Rejected(format!(
                        "MariaDB and MySQL differ here, so {column} of {name} may get other values than the source has. \
                         Load the table again, or replace this by itself and run `quorate task verify`: {}",
                        excerpt(&text)
                    )));
                }
            }
        }
        Ok(text)
    }

    /// Fails with an error, if there is one, so that the next run goes on behind the step at the place `done`.
    async fn pause_behind(&mut self, order: Option<u64>, done: usize, error: Option<Error>) -> Outcome {
        let Some(error) = error else { return Ok(()) };

        self.note(Pending { order, done: done + 1, before: None }).await?;
        Err(error)
    }

    /// Whether a step is to be run. `exists`: the target has its first subject.
    async fn is_wanted(&mut self, step: &Step, exists: bool) -> Outcome<bool> {
        let name = &step.subjects[0];
        let session = self.writer.session();

        match step.condition {
            Condition::Always => Ok(true),
            Condition::Never => Ok(false),
            Condition::IfPresent => Ok(exists),
            Condition::IfEmpty => Ok(exists && session.is_empty(name).await?),
            Condition::IfAbsent => Ok(!exists),
            Condition::IfAbsentAndFree if !exists || session.is_empty(name).await? => Ok(!exists),
            Condition::RequireEmpty if !exists || session.is_empty(name).await? => Ok(true),
            Condition::RequireEmpty => Err(Error::Rejected(format!(
                "the rows of {name} may get other values than the source has. Load the table anew, or \
                 replace this by itself and run `quorate task verify`: {}",
                excerpt(&step.text)
            ))),
            Condition::Foreign if !exists => Ok(false),
            Condition::IfAbsentAndFree | Condition::Foreign => Err(Error::Rejected(format!(
                "the target has a table {name} that is not from this task: {}",
                excerpt(&step.text)
            ))),
        }
    }

    async fn note(&mut self, pending: Pending) -> Outcome {
        self.unsaved = 0;
        let checkpoint = Checkpoint { pending: Some(pending), ..self.checkpoint_at(&self.position) };
        self.writer.save(checkpoint, TableEdits::new()).await
    }

    /// Returns a hash of how the target defines these, and whether it has the first.
    async fn hash_definitions(&mut self, names: &[TableName]) -> Outcome<(u64, bool)> {
        let mut hasher = SipHasher13::new();
        let mut has_first = None;

        for name in names {
            let definition = self.writer.session().definition(name).await?;
            has_first.get_or_insert(definition.is_some());
            hasher.write(definition.unwrap_or_default().as_bytes());
            hasher.write(&[0]);
        }
        Ok((hasher.finish(), has_first == Some(true)))
    }
}
