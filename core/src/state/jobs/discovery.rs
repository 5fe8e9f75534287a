//! Tells others where the healthy tasks of services listen: by keys in the user store, and by a list.
//!
//! Each named port of a task has the key `/_services/JOB/PORT/TASK`, and the job's `publish` adds keys of its own choice. They
//! exist from the entry that reports the task online to the one that asks it to stop, or reports that it is stopping or gone.

use super::{
    lifecycle::versions,
    states::{is_active, missing},
    tables::{Tables, Txn, reservations::keys_of},
};
use crate::{
    refuse::invalid,
    state::{
        RecordId,
        feature::Outcome,
        page::Page,
        records::Name,
        rights::{Mode, Rights},
    },
    types::{JobId, TaskKey},
};
use core::ops::Bound::{Excluded, Included, Unbounded};
use pb::client_reply::Body;
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// Brings the keys of the tasks that this entry has changed in line with them.
pub(crate) fn follow(txn: &mut Txn<'_>) {
    let table = &txn.tables().ports;
    if table.all.is_empty() && table.published.is_empty() {
        return;
    }

    let changed = txn.touched().iter().filter_map(|key| match key {
        RecordId::Task(key) | RecordId::Ports(key) => Some(key.clone()),
        _ => None,
    });
    for key in BTreeSet::from_iter(changed) {
        let tables = txn.tables();
        match (tables.serving_ports(&key).is_some(), tables.ports.published.contains_key(&key)) {
            (true, false) => publish(txn, &key),
            (false, true) => withdraw(txn, &key),
            (true, true) | (false, false) => {}
        }
    }
}

fn publish(txn: &mut Txn<'_>, task: &TaskKey) {
    let mut keys = Vec::new();
    for (key, value) in entries(txn.tables(), task).unwrap_or_default() {
        txn.user_keys_mut().put(key.as_bytes(), value.as_bytes());
        keys.push(pb::PublishedKey { key, revision: txn.user_keys().revision().0 });
    }

    if !keys.is_empty() {
        txn.put(task, pb::Publication { job: task.job.to_string(), number: task.number, keys });
    }
}

fn withdraw(txn: &mut Txn<'_>, task: &TaskKey) {
    let Some(publication) = txn.tables().ports.published.get(task).cloned() else { return };

    for pb::PublishedKey { key, revision } in &publication.keys {
        if txn.user_keys().get(key.as_bytes()).is_some_and(|it| it.revision().0 == *revision) {
            txn.user_keys_mut().delete(key.as_bytes());
        }
    }
    txn.delete::<pb::Publication>(task);
}

/// The keys and values of a task of a service, by the version of its attempt.
fn entries(tables: &Tables, task: &TaskKey) -> Option<Vec<(String, String)>> {
    let pb::TaskPorts { host, ports, .. } = tables.serving_ports(task)?;
    let specification = versions::get(tables, &task.job, tables.jobs.task(task)?.version)?;
    let extension = Some(specification).filter(|it| it.r#type() == pb::JobType::Service)?.extension();

    let own = extension.ports.iter().map(|pb::Port { name, .. }| pb::PublishRule {
        port: name.clone(),
        key: format!("/_services/{}/{name}/{{task}}", task.job),
        value: "{address}".to_owned(),
    });
    let entry = |rule: pb::PublishRule| {
        let port = ports.iter().find(|port| port.name == rule.port)?.number.to_string();
        let fill = |template: &str| {
            let template = template.replace("{address}", "{host}:{port}").replace("{port}", &port);
            template.replace("{task}", &task.number.to_string()).replace("{host}", host)
        };
        Some((fill(&rule.key), fill(&rule.value)))
    };
    own.chain(extension.publish.iter().cloned()).map(entry).collect()
}

/// Warns of each key that a job wants to publish, and another job publishes too.
pub(crate) fn warnings(tables: &Tables, id: &JobId, extension: &pb::JobExtension) -> Vec<String> {
    let is_taken = |rule: &pb::PublishRule| {
        let mut others = tables.jobs.jobs().filter(|(other, job)| *other != id && is_active(job));
        others.any(|(_, job)| job.extension().publish.iter().any(|it| it.key == rule.key))
    };

    let taken = extension.publish.iter().enumerate().filter(|(_, rule)| is_taken(rule));
    taken
        .map(|(at, rule)| {
            format!("publish[{at}].key is {:?}: another job writes and deletes the same keys", rule.key)
        })
        .collect()
}

/// A page of the held tasks that have ports, of one job or of all that the caller may read.
pub(crate) fn list(tables: &Tables, rights: &Rights<'_>, request: &pb::ListEndpointsRequest) -> Outcome {
    let mut page = Page::new(request.limit)?;
    let only = match request.job.as_str() {
        "" => None,
        id => Some(JobId::parse(id).ok_or_else(|| missing(format_args!("{id:.80}")))?),
    };
    let mut from = match request.after.as_str() {
        "" => only.as_ref().map_or(Unbounded, |id| Included(keys_of(id).start().clone())),
        after => Excluded(<TaskKey as Name>::parse(after).ok_or_else(|| {
            invalid(format!("after is \"{after:.80}\": it must be `next` of the page before"))
        })?),
    };

    let mut reply = pb::ListEndpointsReply::default();
    while let Some((key, ports)) = tables.ports.all.range((from, Unbounded)).next() {
        if only.as_ref().is_some_and(|id| *id != key.job) {
            break;
        }
        if rights.job(Mode::Read, key.job.as_str()).is_err() {
            from = Excluded(keys_of(&key.job).end().clone());
            continue;
        }

        from = Excluded(key.clone());
        let Some(endpoint) = endpoint(tables, key, ports) else { continue };
        if !page.takes(&endpoint) {
            reply.next =
                reply.endpoints.last().map(|it| format!("{}/{}", it.job, it.number)).unwrap_or_default();
            break;
        }
        reply.endpoints.push(endpoint);
    }
    Ok(Body::ListEndpoints(reply))
}

fn endpoint(tables: &Tables, key: &TaskKey, ports: &pb::TaskPorts) -> Option<pb::Endpoint> {
    let task = tables.jobs.task(key).filter(|task| task.executor != 0)?;
    Some(pb::Endpoint {
        job: ports.job.clone(),
        number: ports.number,
        project: tables.jobs.demand_of(key, task)?.rules.project.clone(),
        host: ports.host.clone(),
        ports: ports.ports.clone(),
        serving: tables.serving_ports(key).is_some(),
    })
}
