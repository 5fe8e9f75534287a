//! Reads what a `CREATE TABLE` or an `ALTER TABLE` says about columns and cascades, as a user writes it or a server prints it.

use super::{
    Effect, Statement,
    tokens::{Kind, Token, items, list},
    types::Type,
};
use crate::{name::TableName, rules::Event};

/// What begins an item that is no column.
const OF_KEYS: [&str; 10] = [
    "CONSTRAINT",
    "PRIMARY",
    "UNIQUE",
    "KEY",
    "INDEX",
    "FULLTEXT",
    "SPATIAL",
    "FOREIGN",
    "CHECK",
    "PARTITION",
];
/// The same by two words, of which the first may also name a column.
const OF_OTHERS: [&str; 4] = ["PERIOD FOR", "SYSTEM VERSIONING", "VECTOR INDEX", "VECTOR KEY"];

/// What a statement says about its table. All names of columns and keys are in lower case.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shape {
    /// Whether the table has no other columns and cascades.
    pub(crate) is_whole: bool,
    pub(crate) columns: Vec<Column>,
    pub(crate) cascades: Vec<Cascade>,
    /// The constraints that it drops.
    pub(crate) dropped_keys: Vec<String>,
    dropped_columns: Vec<String>,
    /// The columns that it renames, by both names, and those that it adds only if they are missing.
    uncertain: Vec<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) declared: Type,
    pub(crate) is_generated: bool,
    pub(crate) takes_null: bool,
    /// Whether the server puts a value of its own in the place of NULL.
    pub(crate) fills_null: bool,
    /// Whether the source may lack it: its clause has `IF EXISTS`.
    pub(crate) is_optional: bool,
    /// Whether another statement changes its type, so that only its place is known.
    pub(crate) is_retyped: bool,
    /// Where an `ALTER` puts it. `None`: where it was.
    pub(crate) place: Option<Place>,
    /// Its name before an `ALTER` that changes it. `None`: it is new.
    pub(super) old_name: Option<String>,
    /// The tokens after its name, of which there is at least one.
    pub(super) definition: Vec<Token>,
}

#[derive(Clone, Debug)]
pub(crate) enum Place {
    First,
    After(String),
    Last,
}

/// A foreign key by which a change of a parent changes its children.
#[derive(Clone, Debug)]
pub(crate) struct Cascade {
    /// Empty if the server chooses it.
    pub(crate) name: String,
    pub(crate) parent: TableName,
    pub(crate) columns: Vec<String>,
    pub(crate) parent_columns: Vec<String>,
    /// What a delete does, and what an update.
    pub(crate) actions: [Option<&'static str>; 2],
    /// Whether it is a part of its column's definition, where some servers ignore it.
    pub(crate) is_inline: bool,
}

/// What follows these keywords, if the tokens begin with them.
fn strip<'a>(tokens: &'a [Token], keywords: &str) -> Option<&'a [Token]> {
    keywords.split(' ').try_fold(tokens, |rest, keyword| rest.first()?.is(keyword).then(|| &rest[1..]))
}

/// What follows these keywords where the tokens first have them.
fn after<'a>(tokens: &'a [Token], keywords: &str) -> Option<&'a [Token]> {
    (0..tokens.len()).find_map(|start| strip(&tokens[start..], keywords))
}

/// The names in the first parentheses.
fn first_names(tokens: &[Token]) -> Vec<String> {
    let first = (0..tokens.len()).find_map(|start| list(&tokens[start..]));
    first.into_iter().flatten().filter_map(|item| item.first()?.name()).collect()
}

fn outside_parentheses(tokens: &[Token]) -> Vec<Token> {
    let mut outside = Vec::new();
    let mut depth = 0;

    for token in tokens {
        match token.kind {
            Kind::Sign('(') => depth += 1,
            Kind::Sign(')') => depth -= 1,
            _ if depth == 0 => outside.push(token.clone()),
            _ => {}
        }
    }
    outside
}

impl Statement<'_> {
    /// `None`: the statement lists no columns, or they are not understood.
    pub(crate) fn shape(&self) -> Option<Shape> {
        let body = self.body();
        let mut shape = Shape::default();

        match self.effect {
            Effect::CreateTable { .. } => {
                shape.is_whole = true;
                list(&body)?.into_iter().try_for_each(|item| shape.add(self, item, None))?;
            }
            Effect::AlterTable { event: Event::AlterTable, ref table, ref renamed, .. } => {
                let clauses =
                    strip(&body, "NOWAIT").or_else(|| strip(&body, "WAIT")?.get(1..)).unwrap_or(&body);
                items(clauses).into_iter().try_for_each(|clause| shape.alter(self, clause))?;

                for key in shape.cascades.iter_mut().filter(|key| key.parent == *table) {
                    key.parent = renamed.as_ref().unwrap_or(table).clone();
                }
            }
            _ => return None,
        }
        Some(shape)
    }

    /// The foreign keys that a `CREATE TABLE` names: each name, with its columns and the text of its definition.
    pub(crate) fn named_keys(&self) -> Vec<(String, Vec<String>, &str)> {
        let body = self.body();
        let key = |item: &[Token]| {
            let [name, first, .., last] = strip(item, "CONSTRAINT")? else { return None };
            let (Kind::Word(name) | Kind::Quoted(name)) = &name.kind else { return None };
            first
                .is("FOREIGN")
                .then(|| (name.clone(), first_names(item), &self.text[first.span.start..last.span.end]))
        };
        list(&body).into_iter().flatten().filter_map(key).collect()
    }

    /// The foreign key in an item, if it has one that cascades. `column`: the item defines that.
    fn cascade(&self, item: &[Token], column: Option<&str>) -> Option<Cascade> {
        let reference = after(item, "REFERENCES")?;
        let start = reference.first()?.span.start;
        let (_, parent) = self.names.iter().find(|(span, _)| span.start == start)?;

        let actions = ["ON DELETE", "ON UPDATE"].map(|event| {
            let action = after(reference, event)?;
            ["CASCADE", "SET NULL"].into_iter().find(|words| strip(action, words).is_some())
        });
        let name = strip(item, "CONSTRAINT").and_then(<[_]>::first).filter(|name| !name.is("FOREIGN"));

        (actions != [None; 2]).then(|| Cascade {
            name: name.and_then(Token::name).unwrap_or_default(),
            parent: parent.clone(),
            columns: column.map_or_else(|| first_names(item), |name| vec![name.to_owned()]),
            parent_columns: first_names(reference),
            actions,
            is_inline: column.is_some(),
        })
    }
}

