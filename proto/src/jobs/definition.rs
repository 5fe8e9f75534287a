//! Converts between a [`JobDefinition`] and the two parts in which a cluster keeps it: a specification of `quorate.v1`, and a
//! *tail*. The tail is the definition without all that the specification says.
//!
//! So a new field of the definition needs no line here: it stays in the tail. The messages inside the definition are taken apart
//! without `..`, so that the compiler asks what becomes of a new field of theirs.

use super::{compat::crontab_of, selectors};
use crate::{
    v1,
    v2::{self, JobDefinition},
};
use core::mem::take;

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
    Schedule = Schedule { cron, time_zone, skip_after_ms, overlap, history }
}

impl From<v1::Step> for v2::Step {
    fn from(v1::Step { name, argv, tasks, after, resources }: v1::Step) -> Self {
        Self { name, argv, tasks, after, resources, container: None }
    }
}

/// Leaves out the step's container, which only a tail can hold.
impl From<v2::Step> for v1::Step {
    fn from(v2::Step { name, argv, tasks, after, resources, container: _ }: v2::Step) -> Self {
        Self { name, argv, tasks, after, resources }
    }
}

impl From<v1::JobChange> for v2::JobChange {
    fn from(v1::JobChange { id, effect, version }: v1::JobChange) -> Self {
        Self { id, effect, version }
    }
}

impl v2::Job {
    /// The job with this status, whose tail is in that of its reply.
    #[must_use]
    pub fn new(mut status: v1::JobStatus, tail: &v2::ReplyTail) -> Self {
        let record = status.job.get_or_insert_default();
        let specification = record.specification.take().unwrap_or_default();

        Self {
            id: record.id.clone(),
            submitted: specification.options.is_none(),
            definition: Some(JobDefinition::joined(specification, tail.of_job(&record.id))),
            rollout: record.progress().rollout_kind().into(),
            missed_run: record.missed_run().unwrap_or_default().to_owned(),
            health: tail.health_of(&record.id).cloned(),
            hold: tail.hold_of(&record.id).cloned(),
            usage: tail.measured.iter().flat_map(|it| &it.tasks).cloned().collect(),
            status: Some(status),
        }
    }
}

impl v2::UpdateHold {
    /// Whether the update has nothing to do until another job is ready, or until its promotion.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        !self.awaits.is_empty() || self.healthy_since_ms != 0
    }
}

impl v2::Health {
    /// The word that users see.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Unspecified => "unknown",
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Down => "down",
        }
    }
}

impl v2::PlanJobReply {
    /// The plan with the tail of its reply.
    #[must_use]
    pub fn new(plan: v1::PlanJobReply, tail: &v2::ReplyTail) -> Self {
        let v1::PlanJobReply { change, current, wanted, warnings, notes } = plan;
        let current_tail = change.as_ref().and_then(|change| tail.of_job(&change.id));

        Self {
            current: current.map(|it| JobDefinition::joined(*it, current_tail)),
            wanted: wanted.map(|it| JobDefinition::joined(*it, tail.wanted.as_ref())),
            change: change.map(Into::into),
            warnings,
            notes,
        }
    }
}

