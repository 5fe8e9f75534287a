//! Judges the masters by their reports.

use super::findings::Findings;
use quorate_core::identity::HISTORIES_RUNBOOK;
use quorate_proto::v1::{self as pb, MemberPart};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

const DAY_MS: u64 = 86_400_000;
const MIB: u64 = 1 << 20;
/// These three are the thresholds of the shipped alerts.
const CERTIFICATE_DAYS: u64 = 14;
const FREE_BYTES: u64 = 2_048 * MIB;
const QUOTA_PERCENT: u64 = 80;
/// From this difference on, a change of the leader visibly moves schedules and timestamps.
const CLOCK_MS: u64 = 1_000;

pub(super) struct Master {
    pub(super) member: pb::Member,
    pub(super) report: pb::MasterReport,
    /// By how much at least its clock differs from that of the examining master.
    pub(super) clock_off_ms: Option<u64>,
}

impl Master {
    /// Its status, unless another data directory than the member's responds at its address.
    fn as_member(&self) -> Option<&pb::StatusReply> {
        self.report.status.as_ref().filter(|it| [0, it.storage].contains(&self.member.storage))
    }
}

fn history_alarms(status: &pb::StatusReply) -> impl Iterator<Item = &str> {
    status.alarms.iter().filter_map(|alarm| alarm.strip_suffix(HISTORIES_RUNBOOK)?.strip_suffix("; "))
}

fn statuses(masters: &[Master]) -> impl Iterator<Item = &pb::StatusReply> {
    masters.iter().filter_map(|it| it.report.status.as_ref())
}

/// How many more voters may fail. `None`: there is no majority.
pub(super) fn spare_voters(masters: &[Master]) -> Option<usize> {
    let voters = Vec::from_iter(masters.iter().filter(|it| it.member.part() == MemberPart::Voter));
    let voting = voters.iter().filter_map(|it| it.as_member()).filter(|it| it.role() != pb::Role::NoVote);
    voting.count().checked_sub(voters.len() / 2 + 1)
}

pub(super) fn longest_uptime_ms(masters: &[Master]) -> u64 {
    statuses(masters).filter_map(|it| Some(it.work.as_ref()?.uptime_us / 1_000)).max().unwrap_or(0)
}

pub(super) fn has_leader(masters: &[Master]) -> bool {
    spare_voters(masters).is_some()
        && masters.iter().filter_map(Master::as_member).any(|it| it.role() == pb::Role::Leader)
}

/// `own` is the examining master, and `wall_ms` its clock.
pub(super) fn examine(findings: &mut Findings, masters: &[Master], own: u64, wall_ms: u64) {
    for cause in BTreeSet::from_iter(statuses(masters).flat_map(history_alarms)) {
        findings.critical("two-histories", cause.to_owned(), HISTORIES_RUNBOOK);
    }
    // The members that such a master knows are not those of the cluster, so advice about them would mislead.
    let is_stray =
        |it: &pb::StatusReply| it.role() == pb::Role::NoVote && history_alarms(it).next().is_some();
    if statuses(masters).any(|it| it.node == own && is_stray(it)) {
        return findings.skip("the masters", "run this command against a master of the surviving cluster");
    }

    majority(findings, masters);
    alarms(findings, masters);
    programs(findings, masters);

    for Master { member, report, clock_off_ms } in masters {
        let id = member.id;
        if report.status.is_none() {
            let cause =
                format!("master {own} cannot reach master {id} at {}: {}", member.peer_address, report.error);
            let next = match has_leader(masters) {
                true => {
                    format!(
                        "start the master; if its machine is permanently lost, run `quorate member remove {id}`"
                    )
                }
                false => "start the master".to_owned(),
            };
            findings.warning("master-away", cause, &next);
            continue;
        }

        addresses(findings, member);
        disk(findings, id, report);
        certificate(findings, id, report.certificate_ends_ms, wall_ms);
        match clock_off_ms {
            Some(off_ms @ CLOCK_MS..) => findings.warning(
                "clock",
                format!("the clocks of masters {own} and {id} differ by {} s", off_ms / 1_000),
                "enable NTP on both machines: `timedatectl set-ntp true`",
            ),
            Some(_) => {}
            None => findings.skip(&format!("the clock of master {id}"), "the master did not report its time"),
        }
    }
}

fn majority(findings: &mut Findings, masters: &[Master]) {
    let voters = masters.iter().filter(|it| it.member.part() == MemberPart::Voter).count();

    if !has_leader(masters) {
        findings.critical("no-leader", format!("the cluster has no leader and cannot accept writes: a quorum of {} of the {voters} voters must be running and connected", voters / 2 + 1), "start the masters that are down; if they are permanently lost, see \"A majority is lost\" in docs/operations/recovery.md");
    } else if masters.len() > 1 && spare_voters(masters) == Some(0) {
        let learner =
            masters.iter().find(|it| it.member.part() == MemberPart::Learner && it.report.status.is_some());
        let next = match learner {
            _ if voters > 2 => {
                "repair the masters that are down or not voting before you stop another master".to_owned()
            }
            Some(learner) => format!("run `quorate member promote {} --wait`", learner.member.id),
            None => "add masters until there are three voters; see `quorate member add --help`".to_owned(),
        };
        findings.warning(
            "no-spare-master",
            "the cluster will lose quorum if one more master fails".to_owned(),
            &next,
        );
    }
}

