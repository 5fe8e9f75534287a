//! A session of the target, with the subtask's records and lanes.

use super::{
    Databases, Target,
    changes::{Modes, Renderer, Statement, TargetTable},
    connection::{Connection, OWN_VARIABLES, lasting},
    context::Context,
    layout::{self, Layout},
    log::RowsEvent,
    merge::Merger,
    misread,
    snapshot::Values,
    sql, tidb,
    trail::Trail,
    zoned,
};
use crate::mysql::Flavor;
use mysql_async::prelude::{FromRow, Queryable as _};
use quorate_migration::{
    cascades,
    error::{Error, Outcome},
    fit::Warning,
    gate,
    limits::LANES,
    name::{TableName, quote},
    record::{self, CHECKPOINT, Checkpoint},
    servers::{self, Expectation, Halt, Write},
    statement::{self, Crossing, Effect},
    task::Precondition,
};
use quorate_net::worker::Unit;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The table in the meta schema that has the records of all tasks.
const RECORDS: &str = "quorate_records";
/// How long a session waits for its lane, in seconds. The one before may have a large transaction to roll back.
const LANE_SECONDS: u32 = 60;
/// `ER_NO_SUCH_THREAD`.
const ENDED_ALREADY: u16 = 1094;
/// The name of the record of a [`Halt`], and of the lock without which that does not count.
const HALT: &str = "halt";
/// How often a sync that stands still asks whether it may go on.
const HALT_POLL: Duration = Duration::from_millis(20);
/// After so many seconds of silence, the server ends a session that asks for a halt.
const HALT_SECONDS: u32 = 30;

pub(super) struct Session {
    target: Arc<Target>,
    pub(super) connection: Connection,
    /// What is known of the target's tables since the last statement that may have changed them.
    tables: BTreeMap<TableName, TargetTable>,
    /// Each column that a foreign key refers to.
    references: Option<Vec<(TableName, String)>>,
    /// The tables that are known to have their columns in the source's order.
    ordered: BTreeSet<TableName>,
    /// Those of the last statement that was executed.
    warnings: Vec<Warning>,
    /// The columns that have got [misread] JSON from the last changes.
    misread: BTreeSet<String>,
    /// The run under whose lease it writes. `None`: it is an operator's.
    pub(super) unit: Option<Unit>,
}

impl Session {
    pub(super) async fn open(target: &Arc<Target>) -> Outcome<Self> {
        let mut connection = Connection::open(&target.endpoint, &target.task.target.session).await?;
        connection.may_round = target.task.ignores(Precondition::TableSchema);
        tidb::require_version(&target.endpoint.name, &connection.settings)?;

        Ok(Self {
            target: Arc::clone(target),
            connection,
            tables: BTreeMap::new(),
            references: None,
            ordered: BTreeSet::new(),
            warnings: Vec::new(),
            misread: BTreeSet::new(),
            unit: None,
        })
    }

    /// A worker that was frozen may not have heard that its task is stopped, and then no successor has fenced it.
    fn require_lease(&self) -> Outcome {
        if self.unit.as_ref().is_none_or(Unit::may_write) {
            return Ok(());
        }
        Err(Error::Transient("the worker's lease has ended".to_owned()))
    }

    /// The checkpoint of any subtask of the task.
    pub(super) async fn checkpoint(&mut self, of: &Target) -> Outcome<Option<Checkpoint>> {
        if self.text_of_definition(&self.records_table()).await?.is_none() {
            return Ok(None);
        }
        self.query::<String>(&self.select_record(of, CHECKPOINT))
            .await?
            .pop()
            .as_deref()
            .map(record::decode)
            .transpose()
    }

    fn select_record(&self, of: &Target, name: &str) -> String {
        format!(
            "SELECT value FROM {} WHERE {} AND name = {}",
            self.records_table(),
            records_of(of),
            bytes(name)
        )
    }

