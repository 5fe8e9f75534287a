//! A job reads back as it was written, and applying what was read changes nothing: as a definition, and as a file.

use super::*;
use pb::{change_registry_request::Change, client_reply::Body as Reply, client_request::Body as Request};
use proptest::{collection::vec, option, prelude::*, sample::select};
use quorate_core::{
    calendar::Calendar, command::Command, contract::LeaseTimes, level::SHIPPED_LEVEL, state::State,
};

const ID: &str = "web";

/// A state with all that the generated jobs name.
struct Cluster(State);

impl Cluster {
    fn new() -> Self {
        let mut state = State::default();
        state.apply_offline(Command::SetLevel { level: SHIPPED_LEVEL }).unwrap();
        let mut cluster = Self(state);

        let project = pb::Project { name: "shop".into(), ..Default::default() };
        let kind = pb::RegisteredType { name: "count".into(), argv: vec!["counter".into()] };
        for change in [Change::SetProject(project), Change::SetType(kind)] {
            cluster
                .change(pb::ChangeRegistryRequest { request_id: None, change: Some(change) }.into())
                .unwrap();
        }
        cluster.apply("first", read("id = 'first'\ncommand = 'true'").unwrap()).unwrap();
        cluster
    }

    fn change(&mut self, mut request: Request) -> Result<(), pb::Refusal> {
        *request.id_field_mut().unwrap() = Some(pb::RequestId { session: 1, sequence: 1, lowest_open: 1 });
        let request = pb::ClientRequest { body: Some(request) };
        let (_, command) = Command::from_request(&request, &LeaseTimes::default())?.unwrap();
        self.0.apply_offline(command).map(drop)
    }

    fn apply(&mut self, id: &str, specification: pb::JobSpecification) -> Result<(), pb::Refusal> {
        let specification = Some(specification);
        self.change(pb::ApplyJobRequest { id: id.into(), specification, ..Default::default() }.into())
    }

    fn record(&self) -> pb::Job {
        self.0.job(&quorate_core::types::JobId::parse(ID).unwrap()).unwrap().clone()
    }

    fn definition(&self) -> JobDefinition {
        let request = pb::GetJobRequest { id: ID.into(), ..Default::default() };
        let Some(Reply::Job(status)) = self.0.query(&pb::ClientRequest { body: Some(request.into()) }).body
        else {
            panic!("there is no job");
        };
        v2::Job::new(status, &v2::ReplyTail::default()).definition.unwrap()
    }
}

