//! The fence: who may write to a target.
//!
//! Each transaction locks the checkpoint, and commits only if the claim in it is its own. A statement that defines data has no
//! transaction. It runs on the session that holds lane 0, which a new claim ends first.

use crate::{
    error::{Error, Outcome},
    name::TableName,
    record::{self, CHECKPOINT, CUT_OVER, Checkpoint, Claim, TABLES, TableRecord},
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

/// The checkpoint, if a run of this epoch may claim it.
fn claimable(stored: Option<Checkpoint>, epoch: u64, has_begun: bool) -> Outcome<Checkpoint> {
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
}

/// Ends the sessions of all earlier runs, and writes a new claim. Its transaction stays open.
async fn take_over<S: Servers>(session: &mut S::Session, epoch: u64, has_begun: bool) -> Outcome<Checkpoint> {
    // A frozen worker may hold locks for ever. But a worker that is itself outdated leaves its successor alone.
    claimable(read_checkpoint::<S>(session, false).await?, epoch, has_begun)?;
    session.evict().await?;
    session.hold(0).await?;

    session.begin().await?;
    let mut checkpoint = claimable(read_checkpoint::<S>(session, true).await?, epoch, has_begun)?;
    checkpoint.claim = Claim { epoch, run: checkpoint.claim.run + 1 };
    session.set_record(CHECKPOINT, Some(&record::encode(&checkpoint))).await?;
    Ok(checkpoint)
}

/// Makes the target refuse whatever the runs so far have left under way. A worker calls it after its run.
///
/// # Errors
/// The target does not answer, or a worker of a later epoch has it.
pub async fn fence<S: Servers>(mut session: S::Session, epoch: u64) -> Outcome {
    take_over::<S>(&mut session, epoch, true).await?;
    session.commit().await
}

/// As [`fence`], but for good: no later run may claim the target.
///
/// # Errors
/// The target does not answer, or has no checkpoint.
pub async fn cut_over<S: Servers>(mut session: S::Session) -> Outcome {
    // The highest epoch keeps out the workers of every version. The record tells them why.
    let checkpoint = take_over::<S>(&mut session, u64::MAX, true).await?;
    session.set_record(CUT_OVER, Some(&record::encode(&checkpoint.position))).await?;
    session.commit().await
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
        let mut session = servers.session().await?;
        if session.record(CUT_OVER, false).await?.is_some() {
            let why = "the target was cut over, and takes no more changes: `quorate task start --remove-meta` begins anew";
            return Err(Error::Permanent(why.to_owned()));
        }

        let checkpoint = take_over::<S>(&mut session, epoch, has_begun).await?;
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

    /// Writes or deletes another record, in a transaction of its own.
    pub(crate) async fn save_record(&mut self, name: &str, value: Option<&str>) -> Outcome {
        self.session().begin().await?;
        self.session().set_record(name, value).await?;
        self.lane.commit(None, &TableEdits::new()).await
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
