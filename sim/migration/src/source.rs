//! The source: a database that is written to at random, with its log and all its past states.

use crate::database::{Database, IDS, KeyKind, Row, RowChange, Table, foreign_table, prepared_tables};
use quorate_base::random::Rng;
use quorate_migration::{name::TableName, position::Position};

/// A transaction has this many bytes in the log. Events without content may follow it within them.
const TRANSACTION_BYTES: u64 = 10;

/// The tables at the start: schema, name, key and parent. Each child's name comes before that of its parent.
const FIRST_TABLES: [(&str, &str, KeyKind, Option<&str>); 13] = [
    ("shop", "a_child", KeyKind::Id, Some("parent")),
    ("shop", "a_keyed_child", KeyKind::ParentAndId, Some("parent")),
    ("shop", "parent", KeyKind::Id, None),
    ("shop", "tree", KeyKind::Id, Some("tree")),
    ("shop", "keyless", KeyKind::None, None),
    ("shard", "t1", KeyKind::Id, None),
    ("shard", "t2", KeyKind::Id, None),
    ("ignored", "t", KeyKind::Id, None),
    ("online", "t", KeyKind::Id, None),
    ("prepared", "early", KeyKind::Id, None),
    ("app", "t0", KeyKind::Id, None),
    ("app", "t1", KeyKind::Id, None),
    ("extra", "t0", KeyKind::Id, None),
];
/// The schemas whose tables get no plain `ALTER`.
const UNALTERED_SCHEMAS: [&str; 3] = ["shard", "online", "prepared"];
/// A seed takes one of these, and changes its tables more often than the others.
const FAVOURITES: [&[(&str, &str)]; 3] =
    [&[], &[("shop", "parent"), ("shop", "a_keyed_child")], &[("shard", "t1")]];
/// The schemas of tables that come and go.
const PASSING_SCHEMAS: [&str; 2] = ["app", "extra"];

/// A transaction in the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Logged {
    pub(crate) statement: Option<String>,
    /// Each with its table, and the number of that table's columns.
    pub(crate) changes: Vec<(TableName, u64, RowChange)>,
}

pub(crate) struct Source {
    /// The state before each transaction, and the present one.
    pub(crate) states: Vec<Database>,
    pub(crate) log: Vec<Logged>,
    /// Whether it is followed by transaction ids.
    pub(crate) has_gtids: bool,
    /// The tables that most changes are of.
    favourites: &'static [(&'static str, &'static str)],
    /// Counts failovers, each of which brings other files.
    pub(crate) server: u64,
}

pub(crate) fn chance(rng: &mut Rng, one_in: u64) -> bool {
    rng.range(1, one_in) == 1
}

pub(crate) fn pick<T>(rng: &mut Rng, items: impl IntoIterator<Item = T>) -> Option<T> {
    let mut items = Vec::from_iter(items);
    let last = items.len().checked_sub(1)?;
    Some(items.swap_remove(rng.range(0, last as u64) as usize))
}

/// The shard of a table's rows.
pub(crate) fn shard_of(name: &TableName) -> u64 {
    u64::from(name.table == "t2" && name.schema == "shard")
}

impl Source {
    pub(crate) fn new(rng: &mut Rng) -> Self {
        let mut database = Database::default();
        for (schema, name, key, parent) in FIRST_TABLES {
            let table = Table::new(key, parent.map(|parent| TableName::new(schema, parent)));
            database.schemas.insert(schema.to_owned());
            database.execute(&table.definition(&TableName::new(schema, name))).expect("the names differ");
        }

        let favourites = pick(rng, FAVOURITES).expect("there are some");
        for _ in 0..rng.range(0, 250) {
            change_row(rng, &mut database, favourites, true);
        }
        Self { states: vec![database], log: Vec::new(), has_gtids: chance(rng, 2), favourites, server: 1 }
    }

    pub(crate) fn now(&self) -> &Database {
        self.states.last().expect("there is a first state")
    }

    /// The position after so many transactions. `is_padded`: behind the events without content that follow them.
    pub(crate) fn position(&self, count: usize, is_padded: bool) -> Position {
        // Offsets of an earlier server are higher, so that none can be compared by mistake.
        let log = format!("log.{}", 1_000 - self.server);
        let offset = count as u64 * TRANSACTION_BYTES + u64::from(is_padded);
        let gtids = self.has_gtids.then(|| format!("0-1-{count}").parse().expect("that is an id"));
        Position { log, offset, fingerprint: None, gtids }
    }

    /// How many transactions are before a position.
    pub(crate) const fn count(position: &Position) -> usize {
        (position.offset / TRANSACTION_BYTES) as usize
    }

    /// Commits a random transaction. One in `statements` defines something.
    pub(crate) fn write(&mut self, rng: &mut Rng, statements: u64) {
        let mut database = self.now().clone();
        let mut logged = Logged::default();

        if chance(rng, statements) {
            let text =
                if chance(rng, 4) { online_step(rng, &mut database) } else { statement(rng, &database) };
            if database.execute(&text).is_err() && !text.contains("IF EXISTS") {
                return;
            }
            // `CREATE TABLE … SELECT` has its rows in the same transaction.
            let created = database
                .tables
                .keys()
                .find(|name| text.starts_with(&format!("CREATE TABLE {name}")))
                .cloned();
            if let Some(name) = created.filter(|_| chance(rng, 2)) {
                logged
                    .changes
                    .extend((0..3).filter_map(|_| change_row_of(rng, &mut database, name.clone(), true)));
            }
            logged.statement = Some(text);
        } else {
            logged.changes.extend(
                (0..rng.range(1, 4)).filter_map(|_| change_row(rng, &mut database, self.favourites, false)),
            );
        }

        self.states.push(database);
        self.log.push(logged);
    }

