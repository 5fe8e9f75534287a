//! Decides which tables and changes a task takes from a source, and under which names. The rules mean what they mean in DM:
//! <https://docs.pingcap.com/tidb/stable/dm-block-allow-table-lists>, and the pages on routing and filters beside it.

use crate::{
    error::{Error, Outcome},
    name::{TableName, fold},
    options::{Options, helper_pattern},
    pattern::{Pattern, TablePattern},
    task::{Action, Filter, Instance, Route, Selection, Task},
};
use regex_lite::Regex;
use serde::{Deserialize, Serialize};

/// Schemas that belong to a server.
const SYSTEM_SCHEMAS: [&str; 6] =
    ["mysql", "sys", "information_schema", "performance_schema", "metrics_schema", "inspection_schema"];

/// The tables that gh-ost and pt-online-schema-change fill, and their others.
const SHADOW_TABLES: &str = "^_(.+)_(?:new|gho)$";
const TRASH_TABLES: &str = "^_(.+)_(?:ghc|del|old)$";

/// A kind of change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is the statement of its name")]
pub enum Event {
    Insert,
    Update,
    Delete,
    CreateSchema,
    AlterSchema,
    DropSchema,
    CreateTable,
    AlterTable,
    RenameTable,
    TruncateTable,
    DropTable,
    CreateIndex,
    DropIndex,
}

const ROW_EVENTS: [Event; 3] = [Event::Insert, Event::Update, Event::Delete];
const DEFINITIONS: [Event; 10] = {
    use Event::*;
    [
        CreateSchema,
        AlterSchema,
        DropSchema,
        CreateTable,
        AlterTable,
        RenameTable,
        TruncateTable,
        DropTable,
        CreateIndex,
        DropIndex,
    ]
};

impl Event {
    /// The events that a name in a filter stands for.
    ///
    /// # Errors
    /// Lists the names that there are.
    pub fn named(name: &str) -> Result<Vec<Self>, String> {
        Ok(match name.to_lowercase().replace("schema", "database").as_str() {
            "all" => [&ROW_EVENTS[..], &DEFINITIONS].concat(),
            "all dml" => ROW_EVENTS.into(),
            "all ddl" => DEFINITIONS.into(),
            // Views are never copied.
            "none" | "none dml" | "none ddl" | "create view" | "drop view" => Vec::new(),
            "insert" => vec![Self::Insert],
            "update" => vec![Self::Update],
            "delete" => vec![Self::Delete],
            "create database" => vec![Self::CreateSchema],
            "alter database" => vec![Self::AlterSchema],
            "drop database" => vec![Self::DropSchema],
            "create table" => vec![Self::CreateTable],
            "alter table" => vec![Self::AlterTable],
            "rename table" => vec![Self::RenameTable],
            "truncate table" | "truncate" => vec![Self::TruncateTable],
            "drop table" => vec![Self::DropTable],
            "create index" => vec![Self::CreateIndex],
            "drop index" => vec![Self::DropIndex],
            _ => {
                return Err(format!(
                    "the event {name:?} is not supported: it must be all, none, all dml, all ddl, insert, update, delete, \
                     create, alter or drop database, create, alter, rename, truncate or drop table, or create or drop \
                     index. A `sql-pattern` can match a part of an ALTER TABLE"
                ));
            }
        })
    }
}

/// Compiles one of a filter's expressions for statements.
///
/// # Errors
/// Says why the text is no regular expression.
pub fn statement_pattern(text: &str) -> Result<Regex, String> {
    Regex::new(&format!("(?i){text}")).map_err(|error| format!("{text:?} is no regular expression: {error}"))
}

#[derive(Clone, Debug)]
struct CompiledFilter {
    tables: TablePattern,
    events: Vec<Event>,
    statements: Vec<Regex>,
    action: Action,
}

impl CompiledFilter {
    fn new(filter: &Filter, case_sensitive: bool) -> Result<Self, String> {
        let mut events = Vec::new();
        let mut excluded = Vec::new();
        for name in &filter.events {
            // In DM's lists, a `none` hides the names after it.
            if let Some(kind) = name.to_lowercase().strip_prefix("none") {
                excluded.extend(Event::named(&format!("all{kind}"))?);
            }
            events.extend(Event::named(name)?.into_iter().filter(|event| !excluded.contains(event)));
        }

        Ok(Self {
            tables: TablePattern::new(&filter.tables, case_sensitive)?,
            events,
            statements: all(&filter.statements, |text| statement_pattern(text))?,
            action: filter.action,
        })
    }

