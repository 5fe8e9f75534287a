//! Puts a plan into words.

use super::{condense::condense, roles::client_role};
use crate::{
    common::{endpoint::Actor, wire::Request},
    plan::{ActionKind, Look, Operation, RunPlan, places},
    workloads::{actions::ActionRequest, jobs},
};
use serde::Serialize;
use serde_json::{Map, Value};

/// A sentence for each kind of fault and action. `{field}` stands for a field of its JSON. Other fields follow
/// the sentence in brackets.
pub(super) const SENTENCES: &[(&str, &str)] = &[
    ("crash", "{master} is killed"),
    ("power_loss", "{master} loses power"),
    ("power_loss_all", "all masters lose power"),
    ("crash_all", "all masters are killed"),
    ("restart_loop", "{master} is killed {times} times, {up_ms} after each start"),
    ("new_program", "{master} restarts with a version that supports level {level}"),
    ("pause", "{master} is paused"),
    ("slow_processor", "each step of {master} takes {step_us}"),
    ("suspend", "the machine of {master} is suspended"),
    ("reset_peers", "the peer connections of {master} are reset"),
    ("wipe", "{master} is killed and loses its disk"),
    ("restore", "{master} will be rolled back to its current disk"),
    ("sync_error", "an fsync of {master} fails"),
    ("lying_sync", "the disk of {master} ignores fsync"),
    ("read_error", "the disk of {master} is unreadable"),
    ("rot", "a stored bit of {master} flips"),
    ("misdirect", "a write of {master} lands at the wrong offset"),
    ("scrub", "{master} checks its files"),
    ("full_disk", "the disk of {master} is full"),
    ("stall_disk", "the disk of {master} hangs"),
    ("joined_syncs", "the writes of {master} share their fsyncs"),
    ("slow_disk", "each fsync of {master} takes {sync_ms}"),
    ("cut", "a partition separates {side} from the other masters"),
    ("cut_one_way", "messages from {side} to the other masters are lost"),
    ("ring", "each master reaches only its two neighbours"),
    ("ring_majorities", "each master hears a different majority"),
    ("bridge", "only {master} connects two halves of the masters"),
    ("isolate", "{master} is cut off from the other masters"),
    ("isolate_leader", "the leader is cut off from the other masters"),
    ("flap", "a partition around {side} comes and goes every {period_ms}"),
    ("clog", "messages from {from} to {to} are held back"),
    ("swizzle_clog", "the messages of {order} are held back in turn, and released in the order {back}"),
    ("slow_link", "messages from {from} to {to} take {by_ms} longer"),
    ("filter", "{what} messages from {from} are lost"),
    ("late_kind", "{ppm} of the {what} messages from {from} are up to {most_ms} late"),
    ("delay", "{ppm} of all messages are up to {most_ms} late"),
    ("loss", "{ppm} of all messages are lost"),
    ("duplicate", "{ppm} of all messages are duplicated within {most_ms}"),
    ("reorder", "{ppm} of all messages are overtaken for up to {most_ms}"),
    ("wall_step", "the wall clock of {master} jumps by {by_ms}"),
    ("wall_resync", "the wall clock of {master} jumps by {by_ms} and back every {period_ms}"),
    ("master_drift", "the clock of {master} drifts by {ppb} ppb"),
    ("executor_drift", "the clock of {executor} drifts by {ppb} ppb"),
    ("executor_wall_step", "the wall clock of {executor} jumps by {by_ms}"),
    ("cut_executor", "{executor} is cut off from the masters"),
    ("cut_executor_one_way", "{executor} is cut off from the masters in one direction"),
    ("cut_executor_from", "{executor} is cut off from {masters}"),
    ("flap_executor", "{executor} is cut off and reconnected every {period_ms}"),
    ("heartbeat_loss", "{ppm} of the heartbeats of {executor} are lost"),
    ("repeat_reports", "{ppm} of the heartbeats of {executor} are duplicated within {most_ms}"),
    ("late_reports", "{ppm} of the heartbeats of {executor} are up to {most_ms} late"),
    ("late_orders", "{ppm} of the calls to {executor} are up to {most_ms} late"),
    ("last_word", "the heartbeats of {executor} are held back until its lease expires"),
    ("zombie", "{executor} is frozen until the masters declare it lost"),
    ("agent_crash", "{executor} is killed"),
    ("agent_pause", "{executor} is paused while its tasks keep running"),
    ("agent_shutdown", "{executor} is shut down"),
    ("agent_flap", "{executor} is killed every {period_ms}"),
    ("machine_freeze", "the machine of {executor} is frozen"),
    ("slow_drain", "tasks on {executor} take {by_ms} longer to stop"),
    ("unable", "{executor} cannot start processes"),
    ("cut_clients", "clients reach only {master}"),
    ("cut_client_one_way", "{client} is cut off from the masters in one direction"),
    ("late_answers", "responses to {client} are {by_ms} late"),
    ("double_requests", "{ppm} of the requests of {client} go to two masters"),
    ("disconnect", "the connection of {client} is reset every {period_ms}"),
    ("client_stall", "{client} stalls"),
    ("point", "the fault point {point} of {master} fires once in {one_in} times"),
    ("wrong_state", "{master} computes wrong state hashes"),
    ("edit_job", "{client} reads a service and edits it: {edit}"),
    ("database_task", "{client} creates a source and controls its migration task"),
    ("skip", "{client} skips the transaction that paused a migration"),
    ("tls", "{client} works with certificates: {step}"),
    ("break_streams", "{client} follows keys over connections that break early"),
    ("store", "{client} runs"),
    ("library_store", "{client} runs on the client library"),
    ("upgrade", "{executor} restarts in place"),
    ("spoil", "every process on {executor} fails"),
    ("restart_executor", "{executor} ends for a restart"),
    ("reboot", "the machine of {executor} is switched off"),
    ("dependency_outage", "every readiness check on {executor} fails"),
    ("metastore", "the external etcd has trouble: {trouble}"),
    ("slow_reads", "value reads of {master} take up to {most_ms}"),
    ("hang_reads", "the leader's value reads hang"),
    ("lose_leader", "the leader fails"),
    ("decay", "{master} is down, and one of its files is corrupted or lost"),
    ("defragment", "{client} compacts the keys and defragments {master}"),
    ("use_application", "{client} takes a turn"),
    ("upgrade_application", "{master} will start with the new version of the application"),
];

