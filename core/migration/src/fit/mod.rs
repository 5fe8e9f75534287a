//! Finds where a table of the target would get other data than its source has, without an error from either server.

mod warnings;

pub use warnings::Warning;

use crate::{
    name::TableName,
    rules::Rules,
    statement::{Cascade, Column, Dialect, Place, Shape, Statement},
};

/// What the rules depend on.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Gate {
    /// The source's log has the names of columns. Otherwise values go by their places.
    pub has_names: bool,
    /// It has the rows that foreign keys change. Otherwise the target must repeat each cascade.
    pub logs_cascades: bool,
    /// The source makes no foreign key of a `REFERENCES` in the definition of a column.
    pub ignores_inline_references: bool,
    /// The operator has turned the check `table_schema` off, and answers for the target's tables.
    pub trusts_target: bool,
    /// The target tells names of tables apart that differ only in case.
    pub tells_case: bool,
}

/// What is known of a table of the source.
pub(crate) struct Wanted<'a> {
    pub(crate) name: &'a TableName,
    pub(crate) shape: Shape,
    /// Whether the target has run the very statement that the shape is of. It has then read the types as the source has.
    pub(crate) has_run: bool,
}

/// The shape of a `CREATE TABLE`.
pub(crate) fn shape_of(name: &TableName, definition: &str) -> Result<Shape, String> {
    let shape = Statement::parse(definition, &name.schema, Dialect::default()).shape();
    shape.ok_or_else(|| format!("the definition of {name} is not understood"))
}

impl Gate {
    /// What is wrong with a table of the target as the copy of another. Each comes with its `CREATE TABLE`.
    #[must_use]
    pub fn compare(
        self,
        rules: &Rules,
        source: (&TableName, &str),
        target: (&TableName, &str),
    ) -> Vec<String> {
        match (shape_of(source.0, source.1), shape_of(target.0, target.1)) {
            (Ok(shape), Ok(copy)) => {
                self.misfits(rules, &Wanted { name: source.0, shape, has_run: false }, target.0, &copy)
            }
            (Err(why), _) | (_, Err(why)) => vec![why],
        }
    }

    /// The cascades that the source has, and does not log.
    pub(crate) fn cascades(self, shape: &Shape) -> impl Iterator<Item = &Cascade> {
        shape
            .cascades
            .iter()
            .filter(move |key| !(self.logs_cascades || (key.is_inline && self.ignores_inline_references)))
    }

    pub(crate) fn misfits(
        self,
        rules: &Rules,
        wanted: &Wanted<'_>,
        target: &TableName,
        copy: &Shape,
    ) -> Vec<String> {
        let source = wanted.name;
        let mut wrong = Vec::new();

        for column in &wanted.shape.columns {
            match copy.column(&column.name) {
                Some(_) if wanted.has_run || column.is_retyped => {}
                None if column.is_optional => {}
                Some(own) => wrong.extend(misfit(column, own).map(|what| format!("{target} {what}"))),
                // The first row that names the column pauses the task.
                None if self.has_names && (column.is_generated || !wanted.shape.is_whole) => {}
                None => wrong.push(format!("{target} has no column {} in the target", column.name)),
            }
        }

        if wrong.is_empty() && !self.has_names && order(wanted, copy) != copy.names() {
            wrong.push(format!(
                "{target} must have the columns of {source} in their order, or the source needs binlog_row_metadata=FULL"
            ));
        }
        if !self.logs_cascades && !self.cascades_alike(rules, &wanted.shape, copy) {
            wrong.push(format!(
                "{target} must have the cascading foreign keys of {source}, and no others: the log lacks what they change"
            ));
        }
        wrong
    }

    fn cascades_alike(self, rules: &Rules, wanted: &Shape, copy: &Shape) -> bool {
        let is_wanted = |own: &Cascade| self.cascades(wanted).any(|key| repeats(self, rules, key, own));
        let is_known = |own: &&Cascade| {
            wanted.is_whole
                || wanted.dropped_keys.contains(&own.name)
                || wanted.cascades.iter().any(|key| key.is_inline && key.columns == own.columns)
        };

        self.cascades(wanted).all(|key| copy.cascades.iter().any(|own| repeats(self, rules, key, own)))
            && copy.cascades.iter().filter(is_known).all(is_wanted)
    }
}

