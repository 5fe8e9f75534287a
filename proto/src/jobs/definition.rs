//! Converts between a [`JobDefinition`] and the specification of `quorate.v1` that says the same.
//!
//! Each message is taken apart without `..`, so that the compiler asks what becomes of a new field.

use super::compat::{ANY_VALUE, crontab_of};
use crate::{
    v1,
    v2::{self, JobDefinition},
};

fn invalid(message: String) -> v1::Refusal {
    v1::Refusal { code: v1::RefusalCode::Invalid.into(), message, leader: 0 }
}

fn converted<A: Into<B>, B>(items: Vec<A>) -> Vec<B> {
    items.into_iter().map(Into::into).collect()
}

/// Converts, in both directions, between two messages with the same fields.
macro_rules! alike {
    ($($old:ident = $new:ident { $($field:ident),* })*) => {$(
        impl From<v1::$old> for v2::$new {
            fn from(v1::$old { $($field),* }: v1::$old) -> Self {
                Self { $($field),* }
            }
        }

        impl From<v2::$new> for v1::$old {
            fn from(v2::$new { $($field),* }: v2::$new) -> Self {
                Self { $($field),* }
            }
        }
    )*};
}

alike! {
    JobFile = File { path, content, executable }
    PublishRule = PublishRule { port, key, value }
    RetryPolicy = RetryPolicy { max_failures, backoff_initial_ms, backoff_max_ms, backoff_growth_percent, reset_after_ms }
    UpdatePolicy = UpdatePolicy { parallel, healthy_for_ms, deadline_ms, halt_on_failure }
    Schedule = Schedule { cron, time_zone, skip_after_ms, overlap, history }
    Step = Step { name, argv, tasks, after, resources }
}

impl From<v1::JobChange> for v2::JobChange {
    fn from(v1::JobChange { id, effect, version }: v1::JobChange) -> Self {
        Self { id, effect, version }
    }
}

impl From<v1::JobStatus> for v2::Job {
    fn from(mut status: v1::JobStatus) -> Self {
        let record = status.job.get_or_insert_default();
        let specification = record.specification.take().unwrap_or_default();

        Self {
            id: record.id.clone(),
            submitted: specification.options.is_none(),
            definition: Some(specification.into()),
            rollout: record.progress().rollout_kind().into(),
            missed_run: record.missed_run().unwrap_or_default().to_owned(),
            status: Some(status),
        }
    }
}

/// The definition that gives this specification when it is applied. What the cluster has filled in, and refuses from a user, is
/// left out.
impl From<v1::JobSpecification> for JobDefinition {
    fn from(specification: v1::JobSpecification) -> Self {
        let v1::JobSpecification {
            r#type,
            argv,
            environment,
            working_directory,
            tasks,
            slots_per_task,
            retry,
            stop_timeout_ms,
            output_limit_bytes,
            keep_ms,
            options,
        } = specification;
        let mut definition = Self {
            r#type,
            argv,
            environment,
            working_directory,
            // The tasks of a submitted job, which has no options, always inherit.
            inherit_environment: true,
            tasks: Some(tasks).filter(|tasks| *tasks != 0),
            slots_per_task,
            retry: retry.map(Into::into),
            stop_timeout_ms,
            output_limit_bytes,
            keep_ms,
            ..Default::default()
        };

        if let Some(mut options) = options {
            let extension = options.extension();
            options.set_extension(&v1::JobExtension::default());
            definition.add_options(*options);
            definition.add_extension(extension);
        }

        if definition.engine.is_some() {
            // The command is that of the registered type.
            definition.argv.clear();
        }
        if definition.without_own_tasks().is_some() {
            definition.tasks = None;
        }
        definition
    }
}

