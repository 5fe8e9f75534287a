//! Which order of an operator a subtask is given.

use super::{Outcome, compat};
use quorate_migration::task::Order;
use quorate_proto::{v1 as pb, v2};

/// The last order for a subtask. `record` is the cluster's, which is newer than any in the config: a change of the config deletes it.
pub(super) fn last(record: Option<&v2::Order>, subtask: &pb::Subtask) -> Outcome<Option<Order>> {
    let Some(record) = record else { return compat::order_in_config(subtask) };

    Ok(Some(Order {
        id: record.id,
        at: record.at.clone(),
        to: (!record.to.is_empty()).then(|| record.to.clone()),
        replace: record.replace.clone(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_in_the_config_counts_only_without_a_record() {
        let old = Order { id: 77, at: "log:4".into(), to: Some("log:9".into()), replace: Vec::new() };
        let config = compat::with_order("", "s", &old).unwrap();
        let subtask = pb::Subtask { source: "s".into(), config, ..Default::default() };
        assert_eq!(last(None, &subtask), Ok(Some(old)));

        let mut record = v2::Order::default();
        record.id = 12;
        record.at = "log:4".into();
        let new = Order { id: 12, at: "log:4".into(), to: None, replace: Vec::new() };
        assert_eq!(last(Some(&record), &subtask), Ok(Some(new)));

        assert_eq!(last(None, &pb::Subtask { source: "other".into(), ..subtask }), Ok(None));
    }
}
