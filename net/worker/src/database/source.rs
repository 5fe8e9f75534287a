//! Asks a source for its tables and its positions.

use super::{
    defaults,
    layout::{self, Column, Layout, Status},
};
use crate::{
    Position as FilePosition,
    endpoint::from_worker,
    mysql::{Flavor, Server, Settings},
};
use mysql_async::{Conn, Row, prelude::Queryable as _};
use quorate_migration::{
    error::{Error, Outcome},
    gtid::GtidSet,
    name::TableName,
    position::Position,
    rules::Rules,
    servers::{Catalog, Table},
    statement::{ForeignKey, foreign_keys},
};

/// A session that reads gets values and definitions as they are stored, and is not ended while the target is slow.
const READING: &str = "SET NAMES utf8mb4, character_set_results = binary, time_zone = '+00:00', sql_mode = '', \
    sql_quote_show_create = 1, sql_select_limit = 18446744073709551615, \
    net_write_timeout = 3600, wait_timeout = 604800 /*M!100102 , max_statement_time = 0 */ \
    /*!50708 , max_execution_time = 0 */";

/// Without this, MySQL hides the primary keys that it has generated, which its log has all the same.
const SHOWS_GENERATED_KEYS: &str = "show_gipk_in_create_table_and_information_schema";

/// Sets a session of either server up for reading rows.
pub(super) async fn set_up_reading(connection: &mut Conn) -> mysql_async::Result<()> {
    connection.query_drop(READING).await
}

/// A table of a source.
pub(super) struct Described {
    pub(super) table: Table,
    pub(super) layout: Layout,
    /// Its definition with the next value of `AUTO_INCREMENT`.
    with_counter: String,
}

/// A connection to a source.
pub(super) struct Source {
    pub(super) server: Server,
    pub(super) connection: Conn,
    pub(super) settings: Settings,
}

impl Source {
    pub(super) async fn connect(server: &Server) -> Outcome<Self> {
        let (mut connection, settings) = server.connect().await.map_err(from_worker)?;
        server.endpoint.in_time(set_up_reading(&mut connection)).await?;
        if settings.get(SHOWS_GENERATED_KEYS) == Some("OFF") {
            server
                .endpoint
                .in_time(connection.query_drop(format!("SET {SHOWS_GENERATED_KEYS} = ON")))
                .await?;
        }

        Ok(Self { server: server.clone(), connection, settings })
    }

    pub(super) fn failed(&self, error: &mysql_async::Error) -> Error {
        self.server.endpoint.failed(error)
    }

    /// The schemas that the rules select, and the status of each of their tables and views that they select.
    pub(super) async fn statuses(&mut self, rules: &Rules) -> Outcome<(Vec<TableName>, Vec<Status>)> {
        let schemas =
            self.connection.query_map("SHOW DATABASES", |name: String| TableName::of_schema(name)).await;
        let mut schemas = schemas.map_err(|error| self.failed(&error))?;
        schemas.retain(|schema| rules.selects(schema));

        let mut statuses = Vec::new();
        for schema in &schemas {
            let all =
                layout::statuses(&mut self.connection, schema).await.map_err(|error| self.failed(&error))?;
            // The server may also list the tables of a schema whose name differs in case.
            statuses.extend(
                all.into_iter().filter(|it| it.name.schema == schema.schema && rules.selects(&it.name)),
            );
        }
        statuses.sort_by(|one, other| one.name.cmp(&other.name));
        Ok((schemas, statuses))
    }

    pub(super) async fn catalog(&mut self, rules: &Rules) -> Outcome<Catalog> {
        let (schemas, statuses) = self.statuses(rules).await?;
        let mut catalog = Catalog::default();

        for schema in schemas {
            let definition = layout::definition(&mut self.connection, &schema).await;
            let definition = definition.map_err(|error| self.failed(&error))?;
            catalog
                .schemas
                .extend(definition.map(|text| (schema, String::from_utf8_lossy(&text).into_owned())));
        }
        for status in statuses.into_iter().filter(|status| !status.is_view) {
            catalog.rows += status.rows;

            // The table was dropped after it was listed.
            let Some(Described { table, with_counter, layout }) = self.table(status).await? else { continue };
            let with_counter =
                defaults::exact(&mut self.connection, &table.name, &layout, with_counter).await;
            let with_counter = with_counter.map_err(|error| self.failed(&error))?;

            if with_counter != table.definition {
                catalog.with_counters.insert(table.name.clone(), with_counter);
            }
            catalog.tables.push(table);
        }
        Ok(catalog)
    }