impl JobDefinition {
    /// Why the number of tasks is not the job's to say, if it is not.
    fn without_own_tasks(&self) -> Option<&'static str> {
        if self.r#type() == v2::JobType::System {
            Some("a system job has one task on each executor that matches")
        } else if self.engine.is_some() {
            Some("its type decides that")
        } else if !self.steps.is_empty() {
            Some("each step has its own")
        } else {
            None
        }
    }

    fn add_options(&mut self, options: v1::JobOptions) {
        let v1::JobOptions {
            placement,
            inherit_environment,
            files,
            secrets,
            first_port,
            health,
            update,
            schedule,
            after,
            steps,
            engine,
        } = options;

        self.add_placement(placement.unwrap_or_default());
        self.inherit_environment = inherit_environment;
        self.files = converted(files);
        self.first_port = first_port;
        self.health = health.map(health_of);
        self.update = update.map(Into::into);
        self.schedule = schedule.map(|it| v2::Schedule { cron: crontab_of(&it.cron), ..it.into() });
        self.after = after;
        self.steps = converted(steps);
        self.engine = engine.map(|engine| v2::Engine { r#type: engine.r#type, config: engine.config });

        // A secret has its value only on the way to an executor.
        for v1::Secret { variable, path, key, file, value: _ } in secrets {
            self.secrets.push(v2::Secret { variable, path, key, file, restart: false });
        }
    }

    fn add_placement(&mut self, rules: v1::PlacementRules) {
        let v1::PlacementRules {
            resources,
            required,
            preferred,
            spread,
            apart,
            project,
            priority,
            drain_order,
        } = rules;

        self.resources = resources;
        self.project = project;
        self.priority = priority;

        let required = converted(required);
        let preferred = converted(preferred);
        let placement = v2::Placement { required, preferred, spread, apart, drain_order };
        self.placement = Some(placement).filter(|placement| *placement != v2::Placement::default());
    }

    /// Comes after [`add_options`](Self::add_options), because the extension says more about secrets and the health check.
    fn add_extension(&mut self, extension: v1::JobExtension) {
        let v1::JobExtension {
            ports,
            health_port,
            publish,
            stop_delay_ms,
            restart_on,
            time_limit_ms,
            task_time_limit_ms,
            container,
            system,
        } = extension;

        self.publish = converted(publish);
        self.stop_delay_ms = stop_delay_ms;
        self.time_limit_ms = time_limit_ms;
        self.task_time_limit_ms = task_time_limit_ms;
        if system {
            self.set_type(v2::JobType::System);
        }
        if let Some(health) = &mut self.health {
            health.port_name = health_port;
        }
        for secret in &mut self.secrets {
            secret.restart = restart_on.contains(&secret.key);
        }

        let mut inner_ports = Vec::new();
        if let Some(v1::Container { image, entrypoint, pull, ports }) = container {
            self.container = Some(v2::Container { image, entrypoint, pull });
            inner_ports = ports;
        }
        for v1::Port { name, number } in ports {
            let container =
                inner_ports.iter().find(|inner| inner.name == name).map_or(0, |inner| inner.number);
            self.ports.push(v2::Port { name, number, container });
        }
    }

    /// Refuses what a specification cannot say, or would take for something else. The cluster checks all the rest.
    fn check(&self) -> Result<(), String> {
        if self.r#type() == v2::JobType::Unspecified {
            return Err(format!("type is {}: it must be 1 (batch), 2 (service) or 3 (system)", self.r#type));
        }

        match (self.tasks, self.without_own_tasks()) {
            (Some(tasks), Some(why)) => return Err(format!("tasks is {tasks} for the job: {why}")),
            (Some(0), None) => {
                return Err("tasks is 0: a job has at least one task; a pause stops them all".to_owned());
            }
            _ => {}
        }

        if let Some(at) = self.secrets.iter().position(|secret| secret.restart && secret.key.is_empty()) {
            return Err(format!(
                "secrets[{at}].restart is set: only a secret from a key can restart its job"
            ));
        }

        // A specification would take the last file for its extension, if that had the same path.
        if let Some((at, file)) = self.files.iter().enumerate().find(|(_, file)| file.path.starts_with('/')) {
            return Err(format!("files[{at}].path is \"{:.80}\": it must be relative", file.path));
        }

        let placement = self.placement.iter();
        for (field, selectors) in
            placement.flat_map(|it| [("required", &it.required), ("preferred", &it.preferred)])
        {
            let is_wrong =
                |it: &v2::Selector| it.comparison() == v2::Comparison::Exists && !it.values.is_empty();
            if let Some(at) = selectors.iter().position(is_wrong) {
                return Err(format!(
                    "placement.{field}[{at}] has values: it asks only that the label exists"
                ));
            }
        }
        Ok(())
    }
}

/// The specification that `JobControl.Apply` takes for this definition.
impl TryFrom<JobDefinition> for v1::JobSpecification {
    /// It names the field that is wrong.
    type Error = v1::Refusal;

    fn try_from(definition: JobDefinition) -> Result<Self, v1::Refusal> {
        definition.check().map_err(invalid)?;
        let is_system = definition.r#type() == v2::JobType::System;

        let JobDefinition {
            r#type,
            argv,
            container,
            tasks,
            environment,
            inherit_environment,
            working_directory,
            files,
            secrets,
            slots_per_task,
            resources,
            project,
            priority,
            placement,
            ports,
            first_port,
            publish,
            health,
            retry,
            update,
            stop_delay_ms,
            stop_timeout_ms,
            time_limit_ms,
            task_time_limit_ms,
            after,
            schedule,
            steps,
            engine,
            output_limit_bytes,
            keep_ms,
        } = definition;

        let (ports, container) = ports_and_container(ports, container);
        let (secrets, restart_on) = secrets_and_restarts(secrets);
        let (health, health_port) = health.map(health_and_port).unzip();
        let extension = v1::JobExtension {
            ports,
            health_port: health_port.unwrap_or_default(),
            publish: converted(publish),
            stop_delay_ms,
            restart_on,
            time_limit_ms,
            task_time_limit_ms,
            container,
            system: is_system,
        };

        let mut options = v1::JobOptions {
            placement: Some(v1::PlacementRules { resources, project, priority, ..rules_of(placement) }),
            inherit_environment,
            files: converted(files),
            secrets,
            first_port,
            health,
            update: update.map(Into::into),
            schedule: schedule.map(Into::into),
            after,
            steps: converted(steps),
            engine: engine.map(|v2::Engine { r#type, config }| v1::EngineJob {
                r#type,
                config,
                ..Default::default()
            }),
        };
        options.set_extension(&extension);

        Ok(Self {
            r#type: if is_system { v1::JobType::Service.into() } else { r#type },
            argv,
            environment,
            working_directory,
            tasks: tasks.unwrap_or(1),
            slots_per_task,
            retry: retry.map(Into::into),
            stop_timeout_ms,
            output_limit_bytes,
            keep_ms,
            options: Some(Box::new(options)),
        })
    }
}

impl From<v1::Selector> for v2::Selector {
    fn from(v1::Selector { label, comparison, values }: v1::Selector) -> Self {
        if comparison == v1::Comparison::Matches as i32 && values == [ANY_VALUE] {
            return Self { label, comparison: v2::Comparison::Exists.into(), values: Vec::new() };
        }
        Self { label, comparison, values }
    }
}

fn released_selector(v2::Selector { label, comparison, values }: v2::Selector) -> v1::Selector {
    if comparison == v2::Comparison::Exists as i32 {
        return v1::Selector {
            label,
            comparison: v1::Comparison::Matches.into(),
            values: vec![ANY_VALUE.to_owned()],
        };
    }
    v1::Selector { label, comparison, values }
}

fn rules_of(placement: Option<v2::Placement>) -> v1::PlacementRules {
    let v2::Placement { required, preferred, spread, apart, drain_order } = placement.unwrap_or_default();
    let required = required.into_iter().map(released_selector).collect();
    let preferred = preferred.into_iter().map(released_selector).collect();
    v1::PlacementRules { required, preferred, spread, apart, drain_order, ..Default::default() }
}

fn health_of(check: v1::HealthCheck) -> v2::HealthCheck {
    let v1::HealthCheck { http, argv, port, interval_ms, timeout_ms, start_within_ms, failures } = check;
    v2::HealthCheck {
        http,
        argv,
        port,
        port_name: String::new(),
        interval_ms,
        timeout_ms,
        start_within_ms,
        failures,
    }
}

fn health_and_port(check: v2::HealthCheck) -> (v1::HealthCheck, String) {
    let v2::HealthCheck { http, argv, port, port_name, interval_ms, timeout_ms, start_within_ms, failures } =
        check;
    (v1::HealthCheck { http, argv, port, interval_ms, timeout_ms, start_within_ms, failures }, port_name)
}

/// The secrets, and the keys of those that restart the job.
fn secrets_and_restarts(given: Vec<v2::Secret>) -> (Vec<v1::Secret>, Vec<String>) {
    let mut secrets = Vec::new();
    let mut restart_on = Vec::new();

    for v2::Secret { variable, path, key, file, restart } in given {
        if restart {
            restart_on.push(key.clone());
        }
        secrets.push(v1::Secret { variable, path, key, file, value: None });
    }
    (secrets, restart_on)
}

/// The ports on the host, and the container with the ports inside it.
fn ports_and_container(
    given: Vec<v2::Port>,
    container: Option<v2::Container>,
) -> (Vec<v1::Port>, Option<v1::Container>) {
    let mut container = container.map(|v2::Container { image, entrypoint, pull }| v1::Container {
        image,
        entrypoint,
        pull,
        ports: Vec::new(),
    });
    let mut ports = Vec::new();

    for v2::Port { name, number, container: inner } in given {
        if inner != 0 {
            // Without an image this makes a container that the cluster refuses, and so the number is not ignored.
            container.get_or_insert_default().ports.push(v1::Port { name: name.clone(), number: inner });
        }
        ports.push(v1::Port { name, number });
    }
    (ports, container)
}
