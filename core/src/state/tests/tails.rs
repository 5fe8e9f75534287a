//! Jobs with options that only `quorate.v2` can say: no copy, record or request of `quorate.v1` may lose them.

use super::{
    declared::{DEADLINE_MS, service},
    users::caller,
    *,
};
use crate::{
    command::{AddedCommand, applied_definition},
    level::V2_LEVEL,
    limits::{NAME_BYTES, OPTION_ITEMS, PAGE_BYTES, PAGE_ITEMS, REQUEST_BYTES},
    query::Query,
    state::{Area, RestoreParams},
    trace::TraceEvent,
};
use proptest::prelude::*;
use prost::Message as _;
use quorate_proto::{
    etcd::permission::Type,
    v2::{self, Comparison, JobDefinition},
};

/// The definition of a service.
pub(super) fn defined(command: &str, tasks: u32) -> JobDefinition {
    JobDefinition::joined(service(command, tasks), None)
}

fn batch() -> JobDefinition {
    let mut definition = JobDefinition::default();
    definition.set_type(v2::JobType::Batch);
    definition
}

fn selector(label: &str, comparison: Comparison) -> v2::Selector {
    let mut selector = v2::Selector::default();
    selector.label = label.into();
    selector.set_comparison(comparison);
    selector.values.extend(matches!(comparison, Comparison::In | Comparison::NotIn).then(|| "x".to_owned()));
    selector
}

/// The same job, for executors without a zone.
fn zoneless(mut definition: JobDefinition) -> JobDefinition {
    definition.placement.get_or_insert_default().required.push(selector("zone", Comparison::Absent));
    definition
}

/// The same job, with as large a tail as there is.
fn with_a_large_tail(mut definition: JobDefinition) -> JobDefinition {
    let absent = vec![selector(&"l".repeat(NAME_BYTES), Comparison::Absent); OPTION_ITEMS];
    let placement = definition.placement.get_or_insert_default();
    placement.required.clone_from(&absent);
    placement.preferred = absent;
    definition
}

pub(super) fn apply_command(id: &str, definition: JobDefinition) -> FullCommand {
    let mut request = v2::ApplyJobRequest::default();
    request.request_id = Some(any_id());
    request.id = id.into();
    request.definition = Some(definition);
    AddedCommand::from_request(&request.into()).unwrap().unwrap().1.into()
}

fn plan_request(id: &str, definition: JobDefinition) -> v2::Request {
    let mut request = v2::PlanJobRequest::default();
    request.id = id.into();
    request.definition = Some(definition);
    request.into()
}

impl World {
    pub(super) fn at_level_10() -> Self {
        let mut world = Self::new();
        world.internal(Command::SetLevel { level: V2_LEVEL });
        world
    }

    pub(super) fn apply_definition(&mut self, id: &str, definition: JobDefinition) -> pb::JobEffect {
        match self.client_full(apply_command(id, definition)).released.reply.body {
            Some(Body::JobChange(change)) => change.effect(),
            other => panic!("{other:?}"),
        }
    }

    /// Asks for a downgrade to level 9.
    pub(super) fn hold_at_9(&mut self) -> Applied {
        self.client(Command::HoldLevel { most: V2_LEVEL - 1 })
    }

    fn names_level(&mut self, executor: ExecutorId, incarnation: u64, level: u32) {
        self.apply_full(None, AddedCommand::know_executor(executor, Incarnation(incarnation), level).into());
    }

    /// An executor without a zone that reads tails.
    fn reading_tails(&mut self, slots: u32) -> ExecutorId {
        let executor = self.offering(slots);
        self.names_level(executor, 7, V2_LEVEL);
        executor
    }

    /// A job as a client of `quorate.v2` reads it.
    fn definition_of(&self, id: &str) -> JobDefinition {
        let request = pb::GetJobRequest { id: id.into(), ..Default::default() };
        let reply = self.state.query(&pb::ClientRequest { body: Some(request.into()) });
        let tail = self.state.tail_of(&reply);

        let Some(Body::Job(status)) = reply.body else { panic!("{reply:?}") };
        v2::Job::new(status, &tail).definition.unwrap()
    }

