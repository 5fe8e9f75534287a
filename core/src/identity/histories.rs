//! Decides which side is fenced when masters with two different histories meet.
//!
//! A second history begins when the initial members bootstrap again with empty directories, when a sole voter
//! starts from an old copy of its directory, or with a restore or a recovery. Terms and log lengths of two
//! histories cannot be compared, so the decision does not use them. Each master judges only itself, by its own
//! [`History`] and that of the other master. A master that is fenced, or has not begun, fences nobody.

mod advice;
#[cfg(test)]
mod tests;

pub(crate) use advice::{alarm, fence_reason};

use crate::limits::GIVEN_UP_DIRECTORIES;
use quorate_proto::{v1 as pb, v2::History};

/// How long a master has seen its cluster serve. Both times are 0 if it does not.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Uptime {
    /// With a leader, apart from elections.
    pub(crate) serving_ms: u64,
    /// The part of that time since the process was last suspended.
    pub(crate) awake_ms: u64,
}

/// Why a master is fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// It has bootstrapped a cluster that already existed.
    BootstrappedAgain,
    /// It is the sole voter only because its directory is an old copy.
    OldCopy,
    /// Its cluster was down, and a restored or recovered one has replaced it.
    Abandoned,
    /// It was restored or recovered, but the original cluster was not lost.
    Overruled,
}

/// What a master concludes about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ruling {
    /// Both masters have the same history, or their clusters have nothing to do with each other.
    NoConflict,
    /// This master continues. The other one may fence itself.
    Continues,
    /// This master continues, and tells the other cluster that it has replaced nothing.
    Overrules,
    /// This master must serve nothing any more.
    Fenced(Cause),
}

/// The ruling for the master that `own` and `uptime` describe. `own` must not be older than `other`.
pub(crate) fn judge(own: &History, uptime: Uptime, other: &History) -> Ruling {
    let is_contest = [own, other].iter().all(|it| it.members.is_some() && !it.fenced);

    if own.cluster != other.cluster {
        return match (are_related(own, other), is_contest) {
            (false, _) => Ruling::NoConflict,
            (true, false) => Ruling::Continues,
            (true, true) => judge_succession(own, uptime, other),
        };
    }

    if have_separate_bootstraps(own, other) {
        let loses = is_contest && has_bootstrapped_again(own, other);
        return if loses { Ruling::Fenced(Cause::BootstrappedAgain) } else { Ruling::Continues };
    }

    // No voter can be added without the sole voter, so it cannot have missed that change.
    let has_grown = changes(other) > changes(own) && voters(other).any(|node| node != own.node);
    if is_contest && own.decides_alone && has_grown {
        Ruling::Fenced(Cause::OldCopy)
    } else {
        Ruling::NoConflict
    }
}

/// Members remember the directories of their predecessors, so two views of one history have one in common.
fn have_separate_bootstraps(own: &History, other: &History) -> bool {
    let share_one = directories(own).any(|ours| directories(other).any(|theirs| ours == theirs));
    own.members.is_some() && other.members.is_some() && !share_one
}

fn has_bootstrapped_again(own: &History, other: &History) -> bool {
    if own.joined || !has_known(other, own.node) {
        return false;
    }

    // Each knows the other with another directory, or may have forgotten it: only a quorum is believed then.
    if has_known(own, other.node) || changes(own) >= GIVEN_UP_DIRECTORIES as u64 {
        return other.has_leader && changes(other) > changes(own);
    }
    // A leftover master without a quorum does not stop several masters that are in use.
    other.has_leader || is_sole_voter(own) || own.unused
}

fn are_related(own: &History, other: &History) -> bool {
    // Members that take over from etcd have different ids until they agree on their data.
    let has_begun = own.members.is_some() || other.members.is_some();
    let are_siblings = has_begun && own.ancestors.iter().any(|it| other.ancestors.contains(it));
    are_siblings || descends(own, other) || descends(other, own)
}

/// Only the original cluster weighs the facts. If both sides did, they could fence each other, or neither.
fn judge_succession(own: &History, uptime: Uptime, other: &History) -> Ruling {
    if !is_original(own, other) {
        let loses = other.overrules.contains(&own.cluster) && !has_added_members(own);
        return if loses { Ruling::Fenced(Cause::Overruled) } else { Ruling::Continues };
    }

    // An operator has given these masters up, and has built a cluster in their place.
    let is_replaced =
        descends(other, own) && other.recovered && has_added_members(other) && lists(own, other.node);
    if !is_replaced {
        if own.overrules.contains(&other.cluster) {
            return Ruling::Overrules;
        }
        if has_precedence(own, uptime, other) {
            return if own.has_leader { Ruling::Overrules } else { Ruling::Continues };
        }
    }

    if is_sole_voter(own) && has_known(other, own.node) && !lists(own, other.node) {
        Ruling::Fenced(Cause::BootstrappedAgain)
    } else if other.has_leader {
        Ruling::Fenced(Cause::Abandoned)
    } else {
        Ruling::Continues
    }
}

/// Whether `other` stands in the place of `own`, or of one of its members.
fn is_original(own: &History, other: &History) -> bool {
    match (descends(other, own), descends(own, other)) {
        (true, false) => true,
        (false, true) => false,
        _ => lists(own, other.node) && !lists(other, own.node),
    }
}

/// Whether the original cluster keeps its place, provided that it has a leader.
fn has_precedence(own: &History, uptime: Uptime, other: &History) -> bool {
    // `recover` declares unresponsive masters lost, whereas a restore requires that they were stopped.
    let served_ms = if other.recovered { uptime.awake_ms } else { uptime.serving_ms };
    let is_mere_backup = !other.recovered && other.unused && is_sole_voter(other);
    let is_stray_sibling =
        !descends(other, own) && (other.age_ms >= own.age_ms || !has_known(own, other.node));

    served_ms > other.age_ms || is_mere_backup || is_stray_sibling
}

fn descends(history: &History, from: &History) -> bool {
    history.ancestors.contains(&from.cluster)
}

fn members(history: &History) -> impl Iterator<Item = &pb::MemberRecord> {
    history.members.iter().flat_map(|it| &it.members)
}

fn voters(history: &History) -> impl Iterator<Item = u64> {
    members(history).filter(|it| it.part() != pb::MemberPart::Learner).map(|it| it.id)
}

fn is_sole_voter(history: &History) -> bool {
    voters(history).eq([history.node])
}

fn lists(history: &History, node: u64) -> bool {
    members(history).any(|it| it.id == node)
}

fn changes(history: &History) -> u64 {
    history.members.as_ref().map_or(0, |it| it.changes)
}

/// A restored cluster begins without changes, and a recovered one with a single member.
fn has_added_members(history: &History) -> bool {
    changes(history) > 0 && members(history).count() > 1
}

/// The node id and the storage id of each present and former data directory.
fn directories(history: &History) -> impl Iterator<Item = (u64, u64)> {
    let present = members(history).filter(|it| it.storage != 0).map(|it| (it.id, it.storage));
    let removed = history.members.iter().flat_map(|it| &it.former).map(|it| (it.id, &it.given_up));
    let given_up = members(history).map(|it| (it.id, &it.given_up)).chain(removed);

    present.chain(given_up.flat_map(|(node, all)| all.iter().map(move |storage| (node, *storage))))
}

/// Whether a node has ever run in this history. A mistaken `member add` does not count.
fn has_known(history: &History, node: u64) -> bool {
    directories(history).any(|(known, _)| known == node)
}
