//! A job reads back as it was written, and applying what was read changes nothing: as a definition, and as a file.

use super::*;
use pb::{change_registry_request::Change, client_reply::Body as Reply};
use proptest::{collection::vec, option, prelude::*, sample::select};
use quorate_core::{
    calendar::Calendar,
    command::{LogCommand, LogProposal, RequestId},
    contract::LeaseTimes,
    level::SHIPPED_LEVEL,
    state::{ApplyContext, State},
    types::ClusterTime,
};
use quorate_proto::message;
use quorate_proto::{v1 as pb, v2};

const ID: &str = "web";

/// The answer to an entry, if it has one.
type Outcome = Result<Option<Reply>, pb::Refusal>;

/// The definition in a file, with every default written out.
fn read(text: &str) -> JobDefinition {
    let (specification, tail) = kept(text).unwrap();
    JobDefinition::joined(specification, tail.as_ref())
}

/// A state with all that the generated jobs name, and the session of a client.
struct Cluster {
    state: State,
    last_request: pb::RequestId,
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self { state: State::default(), last_request: pb::RequestId::default() };
        cluster.commit(None, LogCommand::SetLevel { level: SHIPPED_LEVEL }).unwrap();

        let Some(Reply::OpenSession(opened)) =
            cluster.change(pb::OpenSessionRequest::default().into()).unwrap()
        else {
            panic!("there is no session");
        };
        cluster.last_request.session = opened.session;

        let project = pb::Project { name: "shop".into(), ..Default::default() };
        let kind = pb::RegisteredType { name: "count".into(), argv: vec!["counter".into()] };
        for change in [Change::SetProject(project), Change::SetType(kind)] {
            let request_id = cluster.next_request();
            cluster.change(pb::ChangeRegistryRequest { request_id, change: Some(change) }.into()).unwrap();
        }

        cluster.apply("first", read("id = 'first'\ncommand = 'true'")).unwrap();
        cluster
    }

    fn next_request(&mut self) -> Option<pb::RequestId> {
        self.last_request.sequence += 1;
        self.last_request.lowest_open = self.last_request.sequence;
        Some(self.last_request)
    }

    fn commit(&mut self, request: Option<RequestId>, command: LogCommand) -> Outcome {
        let context = ApplyContext { index: self.state.index().next() };
        let mut proposal = LogProposal::new(ClusterTime(0), 0, command);
        proposal.request = request;

        match self.state.apply_proposal(&context, proposal).reply.body {
            Some(Reply::Refusal(refusal)) => Err(refusal),
            body => Ok(body),
        }
    }

    /// Makes a change of `quorate.v1`.
    fn change(&mut self, request: pb::client_request::Body) -> Outcome {
        let request = pb::ClientRequest { body: Some(request) };
        let (request, command) = LogCommand::from_v1(&request, &LeaseTimes::default())?.unwrap();
        self.commit(request, command)
    }

    fn apply(&mut self, id: &str, definition: JobDefinition) -> Outcome {
        let request = message!(v2::ApplyJobRequest {
            request_id: self.next_request(),
            id: id.into(),
            definition: Some(definition)
        });
        let (request, command) = LogCommand::from_v2(&request.into())?.unwrap();
        self.commit(request, command)
    }

    /// Applies the specification that a program of `quorate.v1` reads.
    fn apply_as_released(&mut self) -> Outcome {
        let specification = self.job().0.job.unwrap().specification;
        let request_id = self.next_request();
        self.change(pb::ApplyJobRequest { request_id, id: ID.into(), specification, only_new: false }.into())
    }

    /// All that can be read of the job.
    fn job(&self) -> (pb::JobStatus, v2::ReplyTail) {
        let request = pb::GetJobRequest { id: ID.into(), ..Default::default() };
        let reply = self.state.query(&pb::ClientRequest { body: Some(request.into()) });
        let tail = self.state.tail_of(&reply);

        let Some(Reply::Job(status)) = reply.body else { panic!("there is no job") };
        // The index is that of the state, and rises with every entry.
        (pb::JobStatus { index: 0, ..status }, tail)
    }

    fn definition(&self) -> JobDefinition {
        let (status, tail) = self.job();
        v2::Job::new(status, &tail).definition.unwrap()
    }
}

/// Text with all that a file might take for something else.
fn awkward() -> impl Strategy<Value = String> {
    "[a-c1 ,=#\\[\\]{}\"'\\\\\n\r\té\u{a0}]{0,8}"
}

fn command() -> impl Strategy<Value = Vec<String>> {
    vec(awkward(), 0..3).prop_map(|arguments| [vec!["run".to_owned()], arguments].concat())
}

