//! A job as the lines of a file. `job export` prints them, and `job plan` compares them.

use super::{
    file::{OVERLAPS, PULLS},
    selector,
    substitution::is_variable,
};
use crate::config::values::format_duration;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_core::{
    command::references,
    offer::{MEMORY, shown},
};
use quorate_proto::{
    v1 as pb,
    v2::{self, JobDefinition},
};
use std::time::Duration;
use toml::{Table, Value};

/// Only a file with this key can refer to ports.
const VARIABLES: &str = "variables";

/// One key of a file with its value.
pub(super) struct Line {
    pub(super) key: &'static str,
    pub(super) value: Value,
    /// The value may be what the job gets without the key.
    pub(super) has_default: bool,
}

impl Line {
    fn text(&self) -> String {
        let Self { key, value, .. } = self;

        match value {
            Value::Array(tables) if tables.iter().all(Value::is_table) => {
                let rows = String::from_iter(tables.iter().map(|table| format!("    {table},\n")));
                format!("{key} = [\n{rows}]\n")
            }
            _ => format!("{key} = {value}\n"),
        }
    }
}

/// The lines of a file, in the order in which people write them. Tables are dotted keys, so each line stands by itself.
pub(super) struct Lines(pub(super) Vec<Line>);

/// Whether a value is what a field has that is not set.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::String(text) => text.is_empty(),
        Value::Integer(number) => *number == 0,
        Value::Boolean(flag) => !flag,
        Value::Array(items) => items.is_empty(),
        Value::Table(table) => table.is_empty(),
        Value::Float(_) | Value::Datetime(_) => false,
    }
}

/// A table of those fields that are set.
fn table<const N: usize>(fields: [(&str, Value); N]) -> Value {
    let set = fields.into_iter().filter(|(_, value)| !is_unset(value));
    Value::Table(set.map(|(key, value)| (key.to_owned(), value)).collect())
}

fn list<T>(items: &[T], value: impl Fn(&T) -> Value) -> Value {
    Value::Array(items.iter().map(value).collect())
}

fn text(text: &str) -> Value {
    text.into()
}

fn texts(items: &[String]) -> Value {
    list(items, |item| text(item))
}

fn time(ms: u64) -> Value {
    if ms == 0 { text("") } else { format_duration(Duration::from_millis(ms)).into() }
}

fn amounts(amounts: &[pb::Amount]) -> Value {
    Value::Table(amounts.iter().map(|it| (it.name.clone(), shown(&it.name, it.amount).into())).collect())
}

/// Bytes as the value of a key for text, or else as that of a key for base64.
fn text_or_base64(bytes: &[u8]) -> (Value, Value) {
    match str::from_utf8(bytes) {
        Ok(content) => (text(content), text("")),
        Err(_) => (text(""), STANDARD.encode(bytes).into()),
    }
}

/// The word for the number of an enum's variant.
fn word<T>(words: &[(&str, T)], number: i32) -> Value {
    text(usize::try_from(number).ok().and_then(|at| words.get(at)).map_or("", |(word, _)| word))
}

impl Lines {
    pub(super) fn of(id: &str, job: &JobDefinition) -> Self {
        let mut lines = Self(Vec::new());
        lines.add("id", id);
        if job.expands_ports {
            lines.0.push(Line { key: VARIABLES, value: Table::new().into(), has_default: false });
        }
        lines.program(job);
        lines.inputs(job);
        lines.placement(job);
        lines.network(job);
        lines.changes(job);
        lines.times(job);
        lines
    }

    pub(super) fn text(&self) -> String {
        let text = String::from_iter(self.0.iter().map(Line::text));
        let has_variables = self.0.iter().any(|line| line.key == VARIABLES);
        if has_variables { references::escape(&text, is_variable) } else { text }
    }

    fn add(&mut self, key: &'static str, value: impl Into<Value>) {
        self.push(key, value.into(), false);
    }

    /// Adds a key for which the cluster fills in a default.
    fn add_unless_default(&mut self, key: &'static str, value: impl Into<Value>) {
        self.push(key, value.into(), true);
    }

