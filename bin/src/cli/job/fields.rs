//! A job as the keys and values that `quorate job plan` compares. They follow from the [`Lines`] of its file, so a new key needs
//! nothing here.

use super::{
    file::{Kept, PULLS},
    lines::Lines,
};
use crate::config::host::format_amounts;
use quorate_core::offer::{MEMORY, shown};
use quorate_proto::{
    v1 as pb,
    v2::{self, JobDefinition},
};
use siphasher::sip::SipHasher;
use std::collections::BTreeMap;
use toml::Value;

/// The longest content that is shown; a longer one is replaced by its size and a digest.
const SHOWN_BYTES: usize = 60;

/// The keys that are shown otherwise than a file has them: by the names of their items, or shortened.
const RESHAPED: [&str; 9] =
    ["config", "config_base64", "environment", "files", "ports", "publish", "resources", "secrets", "steps"];

/// The values of a job, by their keys in a job file. Keys that are not set are left out.
#[derive(Default)]
pub(crate) struct Fields(pub(crate) BTreeMap<String, String>);

fn list<T: ToString>(items: &[T]) -> String {
    if items.is_empty() {
        String::new()
    } else {
        format!("{:?}", Vec::from_iter(items.iter().map(T::to_string)))
    }
}

fn content(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if text.len() <= SHOWN_BYTES => format!("{text:?}"),
        _ => format!("({} bytes, {:016x})", bytes.len(), SipHasher::new().hash(bytes)),
    }
}

/// A value without the quotes of TOML.
fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => list(&Vec::from_iter(items.iter().map(plain))),
        other => other.to_string(),
    }
}

impl Fields {
    pub(crate) fn of((specification, tail): &Kept) -> Self {
        let job = JobDefinition::joined(specification.clone(), tail.as_ref());
        let mut all = Self::default();

        for line in Lines::of("", &job).0 {
            if !RESHAPED.contains(&line.key) {
                all.add(line.key, plain(&line.value));
            }
        }

        all.add_inputs(&job);
        all.add_work(&job);
        all.add_network(&job);
        all.add_stored_forms(&job, specification);
        all
    }

    /// The keys, with their values, that the other job lacks or has with another value.
    pub(super) fn beyond(self, other: &Self) -> impl Iterator<Item = (String, String)> {
        self.0.into_iter().filter(|(key, value)| other.0.get(key) != Some(value))
    }

    fn add(&mut self, key: &str, value: String) {
        if !value.is_empty() {
            self.0.insert(key.to_owned(), value);
        }
    }

    fn add_inputs(&mut self, job: &JobDefinition) {
        for pb::Pair { name, value } in &job.environment {
            self.add(&format!("environment.{name}"), content(value.as_bytes()));
        }

        for file in &job.files {
            let mode = if file.executable { ", executable" } else { "" };
            self.add(&format!("files.{}", file.path), content(&file.content) + mode);
        }

        for v2::Secret { variable, path, key, file, .. } in &job.secrets {
            let origin = if key.is_empty() { format!("file {file}") } else { format!("key {key}") };
            self.add(&format!("secrets.{variable}{path}"), origin);
        }
    }

    fn add_work(&mut self, job: &JobDefinition) {
        self.add("resources", format_amounts(&job.resources));
        if let Some(engine) = &job.engine {
            self.add("config", content(&engine.config));
        }

        for v2::Step { name, argv, tasks, after, resources, container, .. } in &job.steps {
            if let Some(v2::Container { image, entrypoint, pull, shared_memory_bytes, .. }) = container {
                let pull = PULLS.iter().find(|(_, policy)| i32::from(*policy) == *pull);
                let shared_memory = (*shared_memory_bytes != 0).then(|| shown(MEMORY, *shared_memory_bytes));

                self.add(&format!("steps.{name}.image"), image.clone());
                self.add(&format!("steps.{name}.entrypoint"), list(entrypoint));
                self.add(&format!("steps.{name}.pull"), pull.map_or("", |(word, _)| word).to_owned());
                self.add(&format!("steps.{name}.shared_memory"), shared_memory.unwrap_or_default());
            }
            self.add(&format!("steps.{name}.command"), list(argv));
            self.add(&format!("steps.{name}.tasks"), tasks.to_string());
            self.add(&format!("steps.{name}.after"), list(after));
            self.add(&format!("steps.{name}.resources"), format_amounts(resources));
        }
    }

    fn add_network(&mut self, job: &JobDefinition) {
        for v2::Port { name, number, container, .. } in &job.ports {
            self.add(
                &format!("ports.{name}"),
                if *number == 0 { "any".to_owned() } else { number.to_string() },
            );
            if *container != 0 {
                self.add(&format!("ports.{name}.container"), container.to_string());
            }
        }

        for v2::PublishRule { port, key, value, .. } in &job.publish {
            self.add(&format!("publish.{key}"), format!("{value:?} of port {port}"));
        }
    }

    /// Shows some keys as the cluster stores them and not as a file says them, because scripts read these forms in the JSON.
    fn add_stored_forms(&mut self, job: &JobDefinition, specification: &pb::JobSpecification) {
        // The cluster fills in the command of a registered type.
        self.add("command", list(&specification.argv));
        if job.r#type() != v2::JobType::System {
            self.add("tasks", specification.tasks.to_string());
        }

        self.add("secrets.restart", list(&specification.options().extension().restart_on));
        if let Some(schedule) = &specification.options().schedule {
            self.add("schedule.cron", schedule.cron.clone());
        }

        if let Some(placement) = &job.placement {
            self.add("placement.required", stored_selectors(&placement.required));
            self.add("placement.preferred", stored_selectors(&placement.preferred));
        }
    }
}

fn stored_selectors(selectors: &[v2::Selector]) -> String {
    let stored = selectors.iter().map(|selector| match selector.to_released() {
        Some(released) => released.to_string(),
        None => selector.to_string(),
    });
    list(&Vec::from_iter(stored))
}