impl Shape {
    /// Adds a column or a key. `place` is that of a column which names none.
    fn add(&mut self, statement: &Statement<'_>, item: &[Token], place: Option<Place>) -> Option<()> {
        let (first, definition) = item.split_first()?;
        if first.is_any(&OF_KEYS)
            || OF_OTHERS.iter().any(|words| strip(item, words).is_some())
            || list(definition).is_some()
        {
            self.cascades.extend(statement.cascade(item, None));
            return Some(());
        }

        let name = first.name()?;
        let declared = Type::read(definition, statement.text)?;
        let attributes = outside_parentheses(definition);
        let has = |keywords| after(&attributes, keywords).is_some();

        let counts = has("AUTO_INCREMENT") || definition[0].is("SERIAL");
        let place = match after(&attributes, "AFTER").and_then(|rest| rest.first()?.name()) {
            Some(other) => Some(Place::After(other)),
            None => has("FIRST").then_some(Place::First).or(place),
        };

        self.cascades.extend(statement.cascade(item, Some(&name)));
        self.columns.push(Column {
            is_optional: false,
            is_retyped: false,
            is_generated: has("AS"),
            takes_null: has("NULL") && !has("NOT NULL") && !counts,
            fills_null: counts || (declared.is("timestamp") && has("NOT NULL")),
            name,
            declared,
            place,
            old_name: None,
            definition: definition.to_vec(),
        });
        Some(())
    }

    /// Adds what a clause of an `ALTER TABLE` says.
    fn alter(&mut self, statement: &Statement<'_>, clause: &[Token]) -> Option<()> {
        // The list of a `DROP PARTITION` also has commas, and single names between them.
        let [verb, _, ..] = clause else { return Some(()) };
        let rest = strip(&clause[1..], "COLUMN").unwrap_or(&clause[1..]);

        match verb.name().as_deref() {
            Some("drop") => {
                let is_key = rest.first()?.is_any(&OF_KEYS);
                let name = rest.iter().rev().find_map(Token::name);
                if !is_key {
                    self.dropped_columns.extend(name);
                } else if rest[0].is_any(&["FOREIGN", "CONSTRAINT"]) {
                    self.dropped_keys.extend(name);
                }
                Some(())
            }
            Some("add") if let Some(rest) = strip(rest, "IF NOT EXISTS") => {
                let added = list(rest).unwrap_or_else(|| vec![rest]);
                self.uncertain.extend(added.iter().filter_map(|item| item.first()?.name()));
                Some(())
            }
            Some("add") => list(rest)
                .unwrap_or_else(|| vec![rest])
                .into_iter()
                .try_for_each(|item| self.add(statement, item, Some(Place::Last))),
            Some("modify" | "change") => {
                let optional = strip(rest, "IF EXISTS");
                let rest = optional.unwrap_or(rest);
                let old = rest.first()?.name()?;
                self.add(statement, &rest[usize::from(verb.is("CHANGE"))..], None)?;

                let column = self.columns.last_mut()?;
                column.is_optional = optional.is_some();
                column.old_name = Some(old.clone());
                if column.name != old {
                    self.uncertain.extend([old, column.name.clone()]);
                }
                Some(())
            }
            Some("rename") if clause[1].is("COLUMN") => {
                self.uncertain.extend(rest.iter().filter_map(Token::name));
                Some(())
            }
            _ => Some(()),
        }
    }

    pub(crate) fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }

    pub(crate) fn names(&self) -> Vec<&str> {
        self.columns.iter().map(|column| column.name.as_str()).collect()
    }

    /// Whether it drops a column, and adds another of that name.
    pub(super) fn renews_column(&self) -> bool {
        self.dropped_columns.iter().any(|name| self.column(name).is_some())
    }

    /// Leaves out what an `ALTER` changes, so that the shape is true both before and after it.
    pub(crate) fn forget(&mut self, change: &Self) {
        let is_moved = |name: &String| {
            change.dropped_columns.contains(name)
                || change.uncertain.contains(name)
                || change.column(name).is_some_and(|it| it.place.is_some())
        };
        let changes_keys = !change.cascades.is_empty() || !change.dropped_keys.is_empty();

        self.cascades.retain(|key| !changes_keys && !key.columns.iter().any(is_moved));
        self.columns.retain(|column| !is_moved(&column.name));
        for column in &mut self.columns {
            column.is_retyped |= change.column(&column.name).is_some();
        }
    }
}
