//! Copies rows on several lanes. The lanes take turns to read a chunk from the one snapshot, and write their chunks at once.

use super::{plan::Unit, reading::Reading};
use crate::{
    error::{Error, Outcome},
    limits::CHUNK_TRIES,
    name::TableName,
    record::{TableRecord, TableState},
    servers::{Chunk, Key, Report, Servers, Session, Table},
    subtask::Subtask,
    writer::{self, Lane, TableEdits, Writer},
};
use futures::{future::try_join_all, lock::Mutex};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The snapshot, and what is left to read of a wave.
struct Reader<'a, S: Servers> {
    snapshot: Reading<'a, S>,
    units: &'a [Unit<'a>],
    /// The chunked table that the snapshot is reading.
    open: Option<&'a Table>,
}

/// A chunk, or the end of a table, that was read.
struct Mark {
    table: TableName,
    /// The table's state once this and all earlier chunks are committed.
    state: TableState,
    rows: u64,
    is_committed: bool,
}

/// Finds up to where tables are committed, although their chunks are committed in any order.
struct Watermarks {
    tables: BTreeMap<TableName, TableRecord>,
    /// In the order of reading, from the oldest chunk that is not committed.
    marks: VecDeque<Mark>,
    /// The number of the first of `marks`.
    first: usize,
    /// Tables whose records have advanced since a lane took them to write them.
    unsaved: BTreeSet<TableName>,
    rows: u64,
}

impl Watermarks {
    /// Adds a mark, and returns its number.
    fn add(&mut self, table: &TableName, state: TableState, rows: u64) -> usize {
        self.marks.push_back(Mark { table: table.clone(), state, rows, is_committed: false });
        self.first + self.marks.len() - 1
    }

    fn committed(&mut self, number: usize) {
        self.marks[number - self.first].is_committed = true;

        while let Some(mark) = self.marks.pop_front_if(|mark| mark.is_committed) {
            self.first += 1;
            self.rows += mark.rows;

            let record = self.record(&mark.table);
            record.state = mark.state;
            record.rows += mark.rows;
            self.unsaved.insert(mark.table);
        }
    }

    fn record(&mut self, table: &TableName) -> &mut TableRecord {
        self.tables.get_mut(table).expect("each table of the load has a record")
    }

    /// The records that the transaction of a chunk writes. That of its own table is among them, and says that it has rows.
    fn records_for_chunk(&mut self, table: &TableName) -> TableEdits {
        let record = self.record(table);
        if record.state == TableState::Waiting {
            record.state = TableState::Partial(None);
        }

        self.unsaved.insert(table.clone());
        writer::edits(core::mem::take(&mut self.unsaved).iter().map(|name| self.tables[name].clone()))
    }
}

/// What the lanes share.
struct Load<'a, S: Servers> {
    servers: &'a S,
    subtask: &'a Subtask,
    /// The records as they were when this run began to copy.
    before: BTreeMap<TableName, TableRecord>,
    total: u64,
    reader: Mutex<Reader<'a, S>>,
    watermarks: Mutex<Watermarks>,
}

