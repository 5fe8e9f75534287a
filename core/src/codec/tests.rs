//! Pins the bytes of every command. Any other bytes are an error, never a panic.

use super::*;
use crate::{
    command::{AddedCommand, Command, Expected, FullCommand, FullProposal, Proposal},
    level::{FEATURE_LEVEL, FIRST_LEVEL, V2_LEVEL},
    types::{
        AttemptId, Epoch, ExecutorId, Incarnation, JobId, LeaseId, NodeId, StorageId, TaskKey, Timestamp,
    },
};
use pb::member_change::Change;
use proptest::prelude::*;
use quorate_proto::{message, v2};

fn job(id: &str) -> JobId {
    JobId::parse(id).unwrap()
}

fn report(epoch: u64, message: &str) -> pb::AttemptReport {
    pb::AttemptReport {
        attempt: Some(pb::AttemptKey { job: "j".into(), number: 1, epoch }),
        phase: 4,
        end: 1,
        code: -1,
        message: message.into(),
    }
}

fn specification() -> pb::JobSpecification {
    pb::JobSpecification { r#type: 1, argv: vec!["true".into()], tasks: 1, ..Default::default() }
}

fn attempt() -> AttemptId {
    AttemptId { task: TaskKey { job: job("j"), number: 1 }, epoch: Epoch(2) }
}

// One of each, in the order of their tags, with a request id where clients send one.
fn all() -> Vec<Command> {
    let request = pb::RegisterExecutorRequest {
        name: "n".into(),
        address: "h:1".into(),
        slots: 2,
        incarnation: 3,
        ..Default::default()
    };
    let key = Bytes::from("k");
    let value = Bytes::from("v");
    let cas = |expected| Command::CompareAndSet { key: Bytes::from("k"), expected, value: Bytes::from("v") };
    let executor = ExecutorId(1);
    let incarnation = Incarnation(2);
    let change = |change| pb::MemberChange { change: Some(change) };
    let member = pb::AddMember { id: 5, peer_address: "p:1".into(), client_address: "c:2".into() };
    vec![
        Command::OpenSession { ttl_ms: 1 },
        Command::CloseSession { session: SessionId(1) },
        Command::ExpireLeases { leases: vec![LeaseId(1), LeaseId(2)] },
        Command::Put { key: key.clone(), value },
        Command::Delete { key },
        cas(Expected::Absent),
        cas(Expected::Value(Bytes::from("w"))),
        cas(Expected::ModRevision(3)),
        Command::RegisterExecutor { request, ttl_ms: 4, grace_ms: 5 },
        Command::DeregisterExecutor { executor, incarnation },
        Command::RemoveExecutor { executor },
        Command::ReportAttempts { executor, incarnation, reports: vec![report(2, "m")] },
        Command::AttemptRefused { executor, attempt: attempt() },
        Command::SubmitJob { id: Some(job("j")), specification: specification() },
        Command::SubmitJob { id: None, specification: specification() },
        Command::CancelJob { id: job("j"), timeout_ms: 1 },
        Command::DeleteJob { id: job("j") },
        Command::Place,
        Command::ForceCancel { jobs: vec![job("j"), job("k")] },
        Command::ChangeMembers { changes: vec![change(Change::Promote(4)), change(Change::Add(member))] },
        Command::FoundMembers { members: vec![pb::MemberRecord { id: 1, storage: 2, ..Default::default() }] },
        Command::KnowMember { node: NodeId(1), storage: StorageId(2) },
        Command::LeaveJoint,
        Command::RefuseChange { reason: "no".into() },
        Command::HoldLevel { most: 1 },
        Command::SetLevel { level: 2 },
        Command::RaiseAlarm {
            alarm: pb::Alarm {
                node: 2,
                kind: 1,
                message: "m".into(),
                raised_wall_ms: 3,
                index: 0,
                storage: 0,
            },
        },
        Command::DisarmAlarm { node: None },
        Command::DisarmAlarm { node: Some(NodeId(2)) },
        Command::ClearAlarm { node: NodeId(2) },
        Command::DrainExecutor { executor, drain: pb::ExecutorDrain::Leaving, deadline_ms: 3 },
        Command::ForgetJobs { jobs: vec![job("j")] },
        Command::RaiseTimestampBound { until_ms: 1 },
        Command::Catalog {
            request: Box::new(pb::ClientRequest {
                body: Some(pb::DropCollectionRequest { request_id: None, name: "c".into() }.into()),
            }),
            at: Timestamp(3),
        },
        Command::CleanCatalog,
        Command::Keys {
            request: Box::new(quorate_proto::etcd::LeaseRevokeRequest { id: 1 }.into()),
            once: false,
        },
        Command::ExpireKeyLeases,
        Command::CompactKeys { revision: crate::types::Revision(1) },
        Command::Users { change: pb::change_users_request::Change::AddRole("r".into()).into() },
        Command::As {
            caller: pb::Caller { user: "u".into(), ..Default::default() }.into(),
            command: Command::OpenSession { ttl_ms: 1 }.into(),
        },
        Command::Jobs {
            request: Box::new(pb::ClientRequest {
                body: Some(pb::ControlJobRequest { id: "j".into(), ..Default::default() }.into()),
            }),
        },
        Command::StartRuns { runs: vec![pb::DueRun { job: "j".into(), ..Default::default() }] },
        Command::Sources {
            request: Box::new(pb::ClientRequest {
                body: Some(pb::LeaveWorkerRequest { name: "w".into(), incarnation: 1 }.into()),
            }),
        },
    ]
}

fn proposal(command: Command) -> Proposal {
    let id = RequestId { session: SessionId(7), sequence: 8, lowest_open: 9 };
    let request = command.needs_request().then_some(id);
    Proposal { time: ClusterTime(5), wall_ms: 6, request, command }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

// A log must stay readable forever: no line of this may change, lines are only added.
const GOLDEN: [&str; 43] = [
    "0101001900000005000000000000000600000000000000000100000000000000",
    "0102001900000005000000000000000600000000000000000100000000000000",
    "010300290000000500000000000000060000000000000000020000000000000001000000000000000200000000000000",
    "0110003b000000050000000000000006000000000000000107000000000000000800000000000000090000000000000001000000000000006b010000000000000076",
    "01110032000000050000000000000006000000000000000107000000000000000800000000000000090000000000000001000000000000006b",
    "0112003f000000050000000000000006000000000000000107000000000000000800000000000000090000000000000001000000000000006b00000000010000000000000076",
    "01120048000000050000000000000006000000000000000107000000000000000800000000000000090000000000000001000000000000006b01000000010000000000000077010000000000000076",
    "01120047000000050000000000000006000000000000000107000000000000000800000000000000090000000000000001000000000000006b020000000300000000000000010000000000000076",
    "0120004d00000005000000000000000600000000000000010700000000000000080000000000000009000000000000000c0000000000000012016e1a03683a312002280304000000000000000500000000000000",
    "01210039000000050000000000000006000000000000000107000000000000000800000000000000090000000000000001000000000000000200000000000000",
    "0122003100000005000000000000000600000000000000010700000000000000080000000000000009000000000000000100000000000000",
    "0123004c00000005000000000000000600000000000000000100000000000000020000000000000001000000000000001b000000000000000a070a016a100118021004180120ffffffffffffffffff012a016d",
    "0124002e0000000500000000000000060000000000000000010000000000000001000000000000006a010000000200000000000000",
    "0130004500000005000000000000000600000000000000010700000000000000080000000000000009000000000000000101000000000000006a0a0000000000000008011204747275652801",
    "0130003c0000000500000000000000060000000000000001070000000000000008000000000000000900000000000000000a0000000000000008011204747275652801",
    "0131003a000000050000000000000006000000000000000107000000000000000800000000000000090000000000000001000000000000006a0100000000000000",
    "01320032000000050000000000000006000000000000000107000000000000000800000000000000090000000000000001000000000000006a",
    "013300110000000500000000000000060000000000000000",
    "0134002b0000000500000000000000060000000000000000020000000000000001000000000000006a01000000000000006b",
    "0140005100000005000000000000000600000000000000010700000000000000080000000000000009000000000000000200000000000000020000000000000010040e000000000000000a0c08051203703a311a03633a32",
    "0141002500000005000000000000000600000000000000000100000000000000040000000000000008012002",
    "01420021000000050000000000000006000000000000000001000000000000000200000000000000",
    "014300110000000500000000000000060000000000000000",
    "01440033000000050000000000000006000000000000000107000000000000000800000000000000090000000000000002000000000000006e6f",
    "0148002d000000050000000000000006000000000000000107000000000000000800000000000000090000000000000001000000",
    "01490015000000050000000000000006000000000000000002000000",
    "0150002200000005000000000000000600000000000000000900000000000000080210011a016d2003",
    "0151002a000000050000000000000006000000000000000107000000000000000800000000000000090000000000000000",
    "015100320000000500000000000000060000000000000001070000000000000008000000000000000900000000000000010200000000000000",
    "0152001900000005000000000000000600000000000000000200000000000000",
    "0125003d00000005000000000000000600000000000000010700000000000000080000000000000009000000000000000100000000000000030000000300000000000000",
    "013500220000000500000000000000060000000000000000010000000000000001000000000000006a",
    "0160001900000005000000000000000600000000000000000100000000000000",
    "0161003f00000005000000000000000600000000000000010700000000000000080000000000000009000000000000000600000000000000ba02031201630300000000000000",
    "016200110000000500000000000000060000000000000000",
    "0170001e000000050000000000000006000000000000000004000000000000002202080100",
    "017100110000000500000000000000060000000000000000",
    "0172001900000005000000000000000600000000000000000100000000000000",
    "01800034000000050000000000000006000000000000000107000000000000000800000000000000090000000000000003000000000000004a0172",
    "0181002600000003000000000000000a0175010005000000000000000600000000000000000100000000000000",
    "0190003700000005000000000000000600000000000000010700000000000000080000000000000009000000000000000600000000000000a2040312016a",
    "019100240000000500000000000000060000000000000000010000000000000003000000000000000a016a",
    "01a00021000000050000000000000006000000000000000008000000000000008205050a01771001",
];

#[test]
fn the_bytes_of_every_command_are_pinned() {
    let all = all();
    assert_eq!(all.len(), GOLDEN.len());
    for (command, golden) in all.into_iter().zip(GOLDEN) {
        let proposal = proposal(command);
        let bytes = encode(&proposal);
        assert_eq!(hex(&bytes), golden, "{proposal:?}");
        assert_eq!(decode(&bytes).unwrap(), proposal);
    }
}

#[test]
fn every_command_has_a_feature_that_applies_it() {
    use crate::state::{ApplyContext, State};

    for command in all() {
        let mut state = State::default();
        let mut apply = |request, command| {
            let context = ApplyContext { index: state.index().next() };
            state.apply(&context, Proposal { request, ..proposal(command) }).reply
        };
        let Some(pb::client_reply::Body::OpenSession(opened)) =
            apply(None, Command::OpenSession { ttl_ms: 1_000 }).body
        else {
            panic!("a session opens")
        };

        // A command that no feature takes panics.
        let request = RequestId { session: SessionId(opened.session), sequence: 1, lowest_open: 1 };
        assert_eq!(apply(Some(request), command).index, 2);
    }
}

#[test]
fn a_request_to_the_catalog_that_this_program_does_not_know_is_refused() {
    let request = Box::new(pb::ClientRequest { body: None });
    let bytes = encode(&proposal(Command::Catalog { request, at: Timestamp(3) }));
    assert!(decode(&bytes).unwrap_err().0.contains("does not know it"));
}

#[test]
fn truncated_and_extended_entries_are_refused() {
    for command in all() {
        let bytes = encode(&proposal(command));
        for size in 0..bytes.len() {
            decode(&bytes.slice(..size)).unwrap_err();
        }
        let longer: Bytes = [&bytes[..], b"x"].concat().into();
        decode(&longer).unwrap_err();
        // Also where the length says so.
        let mut longer = longer.to_vec();
        longer[3] += 1;
        assert!(decode(&longer.into()).unwrap_err().0.contains("payload"));
    }
}

#[test]
fn a_flipped_bit_never_panics() {
    for command in all() {
        let bytes = encode(&proposal(command));
        for place in 0..bytes.len() * 8 {
            let mut changed = bytes.to_vec();
            changed[place / 8] ^= 1 << (place % 8);
            // What still decodes is an entry, and comes back as it is.
            if let Ok(proposal) = decode(&changed.into()) {
                assert_eq!(decode(&encode(&proposal)), Ok(proposal));
            }
        }
    }
}

#[test]
fn unknown_versions_and_tags_are_refused_by_number() {
    let bytes = encode(&proposal(Command::Place));
    let with = |place: usize, byte: u8| {
        let mut changed = bytes.to_vec();
        changed[place] = byte;
        decode_known(&changed.into(), FIRST_LEVEL).unwrap_err().0
    };
    assert_eq!(with(0, 2), "entry of version 2: this program knows up to version 1");
    assert_eq!(with(2, 3), "command tag 819: this program does not know it");
    assert_eq!(with(1, 54), "command tag 54: this program does not know it");
    let of_level_2 = encode(&proposal(Command::ClearAlarm { node: NodeId(1) }));
    let unknown = decode_known(&of_level_2, FIRST_LEVEL).unwrap_err().0;
    assert_eq!(unknown, "command tag 82: this program does not know it");
    assert_eq!(decode(&Bytes::new()).unwrap_err().0, "entry of 0 bytes: it must have 7 at least");
}

#[test]
fn an_oversized_entry_and_an_invalid_job_id_are_refused() {
    let value = Bytes::from(vec![0; ENTRY_BYTES]);
    let large = encode(&proposal(Command::Put { key: Bytes::from("k"), value }));
    assert!(decode(&large).unwrap_err().0.contains("is the limit"));
    let bytes = encode(&proposal(Command::DeleteJob { id: job("j") }));
    let mut changed = bytes.to_vec();
    *changed.last_mut().unwrap() = b'/';
    assert_eq!(decode(&changed.into()).unwrap_err().0, "job id \"/\": it is none");
}

/// Each command from feature level 10 on, without and with its optional parts. Wrap the example for a new
/// row of the table in [`AddedCommand::Other`].
fn all_added() -> Vec<FullProposal> {
    let mut absent = v2::Selector::default();
    absent.label = "l".into();
    absent.set_comparison(v2::Comparison::Absent);
    let mut tail = v2::JobDefinition::default();
    tail.placement.get_or_insert_default().required.push(absent);
    let apply = |tail| AddedCommand::ApplyJob {
        request: pb::ApplyJobRequest { id: "j".into(), ..Default::default() },
        tail,
    };

    let mut request = v2::SkipRequest::default();
    request.task = "t".into();
    let mut progress = v2::Progress::default();
    progress.position = "p".into();
    let report = pb::UnitReport { source: "s".into(), ..Default::default() };

    let mut batch = v2::PutBatch::default();
    batch.puts.push(v2::BatchedPut::default());
    batch.puts[0].key = "k".into();

    let commands = [
        apply(None).into(),
        FullCommand::from(apply(Some(tail)))
            .asked_by(pb::Caller { user: "u".into(), ..Default::default() }.into()),
        AddedCommand::know_executor(ExecutorId(1), Incarnation(2), 10).into(),
        AddedCommand::Skip { request: request.clone(), report: None, progress: None }.into(),
        AddedCommand::Skip { request, report: Some(report), progress: Some(progress) }.into(),
        AddedCommand::Catalog { request: v2::DeleteSegmentRequest::default().into(), at: Timestamp(3) }
            .into(),
        AddedCommand::publish_ticks(1, 2).into(),
        AddedCommand::TendCatalog.into(),
        AddedCommand::PlaceSegments.into(),
        AddedCommand::PutBatch(batch).into(),
        AddedCommand::FreeCompacted.into(),
        AddedCommand::report_images(ExecutorId(1), vec![v2::ImageReport::default()]).into(),
        AddedCommand::NoteBackup.into(),
        AddedCommand::EndLogin(v2::EndLoginRequest::default()).into(),
    ];
    let id = RequestId { session: SessionId(7), sequence: 8, lowest_open: 9 };
    commands.map(|it| FullProposal::new(ClusterTime(5), 6, it.needs_request().then_some(id), it)).into()
}

/// The commands that are newer than [`AddedCommand`], with their bytes. No line of this may change either.
fn all_later() -> Vec<(LogProposal, &'static str)> {
    let request = Box::new(message!(v2::RegisterExecutorRequest { requested_ns: 1 }));
    let report = Box::new(message!(v2::ExecutorReport { rival: 3 }));
    let deletion = Box::new(message!(v2::DeleteVolumeRequest { directory: 4 }));
    let lifetime = v2::change_enrollment_request::Change::SetLifetimeMs(4);
    let enrollment = Box::new(message!(v2::ChangeEnrollmentRequest { change: Some(lifetime) }));
    let call = Box::new(message!(v2::CallApplicationRequest { command: "1".into() }));

    let commands = [
        (
            LogCommand::JoinExecutor { request, ttl_ms: 2, grace_ms: 3 },
            "010301440000000500000000000000060000000000000001070000000000000008000000000000000900000000000000000200000000000000380102000000000000000300000000000000",
        ),
        (
            LogCommand::ReportExecutor { executor: ExecutorId(1), incarnation: Incarnation(2), report },
            "0104012c0000000500000000000000060000000000000000000100000000000000020000000000000002000000000000001803",
        ),
        (
            LogCommand::DeleteVolume { request: deletion },
            "0105013400000005000000000000000600000000000000010700000000000000080000000000000009000000000000000002000000000000001804",
        ),
        (
            LogCommand::RetryJob { id: JobId::parse("j").unwrap() },
            "0106013300000005000000000000000600000000000000010700000000000000080000000000000009000000000000000001000000000000006a",
        ),
        (
            LogCommand::PromoteJob { id: JobId::parse("j").unwrap() },
            "0107013300000005000000000000000600000000000000010700000000000000080000000000000009000000000000000001000000000000006a",
        ),
        (
            LogCommand::RunJob { request: Box::new(message!(v2::RunJobRequest { time: Some(4) })) },
            "0108013400000005000000000000000600000000000000010700000000000000080000000000000009000000000000000002000000000000002004",
        ),
        (
            LogCommand::RenewKeyLeases { ids: vec![3], early: true },
            "014201230000000500000000000000060000000000000000000100000000000000030000000000000001",
        ),
        (
            LogCommand::Enrollment { request: enrollment },
            "0132011c00000005000000000000000600000000000000000002000000000000001004",
        ),
        (
            LogCommand::CallApplication { request: call, user: "u".into() },
            "0160013e00000005000000000000000600000000000000010700000000000000080000000000000009000000000000000003000000000000001a0131010000000000000075",
        ),
        (
            LogCommand::RefuseApplicationCall { refusal: crate::refuse::invalid("m".into()) },
            "016101370000000500000000000000060000000000000001070000000000000008000000000000000900000000000000000500000000000000080112016d",
        ),
        (
            LogCommand::SetApplication { name: "a".into(), version: 2 },
            "0162011f00000005000000000000000600000000000000000001000000000000006102000000",
        ),
        (
            LogCommand::FireApplicationTimers {
                due: vec!["d".into()],
                failed: vec![("f".into(), "e".into())],
            },
            "0163013d00000005000000000000000600000000000000000001000000000000000100000000000000640100000000000000010000000000000066010000000000000065",
        ),
    ];
    let id = RequestId { session: SessionId(7), sequence: 8, lowest_open: 9 };
    let proposal = |it: LogCommand| LogProposal {
        request: it.needs_request().then_some(id),
        ..LogProposal::new(ClusterTime(5), 6, it)
    };
    commands.map(|(command, golden)| (proposal(command), golden)).into()
}

// No line of this may change either.
const ADDED_GOLDEN: [&str; 14] = [
    "01000136000000050000000000000006000000000000000107000000000000000800000000000000090000000000000000030000000000000012016a00",
    "0100015200000005000000000000000600000000000000010700000000000000080000000000000009000000000000000103000000000000000a0175030000000000000012016a01090000000000000072070a050a016c1005",
    "01010126000000050000000000000006000000000000000000010000000000000002000000000000000a000000",
    "0110013700000005000000000000000600000000000000010700000000000000080000000000000009000000000000000003000000000000001201740000",
    "0110014d00000005000000000000000600000000000000010700000000000000080000000000000009000000000000000003000000000000001201740103000000000000000a01730103000000000000001a0170",
    "0120013d0000000500000000000000060000000000000001070000000000000008000000000000000900000000000000000300000000000000aa01000300000000000000",
    "0121012200000005000000000000000600000000000000000001000000000000000200000000000000",
    "01220112000000050000000000000006000000000000000000",
    "01230112000000050000000000000006000000000000000000",
    "0140011f00000005000000000000000600000000000000000005000000000000000a030a016b",
    "01410112000000050000000000000006000000000000000000",
    "0102012a000000050000000000000006000000000000000000010000000000000001000000000000000000000000000000",
    "01300112000000050000000000000006000000000000000000",
    "0131011a0000000500000000000000060000000000000000000000000000000000",
];

#[test]
fn the_bytes_of_every_added_command_are_pinned() {
    let all = all_added();
    assert_eq!(all.len(), ADDED_GOLDEN.len());

    for (proposal, golden) in all.into_iter().zip(ADDED_GOLDEN) {
        let bytes = encode_full(&proposal, V2_LEVEL);
        assert_eq!(hex(&bytes), golden, "{proposal:?}");
        assert_eq!(decode_full(&bytes, proposal.command.level()), Ok(proposal));
    }
}

#[test]
fn the_bytes_of_every_later_command_are_pinned() {
    for (proposal, golden) in all_later() {
        let level = proposal.command.level();
        let bytes = encode_proposal(&proposal, level);
        assert_eq!(hex(&bytes), golden, "{proposal:?}");
        assert_eq!(decode_proposal(&bytes, level), Ok(proposal));
    }
}

#[test]
fn every_row_of_the_table_has_a_pinned_example() {
    let examples = all().into_iter().map(|command| proposal(command).into()).chain(all_added());
    let examples =
        examples.map(LogProposal::from).chain(all_later().into_iter().map(|(proposal, _)| proposal));
    let pinned = Vec::from_iter(examples.map(|example| example.command.tag()));

    for tag in (0..=u16::MAX).filter(|tag| decoder(*tag).is_some()) {
        assert!(pinned.contains(&tag), "the command with tag {tag} has no example");
    }
}

/// A master of a released version stops at a tag that it does not know.
#[test]
fn no_new_command_claims_a_released_level() {
    let examples = all().into_iter().map(|command| proposal(command).into()).chain(all_added());
    let commands = examples.map(|example| LogProposal::from(example).command);
    let tags = std::collections::BTreeSet::from_iter(
        commands.filter(|it| it.level() <= V2_LEVEL).map(|it| it.tag()),
    );

    assert_eq!(tags.len(), 50, "give a new command the unreleased feature level: {tags:?}");
}

#[test]
fn the_released_enum_agrees_with_the_table() {
    for command in all() {
        let widened = LogProposal::from(FullProposal::from(proposal(command.clone())));
        assert_eq!(command.level(), widened.level(), "{command:?}");
        assert_eq!(command.changes_membership(), widened.command.changes_membership(), "{command:?}");
    }
}

#[test]
fn a_second_caller_is_refused_for_every_command() {
    let caller = pb::Caller::default();
    let examples = all().into_iter().map(|command| proposal(command).into()).chain(all_added());

    for example in examples {
        let proposal = LogProposal { caller: Some(caller.clone().into()), ..LogProposal::from(example) };
        let twice = entry(FIRST_LEVEL, None, with_caller(&caller, tag_and_payload(&proposal)));
        assert!(decode_proposal(&twice, FEATURE_LEVEL).is_err(), "{proposal:?}");
        assert_eq!(decode_proposal(&encode_proposal(&proposal, FIRST_LEVEL), FEATURE_LEVEL), Ok(proposal));
    }
}

#[test]
fn a_released_command_keeps_its_bytes_at_level_10() {
    for (command, golden) in all().into_iter().zip(GOLDEN) {
        let proposal = FullProposal::from(proposal(command));
        let bytes = encode_full(&proposal, V2_LEVEL);
        assert_eq!(hex(&bytes), golden, "{proposal:?}");
        assert_eq!(decode_full(&bytes, V2_LEVEL - 1), Ok(proposal));
    }
}

#[test]
fn an_older_program_and_the_older_function_name_what_they_cannot_read() {
    for proposal in all_added() {
        let bytes = encode_full(&proposal, V2_LEVEL);
        assert!(decode_full(&bytes, V2_LEVEL - 1).unwrap_err().0.ends_with("this program does not know it"));
        assert!(decode(&bytes).unwrap_err().0.contains("`decode_full` reads it"));
    }
}

#[test]
fn a_damaged_added_command_is_refused_or_applied_without_a_panic() {
    use crate::state::{ApplyContext, State};

    let mut before = State::default();
    let [_, opened] = [Command::SetLevel { level: V2_LEVEL }, Command::OpenSession { ttl_ms: 1_000 }]
        .map(|command| before.apply(&ApplyContext { index: before.index().next() }, proposal(command)).reply);
    let Some(pb::client_reply::Body::OpenSession(opened)) = opened.body else { panic!("a session opens") };
    let request = Some(RequestId { session: SessionId(opened.session), sequence: 1, lowest_open: 1 });

    for proposal in all_added() {
        let bytes = encode_full(&proposal, V2_LEVEL);
        for size in 0..bytes.len() {
            decode_full(&bytes.slice(..size), V2_LEVEL).unwrap_err();
        }

        for place in 0..bytes.len() * 8 {
            let mut changed = bytes.to_vec();
            changed[place / 8] ^= 1 << (place % 8);
            let Ok(proposal) = decode_full(&changed.into(), V2_LEVEL) else { continue };

            let mut state = before.clone();
            let context = ApplyContext { index: state.index().next() };
            assert_eq!(
                state.apply_full(&context, FullProposal { request, ..proposal }).released.reply.index,
                3
            );
        }
    }
}

fn any_bytes() -> impl Strategy<Value = Bytes> {
    proptest::collection::vec(any::<u8>(), 0..200).prop_map(Bytes::from)
}

fn any_job() -> impl Strategy<Value = JobId> {
    "[a-z0-9_]([a-z0-9_.-]{0,20}[a-z0-9_])?".prop_map(|id| job(&id))
}

fn any_command() -> impl Strategy<Value = Command> {
    let expected = prop_oneof![
        Just(Expected::Absent),
        any_bytes().prop_map(Expected::Value),
        any::<u64>().prop_map(Expected::ModRevision),
    ];
    prop_oneof![
        any::<u64>().prop_map(|ttl_ms| Command::OpenSession { ttl_ms }),
        (any_bytes(), any_bytes()).prop_map(|(key, value)| Command::Put { key, value }),
        (any_bytes(), expected, any_bytes()).prop_map(|(key, expected, value)| Command::CompareAndSet {
            key,
            expected,
            value
        }),
        proptest::collection::vec(any::<u64>().prop_map(LeaseId), 0..50)
            .prop_map(|leases| Command::ExpireLeases { leases }),
        (any::<u64>(), any::<u64>(), proptest::collection::vec((any::<u64>(), ".*"), 0..10)).prop_map(
            |(executor, incarnation, reports)| Command::ReportAttempts {
                executor: ExecutorId(executor),
                incarnation: Incarnation(incarnation),
                reports: reports.iter().map(|(epoch, text)| report(*epoch, text)).collect(),
            }
        ),
        (proptest::option::of(any_job()), proptest::collection::vec(".*", 0..5)).prop_map(|(id, argv)| {
            Command::SubmitJob { id, specification: pb::JobSpecification { argv, ..specification() } }
        }),
        proptest::collection::vec(any_job(), 0..10).prop_map(|jobs| Command::ForceCancel { jobs }),
    ]
}

proptest! {
    #[test]
    fn every_proposal_is_decoded_as_it_was_encoded(
        command in any_command(),
        time in any::<u64>(),
        wall_ms in any::<u64>(),
        request in proptest::option::of((any::<u64>(), any::<u64>(), any::<u64>())),
    ) {
        let request = request.map(|(session, sequence, lowest_open)| RequestId {
            session: SessionId(session),
            sequence,
            lowest_open,
        });
        let proposal = Proposal { time: ClusterTime(time), wall_ms, request, command };
        prop_assert_eq!(decode(&encode(&proposal)), Ok(proposal));
    }

    #[test]
    fn decoding_arbitrary_bytes_never_panics(tag in 0_u16..64, payload in any_bytes()) {
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&tag.to_le_bytes());
        bytes.extend_from_slice(&u32::try_from(payload.len()).unwrap().to_le_bytes());
        bytes.extend_from_slice(&payload);
        let _ = decode(&bytes.into());
    }
}
