//! How much history a leader must leave when it compacts by itself, as `docs/guides/keys.md` promises.

use crate::{
    metrics::situation::Situation,
    oracle::{Invariant, Ledger},
};
use quorate_core::types::ClusterTime;
use quorate_proto::v1::key_limits::History;

/// The versions of this time are always kept.
const ALWAYS_MS: u64 = 1_000;
/// Those of this time are kept besides a number of revisions.
const BESIDE_REVISIONS_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct Retention {
    /// The revision after each change, with the change's time.
    revisions: Vec<(ClusterTime, i64)>,
    setting: Option<History>,
    /// The settings that were replaced since the last compaction. The leader may have proposed the next one under any of them.
    replaced: Vec<Option<History>>,
    is_recovered: bool,
}

impl Retention {
    pub(super) fn changed(&mut self, time: ClusterTime, revision: i64) {
        self.revisions.push((time, revision));
    }

    /// A recovery has withdrawn the keys of services, in revisions of its own.
    pub(super) fn inherited(&mut self, time: ClusterTime, revision: i64) {
        self.is_recovered = true;
        self.changed(time, revision);
    }

    pub(super) fn set(&mut self, setting: Option<History>) {
        self.replaced.push(core::mem::replace(&mut self.setting, setting));
    }

    /// Checks a compaction of the leader. `compacted`: the revision of the one before.
    pub(super) fn compacts(&mut self, ledger: &mut Ledger, now: ClusterTime, revision: i64, compacted: i64) {
        let mut settings = core::mem::take(&mut self.replaced);
        settings.push(self.setting);
        if revision <= compacted {
            return;
        }

        if self.is_recovered {
            ledger.reach(Situation::CompactedAfterRecovery);
        }

        let is_allowed = settings.iter().any(|setting| revision <= self.most(*setting, now));
        ledger.check(Invariant::HistoryKept, is_allowed, || {
            format!("at {now:?} the history is compacted up to {revision}, under {settings:?}")
        });
    }

    /// The highest revision up to which a setting allows to compact.
    fn most(&self, setting: Option<History>, now: ClusterTime) -> i64 {
        let before = |ms: u64| {
            let old = self.revisions.iter().rev().find(|(at, _)| at.plus_ms(ms) <= now);
            old.map_or(0, |(_, revision)| *revision)
        };

        match setting {
            None => before(ALWAYS_MS),
            Some(History::AgeMs(ms)) => before(ms),
            Some(History::Revisions(kept)) => before(BESIDE_REVISIONS_MS) - kept.cast_signed(),
            Some(History::Everything(_)) => 0,
        }
    }
}