/// A message with these fields, which is the only way to make one that can grow.
macro_rules! message {
    ($kind:ident { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = v2::$kind::default();
        $(message.$field = $value;)*
        message
    }};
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
    use v2::Comparison::{Exists, In, Matches, NotIn};
    let values = vec(prop_oneof!["[a-c ,=()!']{0,5}", "[a-c \"]{0,5}", "or"], 1..3);
    let pattern = select(&["^db-[0-9]{1,2}$", " a, b ", "x"][..]).prop_map(|it| vec![it.to_owned()]);

    let condition = prop_oneof![
        (select(&[In, NotIn][..]), values),
        (Just(Matches), pattern),
        (Just(Exists), Just(Vec::new()))
    ];
    condition.prop_map(|(comparison, values)| {
        message!(Selector { label: "zone".into(), comparison: comparison.into(), values: values })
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
            message!(File { path: format!("in/{at}"), content: content.into(), executable: executable })
        };
        let placement = message!(Placement { required: selectors.0, preferred: selectors.1, drain_order: drain_order });

        message!(JobDefinition {
            environment: environment.into_iter().enumerate().map(variable).collect(),
            files: contents.into_iter().enumerate().map(file).collect(),
            secrets: vec![message!(Secret { path: "token".into(), file: "shop/token".into() })],
            resources: resources,
            placement: Some(placement),
            project: if has_project { "shop".into() } else { String::new() },
            after: Vec::from_iter(comes_after.then(|| "first".into())),
            slots_per_task: slots,
            priority: priority,
            retry: Some(message!(RetryPolicy {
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
        tasks in option::of(1..4u32),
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
            message!(Port { name: "admin".into() }),
            message!(Port { name: "http".into(), number: port, container: inner }),
        ];
        job.container = container.map(|(entrypoint, pull)| {
            message!(Container { image: "localhost/web:1".into(), entrypoint: entrypoint, pull: pull })
        });
        job.publish.extend(is_published.then(|| {
            message!(PublishRule { port: "admin".into(), key: "web/{task}".into(), value: "{\"at\": {port}}".into() })
        }));

        job.secrets.push(message!(Secret { variable: "PASSWORD".into(), key: "web/password".into(), restart: restarts }));
        job.health = health.map(|(http, port, interval_ms)| {
            message!(HealthCheck {
                http: http.into(),
                port_name: port.into(),
                interval_ms: interval_ms,
                timeout_ms: 2_000,
                start_within_ms: 60_000,
                failures: 3,
            })
        });
        job.update = Some(message!(UpdatePolicy {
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
            message!(Schedule { cron: cron.into(), time_zone: zone.into(), overlap: overlap, history: history })
        });

        match work {
            0 => job.engine = Some(message!(Engine { r#type: "count".into(), config: config.into() })),
            1 => {
                let first = message!(Step { name: "one".into(), argv: argv, tasks: tasks, resources: step_resources });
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
        cluster.apply(ID, written.clone().try_into().unwrap()).unwrap();
        let record = cluster.record();

        let definition = cluster.definition();
        prop_assert_eq!(&definition, &written);
        cluster.apply(ID, definition.clone().split().unwrap().0).unwrap();
        prop_assert_eq!(&cluster.record(), &record);

        let file = job_file(ID, &definition).unwrap();
        cluster.apply(ID, read(&file).unwrap()).unwrap();
        prop_assert_eq!(&cluster.record(), &record, "{}", file);
    }
}

#[test]
fn a_file_has_only_the_keys_that_say_something() {
    let file = r#"id = "web"
type = "service"
image = "localhost/web:1"
tasks = 3
secrets = [
    { key = "web/password", restart = true, variable = "PASSWORD" },
]
resources = { cpu = "0.5", memory = "256MiB" }
placement.required = ["zone in (a, 'b c')", "gpu"]
ports = { http = { container = 80, host = "any" } }
health.http = "/up"
retry.backoff = "2m"
"#;
    assert_eq!(job_file(ID, &read(file).unwrap().into()).unwrap(), file);
}

#[test]
fn a_schedule_that_an_older_release_has_stored_keeps_its_times_when_it_is_read_and_applied() {
    let times = |job: &pb::JobSpecification| {
        let calendar = Calendar::of(job.options().schedule.as_ref().unwrap()).unwrap();
        Vec::from_iter(std::iter::successors(Some(0), |time| Some(calendar.next(*time))).take(40))
    };

    for cron in ["0 3 */2 * MON", "0 3 13 * */2", "0 3 */2 * +MON", "0  3 */2 * +MON", "0 3 * * MON"] {
        let mut stored = read("id = 'web'\ncommand = 'true'\nschedule = '@daily'").unwrap();
        stored.options.as_mut().unwrap().schedule.as_mut().unwrap().cron = cron.to_owned();

        let applied = read(&job_file(ID, &stored.clone().into()).unwrap()).unwrap();
        assert_eq!(times(&applied), times(&stored), "{cron}");
    }
}

#[test]
fn what_no_file_can_say_is_named_and_not_changed() {
    let mut job = JobDefinition::joined(read("id = 'web'\ncommand = 'true'").unwrap(), None);
    job.resources = vec![pb::Amount { name: "GPU".into(), amount: 1 }];
    assert_eq!(job_file(ID, &job).unwrap_err(), "a file cannot say what resources has");
}

#[test]
fn a_definition_is_refused_for_what_a_specification_would_take_otherwise() {
    type Mistake = fn(&mut JobDefinition);
    let mistakes: [(Mistake, &str); 7] = [
        (|job| job.r#type = 9, "type is 9"),
        (|job| job.tasks = Some(0), "tasks is 0"),
        (|job| job.set_type(v2::JobType::System), "tasks is 1 for the job"),
        (|job| job.files.push(message!(File { path: "/extension".into() })), "files[0].path"),
        (|job| job.secrets.push(message!(Secret { file: "a".into(), restart: true })), "secrets[0].restart"),
        (|job| job.ports.push(message!(Port { name: "http".into(), container: 80 })), "image is missing"),
        (
            |job| {
                let exists = v2::Comparison::Exists.into();
                let selector =
                    message!(Selector { label: "a".into(), comparison: exists, values: vec!["b".into()] });
                job.placement.get_or_insert_default().required.push(selector);
            },
            "placement.required[0] has values",
        ),
    ];

    for (mistake, words) in mistakes {
        let mut job =
            JobDefinition::joined(read("id = 'web'\ntype = 'service'\ncommand = 'true'").unwrap(), None);
        mistake(&mut job);
        let refused = job.try_into().and_then(|job| Cluster::new().apply(ID, job)).unwrap_err();
        assert!(refused.message.starts_with(words), "{refused:?}");
    }
}
