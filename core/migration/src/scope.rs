//! Notices when a task or its target has other tables than those that its checkpoint is of.

use crate::{
    error::{Error, Outcome},
    gate,
    record::{self, SCOPE},
    servers::{Servers, Session},
    subtask::{Mode, Subtask},
    writer::{TableEdits, Writer},
};
use serde::{Deserialize, Serialize};

/// The name of the record of [`Terms`].
const TERMS: &str = "terms";

/// What decides about a subtask's tables besides its scope.
#[derive(Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Terms {
    helper_patterns: Vec<String>,
    trusts_target: bool,
}

/// Stores the subtask's scope in the target. Fails if that would add a table whose rows the target lacks, or if a table
/// does not pass the gate under it.
pub(crate) async fn adopt<S: Servers>(servers: &S, subtask: &Subtask, writer: &mut Writer<S>) -> Outcome {
    let rules = &subtask.rules;
    let stored = writer.session().record(SCOPE, false).await?.as_deref().map(record::decode).transpose()?;
    let stored_terms =
        writer.session().record(TERMS, false).await?.as_deref().map(record::decode).transpose()?;
    let stored_terms: Terms = stored_terms.unwrap_or_default();

    let trusts_target = servers.gate().await?.is_some_and(|gate| gate.trusts_target);
    let terms = Terms { helper_patterns: rules.helper_patterns(), trusts_target };
    if stored.as_ref() == Some(&rules.scope) && stored_terms == terms {
        return Ok(());
    }

    if let Some(stored) = stored.filter(|_| writer.checkpoint.position.is_some()) {
        let before = rules.with_scope(stored, &stored_terms.helper_patterns).map_err(Error::Permanent)?;
        let catalog = servers.catalog().await?;
        let taken = catalog.tables.iter().map(|table| &table.name).filter(|name| !before.selects(name));
        // A table without a record is yet to come through the log, which brings it to where its new route leads.
        let moved = writer
            .tables
            .keys()
            .filter(|name| rules.selects(name) && before.route(name) != rules.route(name));
        let added = Vec::from_iter(taken.chain(moved));

        // Without a load, the operator brings the rows of all tables.
        if let Some(name) = added.first().filter(|_| subtask.mode != Mode::Incremental) {
            return Err(Error::Permanent(format!(
                "the task now takes {name}, or routes it elsewhere, and has not loaded it there: undo that change, and \
                 start a second task for such tables"
            )));
        }

        let position = writer.checkpoint.position.clone();
        gate::admit_all(servers, rules, writer, &Vec::from_iter(&catalog.tables), position.as_ref()).await?;
    }

    writer.session().begin().await?;
    writer.session().set_record(SCOPE, Some(&record::encode(&rules.scope))).await?;
    writer.session().set_record(TERMS, Some(&record::encode(&terms))).await?;
    writer.commit(writer.checkpoint.clone(), TableEdits::new()).await
}

/// Fails if a task is started again at an old checkpoint, whose tables are all gone from the target.
pub(crate) async fn require_tables<S: Servers>(subtask: &Subtask, writer: &mut Writer<S>) -> Outcome {
    let Writer { lane, checkpoint, tables } = writer;
    let may_lack_all =
        subtask.mode == Mode::Incremental || checkpoint.is_loading || checkpoint.pending.is_some();
    if subtask.has_begun || may_lack_all || tables.is_empty() {
        return Ok(());
    }

    for record in tables.values() {
        if lane.session.definition(&record.target).await?.is_some() {
            return Ok(());
        }
    }
    Err(Error::Permanent(
        "the target has a checkpoint of this task, but none of its tables: stop the task, and start it with --remove-meta"
            .to_owned(),
    ))
}
