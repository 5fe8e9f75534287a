//! Holds what an executor starts against what its user has sent. The specifications are those of the requests in the log, and those
//! of steps, runs and workers are derived here: none is read from a record.

use super::{
    Invariant, Ledger,
    agent_rules::attempt_id,
    definitions::{absent, for_executors},
    reading::{Item, job_ended},
};
use bytes::Bytes;
use pb::{JobState, Overlap, client_reply::Body, client_request::Body as Ask};
use quorate_core::{
    command::LogCommand,
    level::{EXTENDED_LEVEL, V2_LEVEL},
    offer,
    state::{ApplyOutcome, RecordId, State},
    types::{AttemptId, Epoch, ExecutorId, Index, JobId},
};
use quorate_proto::{message, v1 as pb, v2};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

const RUN_TIME: &str = "QUORATE_RUN_TIME";

/// What the attempts of one version of a job run.
#[derive(Clone, Debug)]
struct Template {
    specification: pb::JobSpecification,
    tail: Option<v2::JobDefinition>,
    /// The steps that must have finished first.
    after_steps: Vec<String>,
    /// The run of a schedule to which the job belongs, if no other run may go on beside it.
    lone_run: Option<String>,
    /// The logical time that a user has given the run, in Unix seconds.
    time: Option<u64>,
}

/// What the machine of an executor really is.
#[derive(Clone, Copy)]
pub(crate) struct Machine<'a> {
    pub(crate) labels: &'a [pb::Pair],
    pub(crate) reads_tails: bool,
}

/// The state of these rules.
#[derive(Default)]
pub struct Launches {
    /// By the entry that has created the job, its id, and the version. That of a submitted job counts as 1.
    templates: BTreeMap<(u64, String, u32), Arc<Template>>,
    placed: BTreeMap<AttemptId, Arc<Template>>,
    /// The attempts that this cluster has placed since it last reached the feature level that reserves ports.
    with_reserved_ports: BTreeSet<AttemptId>,
    /// The attempts whose executors have said in their labels that they read the extension of a specification.
    with_extension_reader: BTreeSet<AttemptId>,
    /// The executors that have said in a heartbeat that they read tails.
    tail_readers: BTreeSet<ExecutorId>,
}

fn job<'a>(state: &'a State, id: &str) -> Option<&'a pb::Job> {
    state.job(&JobId::parse(id)?)
}

/// What a process notices of its specification. The type of a JobMaster or a job worker decides its command.
fn noticed(it: &pb::JobSpecification) -> impl PartialEq + core::fmt::Debug {
    let options = it.options();
    let command =
        options.engine.is_none().then_some((&it.argv, it.slots_per_task, &options.placement().resources));
    let secrets =
        Vec::from_iter(options.secrets.iter().map(|it| (&it.variable, &it.path, &it.key, &it.file)));
    // The cluster adds variables for the ports and the run's time, which have rules of their own.
    let is_own = |it: &&pb::Pair| !it.name.starts_with("PORT") && it.name != RUN_TIME;
    let environment = Vec::from_iter(it.environment.iter().filter(is_own));
    let pb::JobExtension { stop_delay_ms, mut container, .. } = options.extension();
    // So has the digest that it adds to an image.
    if let Some(pb::Container { image, .. }) = &mut container {
        image.truncate(image.find('@').unwrap_or(image.len()));
    }
    (
        command,
        container,
        (environment, options.inherit_environment || it.options.is_none(), &it.working_directory),
        stop_delay_ms,
        it.stop_timeout_ms,
        options.own_files(),
        &options.health,
        secrets,
    )
}

/// The number that a process is told for the port of this name.
fn told_port(started: &pb::JobSpecification, name: &str) -> Option<u32> {
    let variable = if name.is_empty() { "PORT".to_owned() } else { format!("PORT_{}", name.to_uppercase()) };
    started.environment.iter().find(|it| it.name == variable)?.value.parse().ok()
}

