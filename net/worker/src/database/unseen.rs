//! Finds what a task asks for, and its user at the source may not see. A server lists only what its user has a right to.

use super::{Target, source::Source};
use mysql_async::prelude::Queryable as _;
use quorate_migration::{error::Outcome, name::TableName, pattern::Pattern};
use std::collections::BTreeSet;

/// `ER_DBACCESS_DENIED_ERROR`, `ER_TABLEACCESS_DENIED_ERROR` and `ER_COLUMNACCESS_DENIED_ERROR`.
const DENIED: [u16; 3] = [1044, 1142, 1143];
/// Stands for any name. A server checks rights before it looks for a table, so its answer holds for those that exist too.
const ANY: &str = "quorate";

/// Tables that may be hidden, or that are named and do not exist.
pub(super) struct Unseen {
    /// Both parts may be patterns.
    pub(super) name: TableName,
    /// Whether the task has that very name, and its user has no right to it.
    pub(super) is_withheld: bool,
    pub(super) why: String,
}

fn is_literal(pattern: &str) -> bool {
    !pattern.starts_with('~') && !pattern.contains(['*', '?', '['])
}

/// A name that a grant covers only if it covers about all that the pattern matches.
fn sample(pattern: &str) -> String {
    if pattern.starts_with('~') { ANY.to_owned() } else { pattern.replace('*', ANY).replace('?', "q") }
}

impl Source {
    pub(super) async fn unseen(&mut self, target: &Target) -> Outcome<Vec<Unseen>> {
        let (schemas, statuses) = self.statuses(&target.rules).await?;
        let selection = &target.instance.selection;
        let matches = |pattern: &str, name: &str| {
            Pattern::new(pattern, target.task.case_sensitive).is_ok_and(|it| it.matches(name))
        };

        let mut asked = BTreeSet::from_iter(selection.do_schemas.iter().map(String::as_str));
        if asked.is_empty() {
            asked.extend(selection.do_tables.iter().map(|table| table.schema.as_str()));
            asked.extend(selection.do_tables.is_empty().then_some("*"));
        }
        asked
            .retain(|pattern| !is_literal(pattern) || !schemas.iter().any(|it| matches(pattern, &it.schema)));
        let mut doubtful = Vec::from_iter(
            asked.into_iter().map(|pattern| (TableName::new(pattern, "*"), is_literal(pattern))),
        );

        for TableName { schema, .. } in &schemas {
            let named = selection.do_tables.iter().filter(|it| matches(&it.schema, schema));
            let patterns = named.map(|it| if it.is_schema() { "*" } else { &it.table });

            for pattern in patterns.chain(selection.do_tables.is_empty().then_some("*")) {
                let is_seen =
                    statuses.iter().any(|it| it.name.schema == *schema && matches(pattern, &it.name.table));
                if !(is_literal(pattern) && is_seen) {
                    doubtful.push((TableName::new(schema, pattern), is_literal(pattern)));
                }
            }
        }

        let mut unseen = Vec::new();
        for (name, is_named) in doubtful {
            if self.is_denied(&TableName::new(sample(&name.schema), sample(&name.table))).await? {
                let why = format!(
                    "{} lacks the right SELECT on {name}, and may not see all that the task takes: grant it, or narrow block-allow-list",
                    self.server.endpoint.name
                );
                unseen.push(Unseen { name, is_withheld: is_named, why });
            } else if is_named && (name.table == "*" || selection.do_tables.contains(&name)) {
                let why = format!(
                    "the source has no {name}, which block-allow-list names: correct that, or take it out"
                );
                unseen.push(Unseen { name, is_withheld: false, why });
            }
        }
        Ok(unseen)
    }

    async fn is_denied(&mut self, table: &TableName) -> Outcome<bool> {
        match self.connection.query_drop(format!("SELECT * FROM {table} LIMIT 0")).await {
            Ok(()) => Ok(false),
            Err(mysql_async::Error::Server(error)) => Ok(DENIED.contains(&error.code)),
            Err(error) => Err(self.failed(&error)),
        }
    }
}
