//! A session of the target, with the subtask's records and lanes.

use super::{
    Databases, Target,
    changes::{Modes, Renderer, Statement, TargetTable},
    connection::{Connection, OWN_VARIABLES, lasting},
    context::Context,
    layout::{self, Layout},
    log::RowsEvent,
    merge::Merger,
    snapshot::Values,
    sql, tidb,
};
use mysql_async::prelude::{FromRow, Queryable as _};
use quorate_migration::{
    error::{Error, Outcome},
    limits::LANES,
    name::TableName,
    servers::{self, Expectation, Write},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The table in the meta schema that has the records of all tasks.
const RECORDS: &str = "quorate_records";
/// How long a session waits for its lane, in seconds. The one before may have a large transaction to roll back.
const LANE_SECONDS: u32 = 60;
/// `ER_NO_SUCH_THREAD`.
const ENDED_ALREADY: u16 = 1094;

pub(super) struct Session {
    target: Arc<Target>,
    pub(super) connection: Connection,
    /// What is known of the target's tables since the last statement that may have changed them.
    tables: BTreeMap<TableName, TargetTable>,
    /// Each column that a foreign key refers to.
    references: Option<Vec<(TableName, String)>>,
}

impl Session {
    pub(super) async fn open(target: &Arc<Target>) -> Outcome<Self> {
        let connection = Connection::open(&target.endpoint, &target.task.target.session).await?;
        tidb::require_version(&target.endpoint.name, &connection.settings)?;

        Ok(Self { target: Arc::clone(target), connection, tables: BTreeMap::new(), references: None })
    }

    pub(super) fn records_table(&self) -> TableName {
        TableName::new(&self.target.task.meta_schema, RECORDS)
    }

    /// Creates the table of the records, unless it is there.
    pub(super) async fn create_records(&mut self) -> Outcome {
        let table = self.records_table();

        // Even `IF NOT EXISTS` needs the right to create, so it is not tried in vain.
        if servers::Session::definition(self, &table).await?.is_some() {
            return Ok(());
        }

        let schema = TableName::of_schema(&table.schema);
        self.run_own(&format!(
            "CREATE DATABASE IF NOT EXISTS {schema}; CREATE TABLE IF NOT EXISTS {table} (task VARBINARY(63) NOT NULL, \
             source VARBINARY(32) NOT NULL, name VARBINARY(600) NOT NULL, \
             value MEDIUMTEXT CHARACTER SET utf8mb4 NOT NULL, PRIMARY KEY (task, source, name)) ENGINE=InnoDB"
        ))
        .await
    }

    /// Deletes all records of the subtask.
    pub(super) async fn remove_records(&mut self) -> Outcome {
        self.create_records().await?;
        self.run_own(&format!("DELETE FROM {} WHERE {}", self.records_table(), self.own_records())).await
    }

    fn own_records(&self) -> String {
        format!("task = {} AND source = {}", bytes(&self.target.name), bytes(&self.target.source))
    }

    /// Runs a statement that is not about the user's data.
    async fn run_own(&mut self, statement: &str) -> Outcome {
        self.connection.run(statement.as_bytes()).await.map_err(lasting)
    }

    pub(super) async fn query<T: FromRow + Send + 'static>(&mut self, query: &str) -> Outcome<Vec<T>> {
        let rows = self.connection.conn.query(query).await;
        rows.map_err(|error| lasting(self.target.endpoint.refused(&error, query.as_bytes())))
    }

    /// The name of a lane's lock.
    fn lock_name(&self, lane: u32) -> String {
        format!("'{}{lane}'", self.target.lock_prefix())
    }

    /// Whether the server takes names of tables and schemas that differ only in case for the same.
    fn folds_names(&self) -> bool {
        self.connection.settings.get("lower_case_table_names") != Some("0")
    }

    pub(super) async fn text_of_definition(&mut self, name: &TableName) -> Outcome<Option<String>> {
        let text = layout::definition(&mut self.connection.conn, name).await;
        let text = text.map_err(|error| self.target.endpoint.failed(&error))?;
        Ok(text.map(|text| String::from_utf8_lossy(&text).into_owned()))
    }

    /// Reads what is to be known of a table, unless it is known. A table that cannot be written is a rejection.
    pub(super) async fn describe(&mut self, name: &TableName) -> Outcome<&TargetTable> {
        if !self.tables.contains_key(name) {
            let Connection { conn, endpoint, .. } = &mut self.connection;
            let refused = |error| endpoint.refused(&error, format!("SHOW COLUMNS FROM {name}").as_bytes());
            let layout = Layout::read(conn, name).await.map_err(refused)?;
            let statuses = layout::statuses(conn, name).await.map_err(refused)?;

            let status = statuses.iter().find(|status| status.name == *name).or(statuses.first());
            if let Some(obstacle) = status.and_then(|status| status.obstacle.as_ref()) {
                return Err(Error::Rejected(format!("{name} cannot be written in the target: {obstacle}")));
            }
            self.tables.insert(name.clone(), TargetTable { name: name.clone(), layout, referenced: None });
        }
        Ok(&self.tables[name])
    }

    /// Finds the columns of a described table that foreign keys refer to. That is slow on a server with many tables.
    async fn find_references(&mut self, name: &TableName) -> Outcome {
        if self.references.is_none() {
            let query = "SELECT DISTINCT REFERENCED_TABLE_SCHEMA, REFERENCED_TABLE_NAME, REFERENCED_COLUMN_NAME \
                FROM information_schema.KEY_COLUMN_USAGE WHERE REFERENCED_TABLE_NAME IS NOT NULL";
            let rows = self.query::<(String, String, String)>(query).await?.into_iter();
            self.references =
                Some(rows.map(|(schema, table, column)| (TableName::new(schema, table), column)).collect());
        }

        let folds_names = self.folds_names();
        let is_it = |parent: &TableName| {
            parent == name
                || (folds_names && parent.to_string().to_lowercase() == name.to_string().to_lowercase())
        };
        let table = self.tables.get_mut(name).expect("the table is described");
        let columns = self.references.iter().flatten().filter(|(parent, _)| is_it(parent));
        table.referenced = Some(columns.filter_map(|(_, column)| table.layout.place(column)).collect());
        Ok(())
    }

    async fn queue(&mut self, write: &Write<'_, RowsEvent>, merger: &mut Merger) -> Outcome {
        let needs_references = write.rows.may_cascade && write.rows.rows.has_old_rows();
        if self.describe(&write.table).await?.referenced.is_none() && needs_references {
            self.find_references(&write.table).await?;
        }

        let table = &self.tables[&write.table];
        let is_parent = needs_references && table.referenced.as_ref().is_some_and(|it| !it.is_empty());
        if is_parent && write.expectation == Expectation::AnyRows && self.target.instance.safe_mode {
            return Err(Error::Rejected(format!(
                "safe-mode would lose what cascades from {}: turn it off",
                table.name
            )));
        }

        let logged = write.rows.charsets.iter().flatten().map(String::as_str);
        if let Some(why) =
            tidb::refusal(&self.connection.settings, &table.name, logged.chain(table.layout.charsets()))
        {
            return Err(Error::Rejected(why));
        }

        let mut renderer = Renderer::new(write.rows, table, write.expectation)?;
        loop {
            let statements = renderer.next()?;
            if statements.is_empty() {
                return Ok(());
            }
            for statement in Vec::from_iter(statements.into_iter().flat_map(|it| merger.add(it))) {
                self.connection.queue(&statement).await?;
            }
        }
    }

    /// Sets the variables of a source's session. Returns the statement that sets them back.
    async fn enter(&mut self, context: &Context, statement: &str) -> Outcome<String> {
        let assignments =
            context.assignments(statement, &self.connection.settings, &self.target.task.time_zone)?;
        let set = Vec::from_iter(assignments.iter().map(|(name, value)| format!("{name} = {value}")));
        self.connection.run(format!("SET {}", set.join(", ")).as_bytes()).await?;

        // A target of the other flavour may lack the collation, and then takes the default of its character set.
        if let Some((charset, collation)) = &context.server_collation {
            let set = |name: &str, value| format!("SET {name} = {}", sql::text(value)).into_bytes();
            if let Err(Error::Rejected(_)) = self.connection.run(&set("collation_server", collation)).await {
                self.connection.run(&set("character_set_server", charset)).await?;
            }
        }

        let names = assignments.iter().map(|(name, _)| *name).chain(["collation_server"]);
        let own =
            |name| OWN_VARIABLES.iter().find(|(own, _)| *own == name).map_or("DEFAULT", |(_, value)| value);
        Ok(format!("SET {}", Vec::from_iter(names.map(|name| format!("{name} = {}", own(name)))).join(", ")))
    }
}