/// A health check that names a port, or uses the main port, must connect to the one that its process is told.
fn with_checked_port(mut sent: pb::JobSpecification, started: &pb::JobSpecification) -> pb::JobSpecification {
    let pb::JobExtension { health_port, container, .. } = sent.options().extension();
    let is_mapped = container
        .iter()
        .flat_map(|it| &it.ports)
        .any(|port| health_port.is_empty() || port.name == health_port);

    // A process in a container is not told the port of the host.
    let port = if is_mapped {
        started.options().health.as_ref().map(|check| check.port)
    } else {
        told_port(started, &health_port)
    };
    if let Some((check, port)) = sent.options.as_mut().and_then(|it| it.health.as_mut()).zip(port)
        && check.port == 0
        && check.argv.is_empty()
    {
        check.port = port;
    }
    sent
}

/// A tail without what the leader adds for an executor: the port of a readiness check, and which volumes have data.
fn without_additions(given: &v2::JobDefinition, sent: Option<&v2::JobDefinition>) -> v2::JobDefinition {
    let mut tail = given.clone();
    tail.volumes.iter_mut().for_each(|volume| volume.has_data = false);

    if let Some((check, sent)) = tail.readiness.as_mut().zip(sent.and_then(|it| it.readiness.as_ref()))
        && sent.port == 0
        && sent.argv.is_empty()
    {
        // A check that is given no port then differs from the one that was sent.
        check.port = u32::from(check.port == 0 && !sent.port_name.is_empty());
    }
    tail
}

impl Template {
    const fn of(specification: pb::JobSpecification, tail: Option<v2::JobDefinition>) -> Self {
        Self { specification, tail, after_steps: Vec::new(), lone_run: None, time: None }
    }

    /// Checks that an attempt of this template may run on a machine.
    fn check_machine(&self, ledger: &mut Ledger, attempt: &AttemptId, machine: Machine<'_>) {
        let Some(tail) = self.tail.as_ref().and_then(for_executors) else { return };
        ledger.check(Invariant::TailKnown, machine.reads_tails, || {
            format!("{attempt} has {tail:?}, and goes to an executor that reads no tails")
        });

        for selector in tail.placement.iter().flat_map(|placement| absent(&placement.required)) {
            let found = machine.labels.iter().find(|label| label.name == selector.label);
            ledger.check(Invariant::LabelAbsent, found.is_none(), || {
                format!("{attempt} requires {selector}, and goes to an executor with {found:?}")
            });
        }
    }