/// Copies all waves. `total` is about how many rows all tables have.
pub(super) async fn copy<S: Servers>(
    servers: &S,
    subtask: &Subtask,
    writer: &mut Writer<S>,
    snapshot: S::Snapshot,
    waves: &[Vec<Unit<'_>>],
    total: u64,
) -> Outcome {
    let mut lanes = Vec::new();
    for number in 1..=subtask.instance.lanes {
        lanes.push(Lane::open(servers, number, writer.checkpoint.claim).await?);
    }

    let before = writer.tables.clone();
    let rows = before.values().map(|record| record.rows).sum();
    servers.report(Report::Loading { rows, total });
    let watermarks = Watermarks {
        tables: before.clone(),
        marks: VecDeque::new(),
        first: 0,
        unsaved: BTreeSet::new(),
        rows,
    };
    let position = writer.checkpoint.position.clone().expect("the checkpoint is at the snapshot");
    let reader = Reader { snapshot: Reading::new(servers, snapshot, position), units: &[], open: None };
    let load = Load { servers, subtask, before, total, reader: reader.into(), watermarks: watermarks.into() };

    for wave in waves {
        load.reader.lock().await.units = wave;
        let mut work = Vec::new();
        for lane in &mut lanes {
            work.push(load.work(lane));
        }
        try_join_all(work).await?;

        let mut advanced = Vec::from_iter(load.watermarks.lock().await.tables.values().cloned());
        advanced.retain(|record| writer.tables[&record.name] != *record);
        writer.save_tables(advanced).await?;
    }
    Ok(())
}

impl<S: Servers> Load<'_, S> {
    /// Copies on one lane until the wave is read.
    async fn work(&self, lane: &mut Lane<S>) -> Outcome {
        loop {
            let mut reader = self.reader.lock().await;
            let Some(table) = reader.open else {
                match reader.units.split_off_first() {
                    None => return Ok(()),
                    Some(Unit::Whole(tables)) => self.copy_whole(&mut reader.snapshot, lane, tables).await?,
                    Some(Unit::Chunked(table)) => {
                        reader.snapshot.open(table, self.loaded_up_to(table)).await?;
                        reader.open = Some(table);
                    }
                }
                continue;
            };

            let chunk = reader.snapshot.next().await?;
            let (state, rows) = match &chunk {
                Some(chunk) => (TableState::Partial(Some(chunk.last.clone())), chunk.count),
                None => (TableState::Loaded, 0),
            };
            let number = self.watermarks.lock().await.add(&table.name, state, rows);
            reader.open = chunk.is_some().then_some(table);
            drop(reader);

            if let Some(chunk) = chunk {
                self.write_chunk(lane, &table.name, &chunk).await?;
            }
            let mut watermarks = self.watermarks.lock().await;
            watermarks.committed(number);
            self.servers.report(Report::Loading { rows: watermarks.rows, total: self.total });
        }
    }

    /// The key up to which an earlier run has loaded a table. A cascade may since have moved a row below it.
    fn loaded_up_to(&self, table: &Table) -> Option<&Key> {
        match &self.before[&table.name].state {
            TableState::Partial(key) if !table.has_cascading_key => key.as_ref(),
            _ => None,
        }
    }

    async fn insert(&self, lane: &mut Lane<S>, table: &TableName, rows: &S::Rows) -> Outcome {
        // Beyond its watermark, a resumed table has rows of chunks that were committed early, and rows from the log.
        let TableRecord { target, state, .. } = &self.before[table];
        let replaces = *state != TableState::Waiting || self.subtask.instance.load_replaces;

        lane.session.insert(target, rows, replaces).await.map_err(|error| match error {
            Error::Rejected(why) => Error::Permanent(format!("{table} cannot be loaded: {why}")),
            other => other,
        })
    }

    async fn write_chunk(&self, lane: &mut Lane<S>, table: &TableName, chunk: &Chunk<S::Rows>) -> Outcome {
        let records = self.watermarks.lock().await.records_for_chunk(table);

        let mut tries = 1;
        loop {
            let written = async {
                lane.session.begin().await?;
                self.insert(lane, table, &chunk.rows).await?;
                lane.commit(None, &records).await
            };
            match written.await {
                Err(Error::Deadlock(_)) if tries < CHUNK_TRIES => tries += 1,
                result => return result,
            }
        }
    }

    async fn copy_whole(
        &self,
        snapshot: &mut Reading<'_, S>,
        lane: &mut Lane<S>,
        tables: &[&Table],
    ) -> Outcome {
        let mut records = Vec::new();
        lane.session.begin().await?;

        for table in tables {
            let mut record = TableRecord { state: TableState::Loaded, ..self.before[&table.name].clone() };
            snapshot.open(table, None).await?;

            while let Some(chunk) = snapshot.next().await? {
                self.insert(lane, &table.name, &chunk.rows).await?;
                record.rows += chunk.count;

                let mut watermarks = self.watermarks.lock().await;
                watermarks.rows += chunk.count;
                self.servers.report(Report::Loading { rows: watermarks.rows, total: self.total });
            }
            records.push(record);
        }

        lane.commit(None, &writer::edits(records.clone())).await?;
        let mut watermarks = self.watermarks.lock().await;
        watermarks.tables.extend(records.into_iter().map(|record| (record.name.clone(), record)));
        Ok(())
    }
}
