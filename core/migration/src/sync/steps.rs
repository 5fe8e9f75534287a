//! Decides what the target runs for a statement of the source, and what becomes of the records of its tables.

use crate::{
    case,
    error::{Error, Outcome, excerpt},
    name::{TableName, quote},
    record::{TableRecord, TableState},
    rules::{Event, Rules},
    statement::{Dialect, Effect, Statement},
    writer::TableEdits,
};
use std::collections::{BTreeMap, BTreeSet};

/// A statement for the target, which commits by itself.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) text: String,
    /// The tables or the schema that it changes.
    pub(super) subjects: Vec<TableName>,
    pub(super) condition: Condition,
    /// See [`Statement::swaps_rows`].
    pub(super) swaps_rows: bool,
}

/// When a step is run, by its first subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Always,
    Never,
    IfAbsent,
    IfPresent,
    IfEmpty,
    /// As `IfAbsent`, but a table that has rows is the user's, and an error.
    IfAbsentAndFree,
    /// As `Always`, but a table that has rows would get values that the source does not have, and is an error.
    RequireEmpty,
    /// Never: a table that exists is the user's, and an error.
    Foreign,
}

impl Step {
    fn new(text: String, subject: TableName, condition: Condition) -> Self {
        Self { text, subjects: vec![subject], condition, swaps_rows: false }
    }

    /// Gives the foreign keys of a table the names that they have in its shadow, by which later statements will know them. Even
    /// with nothing to do it is a step, so that the next has the same number after a crash.
    pub(super) fn renaming_keys(target: TableName, definition: &str, shadow: &Statement<'_>) -> Self {
        let copy = Statement::parse(definition, &target.schema, Dialect::default());
        let mut own = copy.named_keys();
        let mut wanted = shadow.named_keys();
        wanted.retain(|(name, ..)| own.extract_if(.., |(old, ..)| old == name).count() == 0);

        let mut clauses = Vec::new();
        for (name, columns, _) in wanted {
            if let Some((old, _, key)) = own.extract_if(.., |(_, others, _)| *others == columns).next() {
                clauses.push(format!(
                    "DROP FOREIGN KEY {}, ADD CONSTRAINT {} {key}",
                    quote(&old),
                    quote(&name)
                ));
            }
        }

        let condition = if clauses.is_empty() { Condition::Never } else { Condition::Always };
        Self::new(format!("ALTER TABLE {target} {}", clauses.join(", ")), target, condition)
    }

    /// The step for an operator's statement. `None`: the statement defines no table or schema.
    pub(super) fn of_operator(text: &str) -> Option<Self> {
        let statement = Statement::parse(text, "", Dialect::default());
        let subjects = Vec::from_iter(statement.subjects().into_iter().cloned());

        let swaps_rows = statement.swaps_rows();
        (!subjects.is_empty()).then(|| Self {
            text: text.to_owned(),
            subjects,
            condition: Condition::Always,
            swaps_rows,
        })
    }
}

/// What is known of the tables of a task.
pub(super) struct Tables<'a> {
    pub(super) rules: &'a Rules,
    pub(super) records: &'a BTreeMap<TableName, TableRecord>,
    /// The tables of the target that other sources are copied to.
    pub(super) of_others: &'a BTreeSet<TableName>,
    /// Whether the task may take tables of the target that have rows.
    pub(super) allows_rows: bool,
    /// Whether the target ignores the case of names.
    pub(super) folds: bool,
}

fn merged(target: &TableName, text: &str) -> Error {
    Error::Rejected(format!(
        "several tables are merged into {target}, and this is for one: {}",
        excerpt(text)
    ))
}

