//! Some seeds at the stack level. `cargo sim-stack run` searches more.
#![cfg(madsim)]
#![cfg_attr(
    not(feature = "planted-bugs"),
    allow(unreachable_code, unused, reason = "`Bug` has no value here")
)]

use quorate_sim::{
    oracle::{Invariant, Rule},
    plan::{CorePlan, Fault, FaultKind, Limits, Plan, RunPlan, generate},
    run::{Job, Level, run},
    stack::run::MEMORY_LEFT,
};
use std::{collections::BTreeSet, process::Command};

fn job(seeds: core::ops::Range<u64>, faults: bool) -> Job {
    let limits = Limits { duration_min_ms: 5_000, duration_max_ms: 12_000, faults };
    Job { level: Level::Stack, limits, ..Job::new(seeds, 2) }
}

/// The kinds of faults in the plans of these seeds that always take effect.
fn planned_kinds(seeds: core::ops::Range<u64>) -> BTreeSet<&'static str> {
    let limits = job(seeds.clone(), true).limits;
    let faults = seeds.flat_map(|seed| Level::Stack.plan(seed, &limits).faults);
    let sure = |kind: &FaultKind| {
        matches!(kind, FaultKind::Loss { .. } | FaultKind::Delay { .. } | FaultKind::Cut { .. })
    };
    faults.filter(|fault| sure(&fault.kind)).map(|fault| fault.kind.name()).collect()
}

#[test]
fn seeds_are_clean_and_what_they_plan_happens() {
    let summary = run(&job(0..110, true), |_| ());
    assert!(summary.clean(), "{:#?}", summary.failures);
    // Excused stalls must stay rare, or they would hide failures.
    assert!(summary.excused.len() <= 8, "{:#?}", summary.excused);
    assert_eq!(summary.counts.get(MEMORY_LEFT), None);
    let planned = planned_kinds(0..110);
    assert!(!planned.is_empty());
    // The rarest of these, such as a full disk, happen in one or two of these seeds.
    let usual = [
        "executor registered again",
        "killed by its guard",
        "snapshot received",
        "snapshot saved",
        "process started",
    ];
    let faults = ["crash", "pause", "power_loss", "isolate_leader", "full_disk", "stall_disk"];
    let members = [
        "members: one is added",
        "members: a new one is known",
        "members: one is promoted",
        "members: one is demoted",
        "members: a directory is given up",
        "members: a replaced one is known",
        "members: one is removed",
        "members: several voters change at once",
        "a leader handed over",
    ];
    let ends = ["a master stays broken for ever", "a link stays cut for ever"];
    let services = [
        "etcd: done",
        "a lock was given",
        "a lock passed on",
        "a login was let in",
        "a login was refused",
        "a feed brought messages",
        "a target has fenced a worker",
        "the file server lost its power",
        "the files in the metastore were taken over",
        "new_program",
        "an output was read",
        "a file of a resource was written",
        "a lock was given up with its lease",
        "an import was compared",
        "a backup",
        "a backup for etcd",
        "a pod has ended",
        "members: one is changed over etcd's API",
        "a certificate was let in",
        "a bad certificate was shown",
        "the authority was changed",
        "a power loss was rehearsed",
        "break_streams",
        "the library served a read",
        "a master has started from its etcd",
        "the etcd has lost a call",
    ];
    for what in usual.into_iter().chain(services).chain(faults).chain(members).chain(ends).chain(planned) {
        assert!(summary.counts.get(what).is_some_and(|count| *count > 0), "{what} never happened");
    }
    let shared = [
        Rule::OneLeader,
        Rule::Linearizable,
        Rule::SameState,
        Rule::WatchOrdered,
        Rule::FeedWhole,
        Rule::OneWriter,
        Rule::ActsAlone,
    ];
    let added = [
        Invariant::CertificateChecked,
        Invariant::CertificateTaken,
        Invariant::NothingLost,
        Invariant::HangPassed,
        Invariant::DirectoryHealed,
        Invariant::PromisesRebuilt,
        Invariant::ValuesPurged,
    ]
    .map(Invariant::name);
    for rule in shared.into_iter().chain(Rule::OF_THE_STACK).map(Rule::name).chain(added) {
        assert!(summary.looked[rule] > 0, "{rule} was never looked at");
    }
}