/// One of a field's values, of which the first is its default.
fn ms(values: &'static [u64]) -> impl Strategy<Value = u64> {
    select(values)
}

fn resources() -> impl Strategy<Value = Vec<pb::Amount>> {
    let amounts = (option::of(1..5_000u64), option::of(1..9u64), option::of(1_024..1u64 << 34));
    amounts.prop_map(|(cpu, gpu, memory)| {
        let named = [("cpu", cpu), ("gpu", gpu), ("memory", memory)].into_iter();
        named.filter_map(|(name, amount)| Some(pb::Amount { name: name.into(), amount: amount? })).collect()
    })
}

fn selector() -> impl Strategy<Value = v2::Selector> {
    use v2::Comparison::{Absent, Exists, In, Matches, NotIn};
    let values = vec(prop_oneof!["[a-c ,=()!']{0,5}", "[a-c \"]{0,5}", "or"], 1..3);
    let pattern = select(&["^db-[0-9]{1,2}$", " a, b ", "x"][..]).prop_map(|it| vec![it.to_owned()]);

    let condition = prop_oneof![
        (select(&[In, NotIn][..]), values),
        (Just(Matches), pattern),
        (select(&[Exists, Absent][..]), Just(Vec::new()))
    ];
    condition.prop_map(|(comparison, values)| {
        message!(v2::Selector { label: "zone".into(), comparison: comparison.into(), values: values })
    })
}

prop_compose! {
    /// What every kind of job may have. All defaults are written out, so that the job must read back equal.
    fn any_job()(
        environment in vec(awkward(), 0..3),
        contents in vec((prop_oneof![awkward().prop_map(String::into_bytes), any::<Vec<u8>>()], any::<bool>()), 0..3),
        resources in resources(),
        selectors in (vec(selector(), 0..3), vec(selector(), 0..2)),
        (has_project, comes_after) in any::<(bool, bool)>(),
        (slots, priority, drain_order) in (1..3u32, -2..3i32, -1..2i32),
        (backoff_ms, backoff_max_ms) in (ms(&[1_000, 1, 61_000]), ms(&[61_000, 3_600_001])),
        (stop_ms, keep_ms, output) in (ms(&[5_000, 250]), ms(&[604_800_000, 90_000]), select(&[1 << 20, 1_025][..])),
    ) -> JobDefinition {
        let variable = |(at, value)| pb::Pair { name: format!("A {at}"), value };
        let file = |(at, (content, executable)): (usize, (Vec<u8>, bool))| {
            message!(v2::File { path: format!("in/{at}"), content: content.into(), executable: executable })
        };
        let placement = message!(v2::Placement { required: selectors.0, preferred: selectors.1, drain_order: drain_order });

        message!(JobDefinition {
            environment: environment.into_iter().enumerate().map(variable).collect(),
            files: contents.into_iter().enumerate().map(file).collect(),
            secrets: vec![message!(v2::Secret { path: "token".into(), file: "shop/token".into() })],
            resources: resources,
            placement: Some(placement),
            project: if has_project { "shop".into() } else { String::new() },
            after: Vec::from_iter(comes_after.then(|| "first".into())),
            slots_per_task: slots,
            priority: priority,
            retry: Some(message!(v2::RetryPolicy {
                backoff_initial_ms: backoff_ms,
                backoff_max_ms: backoff_max_ms,
                backoff_growth_percent: 200,
                reset_after_ms: 600_000,
            })),
            stop_timeout_ms: stop_ms,
            keep_ms: keep_ms,
            output_limit_bytes: output,
        })
    }
}