/// The machines of a plan, and how its fault phase ends.
pub(super) fn describe_cluster(plan: &RunPlan) -> String {
    let base = &plan.base;
    let count = |count: usize, name: &str| format!("{count} {name}{}", if count == 1 { "" } else { "s" });
    let ending = if base.recovery.is_some() { "all masters are lost and recovered" } else { "faults end" };

    if plan.application.is_some() {
        let (masters, clients) =
            (count(base.masters.clocks.len(), "master"), count(base.clients.len(), "client"));
        return format!("{masters} and {clients}, for {:.3} s", base.duration_ms as f64 / 1e3);
    }
    format!(
        "{}, {} and {}; {ending} at {:.3} s",
        count(base.masters.clocks.len(), "master"),
        count(base.executors.clocks.len(), "executor"),
        count(base.clients.len(), "client"),
        base.duration_ms as f64 / 1e3
    )
}

/// The faults, actions and operations of a plan, with their start times in milliseconds, in that order.
pub(super) fn steps(plan: &RunPlan) -> Vec<(u64, String)> {
    let mut steps = Vec::from_iter(plan.spans().map(|(at_ms, _)| at_ms).zip(describe_faults(plan)));

    for (number, client) in (0..).zip(&plan.base.clients) {
        let name = Actor::Client(number).to_string();
        let operations = client.operations.iter();
        steps
            .extend(operations.map(|it| (it.at_ms, format!("{name} {}", describe_operation(&it.operation)))));

        if let Some(role) = client_role(plan, number) {
            for (_, text) in &mut steps {
                *text = text.replacen(&format!("{name} "), &format!("{name} ({role}) "), 1);
            }
        }
    }

    steps.sort_by_key(|(at_ms, _)| *at_ms);
    steps
}