    /// Checks the specification that an attempt of this template is given.
    fn check_specification(&self, ledger: &mut Ledger, attempt: &AttemptId, given: &pb::JobSpecification) {
        let mut expected = with_checked_port(self.specification.clone(), given);
        if self.tail.as_ref().is_some_and(|tail| tail.expands_ports) {
            let numbered = given.options().own_port(attempt.task.number);
            let port = told_port(given, "").or(numbered).unwrap_or(0).to_string();
            expected.environment.iter_mut().for_each(|it| it.value = it.value.replace("${port}", &port));
        }

        // Simulated users choose times in the first minute of 1970.
        let time = given.environment.iter().find(|it| it.name == RUN_TIME).map(|it| it.value.clone());
        let has_time = match self.time {
            Some(second) => time == Some(format!("1970-01-01T00:00:{second:02}Z")),
            // A job that is copied from a run keeps that run's time.
            None if self.specification.environment.iter().any(|it| it.name == RUN_TIME) => time.is_some(),
            None => time.is_some() == (given.r#type() == pb::JobType::Batch && given.options.is_some()),
        };
        ledger.check(Invariant::RunsAsSent, has_time, || {
            format!("{attempt} is given the time {time:?}; its user has asked for {:?}", self.time)
        });

        let sent = noticed(&expected);
        ledger.check(Invariant::RunsAsSent, noticed(given) == sent, || {
            format!("{attempt} is given {:?} in place of {sent:?}", noticed(given))
        });
    }

    /// The template of a child of the job `parent`, which has this one.
    fn derive(&self, parent: &str, child: &str) -> Self {
        let mut derived = self.clone();
        let options = derived.specification.options.get_or_insert_default();

        if let Some(schedule) = options.schedule.take() {
            derived.lone_run = (schedule.overlap() != Overlap::Allow).then(|| child.to_owned());
        } else if let Some(step) =
            options.steps.iter().find(|step| format!("{parent}.{}", step.name) == child)
        {
            derived.after_steps = step.after.iter().map(|name| format!("{parent}.{name}")).collect();
            derived.specification.argv = step.argv.clone();

            let own = self.tail.iter().flat_map(|tail| &tail.steps).find(|it| it.name == step.name);
            let container = own.and_then(|it| it.container.clone());

            // A step has its job's amount of each resource that it does not name.
            let resources = &mut options.placement.get_or_insert_default().resources;
            let amounts = resources.iter().chain(&step.resources).map(|it| (it.name.clone(), it.amount));
            let amounts = BTreeMap::from_iter(amounts);
            *resources = amounts.into_iter().map(|(name, amount)| pb::Amount { name, amount }).collect();

            if let Some(v2::Container { image, entrypoint, pull, shared_memory_bytes, .. }) = container {
                let mut extension = options.extension();
                let ports = extension.container.map(|it| it.ports).unwrap_or_default();
                extension.container = Some(pb::Container { image, entrypoint, pull, ports });
                options.set_extension(&extension);

                let rest = message!(v2::Container { shared_memory_bytes: shared_memory_bytes });
                derived.tail.get_or_insert_default().container = (shared_memory_bytes > 0).then_some(rest);
            }
        } else if options.engine.is_some() {
            // The health check and the stop delay are about the port at which a JobMaster serves.
            options.health = None;
            options.set_extension(&pb::JobExtension { stop_delay_ms: 0, ..options.extension() });
        }
        derived
    }
}

impl Launches {
    /// Notes an entry that has taken effect.
    pub(super) fn applied(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        command: &LogCommand,
        applied: &ApplyOutcome,
    ) {
        if let LogCommand::KnowExecutor { executor, level: V2_LEVEL.., .. } = command {
            self.tail_readers.insert(*executor);
        }

        match (command, &applied.reply.body) {
            (LogCommand::JoinExecutor { .. }, Some(Body::RegisterExecutor(reply))) => {
                self.tail_readers.insert(ExecutorId(reply.executor));
            }
            (LogCommand::SubmitJob { specification, .. }, Some(Body::Job(status))) => {
                let id = status.job.as_ref().map_or("", |job| &job.id);
                self.sent(ledger, state, (id, 0), (specification, None));
            }
            (LogCommand::Jobs { request }, Some(Body::JobChange(change))) => match &request.body {
                Some(Ask::ApplyJob(pb::ApplyJobRequest { specification: Some(sent), .. })) => {
                    self.sent(ledger, state, (&change.id, change.version), (sent, None));
                }
                Some(Ask::ControlJob(it)) if it.action() == pb::JobAction::Run => {
                    self.run(state, &it.id, &change.id, (&[], None));
                }
                Some(Ask::RunJob(it)) => self.run(state, &it.id, &change.id, (&it.parameters, None)),
                _ => {}
            },
            (LogCommand::ApplyJob { request, tail }, Some(Body::JobChange(change)))
                if let Some(sent) = &request.specification =>
            {
                self.sent(ledger, state, (&change.id, change.version), (sent, tail.as_deref()));
            }
            (LogCommand::RunJob { request }, Some(Body::JobChange(change))) => {
                self.run(state, &request.id, &change.id, (&request.parameters, request.time));
            }
            (LogCommand::SetLevel { .. }, _) if state.feature_level() < EXTENDED_LEVEL => self.forget_ports(),
            _ => {}
        }

        for key in &applied.touched {
            match key {
                // A child has what its parent had when it was made.
                RecordId::Job(id) => {
                    _ = state.job(id).and_then(|job| self.template(state, job, job.progress().version));
                }
                RecordId::Task(key) => {
                    let task = state.task(key).filter(|task| task.epoch == state.index().0);
                    if let Some((job, task)) = state.job(&key.job).zip(task) {
                        self.place(
                            ledger,
                            state,
                            AttemptId { task: key.clone(), epoch: Epoch(task.epoch) },
                            job,
                            task,
                        );
                    }
                }
                _ => {}
            }
        }
    }