/// All masters lose power after one of two voters has applied its own replacement, and before the other has stored that commit.
#[test]
fn a_replaced_directory_is_kept_until_the_change_is_confirmed() {
    assert_clean_in(
        include_str!("plans/stack-replaced-unconfirmed.json"),
        "members: a replaced directory is still needed",
    );
}

/// Runs a saved plan with further seeds until it reaches the situation of its bug. Every run must be clean.
#[track_caller]
fn assert_clean_in(json: &str, situation: &str) {
    let plan = RunPlan::read(json).expect("a saved plan is valid");

    let gets_there = |number| {
        let outcome = Level::Stack.execute(&plan.clone().with_seed(plan.seed() + number), true, None);
        assert_eq!((outcome.violation, outcome.excused), (None, None));
        outcome.counts.contains_key(situation)
    };
    assert!((0..50).any(gets_there), "change the plan until one of its seeds reaches `{situation}`");
}

/// Pieces have one item, syncs take up to 200 ms, and more writes come than the leader could sync one by one.
#[test]
fn a_slow_disk_catches_up_although_pieces_are_small() {
    assert_clean_in(
        include_str!("plans/stack-writes-pile-up.json"),
        "disk: a backlog shares a sync although pieces are smaller",
    );
}

/// A member is added over etcd's API. It runs on while the cluster is held at level 1, which has no names, and is released.
#[test]
fn a_member_announces_itself_again_after_a_downgrade() {
    assert_clean_in(
        include_str!("plans/stack-names-forgotten.json"),
        "members: a downgrade has deleted the name of an added member",
    );
}

/// An executor with local resources is removed, and never registers again.
#[test]
fn a_removed_executor_deletes_its_resources() {
    assert_clean_in(
        include_str!("plans/stack-removed-with-files.json"),
        "executor kept out while it has local resources",
    );
}

#[test]
fn a_run_whose_time_stands_still_is_a_storm_and_ends() {
    let limits = Limits { duration_min_ms: 4_000, duration_max_ms: 4_000, faults: false };
    let mut plan = generate(1, &limits);
    let harmless = Fault { at_ms: 1_000, for_ms: 100, kind: FaultKind::Loss { ppm: 0 } };
    plan.faults = vec![harmless.clone(); 500];
    let calm = Level::Stack.run(&plan, true, None);
    assert_eq!(calm.violation, None);
    plan.faults = vec![harmless; 50_000];
    let outcome = Level::Stack.run(&plan, true, None);
    let violation = outcome.violation.expect("it is a storm");
    assert_eq!(violation.rule, Rule::Storm, "{violation:?}");
    assert!((1_000..1_100).contains(&(violation.time / 1_000_000)), "{violation:?}");
    assert!(outcome.events < calm.events + 3_000, "{} events, {} in a calm run", outcome.events, calm.events);
}

#[test]
fn the_command_refuses_to_ask_for_all_marks_and_lists_what_is_not_reached() {
    let sim = |arguments: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_quorate-sim-stack")).args(arguments).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };
    let few = ["--seeds", "0..2", "--duration", "2..3", "--jobs", "1"];
    let (code, out, error) = sim(&[&["run", "--all-marks"], &few[..]].concat());
    assert_eq!((code, out.as_str()), (Some(2), ""), "{error}");
    assert!(error.contains("--all-marks") && error.contains("core level"), "{error}");
    let (code, out, error) = sim(&[&["marks"], &few[..]].concat());
    assert!(code == Some(0) && out.contains("no seed reached:"), "{out}{error}");
    let (code, out, error) = sim(&[&["run", "--level", "core", "--all-marks"], &few[..]].concat());
    assert!(code == Some(1) && error.contains("were reached by no seed"), "{out}{error}");
}