    /// Whether a worker runs the subtask.
    pub(super) async fn has_worker(&mut self) -> Outcome<bool> {
        Ok(self.query::<Option<u64>>(&format!("SELECT IS_USED_LOCK({})", self.lock_name(0))).await? != [None])
    }

    /// Asks the worker for a halt, or withdraws that. It also ends with this session.
    pub(super) async fn ask_for(&mut self, halt: Option<&Halt>) -> Outcome {
        if halt == Some(&Halt::Now) {
            self.run_own(&format!("SET wait_timeout = {HALT_SECONDS}")).await?;

            let lock = format!("SELECT GET_LOCK({}, {HALT_SECONDS})", self.lock_name(HALT));
            if self.query::<Option<u8>>(&lock).await? != [Some(1)] {
                return Err(Error::Transient("another comparison of this task is just beginning".to_owned()));
            }
        }

        let value = halt.map(|halt| serde_json::to_string(halt).expect("a halt has only texts and numbers"));
        servers::Session::set_record(self, HALT, value.as_deref()).await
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
        self.run_own(&format!("DELETE FROM {} WHERE {}", self.records_table(), records_of(&self.target)))
            .await
    }

    /// Runs a statement that is not about the user's data.
    async fn run_own(&mut self, statement: &str) -> Outcome {
        self.connection.run(statement.as_bytes()).await.map_err(lasting)
    }