    /// A request was answered with this version of a job. Processes must notice no difference within one version.
    fn sent(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        (id, version): (&str, u32),
        (sent, tail): (&pb::JobSpecification, Option<&v2::JobDefinition>),
    ) {
        let Some(job) = job(state, id) else { return };
        let key = (job.created_index, id.to_owned(), version.max(1));

        let known = self.templates.insert(key, Arc::new(Template::of(sent.clone(), tail.cloned())));
        let is_same = known.as_ref().is_none_or(|known| noticed(&known.specification) == noticed(sent));
        ledger.check(Invariant::RunsAsSent, is_same, || {
            format!("version {version} of job {id} is {known:?}, and {sent:?} too")
        });

        let has_same_tail = known
            .as_ref()
            .is_none_or(|known| known.tail.as_ref().and_then(for_executors) == tail.and_then(for_executors));
        ledger.check(Invariant::TailExact, has_same_tail, || {
            format!("version {version} of job {id} is {known:?}, and has the tail {tail:?} too")
        });
    }

    /// A user has started the job `run` from the job `of`.
    fn run(&mut self, state: &State, of: &str, run: &str, (parameters, time): (&[pb::Pair], Option<u64>)) {
        let Some((of, run)) = job(state, of).zip(job(state, run)) else { return };
        let Some(template) = self.template(state, of, of.progress().version) else { return };

        // A job without a schedule is copied, so a copy of a JobMaster is a JobMaster and not a worker.
        let mut derived = match of.options().schedule {
            Some(_) => template.derive(&of.id, &run.id),
            None => Template::clone(&template),
        };
        derived.time = time.or(derived.time);
        for variable in &mut derived.specification.environment {
            parameters
                .iter()
                .filter(|it| it.name == variable.name)
                .for_each(|it| variable.value.clone_from(&it.value));
        }
        self.templates.insert((run.created_index, run.id.clone(), 1), Arc::new(derived));
    }

    /// No attempt so far is promised its ports.
    pub(super) fn forget_ports(&mut self) {
        self.with_reserved_ports.clear();
    }

    /// Whether the cluster has promised an attempt that no other has its ports.
    #[must_use]
    pub fn has_own_ports(&self, attempt: &AttemptId) -> bool {
        self.with_reserved_ports.contains(attempt)
    }

    fn template(&mut self, state: &State, of: &pb::Job, version: u32) -> Option<Arc<Template>> {
        let key = (of.created_index, of.id.clone(), version.max(1));
        if let Some(known) = self.templates.get(&key) {
            return Some(Arc::clone(known));
        }

        let parent = job(state, &of.progress().parent)?;
        let derived =
            Arc::new(self.template(state, parent, parent.progress().version)?.derive(&parent.id, &of.id));
        self.templates.insert(key, Arc::clone(&derived));
        Some(derived)
    }

    /// Checks that an attempt is placed only after the steps before it, and after the runs that its run replaces.
    fn place(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        attempt: AttemptId,
        of: &pb::Job,
        task: &pb::Task,
    ) {
        let Some(template) = self.template(state, of, task.version) else {
            return ledger.report(
                Invariant::RunsAsSent,
                format!("{attempt} has version {}, which nobody has sent", task.version),
            );
        };

        if let Some(executor) = state.executor(ExecutorId(task.executor)) {
            let reads_tails = self.tail_readers.contains(&ExecutorId(executor.id));
            template.check_machine(ledger, &attempt, Machine { labels: &executor.labels, reads_tails });
            if executor.label(offer::DELAYS_STOPS).is_some() {
                self.with_extension_reader.insert(attempt.clone());
            } else {
                self.with_extension_reader.remove(&attempt);
            }
        }

        let is_open = |step: &&String| job(state, step).is_some_and(|it| it.state() != JobState::Finished);
        let open = template.after_steps.iter().find(is_open);
        ledger.check_at_stake(Invariant::AfterKept, !template.after_steps.is_empty(), open.is_none(), || {
            format!("{attempt} is placed before {open:?} has finished")
        });

        if let Some(run) = template.lone_run.as_ref().and_then(|run| job(state, run)) {
            // A later version of the schedule may have allowed a retry beside this run.
            let has_versions =
                job(state, &run.progress().parent).is_some_and(|it| it.progress().previous != 0);
            let is_excused =
                |it: &pb::Job| has_versions && it.events.iter().any(|event| event.text == "retried");
            let is_earlier = |it: &&pb::Job| {
                it.progress().parent == run.progress().parent
                    && it.created_index < run.created_index
                    && !is_excused(it)
            };
            let other = state.jobs().map(|(_, job)| job).filter(is_earlier).find(|it| !job_ended(it.state()));
            ledger.check(Invariant::RunOnce, other.is_none(), || {
                format!("{attempt} is placed beside {other:?}")
            });
        }
        self.with_reserved_ports.extend((state.feature_level() >= EXTENDED_LEVEL).then(|| attempt.clone()));
        self.placed.insert(attempt, template);
    }

