//! Finds out whether a change that is logged as a statement can have written to a table of the task.
//!
//! A statement writes to what it names, and to whatever the triggers, views and functions behind those names write to. Neither a
//! trigger nor a function may build a statement from text, so each table that they reach is a word in one of their bodies.

use super::{
    Dialect, Effect, Statement, changed_table,
    tokens::{Kind, Token, tokens},
};
use crate::{name::TableName, rules::Rules};
use std::collections::{BTreeMap, BTreeSet};

/// What a statement may run without saying so.
const PROGRAMS: [&str; 5] = ["TRIGGER", "VIEW", "FUNCTION", "PROCEDURE", "PACKAGE"];
const CHANGES: [&str; 7] = ["INSERT", "REPLACE", "UPDATE", "DELETE", "SELECT", "DO", "WITH"];

/// The stored programs and views of a source, at any time since some position of its log.
#[derive(Debug, Default)]
pub struct Programs {
    /// By the word that calls them, in lower case.
    by_word: BTreeMap<String, Vec<Program>>,
    /// A program has been dropped or replaced, so that what it did is unknown.
    has_lost_one: bool,
}

#[derive(Debug)]
struct Program {
    /// That of a trigger is its table's.
    name: TableName,
    is_trigger: bool,
    /// `None`: it is hidden, or not understood.
    body: Option<Vec<Token>>,
}

impl Programs {
    /// Adds a trigger by the name of its table, or else a view or a routine. An empty body is one that is hidden.
    pub fn add(&mut self, name: TableName, is_trigger: bool, body: &str) {
        // Servers list a body without the escapes of its texts, so their ends cannot be told. Their words count as names.
        let bare = body.replace(['\'', '"', '#', '*'], " ").replace("--", " ");
        let body = tokens(&bare, Dialect::default()).filter(|tokens| !tokens.is_empty());

        self.by_word.entry(name.table.to_lowercase()).or_default().push(Program { name, is_trigger, body });
    }

    /// Whether a statement may add to what others reach.
    #[must_use]
    pub fn may_grow_by(statement: &Statement<'_>) -> bool {
        statement.is_about_program() || statement.moves_rows()
    }

    /// Takes in a statement that was logged before the programs were listed. They may lack what that has removed.
    pub fn undo(&mut self, statement: &Statement<'_>) {
        let is_new = matches!(&statement.body()[..], [verb, next, ..] if verb.is("CREATE") && !next.is("OR"));
        self.has_lost_one |= statement.is_about_program() && !is_new;

        let is_drop = matches!(
            statement.effect,
            Effect::DropTables(_) | Effect::DropSchema(_) | Effect::CreateTable { replaces: true, .. }
        );
        if is_drop || statement.moves_rows() {
            for name in statement.subjects() {
                let word = if name.is_schema() { &name.schema } else { &name.table };
                let program = Program { name: name.clone(), is_trigger: !name.is_schema(), body: None };
                self.by_word.entry(word.to_lowercase()).or_default().push(program);
            }
        }
    }

    /// Says how a statement may have changed the task's tables. `None`: it has not.
    #[must_use]
    pub fn doubt(&self, text: &str, schema: &str, dialect: Dialect, rules: &Rules) -> Option<String> {
        let own = tokens(text, dialect).filter(|own| own.first().is_some_and(|verb| verb.is_any(&CHANGES)));
        // A name in another encoding than UTF-8 may be any.
        let own = own.filter(|own| {
            !own.iter().filter_map(Token::name).any(|name| name.contains(char::REPLACEMENT_CHARACTER))
        });
        let Some(own) = own else { return Some("it is not understood".to_owned()) };

        // A statement that changes one table only reads the others.
        let changed =
            changed_table(text, schema, dialect).map_or_else(|| names(&own, schema), |name| vec![name]);
        if changed.iter().any(|name| rules.selects(name)) {
            return Some("it may name a table of the task".to_owned());
        }
        if self.has_lost_one {
            return Some("a trigger, a view or a routine has been changed since".to_owned());
        }

        let mut due = self.called(&own, schema, &changed);
        let mut seen = BTreeSet::new();
        while let Some(program) = due.pop() {
            let Program { name, body, .. } = program;
            let Some(body) = body else { return Some(format!("what {name} did is hidden, or gone")) };

            let named = names(body, &name.schema);
            if named.iter().any(|name| rules.selects(name)) {
                return Some(format!("it may reach a table of the task through {name}"));
            }
            if seen.insert(core::ptr::from_ref(program)) {
                due.extend(self.called(body, &name.schema, &named));
            }
        }
        None
    }

