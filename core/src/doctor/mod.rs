//! The rules of `quorate doctor`: a pure function from the evidence that a master has gathered to its findings.
//!
//! The rules count only what has completed. A master is spare if the leader has seen it sync, not because it responds. What
//! is unknown is never taken for healthy.

mod certificates;
mod collections;
mod evidence;
mod executors;
mod findings;
mod grants;
mod jobs;
mod machines;
mod masters;
mod migrations;
mod quorum;
#[cfg(test)]
mod tests;

pub use evidence::{Answer, Evidence, ExecutorEvidence, MasterEvidence, Replication};
pub use findings::KINDS;

use crate::{
    level::V2_LEVEL,
    state::{Access, Area, Mode, State},
};
use findings::{Findings, roughly};
use quorate_proto::{v1 as pb, v2};

/// How old the last backup may be by default: a weekly one is enough.
const BACKUP_WITHIN_MS: u64 = 8 * 86_400_000;
/// The threshold of the shipped alerts, for the quotas of disks and of keys.
const QUOTA_PERCENT: u64 = 80;

/// Judges a cluster for a caller, who learns only of the objects that it may read.
///
/// `state` is that of the examining master. It is needed if the evidence [has a leader](Evidence::has_leader).
#[must_use]
pub fn examine(
    evidence: &Evidence,
    access: &Access,
    state: Option<&State>,
    caller: &pb::Caller,
    request: &v2::ExamineRequest,
) -> v2::Examination {
    let mut findings = Findings::default();
    let state = state.filter(|_| evidence.has_leader());

    if masters::examine(&mut findings, evidence) {
        machines::examine(&mut findings, evidence, state);
    }
    grants::examine(&mut findings, evidence, access, caller);
    match state {
        Some(state) => {
            cluster(&mut findings, evidence, state, request);
            workloads(&mut findings, evidence, state, caller);
        }
        None => findings.skip("backups, executors, services, ticks and migrations", "there is no leader"),
    }

    let responding = evidence.masters.iter().filter(|it| it.report.status.is_some());
    let mut examination = findings.into_examination();
    examination.spare_voters = quorum::spare_voters(evidence).unwrap_or(0) as u32;
    examination.masters = responding.map(|it| it.member.clone()).collect();
    examination
}

/// What every user may learn about the state.
fn cluster(findings: &mut Findings, evidence: &Evidence, state: &State, request: &v2::ExamineRequest) {
    backups(findings, evidence, state, request.backup_within_ms);
    certificates::authority(findings, state, evidence.wall_ms);

    let (used, quota) = (state.key_status().bytes_in_use, state.key_limits().quota_bytes);
    let is_reached = state.alarms().any(|alarm| alarm.kind() == pb::AlarmKind::Quota);
    if quota != 0 && !is_reached && u128::from(used) * 100 > u128::from(quota) * u128::from(QUOTA_PERCENT) {
        findings.warning(
            "key-quota",
            "",
            format!("the keys and their history use {used} of the {quota} bytes of their quota"),
            "delete keys, or use `quorate kv limits` to retain less history or raise the quota",
        );
    }

    if evidence.application_cannot_start || !state.application_status().failing.is_empty() {
        findings.critical(
            "application-event-failing",
            "",
            "the application cannot handle some of its events, such as a timer or the start of a version"
                .to_owned(),
            "run `quorate application status`, and deploy a version of the application that handles them",
        );
    }
}

fn workloads(findings: &mut Findings, evidence: &Evidence, state: &State, caller: &pb::Caller) {
    let Ok(rights) = state.access().rights(caller) else {
        return findings.skip("executors, services, ticks and migrations", "the caller is not logged in");
    };
    let may_read = |findings: &mut Findings, what, area| {
        let is_allowed = rights.area(Mode::Read, area).is_ok();
        if !is_allowed {
            findings.skip(what, "this check requires permission to read all of them");
        }
        is_allowed
    };

    if may_read(findings, "executors", Area::Executors) {
        executors::examine(findings, evidence, state);
        certificates::nodes(findings, evidence, state);
    }

    if rights.area(Mode::Read, Area::Jobs).is_err() {
        findings.skip("services and jobs of others", "only the jobs that you may read were checked");
    }
    jobs::examine(findings, state, &rights, evidence.wall_ms);

    if may_read(findings, "collections", Area::Collections) {
        collections::segments(findings, state);
        findings.judge("ticks", &evidence.ticks, collections::ticks);
    }
    if may_read(findings, "migrations", Area::Sources) {
        findings.judge("migrations", &evidence.sources, |findings, all| migrations::examine(findings, all));
    }
}

fn backups(findings: &mut Findings, evidence: &Evidence, state: &State, within_ms: u64) {
    if state.feature_level() < V2_LEVEL {
        findings.skip("backups", &format!("this check requires feature level {V2_LEVEL} or higher"));
        return;
    }

    // A new cluster's first backup is not overdue. Cluster time does not advance while the log is idle.
    let uptimes = evidence.statuses().filter_map(|it| Some(it.work.as_ref()?.uptime_us / 1_000));
    let (age_ms, what) = match state.last_backup_ms() {
        Some(taken_ms) => (evidence.wall_ms.saturating_sub(taken_ms), "the last backup is"),
        None => (uptimes.fold(state.time().0, u64::max), "no backup has been recorded, and the cluster is"),
    };
    if age_ms > if within_ms == 0 { BACKUP_WITHIN_MS } else { within_ms } {
        findings.warning(
            "backup",
            "",
            format!("{what} {} old", roughly(age_ms)),
            "run `quorate snapshot save backup.snapshot`, and keep that file on another machine",
        );
    }
}
