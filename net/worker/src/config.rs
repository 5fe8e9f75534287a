//! What this worker reads in the `config` of a migration task, if that is a JSON object.

use super::Outcome;
use quorate_migration::{
    openapi,
    task::{Order, Task},
};
use quorate_net::worker::{WorkerError, rule_for_tables};
use quorate_proto::v1 as pb;
use serde::Deserialize as _;
use serde_json::{Map, Value};

/// The key under which the config has the last [`Order`] for each source, by the source's name.
const ORDERS: &str = "skip";

/// Why a source with `enable-gtid` is not copied into a directory.
pub const GTID_NEEDS_DATABASE: &str =
    "enable-gtid is true: a task into a directory follows positions; set it to false";

/// A config that is no JSON is meant for a custom worker, and is null here.
fn parse(subtask: &pb::Subtask) -> Value {
    serde_json::from_str(&subtask.config).unwrap_or_default()
}

/// An operator's last order for a subtask.
pub(super) fn order(subtask: &pb::Subtask) -> Outcome<Option<Order>> {
    let order = Option::deserialize(&parse(subtask)[ORDERS][&subtask.source]);
    order.map_err(|error| WorkerError::Lasting(format!("config: {ORDERS}.{}: {error}", subtask.source)))
}

/// Checks the config of a subtask whose target is a directory, and returns the order in it.
pub(super) fn order_for_directory(subtask: &pb::Subtask) -> Outcome<Option<Order>> {
    match rule_for_tables(&parse(subtask)) {
        Some(why) => Err(WorkerError::Lasting(why)),
        None => order(subtask),
    }
}

/// The task of a subtask whose target is a database: one from a file, or one from DM's OpenAPI.
pub(super) fn task(subtask: &pb::Subtask) -> Outcome<Task> {
    let config = parse(subtask);
    let task = match Task::of_config(&subtask.config).transpose() {
        Some(task) => task,
        None if config["target_config"].is_object() => openapi::read(&config).map(|(task, _)| task),
        None => Err("its target is no directory and no database: that needs a worker of your own".to_owned()),
    };
    task.map_err(WorkerError::Lasting)
}

/// A config with an order for a source added. `None`: the config is no object of JSON.
#[must_use]
pub fn with_order(config: &str, source: &str, order: &Order) -> Option<String> {
    let mut config: Map<_, _> =
        if config.is_empty() { Map::new() } else { serde_json::from_str(config).ok()? };

    let orders = config.entry(ORDERS).or_insert_with(|| Map::new().into()).as_object_mut()?;
    orders.insert(source.to_owned(), serde_json::to_value(order).ok()?);
    Some(Value::from(config).to_string())
}
