//! Judges each master by itself: its addresses, disk, clock, certificate and scheduled backups.

use super::{
    QUOTA_PERCENT, certificates,
    evidence::{Evidence, MasterEvidence},
    findings::{Findings, roughly},
    masters::subject,
};
use crate::state::State;
use core::net::SocketAddr;
use quorate_proto::{v1 as pb, v2};

const MIB: u64 = 1 << 20;
/// The threshold of the shipped alert.
const FREE_BYTES: u64 = 2_048 * MIB;
/// From this difference on, a change of the leader visibly moves schedules and timestamps.
const CLOCK_MS: u64 = 1_000;
/// How long one scheduled backup may take, beyond its period.
const BACKUP_DURATION_MS: u64 = 3_600_000;

pub(super) fn examine(findings: &mut Findings, evidence: &Evidence, state: Option<&State>) {
    for master in evidence.masters.iter().filter(|it| it.report.status.is_some()) {
        let id = master.member.id;
        addresses(findings, &master.member);
        disk(findings, id, &master.report);
        clock(findings, evidence.node, master);
        certificates::master(findings, master, state, evidence.wall_ms);

        match &master.observation {
            Some(observation) => observed(findings, id, observation, evidence.wall_ms),
            None => findings.skip(
                &format!("the connections, files and backups of master {id}"),
                "the master did not report them",
            ),
        }
    }
}

fn addresses(findings: &mut Findings, pb::Member { id, peer_address, client_address, .. }: &pb::Member) {
    for address in [peer_address, client_address] {
        if address.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_unspecified()) {
            findings.warning(
                "address",
                &subject(*id),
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
            &subject(id),
            format!("master {id} has only {} MiB of free disk space", free / MIB),
            "free up disk space on that machine, or enlarge the disk",
        );
    }
    if quota != 0 && used / QUOTA_PERCENT > quota / 100 {
        findings.warning(
            "disk",
            &subject(id),
            format!("master {id} uses {} MiB of its {} MiB disk quota", used / MIB, quota / MIB),
            "restart the master with a higher disk.quota",
        );
    }
}

fn clock(findings: &mut Findings, own: u64, master: &MasterEvidence) {
    let id = master.member.id;
    match master.clock_off_ms {
        Some(off_ms @ CLOCK_MS..) => findings.warning(
            "clock",
            &subject(id),
            format!("the clocks of masters {own} and {id} differ by {} s", off_ms / 1_000),
            "enable NTP on both machines: `timedatectl set-ntp true`",
        ),
        Some(_) => {}
        None => findings.skip(&format!("the clock of master {id}"), "the master did not report its time"),
    }
}

fn observed(findings: &mut Findings, id: u64, observation: &v2::Observation, wall_ms: u64) {
    if observation.damaged_files > 0 {
        findings.warning(
            "disk-damage",
            &subject(id),
            format!("master {id} has found damaged files, or has rebuilt its log, since it started"),
            "read its log and check the health of its disk; this finding ends when the master restarts",
        );
    }

    let Some(v2::BackupSchedule { period_ms, verified_wall_ms, failure, .. }) = &observation.backups else {
        return;
    };
    let age_ms = wall_ms.saturating_sub(*verified_wall_ms);
    let cause = match failure.as_str() {
        "" if age_ms <= period_ms.saturating_add(BACKUP_DURATION_MS) => return,
        "" => format!("master {id} has completed no scheduled backup for {}", roughly(age_ms)),
        failure => format!("the last scheduled backup of master {id} has failed: {failure}"),
    };
    findings.warning(
        "backup-failing",
        &subject(id),
        cause,
        "check the destination in its `backup.to` setting",
    );
}