    /// The programs that these tokens may run, if they change no other tables than `changed`.
    fn called(&self, tokens: &[Token], schema: &str, changed: &[TableName]) -> Vec<&Program> {
        let changed = BTreeSet::from_iter(changed.iter().map(|name| name.to_string().to_lowercase()));
        let words = BTreeSet::from_iter(tokens.iter().filter_map(Token::name).chain([schema.to_lowercase()]));

        words
            .iter()
            .filter_map(|word| self.by_word.get(word))
            .flatten()
            .filter(|program| words.contains(&program.name.schema.to_lowercase()))
            .filter(|program| {
                !program.is_trigger || changed.contains(&program.name.to_string().to_lowercase())
            })
            .collect()
    }
}

impl Statement<'_> {
    fn is_about_program(&self) -> bool {
        matches!(self.effect, Effect::NoTable(keyword) if PROGRAMS.contains(&keyword))
    }
}

/// All that may be the name of a table, as it is written and as a server may fold it.
fn names(tokens: &[Token], schema: &str) -> Vec<TableName> {
    let mut names = Vec::new();

    for (place, token) in tokens.iter().enumerate() {
        let (Kind::Word(table) | Kind::Quoted(table)) = &token.kind else { continue };
        let schema = match &tokens[..place] {
            [.., Token { kind: Kind::Word(own) | Kind::Quoted(own), .. }, dot]
                if dot.kind == Kind::Sign('.') =>
            {
                own
            }
            _ => schema,
        };

        if !schema.is_empty() {
            names.extend([TableName::new(schema, table), TableName::new(schema, table).folded()]);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::{Instance, Task};

    #[test]
    fn a_statement_reaches_what_its_programs_name() {
        let mut instance = Instance::default();
        instance.selection.do_schemas.push("s".to_owned());
        let rules = Rules::new(&Task::default(), &instance).unwrap();
        let dialect = Dialect::default();

        for (text, since, said) in [
            ("REPLACE o.sums SELECT COUNT(*) FROM s.t, fed", "CREATE VIEW w AS SELECT 1", ""),
            ("UPDATE sums, audited SET n = 's.t'", "DROP TABLE p.sums", ""),
            ("UPDATE sums, s.t SET n = 1", "", "name a table"),
            ("INSERT FED VALUES (1)", "", "through `o`.`f`"),
            ("SELECT `o`.`f`()", "", "through `o`.`f`"),
            ("DELETE FROM hidden", "", "hidden"),
            ("DELETE FROM sums", "DROP TRIGGER any", "changed since"),
            ("DELETE FROM sums", "RENAME TABLE sums TO fed", "gone"),
            ("DELETE FROM sums", "DROP DATABASE o", "gone"),
        ] {
            let mut programs = Programs::default();
            programs.add(TableName::new("o", "audited"), true, "INSERT log SELECT * FROM audited");
            programs.add(TableName::new("o", "fed"), true, "SET NEW.n = f()");
            programs.add(TableName::new("o", "f"), false, "BEGIN DELETE FROM `s` . t; RETURN 1; END");
            programs.add(TableName::new("o", "hidden"), false, "");
            programs.undo(&Statement::parse(since, "o", dialect));

            let doubt = programs.doubt(text, "o", dialect, &rules).unwrap_or_default();
            assert!(doubt.contains(said) && doubt.is_empty() == said.is_empty(), "{text}: {doubt}");
        }
    }
}
