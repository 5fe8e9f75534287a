use super::*;
use crate::plan::{FaultKind, Limits};
use std::collections::BTreeSet;

#[test]
fn debug_output_is_condensed_and_other_text_is_kept() {
    for (text, expected) in [
        (
            r#"Some(ControlJob(ControlJobRequest { request_id: Some(RequestId { session: 1 }), id: "web", action: Restart, version: 0 }))"#,
            r#"ControlJob {id: "web", action: Restart}"#,
        ),
        (
            r#"TaskPlaced { attempt: AttemptId { task: TaskKey { job: JobId("web"), number: 0 }, epoch: 7 }, executor: 1 }"#,
            "TaskPlaced {attempt: web/0@7, executor: 1}",
        ),
        (r#"put b"k"=b"a, {b: 0} \" )""#, r#"put "k"="a, {b: 0} \" )""#),
        (r#"Get(GetReply { item: Some(KeyValue { key: b"cut of"#, r#"Get({item: {key: "cut of"#),
        ("node 1, in term 2) has (no) vote", "node 1, in term 2) has (no) vote"),
    ] {
        assert_eq!(condense(text), expected);
    }
}

#[test]
fn an_excerpt_fits_and_shows_its_focus_wherever_that_is() {
    for at in 0..300 {
        let text = format!("{}4711{}", "ä".repeat(at), "ö".repeat(300 - at));
        let shown = excerpt(&text, "4711", 80);
        assert!(shown.chars().count() <= 80 && shown.contains("4711"), "{at}: {shown}");
        assert!(excerpt(&text, &"ö".repeat(at), 80).chars().count() <= 80);
    }
}

#[test]
fn every_step_of_generated_plans_has_words_and_no_random_number() {
    let sentences = BTreeSet::from_iter(plan::SENTENCES.iter().map(|(kind, _)| *kind));
    assert!(FaultKind::NAMES.iter().all(|kind| sentences.contains(kind)));

    let limits = Limits { duration_min_ms: 3_000, duration_max_ms: 3_000, faults: true };
    for plan in (0..200).map(|seed| RunPlan::generate(seed / 2, &limits, seed % 2 == 1)) {
        for kind in plan.kinds() {
            assert!(
                sentences.contains(kind) || ["define", "plan_job", "rare", "deploy"].contains(&kind),
                "{kind}"
            );
        }
        for (_, text) in plan::steps(&plan).iter().filter(|(_, text)| !text.contains(" sends ")) {
            assert!(!text.contains('{') && !text.contains("luck"), "{text}");
        }
    }
}

#[test]
fn the_history_has_the_events_of_the_subject_and_counts_repetitions() {
    let mut history = History::default();
    let lines = [
        r#"client 0  ask       -> 1 submit "web""#,
        r#"client 0  ask       -> 2 submit "web""#,
        r#"node 1    asked     submit "web" by 0"#,
        r#"c2   asks       put b"k1"=b"x""#,
        "node 1    trace     TaskOnline web/0@7",
        "node 2    trace     TaskOnline web/0@7",
        "exec 0    up        web/1@7",
        "client 2  answered  @9 rows of segment 4001",
        "c2   answered   revision 2",
    ];
    (0..).zip(lines).for_each(|(time, line)| history.add(time, line));

    for (message, subject, times) in [
        ("on node 2, web/0@7 runs twice", "task web/0", &[1, 4][..]),
        ("job web has not ended", "\"web\"", &[1, 4, 6]),
        ("x is not in k1", "\"k1\"", &[3, 8]),
        ("segment 4001 is too large", "segment 4001", &[7]),
        ("node 2 votes twice", "node 2", &[5]),
    ] {
        let found = history.subject(message).unwrap();
        let events = history.about(Some(&found), 10);
        assert_eq!(found.to_string(), subject);
        assert_eq!(Vec::from_iter(events.iter().map(|(time, _)| *time)), times, "{message}");
    }
    assert!(history.subject("nothing is named").is_none());
    assert_eq!(history.about(None, 10)[0].1, r#"client 0  (2 times so far) ask -> 2 submit "web""#);
}

#[test]
fn elections_and_polling_do_not_crowd_out_the_events_of_the_subject() {
    for noise in ["node 1    trace     LeaderElected { term: N }", r#"client 0  answered  "web" has N"#] {
        let mut history = History::default();
        history.add(0, r#"node 1    trace     JobSubmitted "web""#);
        (1..100).for_each(|time| history.add(time, &noise.replace('N', &time.to_string())));
        assert_eq!(history.about(history.subject("job web is late").as_ref(), 10)[0].0, 0);
    }
}

#[test]
fn a_stale_read_stays_after_the_write_that_it_missed() {
    let mut history = History::default();
    let read = [r#"c1   calls      get "k1""#, "c1   answered   v1"];
    let write = [r#"c2   calls      put "k1""#, "c2   answered   done"];
    (0..).zip([read, write, read].concat()).for_each(|(time, line)| history.add(time, line));

    let events = history.about(history.subject("k1 is stale").as_ref(), 10);
    assert_eq!(Vec::from_iter(events.iter().map(|(time, _)| *time)), [2, 3, 4, 5]);
    assert_eq!(events[3].1, "client 0  (2 times so far) answered v1");
}

#[test]
fn a_stall_is_explained_on_one_screen_and_a_clean_run_is_not() {
    let limits = Limits { duration_min_ms: 2_000, duration_max_ms: 2_000, faults: true };
    let mut plan = Level::Core.plan_of(34, &limits);
    assert_eq!(explain(Level::Core, &plan), None);

    // No cluster stops its services in a millisecond.
    plan.base.settle_ms = 1;
    let text = explain(Level::Core, &plan).unwrap();

    assert!(text.contains("Broken promise: EL") && text.contains("History of \""), "{text}");
    assert!(text.lines().count() <= 40 && text.lines().all(|it| it.chars().count() <= WIDTH), "{text}");
}
