//! What a cut-over asks of the servers of one subtask.

use super::{Databases, Target, grants::Grants, layout, session::Session, source::Source, sql};
use crate::mysql::Server;
use mysql_async::{Conn, prelude::Queryable as _};
use quorate_migration::{
    error::{Error, Outcome},
    name::TableName,
    position::Position,
};
use std::{collections::BTreeSet, sync::Arc};

/// What no task copies: its kind, the table that lists it with the columns of its schema and its name, and the right to see it there.
const OBJECTS: [[&str; 5]; 4] = [
    ["view", "VIEWS", "TABLE_SCHEMA", "TABLE_NAME", "SELECT"],
    ["trigger", "TRIGGERS", "TRIGGER_SCHEMA", "TRIGGER_NAME", "TRIGGER"],
    ["routine", "ROUTINES", "ROUTINE_SCHEMA", "ROUTINE_NAME", "EXECUTE"],
    ["event", "EVENTS", "EVENT_SCHEMA", "EVENT_NAME", "EVENT"],
];
const USERS: &str =
    "SELECT CONCAT(User, '@', Host) FROM mysql.user WHERE User NOT LIKE 'mysql.%' AND User <> 'mariadb.sys'";

/// The cut-over of one subtask.
pub struct CutOver {
    source: Source,
    target: Arc<Target>,
    session: Session,
    /// Up to where the source's log was looked at.
    seen: Position,
}

/// The first column of a query. `None`: the user may not ask that.
async fn listed(connection: &mut Conn, query: &str) -> Outcome<Option<BTreeSet<String>>> {
    match connection.query::<String, _>(query).await {
        Ok(names) => Ok(Some(names.into_iter().collect())),
        Err(mysql_async::Error::Server(_)) => Ok(None),
        Err(error) => Err(Error::Transient(error.to_string())),
    }
}

impl CutOver {
    /// Connects to both servers.
    ///
    /// # Errors
    /// One cannot be reached.
    pub async fn begin(server: &Server, target: &Arc<Target>) -> Outcome<Self> {
        let mut source = Source::connect(server).await?;
        let seen = source.end_of_file().await?;
        Ok(Self { source, target: Arc::clone(target), session: Session::open(target).await?, seen })
    }

    /// The name of the source.
    #[must_use]
    pub fn source(&self) -> &str {
        &self.target.source
    }

    /// Whether the source takes writes only from its administrators.
    ///
    /// # Errors
    /// The source does not answer.
    pub async fn is_read_only(&mut self) -> Outcome<bool> {
        let value = listed(&mut self.source.connection, "SELECT @@global.read_only").await?;
        Ok(value.iter().flatten().any(|value| value != "0" && value != "OFF"))
    }

    /// Whether the task's tables have changed at the source since the last call.
    ///
    /// # Errors
    /// The source does not answer.
    pub async fn was_written(&mut self) -> Outcome<bool> {
        let before = std::mem::replace(&mut self.seen, self.source.end_of_file().await?);
        self.source.has_changes(&self.target.rules, &before, &self.seen).await
    }

    /// Says how far the target is, unless it has all changes of the source.
    ///
    /// # Errors
    /// A server does not answer.
    pub async fn lag(&mut self) -> Outcome<Option<String>> {
        let checkpoint = self.session.checkpoint(&self.target).await?;
        let end = self.source.end().await?;
        Ok(self.source.gap(&self.target.rules, checkpoint.as_ref(), &end).await)
    }

    /// Makes the target refuse each write of the subtask from now on, by any worker.
    ///
    /// # Errors
    /// The target does not answer.
    pub async fn fence(&self) -> Outcome {
        quorate_migration::cut_over::<Databases>(Session::open(&self.target).await?).await
    }

    /// Names what the source has beside the task's rows, and the target lacks.
    ///
    /// # Errors
    /// A server does not answer.
    pub async fn not_copied(&mut self) -> Outcome<Vec<String>> {
        let grants = self.source.server.endpoint.in_time(Grants::read(&mut self.source.connection)).await?;
        let (schemas, statuses) = self.source.statuses(&self.target.rules).await?;
        let mut lines = Vec::new();

        for schema in &schemas {
            if self.target.rules.takes_whole_schemas()
                || statuses.iter().any(|it| it.name.schema == schema.schema)
            {
                lines.extend(self.objects(schema, &grants).await?);
                lines.extend(self.tables(schema).await?);
            }
        }

        match self.lacking(USERS, USERS).await? {
            Some(users) => lines.extend(users.iter().map(|user| format!("the user {user}"))),
            None => {
                lines.push("users: to list them, the source's user needs SELECT on mysql.user".to_owned());
            }
        }
        Ok(lines)
    }

    /// The names that a query finds in the source, and another does not in the target.
    async fn lacking(&mut self, in_source: &str, in_target: &str) -> Outcome<Option<BTreeSet<String>>> {
        let copied = listed(&mut self.session.connection.conn, in_target).await?.unwrap_or_default();
        Ok(listed(&mut self.source.connection, in_source).await?.map(|own| &own - &copied))
    }

    async fn objects(&mut self, schema: &TableName, grants: &Grants) -> Outcome<Vec<String>> {
        let routed = self.target.rules.route(schema)?;
        let mut lines = Vec::new();

        for [kind, table, schema_column, name_column, right] in OBJECTS {
            let [own, copy] = [schema, &routed].map(|name| {
                format!(
                    "SELECT {name_column} FROM information_schema.{table} WHERE {schema_column} = {}",
                    sql::text(&name.schema)
                )
            });
            let names = self.lacking(&own, &copy).await?;

            if names.is_none() || !grants.has(right, schema) {
                lines.push(format!(
                    "any {kind} in {schema}: to list them, the source's user needs the right {right}"
                ));
            }
            lines.extend(
                names
                    .into_iter()
                    .flatten()
                    .map(|name| format!("the {kind} {}", TableName::new(&schema.schema, name))),
            );
        }
        Ok(lines)
    }

    /// The tables of a schema that the task leaves out, and the counters that are ahead of the target's.
    async fn tables(&mut self, schema: &TableName) -> Outcome<Vec<String>> {
        let statuses = layout::statuses(&mut self.source.connection, schema).await;
        let mut lines = Vec::new();

        for status in
            statuses.map_err(|error| self.source.failed(&error))?.into_iter().filter(|it| !it.is_view)
        {
            let name = status.name;
            if !self.target.rules.selects(&name) {
                lines.push(format!("the table {name}, which the task leaves out"));
                continue;
            }

            let routed = self.target.rules.route(&name)?;
            let own = layout::definition(&mut self.source.connection, &name)
                .await
                .map_err(|error| self.source.failed(&error))?;
            let own = own.and_then(|text| layout::counter(&String::from_utf8_lossy(&text)));
            let copy = self.session.text_of_definition(&routed).await?.as_deref().and_then(layout::counter);

            if let Some(next) = own.filter(|_| own > copy) {
                lines.push(format!("the counter of {name}: ALTER TABLE {routed} AUTO_INCREMENT = {next}"));
            }
        }
        Ok(lines)
    }
}