    /// `Action::Do` if this filter lets the change pass.
    fn decide(&self, event: Option<Event>, texts: &[&str]) -> Action {
        let by_event = event.map(|event| self.events.contains(&event));
        let by_text = (!texts.is_empty() && !self.statements.is_empty())
            .then(|| self.statements.iter().any(|regex| texts.iter().any(|text| regex.is_match(text))));

        match self.action {
            Action::Do if [by_event, by_text].contains(&Some(false)) => Action::Ignore,
            action if [by_event, by_text].contains(&Some(true)) => action,
            _ => Action::Do,
        }
    }
}

fn all<T, U>(items: &[T], compile: impl Fn(&T) -> Result<U, String>) -> Result<Vec<U>, String> {
    items.iter().map(compile).collect()
}

/// The settings that decide which tables a subtask takes, and where they go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Scope {
    case_sensitive: bool,
    selection: Selection,
    routes: Vec<Route>,
}

/// The rules of a task for one source.
#[derive(Clone, Debug)]
pub struct Rules {
    pub(crate) scope: Scope,
    meta_schema: String,
    do_schemas: Vec<Pattern>,
    ignore_schemas: Vec<Pattern>,
    do_tables: Vec<TablePattern>,
    ignore_tables: Vec<TablePattern>,
    routes: Vec<(TablePattern, TableName)>,
    filters: Vec<CompiledFilter>,
    /// Both are empty without `online-ddl`.
    shadow_tables: Vec<Regex>,
    trash_tables: Vec<Regex>,
}

impl Rules {
    /// # Errors
    /// Names the pattern or the event that is wrong.
    pub fn new(task: &Task, instance: &Instance) -> Result<Self, String> {
        let schema = |text: &String| Pattern::new(text, task.case_sensitive);
        let table = |name: &TableName| TablePattern::new(name, task.case_sensitive);
        let selection = &instance.selection;

        Ok(Self {
            scope: Scope {
                case_sensitive: task.case_sensitive,
                selection: selection.clone(),
                routes: instance.routes.clone(),
            },
            meta_schema: task.meta_schema.clone(),
            do_schemas: all(&selection.do_schemas, schema)?,
            ignore_schemas: all(&selection.ignore_schemas, schema)?,
            do_tables: all(&selection.do_tables, table)?,
            ignore_tables: all(&selection.ignore_tables, table)?,
            routes: all(&instance.routes, |route| Ok((table(&route.from)?, route.to.clone())))?,
            filters: all(&instance.filters, |filter| CompiledFilter::new(filter, task.case_sensitive))?,
            shadow_tables: Vec::new(),
            trash_tables: Vec::new(),
        })
    }

    /// These rules for a task that has options.
    ///
    /// # Errors
    /// Names the expression that is wrong.
    pub fn with_options(self, options: &Options) -> Result<Self, String> {
        let compile = |texts: &[String], default| match texts {
            _ if !options.online_ddl => Ok(Vec::new()),
            [] => Ok(vec![helper_pattern(default)?]),
            texts => all(texts, |text| helper_pattern(text)),
        };

        Ok(Self {
            shadow_tables: compile(&options.shadow_tables, SHADOW_TABLES)?,
            trash_tables: compile(&options.trash_tables, TRASH_TABLES)?,
            ..self
        })
    }

