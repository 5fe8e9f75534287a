//! Asks a source for its triggers, views and routines, to judge the changes that it has logged as statements.

use super::{context, grants::Grants, source::Source};
use crate::{
    Position as FilePosition,
    binlog::skim::{Seen, Skim},
    endpoint::from_worker,
    mysql::Server,
};
use mysql_async::prelude::Queryable as _;
use quorate_migration::{
    error::Outcome,
    name::TableName,
    position::Position,
    rules::Rules,
    statement::{Dialect, Programs, Statement, changed_table},
};

/// Without these rights on the whole server, a user is not told of each program.
const RIGHTS: [&str; 2] = ["SELECT", "TRIGGER"];
const LISTS: [&str; 3] = [
    "SELECT EVENT_OBJECT_SCHEMA, EVENT_OBJECT_TABLE, 1, ACTION_STATEMENT FROM information_schema.TRIGGERS",
    "SELECT ROUTINE_SCHEMA, ROUTINE_NAME, 0, ROUTINE_DEFINITION FROM information_schema.ROUTINES",
    "SELECT TABLE_SCHEMA, TABLE_NAME, 0, VIEW_DEFINITION FROM information_schema.VIEWS",
];

type Listed = (String, String, bool, Option<Vec<u8>>);

/// What is known of a source's programs, with the end of its log at that time. It is asked for at the first such statement.
#[derive(Default)]
pub(super) struct Reach(Option<(Programs, Position)>);

impl Reach {
    /// Sees each statement of the log, with the position before it.
    pub(super) fn note(&mut self, statement: &Statement<'_>, at: &FilePosition) {
        self.0.take_if(|(_, end)| {
            Programs::may_grow_by(statement) && (at.log != end.log || at.offset >= end.offset)
        });
    }

    /// Says how a statement after the position `at` may have changed the task's tables. `None`: it has not, or a filter says so.
    pub(super) async fn doubt(
        &mut self,
        (text, schema, dialect): (&str, &str, Dialect),
        server: &Server,
        rules: &Rules,
        at: &FilePosition,
    ) -> Outcome<Option<String>> {
        if changed_table(text, schema, dialect).is_some_and(|name| rules.ignores_statements_for(&name)) {
            return Ok(None);
        }
        if let Some(why) = Programs::default().doubt(text, schema, dialect, rules) {
            return Ok(Some(why));
        }

        if self.0.is_none() {
            self.0 = Source::connect(server).await?.programs(at).await?;
        }
        Ok(match &self.0 {
            Some((programs, _)) => programs.doubt(text, schema, dialect, rules),
            None => Some(format!("to see where it writes, the user needs {} on *.*", RIGHTS.join(" and "))),
        })
    }
}

impl Source {
    /// The programs from a position up to the one that is returned. `None`: the user may not see them.
    async fn programs(&mut self, at: &FilePosition) -> Outcome<Option<(Programs, Position)>> {
        let grants = self.server.endpoint.in_time(Grants::read(&mut self.connection)).await?;
        if !RIGHTS.iter().all(|right| grants.has(right, &TableName::default())) {
            return Ok(None);
        }

        let known_up_to = self.end_of_file().await?;
        let mut programs = Programs::default();
        for query in LISTS {
            let rows = self.connection.query::<Listed, _>(query).await;

            for (schema, name, is_trigger, body) in rows.map_err(|error| self.failed(&error))? {
                let body = String::from_utf8_lossy(&body.unwrap_or_default()).into_owned();
                programs.add(TableName::new(schema, name), is_trigger, &body);
            }
        }

        let Position { log, offset, fingerprint, .. } = self.end_of_file().await?;
        let opened = self.server.log(at).await.map_err(from_worker)?;
        let mut skim = Skim::new(&self.server, opened, FilePosition { log, offset, fingerprint });
        while let Some(seen) = skim.next().await.map_err(from_worker)? {
            if let Seen::Statement { text, schema, variables } = seen {
                programs.undo(&Statement::parse(
                    &text,
                    &schema,
                    context::dialect(&variables, &self.settings),
                ));
            }
        }
        Ok(Some((programs, known_up_to)))
    }
}
