//! Orders in the `config` of a migration task. Command lines put them there before feature level 10, and for workers of version 0.3.0.

use super::{Outcome, config};
use quorate_migration::task::Order;
use quorate_net::worker::WorkerError;
use quorate_proto::v1 as pb;
use serde::Deserialize as _;
use serde_json::{Map, Value};

/// The key under which the config has the last [`Order`] for each source, by the source's name.
const ORDERS: &str = "skip";

/// The order for a subtask in its config.
pub(super) fn order_in_config(subtask: &pb::Subtask) -> Outcome<Option<Order>> {
    let order = Option::deserialize(&config::parse(subtask)[ORDERS][&subtask.source]);
    order.map_err(|error| WorkerError::Lasting(format!("config: {ORDERS}.{}: {error}", subtask.source)))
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
