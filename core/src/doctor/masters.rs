//! Judges the masters as a group: whether they can commit, and how many of them may fail.

use super::{
    evidence::{Evidence, MasterEvidence, Replication},
    findings::Findings,
    quorum,
};
use crate::identity::{HISTORIES_RUNBOOK, WAITS_FOR_FOUNDERS};
use quorate_proto::v1::{self as pb, MemberPart};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn subject(id: u64) -> String {
    format!("masters/{id}")
}

fn history_alarms(status: &pb::StatusReply) -> impl Iterator<Item = &str> {
    status.alarms.iter().filter_map(|alarm| alarm.strip_suffix(HISTORIES_RUNBOOK)?.strip_suffix("; "))
}

/// Whether a master belongs to a history that another one has replaced.
fn is_stray(status: &pb::StatusReply) -> bool {
    status.role() == pb::Role::NoVote && history_alarms(status).next().is_some()
}

fn waits_for_founders(status: &pb::StatusReply) -> bool {
    status.alarms.iter().any(|alarm| alarm.starts_with(WAITS_FOR_FOUNDERS))
}

/// Returns false if the members that the examining master knows are not those of the cluster.
pub(super) fn examine(findings: &mut Findings, evidence: &Evidence) -> bool {
    for cause in BTreeSet::from_iter(evidence.statuses().flat_map(history_alarms)) {
        findings.critical("two-histories", "", cause.to_owned(), HISTORIES_RUNBOOK);
    }
    if evidence.statuses().any(|it| it.node == evidence.node && is_stray(it)) {
        findings.skip("the masters", "run this command against a master of the surviving cluster");
        return false;
    }

    majority(findings, evidence);
    evidence.masters.iter().for_each(|master| contact(findings, evidence, master));
    links(findings, evidence);
    alarms(findings, evidence);
    programs(findings, evidence);
    true
}

fn majority(findings: &mut Findings, evidence: &Evidence) {
    let voters = evidence.voters().count();

    if evidence.statuses().all(waits_for_founders) {
        findings.critical(
            "no-leader",
            "",
            format!(
                "the cluster is new, and begins when all of its {voters} masters are running and connected"
            ),
            "start the remaining masters with the same `members` setting",
        );
    } else if !evidence.has_leader() {
        findings.critical(
            "no-leader",
            "",
            format!(
                "the cluster has no leader and cannot accept writes: a quorum of {} of the {voters} voters must be \
                 running and connected, with working disks",
                voters / 2 + 1
            ),
            "start the masters that are down; if they are permanently lost, see \"A majority is lost\" in docs/operations/recovery.md",
        );
    } else if evidence.masters.iter().all(|it| it.replication == Replication::Unknown) {
        findings.warning(
            "no-spare-master",
            "",
            "the leader could not be asked which masters have synced its log, so none is known to be spare".to_owned(),
            "if an upgrade is in progress, use `quorate status` until the leader runs this version; otherwise, read the leader's log",
        );
    } else if evidence.masters.len() > 1 && quorum::spare_voters(evidence).unwrap_or(0) == 0 {
        let is_learner =
            |it: &&MasterEvidence| it.member.part() == MemberPart::Learner && it.report.status.is_some();
        let next = match evidence.masters.iter().find(is_learner) {
            _ if voters > 2 => {
                "fix the other findings about masters before you stop another master".to_owned()
            }
            Some(learner) => format!("run `quorate member promote {} --wait`", learner.member.id),
            None => "add masters until there are three voters; see `quorate member add --help`".to_owned(),
        };
        let cause = "the cluster will lose quorum if one more master fails".to_owned();
        findings.warning("no-spare-master", "", cause, &next);
    }
}