    pub(super) async fn query<T: FromRow + Send + 'static>(&mut self, query: &str) -> Outcome<Vec<T>> {
        let rows = self.connection.conn.query(query).await;
        rows.map_err(|error| lasting(self.target.endpoint.refused(&error, query.as_bytes())))
    }

    /// The name of the lock of a lane, or of a halt.
    fn lock_name(&self, lane: impl std::fmt::Display) -> String {
        format!("'{}{lane}'", self.target.lock_prefix())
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

            let is_trusted = self.target.task.ignores(Precondition::TableSchema);
            let flavor = self.connection.settings.flavor();
            let mut zoned = Vec::new();
            if layout.has_generated() && !is_trusted {
                let definition = self.text_of_definition(name).await?.unwrap_or_default();
                zoned.extend(zoned::columns(&definition, &layout).into_iter().map(|(place, _)| place));
            }
            let mut documents = Vec::new();
            if flavor == Flavor::MySql && layout.columns.iter().any(misread::may_be_json) && !is_trusted {
                documents =
                    misread::columns(&self.text_of_definition(name).await?.unwrap_or_default(), &layout);
            }

            self.tables.insert(
                name.clone(),
                TargetTable {
                    name: name.clone(),
                    layout,
                    flavor,
                    referenced: None,
                    losses: None,
                    is_trusted,
                    documents,
                    zoned,
                },
            );
        }
        Ok(&self.tables[name])
    }

    /// Finds the columns of a described table that foreign keys refer to. That is slow on a server with many tables.
    async fn find_references(&mut self, name: &TableName) -> Outcome {
        if self.references.is_none() {
            // In MariaDB, `DISTINCT` would take names that differ only in case for one.
            let query = "SELECT REFERENCED_TABLE_SCHEMA, REFERENCED_TABLE_NAME, REFERENCED_COLUMN_NAME \
                FROM information_schema.KEY_COLUMN_USAGE WHERE REFERENCED_TABLE_NAME IS NOT NULL";
            let rows = self.query::<(String, String, String)>(query).await?.into_iter();
            self.references =
                Some(rows.map(|(schema, table, column)| (TableName::new(schema, table), column)).collect());
        }

        let folds = servers::Session::folds_names(self);
        let table = self.tables.get_mut(name).expect("the table is described");
        let columns = self.references.iter().flatten().filter(|(parent, _)| parent.is_same(name, folds));
        table.referenced = Some(columns.filter_map(|(_, column)| table.layout.place(column)).collect());
        Ok(())
    }

    async fn queue(
        &mut self,
        write: &Write<'_, RowsEvent>,
        merger: &mut Merger,
        trail: &mut Trail,
    ) -> Outcome {
        let needs_references = write.rows.may_cascade && write.rows.rows.has_old_rows();
        if self.describe(&write.table).await?.referenced.is_none() && needs_references {
            self.find_references(&write.table).await?;
        }

        let TargetTable { layout, losses, .. } = &self.tables[&write.table];
        if write.rows.follows_delete && layout.keys.is_empty() && losses.is_none() {
            let losses = cascades::losses::<Databases>(self, &write.table).await?;
            self.tables.get_mut(&write.table).expect("the table is described").losses = Some(losses);
        }
        trail.enter(write.rows.statement);

        let goes_by_order =
            !write.rows.table.has_names && !self.target.task.ignores(Precondition::TableSchema);
        if goes_by_order && !self.ordered.contains(&write.table) {
            let columns =
                Vec::from_iter(self.tables[&write.table].layout.columns.iter().map(|it| it.name.clone()));
            gate::require_order::<Databases>(self, &write.table, &columns).await?;
            self.ordered.insert(write.table.clone());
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

        let may_round = table.layout.has_generated();
        let texts = table.layout.watched_texts();
        let mut renderer = Renderer::new(write.rows, table, write.expectation)?;
        loop {
            let statements = renderer.next(trail)?;
            if statements.is_empty() {
                self.misread.extend(renderer.misread);
                return Ok(());
            }
            for statement in Vec::from_iter(
                statements
                    .into_iter()
                    .flat_map(|it| merger.add(Statement { may_round, texts: texts.clone(), ..it })),
            ) {
                self.connection.queue(&statement).await?;
            }
        }
    }

    /// In the parent of a foreign key, MariaDB turns only ASCII into lower case. The key would then refer to no table.
    fn with_folded_parents(&self, text: &str, context: Option<&Context>) -> Outcome<String> {
        let settings = &self.connection.settings;
        let is_affected =
            settings.flavor() == Flavor::MariaDb && settings.get("lower_case_table_names") == Some("1");
        if !is_affected || text.is_ascii() || !text.to_ascii_uppercase().contains("REFERENCES") {
            return Ok(text.to_owned());
        }

        let parsed = statement::Statement::parse(text, "", context.map(|it| it.dialect).unwrap_or_default());
        match parsed.effect {
            Effect::CreateTable { replaces: false, .. } | Effect::AlterTable { .. } => {
                parsed.rewritten(|name| Ok(name.folded()))
            }
            _ => Ok(text.to_owned()),
        }
    }

    async fn run_and_note(&mut self, statement: &str) -> Outcome {
        self.require_lease()?;
        self.connection.run(statement.as_bytes()).await?;
        self.warnings = self.connection.warnings().await?;
        Ok(())
    }

    /// Sets the variables of a source's session. Returns the statement that sets them back.
    async fn enter(&mut self, context: &Context, statement: &str) -> Outcome<String> {
        let target = Arc::clone(&self.target);
        let mut own_zone = None;
        for zone in context.zones(&self.connection.settings, &target.task.time_zone) {
            if let Some(query) = context.query_for_local_time(zone)
                && self.query::<Option<String>>(&query).await?.first() == Some(&context.local_time)
            {
                own_zone.get_or_insert(zone);
            }
        }

        let assignments = context.assignments(statement, &self.connection.settings, own_zone)?;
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

fn records_of(subtask: &Target) -> String {
    format!("task = {} AND source = {}", bytes(&subtask.name), bytes(&subtask.source))
}

fn bytes(text: &str) -> String {
    sql::hex_string(sql::BINARY, text.as_bytes())
}

impl servers::Session<Databases> for Session {
    async fn evict(&mut self) -> Outcome {
        self.require_lease()?;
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
        self.require_lease()?;
        self.run_own("COMMIT AND NO CHAIN NO RELEASE").await
    }

    async fn roll_back(&mut self) -> Outcome {
        self.connection.roll_back().await
    }

    async fn record(&mut self, name: &str, locks: bool) -> Outcome<Option<String>> {
        let lock = if locks { " FOR UPDATE" } else { "" };
        let query = self.select_record(&self.target, name) + lock;
        Ok(self.query(&query).await?.pop())
    }

    async fn set_record(&mut self, name: &str, value: Option<&str>) -> Outcome {
        let table = self.records_table();
        let name = bytes(name);

        let statement = match value.map(sql::text) {
            None => format!("DELETE FROM {table} WHERE {} AND name = {name}", records_of(&self.target)),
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
        let ignores = self.target.ignores_duplicates;
        let layout = &self.describe(table).await?.layout;

        let verb = if replaces && !ignores { "REPLACE" } else { "INSERT" };
        let mut sql = [format!("{verb} INTO {table}").as_bytes(), &rows.sql].concat();
        // `INSERT IGNORE` would also cut values to fit.
        if let Some(column) = layout.stored().first().filter(|_| ignores) {
            sql.extend(format!(" ON DUPLICATE KEY UPDATE {0} = {0}", quote(&column.name)).bytes());
        }

        let may_round = layout.has_generated();
        let texts = layout.watched_texts();
        let empty_enums = rows.empty_enums;
        let modes = Modes { cascades: false, has_invalid_enum: empty_enums > 0 };
        self.connection
            .queue(&Statement { sql, modes, empty_enums, may_round, texts, ..Statement::default() })
            .await?;
        self.connection.flush().await?;

        match rows.recomputed.as_ref().filter(|_| !ignores) {
            Some(recomputed) => {
                recomputed.check(&mut self.connection, table, &self.tables[table].layout).await
            }
            None => Ok(()),
        }
    }

    async fn apply(&mut self, writes: &[Write<'_, RowsEvent>]) -> Outcome {
        self.misread.clear();
        let mut merger = Merger::default();
        let mut trail = Trail::default();
        for write in writes {
            self.queue(write, &mut merger, &mut trail).await?;
        }

        for statement in merger.take() {
            self.connection.queue(&statement).await?;
        }
        self.connection.flush().await
    }

    async fn execute(&mut self, text: &str, context: Option<&Context>) -> Outcome {
        self.tables.clear();
        self.ordered.clear();
        self.references = None;
        self.connection.set_modes(Modes::default());
        self.connection.flush().await?;

        let text = &self.with_folded_parents(text, context)?;
        let Some(context) = context else { return self.run_and_note(text).await };
        let leave = self.enter(context, text).await?;
        let result = self.run_and_note(text).await;
        self.run_own(&leave).await.and(result)
    }

    fn warnings(&mut self) -> Vec<Warning> {
        std::mem::take(&mut self.warnings)
    }

    fn caveats(&mut self) -> BTreeMap<String, String> {
        let why = || format!("{}, and it has got such a value", misread::CAVEAT);
        std::mem::take(&mut self.misread).into_iter().map(|column| (column, why())).collect()
    }

    async fn halt(&mut self, waits: bool) -> Outcome<Option<Halt>> {
        if waits {
            tokio::time::sleep(HALT_POLL).await;
        }

        let Some(text) = self.record(HALT, false).await? else { return Ok(None) };
        let holder =
            self.query::<Option<u64>>(&format!("SELECT IS_USED_LOCK({})", self.lock_name(HALT))).await?;
        (holder != [None]).then(|| record::decode(&text)).transpose()
    }

    fn folds_names(&self) -> bool {
        self.connection.settings.get("lower_case_table_names") != Some("0")
    }

    fn crossing(&self, context: &Context) -> Option<Crossing> {
        match (context.flavor, self.connection.settings.flavor()) {
            (Flavor::MariaDb, Flavor::MySql) => Some(Crossing::IntoMySql),
            (Flavor::MySql, Flavor::MariaDb) => Some(Crossing::IntoMariaDb),
            _ => None,
        }
    }

    async fn has_row(&mut self, table: &TableName, condition: &str) -> Outcome<bool> {
        Ok(!self.query::<u8>(&format!("SELECT 1 FROM {table} WHERE {condition} LIMIT 1")).await?.is_empty())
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