    /// Checks the tail with which a process is started, and its machine against that.
    pub(crate) fn started_with_tail(
        &self,
        ledger: &mut Ledger,
        attempt: &AttemptId,
        tail: Option<&v2::JobDefinition>,
        machine: Machine<'_>,
    ) {
        // Otherwise a cluster that was given up has placed it.
        let Some(template) = self.placed.get(attempt) else { return };

        template.check_machine(ledger, attempt, machine);
        let given = tail.map(|tail| without_additions(tail, template.tail.as_ref()));
        ledger.check(Invariant::TailExact, given == template.tail.as_ref().and_then(for_executors), || {
            format!("{attempt} is started with the tail {tail:?} in place of {:?}", template.tail)
        });
    }

    /// Checks the specifications in a desired set. A rollout stops the old attempts that are not online yet, so the starts of
    /// processes hardly ever show what an attempt of a replaced version is given.
    pub(crate) fn told(&self, ledger: &mut Ledger, beat: &pb::HeartbeatReply) {
        for desired in &beat.desired {
            if let Some(given) = &desired.specification
                && let Some(attempt) = attempt_id(desired.attempt.as_ref())
                && let Some(template) = self.placed.get(&attempt)
            {
                template.check_specification(ledger, &attempt, given);
            }
        }
    }

    /// Checks the specification with which a process is started. `keys`: the values of all keys, each from an index on.
    pub fn started(
        &self,
        ledger: &mut Ledger,
        keys: &BTreeMap<Bytes, Vec<(Index, Option<Item>)>>,
        attempt: &AttemptId,
        started: &pb::JobSpecification,
    ) {
        // Otherwise a cluster that was given up has placed it.
        let Some(template) = self.placed.get(attempt) else { return };
        template.check_specification(ledger, attempt, started);

        let extension = template.specification.options().extension();
        if self.with_extension_reader.contains(attempt) {
            let is_marked = started.options().extension().system;
            ledger.check(Invariant::RunsAsSent, is_marked == extension.system, || {
                format!("{attempt} has {extension:?}, and its executor is told `system: {is_marked}`")
            });
        }

        let has_port = |port: &pb::Port| {
            let mut inner = extension.container.iter().flat_map(|container| &container.ports);
            let port = inner.find(|it| it.name == port.name).unwrap_or(port);
            told_port(started, &port.name).is_some_and(|it| [0, it].contains(&port.number))
        };
        let is_told = extension.ports.iter().all(has_port);
        ledger.check(Invariant::RunsAsSent, is_told, || {
            format!("{attempt} has {extension:?}, and gets {:?}", started.environment)
        });

        for secret in &started.options().secrets {
            let history = keys.get(secret.key.as_bytes()).map_or(&[][..], Vec::as_slice);
            let (before, since) =
                history.split_at(history.partition_point(|(from, _)| from.0 <= attempt.epoch.0));

            let mut items = [before.last()].into_iter().chain(since.iter().map(Some));
            let is_true =
                items.any(|item| item.and_then(|it| Some(&it.1.as_ref()?.0)) == secret.value.as_ref());
            ledger.check(Invariant::RunsAsSent, is_true, || {
                format!("{attempt} gets {secret:?}; its key had {history:?}")
            });
        }
    }
}
