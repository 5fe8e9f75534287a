//! The sync: applies the source's transactions in their order, several in one transaction of the target with the checkpoint.

mod admission;
mod definition;
mod steps;
mod translation;
mod unloading;

use crate::{
    error::{CAN_BE_SKIPPED, Error, Outcome},
    limits::{CAUSE_BYTES, CHUNK_TRIES, UNSAVED_TRANSACTIONS},
    name::TableName,
    position::Position,
    record::{Checkpoint, TableState},
    servers::{Change, Expectation, Halt, Log, Report, Servers, Session, Transaction, Write},
    subtask::Subtask,
    task::Order,
    warned,
    writer::{TableEdits, Writer},
};
use std::collections::{BTreeMap, BTreeSet};

/// Where the changes of a table go, and what they may meet there. `None`: the task does not take the table.
type Destination = Option<(TableName, Expectation)>;

/// What a transaction of the target has besides changes and the checkpoint.
#[derive(Default)]
struct Extras<'a> {
    /// An operator's statements that change rows.
    statements: Vec<&'a str>,
    /// Records by their names. `None` deletes one.
    records: Vec<(String, Option<String>)>,
}

struct Applier<'a, S: Servers> {
    servers: &'a S,
    subtask: &'a Subtask,
    writer: &'a mut Writer<S>,
    /// The end of the last transaction. It is ahead of the checkpoint by transactions that had nothing to write.
    position: Position,
    /// How many those are.
    unsaved: usize,
    /// The order for the next transaction.
    order: Option<&'a Order>,
    /// A cache of the rules and the records, by the source's names.
    destinations: BTreeMap<TableName, Destination>,
}

/// Applies the log from the checkpoint on: up to `until`, or for ever.
pub(crate) async fn follow<S: Servers>(
    servers: &S,
    subtask: &Subtask,
    writer: &mut Writer<S>,
    until: Option<&Position>,
) -> Outcome {
    let outcome = obey_and_apply(servers, subtask, writer, until).await;

    // An operator gives an order for the last position that was reported, and the next run compares it with the checkpoint. The
    // applier may have been ahead of that, by transactions that had nothing to write.
    servers.report(Report::Reached(writer.checkpoint.position.clone().expect("the subtask has begun")));
    outcome
}

async fn obey_and_apply<S: Servers>(
    servers: &S,
    subtask: &Subtask,
    writer: &mut Writer<S>,
    until: Option<&Position>,
) -> Outcome {
    let position = writer.checkpoint.position.clone().expect("the subtask has begun");
    let is_due =
        |order: &&Order| order.at == position.to_string() && writer.checkpoint.obeyed != Some(order.id);
    let order = subtask.order.as_ref().filter(is_due);
    let mut applier =
        Applier { servers, subtask, writer, position, unsaved: 0, order, destinations: BTreeMap::new() };

    if let Some(Order { id, at, to: Some(to), .. }) = order {
        applier.position = servers.position(to).await?;
        applier.order = None;
        let checkpoint = Checkpoint { obeyed: Some(*id), ..applier.checkpoint_at(&applier.position) };
        applier.writer.save(checkpoint, TableEdits::new()).await?;
        servers.report(Report::LeftOut(format!("the log from {at} to {to}, as an operator has said")));
    }

    servers.report(Report::Reached(applier.position.clone()));
    applier.run(until).await
}