    /// For a table that an online change fills, the name of the table that it is to replace, as its own name says.
    pub(crate) fn shadowed<'a>(&self, name: &'a TableName) -> Option<&'a str> {
        let groups = self.shadow_tables.iter().find_map(|regex| regex.captures(&name.table))?;
        self.selects(&TableName::of_schema(&name.schema)).then_some(groups.get(1)?.as_str())
    }

    /// The expressions for the tables of online changes.
    pub(crate) fn helper_patterns(&self) -> Vec<String> {
        self.shadow_tables.iter().chain(&self.trash_tables).map(|regex| regex.as_str().to_owned()).collect()
    }

    /// Whether this is a table of an online change, and so left out.
    #[must_use]
    pub fn is_helper(&self, name: &TableName) -> bool {
        !name.is_schema()
            && self.shadow_tables.iter().chain(&self.trash_tables).any(|regex| regex.is_match(&name.table))
    }

    /// The rules that the task had with another scope, without its filters.
    pub(crate) fn with_scope(
        &self,
        Scope { case_sensitive, selection, routes }: Scope,
        helper_patterns: &[String],
    ) -> Result<Self, String> {
        let task = Task { meta_schema: self.meta_schema.clone(), case_sensitive, ..Task::default() };
        let rules = Self::new(&task, &Instance { selection, routes, ..Instance::default() })?;
        Ok(Self { trash_tables: all(helper_patterns, |text| helper_pattern(text))?, ..rules })
    }

    fn is_reserved(&self, schema: &str) -> bool {
        SYSTEM_SCHEMAS.iter().any(|it| it.eq_ignore_ascii_case(schema)) || schema == self.meta_schema
    }

    pub(crate) fn is_reserved_in_any_case(&self, schema: &str) -> bool {
        self.is_reserved(schema) || fold(schema) == fold(&self.meta_schema)
    }

    /// Whether two tables would have one target even if the task were `case-sensitive`.
    pub(crate) fn merges_by_exact_case(&self, one: &TableName, other: &TableName) -> bool {
        let exact = self.with_scope(Scope { case_sensitive: true, ..self.scope.clone() }, &[]);
        exact.is_ok_and(|exact| exact.route(one) == exact.route(other))
    }

    /// Whether the task takes this table or schema.
    #[must_use]
    pub fn selects(&self, name: &TableName) -> bool {
        let has_schema = |patterns: &[Pattern]| patterns.iter().any(|it| it.matches(&name.schema));
        let has_table = |patterns: &[TablePattern]| patterns.iter().any(|it| it.matches(name));

        let takes_schema = if self.do_schemas.is_empty() {
            !has_schema(&self.ignore_schemas)
        } else {
            has_schema(&self.do_schemas)
        };
        let takes_table = if self.do_tables.is_empty() {
            !has_table(&self.ignore_tables)
        } else {
            has_table(&self.do_tables)
        };
        // A server always spells these two in lower case, so `Sys` is a user's schema.
        let is_lookalike =
            ["mysql", "sys"].iter().any(|it| it.eq_ignore_ascii_case(&name.schema) && *it != name.schema);

        takes_schema
            && (name.is_schema() || takes_table)
            && (is_lookalike || !self.is_reserved(&name.schema))
            && !self.is_helper(name)
    }

    /// Whether the tables of a schema are taken unless they are named.
    #[must_use]
    pub const fn takes_whole_schemas(&self) -> bool {
        self.do_tables.is_empty()
    }

    /// The name of a table or a schema in the target.
    ///
    /// # Errors
    /// Two routes of the same kind match, or the route leads into a schema of the server's own.
    pub fn route(&self, name: &TableName) -> Outcome<TableName> {
        let matching = self.routes.iter().filter(|(from, _)| from.matches(name));
        let (of_table, of_schema): (Vec<_>, Vec<_>) = matching.partition(|(from, _)| from.names_tables());

        let to = match if of_table.is_empty() { &of_schema[..] } else { &of_table[..] } {
            [] => return Ok(name.clone()),
            [(_, to)] => to,
            _ => return Err(Error::Permanent(format!("{name} matches several routes: it must match one"))),
        };
        if self.is_reserved(&to.schema) {
            return Err(Error::Permanent(format!("{name} is routed into {}, which is reserved", to.schema)));
        }

        let schema = if to.schema.is_empty() { &name.schema } else { &to.schema };
        let table = if to.table.is_empty() || name.is_schema() { &name.table } else { &to.table };
        Ok(TableName::new(schema, table))
    }

    /// Whether the filters let a change pass. `texts` are the spellings of a statement; rows have none. A statement of an
    /// unknown kind has no `event`.
    ///
    /// # Errors
    /// A filter with the action `Error` matches.
    pub fn passes(&self, name: &TableName, event: Option<Event>, texts: &[&str]) -> Outcome<bool> {
        let filters = self.filters.iter().filter(|filter| filter.tables.covers(name));

        match filters.map(|filter| filter.decide(event, texts)).find(|action| *action != Action::Do) {
            None => Ok(true),
            Some(Action::Error) => Err(Error::Rejected(format!("a filter for {name} has the action Error"))),
            Some(_) => Ok(false),
        }
    }

    /// Whether a change of this table can be left out although the log has its statement, and not its rows. It is not enough that
    /// the task leaves the table out: a trigger may write to others. A server's own tables have none; for others, a filter says so.
    #[must_use]
    pub fn ignores_statements_for(&self, name: &TableName) -> bool {
        (self.is_reserved(&name.schema) && !self.selects(name))
            || ROW_EVENTS.iter().all(|event| self.passes(name, Some(*event), &[]) == Ok(false))
    }

    /// Whether filters leave out what removes this table's rows, so that the target may have more than the source.
    #[must_use]
    pub fn keeps_rows(&self, name: &TableName) -> bool {
        let removals = [Event::Delete, Event::TruncateTable, Event::DropTable];
        removals.iter().any(|event| self.passes(name, Some(*event), &[]) == Ok(false))
    }

    /// Whether filters leave out changes of this table's rows, so that the target may have other rows than the source.
    #[must_use]
    pub fn lets_differ(&self, name: &TableName) -> bool {
        ROW_EVENTS.iter().any(|event| self.passes(name, Some(*event), &[]) == Ok(false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> TableName {
        let (schema, table) = text.split_once('.').unwrap_or((text, ""));
        TableName::new(schema, table)
    }

    fn rules(instance: &Instance) -> Rules {
        Rules::new(&Task { meta_schema: "dm_meta".into(), ..Task::default() }, instance).unwrap()
    }

    #[test]
    fn an_allow_list_counts_instead_of_a_block_list() {
        let selection = Selection {
            do_schemas: vec!["*".into()],
            ignore_schemas: vec!["shop".into()],
            do_tables: vec![name("shop.o*")],
            ignore_tables: vec![name("shop.orders")],
        };
        let rules = rules(&Instance { selection, ..Instance::default() });

        for (table, is_taken) in [
            ("shop.orders", true),
            ("shop.users", false),
            ("other", true),
            ("mysql", false),
            ("dm_meta", false),
        ] {
            assert_eq!(rules.selects(&name(table)), is_taken, "{table}");
        }
    }

    #[test]
    fn the_route_of_a_table_goes_before_that_of_its_schema() {
        let routes = [("s*", "all"), ("s*.t*", "merged.t"), ("s1.tx", "x"), ("m", "mysql")];
        let routes = routes.map(|(from, to)| Route { from: name(from), to: name(to) }).into();
        let rules = rules(&Instance { routes, ..Instance::default() });

        for (from, to) in [("s1.t2", "merged.t"), ("s1.u", "all.u"), ("s1", "all"), ("o.t", "o.t")] {
            assert_eq!(rules.route(&name(from)), Ok(name(to)));
        }
        assert!(rules.route(&name("s1.tx")).is_err() && rules.route(&name("m.user")).is_err());
    }

    #[test]
    fn filters_leave_out_what_they_ignore_and_what_they_do_not_do() {
        let filter = |tables, events: &[&str], statements: &[&str], action| Filter {
            tables: name(tables),
            events: events.iter().map(ToString::to_string).collect(),
            statements: statements.iter().map(ToString::to_string).collect(),
            action,
        };
        let filters = vec![
            filter("a.*", &["delete", "drop database"], &[r"drop\s+column"], Action::Ignore),
            filter("b", &["none ddl", "all"], &[], Action::Do),
            filter("c", &["DROP SCHEMA"], &[], Action::Error),
            filter("d", &["all dml"], &[], Action::Ignore),
        ];
        let rules = rules(&Instance { filters, ..Instance::default() });
        let passes = |table, event, texts: &[&str]| rules.passes(&name(table), Some(event), texts).ok();

        assert_eq!(passes("a.t", Event::Delete, &[]), Some(false));
        assert_eq!(passes("a.t", Event::AlterTable, &["ALTER TABLE t DROP COLUMN c"]), Some(false));
        assert_eq!(passes("a.t", Event::AlterTable, &["ALTER TABLE t ADD c INT"]), Some(true));
        assert_eq!(passes("a", Event::DropSchema, &["DROP DATABASE a"]), Some(false));
        assert_eq!(passes("b.t", Event::Insert, &[]), Some(true));
        assert_eq!(passes("b.t", Event::DropTable, &["DROP TABLE t"]), Some(false));
        assert_eq!(passes("c", Event::DropSchema, &["DROP DATABASE c"]), None);
        assert!(rules.lets_differ(&name("a.t")) && !rules.lets_differ(&name("b.t")));

        let ignores = |table| rules.ignores_statements_for(&name(table));
        assert!(ignores("d.t") && ignores("mysql.t") && !ignores("a.t"));
    }
}