/// Whether a foreign key of the target does what one of the source does.
fn repeats(gate: Gate, rules: &Rules, key: &Cascade, own: &Cascade) -> bool {
    let has_parent =
        rules.route(&key.parent).is_ok_and(|parent| parent.is_same(&own.parent, !gate.tells_case));
    let has_its_columns = key.parent_columns.is_empty() || key.parent_columns == own.parent_columns;
    has_parent && has_its_columns && key.columns == own.columns && key.actions == own.actions
}

fn misfit(wanted: &Column, own: &Column) -> Option<String> {
    let name = &wanted.name;

    Some(if own.is_generated != wanted.is_generated {
        format!("must compute {name} if the source does, and only then")
    } else if !own.declared.members.starts_with(&wanted.declared.members) {
        format!(
            "lists other values for {name} than the source, or in another order; they are copied by their numbers"
        )
    } else if !own.declared.keeps(&wanted.declared) {
        format!("has {name} as {}, which would change values of {}", own.declared, wanted.declared)
    } else if wanted.takes_null && own.fills_null {
        format!("would put a value of its own for NULL in {name}")
    } else {
        return None;
    })
}

/// The source's columns in their order. What an `ALTER` does not mention is where the copy has it.
pub(crate) fn order<'a>(wanted: &'a Wanted<'_>, copy: &'a Shape) -> Vec<&'a str> {
    if wanted.shape.is_whole {
        return wanted.shape.names();
    }

    let mut names = copy.names();
    for column in wanted.shape.columns.iter().filter(|it| !wanted.has_run && copy.column(&it.name).is_some())
    {
        let Some(place) = &column.place else { continue };

        names.retain(|name| *name != column.name);
        let at = match place {
            Place::First => Some(0),
            Place::After(other) => names.iter().position(|name| name == other).map(|at| at + 1),
            Place::Last => None,
        };
        names.insert(at.unwrap_or(names.len()), &column.name);
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::{Instance, Task};

    const COPY: &str = "CREATE TABLE `t` (`a` int NOT NULL AUTO_INCREMENT, `e` enum('it''s','?') DEFAULT NULL, \
        `g` int GENERATED ALWAYS AS (`a` + 1) STORED, KEY `k` (`a`), \
        CONSTRAINT `up` FOREIGN KEY (`a`) REFERENCES `p` (`id`) ON DELETE CASCADE) ENGINE=InnoDB";

    #[test]
    fn what_a_statement_says_must_be_true_of_the_copy() {
        let rules = Rules::new(&Task::default(), &Instance::default()).unwrap();
        let name = &TableName::new("s", "t");
        let key = "REFERENCES s.p (ID) ON DELETE CASCADE ON UPDATE RESTRICT";

        for (text, said) in [
            (&*format!(r#"CREATE TABLE t (A INTEGER {key}, e ENUM("it's", '👍 '), g INT AS (a + 1))"#), ""),
            (&format!("CREATE TABLE t (a INT {key}, g INT AS (a), e ENUM('it\\'s'))"), "in their order"),
            ("CREATE TABLE t (a INT, e ENUM('it''s'), g INT AS (a))", "and no others"),
            (
                "ALTER TABLE t ADD INDEX (a), ADD (g INT AS (1)), ADD IF NOT EXISTS x INT, COMMENT 'ADD y INT'",
                "",
            ),
            ("ALTER TABLE t NOWAIT ADD period INT", "no column period"),
            ("ALTER TABLE t CHANGE old e ENUM('new', 'it''s')", "lists other values"),
            ("ALTER TABLE t MODIFY a DECIMAL(9, 2)", "would change values"),
            ("ALTER TABLE t MODIFY a INT AFTER e", "in their order"),
            ("ALTER TABLE t MODIFY IF EXISTS x INT, CHANGE IF EXISTS a a INT AFTER e", "in their order"),
            ("ALTER TABLE t MODIFY a INT NULL", "for NULL"),
            ("ALTER TABLE t MODIFY g INT DEFAULT (CAST(1 AS SIGNED))", "must compute g"),
            ("ALTER TABLE t DROP FOREIGN KEY up", "and no others"),
            (&format!("ALTER TABLE t DROP FOREIGN KEY up, ADD CONSTRAINT new FOREIGN KEY (a) {key}"), ""),
            ("ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES p (id) ON DELETE SET NULL", "cascading"),
            ("ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES q (id) ON DELETE CASCADE", "cascading"),
        ] {
            let found = Gate::default().compare(&rules, (name, text), (name, COPY)).concat();
            assert!(found.contains(said) && found.is_empty() == said.is_empty(), "{text}: {found}");
        }
    }
}
