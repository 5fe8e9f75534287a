//! Keeps tables apart whose names differ only in case. A target with `lower_case_table_names` would take them for one, and so
//! would a route of a task that is not `case-sensitive`.

use crate::{
    error::{Error, Outcome},
    name::TableName,
    rules::Rules,
    servers::{Servers, Session},
    writer::{TableEdits, Writer},
};
use std::collections::{BTreeMap, BTreeSet};

const ADVICE: &str = "set case-sensitive in the task, and route one of them elsewhere or leave it out";

/// Checks that no tables of a source meet in the target by accident. `folds`: the target ignores the case of names.
/// `of_others` are the tables of the target that other sources are copied to.
///
/// # Errors
/// Names two such tables.
pub fn require_apart<'a>(
    rules: &Rules,
    folds: bool,
    tables: impl IntoIterator<Item = &'a TableName>,
    of_others: &BTreeSet<TableName>,
) -> Outcome {
    let mut spellings = BTreeMap::from_iter(of_others.iter().map(|it| (it.folded(), it.clone())));
    let mut origins = BTreeMap::new();

    for name in tables.into_iter().filter(|name| rules.selects(name)) {
        // Whatever writes to the table reports an invalid route.
        let Ok(target) = rules.route(name) else { continue };
        if folds && rules.is_reserved_in_any_case(&target.schema) {
            return Err(Error::Permanent(format!(
                "the schema of {target} differs only in case from a reserved one, and the target ignores case \
                 (lower_case_table_names): route it elsewhere, or leave it out"
            )));
        }

        let spelling = spellings.entry(target.folded()).or_insert_with(|| target.clone());
        if folds && *spelling != target {
            return Err(Error::Permanent(format!(
                "{spelling} and {target} differ only in case, and would be one table in the target \
                 (lower_case_table_names): {ADVICE}"
            )));
        }

        let other = *origins.entry((name.folded(), target.clone())).or_insert(name);
        if other != name && !rules.merges_by_exact_case(other, name) {
            return Err(Error::Permanent(format!(
                "{other} and {name} differ only in case, and a route would merge them into {target}: {ADVICE}"
            )));
        }
    }
    Ok(())
}

/// Checks the tables that have records after these edits, together with `more`.
pub(crate) async fn admit<S: Servers>(
    rules: &Rules,
    writer: &mut Writer<S>,
    edits: &TableEdits,
    more: &[&TableName],
) -> Outcome {
    let folds = writer.session().folds_names();
    let of_others = if folds { writer.targets_of_others().await? } else { BTreeSet::new() };

    let kept = writer.tables.keys().filter(|name| !edits.contains_key(name));
    let added = edits.values().flatten().map(|record| &record.name);
    require_apart(rules, folds, kept.chain(added).chain(more.iter().copied()), &of_others)
}

/// Checks the tables that have records. Two sources that add a table at once see each other's only after they have committed.
pub(crate) async fn review<S: Servers>(rules: &Rules, writer: &mut Writer<S>) -> Outcome {
    admit(rules, writer, &TableEdits::new(), &[]).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::{Instance, Route, Task};

    #[test]
    fn only_tables_that_meet_by_their_case_are_refused() {
        let name = |text: &str| {
            let (schema, table) = text.split_once('.').unwrap_or((text, ""));
            TableName::new(schema, table)
        };
        let routes =
            [("a", "r"), ("m.*", "r.all")].map(|(from, to)| Route { from: name(from), to: name(to) });
        let task = Task { meta_schema: "meta".into(), ..Task::default() };
        let rules = Rules::new(&task, &Instance { routes: routes.into(), ..Instance::default() }).unwrap();
        let of_others = BTreeSet::from([name("s.shard")]);

        // Whether they pass if the target tells cases apart, and if it does not.
        for (tables, passes) in [
            (["s.t", "s.T"], [true, false]),
            (["s.ΟΣ", "S.οσ"], [true, false]),
            (["s.t", "S.u"], [true, true]),
            (["a.t", "R.t"], [true, false]),
            (["a.t", "A.t"], [false, false]),
            (["m.t", "m.T"], [true, true]),
            (["s.t", "s.shard"], [true, true]),
            (["s.t", "s.Shard"], [true, false]),
            (["s.t", "MySQL.user"], [true, false]),
            (["s.t", "META.t"], [true, false]),
        ] {
            let found = [false, true]
                .map(|folds| require_apart(&rules, folds, &tables.map(name), &of_others).is_ok());
            assert_eq!(found, passes, "{tables:?}");
        }
    }
}