/// Names a master that does not respond, or that responds and does not follow the log.
fn contact(findings: &mut Findings, evidence: &Evidence, master: &MasterEvidence) {
    let pb::Member { id, peer_address, .. } = &master.member;

    match (&master.report.status, master.replication) {
        (None, _) => {
            let is_seen = evidence.masters.iter().any(|other| other.observation.is_some() && quorum::reaches(other, master));
            let next = match (is_seen, evidence.has_leader()) {
                (true, _) => "other masters reach it, so check the network and the firewall between these two".to_owned(),
                (false, true) => {
                    format!("start the master; if its machine is permanently lost, run `quorate member remove {id}`")
                }
                (false, false) => "start the master".to_owned(),
            };
            let (own, error) = (evidence.node, &master.report.error);
            let cause = format!("master {own} cannot reach master {id} at {peer_address}: {error}");
            findings.warning("master-away", &subject(*id), cause, &next);
        }
        (Some(status), Replication::Behind(entries)) if status.role() != pb::Role::NoVote => findings.warning(
            "master-behind",
            &subject(*id),
            format!("master {id} responds, but has not synced the last {entries} committed entries"),
            "if this lasts, check its disk, and its connection to the leader; see \"A slow disk\" in docs/operations/recovery.md",
        ),
        _ => {}
    }
}

/// Names the broken connections between masters that both respond. Such a fault shows only when the leader fails.
fn links(findings: &mut Findings, evidence: &Evidence) {
    let responding = || evidence.masters.iter().filter(|it| it.as_member().is_some());

    for from in responding() {
        for pb::Member { id, peer_address, .. } in
            responding().filter(|to| !quorum::reaches(from, to)).map(|to| &to.member)
        {
            findings.warning(
                "master-link",
                &subject(from.member.id),
                format!(
                    "master {} cannot reach master {id} at {peer_address}, although both are running",
                    from.member.id
                ),
                "check the network, the firewall and the certificates of these two masters",
            );
        }
    }
}

fn alarms(findings: &mut Findings, evidence: &Evidence) {
    let is_new = evidence.statuses().all(waits_for_founders);
    let mut reporters = BTreeMap::<_, Vec<_>>::new();

    for master in &evidence.masters {
        let Some(status) = master.report.status.as_ref().filter(|it| !is_new && !is_stray(it)) else {
            continue;
        };
        if status.role() == pb::Role::NoVote && !status.alarms.is_empty() {
            no_vote(findings, evidence, &master.member, status);
            continue;
        }

        for alarm in status.alarms.iter().filter(|it| !it.ends_with(HISTORIES_RUNBOOK)) {
            reporters.entry(alarm).or_default().push(status.node.to_string());
        }
    }

    for (alarm, ids) in reporters {
        findings.critical(
            "alarm",
            "masters/",
            format!("alarm on master {}: {alarm}", ids.join(", ")),
            "run `quorate alarm list`, and follow the runbook in docs/operations/recovery.md",
        );
    }
}

fn no_vote(findings: &mut Findings, evidence: &Evidence, member: &pb::Member, status: &pb::StatusReply) {
    let id = member.id;
    let next = if member.storage == 0 && member.part() == MemberPart::Learner {
        "the cluster is waiting for this master's new data directory: start the master with an empty directory and the `join` setting".to_owned()
    } else if !evidence.has_leader() && member.storage == status.storage {
        "start the masters that it is waiting for".to_owned()
    } else {
        format!(
            "if its data directory is lost or invalid, run `quorate member replace {id}`, and then follow \"A lost disk\" in docs/operations/recovery.md"
        )
    };

    let cause = format!("master {id} cannot vote: {}", status.alarms.join("; "));
    findings.critical("no-vote", &subject(id), cause, &next);
}

fn programs(findings: &mut Findings, evidence: &Evidence) {
    if BTreeSet::from_iter(evidence.statuses().map(|it| (&it.version, it.program_level))).len() > 1 {
        let describe = |it: &pb::StatusReply| {
            format!("master {} runs {} (level {})", it.node, it.version, it.program_level)
        };
        let each = Vec::from_iter(evidence.statuses().map(describe));
        let next = "finish the upgrade: restart each master with the same version";
        return findings.warning("versions", "masters/", each.join(", "), next);
    }

    // A master that is away may be what keeps the level down.
    let is_complete = evidence.has_leader() && evidence.statuses().count() == evidence.masters.len();
    let newest = evidence.statuses().max_by_key(|it| it.applied_index).filter(|_| is_complete);
    if let Some(status) = newest.filter(|it| it.feature_level < it.program_level) {
        findings.warning(
            "level",
            "",
            format!(
                "the cluster is at feature level {}, but all masters support level {}",
                status.feature_level, status.program_level
            ),
            "once you no longer need to downgrade, run `quorate level release`",
        );
    }
}