fn alarms(findings: &mut Findings, masters: &[Master]) {
    let mut reporters = BTreeMap::<_, Vec<_>>::new();
    for status in statuses(masters) {
        if status.role() == pb::Role::NoVote && history_alarms(status).next().is_some() {
            continue;
        }
        if status.role() == pb::Role::NoVote && !status.alarms.is_empty() {
            let id = status.node;
            findings.critical("no-vote", format!("master {id} cannot vote: {}", status.alarms.join("; ")), &format!("if its data directory is lost or invalid, run `quorate member replace {id}`, and then follow \"A lost disk\" in docs/operations/recovery.md"));
            continue;
        }

        for alarm in status.alarms.iter().filter(|it| !it.ends_with(HISTORIES_RUNBOOK)) {
            reporters.entry(alarm).or_default().push(status.node.to_string());
        }
    }

    for (alarm, ids) in reporters {
        findings.critical(
            "alarm",
            format!("alarm on master {}: {alarm}", ids.join(", ")),
            "run `quorate alarm list`, and follow the runbook in docs/operations/recovery.md",
        );
    }
}

fn programs(findings: &mut Findings, masters: &[Master]) {
    if BTreeSet::from_iter(statuses(masters).map(|it| (&it.version, it.program_level))).len() > 1 {
        let each = Vec::from_iter(
            statuses(masters)
                .map(|it| format!("master {} runs {} (level {})", it.node, it.version, it.program_level)),
        );
        findings.warning(
            "versions",
            each.join(", "),
            "finish the upgrade: restart each master with the same version",
        );
        return;
    }

    // A master that is away may be what keeps the level down.
    let newest = statuses(masters)
        .max_by_key(|it| it.applied_index)
        .filter(|_| has_leader(masters) && statuses(masters).count() == masters.len());
    if let Some(status) = newest.filter(|it| it.feature_level < it.program_level) {
        findings.warning(
            "level",
            format!(
                "the cluster is at feature level {}, but all masters support level {}",
                status.feature_level, status.program_level
            ),
            "once you no longer need to downgrade, run `quorate level release`",
        );
    }
}

fn addresses(findings: &mut Findings, pb::Member { id, peer_address, client_address, .. }: &pb::Member) {
    for address in [peer_address, client_address] {
        if address.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_unspecified()) {
            findings.warning(
                "address",
                format!("master {id} advertises the wildcard address {address}, which other machines cannot connect to"),
                &format!("run `quorate member update {id} --peer HOST:PORT --client HOST:PORT`"),
            );
        }
    }
}

fn disk(findings: &mut Findings, id: u64, report: &pb::MasterReport) {
    let pb::MasterReport { disk_used_bytes: used, disk_free_bytes: free, disk_quota_bytes: quota, .. } =
        *report;

    if used != 0 && free < FREE_BYTES {
        findings.warning(
            "disk",
            format!("master {id} has only {} MiB of free disk space", free / MIB),
            "free up disk space on that machine, or enlarge the disk",
        );
    }
    if quota != 0 && used / QUOTA_PERCENT > quota / 100 {
        findings.warning(
            "disk",
            format!("master {id} uses {} MiB of its {} MiB disk quota", used / MIB, quota / MIB),
            "restart the master with a higher disk.quota",
        );
    }
}

fn certificate(findings: &mut Findings, id: u64, ends_ms: u64, wall_ms: u64) {
    const NEXT: &str = "run `quorate certs issue certs master --renew`, and install the new files; also renew the executor and user certificates";

    match ends_ms.checked_sub(wall_ms).map(|left_ms| left_ms.div_ceil(DAY_MS)) {
        Some(days @ ..=CERTIFICATE_DAYS) => findings.warning(
            "certificate",
            format!("the certificate of master {id} expires within {days} days"),
            NEXT,
        ),
        None if ends_ms != 0 => {
            findings.critical("certificate", format!("the certificate of master {id} has expired"), NEXT);
        }
        Some(_) | None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The kinds of findings about three good masters, of which the last is changed.
    fn kinds(change: impl FnOnce(&mut Master)) -> Vec<String> {
        let mut masters = [1, 2, 3].map(|id| {
            let role = if id == 1 { pb::Role::Leader } else { pb::Role::Follower };
            let status = Some(pb::StatusReply { node: id, role: role.into(), ..Default::default() });
            Master {
                member: pb::Member { id, part: MemberPart::Voter.into(), ..Default::default() },
                report: pb::MasterReport {
                    status,
                    disk_used_bytes: 80 * MIB,
                    disk_free_bytes: FREE_BYTES,
                    disk_quota_bytes: 100 * MIB,
                    certificate_ends_ms: 16 * DAY_MS,
                    ..Default::default()
                },
                clock_off_ms: Some(CLOCK_MS - 1),
            }
        });
        change(&mut masters[2]);

        let mut findings = Findings::default();
        examine(&mut findings, &masters, 1, DAY_MS);
        findings.all.into_iter().map(|it| it.kind).collect()
    }

    #[test]
    fn each_finding_begins_at_its_threshold() {
        assert!(kinds(|_| ()).is_empty());
        assert_eq!(kinds(|it| it.clock_off_ms = Some(CLOCK_MS)), ["clock"]);
        assert_eq!(kinds(|it| it.report.disk_free_bytes -= 1), ["disk"]);
        assert_eq!(kinds(|it| it.report.disk_used_bytes += MIB), ["disk"]);
        assert_eq!(kinds(|it| it.report.certificate_ends_ms -= DAY_MS), ["certificate"]);
        assert_eq!(kinds(|it| it.report.certificate_ends_ms = 1), ["certificate"]);
        assert_eq!(kinds(|it| it.report.status.as_mut().unwrap().program_level += 1), ["versions"]);
    }

    #[test]
    fn only_a_master_that_votes_is_a_spare_one() {
        assert_eq!(kinds(|it| it.member.set_part(MemberPart::Learner)), ["no-spare-master"]);
        assert_eq!(
            kinds(|it| it.report.status.as_mut().unwrap().set_role(pb::Role::NoVote)),
            ["no-spare-master"]
        );
    }
}
