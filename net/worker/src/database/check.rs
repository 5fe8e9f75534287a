//! Finds what would make a subtask fail, or surprise its operator. It changes nothing on either server.

use super::{
    Target, fit,
    grants::Grants,
    misread,
    session::Session,
    source::{Described, Source},
    sql,
    unseen::Unseen,
    zoned,
};
use crate::mysql::{Flavor, Server};
use mysql_async::prelude::Queryable as _;
use quorate_migration::{
    case,
    error::{Error, Outcome},
    name::TableName,
    record::CUT_OVER,
    servers::{Session as _, Table},
    statement::{Dialect, Statement, collations},
    subtask::Mode,
    task::Precondition,
};
use quorate_proto::v1 as pb;
use std::{collections::BTreeSet, sync::Arc};

/// What the target's user needs in each schema that is written. In the meta schema, the first five do.
const TARGET_RIGHTS: [&str; 8] = ["SELECT", "INSERT", "UPDATE", "DELETE", "CREATE", "DROP", "ALTER", "INDEX"];

/// Errors of a `CREATE TABLE` that is only prepared: a schema or a parent that the load creates first, an unknown collation, and a
/// server that prepares no such statement.
const CHECKED_ELSEWHERE: [u16; 4] = [1049, 1146, 1273, 1295];

/// What [`check`] has found about a subtask.
#[derive(Debug)]
#[non_exhaustive]
pub enum Finding {
    /// The subtask would pause.
    Failure(String),
    /// The subtask would run, but perhaps not as its operator expects.
    Warning(String),
}

impl Finding {
    /// Whether the subtask would pause.
    #[must_use]
    pub fn is_failure(&self) -> bool {
        matches!(self, Self::Failure(_))
    }

    /// What was found, for people.
    #[must_use]
    pub fn text(&self) -> &str {
        let (Self::Failure(text) | Self::Warning(text)) = self;
        text
    }
}

/// Checks a subtask against its target, and against its source if that is given. `from` is where it is to begin without a load.
pub async fn check(
    server: Option<&Server>,
    target: &Arc<Target>,
    mode: pb::TaskMode,
    from: &str,
) -> Vec<Finding> {
    let mut check =
        Check { target, mode: super::mode(mode), from, redefined: BTreeSet::new(), findings: Vec::new() };

    let mut source = None;
    if let Some(server) = server {
        match check.source(server).await {
            Ok(found) => source = Some(found),
            Err(error) => check.fail(error.to_string()),
        }
    }
    if let Err(error) = check.target(source).await {
        check.fail(error.to_string());
    }
    check.findings
}

struct Check<'a> {
    target: &'a Arc<Target>,
    mode: Mode,
    from: &'a str,
    /// The tables that the source has defined anew since then.
    redefined: BTreeSet<TableName>,
    findings: Vec<Finding>,
}

