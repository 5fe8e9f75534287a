//! Jobs in files. `docs/job-files.md` lists the keys.

use super::selector;
use crate::{
    config::{
        document::{self, Node, Value},
        host::parse_amount,
        reader::{Field, Findings, Keys},
        values::{one_of, parse_number, parse_size},
    },
    failure::Failure,
    output::harmless,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use pb::{JobType, Overlap, PullPolicy};
use quorate_core::{
    command::{applied_specification, dependency_order},
    limits::{
        BACKOFF_GROWTH_PERCENT, EXECUTOR_SLOTS, JOB_TASKS, RETRY_FAILURES, RUN_HISTORY, SPECIFICATION_BYTES,
    },
};
use quorate_proto::v1 as pb;
use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

/// Parts of the API's field names, and what a job file has in their place.
const RENAMED: [(&str, &str); 7] = [
    ("argv", "command"),
    ("slots_per_task", "slots"),
    ("working_directory", "directory"),
    ("backoff_initial", "backoff"),
    ("backoff_growth", "growth"),
    ("_ms", ""),
    ("_bytes", ""),
];
const PORTS: u32 = u16::MAX as u32;

/// One job of a file.
pub(crate) struct JobFile {
    pub(super) path: PathBuf,
    pub(crate) id: String,
    pub(crate) specification: pb::JobSpecification,
    /// The line of each key, for messages.
    lines: BTreeMap<String, usize>,
}

impl JobFile {
    /// Rewrites a message that begins with a field of the API: with the file's name for that field, and with its line.
    pub(super) fn located(&self, message: &str) -> String {
        let (field, rest) = message.split_at(message.find([' ', ':']).unwrap_or(0));
        let key = RENAMED.iter().fold(field.to_owned(), |key, (api, file)| key.replace(api, file));

        // A key that the file does not have takes the line of the nearest table or list around it.
        let mut around = std::iter::successors(Some(key.as_str()), |path| {
            (!path.is_empty()).then(|| &path[..path.rfind(['.', '[']).unwrap_or(0)])
        });
        let line = around.find_map(|path| self.lines.get(path)).unwrap_or(&1);

        let unit = if field.ends_with("_ms") { " in milliseconds" } else { "" };
        // The API's hint that 0 means the default is cut off: in a file, one leaves the key out.
        let rest = rest.split(", or 0 for").next().unwrap_or_default();
        harmless(&format!("{}, line {line}: {key}{unit}{rest}", self.path.display()))
    }
}

/// Reads and checks the jobs of these files. Each job comes after the jobs that it waits for.
pub(super) fn read(paths: &[PathBuf]) -> Result<Vec<JobFile>, Failure> {
    of_documents(paths.iter().map(|path| (path.as_path(), document::all(path))))
}

/// The same for files that are parsed already, or have failed to be.
pub(crate) fn of_documents<'a>(
    files: impl IntoIterator<Item = (&'a Path, Result<Vec<Node>, String>)>,
) -> Result<Vec<JobFile>, Failure> {
    let mut jobs = Vec::<JobFile>::new();
    let mut errors = Vec::new();
    for (path, documents) in files {
        let documents = documents.unwrap_or_else(|why| {
            errors.push(format!("{}, {why}", path.display()));
            Vec::new()
        });

        for node in documents.into_iter().flat_map(jobs_in) {
            match one(path, &node) {
                Ok(job) if jobs.iter().any(|other| other.id == job.id) => {
                    errors.push(job.located(&format!("id is {:?}: an earlier job has it", job.id)));
                }
                Ok(job) => jobs.push(job),
                Err(found) => errors.extend(found),
            }
        }
    }

    if errors.is_empty() && jobs.is_empty() {
        errors.push("there is no job: the files have only keys that begin with x-".to_owned());
    }
    if !errors.is_empty() {
        return Err(Failure::usage(errors.join("\nerror: ")));
    }

    let graph: Vec<_> =
        jobs.iter().map(|job| (job.id.as_str(), &job.specification.options().after[..])).collect();
    let order = dependency_order(&graph)
        .map_err(|(at, cycle)| Failure::usage(jobs[at].located(&format!("after makes a cycle: {cycle}"))))?;

    let mut jobs: Vec<_> = jobs.into_iter().map(Some).collect();
    Ok(order.into_iter().filter_map(|at| jobs[at].take()).collect())
}

/// The jobs of a document, which is one job or a list. Keys that begin with `x-` hold YAML's anchors, as in a Compose file.
fn jobs_in(document: Node) -> Vec<Node> {
    let mut jobs = match document.value {
        Value::List(jobs) if !jobs.is_empty() => jobs,
        _ => vec![document],
    };

    jobs.retain_mut(|job| {
        let Value::Map(keys) = &mut job.value else { return true };
        let had_keys = !keys.is_empty();
        keys.retain(|key, _| !key.starts_with("x-"));
        !had_keys || !keys.is_empty()
    });
    jobs
}

/// Reads and checks one job. The errors are in the order of their lines.
fn one(path: &Path, node: &Node) -> Result<JobFile, Vec<String>> {
    let findings = RefCell::default();
    let read = Field::new(String::new(), Some(node), &findings)
        .table(|keys| (keys.get("id").text(), specification(keys, path)));
    let Findings { mut errors, lines, .. } = findings.into_inner();
    let (id, specification) = read.unwrap_or_default();

    if errors.is_empty() && id.is_empty() {
        errors.push((node.line, "id is missing: every job needs one".to_owned()));
    }
    errors.sort();
    if !errors.is_empty() {
        return Err(errors
            .iter()
            .map(|(line, why)| harmless(&format!("{}, line {line}: {why}", path.display())))
            .collect());
    }

    let mut job = JobFile { path: path.to_owned(), id, specification, lines };
    job.specification = applied_specification(&job.id, Some(&job.specification))
        .map_err(|refused| vec![job.located(&refused.message)])?;
    Ok(job)
}

fn specification(job: &Keys<'_>, path: &Path) -> pb::JobSpecification {
    let kind = job.get("type").text();
    let config = job.get("config");
    let config_base64 = job.get("config_base64");
    let argv = command(&job.get("command"));
    let mut extension = extension(job);

    // Without anything to run, `system` may be a type that was registered under this name.
    let has_program = !argv.is_empty() || extension.container.is_some();
    extension.system = has_program && kind.trim().eq_ignore_ascii_case("system");
    let types = [("", JobType::Batch), ("batch", JobType::Batch), ("service", JobType::Service)];
    let built_in = one_of(&kind, "type", &types).ok().or(extension.system.then_some(JobType::Service));

    match built_in {
        Some(_) => {
            for field in [&config, &config_base64] {
                field.parsed::<()>(|_| Err("only a registered type reads that".to_owned()));
            }
        }
        None if has_program => {
            job.get("type")
                .fail(&format!("`{kind}` is wrong: with a command it must be batch, service or system"));
        }
        None => {}
    }

    let engine = built_in.is_none().then(|| pb::EngineJob {
        r#type: kind,
        config: bytes(&config, &config_base64).into(),
        ..Default::default()
    });

    let mut options = pb::JobOptions { engine, ..options(job, path) };
    options.secrets = secrets(&job.get("secrets"), &mut extension);
    options.health = health(&job.get("health"), &mut extension);
    options.set_extension(&extension);

    pb::JobSpecification {
        r#type: built_in.unwrap_or(JobType::Batch).into(),
        argv,
        tasks: tasks(&job.get("tasks"), extension.system),
        slots_per_task: job.get("slots").count(EXECUTOR_SLOTS),
        environment: job
            .get("environment")
            .entries(|name, value| pb::Pair { name: name.to_owned(), value: value.text() }),
        working_directory: job.get("directory").text(),
        retry: job.get("retry").table(|it| pb::RetryPolicy {
            max_failures: it.get("max_failures").count(RETRY_FAILURES.0),
            backoff_initial_ms: it.get("backoff").milliseconds(),
            backoff_max_ms: it.get("backoff_max").milliseconds(),
            backoff_growth_percent: it.get("growth_percent").count(BACKOFF_GROWTH_PERCENT.1),
            reset_after_ms: it.get("reset_after").milliseconds(),
        }),
        stop_timeout_ms: job.get("stop_timeout").milliseconds(),
        output_limit_bytes: job.get("output_limit").parsed(parse_size),
        keep_ms: job.get("keep").milliseconds(),
        options: Some(Box::new(options)),
    }
}

fn options(job: &Keys<'_>, path: &Path) -> pb::JobOptions {
    pb::JobOptions {
        placement: Some(placement(job)),
        inherit_environment: job.get("inherit_environment").flag(),
        files: tables(&job.get("files"), |it| file(it, path)),
        first_port: job.get("first_port").count(PORTS),
        update: job.get("update").table(|it| pb::UpdatePolicy {
            parallel: it.get("parallel").count(JOB_TASKS),
            healthy_for_ms: it.get("healthy_for").milliseconds(),
            deadline_ms: it.get("deadline").milliseconds(),
            halt_on_failure: it
                .get("on_failure")
                .parsed(|text| one_of(text, "rule", &[("rollback", false), ("halt", true)])),
        }),
        schedule: schedule(&job.get("schedule")),
        after: job.get("after").list(Field::text),
        steps: tables(&job.get("steps"), |it| pb::Step {
            name: it.get("name").text(),
            argv: command(&it.get("command")),
            tasks: it.get("tasks").count(JOB_TASKS),
            after: it.get("after").list(Field::text),
            resources: resources(it),
        }),
        ..Default::default()
    }
}

fn extension(job: &Keys<'_>) -> pb::JobExtension {
    let (ports, inner_ports) = ports(&job.get("ports")).into_iter().unzip();

    pb::JobExtension {
        ports,
        container: container(job, inner_ports),
        publish: tables(&job.get("publish"), |it| {
            let [port, key, value] = ["port", "key", "value"].map(|key| it.get(key).text());
            pb::PublishRule { port, key, value }
        }),
        stop_delay_ms: job.get("stop_delay").milliseconds(),
        time_limit_ms: job.get("time_limit").milliseconds(),
        task_time_limit_ms: job.get("task_time_limit").milliseconds(),
        ..Default::default()
    }
}

/// The words for [`PullPolicy`], in the order of the variants' numbers, which serve as indexes.
pub(super) const PULLS: [(&str, PullPolicy); 3] =
    [("missing", PullPolicy::Unspecified), ("always", PullPolicy::Always), ("never", PullPolicy::Never)];

/// Reads the keys of a container, if the job has any.
fn container(job: &Keys<'_>, ports: Vec<Option<pb::Port>>) -> Option<pb::Container> {
    // An empty image, as from a template's variable that is not set, must not run the command on the host.
    let image = job.get("image");
    if image.is_blank() {
        image.fail("it is empty: name an image, or leave the key out to run a plain process");
    }

    let pull = job.get("pull");
    let entrypoint = job.get("entrypoint");
    if entrypoint.is_text() && entrypoint.text().contains(char::is_whitespace) {
        entrypoint.fail("it must be one program, or a list of a program and its arguments");
    }

    let container = pb::Container {
        image: image.text(),
        entrypoint: entrypoint.list(Field::text),
        pull: pull.parsed(|text| one_of(text, "rule", &PULLS)).into(),
        ports: ports.into_iter().flatten().collect(),
    };
    (pull.is_set() || container != pb::Container::default()).then_some(container)
}

/// Reads named ports: a table of numbers, or a list of names for which the cluster chooses them. Returns each as the host has it,
/// and as a container does if that differs.
fn ports(field: &Field<'_>) -> Vec<(pb::Port, Option<pb::Port>)> {
    if field.is_list() || field.is_text() {
        let name = |text: &str| match text.parse::<u16>() {
            Ok(number) => {
                Err(format!("a list has names; for a fixed port, write ports = {{ http = {number} }}"))
            }
            Err(_) if text.contains(':') => Err(
                "a list has names; to map a port, write ports = { http = { host = 8080, container = 80 } }"
                    .to_owned(),
            ),
            Err(_) => Ok(text.to_owned()),
        };
        return field.list(|item| (pb::Port { name: item.parsed(name), number: 0 }, None));
    }

    let number = |text: &str| match parse_number(text, 1, PORTS.into()) {
        _ if text.eq_ignore_ascii_case("any") => Ok(0),
        _ if text.contains(':') => Err("to map a port, write { host = 8080, container = 80 }".to_owned()),
        parsed => parsed.map(|number| number as u32).map_err(|why| format!("{why}, or any")),
    };
    field.entries(|name, value| {
        let port = |number| pb::Port { name: name.to_owned(), number };
        if value.is_text() {
            return (port(value.parsed(number)), None);
        }

        let both = value.table(|it| (it.get("host").parsed(number), it.get("container").count(PORTS)));
        let (outer, inner) = both.unwrap_or_default();
        (port(outer), (inner != 0).then(|| port(inner)))
    })
}

/// Reads the secrets, and notes in the extension which of them restart the job.
fn secrets(field: &Field<'_>, extension: &mut pb::JobExtension) -> Vec<pb::Secret> {
    let all = tables(field, |it| {
        let [variable, path, key, file] = ["variable", "path", "key", "file"].map(|key| it.get(key).text());
        let restarts = it.get("restart").flag();
        if restarts && key.is_empty() {
            it.get("restart").fail("only a secret from a key can restart its job: files are not watched");
        }
        (pb::Secret { variable, path, key, file, value: None }, restarts)
    });

    let watched = all.iter().filter(|(_, restarts)| *restarts);
    extension.restart_on = watched.map(|(secret, _)| secret.key.clone()).collect();
    all.into_iter().map(|(secret, _)| secret).collect()
}

/// Reads the health check. If it names its port, that goes into the extension.
fn health(field: &Field<'_>, extension: &mut pb::JobExtension) -> Option<pb::HealthCheck> {
    field.table(|it| {
        let port = it.get("port").parsed(|text| {
            if text.starts_with(char::is_alphabetic) {
                text.clone_into(&mut extension.health_port);
                return Ok(0);
            }
            parse_number(text, 1, PORTS.into())
        });

        pb::HealthCheck {
            http: it.get("http").text(),
            argv: command(&it.get("command")),
            port: port as u32,
            interval_ms: it.get("interval").milliseconds(),
            timeout_ms: it.get("timeout").milliseconds(),
            start_within_ms: it.get("start_within").milliseconds(),
            failures: it.get("failures").count(1_000),
        }
    })
}

fn tasks(field: &Field<'_>, is_system: bool) -> u32 {
    field.parsed(|text| match text.trim() {
        _ if is_system => Err("a system job has one task on each executor that matches".to_owned()),
        "0" => {
            Err("a job has at least one task; `quorate job pause` stops them all, and keeps the job"
                .to_owned())
        }
        _ => parse_number(text, 1, JOB_TASKS.into()),
    }) as u32
}

/// Reads a schedule: a table, or a text that stands for its `cron`.
fn schedule(field: &Field<'_>) -> Option<pb::Schedule> {
    if field.is_text() {
        return Some(pb::Schedule { cron: field.text(), ..Default::default() });
    }

    field.table(|it| pb::Schedule {
        cron: it.get("cron").text(),
        time_zone: it.get("time_zone").text(),
        skip_after_ms: it.get("skip_after").milliseconds(),
        overlap: it.get("overlap").parsed(|text| one_of(text, "rule", &OVERLAPS)).into(),
        history: it.get("history").count(RUN_HISTORY.0),
    })
}

/// The words for [`Overlap`], in the order of the variants' numbers, which serve as indexes.
pub(super) const OVERLAPS: [(&str, Overlap); 3] =
    [("skip", Overlap::Unspecified), ("allow", Overlap::Allow), ("replace", Overlap::Replace)];

fn placement(job: &Keys<'_>) -> pb::PlacementRules {
    let rules = job.get("placement").table(|it| pb::PlacementRules {
        required: it.get("required").list(|it| it.parsed(selector::parse)).concat(),
        preferred: it.get("preferred").list(|it| it.parsed(selector::parse)).concat(),
        spread: it.get("spread").text(),
        apart: it.get("apart").list(Field::text),
        drain_order: it.get("drain_order").signed(),
        ..Default::default()
    });

    let project = job.get("project").text();
    let priority = job.get("priority").signed();
    pb::PlacementRules { resources: resources(job), project, priority, ..rules.unwrap_or_default() }
}

/// Reads a list of tables.
fn tables<T: Default>(field: &Field<'_>, read: impl Fn(&Keys<'_>) -> T) -> Vec<T> {
    field.list(|item| item.table(&read).unwrap_or_default())
}