    /// Describes a table. `None`: it is gone.
    pub(super) async fn table(&mut self, status: Status) -> Outcome<Option<Described>> {
        let Status { name, created, mut obstacle, .. } = status;
        let layout = Layout::read(&mut self.connection, &name).await;
        let definition = layout::definition(&mut self.connection, &name).await;
        let Some(definition) = definition.map_err(|error| self.failed(&error))? else { return Ok(None) };
        let layout = layout.map_err(|error| self.failed(&error))?;

        let hides_members =
            |column: &Column| column.members.contains('?') && column.collation.starts_with("utf8mb4");
        let loss = if str::from_utf8(&definition).is_err() {
            Some("its definition has bytes that are no text")
        } else {
            let loss = "an ENUM or a SET has a \"?\", which the server also prints for an emoji";
            layout.columns.iter().any(hides_members).then_some(loss)
        };

        let with_counter = String::from_utf8_lossy(&definition).into_owned();
        let definition = layout::without_counter(&with_counter);
        let keys = foreign_keys(&definition, &name.schema);
        if keys.is_none() {
            obstacle.get_or_insert_with(|| "its definition is not understood".to_owned());
        }
        if layout.has_hashed_key && self.settings.get("binlog_row_metadata") != Some("FULL") {
            let why =
                "the log has a hidden column for its long unique key, so it needs binlog_row_metadata=FULL";
            obstacle.get_or_insert_with(|| why.to_owned());
        }

        // Keys that cannot be read are an obstacle already.
        let mut cascades = keys.unwrap_or_default();
        cascades.retain(|it| (it.cascades_deletes || it.cascades_updates) && !self.settings.logs_cascades());
        let key = Vec::from_iter(layout.key().iter().map(|column| column.name.clone()));
        let changes_key =
            |it: &ForeignKey| it.cascades_updates && it.columns.iter().any(|column| key.contains(column));

        let has_cascading_key = cascades.iter().any(changes_key);
        let cascade_parents = cascades.into_iter().map(|it| it.parent).collect();
        let table =
            Table { name, definition, created, key, has_cascading_key, cascade_parents, loss, obstacle };
        Ok(Some(Described { table, layout, with_counter }))
    }

    /// The columns of a table. `None`: it is no longer as described.
    pub(super) async fn layout(&mut self, table: &Table) -> Outcome<Option<Layout>> {
        let statuses =
            layout::statuses(&mut self.connection, &table.name).await.map_err(|error| self.failed(&error))?;
        let Some(status) = statuses.into_iter().find(|status| status.name == table.name) else {
            return Ok(None);
        };

        Ok(self.table(status).await?.filter(|found| found.table == *table).map(|found| found.layout))
    }

    /// Fails if the server changes these schemas without logging that.
    pub(super) async fn require_logged(&mut self, schemas: &[TableName]) -> Outcome {
        let status = self.first_row(self.settings.status_query()).await?;

        // A server shows no status while its log is off, for which `Server::connect` has refused it.
        let [only, ignored] = ["Binlog_Do_DB", "Binlog_Ignore_DB"]
            .map(|name| status.as_ref().map(|row| layout::field(row, name)).unwrap_or_default());
        let has = |list: &str, name: &TableName| list.split(',').any(|it| it == name.schema);
        let is_left_out =
            |name: &&TableName| if only.is_empty() { has(&ignored, name) } else { !has(&only, name) };

        let why = match schemas.iter().find(is_left_out) {
            Some(schema) => format!("its binlog-do-db or binlog-ignore-db leaves {schema} out of its log"),
            None if self.replicates_unlogged().await? => {
                "it is a replica, and log_slave_updates is OFF".to_owned()
            }
            None => return Ok(()),
        };
        Err(Error::Permanent(format!(
            "{} would not log all changes: {why}; if none are lost so, add binlog_db to ignore-checking-items",
            self.server.endpoint.name
        )))
    }

    /// Whether the server applies another server's changes, and does not log them.
    async fn replicates_unlogged(&mut self) -> Outcome<bool> {
        // The variable has two names. Unless it is off, even a replica logs everything.
        if ["log_replica_updates", "log_slave_updates"]
            .iter()
            .all(|name| self.settings.get(name) != Some("OFF"))
        {
            return Ok(false);
        }

        // MariaDB's `SHOW REPLICA STATUS` needs a right of its own.
        let (query, column) =
            if self.settings.flavor() == Flavor::MySql && self.settings.is_at_least([8, 0, 22]) {
                ("SHOW REPLICA STATUS", "Replica_SQL_Running")
            } else {
                ("SHOW GLOBAL STATUS LIKE 'Slave_running'", "Value")
            };
        Ok(self
            .first_row(query)
            .await?
            .is_some_and(|row| ["Yes", "ON"].contains(&&*layout::field(&row, column))))
    }

