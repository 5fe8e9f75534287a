//! The images that an agent fetches ahead of a change, and what it tells the masters of those that it has.

use super::{
    Agent, ExecutorOutput, Stage,
    keys::{attempt_id, attempt_key},
};
use crate::{limits::MESSAGE_BYTES, types::AttemptId};
use quorate_proto::v2;
use std::collections::{BTreeMap, btree_map::Entry};

/// The order of a report about an attempt's own image.
const OWN: u64 = 0;

/// Reports by attempt and order. `None`: the fetch is under way.
pub(super) type Images = BTreeMap<(AttemptId, u64), Option<v2::ImageReport>>;

impl Agent {
    /// Begins the fetches that a desired set orders, and forgets those that it does not.
    pub(super) fn follow_image_orders(&mut self, orders: &[v2::ImageOrder]) {
        let Stage::Serving(serving) = &mut self.stage else { return };
        let orders = orders
            .iter()
            .filter_map(|it| Some(((attempt_id(it.attempt.as_ref())?, it.order), it.container.as_ref()?)));
        let orders = BTreeMap::from_iter(orders);

        serving.images.retain(|key @ (attempt, order), _| {
            orders.contains_key(key) || (*order == OWN && self.attempts.knows(attempt))
        });
        for ((attempt, order), container) in orders {
            if let Entry::Vacant(entry) = serving.images.entry((attempt.clone(), order)) {
                entry.insert(None);
                self.outputs.push_back(ExecutorOutput::Fetch {
                    attempt,
                    order,
                    container: Box::new(container.clone()),
                });
            }
        }
    }

    pub(super) fn on_fetched(&mut self, attempt: AttemptId, order: u64, digest: Result<String, String>) {
        let Stage::Serving(serving) = &mut self.stage else { return };

        let mut report = v2::ImageReport::default();
        report.attempt = Some(attempt_key(&attempt));
        report.order = order;
        match digest {
            Ok(digest) => report.digest = digest,
            Err(why) => why[..why.floor_char_boundary(MESSAGE_BYTES)].clone_into(&mut report.failure),
        }

        serving.changed |= order != OWN;
        serving.images.insert((attempt, order), Some(report));
    }
}