/// From the parts to the definition.
impl JobDefinition {
    /// The definition that gives this specification and this tail when it is applied. What the cluster has filled in, and refuses
    /// from a user, is left out. The specification is one that a cluster has checked, in which 0 tasks are none.
    #[must_use]
    pub fn joined(specification: v1::JobSpecification, tail: Option<&Self>) -> Self {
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
            tasks: Some(tasks),
            slots_per_task,
            retry: retry.map(Into::into),
            stop_timeout_ms,
            output_limit_bytes,
            keep_ms,
            ..tail.cloned().unwrap_or_default()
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

    /// Whether it has `update.start_first`. A tail says that too.
    #[must_use]
    pub fn starts_first(&self) -> bool {
        self.update.is_some_and(|update| update.start_first)
    }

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
        let of_tail = self.update.unwrap_or_default();
        self.update =
            update.map(|v1::UpdatePolicy { parallel, healthy_for_ms, deadline_ms, halt_on_failure }| {
                v2::UpdatePolicy { parallel, healthy_for_ms, deadline_ms, halt_on_failure, ..of_tail }
            });
        self.schedule = schedule.map(|it| v2::Schedule { cron: crontab_of(&it.cron), ..it.into() });
        self.after = after;
        self.add_steps(steps);
        self.engine = engine.map(|engine| v2::Engine { r#type: engine.r#type, config: engine.config });

        // A secret has its value only on the way to an executor.
        for v1::Secret { variable, path, key, file, value: _ } in secrets {
            self.secrets.push(v2::Secret { variable, path, key, file, restart: false });
        }
    }

    /// The tail lists only the steps that have a container.
    fn add_steps(&mut self, steps: Vec<v1::Step>) {
        let of_tail = core::mem::replace(&mut self.steps, converted(steps));
        for v2::Step { name, container, .. } in of_tail {
            if let Some(step) = self.steps.iter_mut().find(|step| step.name == name) {
                step.container = container;
            }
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

        let tail = self.placement.take().unwrap_or_default();
        let required = v2::Selector::joined(converted(required), &tail.required);
        let preferred = v2::Selector::joined(converted(preferred), &tail.preferred);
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
            self.container =
                Some(v2::Container { image, entrypoint, pull, ..self.container.take().unwrap_or_default() });
            inner_ports = ports;
        }
        for v1::Port { name, number } in ports {
            let container =
                inner_ports.iter().find(|inner| inner.name == name).map_or(0, |inner| inner.number);
            self.ports.push(v2::Port { name, number, container });
        }
    }
}

/// From the definition to its parts.
impl JobDefinition {
    /// The definition of a request.
    ///
    /// # Errors
    /// The request has none.
    pub fn required(given: Option<Self>) -> Result<Self, v1::Refusal> {
        given.ok_or_else(|| invalid("definition is missing: there is nothing to run".to_owned()))
    }

    /// Refuses what the parts would take for something else. The cluster checks all the rest.
    fn check(&self) -> Result<(), String> {
        if self.r#type() == v2::JobType::Unspecified {
            return Err(format!("type is {}: it must be 1 (batch), 2 (service) or 3 (system)", self.r#type));
        }

        match (self.tasks, self.without_own_tasks()) {
            (Some(tasks), Some(why)) => return Err(format!("tasks is {tasks} for the job: {why}")),
            (Some(0), None) if self.r#type() == v2::JobType::Batch => {
                return Err(
                    "tasks is 0: a batch job has at least one; only a service can have none".to_owned()
                );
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

        if let Some(placement) = &self.placement {
            selectors::check("placement.required", &placement.required)?;
            selectors::check("placement.preferred", &placement.preferred)?;
        }
        Ok(())
    }

    /// The specification and the tail; `None` if the specification says everything. It has 0 tasks only if the service is to have
    /// none.
    ///
    /// # Errors
    /// It names the field that is wrong.
    pub fn split(mut self) -> Result<(v1::JobSpecification, Option<Self>), v1::Refusal> {
        self.check().map_err(invalid)?;

        let options = self.take_options();
        let r#type = match (self.r#type(), take(&mut self.r#type)) {
            (v2::JobType::System, _) => v1::JobType::Service.into(),
            (_, number) => number,
        };
        let specification = v1::JobSpecification {
            r#type,
            argv: take(&mut self.argv),
            environment: take(&mut self.environment),
            working_directory: take(&mut self.working_directory),
            tasks: self.tasks.take().unwrap_or(1),
            slots_per_task: take(&mut self.slots_per_task),
            retry: self.retry.take().map(Into::into),
            stop_timeout_ms: take(&mut self.stop_timeout_ms),
            output_limit_bytes: take(&mut self.output_limit_bytes),
            keep_ms: take(&mut self.keep_ms),
            options: Some(Box::new(options)),
        };

        Ok((specification, Some(self).filter(|tail| *tail != Self::default())))
    }

    /// The specification that `JobControl.Apply` takes for this definition. `None`: it needs feature level 10.
    ///
    /// # Errors
    /// It names the field that is wrong.
    pub fn into_released(self) -> Result<Option<v1::JobSpecification>, v1::Refusal> {
        let (specification, tail) = self.split()?;

        // In a request of `quorate.v1`, 0 tasks mean 1.
        Ok((tail.is_none() && specification.tasks != 0).then_some(specification))
    }

    fn take_options(&mut self) -> v1::JobOptions {
        let (ports, container) = ports_and_container(take(&mut self.ports), self.take_container());
        let (secrets, restart_on) = secrets_and_restarts(take(&mut self.secrets));
        let (health, health_port) = self.health.take().map(health_and_port).unzip();
        let extension = v1::JobExtension {
            ports,
            health_port: health_port.unwrap_or_default(),
            publish: converted(take(&mut self.publish)),
            stop_delay_ms: take(&mut self.stop_delay_ms),
            restart_on,
            time_limit_ms: take(&mut self.time_limit_ms),
            task_time_limit_ms: take(&mut self.task_time_limit_ms),
            container,
            system: self.r#type() == v2::JobType::System,
        };

        let mut options = v1::JobOptions {
            placement: Some(self.take_rules()),
            inherit_environment: take(&mut self.inherit_environment),
            files: converted(take(&mut self.files)),
            secrets,
            first_port: take(&mut self.first_port),
            health,
            update: self.take_update(),
            schedule: self.schedule.take().map(Into::into),
            after: take(&mut self.after),
            steps: self.take_steps(),
            engine: self.engine.take().map(|v2::Engine { r#type, config }| v1::EngineJob {
                r#type,
                config,
                ..Default::default()
            }),
        };
        options.set_extension(&extension);
        options
    }

    fn take_steps(&mut self) -> Vec<v1::Step> {
        let steps = take(&mut self.steps);
        for step in steps.iter().filter(|step| step.container.is_some()) {
            let (name, container) = (step.name.clone(), step.container.clone());
            self.steps.push(v2::Step { name, container, ..Default::default() });
        }
        converted(steps)
    }

    fn take_update(&mut self) -> Option<v1::UpdatePolicy> {
        let v2::UpdatePolicy {
            parallel,
            healthy_for_ms,
            deadline_ms,
            halt_on_failure,
            start_first,
            canaries,
            promote_after_ms,
        } = self.update.take()?;

        let tail = v2::UpdatePolicy { start_first, canaries, promote_after_ms, ..Default::default() };
        self.update = Some(tail).filter(|tail| *tail != v2::UpdatePolicy::default());
        Some(v1::UpdatePolicy { parallel, healthy_for_ms, deadline_ms, halt_on_failure })
    }

    fn take_container(&mut self) -> Option<v1::Container> {
        let v2::Container { image, entrypoint, pull, shared_memory_bytes } = self.container.take()?;

        self.container =
            (shared_memory_bytes != 0).then(|| v2::Container { shared_memory_bytes, ..Default::default() });
        Some(v1::Container { image, entrypoint, pull, ports: Vec::new() })
    }

    fn take_rules(&mut self) -> v1::PlacementRules {
        let v2::Placement { required, preferred, spread, apart, drain_order } =
            self.placement.take().unwrap_or_default();
        let (required, required_tail) = selectors::split(required);
        let (preferred, preferred_tail) = selectors::split(preferred);

        let tail = v2::Placement { required: required_tail, preferred: preferred_tail, ..Default::default() };
        self.placement = Some(tail).filter(|tail| *tail != v2::Placement::default());

        v1::PlacementRules {
            resources: take(&mut self.resources),
            project: take(&mut self.project),
            priority: take(&mut self.priority),
            required,
            preferred,
            spread,
            apart,
            drain_order,
        }
    }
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
    mut container: Option<v1::Container>,
) -> (Vec<v1::Port>, Option<v1::Container>) {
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