    fn push(&mut self, key: &'static str, value: Value, has_default: bool) {
        if !is_unset(&value) {
            self.0.push(Line { key, value, has_default });
        }
    }

    fn program(&mut self, job: &JobDefinition) {
        match (&job.engine, job.r#type()) {
            (Some(engine), _) => {
                let (config, base64) = text_or_base64(&engine.config);
                self.add("type", text(&engine.r#type));
                self.add("config", config);
                self.add("config_base64", base64);
            }
            (None, v2::JobType::Service) => self.add("type", "service"),
            (None, v2::JobType::System) => self.add("type", "system"),
            (None, _) => self.add("type", "batch"),
        }

        if let Some(container) = &job.container {
            self.add("image", text(&container.image));
            self.add("entrypoint", texts(&container.entrypoint));
            self.add_unless_default("pull", word(&PULLS, container.pull));
            if container.shared_memory_bytes != 0 {
                self.add("shared_memory", shown(MEMORY, container.shared_memory_bytes));
            }
        }
        self.add("command", texts(&job.argv));
        if let Some(tasks) = job.tasks {
            // Here 0 is a value, and does not stand for the default.
            self.0.push(Line { key: "tasks", value: tasks.into(), has_default: true });
        }

        let step = |step: &v2::Step| {
            let container = step.container.clone().unwrap_or_default();
            let shared_memory = Some(container.shared_memory_bytes).filter(|bytes| *bytes != 0);
            table([
                ("name", text(&step.name)),
                ("image", text(&container.image)),
                ("entrypoint", texts(&container.entrypoint)),
                ("pull", if container.pull == 0 { text("") } else { word(&PULLS, container.pull) }),
                ("shared_memory", shared_memory.map(|bytes| shown(MEMORY, bytes)).unwrap_or_default().into()),
                ("command", texts(&step.argv)),
                ("tasks", if step.tasks == 1 { 0 } else { step.tasks }.into()),
                ("after", texts(&step.after)),
                ("resources", amounts(&step.resources)),
            ])
        };
        self.add("steps", list(&job.steps, step));
        self.add("after", texts(&job.after));
    }

    fn inputs(&mut self, job: &JobDefinition) {
        let variables = job.environment.iter().map(|it| (it.name.clone(), text(&it.value)));
        self.add("environment", Table::from_iter(variables));
        self.add("inherit_environment", job.inherit_environment);
        self.add("directory", text(&job.working_directory));

        let file = |file: &v2::File| {
            let (content, base64) = text_or_base64(&file.content);
            let executable = file.executable.into();
            table([
                ("path", text(&file.path)),
                ("content", content),
                ("base64", base64),
                ("executable", executable),
            ])
        };
        self.add("files", list(&job.files, file));

        let secret = |secret: &v2::Secret| {
            table([
                ("variable", text(&secret.variable)),
                ("path", text(&secret.path)),
                ("key", text(&secret.key)),
                ("file", text(&secret.file)),
                ("restart", secret.restart.into()),
            ])
        };
        self.add("secrets", list(&job.secrets, secret));

        if job.volumes.iter().all(|it| it.path.is_empty()) {
            self.add("volumes", list(&job.volumes, |it| text(&it.name)));
        } else {
            self.add(
                "volumes",
                Table::from_iter(job.volumes.iter().map(|it| (it.name.clone(), text(&it.path)))),
            );
        }
        self.add("abandon_volumes_after", time(job.abandon_volumes_after_ms));
    }

    fn placement(&mut self, job: &JobDefinition) {
        self.add_unless_default("slots", job.slots_per_task);
        self.add("resources", amounts(&job.resources));
        self.add("project", text(&job.project));
        self.add("priority", job.priority);

        if let Some(placement) = &job.placement {
            self.add("placement.required", list(&placement.required, |it| selector::written(it).into()));
            self.add("placement.preferred", list(&placement.preferred, |it| selector::written(it).into()));
            self.add("placement.spread", text(&placement.spread));
            self.add("placement.apart", texts(&placement.apart));
            self.add("placement.drain_order", placement.drain_order);
        }
    }

    fn network(&mut self, job: &JobDefinition) {
        let port = |port: &v2::Port| {
            let host = if port.number == 0 { text("any") } else { port.number.into() };
            if port.container == 0 {
                host
            } else {
                table([("host", host), ("container", port.container.into())])
            }
        };
        self.add("ports", Table::from_iter(job.ports.iter().map(|it| (it.name.clone(), port(it)))));
        self.add("first_port", job.first_port);

        let rule = |rule: &v2::PublishRule| {
            table([("port", text(&rule.port)), ("key", text(&rule.key)), ("value", text(&rule.value))])
        };
        self.add("publish", list(&job.publish, rule));

        if let Some(health) = &job.health {
            self.add("health.http", text(&health.http));
            self.add("health.command", texts(&health.argv));
            self.add("health.port", health.port);
            self.add("health.port", text(&health.port_name));
            self.add_unless_default("health.interval", time(health.interval_ms));
            self.add_unless_default("health.timeout", time(health.timeout_ms));
            self.add_unless_default("health.start_within", time(health.start_within_ms));
            self.add_unless_default("health.failures", health.failures);
        }
        if let Some(readiness) = &job.readiness {
            self.add("readiness.http", text(&readiness.http));
            self.add("readiness.command", texts(&readiness.argv));
            self.add("readiness.port", readiness.port);
            self.add("readiness.port", text(&readiness.port_name));
            self.add_unless_default("readiness.interval", time(readiness.interval_ms));
            self.add_unless_default("readiness.timeout", time(readiness.timeout_ms));
            self.add_unless_default("readiness.failures", readiness.failures);
        }
    }

    fn changes(&mut self, job: &JobDefinition) {
        if let Some(retry) = &job.retry {
            self.add_unless_default("retry.max_failures", retry.max_failures);
            self.add_unless_default("retry.backoff", time(retry.backoff_initial_ms));
            self.add_unless_default("retry.backoff_max", time(retry.backoff_max_ms));
            self.add_unless_default("retry.growth_percent", retry.backoff_growth_percent);
            self.add_unless_default("retry.reset_after", time(retry.reset_after_ms));
        }

        if let Some(update) = &job.update {
            self.add_unless_default("update.parallel", update.parallel);
            self.add_unless_default("update.healthy_for", time(update.healthy_for_ms));
            self.add_unless_default("update.deadline", time(update.deadline_ms));
            self.add_unless_default(
                "update.on_failure",
                if update.halt_on_failure { "halt" } else { "rollback" },
            );
            if update.start_first {
                self.add("update.order", "start-first");
            }
            self.add("update.canaries", update.canaries);
            self.add("update.promote_after", time(update.promote_after_ms));
        }
    }

    fn times(&mut self, job: &JobDefinition) {
        if let Some(schedule) = &job.schedule {
            self.add("schedule.cron", text(&schedule.cron));
            self.add_unless_default("schedule.time_zone", text(&schedule.time_zone));
            self.add("schedule.skip_after", time(schedule.skip_after_ms));
            self.add_unless_default("schedule.overlap", word(&OVERLAPS, schedule.overlap));
            self.add_unless_default("schedule.history", schedule.history);
        }

        self.add("time_limit", time(job.time_limit_ms));
        self.add("task_time_limit", time(job.task_time_limit_ms));
        if let Some(policy) = job.disconnect {
            self.add("disconnect.replace_after", time(policy.replace_after_ms));
        }
        if job.fail_if_interrupted {
            self.add("on_interruption", "fail");
        }
        self.add("stop_delay", time(job.stop_delay_ms));
        self.add_unless_default("stop_timeout", time(job.stop_timeout_ms));
        self.add_unless_default("keep", time(job.keep_ms));
        if job.output_limit_bytes != 0 {
            self.add_unless_default("output_limit", shown(MEMORY, job.output_limit_bytes));
        }
    }
}