#[test]
fn a_run_is_over_within_its_bound_or_gives_nothing() {
    let limits = Limits { duration_min_ms: 4_000, duration_max_ms: 4_000, faults: false };
    let mut plan = generate(3, &limits);
    let whole = Level::Stack.run(&plan, true, None);
    assert_eq!((whole.violation.clone(), whole.events > 500), (None, true), "{} events", whole.events);
    let within = Level::Stack.run_within(&plan, whole.events).expect("it needs no more events than it has");
    assert_eq!((within.hash, within.events, within.violation), (whole.hash, whole.events, None));
    assert!(Level::Stack.run_within(&plan, whole.events - 1).is_none());
    assert!(Level::Stack.run_within(&plan, 0).is_none());
    // These faults are spread too thinly to count as a storm, but exceed the bound.
    let harmless = |at_ms| Fault { at_ms, for_ms: 100, kind: FaultKind::Loss { ppm: 0 } };
    plan.faults = (0..80_000).map(|number| harmless(500 + number / 100)).collect();
    assert!(Level::Stack.run_within(&plan, 2 * whole.events + 10_000).is_none());
}

#[test]
fn without_faults_no_leader_falls_and_no_answer_is_lost() {
    for seed in 0..15 {
        let mut plan = generate(seed, &job(0..15, false).limits);
        // If a leader accepts only one proposal at a time, some clients wait beyond their timeout.
        plan.masters.flow.clear();
        for client in &mut plan.clients {
            client.timeout_ms = 6_000;
            client.give_up_ms = 8_000;
        }
        let outcome = Level::Stack.run(&plan, true, None);
        assert_eq!((outcome.violation, outcome.excused), (None, None), "seed {seed}");
        assert_eq!(outcome.counts.get("unknown"), None, "seed {seed}: {:?}", outcome.counts);
        assert_eq!(outcome.counts.get("leader elected"), Some(&1), "seed {seed}: {:?}", outcome.counts);
    }
}

#[test]
fn a_seed_is_the_same_twice_on_any_number_of_threads_and_on_its_tapes() {
    let twice = run(&Job { twice: true, ..job(0..8, true) }, |_| ());
    assert!(twice.diverged.is_empty(), "{:x?}", twice.diverged);

    let taped = run(&Job { threads: 1, check_tapes: true, ..job(0..8, true) }, |_| ());
    assert!(taped.clean(), "{:#?}", (taped.tapes_differ, taped.failures));
    assert_eq!((twice.hash, twice.events, twice.counts), (taped.hash, taped.events, taped.counts));

    // Each seed has at least one master with a tape, and each second some heartbeats and writes.
    let (tapes, inputs) = taped.tapes;
    assert!(tapes >= 8 && inputs >= 8 * 1_000, "only {tapes} tapes with {inputs} inputs");
}

#[test]
fn machines_outside_the_core_stay_broken_and_an_unavoidable_stall_is_excused() {
    let limits = Limits { duration_min_ms: 4_000, duration_max_ms: 4_000, faults: true };
    let of_three = |plan: &Plan| plan.masters.clocks.len() == 3 && plan.executors.clocks.len() > 1;
    let mut plan = (0..).map(|seed| generate(seed, &limits)).find(of_three).unwrap();
    let down = |master, at_ms| Fault { at_ms, for_ms: 60_000, kind: FaultKind::Crash { master } };
    let paused = Fault { at_ms: 3_000, for_ms: 60_000, kind: FaultKind::MachineFreeze { executor: 1 } };
    plan.left_out = vec![];
    // Two of three masters are healthy, and the frozen executor is not in the core, so nothing waits for it.
    plan.faults = vec![down(2, 3_000), paused];
    plan.core = Some(CorePlan { masters: vec![0, 1], executors: vec![0] });
    let outcome = Level::Stack.run(&plan, true, None);
    assert_eq!((outcome.violation, outcome.excused), (None, None));
    for what in ["a master stays broken for ever", "an executor stays broken for ever"] {
        assert_eq!(outcome.counts.get(what), Some(&1), "{:?}", outcome.counts);
    }
    assert!(outcome.machines[2].contains("node 3 run 1 down"), "{:?}", outcome.machines);
    assert!(outcome.machines[4].contains("frozen"), "{:?}", outcome.machines);
    // One of three masters is healed, and the others stay down.
    plan.settle_ms = 5_000;
    plan.faults = vec![down(1, 3_000), down(2, 3_000)];
    plan.core = Some(CorePlan { masters: vec![0], executors: vec![0] });
    let outcome = Level::Stack.run(&plan, true, None);
    assert_eq!(outcome.violation, None);
    assert!(outcome.excused.unwrap().contains("2 are needed"));
}