impl<S: Servers> Applier<'_, S> {
    async fn run(&mut self, until: Option<&Position>) -> Outcome {
        // The log is opened in any case: that fails if the source is another server, or lacks what the target has.
        let mut log = self.servers.log(&self.position).await?;

        while until.is_none_or(|until| !self.position.has_reached(until)) {
            let batch = log.next().await?;
            let wanted =
                batch.iter().take_while(|it| until.is_none_or(|until| until.has_reached(&it.end))).count();
            self.apply_between_halts(&batch[..wanted]).await?;

            if batch.is_empty() || self.unsaved >= UNSAVED_TRANSACTIONS {
                self.save_position().await?;
            }
            if wanted < batch.len() {
                break;
            }
        }

        // A file has events between its transactions, so the last may end before the snapshot's offset. Ids must be the same.
        let is_exact = |until: &Position| {
            until.has_reached(&self.position) && (until.gtids.is_none() || self.position.has_reached(until))
        };
        if until.is_some_and(is_exact) {
            return Ok(());
        }
        Err(Error::Transient(format!(
            "the source's log does not lead from {} to its snapshot",
            self.position
        )))
    }

    /// The halt is read after the transactions. So one that is not seen yet is for a position behind them all.
    async fn apply_between_halts(&mut self, mut transactions: &[Transaction<S>]) -> Outcome {
        let mut waits = false;

        while !transactions.is_empty() {
            let allowed = match self.writer.session().halt(waits).await? {
                None => return self.apply(transactions).await,
                Some(Halt::Now) => 0,
                Some(Halt::At(halt)) => {
                    transactions.iter().take_while(|it| halt.has_reached(&it.end)).count()
                }
            };

            self.apply(&transactions[..allowed]).await?;
            self.save_position().await?;
            transactions = &transactions[allowed..];
            waits = true;
        }
        Ok(())
    }

    async fn apply(&mut self, mut transactions: &[Transaction<S>]) -> Outcome {
        while let Some(first) = transactions.first() {
            let is_plain = |it: &&Transaction<S>| {
                it.definition.is_none() && it.problem.is_none() && self.order.is_none()
            };
            let plain =
                transactions.iter().take_while(is_plain).take(self.subtask.instance.batch as usize).count();
            let (next, rest) = transactions.split_at(plain.max(1));
            transactions = rest;

            let applied =
                if plain == 0 { self.apply_alone(first).await } else { self.apply_rows(next).await };
            match applied {
                // One by one, to commit those before the one that is rejected.
                Err(Error::Rejected(_)) if next.len() > 1 => {
                    for one in next.chunks(1) {
                        let applied = self.apply_rows(one).await;
                        self.pause_if_rejected(applied).await?;
                    }
                }
                applied => self.pause_if_rejected(applied).await?,
            }
        }
        Ok(())
    }

    /// Turns a rejection into an error that names the position, which the checkpoint then has.
    async fn pause_if_rejected(&mut self, applied: Outcome) -> Outcome {
        self.servers.report(Report::Reached(self.position.clone()));
        let Err(Error::Rejected(why)) = applied else { return applied };

        self.save_position().await?;
        let why = why[..why.floor_char_boundary(CAUSE_BYTES)].replace(['\n', '\r', '\t'], " ");
        self.servers.pauses_at_transaction();
        Err(Error::Permanent(format!(
            "the transaction at {} cannot be copied: {why}; `quorate task replace` runs other statements, and {CAN_BE_SKIPPED}",
            self.position
        )))
    }

    fn checkpoint_at(&self, position: &Position) -> Checkpoint {
        Checkpoint { position: Some(position.clone()), pending: None, ..self.writer.checkpoint.clone() }
    }

    async fn save_position(&mut self) -> Outcome {
        if core::mem::take(&mut self.unsaved) == 0 {
            return Ok(());
        }
        self.writer.save(self.checkpoint_at(&self.position), TableEdits::new()).await
    }

    /// Applies transactions that only change rows, all or none.
    async fn apply_rows(&mut self, transactions: &[Transaction<S>]) -> Outcome {
        let end = &transactions.last().expect("a batch is not empty").end;
        let mut writes = Vec::new();
        for transaction in transactions {
            writes.extend(self.writes(&transaction.changes, &TableEdits::new())?);
        }

        // A checkpoint for each would never end if source and target are one server, which logs the checkpoints too.
        if writes.is_empty() {
            self.unsaved += transactions.len();
            self.position = end.clone();
            return Ok(());
        }
        self.commit(&Extras::default(), &writes, self.checkpoint_at(end), TableEdits::new()).await
    }

    /// Runs statements and applies changes in one transaction with the checkpoint.
    async fn commit(
        &mut self,
        extras: &Extras<'_>,
        writes: &[Write<'_, S::Changes>],
        checkpoint: Checkpoint,
        tables: TableEdits,
    ) -> Outcome {
        let session = self.writer.session();

        for tries in 1.. {
            session.begin().await?;
            let applied = async {
                for statement in &extras.statements {
                    session.execute(statement, None).await?;
                }
                session.apply(writes).await
            };

            match applied.await {
                Ok(()) => break,
                Err(Error::Deadlock(_)) if tries < CHUNK_TRIES => {}
                Err(error @ Error::Rejected(_)) => return session.roll_back().await.and(Err(error)),
                Err(error) => return Err(error),
            }
        }
        for (name, value) in &extras.records {
            session.set_record(name, value.as_deref()).await?;
        }
        let caveat = warned::note_caveats(self.servers, session).await?;

        let position = checkpoint.position.clone().expect("a transaction has an end");
        self.writer.commit(checkpoint, tables).await?;
        self.position = position;
        self.unsaved = 0;
        caveat.map_or(Ok(()), Err)
    }

    /// The changes that the target gets. `edits` are records that the same transaction writes.
    fn writes<'a>(
        &mut self,
        changes: &'a [Change<S::Changes>],
        edits: &TableEdits,
    ) -> Outcome<Vec<Write<'a, S::Changes>>> {
        let mut writes = Vec::new();

        for Change { table, event, rows } in changes {
            if !self.destinations.contains_key(table) {
                self.destinations.insert(table.clone(), self.destination(table, edits)?);
            }
            if let Some((target, expectation)) = &self.destinations[table]
                && self.subtask.rules.passes(table, Some(*event), &[])?
            {
                writes.push(Write { table: target.clone(), rows, expectation: *expectation });
            }
        }
        Ok(writes)
    }

    fn destination(&self, table: &TableName, edits: &TableEdits) -> Outcome<Destination> {
        let rules = &self.subtask.rules;
        let record = edits.get(table).map_or_else(|| self.writer.tables.get(table), Option::as_ref);
        let state = record.map(|record| &record.state).filter(|_| self.writer.checkpoint.is_loading);

        let expectation = match state {
            _ if !rules.selects(table) => return Ok(None),
            // The load will find these changes in its snapshot.
            None | Some(TableState::Waiting) if self.writer.checkpoint.is_loading => return Ok(None),
            Some(TableState::Partial(_)) => Expectation::AnyRows,
            _ if self.subtask.instance.safe_mode => Expectation::AnyRows,
            _ if rules.lets_differ(table) => Expectation::FilteredRows,
            _ => Expectation::SameRows,
        };
        if record.is_none() {
            self.tables(&BTreeSet::new()).require_apart(table)?;
        }
        Ok(Some((rules.route(table)?, expectation)))
    }
}