prop_compose! {
    fn service()(
        mut job in any_job(),
        argv in command(),
        tasks in option::of(0..4u32),
        container in option::of((vec("[a-c]{1,3}", 0..3), 0..3i32)),
        (port, inner, is_published, restarts) in (select(&[0, 8080][..]), select(&[0, 80][..]), any::<bool>(), any::<bool>()),
        health in option::of((select(&["", "/up"][..]), select(&["", "admin"][..]), ms(&[2_000, 100]))),
        (parallel, healthy_ms, halts, delay_ms) in (1..3u32, ms(&[10_000, 400_000]), any::<bool>(), ms(&[0, 1_500])),
    ) -> JobDefinition {
        job.set_type(if tasks.is_some() { v2::JobType::Service } else { v2::JobType::System });
        job.tasks = tasks;
        job.argv = argv;
        job.stop_delay_ms = delay_ms;
        if tasks.is_none() {
            job.placement.get_or_insert_default().preferred.clear();
        }

        let inner = if container.is_some() { inner } else { 0 };
        job.ports = vec![
            message!(v2::Port { name: "admin".into() }),
            message!(v2::Port { name: "http".into(), number: port, container: inner }),
        ];
        job.container = container.map(|(entrypoint, pull)| {
            message!(v2::Container { image: "localhost/web:1".into(), entrypoint: entrypoint, pull: pull })
        });
        job.publish.extend(is_published.then(|| {
            message!(v2::PublishRule { port: "admin".into(), key: "web/{task}".into(), value: "{\"at\": {port}}".into() })
        }));

        job.secrets.push(message!(v2::Secret { variable: "PASSWORD".into(), key: "web/password".into(), restart: restarts }));
        job.health = health.map(|(http, port, interval_ms)| {
            message!(v2::HealthCheck {
                http: http.into(),
                port_name: port.into(),
                interval_ms: interval_ms,
                timeout_ms: 2_000,
                start_within_ms: 60_000,
                failures: 3,
            })
        });
        job.update = Some(message!(v2::UpdatePolicy {
            parallel: parallel,
            healthy_for_ms: healthy_ms,
            deadline_ms: 600_000,
            halt_on_failure: halts,
        }));
        job
    }
}

