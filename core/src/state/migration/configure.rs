//! Creates, changes and deletes sources.

use super::{Notes, bounds, relays, subtasks, tables::Txn};
use crate::{
    limits::SOURCES,
    refuse::{already_exists, exhausted, precondition},
};
use pb::{Stage, source_config::Upstream};
use quorate_proto::v1 as pb;

/// Creates all these sources, or none.
pub(crate) fn create(txn: &mut Txn<'_>, sources: Vec<pb::PutSource>) -> Notes {
    let tables = txn.tables();
    if tables.sources.len() + sources.len() > SOURCES {
        return Err(exhausted(format!("{SOURCES} sources is the limit: delete some")));
    }
    for (name, worker) in sources.iter().map(|it| (name_of(it), &it.worker)) {
        if tables.sources.contains_key(&name) {
            return Err(already_exists(format!("source {name} exists: `quorate source update` changes it")));
        }
        if !worker.is_empty() {
            tables.may_take(worker, &name)?;
        }
    }

    let create = |new: pb::PutSource| {
        let name = name_of(&new);
        let source = pb::Source {
            config: new.config,
            version: txn.index.0,
            disabled: new.disabled,
            relay: if new.enable_relay { Stage::Running } else { Stage::Unspecified }.into(),
            relay_follows: new.enable_relay,
            relay_resumed: 0,
            home: new.worker.clone(),
        };
        txn.put(&name, source);
        txn.set_password(&name, new.password);

        // The worker of a deleted source of this name may not have stopped yet.
        if txn.tables().bounds.contains_key(&name) {
            bounds::release(txn, &name, &new.worker);
        } else if !new.worker.is_empty() {
            bounds::bind(txn, &name, &new.worker);
        }
        format!("source {name} is created")
    };
    Ok(sources.into_iter().map(create).collect())
}

/// Replaces the config and the password of a source. Refuses while a subtask or a relay of the source runs.
pub(crate) fn update(txn: &mut Txn<'_>, new: pb::PutSource) -> Notes {
    let tables = txn.tables();
    let name = name_of(&new);
    let old = tables.source(&name)?;
    let is_same_account = match (old.upstream(), new.config.as_ref().and_then(|it| it.upstream.as_ref())) {
        (Some(old), Some(new)) if old.kind() != new.kind() => {
            let old = old.kind();
            let new = new.kind();
            return Err(precondition(format!(
                "kind is {new}: source {name} is of the kind {old}, and stays so"
            )));
        }
        (Some(old), Some(new)) => account(old).is_some() && account(old) == account(new),
        _ => false,
    };

    let runs = |it: &&pb::Subtask| it.expected() == Stage::Running && it.stage() != Stage::Finished;
    if let Some(subtask) = tables.subtasks_of(&name).find(runs) {
        return Err(precondition(format!("source {name} has the task {}: pause that first", subtask.task)));
    }
    if old.relay() == Stage::Running {
        return Err(precondition(format!("source {name} has a relay: pause that first")));
    }

    // The old password is kept only for the same server and user. Otherwise whoever may change a source could have its password
    // sent to a server of their own.
    let password =
        if new.password.is_empty() && is_same_account { tables.password(&name) } else { new.password };
    if old.config == new.config && password == tables.password(&name) {
        return Ok(vec![format!("source {name} is like that already")]);
    }

    txn.put(&name, pb::Source { config: new.config, version: txn.index.0, ..old.clone() });
    txn.set_password(&name, password);
    Ok(vec![format!("source {name} is updated")])
}

/// Deletes a source. With `force`, its subtasks and relays go too; without, they prevent it.
pub(crate) fn delete(txn: &mut Txn<'_>, pb::DeleteSource { name, force }: &pb::DeleteSource) -> Notes {
    let tables = txn.tables();
    tables.source(name)?;

    let tasks: Vec<_> = tables.subtasks_of(name).map(|it| it.task.clone()).collect();
    let relays: Vec<_> = tables.relays.of(name).cloned().collect();
    let uses = tasks
        .iter()
        .map(|it| format!("the task {it}"))
        .chain(relays.iter().map(|it| format!("a relay on {it}")));
    if let Some(first) = uses.take(usize::from(!force)).next() {
        return Err(precondition(format!("source {name} has {first}: stop that first, or use force")));
    }

    for task in tasks {
        subtasks::delete(txn, &(name.clone(), task));
    }
    relays.iter().for_each(|worker| relays::stop_on(txn, worker));
    for worker in txn.tables().last.of(name).cloned().collect::<Vec<_>>() {
        txn.edit(&worker, |it: &mut pb::Worker| it.last_source.clear());
    }

    bounds::release(txn, name, "");
    txn.set_password(name, String::new());
    txn.delete::<pb::Source>(name);
    Ok(vec![format!("source {name} is deleted")])
}

/// Enables or disables a source. Disabling pauses its subtasks; they stay paused after it is enabled, until they are resumed.
pub(crate) fn enable(txn: &mut Txn<'_>, pb::EnableSource { name, enabled }: &pb::EnableSource) -> Notes {
    let word = if *enabled { "enabled" } else { "disabled" };
    if txn.tables().source(name)?.disabled != *enabled {
        return Ok(vec![format!("source {name} is {word} already")]);
    }

    txn.edit(name, |it: &mut pb::Source| it.disabled = !enabled);
    let mut notes = vec![format!("source {name} is {word}")];
    let paused: Vec<_> = txn.tables().subtasks_of(name).filter(|_| !enabled).cloned().collect();
    notes.extend(paused.iter().map(|subtask| subtasks::pause(txn, subtask)));
    Ok(notes)
}

/// Who gets a source's password: host, port and user, and the authority that vouches for the server.
fn account(upstream: &Upstream) -> Option<(&str, u32, &str, Option<&str>)> {
    let server = upstream.server()?;
    Some((&server.host, server.port, &server.user, upstream.tls().map(|tls| tls.ca.as_str())))
}

fn name_of(source: &pb::PutSource) -> String {
    source.config.as_ref().map(|config| config.name.clone()).unwrap_or_default()
}