    async fn first_row(&mut self, query: &str) -> Outcome<Option<Row>> {
        self.server.endpoint.in_time(self.connection.query_first(query)).await
    }

    /// The position at which the log ends.
    pub(super) async fn end(&mut self) -> Outcome<Position> {
        let status = self.first_row(self.settings.status_query()).await?;
        self.position_in(status.as_ref()).await
    }

    /// The same without transaction ids, for which MariaDB reads its file.
    pub(super) async fn end_of_file(&mut self) -> Outcome<Position> {
        let status = self.first_row(self.settings.status_query()).await?;
        let FilePosition { log, offset, .. } =
            self.server.position_in(status.as_ref()).map_err(from_worker)?;
        Ok(Position { log, offset, ..Position::default() })
    }

    /// The position in the answer to [`Settings::status_query`].
    pub(super) async fn position_in(&mut self, status: Option<&Row>) -> Outcome<Position> {
        let at = self.server.position_in(status).map_err(from_worker)?;
        self.identify(at, status.map(|row| layout::field(row, "Executed_Gtid_Set"))).await
    }

    /// Completes a place in a file with the file's fingerprint, and with transaction ids if the source is followed by them.
    /// `executed` are those ids, if MySQL has told them.
    pub(super) async fn identify(&mut self, at: FilePosition, executed: Option<String>) -> Outcome<Position> {
        let (_, FilePosition { log, offset, fingerprint }) =
            self.server.log(&at).await.map_err(from_worker)?;
        if !self.server.enable_gtid {
            return Ok(Position { log, offset, fingerprint, gtids: None });
        }

        let text = match self.settings.flavor() {
            Flavor::MySql => executed,
            Flavor::MariaDb => {
                let query = format!("SELECT BINLOG_GTID_POS({}, {offset})", super::sql::text(&log));
                // The server reads the file up to there.
                self.connection.query_first(query).await.map_err(|error| self.failed(&error))?.flatten()
            }
        };
        let unknown = || {
            format!(
                "the transaction ids at {at} are not known: name those instead, or set enable-gtid to false"
            )
        };
        let gtids = text.ok_or_else(unknown).and_then(|text| text.parse()).map_err(Error::Permanent)?;
        Ok(Position { log, offset, fingerprint, gtids: Some(gtids) })
    }

    /// Checks a position that is written as `binlog.000007:4`, or as transaction ids.
    pub(super) async fn position(&mut self, text: &str) -> Outcome<Position> {
        let not_gtids = match text.parse() {
            Ok(gtids) => return self.position_after(gtids).await,
            Err(why) => why,
        };

        match text.rsplit_once(':').map(|(log, offset)| (log, offset.parse())) {
            Some((log, Ok(offset))) if !log.is_empty() => {
                self.identify(FilePosition { log: log.to_owned(), offset, fingerprint: None }, None).await
            }
            _ => {
                Err(Error::Permanent(format!("a position must be such as binlog.000007:4, and {not_gtids}")))
            }
        }
    }

    pub(super) async fn position_after(&mut self, gtids: GtidSet) -> Outcome<Position> {
        if !self.server.enable_gtid {
            return Err(Error::Permanent(
                "a position by transaction ids needs a source with enable-gtid".to_owned(),
            ));
        }

        self.require_history(&gtids).await?;
        Ok(Position { gtids: Some(gtids), ..Position::default() })
    }

    /// Fails unless the server has all these transactions. One that has just taken over may still get them.
    pub(super) async fn require_history(&mut self, gtids: &GtidSet) -> Outcome {
        let variable =
            if self.settings.flavor() == Flavor::MariaDb { "gtid_binlog_pos" } else { "gtid_executed" };
        let own = self.connection.query_first::<String, _>(format!("SELECT @@global.{variable}"));
        let own: GtidSet =
            self.server.endpoint.in_time(own).await?.unwrap_or_default().parse().map_err(Error::Permanent)?;

        if own.includes(gtids) {
            return Ok(());
        }
        let name = &self.server.endpoint.name;
        Err(Error::Transient(format!(
            "{name} lacks transactions that the target has: it has {own}, and not {gtids}"
        )))
    }
}
