//! Reads jobs from files. `docs/reference/job-files.md` lists the keys, and `lines.rs` writes them.

use super::{
    mistakes::FOREIGN_KEYS,
    selector,
    substitution::{substitute, unused},
    variables::{Values, Variables},
};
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
use quorate_core::{
    command::{applied_definition, dependency_order},
    limits::{
        BACKOFF_GROWTH_PERCENT, CANARIES, EXECUTOR_SLOTS, JOB_TASKS, RETRY_FAILURES, RUN_HISTORY,
        SPECIFICATION_BYTES,
    },
};
use quorate_proto::message;
use quorate_proto::{
    v1 as pb,
    v2::{self, JobDefinition, JobType, Overlap, PullPolicy},
};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

/// The environment variable that holds the logical time of a run.
pub(super) const RUN_TIME: &str = "QUORATE_RUN_TIME";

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

/// A job as a cluster keeps it: its specification with every default written out, and its tail.
pub(crate) type Kept = (pb::JobSpecification, Option<JobDefinition>);

/// One job of a file.
pub(crate) struct JobFile {
    pub(super) path: PathBuf,
    pub(crate) id: String,
    /// What the file says.
    pub(crate) definition: JobDefinition,
    /// What the check of a master makes of that.
    pub(crate) kept: Kept,
    /// What the file probably does not mean, each with its line.
    pub(super) warnings: Vec<String>,
    /// The line of each key, for messages.
    lines: BTreeMap<String, usize>,
}

