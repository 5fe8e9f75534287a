//! The fence: who may write to a target.
//!
//! Each transaction locks the checkpoint, and commits only if the claim in it is its own. A statement that defines data has no
//! transaction. It runs on the session that holds lane 0, which a new claim ends first.

use crate::{
    error::{Error, Outcome},
    name::TableName,
    record::{self, CHECKPOINT, Checkpoint, Claim, TABLES, TableRecord},
    servers::{Servers, Session},
};
use std::collections::{BTreeMap, BTreeSet};

/// New records of tables. `None` deletes one.
pub(crate) type TableEdits = BTreeMap<TableName, Option<TableRecord>>;

/// A session that writes under a claim.
pub(crate) struct Lane<S: Servers> {
    pub(crate) session: S::Session,
    claim: Claim,
}

async fn read_checkpoint<S: Servers>(session: &mut S::Session, locks: bool) -> Outcome<Option<Checkpoint>> {
    session.record(CHECKPOINT, locks).await?.as_deref().map(record::decode).transpose()
}

impl<S: Servers> Lane<S> {
    pub(crate) async fn open(servers: &S, number: u32, claim: Claim) -> Outcome<Self> {
        let mut session = servers.session().await?;
        session.hold(number).await?;
        Ok(Self { session, claim })
    }

    /// Commits the open transaction with these records, unless another run has claimed the target.
    pub(crate) async fn commit(&mut self, checkpoint: Option<&Checkpoint>, tables: &TableEdits) -> Outcome {
        let stored = read_checkpoint::<S>(&mut self.session, true).await?;
        if stored.map(|stored| stored.claim) != Some(self.claim) {
            return Err(Error::Transient("another run of this subtask has claimed the target".to_owned()));
        }

        for (name, table) in tables {
            let value = table.as_ref().map(record::encode);
            self.session.set_record(&record::table_key(name), value.as_deref()).await?;
        }
        if let Some(checkpoint) = checkpoint {
            self.session.set_record(CHECKPOINT, Some(&record::encode(checkpoint))).await?;
        }
        self.session.commit().await
    }
}

/// Lane 0, with the subtask's records as they are committed.
pub(crate) struct Writer<S: Servers> {
    pub(crate) lane: Lane<S>,
    pub(crate) checkpoint: Checkpoint,
    pub(crate) tables: BTreeMap<TableName, TableRecord>,
}

impl<S: Servers> Writer<S> {
    /// Takes the target from all earlier runs. `has_begun`: the subtask is known to have a checkpoint.
    pub(crate) async fn claim(servers: &S, epoch: u64, has_begun: bool) -> Outcome<Self> {
        let claimable = |stored: Option<Checkpoint>| {
            match stored {
            None if has_begun => Err(Error::Permanent(
                "the checkpoint is gone from the target's meta schema: bring it back, or stop the task and start it anew"
                    .to_owned(),
            )),
            Some(Checkpoint { claim, .. }) if claim.epoch > epoch => Err(Error::Permanent(format!(
                "the target was claimed in epoch {}, and this is {epoch}. If that was by another cluster, \
                 `quorate task start --remove-meta` begins anew",
                claim.epoch
            ))),
            stored => Ok(stored.unwrap_or_default()),
        }
        };

        // A frozen worker may hold locks for ever. But a worker that is itself outdated leaves its successor alone.
        let mut session = servers.session().await?;
        claimable(read_checkpoint::<S>(&mut session, false).await?)?;
        session.evict().await?;
        session.hold(0).await?;

        session.begin().await?;
        let mut checkpoint = claimable(read_checkpoint::<S>(&mut session, true).await?)?;
        checkpoint.claim = Claim { epoch, run: checkpoint.claim.run + 1 };
        session.set_record(CHECKPOINT, Some(&record::encode(&checkpoint))).await?;
        session.commit().await?;

        let mut writer =
            Self { lane: Lane { session, claim: checkpoint.claim }, checkpoint, tables: BTreeMap::new() };
        for (_, text) in writer.session().records(TABLES).await?.iter().filter(|(is_own, _)| *is_own) {
            let table: TableRecord = record::decode(text)?;
            writer.tables.insert(table.name.clone(), table);
        }
        Ok(writer)
    }

    pub(crate) const fn session(&mut self) -> &mut S::Session {
        &mut self.lane.session
    }

    /// Commits the open transaction with these records.
    pub(crate) async fn commit(&mut self, checkpoint: Checkpoint, tables: TableEdits) -> Outcome {
        self.lane.commit(Some(&checkpoint), &tables).await?;

        self.checkpoint = checkpoint;
        for (name, table) in tables {
            match table {
                Some(table) => self.tables.insert(name, table),
                None => self.tables.remove(&name),
            };
        }
        Ok(())
    }

    /// Writes these records in a transaction of their own.
    pub(crate) async fn save(&mut self, checkpoint: Checkpoint, tables: TableEdits) -> Outcome {
        self.session().begin().await?;
        self.commit(checkpoint, tables).await
    }

    pub(crate) async fn save_tables(&mut self, tables: impl IntoIterator<Item = TableRecord>) -> Outcome {
        let edits = edits(tables);
        if edits.is_empty() { Ok(()) } else { self.save(self.checkpoint.clone(), edits).await }
    }

    /// The tables of the target that other sources of the task are copied to.
    pub(crate) async fn targets_of_others(&mut self) -> Outcome<BTreeSet<TableName>> {
        let records = self.session().records(TABLES).await?;
        let others = records.iter().filter(|(is_own, _)| !is_own);
        others.map(|(_, text)| record::decode(text).map(|table: TableRecord| table.target)).collect()
    }
}

pub(crate) fn edits(tables: impl IntoIterator<Item = TableRecord>) -> TableEdits {
    tables.into_iter().map(|table| (table.name.clone(), Some(table))).collect()
}