/// The faults of a plan, followed by its actions.
pub(crate) fn describe_faults(plan: &RunPlan) -> impl Iterator<Item = String> {
    let faults = plan.base.faults.iter().map(|it| format!("{}, for {} ms", sentence(&it.kind), it.for_ms));
    faults.chain(plan.actions.iter().map(|it| describe_action(&it.kind, it.for_ms)))
}

fn describe_action(action: &ActionKind, for_ms: u64) -> String {
    match *action {
        // Their random numbers decide the request, so only the request says what they do.
        ActionKind::Define { client, .. }
        | ActionKind::PlanJob { client, .. }
        | ActionKind::Rare { client, .. }
        | ActionKind::Deploy { client, .. } => {
            format!("{} {}", Actor::Client(client), sends(&ActionRequest::of(action).request))
        }
        _ if for_ms == 0 => sentence(action),
        _ => format!("{}, for {for_ms} ms", sentence(action)),
    }
}

fn describe_operation(operation: &Operation) -> String {
    if let Operation::Declare { step, luck } = *operation {
        return sends(&Request::V1(jobs::request(step, luck)));
    }

    // Its field `from` is the number of a task, whereas in a fault it is a master.
    if let Operation::Look { at: Look::Tasks { id, from, limit } } = operation {
        return format!("reads the tasks of job {id} (from: {from}, limit: {limit})");
    }

    let (kind, fields) = fields_of(operation, "do");
    format!("does: {}{}", kind.replace('_', " "), details(&fields))
}

fn sends(request: &Request) -> String {
    let request = match request {
        Request::V1(body) => format!("{body:?}"),
        Request::V2(request) => request.body.as_ref().map(|body| format!("{body:?}")).unwrap_or_default(),
    };
    format!("sends {}", condense(&request))
}

fn sentence(step: &impl Serialize) -> String {
    let (kind, mut fields) = fields_of(step, "kind");
    let template = SENTENCES.iter().find(|(known, _)| *known == kind).map_or(&*kind, |(_, text)| text);
    let mut text = template.to_owned();

    fields.retain(|name, value| {
        let placeholder = format!("{{{name}}}");
        text = text.replace(&placeholder, &describe_value(name, value));
        !template.contains(&placeholder)
    });
    text + &details(&fields)
}

/// The kind of a step and its fields, without the seed of its random choices.
fn fields_of(step: &impl Serialize, tag: &str) -> (String, Map<String, Value>) {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(step) else { unreachable!("steps are objects") };
    fields.remove("luck");
    let kind = fields.remove(tag).map(|kind| describe_value("", &kind)).unwrap_or_default();
    (kind, fields)
}

fn details(fields: &Map<String, Value>) -> String {
    let describe = |(name, value): (&String, &Value)| match value {
        Value::Bool(is_set) => is_set.then(|| name.clone()),
        _ => Some(format!("{name}: {}", describe_value(name, value))),
    };

    let details = Vec::from_iter(fields.iter().filter_map(describe)).join(", ");
    if details.is_empty() { details } else { format!(" ({details})") }
}

fn describe_value(name: &str, value: &Value) -> String {
    if let Some(actor) = value.as_u64().and_then(|number| places::actor(name, number.try_into().ok()?)) {
        return actor.to_string();
    }

    match value {
        Value::Array(all) => Vec::from_iter(all.iter().map(|it| describe_value(name, it))).join(" and "),
        Value::Object(fields) => details(fields).trim_start().to_owned(),
        Value::String(text) => text.clone(),
        _ if name == "ppm" => format!("{:.1} %", value.as_f64().unwrap_or_default() / 1e4),
        _ if name.ends_with("_ms") => format!("{value} ms"),
        _ if name.ends_with("_us") => format!("{value} µs"),
        _ => value.to_string(),
    }
}
