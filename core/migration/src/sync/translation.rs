//! Finds what a statement of the source means for the task's tables: renames of other things are dropped, and an online change
//! becomes its `ALTER`s.
//!
//! gh-ost and pt-online-schema-change create a *shadow* of a table, alter it, fill it, and rename it into the table's place. With
//! `online-ddl`, the target gets no shadow. A record keeps its statements, and the table itself is altered at the rename.

use super::Applier;
use crate::{
    error::{Outcome, excerpt},
    name::TableName,
    record::{self, TableRecord, TableState},
    rules::{Event, Rules},
    servers::{Definition, Servers, Session},
    statement::{Dialect, Effect, Statement},
    subtask::Mode,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What the name of each [`Shadow`] begins with.
const SHADOWS: &str = "shadow/";

/// The record of an online change that is under way.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Shadow {
    name: TableName,
    /// Its `CREATE`, and each `ALTER`. They name each table with its schema.
    statements: Vec<String>,
}

/// Where a statement of a [`Translation`] is from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Log,
    /// The `CREATE` of a shadow. It is not run, but the table must fit it.
    ShadowCreated,
    ShadowAltered,
}

#[derive(Debug, Default)]
pub(super) struct Translation {
    pub(super) statements: Vec<(Origin, String)>,
    /// The records of shadows that change.
    pub(super) records: Vec<(String, Option<String>)>,
    /// Why only an operator can say what the target is to run.
    pub(super) refusal: Option<String>,
}

struct Translator<'a> {
    rules: &'a Rules,
    dialect: Dialect,
    shadows: Vec<Shadow>,
    translation: Translation,
}

impl<S: Servers> Applier<'_, S> {
    pub(super) async fn translate(&mut self, definition: &Definition<S::Context>) -> Outcome<Translation> {
        let Definition { text, schema, dialect, .. } = definition;
        let rules = &self.subtask.rules;
        let statement = Statement::parse(text, schema, *dialect);

        let mut translator =
            Translator { rules, dialect: *dialect, shadows: Vec::new(), translation: Translation::default() };
        if statement.concerns(rules) {
            self.adopt(&statement).await?;
            let records = self.writer.session().records(SHADOWS).await?;
            for (_, text) in records.iter().filter(|(is_own, _)| *is_own) {
                translator.shadows.push(record::decode(text)?);
            }
        }

        match statement.renames() {
            Some(pairs) => translator.rename(&pairs, text, self.writer.tables.keys().collect())?,
            None => translator.define(&statement, text)?,
        }

        let refusal = translator.translation.refusal.take().map(|why| format!("{why}: {}", excerpt(text)));
        Ok(Translation { refusal, ..translator.translation })
    }

    /// Gives a record to each table that an operator has brought, as from a dump, and that this statement shows the source to have.
    async fn adopt(&mut self, statement: &Statement<'_>) -> Outcome {
        let rules = &self.subtask.rules;
        let names = match (&statement.effect, statement.renames()) {
            // The target may have run the statement already.
            _ if self.writer.checkpoint.pending.is_some() || statement.is_conditional() => Vec::new(),
            (Effect::DropTables(names), _) if self.subtask.mode == Mode::Incremental => names.clone(),
            (_, pairs) => pairs.into_iter().flatten().map(|(old, _)| old).collect(),
        };

        for name in names.into_iter().filter(|name| rules.selects(name)) {
            let target = rules.route(&name)?;
            if !self.writer.tables.contains_key(&name)
                && self.tables(&BTreeSet::new()).require_apart(&name).is_ok()
                && self
                    .writer
                    .session()
                    .definition(&target)
                    .await?
                    .is_some_and(|text| text.starts_with("CREATE TABLE"))
            {
                self.writer
                    .save_tables([TableRecord { name, target, state: TableState::Loaded, rows: 0 }])
                    .await?;
            }
        }
        Ok(())
    }
}

