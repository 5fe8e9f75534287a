//! The variables of job files: their declarations, and the values that the command line gives them.

use crate::{
    config::{
        document::{self, Node, Notation, Value},
        keys::nearest,
        reader::{Field, Findings},
        values::parse_pair,
    },
    failure::Failure,
    output::harmless,
};
use clap::Args;
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

/// The top-level key that declares variables.
const KEY: &str = "variables";

#[derive(Debug, Default, Args)]
pub(crate) struct VariableArgs {
    /// Set a variable that a job file declares; can be repeated, and overrides --var-file
    #[arg(long = "var", value_name = "NAME=VALUE", value_parser = parse_pair)]
    pairs: Vec<(String, String)>,
    /// Set variables from a TOML, YAML or JSON file of names and values; can be repeated, and a later file overrides an earlier one
    #[arg(long = "var-file", value_name = "FILE")]
    files: Vec<PathBuf>,
}

/// The values that the command line gives.
#[derive(Default)]
pub(crate) struct Values {
    /// Each value, with the place that gives it.
    given: BTreeMap<String, (String, String)>,
    /// The names that the job files read so far declare.
    declared: RefCell<BTreeSet<String>>,
}

/// The variables of one file, with their values.
pub(super) type Variables = BTreeMap<String, String>;

impl VariableArgs {
    /// The files of values, which are no job files even if they are in the same directory.
    pub(crate) fn files(&self) -> &[PathBuf] {
        &self.files
    }

    pub(crate) fn read(&self) -> Result<Values, Failure> {
        let mut given = BTreeMap::new();

        for path in &self.files {
            let located = |why: String| harmless(&format!("{}, {why}", path.display()));
            let documents = document::all(path).map_err(|why| Failure::usage(located(why)))?;

            let findings = RefCell::<Findings>::default();
            for node in &documents {
                given.extend(Field::new(String::new(), Some(node), &findings).entries(|name, value| {
                    if is_null(node, name) {
                        value.fail("it has no value: for an empty one, write \"\"");
                    }
                    (name.to_owned(), (value.text(), located(format!("line {}", value.line()))))
                }));
            }

            let errors = findings.into_inner().errors;
            let errors =
                Vec::from_iter(errors.iter().map(|(line, why)| located(format!("line {line}: {why}"))));
            if !errors.is_empty() {
                return Err(Failure::usage(errors.join("\nerror: ")));
            }
        }

        given.extend(
            self.pairs.iter().map(|(name, value)| (name.clone(), (value.clone(), "--var".to_owned()))),
        );
        Ok(Values { given, declared: RefCell::default() })
    }
}

impl Values {
    /// Rejects a value whose variable no job file has declared, because its name is probably misspelled.
    pub(crate) fn require_declared(&self) -> Result<(), Failure> {
        let declared = self.declared.borrow();
        let unknown = self.given.iter().filter(|(name, _)| !declared.contains(*name));
        let errors = Vec::from_iter(unknown.map(|(name, (_, place))| {
            harmless(&format!(
                "{place}: no job file declares the variable {name}; {}",
                advice(name, declared.iter())
            ))
        }));
        if errors.is_empty() { Ok(()) } else { Err(Failure::usage(errors.join("\nerror: "))) }
    }

    /// Takes the declarations out of the jobs of one file, and removes what then has no keys left. `None`: the file has
    /// no `variables`, so that its texts are taken as they are.
    pub(super) fn take_declarations(
        &self,
        jobs: &mut Vec<Node>,
        findings: &RefCell<Findings>,
    ) -> Option<Variables> {
        let mut tables = Vec::new();
        jobs.retain_mut(|job| {
            let Value::Map(keys) = &mut job.value else { return true };
            let before = tables.len();
            tables
                .extend(keys.extract_if(.., |key, _| key.eq_ignore_ascii_case(KEY)).map(|(_, table)| table));
            tables.len() == before || !keys.is_empty()
        });

        let mut variables = Variables::new();
        for table in &tables {
            let declarations = Field::new(KEY.to_owned(), Some(table), findings).entries(|name, field| {
                let value = self.value_of(name, field, is_null(table, name));
                if variables.get(name).is_some_and(|earlier| *earlier != value) {
                    field.fail("the file has already declared it with another default");
                }
                (name.to_owned(), value)
            });
            variables.extend(declarations);
        }

        self.declared.borrow_mut().extend(variables.keys().cloned());
        (!tables.is_empty()).then_some(variables)
    }

    /// The value of a declared variable: the one that is given, or else its default.
    fn value_of(&self, name: &str, declaration: &Field<'_>, is_null: bool) -> String {
        if name.is_empty() || !name.chars().all(|it| it.is_ascii_alphanumeric() || "_-".contains(it)) {
            declaration.fail("a name must consist of letters, digits, `_` and `-`");
        }

        let default = if declaration.is_text() || declaration.is_blank() || declaration.is_list() {
            (!is_null).then_some(declaration.text())
        } else {
            declaration
                .table(|keys| {
                    let default = keys.get("default");
                    let has_default = default.is_text() || default.is_blank();
                    if keys.get("required").flag() == has_default {
                        declaration.fail("write either a default, or { required = true }");
                    }
                    has_default.then(|| default.text())
                })
                .flatten()
        };
        if default.as_ref().is_some_and(|text| text.contains("${var.")) {
            declaration.fail("a default cannot refer to another variable");
        }

        self.given.get(name).map(|(value, _)| value.clone()).or(default).unwrap_or_else(|| {
            declaration
                .fail(&format!("it has no default: pass --var {name}=VALUE, or set it in a --var-file"));
            String::new()
        })
    }
}

/// Whether a YAML or JSON file has a name without a value, which is not the same as an empty one.
fn is_null(table: &Node, name: &str) -> bool {
    let Value::Map(keys) = &table.value else { return false };
    keys.get(name).is_some_and(|it| {
        it.notation == Notation::Bare && matches!(&it.value, Value::Text(text) if text.is_empty())
    })
}

/// What to say about an unknown name.
pub(super) fn advice<'a>(name: &str, declared: impl Iterator<Item = &'a String>) -> String {
    let declared = Vec::from_iter(declared.map(String::as_str));
    match nearest(name, declared.iter().copied()) {
        Some(near) => format!("is it `{near}`?"),
        None if declared.is_empty() => format!("declare it in `{KEY}`"),
        None => format!("the variables are {}", declared.join(", ")),
    }
}

#[cfg(test)]
mod tests;
