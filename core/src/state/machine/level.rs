//! Raises and lowers the feature level: see [`level`](crate::level). Leaders set it, and operators bound it.

use super::Features;
use crate::{
    level::{FEATURE_LEVEL, KEYS_LEVEL, OPERATED_LEVEL, TICKS_LEVEL, TIMESTAMPS_LEVEL, USERS_LEVEL},
    mark::{self, CodePath},
    state::{feature::Outcome, txn::ApplyTxn},
};
use pb::client_reply::Body;
use quorate_proto::v1 as pb;

/// Sets an operator's bound, unless a feature would lose data at that level. 0 = no bound.
pub(crate) fn hold(txn: &mut ApplyTxn<'_>, features: &Features<'_>, most: u32) -> Outcome {
    if most != 0
        && let Some(refusal) =
            features.iter().find_map(|feature| feature.downgrade_blocker(&txn.view(), most))
    {
        return Err(refusal);
    }

    let record = txn.shared().level;
    if record.most != most {
        txn.put(&(), pb::FeatureLevel { most, ..record });
    }
    Ok(Body::HoldLevel(pb::HoldLevelReply { level: txn.level(), most }))
}

/// Sets the level. Does nothing if the cluster may not go there.
pub(crate) fn set(txn: &mut ApplyTxn<'_>, features: &mut Features<'_>, level: u32) {
    let old = txn.level();
    if !is_taken(old, txn.shared().level.most, level) {
        return;
    }

    let contents = txn.contents_mut();
    contents.level = level;
    if (old < KEYS_LEVEL) != (level < KEYS_LEVEL) {
        contents.user_keys.keep_history(level >= KEYS_LEVEL);
        contents.records.keep_history(level >= KEYS_LEVEL);
    }

    if level > old { raise(txn, features, old) } else { lower(txn, features, old) }
}

/// Lets the features enter each level above `old`, up to the level that was just set.
fn raise(txn: &mut ApplyTxn<'_>, features: &mut Features<'_>, old: u32) {
    mark::reach(CodePath::LevelRaised);
    txn.put(&(), txn.shared().level);

    for level in old + 1..=txn.level().min(FEATURE_LEVEL) {
        features.iter_mut().for_each(|feature| feature.enter_level(txn, level));
    }
}

/// Lets the features leave each level above the one that was just set, up to `old`.
fn lower(txn: &mut ApplyTxn<'_>, features: &mut Features<'_>, old: u32) {
    mark::reach(CodePath::LevelLowered);
    let left = txn.level() + 1..=old;
    let mut leave = |txn: &mut ApplyTxn<'_>, level: u32| {
        if left.contains(&level) {
            features.iter_mut().for_each(|feature| feature.leave_level(txn, level));
        }
    };

    // The newest level is left first, but for levels 5 and 2: records get their revisions in this order, and old logs depend on
    // it.
    leave(txn, KEYS_LEVEL);

    // Some log may still hold entries from before an earlier downgrade.
    let record = txn.shared().level;
    let lowered_from = old.max(record.lowered_from);
    txn.put(&(), pb::FeatureLevel { lowered_at: txn.index.0, lowered_from, ..record });

    for level in (USERS_LEVEL..=FEATURE_LEVEL).rev().chain([OPERATED_LEVEL, TICKS_LEVEL, TIMESTAMPS_LEVEL]) {
        leave(txn, level);
    }

    #[cfg(feature = "next-format")]
    if txn.level() < FEATURE_LEVEL {
        txn.contents_mut().counters.next = 0;
    }
}

/// Whether a cluster at level `old` with the bound `most` (0 = none) goes to `level`.
pub(crate) const fn is_taken(old: u32, most: u32, level: u32) -> bool {
    (level > old && (most == 0 || level <= most)) || (level < old && most != 0 && level >= most)
}