impl Translator<'_> {
    fn keep(&mut self, shadow: &Shadow) {
        self.translation.records.push((format!("{SHADOWS}{}", shadow.name), Some(record::encode(shadow))));
    }

    /// Deletes the records of some shadows, and returns the last.
    fn take(&mut self, is_gone: impl Fn(&TableName) -> bool) -> Option<Shadow> {
        let mut gone = Vec::from_iter(self.shadows.extract_if(.., |shadow| is_gone(&shadow.name)));
        self.translation
            .records
            .extend(gone.iter().map(|shadow| (format!("{SHADOWS}{}", shadow.name), None)));
        gone.pop()
    }

    /// Whether an online change of a table is under way. A tool adds underscores until the shadow's name is free.
    fn has_shadow(&self, table: &TableName) -> bool {
        let names = self.shadows.iter().map(|shadow| &shadow.name).filter(|name| name.schema == table.schema);
        names
            .filter_map(|name| self.rules.shadowed(name))
            .any(|name| name.trim_start_matches('_') == table.table.trim_start_matches('_'))
    }

    fn define(&mut self, statement: &Statement<'_>, text: &str) -> Outcome {
        let qualified = statement.rewritten(|name| Ok(name.clone()))?;

        match &statement.effect {
            Effect::CreateTable { table, .. } if self.rules.shadowed(table).is_some() => {
                self.keep(&Shadow { name: table.clone(), statements: vec![qualified] });
            }
            Effect::AlterTable { table, .. } => {
                if let Some(mut shadow) = self.take(|name| name == table).filter(|_| !statement.moves_rows())
                {
                    shadow.statements.push(qualified);
                    self.keep(&shadow);
                }
            }
            Effect::DropSchema(schema) => _ = self.take(|name| name.schema == schema.schema),
            Effect::DropTables(names) => {
                self.take(|name| names.contains(name));
                if let Some(table) =
                    names.iter().find(|name| self.rules.selects(name) && self.has_shadow(name))
                {
                    let why = format!(
                        "{table} is dropped during its online change. Skip this if its shadow is to take its place"
                    );
                    self.translation.refusal = Some(why);
                }
            }
            _ => {}
        }

        self.translation.statements.push((Origin::Log, text.to_owned()));
        Ok(())
    }

    /// `tables` are those that have records.
    fn rename<'a>(
        &mut self,
        pairs: &'a [(TableName, TableName)],
        text: &str,
        mut tables: BTreeSet<&'a TableName>,
    ) -> Outcome {
        let rules = self.rules;
        let gets_shadow =
            |table| pairs.iter().any(|(old, new)| new == table && rules.shadowed(old).is_some());
        let mut kept = Vec::new();
        let mut vacated = Vec::new();

        for (old, new) in pairs {
            let steps_aside = rules.is_helper(new) && (gets_shadow(old) || self.has_shadow(old));
            let steps_back = rules.is_helper(old) && self.has_shadow(new);

            // What the task would take, and has no record of, is a view.
            let is_table = if rules.selects(old) { tables.contains(old) } else { rules.selects(new) };

            if rules.shadowed(old).is_some() {
                self.replace(old, new)?;
            } else if is_table && !steps_aside && !steps_back {
                tables.remove(old);
                tables.insert(new);
                vacated.push(old);
                kept.push(format!("{old} TO {new}"));
            } else if !is_table && vacated.contains(&new) && rules.selects(new) {
                self.translation.refusal =
                    Some(format!("{old} takes the place of {new}, and the target has no such table"));
            }
        }

        if let [(table, aside), (_, new)] = pairs
            && kept.len() == 2
            && new == table
            && (rules.lets_differ(table)
                || (rules.keeps_rows(table) && rules.passes(aside, Some(Event::DropTable), &[]) == Ok(true)))
        {
            self.translation.refusal = Some(format!(
                "{table} would lose the rows that a filter has kept. For an online change, replace this by its ALTER, and set \
                 online-ddl for the next"
            ));
        }

        if kept.len() == pairs.len() {
            self.translation.statements.push((Origin::Log, text.to_owned()));
        } else if !kept.is_empty() {
            self.translation.statements.push((Origin::Log, format!("RENAME TABLE {}", kept.join(", "))));
        }
        Ok(())
    }

    /// A shadow takes the place of a table.
    fn replace(&mut self, name: &TableName, table: &TableName) -> Outcome {
        let Some(shadow) = self.take(|other| other == name) else {
            if self.rules.selects(table) {
                let why = format!(
                    "the task has not seen the beginning of this online change of {table}. Replace this by its ALTER"
                );
                self.translation.refusal = Some(why);
            }
            return Ok(());
        };

        if shadow.statements.len() == 1 && self.rules.selects(table) {
            let why = format!(
                "{name} was not altered, so it may have other rows than {table}. Skip this if it has not"
            );
            self.translation.refusal = Some(why);
        }

        for (place, text) in shadow.statements.iter().enumerate() {
            let statement = Statement::parse(text, "", self.dialect);
            let text = statement.rewritten(|other| Ok(if other == name { table } else { other }.clone()))?;
            self.translation
                .statements
                .push((if place == 0 { Origin::ShadowCreated } else { Origin::ShadowAltered }, text));
        }
        Ok(())
    }
}