impl Check<'_> {
    fn fail(&mut self, what: String) {
        self.findings.push(Finding::Failure(what));
    }

    fn warn(&mut self, what: String) {
        self.findings.push(Finding::Warning(what));
    }

    /// Returns the connection, and the tables that the task takes.
    async fn source(&mut self, server: &Server) -> Outcome<(Source, Vec<Described>)> {
        server.check().await.map_err(Error::Permanent)?;
        let mut source = Source::connect(server).await?;
        let grants = server.endpoint.in_time(Grants::read(&mut source.connection)).await?;
        let user = &server.endpoint.name;

        let locks = self.mode != Mode::Incremental && source.settings.flavor() == Flavor::MySql;
        let (schemas, statuses) = source.statuses(&self.target.rules).await?;
        if statuses.is_empty() {
            self.warn(format!("the task takes no table that {user} can see"));
        }
        if !self.target.task.ignores(Precondition::BinlogDb)
            && let Err(error) = source.require_logged(&schemas).await
        {
            self.fail(error.to_string());
        }
        for Unseen { is_withheld, why, .. } in source.unseen(self.target).await? {
            self.findings.push(if is_withheld { Finding::Failure(why) } else { Finding::Warning(why) });
        }
        for schema in &schemas {
            if locks
                && !grants.has("LOCK TABLES", schema)
                && statuses.iter().any(|it| it.name.schema == schema.schema)
            {
                self.fail(format!(
                    "{user} lacks the right LOCK TABLES on {schema}, which a load from MySQL needs"
                ));
            }
        }

        let mut tables = Vec::new();
        for status in statuses {
            if status.is_view {
                self.warn(format!("{} is a view, and is not copied", status.name));
            } else if !grants.has("SELECT", &status.name) {
                self.fail(format!("{user} lacks the right SELECT on {}", status.name));
            } else {
                tables.extend(source.table(status).await?);
            }
        }

        for described in &tables {
            self.source_table(described);
        }
        Ok((source, tables))
    }

    fn source_table(&mut self, Described { table, layout, .. }: &Described) {
        let Table { name, key, cascade_parents, .. } = table;
        self.findings.extend(table.refusal(&self.target.rules).map(Finding::Failure));
        if key.is_empty() {
            self.warn(format!(
                "{name} has no key: it is loaded in one transaction, and each change may search all its rows"
            ));
        }

        for (place, _) in zoned::columns(&table.definition, layout) {
            self.warn(format!(
                "{name} computes {} from a TIMESTAMP, which the target does in UTC: a row of another time zone pauses the task",
                layout.columns[place].name
            ));
        }

        if let Some(parent) = cascade_parents.first().filter(|_| self.target.instance.safe_mode) {
            self.fail(format!("safe-mode would lose what cascades from {parent}: turn it off"));
        }
    }

    async fn target(&mut self, source: Option<(Source, Vec<Described>)>) -> Outcome {
        let (mut source, tables) = source.unzip();
        let tables = tables.unwrap_or_default();
        let mut session = Session::open(self.target).await?;
        let endpoint = &self.target.endpoint;
        let grants = endpoint.in_time(Grants::read(&mut session.connection.conn)).await?;
        if session.connection.settings.get("read_only").is_some_and(|value| value != "OFF") {
            self.warn(format!("{} is read-only", endpoint.name));
        }

        let zone = &self.target.task.time_zone;
        let converted = format!("SELECT CONVERT_TZ('2020-01-01', '+00:00', {}) IS NULL", sql::text(zone));
        if !zone.is_empty() && session.query::<bool>(&converted).await? == [true] {
            self.warn(format!(
                "{} does not know the timezone {zone}: load its tables of time zones",
                endpoint.name
            ));
        }

        let mut routed = Vec::new();
        for described in &tables {
            match self.target.rules.route(&described.table.name) {
                Ok(name) => routed.push((name, described)),
                Err(error) => self.fail(error.to_string()),
            }
        }

        let names = tables.iter().map(|described| &described.table.name);
        if let Err(error) =
            case::require_apart(&self.target.rules, session.folds_names(), names, &BTreeSet::new())
        {
            self.fail(error.to_string());
        }

        let records = session.records_table();
        let needs = routed
            .iter()
            .map(|(name, _)| (name, &TARGET_RIGHTS[..]))
            .chain([(&records, &TARGET_RIGHTS[..5])]);
        let mut lacks = BTreeSet::new();
        for (name, rights) in needs {
            let lacking = Vec::from_iter(rights.iter().copied().filter(|right| !grants.has(right, name)));
            if !lacking.is_empty() {
                lacks.insert((TableName::of_schema(&name.schema), lacking.join(", ")));
            }
        }

        // Without these rights, the checks below would only be refused.
        if !lacks.is_empty() {
            for (schema, rights) in lacks {
                self.fail(format!("{} lacks the rights {rights} on {schema}", self.target.endpoint.name));
            }
            return Ok(());
        }

        let mut position = session.checkpoint(self.target).await?.and_then(|checkpoint| checkpoint.position);
        let is_resumed = position.is_some();
        if is_resumed && session.record(CUT_OVER, false).await?.is_some() {
            self.fail("the target was cut over: only `task start --remove-meta` begins anew".to_owned());
        } else if is_resumed {
            self.warn("the target has a checkpoint of this task, at which it goes on".to_owned());
        }

        // All further checks compare the target with the source.
        let Some(source) = &mut source else { return Ok(()) };
        let all = Vec::from_iter(tables.iter().map(|described| described.table.clone()));
        fit::require_no_loop(source, &mut session, self.target, &all).await?;

        if self.mode == Mode::Incremental && !is_resumed {
            position = Some(self.target.beginning(source, self.from).await?);
        }
        // The worker says it if the log is gone, and a task that begins anew does not need it.
        if let Some(position) = position
            && let Ok(history) = source.history(&self.target.rules, &position).await
        {
            for statement in history.statements() {
                self.redefined.extend(statement.subjects().into_iter().cloned());
            }
        }

        let schemas =
            BTreeSet::from_iter(routed.iter().map(|(name, it)| (&it.table.name.schema, &name.schema)));
        for (own, copy) in schemas {
            self.target_schema(source, &mut session, own, copy).await?;
        }
        for (name, described) in &routed {
            self.target_table(source, &mut session, name, described, is_resumed).await?;
        }
        Ok(())
    }

    async fn target_schema(
        &mut self,
        source: &mut Source,
        session: &mut Session,
        own: &str,
        copy: &str,
    ) -> Outcome {
        let query = |schema| {
            format!(
                "SELECT DEFAULT_COLLATION_NAME FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = {}",
                sql::text(schema)
            )
        };
        let wanted: Option<String> =
            source.server.endpoint.in_time(source.connection.query_first(query(own))).await?;

        match (session.query::<String>(&query(copy)).await?.pop(), wanted) {
            (Some(found), Some(wanted)) if found != wanted => self.warn(format!(
                "tables that the sync creates in {copy} get the collation {found}, and not {wanted}"
            )),
            (None, Some(wanted)) if self.mode != Mode::Incremental => {
                self.require_collation(session, &TableName::of_schema(copy), &wanted).await?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks that the target knows a collation with which the load would create a table or a schema.
    async fn require_collation(
        &mut self,
        session: &mut Session,
        name: &TableName,
        collation: &str,
    ) -> Outcome {
        // MariaDB does not list all collations by the names that its definitions have.
        let probe = format!("SET collation_server = {}", sql::text(collation));

        match session.connection.run(probe.as_bytes()).await {
            Err(Error::Rejected(_)) => {
                self.fail(format!("the target lacks the collation {collation}: create {name} yourself"));
                Ok(())
            }
            result => result,
        }
    }

    /// Lets the target read the statement by which the load would create a table. It is not run.
    async fn require_syntax(&mut self, session: &mut Session, table: &Table) -> Outcome {
        let statement = Statement::parse(&table.definition, &table.name.schema, Dialect::default());
        let text = statement.rewritten(|name| self.target.rules.route(name))?;

        match session.connection.conn.prep(text).await {
            Ok(_) => {}
            Err(mysql_async::Error::Server(error)) if CHECKED_ELSEWHERE.contains(&error.code) => {}
            Err(mysql_async::Error::Server(error)) => {
                let name = self.target.rules.route(&table.name)?;
                self.fail(format!("the target says {error}; create {name} yourself").replace('\n', " "));
            }
            Err(error) => return Err(self.target.endpoint.failed(&error)),
        }
        Ok(())
    }

    async fn target_table(
        &mut self,
        source: &Source,
        session: &mut Session,
        name: &TableName,
        Described { table, layout, .. }: &Described,
        is_resumed: bool,
    ) -> Outcome {
        self.findings.extend(fit::refusal(session, table, layout, name).await?.map(Finding::Failure));

        if (source.settings.flavor(), session.connection.settings.flavor())
            == (Flavor::MariaDb, Flavor::MySql)
        {
            for column in layout.columns.iter().filter(|it| misread::is_declared(&table.definition, it)) {
                self.warn(format!("{} of {} {}", column.name, table.name, misread::CAVEAT));
            }
        }

        // A table that is not there has nothing to compare: what counts is whether it can be created.
        let Some(copy) = session.definition(name).await? else {
            if self.mode == Mode::Incremental {
                self.warn(format!("{name} is not in the target, and the mode incremental does not load it"));
                return Ok(());
            }

            if let Some(loss) = table.loss {
                self.fail(format!("{}: {loss}; create {name} yourself", table.name));
            }
            for collation in BTreeSet::from_iter(collations(&table.definition)) {
                self.require_collation(session, name, &collation).await?;
            }
            return self.require_syntax(session, table).await;
        };

        let mut gate = fit::gate(&source.settings, self.target);
        gate.tells_case = !session.folds_names();
        let mismatches = gate.compare(&self.target.rules, (&table.name, &table.definition), (name, &copy));
        let finding = if gate.trusts_target || self.redefined.contains(&table.name) {
            Finding::Warning
        } else {
            Finding::Failure
        };
        self.findings.extend(mismatches.into_iter().map(finding));

        let must_be_empty = self.mode != Mode::Incremental
            && !is_resumed
            && !self.target.task.ignores(Precondition::TargetEmpty);
        if must_be_empty && !session.is_empty(name).await? {
            self.fail(format!(
                "{name} has rows in the target: empty it, or add target_empty to ignore-checking-items"
            ));
        }

        let triggers = format!(
            "SELECT TRIGGER_NAME FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {} AND EVENT_OBJECT_TABLE = {}",
            sql::text(&name.schema),
            sql::text(&name.table)
        );
        for trigger in session.query::<String>(&triggers).await? {
            self.warn(format!(
                "{name} has the trigger {trigger} in the target, which runs for each row that is copied"
            ));
        }
        Ok(())
    }
}
