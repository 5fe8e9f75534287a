//! The rules about masters. Those about jobs are tested with the state, in `state/tests/doctor.rs`.

use super::*;
use pb::MemberPart;
use quorate_proto::message;

const MIB: u64 = 1 << 20;
const DAY_MS: u64 = 86_400_000;

/// Healthy masters, each just short of every threshold. The first one leads.
fn healthy(size: u64) -> Evidence {
    let master = |id| {
        let role = if id == 1 { pb::Role::Leader } else { pb::Role::Follower };
        MasterEvidence {
            member: pb::Member {
                id,
                part: MemberPart::Voter.into(),
                client_address: format!("127.0.0.{id}:7701"),
                ..Default::default()
            },
            report: pb::MasterReport {
                status: Some(pb::StatusReply { node: id, role: role.into(), ..Default::default() }),
                disk_used_bytes: 80 * MIB,
                disk_free_bytes: 2_048 * MIB,
                disk_quota_bytes: 100 * MIB,
                certificate_ends_ms: 16 * DAY_MS,
                ..Default::default()
            },
            observation: Some(message!(v2::Observation { reaches: (1..=size).collect() })),
            clock_off_ms: Some(999),
            is_full: false,
            replication: Replication::Synced,
        }
    };
    Evidence { node: 1, wall_ms: DAY_MS, masters: (1..=size).map(master).collect(), ..Evidence::default() }
}

fn verdict(evidence: &Evidence) -> v2::Examination {
    let state = State::default();
    examine(evidence, state.access(), Some(&state), &crate::state::NOBODY, &v2::ExamineRequest::default())
}

fn observation(master: &mut MasterEvidence) -> &mut v2::Observation {
    master.observation.as_mut().unwrap()
}

#[test]
fn each_fault_of_one_master_is_named_and_costs_the_spare_only_if_it_must() {
    type Fault = fn(&mut MasterEvidence);
    let schedule = |failure: &str, period_ms| {
        Some(message!(v2::BackupSchedule { failure: failure.to_owned(), period_ms: period_ms }))
    };
    let faults: [(Fault, &[&str]); 14] = [
        (|_| (), &[]),
        (|it| it.clock_off_ms = Some(1_000), &["clock"]),
        (|it| it.report.disk_free_bytes -= 1, &["disk"]),
        (|it| it.report.disk_used_bytes += MIB, &["disk"]),
        (|it| it.report.certificate_ends_ms -= DAY_MS, &["certificate"]),
        (|it| it.report.certificate_ends_ms = 1, &["certificate"]),
        (|it| observation(it).has_stale_certificate = true, &["certificate-not-loaded"]),
        (|it| observation(it).damaged_files = 1, &["disk-damage"]),
        (|it| it.report.status.as_mut().unwrap().program_level += 1, &["versions"]),
        (|it| it.member.set_part(MemberPart::Learner), &["no-spare-master"]),
        (|it| it.report.status.as_mut().unwrap().set_role(pb::Role::NoVote), &["no-spare-master"]),
        (|it| it.is_full = true, &["no-spare-master"]),
        (|it| it.replication = Replication::Behind(1), &["no-spare-master", "master-behind"]),
        (|it| observation(it).reaches.retain(|id| *id != 2), &["no-spare-master", "master-link"]),
    ];

    for (fault, kinds) in faults {
        let mut evidence = healthy(3);
        fault(&mut evidence.masters[2]);

        let found = verdict(&evidence);
        assert_eq!(Vec::from_iter(found.findings.iter().map(|it| &it.kind)), kinds);
        assert_eq!(found.spare_voters == 0, kinds.contains(&"no-spare-master"), "{kinds:?}");
    }

    for (backups, findings) in
        [(schedule("", DAY_MS), 0), (schedule("full", DAY_MS), 1), (schedule("", 1), 1)]
    {
        let mut evidence = healthy(3);
        observation(&mut evidence.masters[2]).backups = backups;
        assert_eq!(verdict(&evidence).findings.len(), findings);
    }
}

#[test]
fn a_spare_master_is_spare_whichever_one_fails() {
    let spare = |size, cuts: &[(usize, u64)]| {
        let mut evidence = healthy(size);
        for (from, to) in cuts {
            observation(&mut evidence.masters[from - 1]).reaches.retain(|id| id != to);
        }
        verdict(&evidence).spare_voters
    };

    assert_eq!([1, 2, 3, 4, 5, 7].map(|size| spare(size, &[])), [0, 0, 1, 1, 2, 3]);
    // The third of any three masters connects the two that cannot reach each other.
    assert_eq!(spare(5, &[(2, 3)]), 2);
    assert_eq!(spare(5, &[(2, 3), (4, 3)]), 1);
    assert_eq!(spare(5, &[(2, 3), (4, 3), (5, 3), (2, 4), (2, 5)]), 0);
}

#[test]
fn masters_that_respond_are_not_spare_without_the_word_of_a_leader() {
    let mut evidence = healthy(3);
    evidence.masters.iter_mut().for_each(|it| it.replication = Replication::Unknown);
    assert_eq!(verdict(&evidence).spare_voters, 0);
    assert_eq!(verdict(&evidence).findings[0].kind, "no-spare-master");

    let stuck = Evidence { cannot_commit: true, ..healthy(3) };
    assert_eq!((verdict(&stuck).spare_voters, verdict(&stuck).findings[0].kind.as_str()), (0, "no-leader"));
}

#[test]
fn a_new_cluster_is_told_to_start_its_last_master_and_to_replace_none() {
    let mut evidence = healthy(3);
    for master in &mut evidence.masters {
        let status = master.report.status.as_mut().unwrap();
        status.set_role(pb::Role::NoVote);
        status.alarms = vec![format!("{}; not heard of: nodes 3", crate::identity::WAITS_FOR_FOUNDERS)];
        master.replication = Replication::Unknown;
    }
    evidence.masters[2].report.status = None;

    let findings = verdict(&evidence).findings;
    assert_eq!(Vec::from_iter(findings.iter().map(|it| &it.kind)), ["no-leader", "master-away"]);
    assert!(
        findings.iter().all(|it| !it.next.contains("replace") && !it.next.contains("lost")),
        "{findings:?}"
    );
}

#[test]
fn a_cluster_that_others_can_reach_needs_access_control() {
    let with_tls = Evidence { has_tls: true, ..healthy(3) };
    let mut on_a_network = healthy(3);
    on_a_network.masters[0].member.client_address = "10.0.0.1:7701".to_owned();

    for evidence in [with_tls, on_a_network] {
        assert_eq!(verdict(&evidence).findings[0].kind, "authentication-off");
    }
}

#[test]
fn the_manual_lists_every_kind_of_finding() {
    let rows = include_str!("../../../docs/operations/doctor.md").lines();
    let listed = Vec::from_iter(rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next()));
    assert_eq!(listed, KINDS);
}