prop_compose! {
    fn batch()(
        mut job in any_job(),
        (argv, work, config) in (command(), 0..3, prop_oneof![awkward().prop_map(String::into_bytes), any::<Vec<u8>>()]),
        (tasks, step_resources, max_failures) in (1..4u32, resources(), 2..5u32),
        cron in option::of(select(&["@daily", "30 2 */2 * MON", "0 0 1 * +MON", "5 0 0 1-7 * */2"][..])),
        (zone, overlap, history) in (select(&["UTC", "Europe/Berlin"][..]), 0..3i32, 9..12u32),
        (limit_ms, task_limit_ms, inherits) in (ms(&[0, 7_200_000]), ms(&[0, 1_001]), any::<bool>()),
    ) -> JobDefinition {
        job.set_type(v2::JobType::Batch);
        job.retry.get_or_insert_default().max_failures = max_failures;
        job.time_limit_ms = limit_ms;
        job.task_time_limit_ms = task_limit_ms;
        job.inherit_environment = inherits;
        job.schedule = cron.map(|cron| {
            message!(v2::Schedule { cron: cron.into(), time_zone: zone.into(), overlap: overlap, history: history })
        });

        match work {
            0 => job.engine = Some(message!(v2::Engine { r#type: "count".into(), config: config.into() })),
            1 => {
                let first = message!(v2::Step { name: "one".into(), argv: argv, tasks: tasks, resources: step_resources });
                let mut second = first.clone();
                second.name = "two".into();
                second.after = vec!["one".into()];
                job.steps = vec![first, second];
            }
            _ => {
                job.argv = argv;
                job.tasks = Some(tasks);
                job.first_port = 9_000 * u32::from(inherits);
            }
        }
        job
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_job_reads_back_as_it_was_written_and_applying_that_changes_nothing(mut written in prop_oneof![service(), batch()]) {
        written.placement.take_if(|placement| *placement == v2::Placement::default());
        let mut cluster = Cluster::new();
        cluster.apply(ID, written.clone()).unwrap();
        let job = cluster.job();

        let definition = cluster.definition();
        prop_assert_eq!(&definition, &written);
        cluster.apply(ID, definition.clone()).unwrap();
        prop_assert_eq!(&cluster.job(), &job);

        let file = job_file(ID, &definition).unwrap();
        cluster.apply(ID, read(&file)).unwrap();
        prop_assert_eq!(&cluster.job(), &job, "{}", file);

        // The older API refuses a job of which it cannot express all. It has never taken back what the cluster fills in for a type.
        if written.engine.is_none() {
            let can_be_expressed = written.into_released().unwrap().is_some();
            prop_assert_eq!(cluster.apply_as_released().is_ok(), can_be_expressed);
            prop_assert_eq!(&cluster.job(), &job);
        }
    }
}

#[test]
fn a_file_has_only_the_keys_that_say_something() {
    let file = r#"id = "web"
type = "service"
image = "localhost/web:1"
tasks = 0
secrets = [
    { key = "web/password", restart = true, variable = "PASSWORD" },
]
resources = { cpu = "0.5", memory = "256MiB" }
placement.required = ["zone in (a, 'b c')", "!spot", "gpu"]
ports = { http = { container = 80, host = "any" } }
health.http = "/up"
retry.backoff = "2m"
"#;
    assert_eq!(job_file(ID, &read(file)).unwrap(), file);
}

#[test]
fn a_schedule_that_an_older_release_has_stored_keeps_its_times_when_it_is_read_and_applied() {
    let times = |job: &pb::JobSpecification| {
        let calendar = Calendar::of(job.options().schedule.as_ref().unwrap()).unwrap();
        Vec::from_iter(std::iter::successors(Some(0), |time| Some(calendar.next(*time))).take(40))
    };

    for cron in ["0 3 */2 * MON", "0 3 13 * */2", "0 3 */2 * +MON", "0  3 */2 * +MON", "0 3 * * MON"] {
        let (mut stored, _) = kept("id = 'web'\ncommand = 'true'\nschedule = '@daily'").unwrap();
        stored.options.as_mut().unwrap().schedule.as_mut().unwrap().cron = cron.to_owned();

        let (applied, _) =
            kept(&job_file(ID, &JobDefinition::joined(stored.clone(), None)).unwrap()).unwrap();
        assert_eq!(times(&applied), times(&stored), "{cron}");
    }
}

#[test]
fn what_no_file_can_say_is_named_and_not_changed() {
    let mut job = read("id = 'web'\ncommand = 'true'");
    job.resources = vec![pb::Amount { name: "GPU".into(), amount: 1 }];
    assert_eq!(job_file(ID, &job).unwrap_err(), "a file cannot say what resources has");
}

#[test]
fn a_definition_is_refused_for_what_a_specification_would_take_otherwise() {
    type Mistake = fn(&mut JobDefinition);
    let mistakes: [(Mistake, &str); 7] = [
        (|job| job.r#type = 9, "type is 9"),
        (
            |job| *job = message!(JobDefinition { r#type: v2::JobType::Batch.into(), tasks: Some(0) }),
            "tasks is 0",
        ),
        (|job| job.set_type(v2::JobType::System), "tasks is 1 for the job"),
        (|job| job.files.push(message!(v2::File { path: "/extension".into() })), "files[0].path"),
        (
            |job| job.secrets.push(message!(v2::Secret { file: "a".into(), restart: true })),
            "secrets[0].restart",
        ),
        (|job| job.ports.push(message!(v2::Port { name: "http".into(), container: 80 })), "image is missing"),
        (
            |job| {
                let exists = v2::Comparison::Exists.into();
                let selector = message!(v2::Selector {
                    label: "a".into(),
                    comparison: exists,
                    values: vec!["b".into()]
                });
                job.placement.get_or_insert_default().required.push(selector);
            },
            "placement.required[0] has values",
        ),
    ];

    for (mistake, words) in mistakes {
        let mut job = read("id = 'web'\ntype = 'service'\ncommand = 'true'");
        mistake(&mut job);
        let refused = Cluster::new().apply(ID, job).unwrap_err();
        assert!(refused.message.starts_with(words), "{refused:?}");
    }
}

#[test]
fn a_plan_shows_each_key_of_a_file_in_its_released_form() {
    let file = r#"id = "web"
type = "service"
command = ["serve", "a b"]
tasks = 0
environment = { A = "" }
secrets = [{ key = "web/password", restart = true, variable = "PASSWORD" }]
ports = ["http"]
placement.required = ["gpu", "!spot"]
stop_delay = "2s"
"#;
    let Fields(fields) = Fields::of(&kept(file).unwrap());

    for (key, value) in [
        ("command", r#"["serve", "a b"]"#),
        ("tasks", "0"),
        ("environment.A", r#""""#),
        ("secrets.PASSWORD", "key web/password"),
        ("secrets.restart", r#"["web/password"]"#),
        ("ports.http", "any"),
        ("placement.required", r#"["gpu matches ^", "!spot"]"#),
        ("stop_delay", "2s"),
        ("slots", "1"),
        ("update.on_failure", "rollback"),
    ] {
        assert_eq!(fields.get(key).map(String::as_str), Some(value), "{key}");
    }
    assert!(
        ["id", "environment", "ports", "secrets"].iter().all(|key| !fields.contains_key(*key)),
        "{fields:?}"
    );
}

#[test]
fn a_job_of_steps_may_spell_out_one_task_and_no_other_number() {
    let steps = "id = 'web'\nsteps = [{ name = 'a', command = 'true' }]";

    assert_eq!(kept(&format!("{steps}\ntasks = 1")), Ok(kept(steps).unwrap()));
    let refused = kept(&format!("{steps}\ntasks = 2")).unwrap_err();
    assert_eq!(refused, "job.toml, line 3: tasks is 2 for the job: each step has its own");
}
