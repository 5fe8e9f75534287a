//! The records of an application, and the indexes of its timers and leases.

use crate::{
    limits::APPLICATION_FAILURES,
    state::{
        boxed::{BoxedMap, BoxedSet},
        records::{Coded, Record},
    },
    types::ClusterTime,
};
use quorate_base::host::{LEASE, RESTORED};
use quorate_proto::{message, v2};

/// What Quorate itself knows about the application. The application's own records are only in the system store.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tables {
    pub(crate) running: Option<v2::ApplicationVersion>,
    /// Timers and leases by their keys.
    pub(super) timers: BoxedMap<String, v2::ApplicationTimer>,
    pub(super) timers_by_due: BoxedSet<(ClusterTime, String)>,
    pub(super) leases_by_due: BoxedSet<(ClusterTime, String)>,
    failing: BoxedSet<String>,
}

impl Tables {
    /// The pending event about a restore, which comes before everything else.
    pub(super) fn restore_event(&self) -> Option<&v2::ApplicationTimer> {
        self.timers.get(RESTORED)
    }

    /// When the next event is due that is not the expiry of a lease.
    pub(super) fn next_timer(&self) -> Option<ClusterTime> {
        let first = self.timers_by_due.get_min()?.0;
        Some(self.restore_event().map_or(first, |event| ClusterTime(event.due_ms)))
    }

    /// The status, without what only the leader knows.
    pub(crate) fn status(&self) -> v2::ApplicationStatus {
        let failing = self.failing.iter().take(APPLICATION_FAILURES).map(|key| {
            let failure = self.timers.get(key).expect("only timers are indexed").failure.clone();
            message!(v2::FailingTimer { key: key.clone(), failure: failure })
        });

        message!(v2::ApplicationStatus {
            running: self.running.clone(),
            timers: self.timers.len() as u64,
            failing: failing.collect()
        })
    }
}

/// One of the application's own records.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Json(pub(super) Vec<u8>);

impl Coded for Json {
    fn encoded(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn decoded(bytes: &[u8]) -> Result<Self, String> {
        Ok(Self(bytes.to_vec()))
    }
}

impl Record for Json {
    type Tables = Tables;
    const IS_IN_TABLES: bool = false;

    fn changed(_: &mut Tables, _: &String, _: Option<Self>) {}

    fn stored(_: &Tables, _: &String) -> Option<Self> {
        None
    }
}

impl Record for v2::ApplicationVersion {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.running = new;
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        tables.running.clone()
    }
}

impl Record for v2::ApplicationTimer {
    type Tables = Tables;

    fn changed(tables: &mut Tables, key: &String, new: Option<Self>) {
        let by_due =
            if key.starts_with(LEASE) { &mut tables.leases_by_due } else { &mut tables.timers_by_due };
        if let Some(old) = tables.timers.remove(key) {
            by_due.remove(&(ClusterTime(old.due_ms), key.clone()));
            tables.failing.remove(key);
        }

        let Some(new) = new else { return };
        by_due.insert((ClusterTime(new.due_ms), key.clone()));
        if !new.failure.is_empty() {
            tables.failing.insert(key.clone());
        }
        tables.timers.insert(key.clone(), new);
    }

    fn stored(tables: &Tables, key: &String) -> Option<Self> {
        tables.timers.get(key).cloned()
    }
}