fn resources(of: &Keys<'_>) -> Vec<pb::Amount> {
    of.get("resources").entries(|name, amount| amount.parsed(|text| parse_amount(name, text)))
}

/// Reads a command. As in a Dockerfile, a list is run as it is, and a text is run by a shell.
fn command(field: &Field<'_>) -> Vec<String> {
    if field.is_list() {
        field.list(Field::text)
    } else {
        field.parsed(|text| Ok(["sh", "-c", text].map(str::to_owned).into()))
    }
}

/// Reads bytes that are given either as text or in base64.
fn bytes(text: &Field<'_>, base64: &Field<'_>) -> Vec<u8> {
    let decoded = base64.parsed(|encoded| {
        if text.is_text() {
            return Err("it is given as text too: choose one".to_owned());
        }

        // `base64` breaks its lines.
        let encoded = String::from_iter(encoded.split_whitespace());
        STANDARD.decode(encoded).map(Some).map_err(|error| format!("that is no base64: {error}"))
    });
    decoded.unwrap_or_else(|| text.text().into_bytes())
}

/// Reads a file that a job brings along. Its `source` is relative to the job file `beside`.
fn file(keys: &Keys<'_>, beside: &Path) -> pb::JobFile {
    let content = bytes(&keys.get("content"), &keys.get("base64"));
    let copied = keys.get("source").parsed(|source| {
        if !content.is_empty() {
            return Err("the file has a content as well: choose one".to_owned());
        }

        let source = beside.with_file_name(source);
        let mut bytes = Vec::new();
        match File::open(&source)
            .and_then(|file| file.take(SPECIFICATION_BYTES as u64).read_to_end(&mut bytes))
        {
            Ok(..SPECIFICATION_BYTES) => Ok(Some(bytes)),
            Ok(_) => Err(format!(
                "{} is too large: a job has at most {SPECIFICATION_BYTES} bytes",
                source.display()
            )),
            Err(error) => Err(format!("{}: {error}", source.display())),
        }
    });

    pb::JobFile {
        path: keys.get("path").text(),
        content: copied.unwrap_or(content).into(),
        executable: keys.get("executable").flag(),
    }
}