fn bytes(text: &str) -> String {
    sql::hex_string(sql::BINARY, text.as_bytes())
}

impl servers::Session<Databases> for Session {
    async fn evict(&mut self) -> Outcome {
        if self.connection.settings.is_tidb() {
            return tidb::evict(&mut self.connection, &self.target.lock_prefix()).await;
        }

        let holders = Vec::from_iter(
            (0..=LANES.0).map(|lane| format!("SELECT IS_USED_LOCK({})", self.lock_name(lane))),
        );

        for id in self.query::<Option<u64>>(&holders.join(" UNION ")).await?.into_iter().flatten() {
            match self.connection.conn.query_drop(format!("KILL {id}")).await {
                Err(mysql_async::Error::Server(error)) if error.code == ENDED_ALREADY => {}
                killed => killed.map_err(|error| self.target.endpoint.failed(&error))?,
            }
        }
        Ok(())
    }

    async fn hold(&mut self, lane: u32) -> Outcome {
        if self.connection.settings.is_tidb() {
            self.run_own(&format!("SET tidb_session_alias = {}", self.lock_name(lane))).await?;
        }

        let query = format!("SELECT GET_LOCK({}, {LANE_SECONDS})", self.lock_name(lane));
        if self.query::<Option<u8>>(&query).await? == [Some(1)] {
            return Ok(());
        }
        Err(Error::Transient(format!(
            "{}: a session of an earlier run has not ended yet",
            self.target.endpoint.name
        )))
    }

