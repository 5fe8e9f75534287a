//! Reads the kind and the names of a statement from its tokens.

use super::{
    Effect, ForeignKey, Statement, new_columns,
    tokens::{Dialect, Kind, Token},
};
use crate::{
    name::{TableName, fold},
    rules::Event,
};
use core::ops::Range;

/// Statements that change no table, by their first word.
const HARMLESS_VERBS: [&str; 8] =
    ["GRANT", "REVOKE", "FLUSH", "ANALYZE", "OPTIMIZE", "REPAIR", "INSTALL", "UNINSTALL"];
/// What can be created, altered and dropped without a change of any table.
const HARMLESS_OBJECTS: [&str; 18] = [
    "VIEW",
    "TRIGGER",
    "PROCEDURE",
    "FUNCTION",
    "EVENT",
    "PACKAGE",
    "USER",
    "ROLE",
    "SERVER",
    "INSTANCE",
    "TEMPORARY",
    "TABLESPACE",
    "UNDO TABLESPACE",
    "LOGFILE GROUP",
    "RESOURCE GROUP",
    "SPATIAL REFERENCE",
    "LIBRARY",
    "JSON",
];
/// The words with which an `ALTER DATABASE` goes on if it has no name.
const SCHEMA_OPTIONS: [&str; 7] =
    ["DEFAULT", "CHARACTER", "CHARSET", "COLLATE", "COMMENT", "ENCRYPTION", "READ"];

struct Parser<'a> {
    /// The tokens that are not read yet.
    rest: &'a [Token],
    /// The end of the last token that was read.
    offset: usize,
    schema: &'a str,
    dialect: Dialect,
    or_replace: Range<usize>,
    names: Vec<(Range<usize>, TableName)>,
}

pub(super) fn parse<'a>(
    tokens: &[Token],
    text: &'a str,
    schema: &str,
    dialect: Dialect,
) -> Option<Statement<'a>> {
    let mut parser = Parser::new(tokens, schema, dialect);
    let effect = parser.statement()?;

    // MySQL logs a `CREATE TABLE … SELECT` with an ending that only a replica may send.
    let text = match tokens {
        [.., start, last] if start.is("START") && last.is("TRANSACTION") => &text[..start.span.start],
        _ => text,
    };
    let is_whole = parser.names.last().is_none_or(|(span, _)| span.end <= text.len());
    is_whole.then_some(Statement {
        effect,
        text,
        dialect,
        or_replace: parser.or_replace,
        names: parser.names,
    })
}

pub(super) fn foreign_keys(tokens: &[Token], schema: &str) -> Option<Vec<ForeignKey>> {
    let mut parser = Parser::new(tokens, schema, Dialect::default());
    let mut keys = Vec::new();

    while parser.pass("FOREIGN").is_some() {
        parser.pass("KEY")?;
        let columns = parser.columns()?;
        parser.pass("REFERENCES")?;
        let mut key = ForeignKey { columns, parent: parser.table()?, ..ForeignKey::default() };
        parser.columns()?;

        while let Some(trigger) = parser.take_any(&["ON DELETE", "ON UPDATE"]) {
            let cascades = parser.take_any(&["CASCADE", "SET NULL", "SET DEFAULT"]).is_some();
            parser.take_any(&["RESTRICT", "NO ACTION"]);
            *(if trigger == "ON DELETE" { &mut key.cascades_deletes } else { &mut key.cascades_updates }) =
                cascades;
        }
        keys.push(key);
    }
    Some(keys)
}

pub(super) fn collations(tokens: &[Token]) -> Vec<String> {
    let mut parser = Parser::new(tokens, "", Dialect::default());
    let mut names = Vec::new();

    while parser.pass("COLLATE").is_some() {
        parser.take_sign('=');
        names.extend(parser.identifier());
    }
    names
}

