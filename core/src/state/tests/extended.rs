//! Ports, published keys, restarts and time limits. The simulator tries them under faults; here are the cases with a name.

use super::{
    declared::{DEADLINE_MS, HEALTHY_FOR_MS, service},
    users::caller,
    *,
};
use crate::{
    command::applied_specification,
    level::{EXTENDED_LEVEL, SAFEGUARDS_LEVEL},
    limits::CHOSEN_PORTS,
    offer,
    query::Query,
    state::Area,
};
use quorate_proto::etcd::permission::Type;

fn port(name: &str, number: u32) -> pb::Port {
    pb::Port { name: name.into(), number }
}

pub(super) fn extended(mut job: pb::JobSpecification, extension: &pb::JobExtension) -> pb::JobSpecification {
    job.options.get_or_insert_default().set_extension(extension);
    job
}

fn listening(tasks: u32, number: u32) -> pb::JobSpecification {
    extended(
        service("serve", tasks),
        &pb::JobExtension { ports: vec![port("http", number)], ..Default::default() },
    )
}

fn numbered(tasks: u32, first_port: u32) -> pb::JobSpecification {
    let mut job = service("serve", tasks);
    job.options.get_or_insert_default().first_port = first_port;
    job
}

fn batch() -> pb::JobSpecification {
    let environment = vec![pb::Pair { name: "DAY".into(), value: "today".into() }];
    let argv = vec!["work".into()];
    pb::JobSpecification { r#type: JobType::Batch.into(), argv, environment, ..Default::default() }
}

impl World {
    pub(super) fn extending() -> Self {
        let mut world = Self::new();
        world.internal(Command::SetLevel { level: EXTENDED_LEVEL });
        world
    }

    pub(super) fn executor_at(&mut self, address: &str, zone: &str) -> ExecutorId {
        let mut labels = offer::labels(&[]);
        labels.push(pb::Pair { name: "zone".into(), value: zone.into() });
        let request = pb::RegisterExecutorRequest {
            address: address.into(),
            slots: 8,
            incarnation: 7,
            labels,
            ..Default::default()
        };

        match self.client(Command::RegisterExecutor { request, ttl_ms: 5_000, grace_ms: 2_000 }).reply.body {
            Some(Body::RegisterExecutor(reply)) => ExecutorId(reply.executor),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn control(&mut self, id: &str, action: pb::JobAction) -> Option<RefusalCode> {
        self.requested(pb::ControlJobRequest {
            request_id: Some(any_id()),
            id: id.into(),
            action: action.into(),
            version: 0,
        })
    }

    fn user_keys(&self) -> Vec<String> {
        self.state.store(Space::User).iter().map(|it| it.key().escape_ascii().to_string()).collect()
    }
}

#[test]
fn a_fixed_port_is_given_once_on_a_host_and_passes_to_who_waits() {
    let mut world = World::extending();
    world.executor_at("a:1", "");
    world.executor_at("a:2", "");
    world.declare("one", listening(1, 80));
    world.declare("two", listening(1, 80));
    assert_eq!(world.task_states("two"), [TaskState::Pending]);

    // Its backoff keeps the port for the first.
    world.exits("one", 0, 1);
    assert_eq!(world.task_states("two"), [TaskState::Pending]);

    world.cancel("one", 1_000);
    assert_eq!(world.task_states("two"), [TaskState::Assigned]);
}

#[test]
fn a_task_whose_own_port_is_taken_holds_up_no_other() {
    let mut world = World::new();
    world.internal(Command::SetLevel { level: SAFEGUARDS_LEVEL });
    let executor = world.executor_at("a:1", "");
    world.declare("old", numbered(1, 8_001));

    world.internal(Command::SetLevel { level: EXTENDED_LEVEL });
    world.declare("new", numbered(3, 8_000));
    assert_eq!(world.executors_of("new"), [executor.0, 0, executor.0]);
}

#[test]
fn an_executor_is_told_the_chosen_ports_and_no_extension() {
    let mut world = World::extending();
    let executor = world.executor_at("a:1", "");
    let mut job = service("serve", 2);
    job.options.get_or_insert_default().health = Some(Default::default());
    let ports = vec![port("http", 0), port("admin", 0)];
    world.declare(
        "web",
        extended(job, &pb::JobExtension { ports, health_port: "admin".into(), ..Default::default() }),
    );

    let mut all = std::collections::BTreeSet::new();
    for launched in world.state.desired(executor, &[]).into_iter().filter_map(|it| it.specification) {
        let value =
            |name| launched.environment.iter().find(|it| it.name == name).unwrap().value.parse().unwrap();
        let [main, http, admin]: [u32; 3] = ["PORT", "PORT_HTTP", "PORT_ADMIN"].map(value);

        assert_eq!((main, launched.options().health.as_ref().unwrap().port), (http, admin));
        assert_eq!(launched.options().files, []);
        all.extend([http, admin]);
    }
    assert!(all.len() == 4 && all.iter().all(|port| CHOSEN_PORTS.contains(port)), "{all:?}");
}

#[test]
fn a_key_is_published_while_its_task_serves_and_one_of_the_users_stays() {
    let mut world = World::extending();
    world.executor_at("a:1", "");
    world.declare("web", listening(2, 0));
    assert!(world.user_keys().is_empty());

    (0..2).for_each(|number| _ = world.online("web", number));
    assert_eq!(world.user_keys(), ["/_services/web/http/0", "/_services/web/http/1"]);

    world.client(put("/_services/web/http/1", "mine"));
    (0..2).for_each(|number| {
        _ = world.report("web", number, AttemptPhase::Stopping, AttemptEnd::Unspecified, 0);
    });
    assert_eq!(world.user_keys(), ["/_services/web/http/1"]);
}

#[test]
fn a_restart_replaces_one_task_at_a_time_and_evens_out_the_spread() {
    let mut world = World::extending();
    let east = world.executor_at("a:1", "east");
    let mut job = service("serve", 4);
    job.options.get_or_insert_default().placement.get_or_insert_default().spread = "zone".into();
    world.declare("web", job);
    (0..4).for_each(|number| _ = world.online("web", number));
    world.later(HEALTHY_FOR_MS);

    let west = world.executor_at("b:1", "west");
    assert_eq!(world.control("web", pb::JobAction::Restart), None);
    for number in 0..4 {
        assert_eq!(world.stops(east), [number]);
        world.stopped("web", number);
        world.online("web", number);
        world.later(HEALTHY_FOR_MS);
    }

    assert_eq!(world.executors_of("web"), [west.0, west.0, east.0, east.0]);
    assert_eq!((world.job("web").progress().version, &world.job("web").progress().rollout), (1, &None));
}

#[test]
fn a_second_restart_stops_no_task_while_the_last_of_the_first_is_missing() {
    let mut world = World::extending();
    let executor = world.executor_at("a:1", "");
    world.declare("web", service("one", 2));
    (0..2).for_each(|number| _ = world.online("web", number));

    world.control("web", pb::JobAction::Restart);
    world.stopped("web", 0);
    world.online("web", 0);
    world.later(HEALTHY_FOR_MS);
    world.stopped("web", 1);

    world.control("web", pb::JobAction::Restart);
    assert_eq!(world.stops(executor), [1]);
}

#[test]
fn a_task_that_hangs_each_time_fails_its_job_however_long_its_limit_is() {
    let mut world = World::extending();
    world.executor_at("a:1", "");
    world.declare(
        "import",
        extended(batch(), &pb::JobExtension { task_time_limit_ms: 3_600_000, ..Default::default() }),
    );

    for _ in 0..3 {
        world.later(60_000);
        world.online("import", 0);
        world.later(3_600_000);
        world.stopped("import", 0);
    }
    assert_eq!(world.job("import").message, "task 0 failed: it has reached its time limit");
}

#[test]
fn a_restart_during_a_change_gives_that_its_time_again() {
    let mut world = World::extending();
    let executor = world.executor_at("a:1", "");
    world.declare("web", service("one", 2));
    (0..2).for_each(|number| _ = world.online("web", number));
    let replace = |world: &mut World| {
        let number = world.stops(executor)[0];
        world.stopped("web", number);
        world.online("web", number);
        world.later(HEALTHY_FOR_MS);
    };

    world.declare("web", service("two", 2));
    replace(&mut world);
    world.later(DEADLINE_MS - 1);
    assert_eq!(world.control("web", pb::JobAction::Restart), None);

    (0..2).for_each(|_| replace(&mut world));
    assert_eq!((world.job("web").progress().version, &world.job("web").progress().rollout), (2, &None));
}

#[test]
fn a_restart_for_a_bad_secret_stops_no_second_task() {
    let mut world = World::extending();
    let executor = world.executor_at("a:1", "");
    let mut job = service("serve", 2);
    job.options.get_or_insert_default().secrets =
        vec![pb::Secret { variable: "A".into(), key: "secret".into(), ..Default::default() }];
    world.declare(
        "web",
        extended(job, &pb::JobExtension { restart_on: vec!["secret".into()], ..Default::default() }),
    );
    (0..2).for_each(|number| _ = world.online("web", number));

    world.client(put("other", "value"));
    world.later(HEALTHY_FOR_MS);
    assert_eq!(world.stops(executor), []);

    world.client(put("secret", "wrong"));
    world.later(1);
    assert_eq!(world.stops(executor), [0]);

    world.stopped("web", 0);
    world.exits("web", 0, 1);
    world.later(60_000);
    assert_eq!(world.stops(executor), []);
}

#[test]
fn a_run_that_hangs_fails_and_its_schedule_says_so_until_one_finishes() {
    let mut world = World::extending();
    world.executor_at("a:1", "");
    let mut job = batch();
    job.options.get_or_insert_default().schedule =
        Some(pb::Schedule { cron: "@daily".into(), ..Default::default() });
    world.declare("nightly", extended(job, &pb::JobExtension { time_limit_ms: 500, ..Default::default() }));
    let run = |world: &mut World| {
        assert_eq!(world.control("nightly", pb::JobAction::Run), None);
        format!("nightly.run-{:x}", world.index)
    };

    let hung = run(&mut world);
    let attempt = world.task(&hung, 0);
    world.later(499);
    assert_eq!(world.state.failing_schedules(), 0);
    world.later(1);
    assert_eq!((world.job_state(&hung), world.state.failing_schedules()), (JobState::Failed, 1));
    assert!(world.job("nightly").missed_run().unwrap().contains("time limit of 500ms"));

    world.expire(ExecutorId(attempt.executor));
    world.executor_at("a:1", "");
    let next = run(&mut world);
    world.exits(&next, 0, 0);
    assert_eq!(world.state.failing_schedules(), 0);
}

#[test]
fn a_batch_job_runs_again_with_parameters_that_it_has() {
    let mut world = World::extending();
    world.executor_at("a:1", "");
    world.declare("import", batch());
    let run = |name: &str| pb::RunJobRequest {
        request_id: Some(any_id()),
        id: "import".into(),
        parameters: vec![pb::Pair { name: name.into(), value: "monday".into() }],
    };
    assert_eq!(world.requested(run("DAY")), Some(RefusalCode::Precondition));

    world.exits("import", 0, 0);
    assert_eq!(world.requested(run("DYA")), Some(RefusalCode::Invalid));
    assert_eq!(world.requested(run("DAY")), None);

    let days = ["import".to_owned(), format!("import.run-{:x}", world.index)];
    assert_eq!(
        days.map(|id| world.job(&id).specification().environment[0].value.clone()),
        ["today", "monday"]
    );
}

#[test]
fn an_extension_needs_its_level_and_a_program_that_knows_all_of_it() {
    let apply = pb::ApplyJobRequest {
        request_id: Some(any_id()),
        id: "web".into(),
        specification: Some(listening(1, 0)),
        only_new: false,
    };
    assert!(World::declaring().requested(apply.clone()).is_some());

    let mut world = World::extending();
    assert_eq!(world.requested(apply), None);
    assert_eq!(
        code(&world.client(Command::HoldLevel { most: SAFEGUARDS_LEVEL })),
        Some(RefusalCode::Precondition)
    );

    let mut newer = listening(1, 0);
    let file = &mut newer.options.get_or_insert_default().files[0];
    file.content = [&file.content[..], b"\x78\x01"].concat().into();
    assert!(applied_specification("web", Some(&newer)).unwrap_err().message.contains("does not know"));
}

#[test]
fn a_user_publishes_only_keys_of_its_own_and_lists_only_its_own_endpoints() {
    let mut world = World::extending();
    world.executor_at("a:1", "");
    ["api", "web", "zoo"].into_iter().for_each(|id| world.declare(id, listening(2, 0)));
    let mut world = world.add_users();
    world.permit("ann", Type::Readwrite, Area::Jobs.key("web"));

    let mut list = pb::ListEndpointsRequest { limit: 1, ..Default::default() };
    for next in ["web/0", ""] {
        let request = pb::ClientRequest { body: Some(list.clone().into()) };
        let reply = world
            .state
            .query_as(&caller("ann"), Query::from_v1(request.body.as_ref()), ClusterTime(0))
            .reply
            .body;
        let Some(Body::ListEndpoints(page)) = reply else { panic!("{reply:?}") };
        assert_eq!((page.endpoints[0].job.as_str(), page.next.as_str()), ("web", next));
        list.after = page.next;
    }

    let publish = vec![pb::PublishRule { key: "proxy/web/{task}".into(), ..Default::default() }];
    let specification =
        Some(extended(service("serve", 1), &pb::JobExtension { publish, ..Default::default() }));
    let apply = pb::ApplyJobRequest { id: "web".into(), specification, ..Default::default() };
    assert!(!world.may("ann", apply.clone()));
    world.permit("ann", Type::Write, "proxy/web/");
    assert!(world.may("ann", apply));
}
