//! The released core is an oracle: today's core applies the logs that it has committed to the same states and answers. Otherwise
//! masters of both versions would diverge in one cluster, and an old directory would be read as another state.
//!
//! `RELEASED_LOGS` names a folder of other logs, as `cargo xtask replay` makes them.

#[path = "../examples/logs/log.rs"]
mod log;

use log::{EXTENSION, Log, Step};
use prost::Message as _;
use quorate_core::{codec, level::FEATURE_LEVEL, types::Index};
use quorate_proto::v1::{ClientReply, client_reply::Body};
use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
};

/// The newest feature level that was released.
const RELEASED_LEVEL: u32 = 10;

/// The commands and requests of each workload, which the logs must apply without a refusal.
const WORKLOADS: [(&str, &str); 11] = [
    ("sessions", "OpenSession CloseSession ExpireLeases"),
    ("keys", "Put Delete CompareAndSet"),
    ("etcd's API and elections", "Keys ExpireKeyLeases CompactKeys"),
    (
        "executors",
        "RegisterExecutor DeregisterExecutor RemoveExecutor DrainExecutor ReportAttempts AttemptRefused",
    ),
    ("submitted jobs", "SubmitJob CancelJob DeleteJob Place ForceCancel ForgetJobs"),
    ("applied jobs", "ApplyJob ControlJob RunJob StartRuns ChangeRegistry Engine"),
    (
        "the catalog",
        "RaiseTimestampBound AllocateIds CreateCollection Define AssignSegments ReportRows Tick Configure",
    ),
    ("a migration", "ChangeSources RegisterWorker WorkerHeartbeat LeaveWorker"),
    ("users", "Users"),
    (
        "quorate.v2",
        "v2.ApplyJob v2.KnowExecutor v2.Skip v2.Catalog v2.PublishTicks v2.TendCatalog v2.PlaceSegments v2.PutBatch",
    ),
    (
        "operations",
        "FoundMembers ChangeMembers KnowMember LeaveJoint HoldLevel SetLevel RaiseAlarm DisarmAlarm",
    ),
];

/// What logs have reached.
#[derive(Default)]
struct Reached {
    entries: usize,
    kinds: BTreeSet<String>,
    levels: BTreeSet<u32>,
    recoveries: usize,
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let listed = fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut files = Vec::new();

    for path in listed.map(|entry| entry.expect("a folder can be listed").path()) {
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            assert!(path.extension().is_some_and(|it| it == EXTENSION), "{} is no log", path.display());
            files.push(path);
        }
    }
    files.sort();
    files
}

fn kept_logs() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released/logs")
}

fn read(file: &Path) -> Log {
    let bytes = fs::read(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    Log::decode(&bytes[..]).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// Applies a log. An error describes the first index that differs.
fn replay(log: &Log, reached: &mut Reached) -> Result<(), String> {
    let mut state = log.begin().map_err(|error| format!("its first state cannot be read: {error}"))?;
    reached.recoveries += usize::from(!log.start.is_empty());

    for released in &log.steps {
        let place = format!("index {}, at feature level {}", released.index, state.feature_level());
        let (step, done) = log::apply(&mut state, Index(released.index), &released.entry)
            .map_err(|error| format!("{place}: the entry cannot be read: {error}"))?;

        if step != *released {
            let touched = done.map(|(_, applied)| applied.touched).unwrap_or_default();
            return Err(format!("{place}: {}\n  it has changed {touched:?}", difference(released, &step)));
        }

        reached.entries += 1;
        reached.levels.insert(state.feature_level());
        if let Some((command, applied)) = done
            && !matches!(applied.reply.body, Some(Body::Refusal(_)))
        {
            reached.kinds.insert(log::kind_of(&command));
        }
    }
    Ok(())
}

fn difference(released: &Step, today: &Step) -> String {
    let command = codec::decode_full(&released.entry, FEATURE_LEVEL).map(|proposal| proposal.command).ok();
    if released.answer == today.answer {
        return format!("the state differs after {command:?}");
    }

    let [then, now] = [released, today].map(|step| ClientReply::decode(&step.answer[..]).ok());
    format!("the answer differs to {command:?}\n  released: {then:?}\n  today:    {now:?}")
}

#[test]
fn the_logs_of_releases_lead_to_the_same_states_and_answers() {
    let folder = env::var_os("RELEASED_LOGS").map_or_else(kept_logs, PathBuf::from);
    let files = files_below(&folder);

    let mut reached = Reached::default();
    for file in &files {
        if let Err(difference) = replay(&read(file), &mut reached) {
            panic!(
                "{}: {difference}\nBelow a new feature level, `apply` must decide exactly as it was released.",
                file.display()
            );
        }
    }
    println!("{} entries of {} logs are applied as they were released", reached.entries, files.len());

    // The kept logs were chosen for what they reach. Fresh seeds may lack a rare request by chance.
    assert!(reached.entries > 0, "{} has no entries", folder.display());
    if folder != kept_logs() {
        return;
    }

    for (workload, kinds) in WORKLOADS {
        let missing = Vec::from_iter(kinds.split(' ').filter(|kind| !reached.kinds.contains(*kind)));
        assert!(missing.is_empty(), "of {workload}, no log applies {missing:?}");
    }
    assert_eq!(reached.levels, BTreeSet::from_iter(1..=RELEASED_LEVEL));
    assert!(reached.recoveries > 0, "no log begins with what a recovered cluster has taken over");
}

#[test]
fn the_first_index_with_another_state_or_answer_is_named() {
    let log = read(&files_below(&kept_logs())[0]);
    let answered = log.steps.iter().position(|step| !step.answer.is_empty()).unwrap();
    let index = log.steps[answered].index;
    let difference = |change: fn(&mut Step)| {
        let mut changed = log.clone();
        changed.steps[answered..].iter_mut().for_each(change);
        replay(&changed, &mut Reached::default()).unwrap_err()
    };

    let of_state = difference(|step| step.hash[0] ^= 1);
    assert!(
        of_state.starts_with(&format!("index {index},")) && of_state.contains("the state differs"),
        "{of_state}"
    );

    let of_answer = difference(|step| step.answer.clear());
    assert!(
        of_answer.starts_with(&format!("index {index},")) && of_answer.contains("the answer differs"),
        "{of_answer}"
    );
}
