//! Answers a run's calls with the models. Each call takes some polls, between which anything else may happen.

use crate::{
    database::{Database, KeyKind, Row, RowChange, STATEMENTS_PER_SECOND, Table as ModelTable},
    source::{Source, chance},
    target::{Connection, Operation, Request},
    world::{Shared, World},
};
use quorate_migration::{
    error::{Error, Outcome},
    fit::{Gate, Warning},
    name::TableName,
    order::{Rounds, Ties},
    position::Position,
    record::CHECKPOINT,
    rules::{Event, Rules},
    servers::{
        self, Catalog, Change, Chunk, Definition, Expectation, Halt, History, Key, Report, Servers, Table,
        Transaction, Write,
    },
    statement::Dialect,
};
use std::{future::poll_fn, sync::Mutex, task::Poll};

/// How many polls a call waits for a lock.
const LOCK_POLLS: u32 = 400;
/// One call in so many loses its connection.
const LOSSES: u64 = 1_500;

/// Calls `step` at random polls until it has an answer.
async fn call<T>(shared: &Shared, mut step: impl FnMut(&mut World) -> Option<Outcome<T>>) -> Outcome<T> {
    let mut polls = 0;
    poll_fn(|_| {
        let mut world = shared.lock();
        polls += 1;
        if polls == 1 || chance(&mut world.rng, 3) {
            return Poll::Pending;
        }

        if polls > LOCK_POLLS || (world.has_faults && chance(&mut world.rng, LOSSES)) {
            return Poll::Ready(Err(Error::Transient(
                "the connection is lost, or a lock is held".to_owned(),
            )));
        }
        step(&mut world).map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

/// What a run has told its worker, and so the operator.
#[derive(Default)]
pub(crate) struct Told {
    pub(crate) position: Option<Position>,
    pub(crate) is_at_transaction: bool,
}

pub(crate) struct Models {
    pub(crate) world: Shared,
    pub(crate) rules: Rules,
    pub(crate) resumed: u64,
    pub(crate) told: Mutex<Told>,
}

fn describe(name: &TableName, table: &ModelTable) -> Table {
    Table {
        name: name.clone(),
        definition: table.definition(name),
        created: (table.created / STATEMENTS_PER_SECOND).to_string(),
        key: Vec::from_iter((table.key != KeyKind::None).then(|| "id".to_owned())),
        has_cascading_key: table.key == KeyKind::ParentAndId,
        cascade_parents: Vec::from_iter(table.parent.clone()),
        loss: None,
        obstacle: None,
    }
}

fn definition(text: String) -> Definition<()> {
    Definition { text, schema: String::new(), dialect: Dialect::default(), context: () }
}

impl Servers for Models {
    /// With the number of their table's columns.
    type Rows = (u64, Vec<Row>);
    type Changes = (u64, RowChange);
    type Context = ();
    type Snapshot = Snapshot;
    type Log = Log;
    type Session = Session;

    async fn catalog(&self) -> Outcome<Catalog> {
        call(&self.world, |world| {
            let Database { schemas, tables, .. } = world.source.now();
            let schemas = schemas.iter().map(TableName::of_schema).filter(|name| self.rules.selects(name));
            let tables = tables.iter().filter(|(name, _)| self.rules.selects(name));

            Some(Ok(Catalog {
                schemas: schemas.map(|name| (name.clone(), format!("CREATE DATABASE {name}"))).collect(),
                tables: tables.map(|(name, table)| describe(name, table)).collect(),
                ..Catalog::default()
            }))
        })
        .await
    }

    async fn require_fit(&self, _: &[&Table]) -> Outcome {
        Ok(())
    }

    async fn gate(&self) -> Outcome<Option<Gate>> {
        Ok(Some(Gate::default()))
    }

    async fn history(&self, after: &Position) -> Outcome<History> {
        call(&self.world, |World { source, .. }| {
            let statements =
                source.log[Source::count(after)..].iter().filter_map(|logged| logged.statement.clone());
            let mut history = History::up_to(source.position(source.log.len(), false));
            history.definitions.extend(statements.map(definition));
            Some(Ok(history))
        })
        .await
    }

    /// Snapshots of the model lock nothing.
    async fn end_snapshots(&self) -> Outcome {
        Ok(())
    }

    async fn snapshot(&self) -> Outcome<(Snapshot, Position)> {
        call(&self.world, |World { source, rng, has_faults, .. }| {
            if *has_faults && chance(rng, 6) {
                source.write(rng, 1);
            }

            let count = source.log.len();
            let snapshot = Snapshot { world: self.world.clone(), count, columns: 0, rows: Vec::new() };
            Some(Ok((snapshot, source.position(count, chance(rng, 4)))))
        })
        .await
    }

    async fn position(&self, _: &str) -> Outcome<Position> {
        unreachable!("each task has a load, and no operator names a position")
    }

    async fn log(&self, after: &Position) -> Outcome<Log> {
        let next = Source::count(after);
        call(&self.world, |world| {
            Some(Ok(Log { world: self.world.clone(), next, server: world.source.server }))
        })
        .await
    }

    async fn session(&self) -> Outcome<Session> {
        call(&self.world, |World { target, .. }| {
            target.opened += 1;
            target.connections.insert(target.opened, Connection::default());
            Some(Ok(Session { world: self.world.clone(), id: target.opened, has_warning: false }))
        })
        .await
    }

    fn is_strict((): &()) -> bool {
        false
    }

    fn resumed(&self) -> u64 {
        self.resumed
    }

    fn report(&self, report: Report) {
        if let Report::Reached(position) = report {
            self.told.lock().expect("one thread has it").position = Some(position);
        }
    }

    fn pauses_at_transaction(&self) {
        self.told.lock().expect("one thread has it").is_at_transaction = true;
    }
}

pub(crate) struct Snapshot {
    world: Shared,
    /// How many transactions it has.
    count: usize,
    columns: u64,
    /// What is left of the open table, each row with its key, in their order.
    rows: Vec<(u64, Row)>,
}

impl servers::Snapshot<Models> for Snapshot {
    async fn open(&mut self, wanted: &Table, after: Option<&Key>) -> Outcome {
        let after = after.map(|key| key[0].parse::<u64>().expect("a key is a number"));

        call(&self.world, |world| {
            // Chance alone rarely swaps two tables that look the same.
            if world.has_faults && wanted.name.schema == "app" && chance(&mut world.rng, 8) {
                world
                    .source
                    .define("RENAME TABLE app.t0 TO app.x, app.t1 TO app.t0, app.x TO app.t1".to_owned());
            }

            // As a real server does, this finds the table by the name that it has now.
            let name = &wanted.name;
            let now = world.source.now().tables.get(name).filter(|table| describe(name, table) == *wanted);
            let mut then = world.source.states[self.count].tables.values();
            let table = now.and_then(|now| then.find(|table| table.created == now.created)).cloned();

            world.mark("a table is defined anew after its snapshot", table.is_none());
            world.mark("a table is resumed at a key", after.is_some());
            let Some(table) = table else { return Some(Err(Error::Redefined(name.to_string()))) };

            let rows = table.rows.iter().map(|row| (table.order(row), *row));
            self.rows = rows.filter(|(key, _)| Some(*key) > after).collect();
            self.rows.sort_unstable();
            self.columns = table.columns;

            // Chance alone rarely changes the keys of the one table that is partly loaded.
            if world.has_faults && chance(&mut world.rng, 4) {
                world.source.reverse(name);
            }
            Some(Ok(()))
        })
        .await
    }

    async fn next(&mut self) -> Outcome<Option<Chunk<(u64, Vec<Row>)>>> {
        call(&self.world, |world| {
            let count = world.rng.range(1, world.chunk_rows).min(self.rows.len() as u64);
            let (keys, rows): (Vec<_>, Vec<_>) = self.rows.drain(..count as usize).unzip();
            Some(Ok(keys.last().map(|key| Chunk {
                rows: (self.columns, rows),
                count,
                last: vec![key.to_string()],
            })))
        })
        .await
    }
}

pub(crate) struct Log {
    world: Shared,
    /// The number of the next transaction.
    next: usize,
    server: u64,
}

impl servers::Log<Models> for Log {
    async fn next(&mut self) -> Outcome<Vec<Transaction<Models>>> {
        let change = |(table, columns, change): &(TableName, u64, RowChange)| {
            let event = match (change.old, change.new) {
                (None, _) => Event::Insert,
                (_, None) => Event::Delete,
                _ => Event::Update,
            };
            Change { table: table.clone(), event, rows: (*columns, *change) }
        };

        call(&self.world, |World { source, rng, .. }| {
            if source.server != self.server {
                return Some(Err(Error::Transient("the source has failed over".to_owned())));
            }

            let mut transactions = Vec::new();
            for logged in source.log[self.next..].iter().take(rng.range(1, 12) as usize) {
                self.next += 1;
                transactions.push(Transaction {
                    end: source.position(self.next, false),
                    definition: logged.statement.clone().map(definition),
                    changes: logged.changes.iter().map(change).collect(),
                    problem: None,
                });
            }

            // An idle source tells where its file ends.
            if transactions.is_empty() && !source.has_gtids && chance(rng, 2) {
                let end = source.position(self.next, true);
                transactions.push(Transaction { end, definition: None, changes: Vec::new(), problem: None });
            }
            Some(Ok(transactions))
        })
        .await
    }
}

pub(crate) struct Session {
    world: Shared,
    id: u64,
    /// The target has made something else of a statement, and said so.
    has_warning: bool,
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Some(connection) = self.world.lock().target.connections.get_mut(&self.id) {
            connection.is_closing = true;
        }
    }
}

fn own(world: &mut World, id: u64) -> &mut Connection {
    world.target.connections.get_mut(&id).expect("the connection is open")
}

/// The row of a change that nothing ties to other rows, by its table and its key.
fn free_row(database: &Database, name: &TableName, change: RowChange) -> Option<(TableName, u64)> {
    let table = database.tables.get(name)?;
    let is_parent = database.tables.values().any(|child| child.parent.as_ref() == Some(name));
    let RowChange { old, new } = change;

    let ties = Ties {
        has_sole_key: table.key != KeyKind::None,
        changes_key: old.zip(new).is_some_and(|(old, new)| table.order(&old) != table.order(&new)),
        cascades: is_parent && old.is_some_and(|old| new.is_none_or(|new| new.id != old.id)),
    };
    old.or(new).filter(|_| ties.is_free()).map(|row| (name.clone(), table.order(&row)))
}

impl Session {
    /// A call that fails if the session was ended.
    async fn call<T>(&self, mut step: impl FnMut(&mut World, u64) -> Option<Outcome<T>>) -> Outcome<T> {
        call(&self.world, |world| match world.target.connections.get(&self.id) {
            Some(connection) if !connection.is_closing => step(world, self.id),
            _ => Some(Err(Error::Transient("the session was ended".to_owned()))),
        })
        .await
    }

    async fn request(&self, request: Request) -> Outcome {
        self.call(|world, id| {
            own(world, id).running = Some(request.clone());
            Some(Ok(()))
        })
        .await?;
        self.call(|world, id| own(world, id).result.take()).await
    }

    /// Adds to the transaction, all or nothing.
    async fn write(&self, operations: &[Operation]) -> Outcome {
        self.call(|world, id| {
            let mut all = own(world, id).transaction.clone().expect("a transaction is open");
            all.extend_from_slice(operations);

            let result = world.target.stored.with(&all).map(|_| own(world, id).transaction = Some(all));
            Some(result.map_err(Error::Rejected))
        })
        .await
    }

    /// Fails if the target is broken for this statement or table.
    fn check_broken(&self, text: &str) -> Outcome {
        let is_broken = self.world.lock().target.rejects.as_ref().is_some_and(|name| text.contains(name));
        if is_broken { Err(Error::Rejected(format!("the target is broken for {text}"))) } else { Ok(()) }
    }

    async fn read<T>(&self, read: impl Fn(&Database) -> T) -> Outcome<T> {
        self.call(|world, _| Some(Ok(read(&world.target.stored.database)))).await
    }
}

impl servers::Session<Models> for Session {
    async fn evict(&mut self) -> Outcome {
        self.call(|World { target, rng, marks, .. }, _| {
            for connection in target.connections.values_mut().filter(|it| it.lane.is_some() && !it.is_closing)
            {
                // A lane of the load must not depend on being ended: it has the fence in its transaction.
                if connection.lane != Some(0) && !connection.locks_checkpoint && chance(rng, 2) {
                    connection.lane = None;
                    continue;
                }

                connection.is_closing = true;
                // A statement may be too far to be aborted.
                connection.running.take_if(|_| chance(rng, 2));
                *marks.entry("a session of a frozen worker is ended").or_default() += 1;
            }
            Some(Ok(()))
        })
        .await
    }

    async fn hold(&mut self, lane: u32) -> Outcome {
        self.call(|world, id| {
            let is_free = world.target.connections.values().all(|connection| connection.lane != Some(lane));
            is_free.then(|| own(world, id).lane = Some(lane)).map(Ok)
        })
        .await
    }

    async fn begin(&mut self) -> Outcome {
        self.call(|world, id| {
            assert!(
                own(world, id).transaction.replace(Vec::new()).is_none(),
                "BEGIN would commit what is open"
            );
            Some(Ok(()))
        })
        .await
    }

    async fn commit(&mut self) -> Outcome {
        self.request(Request::Commit).await
    }

    async fn roll_back(&mut self) -> Outcome {
        self.call(|world, id| {
            own(world, id).transaction = None;
            own(world, id).locks_checkpoint = false;
            Some(Ok(()))
        })
        .await
    }

    async fn record(&mut self, name: &str, locks: bool) -> Outcome<Option<String>> {
        assert!(name == CHECKPOINT || !locks, "only the checkpoint is locked");

        self.call(|world, id| {
            let is_held =
                world.target.connections.iter().any(|(other, it)| *other != id && it.locks_checkpoint);
            if locks && is_held {
                return None;
            }
            own(world, id).locks_checkpoint |= locks;
            Some(Ok(world.target.stored.records.get(name).cloned()))
        })
        .await
    }

    async fn set_record(&mut self, name: &str, value: Option<&str>) -> Outcome {
        self.write(&[Operation::Record { name: name.to_owned(), value: value.map(str::to_owned) }]).await
    }

    async fn records(&mut self, prefix: &str) -> Outcome<Vec<(bool, String)>> {
        self.call(|world, _| {
            let records = world.target.stored.records.iter().filter(|(name, _)| name.starts_with(prefix));
            Some(Ok(records.map(|(_, value)| (true, value.clone())).collect()))
        })
        .await
    }

    async fn insert(
        &mut self,
        table: &TableName,
        (columns, rows): &(u64, Vec<Row>),
        replaces: bool,
    ) -> Outcome {
        self.write(&[Operation::Insert {
            table: table.clone(),
            columns: *columns,
            rows: rows.clone(),
            replaces,
        }])
        .await?;

        self.call(|world, id| {
            let is_victim = world.has_faults && chance(&mut world.rng, 100);
            world.mark("a chunk meets a deadlock", is_victim);
            own(world, id).transaction.take_if(|_| is_victim);
            Some(if is_victim { Err(Error::Deadlock(table.to_string())) } else { Ok(()) })
        })
        .await
    }

    async fn apply(&mut self, writes: &[Write<'_, (u64, RowChange)>]) -> Outcome {
        if self.world.lock().awaits_operator() {
            return Err(Error::Permanent("MG8: the run goes on after a warning of the target".to_owned()));
        }

        let mut rounds = Rounds::default();
        let mut broken = Ok(());
        for &Write { ref table, rows: &(columns, change), expectation } in writes {
            broken = broken.and_then(|()| self.check_broken(&table.to_string()));
            if broken.is_ok() {
                let row = free_row(&self.world.lock().target.stored.database, table, change);
                rounds.add(row, Operation::Change { table: table.clone(), columns, change, expectation });
            }
            self.world
                .lock()
                .mark("a change meets a table that is partly loaded", expectation == Expectation::AnyRows);
        }

        // Any order within a round must do, and this one is the furthest from the log's.
        let operations = rounds.finish().into_iter().flat_map(|round| round.into_iter().rev());
        self.write(&Vec::from_iter(operations)).await.and(broken)
    }

    async fn execute(&mut self, text: &str, context: Option<&()>) -> Outcome {
        self.world.lock().mark(
            "a table that is partly loaded is emptied",
            context.is_none() && text.starts_with("TRUNCATE"),
        );
        context.map(|()| self.check_broken(text)).transpose()?;

        let is_in_transaction = self.call(|world, id| Some(Ok(own(world, id).transaction.is_some()))).await?;
        assert!(!is_in_transaction, "{text} would commit what is open");

        let may_warn = context.is_some() && text.ends_with(" ADD");
        self.has_warning = self
            .call(|world, id| {
                let warns = may_warn && world.has_faults && chance(&mut world.rng, 6);
                own(world, id).has_warning = warns;
                Some(Ok(warns))
            })
            .await?;
        self.request(Request::Execute(text.to_owned())).await
    }

    fn warnings(&mut self) -> Vec<Warning> {
        vec![Warning::new(
            if self.has_warning { "Warning" } else { "Note" },
            1265,
            "Data truncated".to_owned(),
        )]
    }

    async fn halt(&mut self, waits: bool) -> Outcome<Option<Halt>> {
        self.world.lock().mark("the sync stands still for a comparison", waits);
        self.call(|world, _| Some(Ok(world.target.halt.clone()))).await
    }

    async fn definition(&mut self, name: &TableName) -> Outcome<Option<String>> {
        self.read(|database| match database.tables.get(name) {
            Some(table) => Some(table.definition(name)),
            None => (name.is_schema() && database.schemas.contains(&name.schema)).then(|| name.to_string()),
        })
        .await
    }

    async fn is_empty(&mut self, name: &TableName) -> Outcome<bool> {
        self.read(|database| match database.tables.get(name) {
            Some(table) => table.rows.is_empty(),
            None => database.tables.keys().all(|table| table.schema != name.schema),
        })
        .await
    }

    async fn has_key(&mut self, table: &TableName, _: &[String]) -> Outcome<bool> {
        self.read(|database| database.tables.get(table).is_some_and(|table| table.key != KeyKind::None)).await
    }
}