    async fn begin(&mut self) -> Outcome {
        // In an optimistic transaction of TiDB, the fence would lock nothing. Other servers see a comment.
        self.run_own("BEGIN /*T! PESSIMISTIC */").await
    }

    async fn commit(&mut self) -> Outcome {
        self.run_own("COMMIT AND NO CHAIN NO RELEASE").await
    }

    async fn roll_back(&mut self) -> Outcome {
        self.connection.discard();
        self.run_own("ROLLBACK AND NO CHAIN NO RELEASE").await
    }

    async fn record(&mut self, name: &str, locks: bool) -> Outcome<Option<String>> {
        let lock = if locks { " FOR UPDATE" } else { "" };
        let query = format!(
            "SELECT value FROM {} WHERE {} AND name = {}{lock}",
            self.records_table(),
            self.own_records(),
            bytes(name)
        );
        Ok(self.query(&query).await?.pop())
    }

    async fn set_record(&mut self, name: &str, value: Option<&str>) -> Outcome {
        let table = self.records_table();
        let name = bytes(name);

        let statement = match value.map(sql::text) {
            None => format!("DELETE FROM {table} WHERE {} AND name = {name}", self.own_records()),
            Some(value) => format!(
                "INSERT INTO {table} VALUES ({}, {}, {name}, {value}) ON DUPLICATE KEY UPDATE value = {value}",
                bytes(&self.target.name),
                bytes(&self.target.source)
            ),
        };
        self.run_own(&statement).await
    }

    async fn records(&mut self, prefix: &str) -> Outcome<Vec<(bool, String)>> {
        let query = format!(
            "SELECT source = {}, value FROM {} WHERE task = {} AND LEFT(name, {}) = {}",
            bytes(&self.target.source),
            self.records_table(),
            bytes(&self.target.name),
            prefix.len(),
            bytes(prefix)
        );
        self.query(&query).await
    }

    async fn insert(&mut self, table: &TableName, rows: &Values, replaces: bool) -> Outcome {
        self.describe(table).await?;

        let verb = if replaces { "REPLACE" } else { "INSERT" };
        let sql = [format!("{verb} INTO {table}").as_bytes(), &rows.sql].concat();
        let modes = Modes { cascades: false, has_invalid_enum: rows.has_invalid_enum };
        self.connection.queue(&Statement { sql, modes, ..Statement::default() }).await?;
        self.connection.flush().await
    }

    async fn apply(&mut self, writes: &[Write<'_, RowsEvent>]) -> Outcome {
        let mut merger = Merger::default();
        for write in writes {
            self.queue(write, &mut merger).await?;
        }

        for statement in merger.take() {
            self.connection.queue(&statement).await?;
        }
        self.connection.flush().await
    }

    async fn execute(&mut self, text: &str, context: Option<&Context>) -> Outcome {
        self.tables.clear();
        self.references = None;
        self.connection.set_modes(Modes::default());
        self.connection.flush().await?;

        let Some(context) = context else { return self.connection.run(text.as_bytes()).await };
        let leave = self.enter(context, text).await?;
        let result = self.connection.run(text.as_bytes()).await;
        self.run_own(&leave).await.and(result)
    }

    async fn definition(&mut self, name: &TableName) -> Outcome<Option<String>> {
        Ok(self.text_of_definition(name).await?.as_deref().map(layout::without_counter))
    }

    async fn is_empty(&mut self, name: &TableName) -> Outcome<bool> {
        let fold = if self.folds_names() { "LOWER" } else { "" };
        let within = |table: &str, column: &str| {
            let schema = sql::text(&name.schema);
            format!(
                "(SELECT 1 FROM information_schema.{table} WHERE {fold}({column}) = {fold}({schema}) LIMIT 1)"
            )
        };
        let query = if name.is_schema() {
            [
                within("TABLES", "TABLE_SCHEMA"),
                within("ROUTINES", "ROUTINE_SCHEMA"),
                within("EVENTS", "EVENT_SCHEMA"),
            ]
            .join(" UNION ")
        } else {
            format!("SELECT 1 FROM {name} LIMIT 1")
        };
        Ok(self.query::<u8>(&query).await?.is_empty())
    }

    async fn has_key(&mut self, table: &TableName, columns: &[String]) -> Outcome<bool> {
        let layout = &self.describe(table).await.map_err(lasting)?.layout;
        let wanted: Option<BTreeSet<_>> = columns.iter().map(|name| layout.place(name)).collect();
        Ok(layout.keys.iter().any(|key| wanted == Some(key.iter().copied().collect())))
    }
}