mod planted {
    use super::*;
    use quorate_sim::bugs::planted::{Bug, plant};
    use quorate_sim::{
        repro::{self, LOG, PLAN, TIMELINE},
        shrink::{Options, operations},
    };
    use std::{fs, time::Duration};

    #[test]
    #[cfg_attr(not(feature = "planted-bugs"), ignore = "needs planted bugs: cargo xtask bugs")]
    fn bugs_of_membership_changes_are_noticed() {
        for (bug, rule) in [
            ("raft-change-unconfirmed", Rule::ChangeKnown),
            ("raft-joint-not-left", Rule::Liveness),
            ("identity-member-not-known", Rule::Liveness),
        ] {
            plant(Some(Bug::named(bug).unwrap()));
            let limits = Limits { duration_min_ms: 10_000, duration_max_ms: 15_000, faults: true };
            let mut rules = (0..40).filter_map(|seed| {
                Some(Level::Stack.execute(&Level::Stack.plan_of(seed, &limits), true, None).violation?.rule)
            });
            assert!(rules.any(|broken| broken.name() == rule.name()), "{bug}");
        }
        plant(None);
    }

    #[test]
    #[cfg_attr(not(feature = "planted-bugs"), ignore = "needs planted bugs: cargo xtask bugs")]
    fn a_failing_plan_is_made_small_and_leaves_its_plan_and_its_log() {
        plant(Some(Bug::named("net-done-before-write").unwrap()));
        let limits = Limits { duration_min_ms: 3_000, duration_max_ms: 5_000, faults: true };
        let mut plans = (0..200).map(|seed| generate(seed, &limits));
        let plan = plans.find(|plan| Level::Stack.run(plan, true, None).violation.is_some()).unwrap();
        let root = std::env::temp_dir().join(format!("quorate-stack-{}", std::process::id()));
        let options =
            Options { level: Level::Stack, budget: Duration::from_secs(20), threads: 1, progress: &|_| () };
        let made = repro::make(&plan, options, &root).unwrap().unwrap();
        let before = (plan.faults.len(), operations(&plan));
        assert!((made.shrunk.faults, made.shrunk.operations) < before, "{made}");
        let name = made.directory.file_name().unwrap().to_string_lossy().into_owned();
        assert_eq!(name, format!("{}-on-stack", made.violation.rule.signature()));
        assert!(
            made.command.starts_with("cargo planted sim-stack replay ")
                && made.command.contains("--bug net-")
        );
        let kept = Plan::read(&fs::read_to_string(made.directory.join(PLAN)).unwrap()).unwrap();
        let again = Level::Stack.run(&kept, true, None);
        assert_eq!((again.hash, again.violation), (made.hash, Some(made.violation.clone())));
        let log = fs::read_to_string(made.directory.join(LOG)).unwrap();
        assert!(log.starts_with(&format!("# {}\n", made.violation.rule.name())), "{log}");
        assert!(log.contains(&format!("hash {:016x}", made.hash)));
        assert!(log.lines().count() as u64 > again.events, "{} events", again.events);
        assert!(!made.directory.join(TIMELINE).exists() && made.to_string().contains("core level only"));
        plant(None);
        fs::remove_dir_all(&root).unwrap();
    }
}