impl Tables<'_> {
    /// Whether the table's target also has the rows of another table.
    pub(super) fn is_merged(&self, name: &TableName) -> Outcome<bool> {
        let target = self.rules.route(name)?;
        let has_sibling = self.records.values().any(|record| record.target == target && record.name != *name);
        Ok(has_sibling || self.of_others.contains(&target))
    }

    /// The name in the target of a table that has its target for itself.
    fn own_target(&self, name: &TableName, text: &str) -> Outcome<TableName> {
        let target = self.rules.route(name)?;
        if self.is_merged(name)? {
            return Err(merged(&target, text));
        }
        Ok(target)
    }

    /// Fails if only its case tells a table from one that has its place in the target.
    pub(super) fn require_apart(&self, name: &TableName) -> Outcome {
        case::require_apart(self.rules, self.folds, self.records.keys().chain([name]), self.of_others)
    }

    /// The renames that the target needs for these of the source. It may have one name for both the old and the new.
    fn renames_in_target(&self, pairs: &[(TableName, TableName)], text: &str) -> Outcome<Vec<String>> {
        let mut targets = BTreeMap::from_iter(self.records.values().map(|it| (&it.name, it.target.clone())));
        let mut renames = Vec::new();

        for (old, new) in pairs {
            let from = self.rules.route(old)?;
            let to = self.rules.route(new)?;
            targets.remove(old);
            targets.remove(new);
            if let Some(shared) = targets.values().chain(self.of_others).find(|it| [&from, &to].contains(it))
            {
                return Err(merged(shared, text));
            }

            if !from.is_same(&to, self.folds) {
                renames.push(format!("{from} TO {to}"));
            }
            targets.insert(new, to);
        }
        Ok(renames)
    }

    fn in_schema<'a>(&'a self, schema: &'a TableName) -> impl Iterator<Item = &'a TableName> {
        self.records.keys().filter(|name| name.schema == schema.schema)
    }

    /// Whether a schema's own route leads to where the task has put that schema.
    fn owns_schema(&self, schema: &TableName) -> Outcome<bool> {
        let target = self.rules.route(schema)?.schema;
        let mut tables =
            self.records.values().filter(|record| record.name.schema == schema.schema).peekable();

        let is_empty = tables.peek().is_none();
        Ok(if is_empty {
            self.rules.takes_whole_schemas()
        } else {
            tables.any(|it| it.target.schema == target)
        })
    }

    /// The steps for a statement, whose text is `text`. `schema` is the one that its session was using.
    pub(super) fn steps(&self, statement: &Statement<'_>, text: &str, schema: &str) -> Outcome<Vec<Step>> {
        let qualified = statement.rewritten(|name| Ok(name.clone()))?;
        let passes = |name: &TableName| {
            self.rules
                .passes(name, statement.event(), &[text, &qualified])
                .map_err(|error| Error::Rejected(format!("{error}: {}", excerpt(text))))
        };
        let is_taken = |name: &TableName| Ok::<_, Error>(self.rules.selects(name) && passes(name)?);
        let routed = || statement.rewritten(|name| self.rules.route(name));
        let drop_table = |name: &TableName| {
            let target = self.own_target(name, text)?;
            // A source logs a `DROP TABLE IF EXISTS` of a table that it never had.
            let condition =
                if self.records.contains_key(name) { Condition::IfPresent } else { Condition::Foreign };
            Ok::<_, Error>(Step::new(format!("DROP TABLE {target}"), target, condition))
        };

        let mut steps = Vec::new();
        match &statement.effect {
            Effect::NoTable(_) => {}
            Effect::Unknown if !statement.concerns(self.rules) || !passes(&TableName::of_schema(schema))? => {
            }
            Effect::Unknown => {
                return Err(Error::Rejected(format!("this statement is not understood: {}", excerpt(text))));
            }

            Effect::DropTables(names) => {
                for name in names {
                    // What the target has under this name may be the copy of a table that is spelled differently.
                    if is_taken(name)?
                        && (self.records.contains_key(name) || self.require_apart(name).is_ok())
                    {
                        steps.push(drop_table(name)?);
                    }
                }
            }
            Effect::RenameTables(_) | Effect::AlterTable { .. } => {
                steps.extend(self.change_in_place(statement, text, is_taken)?);
            }

            _ if !is_taken(statement.subjects()[0])? => {}
            Effect::CreateSchema(name) => {
                steps.push(Step::new(routed()?, self.rules.route(name)?, Condition::IfAbsent));
            }
            Effect::AlterSchema(name) if !self.owns_schema(name)? => {}
            Effect::AlterSchema(name) => {
                steps.push(Step::new(routed()?, self.rules.route(name)?, Condition::IfPresent));
            }
            // The target's schema may have tables that are not from here.
            Effect::DropSchema(name) => {
                for table in self.in_schema(name) {
                    if self.rules.selects(table) && self.rules.passes(table, Some(Event::DropTable), &[])? {
                        steps.push(drop_table(table)?);
                    }
                }

                let target = self.rules.route(name)?;
                let step = Step::new(format!("DROP DATABASE {target}"), target, Condition::IfEmpty);
                steps.extend(self.owns_schema(name)?.then_some(step));
            }
            Effect::CreateTable { .. } if statement.has_query() => {
                let why = "its rows are not in the log: binlog_format must be ROW in every session";
                return Err(Error::Rejected(format!("{why}: {}", excerpt(text))));
            }
            Effect::CreateTable { .. }
                if let Some(model) = statement.model()
                    && !self.rules.selects(model) =>
            {
                return Err(Error::Rejected(format!(
                    "the task leaves {model} out, so replace this by the table's whole definition: {}",
                    excerpt(text)
                )));
            }
            Effect::CreateTable { table, replaces } => {
                let target = self.rules.route(table)?;
                let schema = TableName::of_schema(&target.schema);
                steps.push(Step::new(
                    format!("CREATE DATABASE IF NOT EXISTS {schema}"),
                    schema,
                    Condition::IfAbsent,
                ));
                steps.extend(replaces.then(|| drop_table(table)).transpose()?);

                let may_have_rows =
                    self.allows_rows || self.records.contains_key(table) || self.is_merged(table)?;
                let condition = if may_have_rows { Condition::IfAbsent } else { Condition::IfAbsentAndFree };
                steps.push(Step::new(routed()?, target, condition));
            }
            Effect::TruncateTable(name) => {
                let target = self.own_target(name, text)?;
                steps.push(Step::new(format!("TRUNCATE TABLE {target}"), target, Condition::Always));
            }
        }
        Ok(steps)
    }

    /// The step for a statement that alters or renames tables.
    fn change_in_place(
        &self,
        statement: &Statement<'_>,
        text: &str,
        is_taken: impl Fn(&TableName) -> Outcome<bool>,
    ) -> Outcome<Option<Step>> {
        let mut subjects = Vec::new();
        let mut left_out = None;
        for name in statement.subjects() {
            if is_taken(name)? {
                subjects.push(self.rules.route(name)?);
            } else {
                left_out = Some(name);
            }
        }

        match left_out {
            Some(_) if subjects.is_empty() => Ok(None),
            Some(name) => Err(Error::Rejected(format!(
                "it moves rows between {name}, which the task leaves out, and a table that it takes. For an online change \
                 of a table, replace this by its ALTER, and set online-ddl for the next: {}",
                excerpt(text)
            ))),
            None if let Effect::RenameTables(pairs) = &statement.effect => {
                let renames = self.renames_in_target(pairs, text)?;
                let text = if renames.len() == pairs.len() {
                    statement.rewritten(|name| self.rules.route(name))?
                } else {
                    format!("RENAME TABLE {}", renames.join(", "))
                };

                let dialect = Dialect { folds_names: self.folds, ..Dialect::default() };
                let swaps_rows = Statement::parse(&text, "", dialect).swaps_rows();
                Ok((!renames.is_empty()).then_some(Step {
                    text,
                    subjects,
                    condition: Condition::Always,
                    swaps_rows,
                }))
            }
            None => {
                if let Effect::AlterTable { table, renamed: Some(new), .. } = &statement.effect {
                    self.renames_in_target(&[(table.clone(), new.clone())], text)?;
                } else {
                    statement.subjects().iter().try_for_each(|name| self.own_target(name, text).map(drop))?;
                }

                let text = statement.rewritten(|name| self.rules.route(name))?;
                let invents_values =
                    matches!(statement.effect, Effect::AlterTable { invents_values: true, .. });
                Ok(Some(Step {
                    text,
                    subjects,
                    condition: if invents_values { Condition::RequireEmpty } else { Condition::Always },
                    swaps_rows: statement.swaps_rows(),
                }))
            }
        }
    }

    /// The records that change with a statement. `steps` are those that the target runs for it.
    pub(super) fn edits(&self, effect: &Effect, steps: &[Step]) -> Outcome<TableEdits> {
        let mut edits = TableEdits::new();
        let record = |name: &TableName, state| {
            let target = self.rules.selects(name).then(|| self.rules.route(name)).transpose()?;
            Ok::<_, Error>(target.map(|target| TableRecord { name: name.clone(), target, state, rows: 0 }))
        };
        let mut rename = |old: &TableName, new: &TableName| {
            let known = edits.insert(old.clone(), None).unwrap_or_else(|| self.records.get(old).cloned());
            let state = known.map_or(TableState::Loaded, |known| known.state);
            record(new, state).map(|record| _ = edits.insert(new.clone(), record))
        };

        // A table whose rows stay in the target keeps its record, so that a target that it was merged into stays merged.
        let dropped = |name: &TableName| {
            let target = &self.records.get(name)?.target;
            steps.iter().any(|step| step.subjects.contains(target)).then(|| (name.clone(), None))
        };

        match effect {
            Effect::RenameTables(pairs) => pairs.iter().try_for_each(|(old, new)| rename(old, new))?,
            Effect::AlterTable { table, renamed: Some(new), .. } => rename(table, new)?,
            // MySQL also logs a `CREATE TABLE IF NOT EXISTS` of a table that exists.
            Effect::CreateTable { table, replaces } if *replaces || !self.records.contains_key(table) => {
                edits.insert(table.clone(), record(table, TableState::Loaded)?);
            }
            Effect::DropTables(names) => edits.extend(names.iter().filter_map(dropped)),
            Effect::DropSchema(schema) => edits.extend(self.in_schema(schema).filter_map(dropped)),
            Effect::CreateTable { .. }
            | Effect::AlterTable { .. }
            | Effect::TruncateTable(_)
            | Effect::CreateSchema(_)
            | Effect::AlterSchema(_)
            | Effect::NoTable(_)
            | Effect::Unknown => {}
        }

        edits.retain(|name, record| record.as_ref() != self.records.get(name));
        Ok(edits)
    }
}