pub(super) fn changed_table(tokens: &[Token], schema: &str, dialect: Dialect) -> Option<TableName> {
    let mut parser = Parser::new(tokens, schema, dialect);
    let verb = parser.take_any(&["INSERT", "REPLACE", "UPDATE", "DELETE"])?;
    while parser.take_any(&["LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "QUICK", "IGNORE", "INTO"]).is_some()
    {
    }
    if verb == "DELETE" && !parser.take("FROM") {
        return None;
    }

    let table = parser.table()?;
    let is_alone = match verb {
        "UPDATE" => parser.take("SET"),
        "DELETE" => parser.rest.is_empty() || parser.take_any(&["WHERE", "ORDER", "LIMIT"]).is_some(),
        _ => true,
    };
    is_alone.then_some(table)
}

impl<'a> Parser<'a> {
    const fn new(tokens: &'a [Token], schema: &'a str, dialect: Dialect) -> Self {
        Self { rest: tokens, offset: 0, schema, dialect, or_replace: 0..0, names: Vec::new() }
    }

    fn next(&mut self) -> Option<&'a Token> {
        let token = self.rest.split_off_first()?;
        self.offset = token.span.end;
        Some(token)
    }

    /// Reads these keywords if they come next, all of them and in this order.
    fn take(&mut self, keywords: &str) -> bool {
        let is_next = |(at, keyword)| self.rest.get(at).is_some_and(|token: &Token| token.is(keyword));
        let are_next = keywords.split(' ').enumerate().all(is_next);
        if are_next {
            keywords.split(' ').for_each(|_| _ = self.next());
        }
        are_next
    }

    fn take_any(&mut self, choices: &[&'static str]) -> Option<&'static str> {
        choices.iter().copied().find(|keywords| self.take(keywords))
    }

    fn take_sign(&mut self, sign: char) -> bool {
        self.rest.first().is_some_and(|token| token.kind == Kind::Sign(sign)) && self.next().is_some()
    }

    /// Reads up to and including a keyword.
    fn pass(&mut self, keyword: &str) -> Option<()> {
        while !self.next()?.is(keyword) {}
        Some(())
    }

    fn identifier(&mut self) -> Option<String> {
        let (Kind::Word(name) | Kind::Quoted(name)) = &self.next()?.kind else { return None };
        Some(if self.dialect.folds_names { fold(name) } else { name.clone() }).filter(|it| !it.is_empty())
    }

    /// Reads names in parentheses.
    fn columns(&mut self) -> Option<Vec<String>> {
        let mut columns = Vec::new();
        while self.take_sign(if columns.is_empty() { '(' } else { ',' }) {
            columns.push(self.identifier()?);
        }
        self.take_sign(')').then_some(columns)
    }

    fn note(&mut self, start: usize, name: TableName) -> Option<TableName> {
        self.names.push((start..self.offset, name.clone()));
        Some(name).filter(|name| !name.schema.is_empty())
    }

    fn schema_name(&mut self) -> Option<TableName> {
        let start = self.rest.first()?.span.start;
        let name = TableName::of_schema(self.identifier()?);
        self.note(start, name)
    }

    /// Reads the name of a table, which is in `schema` unless it says otherwise.
    fn table_in(&mut self, schema: &str) -> Option<TableName> {
        let start = self.rest.first()?.span.start;
        let first = self.identifier()?;

        let name = if self.take_sign('.') {
            TableName::new(first, self.identifier()?)
        } else {
            TableName::new(schema, first)
        };
        self.note(start, name)
    }

    fn table(&mut self) -> Option<TableName> {
        self.table_in(self.schema)
    }

    fn statement(&mut self) -> Option<Effect> {
        if self.take("SET STATEMENT") {
            self.pass("FOR")?;
        }

        if let Some(verb) = self.take_any(&HARMLESS_VERBS) {
            return Some(Effect::NoTable(verb));
        }
        if let Some(verb) = self.take_any(&["SET PASSWORD", "SET DEFAULT ROLE", "RENAME USER"]) {
            return Some(Effect::NoTable(verb));
        }

        match self.take_any(&["CREATE", "ALTER", "DROP", "RENAME", "TRUNCATE"])? {
            "CREATE" => self.create(),
            "ALTER" => self.alter(),
            "DROP" => self.drop(),
            "RENAME" => self.rename(),
            _ => {
                self.take("TABLE");
                self.table().map(Effect::TruncateTable)
            }
        }
    }

    fn create(&mut self) -> Option<Effect> {
        let words = self.rest;
        let replaces = self.take("OR REPLACE");

        if self.take("TABLE") {
            if replaces {
                self.or_replace = words[0].span.start..words[1].span.end;
            }
            self.take("IF NOT EXISTS");
            let table = self.table()?;
            self.take_sign('(');
            if self.take("LIKE") {
                self.table()?;
            }

            while !self.rest.is_empty() {
                self.reference_or_token(&table)?;
            }
            return Some(Effect::CreateTable { table, replaces });
        }

        if self.take_any(&["DATABASE", "SCHEMA"]).is_some() {
            self.take("IF NOT EXISTS");
            return self
                .schema_name()
                .map(|name| if replaces { Effect::Unknown } else { Effect::CreateSchema(name) });
        }

        let index =
            self.take_any(&["INDEX", "UNIQUE INDEX", "FULLTEXT INDEX", "SPATIAL INDEX", "VECTOR INDEX"]);
        if index.is_some() { self.index(Event::CreateIndex) } else { self.other_object() }
    }

    /// Reads the parent of a foreign key, which by default is in the schema of its child, or else one token.
    fn reference_or_token(&mut self, child: &TableName) -> Option<()> {
        if self.take("REFERENCES") { self.table_in(&child.schema).map(drop) } else { self.next().map(drop) }
    }

    fn index(&mut self, event: Event) -> Option<Effect> {
        self.pass("ON")?;
        Some(Effect::AlterTable {
            event,
            table: self.table()?,
            renamed: None,
            partner: None,
            invents_values: false,
        })
    }

    /// Reads what may stand before the kind of a view or a stored program, and that kind.
    fn other_object(&mut self) -> Option<Effect> {
        if self.take("SEQUENCE") {
            self.take_any(&["IF EXISTS", "IF NOT EXISTS"]);
            return self.table().map(|_| Effect::Unknown);
        }

        if self.take("ALGORITHM") {
            self.take_sign('=');
            self.next();
        }
        if self.take("DEFINER") {
            self.take_sign('=');
            self.next();
            if self.take_sign('@') {
                self.next();
            }
        }
        self.take_any(&["SQL SECURITY DEFINER", "SQL SECURITY INVOKER", "AGGREGATE"]);

        self.take_any(&HARMLESS_OBJECTS).map(Effect::NoTable)
    }

    fn alter(&mut self) -> Option<Effect> {
        if self.take_any(&["DATABASE", "SCHEMA"]).is_some() {
            let next = self.rest.first()?;
            let name = if SCHEMA_OPTIONS.iter().any(|option| next.is(option)) {
                self.note(self.offset, TableName::of_schema(self.schema))
            } else {
                self.schema_name()
            };
            return name.map(Effect::AlterSchema);
        }

        while self.take_any(&["ONLINE", "IGNORE"]).is_some() {}
        if !self.take("TABLE") {
            return self.other_object();
        }

        self.take("IF EXISTS");
        let table = self.table()?;
        let invents_values = new_columns::invent_values(self.rest);
        let mut renamed = None;
        let mut partner = None;
        while !self.rest.is_empty() {
            if self.take_any(&["RENAME COLUMN", "RENAME INDEX", "RENAME KEY"]).is_some() {
                continue;
            }

            if self.take_any(&["RENAME TO", "RENAME AS", "RENAME"]).is_some() {
                renamed = Some(self.table()?);
            } else if self.take("TABLE") {
                partner = Some(self.table()?);
            } else if self.take_any(&["DISCARD", "IMPORT"]).is_some() {
                // The rows of a tablespace are not in the log.
                if self.take_any(&["TABLESPACE", "PARTITION"]).is_some() {
                    return Some(Effect::Unknown);
                }
            } else {
                self.reference_or_token(&table)?;
            }
        }
        Some(Effect::AlterTable { event: Event::AlterTable, table, renamed, partner, invents_values })
    }

    fn drop(&mut self) -> Option<Effect> {
        if self.take_any(&["DATABASE", "SCHEMA"]).is_some() {
            self.take("IF EXISTS");
            return self.schema_name().map(Effect::DropSchema);
        }
        if self.take("INDEX") {
            return self.index(Event::DropIndex);
        }
        if self.take_any(&["TABLE", "TABLES"]).is_none() {
            return self.other_object();
        }

        self.take("IF EXISTS");
        let mut tables = vec![self.table()?];
        while self.take_sign(',') {
            tables.push(self.table()?);
        }
        Some(Effect::DropTables(tables))
    }

    fn rename(&mut self) -> Option<Effect> {
        self.take_any(&["TABLE", "TABLES"])?;
        self.take("IF EXISTS");

        let mut pairs = Vec::new();
        while pairs.is_empty() || self.take_sign(',') {
            let old = self.table()?;
            self.pass("TO")?;
            pairs.push((old, self.table()?));
        }
        Some(Effect::RenameTables(pairs))
    }
}