    /// Commits a statement that changes the order of a table's keys, if that is a table whose keys may change.
    pub(crate) fn reverse(&mut self, table: &TableName) {
        if PASSING_SCHEMAS.contains(&table.schema.as_str()) {
            self.define(format!("ALTER TABLE {table} REVERSE"));
        }
    }

    /// Commits a statement, unless it fails.
    pub(crate) fn define(&mut self, text: String) {
        let mut database = self.now().clone();

        if database.execute(&text).is_ok() {
            self.states.push(database);
            self.log.push(Logged { statement: Some(text), changes: Vec::new() });
        }
    }
}

/// The table that is changed as gh-ost does it.
pub(crate) fn online_table() -> TableName {
    TableName::new("online", "t")
}

/// The next statement of that tool.
fn online_step(rng: &mut Rng, database: &mut Database) -> String {
    let table = online_table();
    let [shadow, trash] = ["_t_gho", "_t_del"].map(|name| TableName::new("online", name));
    let original = database.tables[&table].clone();
    if database.tables.contains_key(&trash) {
        return format!("DROP TABLE {trash}");
    }

    match (database.tables.get_mut(&shadow), rng.range(0, 5)) {
        (None, _) => original.definition(&shadow),
        (Some(_), 0) => format!("DROP TABLE {shadow}"),
        (Some(filled), 1..=4) if filled.columns > original.columns => {
            filled.rows = original.rows;
            format!("RENAME TABLE {table} TO {trash}, {shadow} TO {table}")
        }
        (Some(_), _) => format!("ALTER TABLE {shadow} ADD"),
    }
}

/// A statement, which may fail.
fn statement(rng: &mut Rng, database: &Database) -> String {
    let schema = PASSING_SCHEMAS[usize::from(chance(rng, 3))];
    let [one, other] = [(); 2].map(|()| TableName::new(schema, format!("t{}", rng.range(0, 2))));
    let lasting =
        pick(rng, database.tables.keys().filter(|name| !UNALTERED_SCHEMAS.contains(&name.schema.as_str())))
            .expect("tables last");

    match rng.range(0, 17) {
        0..=2 => Table::new(if chance(rng, 3) { KeyKind::None } else { KeyKind::Id }, None).definition(&one),
        3 => format!("DROP TABLE {one}"),
        4 => format!("DROP TABLE {one}, {other}"),
        5 => format!("TRUNCATE TABLE {one}"),
        6 | 7 => format!("RENAME TABLE {one} TO {other}"),
        8 => format!("RENAME TABLE {one} TO `{schema}`.`x`, {other} TO {one}, `{schema}`.`x` TO {other}"),
        9 | 10 => format!("ALTER TABLE {one} REVERSE"),
        11 | 12 => format!("ALTER TABLE {lasting} ADD"),
        13 if database.schemas.contains("extra") => "DROP DATABASE `extra`".to_owned(),
        13 | 14 => "CREATE DATABASE `extra`".to_owned(),
        15 if chance(rng, 2) => format!("DROP TABLE IF EXISTS {}", foreign_table()),
        16 => Table::new(KeyKind::Id, None).definition(&prepared_tables()[1]),
        17 => Table::new(KeyKind::Id, Some(TableName::new("shop", "parent")))
            .definition(&TableName::new("shop", "late_child")),
        _ => "GRANT ALL ON *.* TO someone".to_owned(),
    }
}

fn change_row(
    rng: &mut Rng,
    database: &mut Database,
    favourites: &[(&str, &str)],
    inserts: bool,
) -> Option<(TableName, u64, RowChange)> {
    let name = match pick(rng, favourites).filter(|_| !chance(rng, 4)) {
        Some((schema, table)) => TableName::new(*schema, *table),
        None => pick(rng, database.tables.keys())?.clone(),
    };
    change_row_of(rng, database, name, inserts)
}

/// Inserts, updates or deletes a row, unless its key or its parent forbids that.
fn change_row_of(
    rng: &mut Rng,
    database: &mut Database,
    name: TableName,
    inserts: bool,
) -> Option<(TableName, u64, RowChange)> {
    let table = &database.tables[&name];
    let old = pick(rng, &table.rows).copied().filter(|_| !inserts && !chance(rng, 3));
    let parent =
        table.parent.as_ref().and_then(|parent| pick(rng, &database.tables[parent].rows)).map(|row| row.id);
    // Rows without a key are often equal.
    let ids = if table.key == KeyKind::None { 3 } else { IDS };
    let fresh = Row { shard: shard_of(&name), id: rng.range(0, ids - 1), parent, value: rng.range(0, ids) };

    let new = match (old, rng.range(0, 3)) {
        (None, _) if table.key == KeyKind::ParentAndId && parent.is_none() => return None,
        (None, _) => Some(fresh),
        (Some(_), 0) => None,
        (Some(old), 1) if table.parent.as_ref() != Some(&name) => Some(Row { id: fresh.id, ..old }),
        (Some(old), _) => Some(Row { value: fresh.value, ..old }),
    };
    let is_in_the_way = |new: &Row| table.find(new).is_some_and(|place| Some(table.rows[place]) != old);
    if table.key != KeyKind::None && new.as_ref().is_some_and(is_in_the_way) {
        return None;
    }

    let change = RowChange { old, new };
    let columns = table.columns;
    database.change(&name, change, true).expect("the change is allowed");
    Some((name, columns, change))
}
