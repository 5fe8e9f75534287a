//! A specification as the keys of a file, for `quorate job plan`.

use super::file::{OVERLAPS, PULLS};
use crate::{
    config::{host::format_amounts, values::format_duration},
    output::records,
};
use quorate_core::offer::{MEMORY, shown};
use quorate_proto::v1 as pb;
use siphasher::sip::SipHasher;
use std::{collections::BTreeMap, time::Duration};

/// The longest content that is shown; a longer one is replaced by its size and a digest.
const SHOWN_BYTES: usize = 60;

/// The values of a specification, by their keys in a job file. Keys that are not set are left out.
#[derive(Default)]
pub(crate) struct Fields(pub(crate) BTreeMap<String, String>);

fn time(ms: u64) -> String {
    format_duration(Duration::from_millis(ms))
}

fn list<T: ToString>(items: &[T]) -> String {
    format!("{:?}", items.iter().map(T::to_string).collect::<Vec<_>>())
}

fn content(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if text.len() <= SHOWN_BYTES => format!("{text:?}"),
        _ => format!("({} bytes, {:016x})", bytes.len(), SipHasher::new().hash(bytes)),
    }
}

impl Fields {
    fn add(&mut self, key: &str, value: impl ToString) {
        let value = value.to_string();
        if !["", "0", "0s", "false", "[]"].contains(&value.as_str()) {
            self.0.insert(key.to_owned(), value);
        }
    }

    pub(crate) fn of(job: &pb::JobSpecification) -> Self {
        let mut all = Self::default();
        let retry = job.retry.unwrap_or_default();

        all.add("type", records::type_of(job));
        all.add("command", list(&job.argv));
        all.add("tasks", if job.is_system() { 0 } else { job.tasks });
        all.add("slots", job.slots_per_task);
        all.add("directory", &job.working_directory);
        all.add("stop_timeout", time(job.stop_timeout_ms));
        all.add("output_limit", shown(MEMORY, job.output_limit_bytes));
        all.add("keep", time(job.keep_ms));

        all.add("retry.max_failures", retry.max_failures);
        all.add("retry.backoff", time(retry.backoff_initial_ms));
        all.add("retry.backoff_max", time(retry.backoff_max_ms));
        all.add("retry.growth_percent", retry.backoff_growth_percent);
        all.add("retry.reset_after", time(retry.reset_after_ms));

        job.environment
            .iter()
            .for_each(|it| all.add(&format!("environment.{}", it.name), content(it.value.as_bytes())));

        all.placement(job.options().placement());
        all.inputs(job.options());
        all.policies(job.options());
        all.extension(&job.options().extension());
        all
    }

    fn placement(&mut self, rules: &pb::PlacementRules) {
        self.add("resources", format_amounts(&rules.resources));
        self.add("project", &rules.project);
        self.add("priority", rules.priority);
        self.add("placement.required", list(&rules.required));
        self.add("placement.preferred", list(&rules.preferred));
        self.add("placement.spread", &rules.spread);
        self.add("placement.apart", list(&rules.apart));
        self.add("placement.drain_order", rules.drain_order);
    }

    fn inputs(&mut self, options: &pb::JobOptions) {
        self.add("inherit_environment", options.inherit_environment);
        self.add("first_port", options.first_port);
        self.add("after", list(&options.after));
        options.engine.iter().for_each(|it| self.add("config", content(&it.config)));

        for file in options.own_files() {
            self.add(
                &format!("files.{}", file.path),
                content(&file.content) + if file.executable { ", executable" } else { "" },
            );
        }

        for pb::Secret { variable, path, key, file, .. } in &options.secrets {
            self.add(
                &format!("secrets.{variable}{path}"),
                if key.is_empty() { format!("file {file}") } else { format!("key {key}") },
            );
        }

        for pb::Step { name, argv, tasks, after, resources } in &options.steps {
            self.add(&format!("steps.{name}.command"), list(argv));
            self.add(&format!("steps.{name}.tasks"), tasks);
            self.add(&format!("steps.{name}.after"), list(after));
            self.add(&format!("steps.{name}.resources"), format_amounts(resources));
        }
    }

    fn extension(&mut self, extension: &pb::JobExtension) {
        for pb::Port { name, number } in &extension.ports {
            self.add(
                &format!("ports.{name}"),
                if *number == 0 { "any".to_owned() } else { number.to_string() },
            );
        }
        for pb::PublishRule { port, key, value } in &extension.publish {
            self.add(&format!("publish.{key}"), format!("{value:?} of port {port}"));
        }

        if let Some(container) = &extension.container {
            self.add("image", &container.image);
            self.add("entrypoint", list(&container.entrypoint));
            self.add("pull", PULLS[container.pull() as usize].0);
            container
                .ports
                .iter()
                .for_each(|it| self.add(&format!("ports.{}.container", it.name), it.number));
        }

        self.add("health.port", &extension.health_port);
        self.add("stop_delay", time(extension.stop_delay_ms));
        self.add("secrets.restart", list(&extension.restart_on));
        self.add("time_limit", time(extension.time_limit_ms));
        self.add("task_time_limit", time(extension.task_time_limit_ms));
    }

    fn policies(&mut self, options: &pb::JobOptions) {
        if let Some(it) = &options.health {
            self.add("health.http", &it.http);
            self.add("health.command", list(&it.argv));
            self.add("health.port", it.port);
            self.add("health.interval", time(it.interval_ms));
            self.add("health.timeout", time(it.timeout_ms));
            self.add("health.start_within", time(it.start_within_ms));
            self.add("health.failures", it.failures);
        }

        if let Some(it) = &options.update {
            self.add("update.parallel", it.parallel);
            self.add("update.healthy_for", time(it.healthy_for_ms));
            self.add("update.deadline", time(it.deadline_ms));
            self.add("update.on_failure", if it.halt_on_failure { "halt" } else { "rollback" });
        }

        if let Some(it) = &options.schedule {
            self.add("schedule.cron", &it.cron);
            self.add("schedule.time_zone", &it.time_zone);
            self.add("schedule.skip_after", time(it.skip_after_ms));
            self.add("schedule.overlap", OVERLAPS[it.overlap() as usize].0);
            self.add("schedule.history", it.history);
        }
    }
}