impl JobFile {
    /// Rewrites a message that begins with a field of the API: with the file's name for that field, and with its line.
    pub(crate) fn located(&self, message: &str) -> String {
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
pub(crate) fn read(paths: &[PathBuf], values: &Values) -> Result<Vec<JobFile>, Failure> {
    of_documents(paths.iter().map(|path| (path.as_path(), document::all(path))), values)
}

/// The same for files that are parsed already, or have failed to be.
pub(crate) fn of_documents<'a>(
    files: impl IntoIterator<Item = (&'a Path, Result<Vec<Node>, String>)>,
    values: &Values,
) -> Result<Vec<JobFile>, Failure> {
    let mut jobs = Vec::<JobFile>::new();
    let mut errors = Vec::new();
    for (path, documents) in files {
        let documents = documents.unwrap_or_else(|why| {
            errors.push(format!("{}, {why}", path.display()));
            Vec::new()
        });

        let mut nodes = Vec::from_iter(documents.into_iter().flat_map(jobs_in));
        let findings = RefCell::default();
        let variables = values.take_declarations(&mut nodes, &findings);
        let of_variables = with_lines(path, findings.into_inner().errors);
        if !of_variables.is_empty() {
            // Without the values, the jobs would only have errors that follow from these.
            errors.extend(of_variables);
            continue;
        }

        let unused = variables.iter().flat_map(|variables| unused(&nodes, variables));
        let mut warnings = Vec::from_iter(unused.map(|name| {
            harmless(&format!(
                "{}: nothing refers to the variable {name}; if it is a key of the job, move it out of `variables`",
                path.display()
            ))
        }));

        for node in nodes {
            match one(path, node, variables.as_ref()) {
                Ok(job) if jobs.iter().any(|other| other.id == job.id) => {
                    errors.push(job.located(&format!("id is {:?}: an earlier job has it", job.id)));
                }
                Ok(mut job) => {
                    job.warnings.append(&mut warnings);
                    jobs.push(job);
                }
                Err(found) => errors.extend(found),
            }
        }
    }

    if errors.is_empty() && jobs.is_empty() {
        errors
            .push("there is no job: the files have only `variables`, or keys that begin with x-".to_owned());
    }
    if !errors.is_empty() {
        return Err(Failure::usage(errors.join("\nerror: ")));
    }

    let graph: Vec<_> = jobs.iter().map(|job| (job.id.as_str(), &job.definition.after[..])).collect();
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

/// Messages with their file and their lines, in the order of those.
fn with_lines(path: &Path, mut messages: Vec<(usize, String)>) -> Vec<String> {
    messages.sort();
    messages.iter().map(|(line, why)| harmless(&format!("{}, line {line}: {why}", path.display()))).collect()
}

/// Reads and checks one job.
fn one(path: &Path, mut node: Node, variables: Option<&Variables>) -> Result<JobFile, Vec<String>> {
    let substituted = substitute(&mut node, variables);
    if !substituted.errors.is_empty() {
        return Err(with_lines(path, substituted.errors));
    }

    let findings = RefCell::default();
    let read = Field::new(String::new(), Some(&node), &findings)
        .with_foreign_keys(FOREIGN_KEYS)
        .table(|keys| (keys.get("id").text(), definition(keys, path)));
    let Findings { mut errors, lines, .. } = findings.into_inner();
    let (id, mut definition) = read.unwrap_or_default();
    definition.expands_ports = substituted.expands_ports;

    if errors.is_empty() && id.is_empty() {
        errors.push((node.line, "id is missing: every job needs one".to_owned()));
    }
    if !errors.is_empty() {
        return Err(with_lines(path, errors));
    }

    let warnings = with_lines(path, substituted.warnings);
    let mut job = JobFile { path: path.to_owned(), id, definition, kept: Kept::default(), warnings, lines };
    job.kept = applied_definition(&job.id, Some(job.definition.clone()))
        .map_err(|refused| vec![job.located(&refused.message)])?;

    if job.definition.environment.iter().any(|it| it.name == RUN_TIME) {
        job.warnings.push(
            job.located(&format!("environment.{RUN_TIME} gives every run of the job the same logical time")),
        );
    }
    Ok(job)
}

fn definition(job: &Keys<'_>, path: &Path) -> JobDefinition {
    let has_text = Cell::new(job.get("command").is_text());
    let mut definition = message!(JobDefinition {
        argv: command(&job.get("command")),
        container: container(job),
        tasks: job.get("tasks").parsed(|text| Ok(Some(parse_number(text, 0, JOB_TASKS.into())? as u32))),
        environment: job.get("environment").entries(variable),
        inherit_environment: job.get("inherit_environment").flag(),
        working_directory: job.get("directory").text(),
        files: tables(&job.get("files"), |keys| file(keys, path)),
        secrets: tables(&job.get("secrets"), secret),
        slots_per_task: job.get("slots").count(EXECUTOR_SLOTS),
        resources: resources(job),
        project: job.get("project").text(),
        priority: job.get("priority").signed(),
        placement: job.get("placement").table(placement),
        ports: ports(&job.get("ports")),
        first_port: job.get("first_port").count(PORTS),
        publish: tables(&job.get("publish"), publish_rule),
        health: job.get("health").table(health),
        readiness: job.get("readiness").table(check).map(Box::new),
        volumes: volumes(&job.get("volumes")),
        abandon_volumes_after_ms: job.get("abandon_volumes_after").milliseconds(),
        fail_if_interrupted: job.get("on_interruption").parsed(|text| one_of(text, "rule", &INTERRUPTIONS)),
        retry: job.get("retry").table(retry),
        update: job.get("update").table(update),
        disconnect: job.get("disconnect").table(disconnect),
        stop_delay_ms: job.get("stop_delay").milliseconds(),
        stop_timeout_ms: job.get("stop_timeout").milliseconds(),
        time_limit_ms: job.get("time_limit").milliseconds(),
        task_time_limit_ms: job.get("task_time_limit").milliseconds(),
        after: job.get("after").list(Field::text),
        schedule: schedule(&job.get("schedule")),
        steps: tables(&job.get("steps"), |keys| {
            let step = step(keys);
            has_text.set(has_text.get() || (keys.get("command").is_text() && step.container.is_none()));
            step
        }),
        output_limit_bytes: job.get("output_limit").parsed(parse_size),
        keep_ms: job.get("keep").milliseconds(),
    });
    add_type(job, &mut definition);
    if let Some(container) = &mut definition.container {
        let argv = definition.steps.is_empty().then_some(&mut definition.argv);
        bypass_entrypoint(job, has_text.get(), container, argv);
    }

    // A job of steps or of a registered type has no number of tasks, but its file may spell out the default.
    if definition.engine.is_some() || !definition.steps.is_empty() {
        definition.tasks.take_if(|tasks| *tasks == 1);
    }
    definition
}

/// Reads the type of a job whose command and container are known, and the config of a registered type.
fn add_type(job: &Keys<'_>, definition: &mut JobDefinition) {
    let field = job.get("type");
    let name = field.text();
    let config = job.get("config");
    let config_base64 = job.get("config_base64");

    let types = [
        ("", JobType::Batch),
        ("batch", JobType::Batch),
        ("service", JobType::Service),
        ("system", JobType::System),
    ];
    // Without anything to run, `system` may be a type that was registered under this name.
    let has_program = !definition.argv.is_empty() || definition.container.is_some();
    let built_in = one_of(&name, "type", &types).ok().filter(|kind| has_program || *kind != JobType::System);
    definition.set_type(built_in.unwrap_or(JobType::Batch));

    if built_in.is_some() {
        for field in [&config, &config_base64] {
            field.parsed::<()>(|_| Err("only a registered type reads that".to_owned()));
        }
    } else if has_program {
        field.fail(&format!("`{name}` is wrong: with a command it must be batch, service or system"));
    } else {
        let config = bytes(&config, &config_base64);
        definition.engine = Some(message!(v2::Engine { r#type: name, config: config.into() }));
    }
}

/// The words for [`PullPolicy`], in the order of the variants' numbers, which serve as indexes.
pub(super) const PULLS: [(&str, PullPolicy); 3] =
    [("missing", PullPolicy::Unspecified), ("always", PullPolicy::Always), ("never", PullPolicy::Never)];

/// Reads the keys of a container, if the job has any.
fn container(job: &Keys<'_>) -> Option<v2::Container> {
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

    let container = message!(v2::Container {
        image: image.text(),
        entrypoint: entrypoint.list(Field::text),
        pull: pull.parsed(|text| one_of(text, "rule", &PULLS)).into(),
        shared_memory_bytes: job.get("shared_memory").parsed(parse_size),
    });
    (pull.is_set() || container != v2::Container::default()).then_some(container)
}

/// Keeps a command from becoming arguments of the image's entrypoint: if it is a text for a shell, or if `entrypoint` is an empty list.
/// `argv` is `None` for the commands of steps, which must stay whole.
fn bypass_entrypoint(
    keys: &Keys<'_>,
    has_text: bool,
    container: &mut v2::Container,
    argv: Option<&mut Vec<String>>,
) {
    let entrypoint = keys.get("entrypoint");

    match argv {
        _ if !container.entrypoint.is_empty() && has_text => {
            entrypoint.fail("it would get `sh -c` as arguments: write the command as a list");
        }
        // The command is meant for the file's entrypoint, or for the image's.
        _ if !container.entrypoint.is_empty() || !(has_text || entrypoint.is_list()) => {}
        None => container.entrypoint = ["sh", "-c", "exec \"$@\"", "sh"].map(str::to_owned).into(),
        Some(argv) if argv.is_empty() => entrypoint.fail("it is empty, so there must be a command"),
        Some(argv) => container.entrypoint = argv.drain(..if has_text { 2 } else { 1 }).collect(),
    }
}

fn variable(name: &str, value: &Field<'_>) -> pb::Pair {
    pb::Pair { name: name.to_owned(), value: value.text() }
}

const INTERRUPTIONS: [(&str, bool); 2] = [("rerun", false), ("fail", true)];

/// Reads volumes: a list of names, or a table of their paths in a container.
fn volumes(field: &Field<'_>) -> Vec<v2::VolumeMount> {
    if field.is_list() || field.is_text() {
        return field.list(|item| message!(v2::VolumeMount { name: item.parsed(volume_name) }));
    }
    field.entries(|name, path| message!(v2::VolumeMount { name: name.to_owned(), path: path.text() }))
}

fn volume_name(text: &str) -> Result<String, String> {
    if text.contains([':', '/']) {
        return Err(
            "a list has names, and the executor chooses their directories; to set a path in a container, \
                    write volumes = { data = \"/var/lib/data\" }"
                .to_owned(),
        );
    }
    Ok(text.to_owned())
}

/// Reads named ports: a table of numbers, or a list of names for which the cluster chooses them.
fn ports(field: &Field<'_>) -> Vec<v2::Port> {
    if field.is_list() || field.is_text() {
        return field.list(|item| message!(v2::Port { name: item.parsed(port_name) }));
    }

    field.entries(|name, value| {
        let mut port = message!(v2::Port { name: name.to_owned() });
        if value.is_text() {
            port.number = value.parsed(host_port);
        } else {
            value.table(|both| {
                port.number = both.get("host").parsed(host_port);
                port.container = both.get("container").count(PORTS);
            });
        }
        port
    })
}

fn port_name(text: &str) -> Result<String, String> {
    match text.parse::<u16>() {
        Ok(number) => Err(format!("a list has names; for a fixed port, write ports = {{ http = {number} }}")),
        Err(_) if text.contains(':') => {
            Err("a list has names; to map a port, write ports = { http = { host = 8080, container = 80 } }"
                .to_owned())
        }
        Err(_) => Ok(text.to_owned()),
    }
}

fn host_port(text: &str) -> Result<u32, String> {
    match parse_number(text, 1, PORTS.into()) {
        _ if text.eq_ignore_ascii_case("any") => Ok(0),
        _ if text.contains(':') => Err("to map a port, write { host = 8080, container = 80 }".to_owned()),
        parsed => parsed.map(|number| number as u32).map_err(|why| format!("{why}, or any")),
    }
}

fn publish_rule(keys: &Keys<'_>) -> v2::PublishRule {
    message!(v2::PublishRule {
        port: keys.get("port").text(),
        key: keys.get("key").text(),
        value: keys.get("value").text(),
    })
}

fn secret(keys: &Keys<'_>) -> v2::Secret {
    let secret = message!(v2::Secret {
        variable: keys.get("variable").text(),
        path: keys.get("path").text(),
        key: keys.get("key").text(),
        file: keys.get("file").text(),
        restart: keys.get("restart").flag(),
    });

    if secret.restart && secret.key.is_empty() {
        keys.get("restart").fail("only a secret from a key can restart its job: files are not watched");
    }
    secret
}

fn health(keys: &Keys<'_>) -> v2::HealthCheck {
    let mut health = check(keys);
    health.start_within_ms = keys.get("start_within").milliseconds();
    health
}

/// Reads the keys that health checks and readiness checks share.
fn check(keys: &Keys<'_>) -> v2::HealthCheck {
    let (port, port_name) = keys.get("port").parsed(|text| {
        if text.starts_with(char::is_alphabetic) {
            return Ok((0, text.to_owned()));
        }
        Ok((parse_number(text, 1, PORTS.into())? as u32, String::new()))
    });

    message!(v2::HealthCheck {
        http: keys.get("http").text(),
        argv: command(&keys.get("command")),
        port: port,
        port_name: port_name,
        interval_ms: keys.get("interval").milliseconds(),
        timeout_ms: keys.get("timeout").milliseconds(),
        failures: keys.get("failures").count(1_000),
    })
}

fn retry(keys: &Keys<'_>) -> v2::RetryPolicy {
    message!(v2::RetryPolicy {
        max_failures: keys.get("max_failures").count(RETRY_FAILURES.0),
        backoff_initial_ms: keys.get("backoff").milliseconds(),
        backoff_max_ms: keys.get("backoff_max").milliseconds(),
        backoff_growth_percent: keys.get("growth_percent").count(BACKOFF_GROWTH_PERCENT.1),
        reset_after_ms: keys.get("reset_after").milliseconds(),
    })
}

fn update(keys: &Keys<'_>) -> v2::UpdatePolicy {
    let rules = [("rollback", false), ("halt", true)];
    let orders = [("stop-first", false), ("start-first", true)];

    message!(v2::UpdatePolicy {
        parallel: keys.get("parallel").count(JOB_TASKS),
        healthy_for_ms: keys.get("healthy_for").milliseconds(),
        deadline_ms: keys.get("deadline").milliseconds(),
        halt_on_failure: keys.get("on_failure").parsed(|text| one_of(text, "rule", &rules)),
        start_first: keys.get("order").parsed(|text| one_of(text, "order", &orders)),
        canaries: keys.get("canaries").count(CANARIES),
        promote_after_ms: keys.get("promote_after").milliseconds(),
    })
}

fn disconnect(keys: &Keys<'_>) -> v2::DisconnectPolicy {
    let replace_after = keys.get("replace_after");
    if !replace_after.is_set() {
        replace_after.fail(
            "it is missing: say when a task that is cut off is started elsewhere, such as after \"5m\"",
        );
    }

    message!(v2::DisconnectPolicy { replace_after_ms: replace_after.milliseconds() })
}

/// Reads a schedule: a table, or a text that stands for its `cron`.
fn schedule(field: &Field<'_>) -> Option<v2::Schedule> {
    if field.is_text() {
        return Some(message!(v2::Schedule { cron: field.text() }));
    }

    field.table(|keys| {
        message!(v2::Schedule {
            cron: keys.get("cron").text(),
            time_zone: keys.get("time_zone").text(),
            skip_after_ms: keys.get("skip_after").milliseconds(),
            overlap: keys.get("overlap").parsed(|text| one_of(text, "rule", &OVERLAPS)).into(),
            history: keys.get("history").count(RUN_HISTORY.0),
        })
    })
}

/// The words for [`Overlap`], in the order of the variants' numbers, which serve as indexes.
pub(super) const OVERLAPS: [(&str, Overlap); 3] =
    [("skip", Overlap::Unspecified), ("allow", Overlap::Allow), ("replace", Overlap::Replace)];

fn step(keys: &Keys<'_>) -> v2::Step {
    let mut container = container(keys);
    if let Some(container) = &mut container {
        bypass_entrypoint(keys, keys.get("command").is_text(), container, None);
    }

    message!(v2::Step {
        name: keys.get("name").text(),
        argv: command(&keys.get("command")),
        tasks: keys.get("tasks").count(JOB_TASKS),
        after: keys.get("after").list(Field::text),
        resources: resources(keys),
        container: container,
    })
}

fn placement(keys: &Keys<'_>) -> v2::Placement {
    message!(v2::Placement {
        required: keys.get("required").list(|item| item.parsed(selector::parse)).concat(),
        preferred: keys.get("preferred").list(|item| item.parsed(selector::parse)).concat(),
        spread: keys.get("spread").text(),
        apart: keys.get("apart").list(Field::text),
        drain_order: keys.get("drain_order").signed(),
    })
}

/// Reads a list of tables.
fn tables<T: Default>(field: &Field<'_>, read: impl Fn(&Keys<'_>) -> T) -> Vec<T> {
    field.list(|item| item.table(&read).unwrap_or_default())
}

fn resources(of: &Keys<'_>) -> Vec<pb::Amount> {
    of.get("resources").entries(|name, amount| {
        // Kubernetes and Compose nest the amounts under `requests`, `limits` or `reservations`.
        if ["cpu", "cpus", "memory"].iter().any(|key| amount.has_key(key)) {
            amount.fail("put `cpu` and `memory` directly under `resources`");
            return pb::Amount::default();
        }
        amount.parsed(|text| parse_amount(name, text))
    })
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
fn file(keys: &Keys<'_>, beside: &Path) -> v2::File {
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

    message!(v2::File {
        path: keys.get("path").text(),
        content: copied.unwrap_or(content).into(),
        executable: keys.get("executable").flag(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The errors of a job file that has only the key at this dotted path.
    fn errors(path: &str) -> String {
        let text = format!("{path} = \"x\"");
        let name = Path::new("job.toml");
        of_documents([(name, document::parse(name, &text))], &Values::default())
            .err()
            .map(|it| it.message)
            .unwrap_or_default()
    }

    #[test]
    fn each_foreign_key_gets_its_advice_and_each_suggested_key_exists() {
        for (table, names, advice) in FOREIGN_KEYS {
            for name in names.split('|') {
                let found = errors(format!("{table}.{name}").trim_start_matches('.'));
                assert!(found.contains(&format!("{name}: there is no such key; {advice}")), "{found}");
            }
            for key in advice.split('`').skip(1).step_by(2) {
                assert!(!errors(key).contains("no such key"), "{key}");
            }
        }
    }

    #[test]
    fn foreign_keys_are_found_in_any_spelling() {
        for (path, wanted) in [
            ("env", "`environment`"),
            ("Count", "`tasks`"),
            ("apiVersion", "Kubernetes"),
            ("workingDir", "`directory`"),
            ("update.max-parallel", "`update.parallel`"),
            ("resources.limits.cpu", "directly under `resources`"),
        ] {
            assert!(errors(path).contains(wanted), "{}", errors(path));
        }
    }
}