    fn required_by(&self, id: &str) -> Vec<String> {
        self.definition_of(id)
            .placement
            .unwrap_or_default()
            .required
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    pub(super) fn planned(&self, id: &str, definition: JobDefinition) -> v2::PlanJobReply {
        let (reply, tail) = self.state.query_added(&plan_request(id, definition));
        let Some(Body::PlanJob(plan)) = reply.body else { panic!("{reply:?}") };
        v2::PlanJobReply::new(plan, &tail)
    }

    /// The answer to the heartbeat of an executor that has started nothing, and its tail.
    fn told(&self, executor: ExecutorId, reads_tails: bool) -> (Vec<pb::DesiredAttempt>, v2::ReplyTail) {
        let desired = self.state.desired_noting(executor, &[], reads_tails, &mut None);
        let answer = pb::HeartbeatReply { desired: desired.clone(), ..Default::default() };
        (desired, self.state.tail_of(&pb::ClientReply { index: 0, body: Some(Body::Heartbeat(answer)) }))
    }

    fn record_bytes(&self, key: &str) -> Vec<u8> {
        self.state.store(Space::System).get(key.as_bytes()).unwrap().record().to_vec()
    }
}

#[test]
fn a_job_waits_for_an_executor_that_lacks_the_label_and_has_named_level_10() {
    let mut world = World::at_level_10();
    let zoned = world.executor_at("a:1", "a");
    world.names_level(zoned, 7, V2_LEVEL);
    let bare = world.offering(1);

    let warnings = world.planned("web", zoneless(defined("one", 1))).warnings;
    assert!(warnings[0].contains("before version 0.4.0"), "{warnings:?}");
    world.apply_definition("web", zoneless(defined("one", 1)));
    let reasons = world.reasons("web");
    assert!(reasons.contains("not !zone") && reasons.contains("too old a program"), "{reasons}");

    for (incarnation, level) in [(8, V2_LEVEL), (7, V2_LEVEL - 1)] {
        world.names_level(bare, incarnation, level);
        assert_eq!(world.executors_of("web"), [0], "incarnation {incarnation} at level {level}");
    }
    world.names_level(bare, 7, V2_LEVEL);
    assert_eq!(world.executors_of("web"), [bare.0]);

    world.expire(bare);
    world.names_level(bare, 7, V2_LEVEL);
    assert_eq!(world.state.executor_level(bare), None);
    let warnings = world.planned("web", zoneless(defined("one", 1))).warnings;
    assert_eq!(warnings, ["placement.required[0] is \"!zone\": no executor lacks the label zone"]);
}

#[test]
fn a_system_job_gets_its_task_when_an_executor_names_its_level() {
    let mut world = World::at_level_10();
    let mut logs = zoneless(defined("ship", 1));
    logs.set_type(v2::JobType::System);
    logs.tasks = None;
    world.apply_definition("logs", logs);

    let executor = world.offering(1);
    assert_eq!(world.executors_of("logs"), []);
    world.names_level(executor, 7, V2_LEVEL);
    assert_eq!(world.executors_of("logs"), [executor.0]);
}

#[test]
fn an_attempt_gets_the_tail_of_its_own_version_or_no_specification() {
    let mut world = World::at_level_10();
    let executor = world.reading_tails(1);
    world.apply_definition("web", zoneless(defined("one", 1)));
    assert_eq!(world.apply_definition("web", defined("one", 1)), pb::JobEffect::Rolling);

    let (desired, tail) = world.told(executor, true);
    assert!(desired[0].specification.is_some());
    let first = world.state.job_tail(&id("web"), 1).expect("the replaced version has kept its tail");
    assert_eq!(tail.of_attempt(desired[0].attempt.as_ref().unwrap()), Some(first));
    assert_eq!(world.told(executor, false).0[0].specification, None);

    world.stopped("web", 0);
    assert!(world.told(executor, true).1.is_empty());
    assert!(world.told(executor, false).0[0].specification.is_some());
}

#[test]
fn both_ways_back_bring_the_tail_back() {
    for is_asked in [true, false] {
        let mut world = World::at_level_10();
        world.reading_tails(1);
        world.apply_definition("web", zoneless(defined("one", 1)));
        world.online("web", 0);
        world.apply_definition("web", defined("two", 1));
        assert_eq!(world.required_by("web"), [""; 0]);

        if is_asked {
            assert_eq!(world.control("web", pb::JobAction::RollBack), None);
        } else {
            world.later(DEADLINE_MS);
        }
        assert_eq!(world.required_by("web"), ["!zone"], "asked: {is_asked}");
    }
}

#[test]
fn steps_runs_and_repetitions_inherit_the_tail() {
    let mut world = World::at_level_10();
    world.reading_tails(4);

    let mut step = v2::Step::default();
    step.name = "a".into();
    step.argv = vec!["work".into()];
    let mut schedule = v2::Schedule::default();
    schedule.cron = "@daily".into();
    let mut nightly = zoneless(batch());
    nightly.steps.push(step);
    nightly.schedule = Some(schedule);
    world.apply_definition("nightly", nightly);
    assert_eq!(world.control("nightly", pb::JobAction::Run), None);

    let mut once = zoneless(batch());
    once.argv = vec!["work".into()];
    world.apply_definition("once", once);
    world.exits("once", 0, 0);
    assert_eq!(world.control("once", pb::JobAction::Run), None);

    let jobs = Vec::from_iter(world.state.jobs().map(|(id, _)| id.to_string()));
    assert_eq!(jobs.len(), 5, "{jobs:?}");
    for job in jobs {
        assert_eq!(world.required_by(&job), ["!zone"], "{job}");
    }
}

#[test]
fn a_job_worker_inherits_the_tail_before_its_own_selectors() {
    let mut world = World::with_job_master();
    world.internal(Command::SetLevel { level: V2_LEVEL });
    world.names_level(ExecutorId(1), 7, V2_LEVEL);

    let mut engine = v2::Engine::default();
    engine.r#type = "own".into();
    let mut planner = zoneless(batch());
    planner.engine = Some(engine);
    world.apply_definition("planner", planner);

    let required = Vec::from_iter(selector("disk", Comparison::In).to_released());
    let worker = pb::NewWorker { name: "a".into(), required, ..Default::default() };
    assert_eq!(
        world.requested(world.call_of("planner", pb::engine_change::Change::StartWorker(worker))),
        None
    );
    assert_eq!(world.required_by("planner.a"), ["!zone", "disk = x"]);
}

#[test]
fn a_restored_cluster_has_the_tails_of_all_versions_and_no_level_of_an_executor() {
    let mut world = World::at_level_10();
    let executor = world.reading_tails(1);
    for command in ["one", "two"] {
        world.apply_definition("web", zoneless(defined(command, 1)));
    }
    let loaded = State::decode(world.state.encode()).unwrap();
    assert_eq!(loaded.executor_level(executor), Some(V2_LEVEL));

    let restored = loaded.inherited(&RestoreParams::default()).unwrap();
    restored.check().unwrap();
    assert_eq!(restored.executor_level(executor), None);
    assert!([1, 2].iter().all(|version| restored.job_tail(&id("web"), *version).is_some()));
}

#[test]
fn the_older_api_neither_applies_nor_plans_what_would_drop_a_tail() {
    let mut world = World::at_level_10();
    world.apply_definition("web", zoneless(defined("one", 1)));

    let specification = Some(service("one", 1));
    let plan =
        pb::PlanJobRequest { id: "web".into(), specification: specification.clone(), with: Vec::new() };
    let planned = world.state.query(&pb::ClientRequest { body: Some(plan.into()) }).body;
    assert!(matches!(planned, Some(Body::Refusal(it)) if it.message.contains("cannot express")));

    let apply =
        pb::ApplyJobRequest { request_id: Some(any_id()), id: "web".into(), specification, only_new: false };
    assert_eq!(world.requested(apply.clone()), Some(RefusalCode::Precondition));
    let create = pb::ApplyJobRequest { only_new: true, ..apply.clone() };
    assert_eq!(world.requested(create), Some(RefusalCode::AlreadyExists));
    for action in [pb::JobAction::Pause, pb::JobAction::Resume, pb::JobAction::Restart] {
        assert_eq!(world.control("web", action), None);
    }
    assert_eq!(world.required_by("web"), ["!zone"]);

    let plan = world.planned("web", defined("one", 1));
    assert_eq!([plan.current, plan.wanted].map(|it| it.unwrap().placement.is_some()), [true, false]);
    world.apply_definition("web", defined("one", 1));
    assert_eq!(world.requested(apply), None);
}

#[test]
fn a_downgrade_waits_for_the_last_tail_and_leaves_nothing_of_level_10() {
    let mut world = World::at_level_10();
    let executor = world.reading_tails(1);
    for definition in [zoneless(defined("one", 1)), defined("two", 1)] {
        world.apply_definition("web", definition);
        assert!(why(&world.hold_at_9()).starts_with("job web has a selector `!label`"));
    }

    world.cancel("web", 1);
    world.stopped("web", 0);
    assert_eq!(code(&world.client(Command::DeleteJob { id: id("web") })), None);
    assert_eq!(code(&world.hold_at_9()), None);

    // The leader has proposed these before it applied the bound.
    let late = world.client_full(apply_command("web", zoneless(defined("one", 1)))).released;
    assert!(why(&late).contains("this needs 10"), "{late:?}");
    let idle = world.client_full(apply_command("web", defined("one", 0))).released;
    assert!(why(&idle).contains("this needs 10"), "{idle:?}");
    let plain = world.client_full(apply_command("api", defined("one", 1))).released;
    assert_eq!(code(&plain), None, "level 9 can say this job");

    let newcomer = world.reading_tails(1);
    assert_eq!(world.state.executor_level(newcomer), None);
    let (planned, _) = world.state.query_added(&plan_request("web", zoneless(defined("one", 1))));
    assert!(matches!(planned.body, Some(Body::Refusal(it)) if it.message.contains("this needs 10")));

    world.internal(Command::SetLevel { level: V2_LEVEL - 1 });
    assert_eq!((world.state.feature_level(), world.state.executor_level(executor)), (V2_LEVEL - 1, None));
    for record in world.state.store(Space::System).iter() {
        let id = crate::state::RecordId::parse(record.key()).unwrap();
        assert!(id.predates_level_10(), "{}", record.key().escape_ascii());
    }
}

#[test]
fn a_definition_needs_the_rights_of_a_specification_and_gets_its_audit_line() {
    let mut world = World::with_users();
    world.internal(Command::SetLevel { level: V2_LEVEL });
    let mut secret = v2::Secret::default();
    secret.variable = "PASSWORD".into();
    secret.key = "db/password".into();
    let mut web = zoneless(defined("one", 1));
    web.secrets.push(secret);

    let denied = Some(RefusalCode::Denied);
    for (mode, right, refusal, may_plan) in [
        (Type::Write, Area::Jobs.key("web"), denied, false),
        (Type::Read, "db/".into(), None, false),
        (Type::Readwrite, Area::Jobs.key("web"), None, true),
    ] {
        world.permit("ann", mode, right);
        let plan = plan_request("web", web.clone());
        assert_eq!(
            world.state.may_query(&caller("ann"), Query::from_v2(plan.body.as_ref())).is_ok(),
            may_plan
        );

        let command = apply_command("web", web.clone()).asked_by(caller("ann").into());
        let applied = world.client_full(command).released;
        assert_eq!(code(&applied), refusal);
        let Some(TraceEvent::Audit { action, .. }) = applied.trace.last() else { panic!("{applied:?}") };
        assert_eq!(action, "apply job web");
    }
}

#[test]
fn a_heartbeat_of_either_package_needs_the_same_right() {
    let mut world = World::with_users();
    world.permit("ann", Type::Write, Area::Agents.key(""));
    world.permit("ann", Type::Write, Area::Workers.key("w"));

    let mut executor = v2::HeartbeatRequest::default();
    executor.released = Some(pb::HeartbeatRequest { executor: 1, ..Default::default() });
    let mut worker = v2::WorkerHeartbeatRequest::default();
    worker.released = Some(pb::WorkerHeartbeatRequest { name: "w".into(), ..Default::default() });

    for request in [v2::Request::from(executor), worker.into()] {
        let released = request.to_released().unwrap().unwrap().body.unwrap();
        for (user, may) in [("ann", true), ("bob", false)] {
            let verdict = world.state.may_query(&caller(user), Query::from_v2(request.body.as_ref()));
            assert_eq!(verdict.is_ok(), may, "{user}: {request:?}");
            assert_eq!(verdict, world.state.may_ask(&caller(user), &released));
        }
    }
}

#[test]
fn a_wrong_selector_is_refused_by_its_place_in_the_whole_list() {
    let mut unknown = selector("zone", Comparison::In);
    unknown.comparison = 99;
    let mut valued = selector("zone", Comparison::Absent);
    valued.values.push("a".into());

    for wrong in [unknown, valued, selector("a=b", Comparison::Absent), v2::Selector::default()] {
        let mut web = zoneless(defined("one", 1));
        web.placement.as_mut().unwrap().required.push(wrong);

        let refusal = applied_definition("web", Some(web)).unwrap_err();
        assert!(refusal.message.starts_with("placement.required[1] "), "{refusal:?}");
    }
}

#[test]
fn tails_count_towards_a_page_of_jobs() {
    let mut world = World::at_level_10();
    for number in 0..45 {
        world.apply_definition(&format!("web-{number}"), with_a_large_tail(defined("one", 0)));
    }

    let request = pb::ListJobsRequest { limit: PAGE_ITEMS as u32, ..Default::default() };
    let reply = world.state.query(&pb::ClientRequest { body: Some(request.into()) });
    let tail = world.state.tail_of(&reply);
    assert!(reply.encoded_len() + tail.encoded_len() <= PAGE_BYTES);

    let Some(Body::ListJobs(page)) = reply.body else { panic!("{reply:?}") };
    assert_eq!((page.more, tail.jobs.len()), (true, page.jobs.len()));
}

#[test]
fn tails_count_towards_the_answer_to_a_heartbeat() {
    let mut world = World::at_level_10();
    let executor = world.reading_tails(40);
    world.apply_definition("web", with_a_large_tail(defined("one", 40)));

    let (desired, tail) = world.told(executor, true);
    let each = world.state.job_tail(&id("web"), 1).unwrap().encoded_len();
    assert_eq!((desired.len(), tail.attempts.len()), (40, REQUEST_BYTES.div_ceil(each)));
}

#[test]
fn tails_count_towards_the_size_of_a_family() {
    let mut schedule = v2::Schedule::default();
    schedule.cron = "@daily".into();
    schedule.history = 1_000;
    let mut step = v2::Step::default();
    step.name = "a".into();
    step.argv = vec!["work".into()];
    let mut nightly = batch();
    nightly.schedule = Some(schedule);
    nightly.steps.push(step);

    applied_definition("nightly", Some(nightly.clone())).unwrap();
    let refusal = applied_definition("nightly", Some(with_a_large_tail(nightly))).unwrap_err();
    assert!(refusal.message.contains("runs and steps"), "{refusal:?}");
}

fn any_selectors() -> impl Strategy<Value = Vec<v2::Selector>> {
    let kinds = vec![Comparison::In, Comparison::NotIn, Comparison::Exists, Comparison::Absent];
    let one = ("[a-z]{1,4}", prop::sample::select(kinds)).prop_map(|(label, kind)| selector(&label, kind));
    prop::collection::vec(one, 0..3)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn a_released_program_reads_each_record_as_if_it_had_no_tail(
        required in any_selectors(),
        preferred in any_selectors(),
        tasks in 1..3_u32,
    ) {
        let mut first = defined("one", tasks);
        let placement = first.placement.get_or_insert_default();
        placement.required = required;
        placement.preferred = preferred;
        let mut second = first.clone();
        second.argv = vec!["two".into()];

        // The twin gets what version 0.3.0 would be sent, if tails were dropped.
        let mut world = World::at_level_10();
        let mut twin = World::extending();
        for definition in [&first, &second] {
            world.apply_definition("web", definition.clone());
            twin.declare("web", definition.clone().split().unwrap().0);
        }

        let has_tail = first.clone().split().unwrap().1.is_some();
        let job = world.record_bytes("jobs/web");
        prop_assert_eq!(pb::Job::decode(&job[..]).unwrap(), twin.job("web"));
        prop_assert_eq!(job == twin.job("web").encode_to_vec(), !has_tail);

        let key = crate::state::RecordId::JobVersion((id("web"), 1)).bytes();
        let [version, released] = [&world, &twin].map(|it| it.record_bytes(str::from_utf8(&key).unwrap()));
        prop_assert_eq!(&pb::JobVersion::decode(&version[..]).unwrap().encode_to_vec(), &released);
        prop_assert_eq!(version == released, !has_tail);

        world.state = State::decode(world.state.encode()).unwrap();
        let read = world.definition_of("web");
        prop_assert_eq!(read.placement.clone().unwrap_or_default(), second.placement.unwrap());
        prop_assert_eq!(world.apply_definition("web", read), pb::JobEffect::Unspecified);
    }
}
