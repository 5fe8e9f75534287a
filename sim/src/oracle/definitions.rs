//! Holds what users read of their jobs against what they have applied. The definitions are those of the requests in the log, and none
//! is read from a record.

use super::{
    Invariant, Ledger,
    pages::records,
    reading::{RequestView, job_ended, refusal},
};
use crate::{common::wire::Answer, metrics::situation::Situation};
use pb::{JobState, client_reply::Body, client_request::Body as Ask};
use quorate_core::{
    command::LogCommand,
    level::V2_LEVEL,
    state::{ApplyOutcome, RecordId, State},
    types::{Index, JobId},
};
use quorate_proto::{
    message, v1 as pb,
    v2::{self, JobDefinition, request::Body as AskV2},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A version of a job, as it was last applied.
#[derive(Clone, Debug)]
struct Version {
    number: u32,
    definition: Arc<JobDefinition>,
}

/// The state of these rules.
#[derive(Default)]
pub(crate) struct Definitions {
    /// What each job is, from which index on; `None`: deleted.
    history: BTreeMap<String, Vec<(Index, Option<Version>)>>,
    /// The entries with an apply of `quorate.v1` that had to be refused, because it would have dropped something.
    would_have_dropped: BTreeSet<Index>,
}

/// The selectors of a definition or a tail that ask for a label to be absent.
pub(super) fn absent(selectors: &[v2::Selector]) -> impl Iterator<Item = &v2::Selector> {
    selectors.iter().filter(|it| it.comparison() == v2::Comparison::Absent)
}

/// Whether a definition or a tail has an option that only an executor with a durable identity knows.
pub(crate) fn needs_identity(is_batch: bool, definition: &JobDefinition) -> bool {
    definition.fail_if_interrupted
        || definition.readiness.is_some()
        || !definition.volumes.is_empty()
        || (is_batch && definition.disconnect.is_some())
}

/// Whether a definition has an option that came with job actions.
pub(crate) fn needs_job_actions(definition: &JobDefinition) -> bool {
    definition.expands_ports
        || definition.update.is_some_and(|it| it.canaries > 0)
        || definition.steps.iter().any(|step| step.container.is_some())
}

/// The part of a tail that an executor gets, if there is one.
pub(super) fn for_executors(tail: &JobDefinition) -> Option<JobDefinition> {
    let mut tail = tail.clone();
    tail.steps.clear();
    tail.expands_ports = false;
    tail.update = tail.starts_first().then(|| message!(v2::UpdatePolicy { start_first: true }));
    Some(tail).filter(|tail| *tail != JobDefinition::default())
}

/// The definition with which a submitted job is changed for the first time.
fn of_submitted(specification: &pb::JobSpecification) -> JobDefinition {
    let mut definition = JobDefinition::joined(specification.clone(), None);
    let policy = message!(v2::UpdatePolicy { parallel: 1, healthy_for_ms: 10_000, deadline_ms: 600_000 });
    definition.update = (definition.r#type() == v2::JobType::Service).then_some(policy);
    definition
}

fn needs_tail(definition: &JobDefinition) -> bool {
    let placement = definition.placement.iter();
    placement.flat_map(|it| absent(&it.required).chain(absent(&it.preferred))).next().is_some()
        || needs_identity(true, definition)
        || needs_job_actions(definition)
        || definition.update.is_some_and(|it| it.start_first)
        || definition.container.as_ref().is_some_and(|it| it.shared_memory_bytes > 0)
}

/// Whether only feature level 10 can say this definition.
pub(crate) fn needs_v2(definition: &JobDefinition) -> bool {
    needs_tail(definition) || definition.tasks == Some(0)
}

/// Whether a request of `quorate.v1` with so many tasks cannot stand for all that a job has. There, 0 tasks mean 1.
fn would_drop(current: &JobDefinition, tasks: u32) -> bool {
    needs_tail(current) || (current.tasks == Some(0) && tasks <= 1)
}

/// The parts of a definition that simulated users write out, so that no default changes them.
fn written(it: &JobDefinition) -> impl PartialEq {
    let placement = it.placement.clone().filter(|placement| *placement != v2::Placement::default());

    // A restart belongs to a key, whichever of its secrets asks for it.
    let mut secrets = it.secrets.clone();
    for secret in &mut secrets {
        secret.restart = it.secrets.iter().any(|other| other.restart && other.key == secret.key);
    }

    let limits = (it.stop_delay_ms, it.time_limit_ms, it.task_time_limit_ms);

    (
        (it.r#type, it.tasks.unwrap_or(1), placement, &it.project, it.priority, &it.after),
        (&it.argv, &it.environment, secrets, &it.container, &it.ports, limits),
    )
}

impl Definitions {
    fn at(&self, id: &str, index: Index) -> Option<&Version> {
        let history = self.history.get(id)?;
        history[..history.partition_point(|(from, _)| *from <= index)].last()?.1.as_ref()
    }

    /// The versions that a job has had since it was created, the newest first.
    fn life_of(&self, id: &str) -> impl Iterator<Item = &Version> {
        self.history.get(id).into_iter().flatten().rev().map_while(|(_, version)| version.as_ref())
    }

    fn note(&mut self, id: &str, index: Index, version: Option<Version>) {
        self.history.entry(id.to_owned()).or_default().push((index, version));
    }

    /// A new cluster takes over this state.
    pub(super) fn inherit(&mut self, state: &State) {
        for (id, history) in &mut self.history {
            if JobId::parse(id).is_none_or(|id| state.job(&id).is_none()) {
                history.push((state.index(), None));
            }
        }
    }

    /// Checks an entry that is no repetition.
    pub(super) fn applied(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        command: &LogCommand,
        applied: &ApplyOutcome,
    ) {
        match command {
            LogCommand::Jobs { request } if let Some(Ask::ApplyJob(apply)) = &request.body => {
                self.check_nothing_dropped(ledger, state.index(), apply, &applied.reply);
                self.apply(ledger, state.index(), (apply, None), &applied.reply);
            }
            LogCommand::ApplyJob { request, tail } => {
                if state.write_level() < V2_LEVEL {
                    ledger.reach(Situation::DefinedDuringDowngrade);
                }
                self.apply(ledger, state.index(), (request, tail.as_deref()), &applied.reply);
            }
            LogCommand::Jobs { request } if let Some(Ask::ControlJob(control)) = &request.body => {
                check_rollback(ledger, control, &applied.reply);
            }
            LogCommand::SubmitJob { .. }
                if let Some(Body::Job(pb::JobStatus { job: Some(job), .. })) = &applied.reply.body =>
            {
                let definition = Arc::new(of_submitted(job.specification()));
                self.note(&job.id, state.index(), Some(Version { number: 1, definition }));
            }
            LogCommand::SetLevel { .. } if state.feature_level() < V2_LEVEL => self.level_left(ledger, state),
            _ => {}
        }

        let touched = applied.touched.iter().filter_map(|key| match key {
            RecordId::Job(id) => Some(id),
            RecordId::Task(key) => Some(&key.job),
            _ => None,
        });
        for id in BTreeSet::from_iter(touched) {
            self.follow(ledger, state, id);
        }
    }

    /// Checks that an apply of `quorate.v1` is refused if it cannot express all that the job has.
    fn check_nothing_dropped(
        &mut self,
        ledger: &mut Ledger,
        index: Index,
        request: &pb::ApplyJobRequest,
        reply: &pb::ClientReply,
    ) {
        let Some(current) = self.at(&request.id, index) else { return };

        let drops = would_drop(&current.definition, request.specification.as_ref().map_or(0, |it| it.tasks));
        ledger.check(Invariant::NothingDropped, !drops || refusal(reply).is_some(), || {
            format!("entry {index} applies {request:?} to the job {current:?}")
        });
        self.would_have_dropped.extend(drops.then_some(index));
    }

    fn apply(
        &mut self,
        ledger: &mut Ledger,
        index: Index,
        (request, tail): (&pb::ApplyJobRequest, Option<&JobDefinition>),
        reply: &pb::ClientReply,
    ) {
        let id = &request.id;
        let specification = request.specification.clone().unwrap_or_default();
        let current = self.at(id, index).cloned();

        if request.only_new {
            ledger.check(Invariant::OneCreate, current.is_none() || refusal(reply).is_some(), || {
                format!("entry {index} is to create job {id} only if it is new, and changes {current:?}")
            });
        }

        let Some(Body::JobChange(change)) = &reply.body else { return };
        let definition = Arc::new(JobDefinition::joined(specification, tail));

        let is_same = current.is_some_and(|current| current.definition == definition);
        ledger.check(
            Invariant::ReadsBack,
            is_same == (change.effect() == pb::JobEffect::Unspecified),
            || format!("entry {index} is answered {change:?}; the job was just so before: {is_same}"),
        );
        self.note(id, index, Some(Version { number: change.version.max(1), definition }));
    }

    /// Follows a job that an entry has touched, which may be deleted or have gone back to an earlier version.
    fn follow(&mut self, ledger: &mut Ledger, state: &State, id: &JobId) {
        let index = state.index();
        let Some(current) = self.at(id.as_str(), index).cloned() else { return };
        let Some(job) = state.job(id) else { return self.note(id.as_str(), index, None) };

        if current.definition.tasks == Some(0) {
            check_rest(ledger, state, id, job);
        }

        let number = job.progress().version.max(1);
        if number == current.number {
            return;
        }

        let earlier = self.life_of(id.as_str()).find(|it| it.number == number);
        let Some(mut definition) = earlier.map(|it| JobDefinition::clone(&it.definition)) else {
            ledger.check(Invariant::ReadsBack, false, || {
                format!("entry {index} gives job {id} version {number}, which nobody has applied")
            });
            return;
        };

        // The rules of changes check with how many tasks a service goes back.
        if definition.r#type() == v2::JobType::Service {
            definition.tasks = Some(job.specification().tasks);
        }
        self.note(id.as_str(), index, Some(Version { number, definition: Arc::new(definition) }));
    }

    /// Checks that a program of a lower level can read all that is left.
    fn level_left(&self, ledger: &mut Ledger, state: &State) {
        let jobs = state.jobs().filter_map(|(id, _)| self.at(id.as_str(), state.index()));
        let job = jobs.into_iter().find(|it| needs_v2(&it.definition));

        let mut tails = records::<v2::JobRecordTail>(state, b"/_frame/job-versions/");
        tails.retain(|it| it.tail.is_some());
        let orders = records::<v2::Order>(state, b"/_frame/orders/");
        let levels = records::<v2::ExecutorLevel>(state, b"/_frame/executor-levels/");

        let of_catalog = catalog_left(state);

        let kinds: [&[u8]; 5] = [
            b"/_frame/service-claims/",
            b"/_frame/job-images/",
            b"/_frame/executor-absences/",
            b"/_frame/lost-executors/",
            b"/_frame/last-backup/",
        ];
        let is_clean = of_catalog.is_none()
            && kinds.iter().all(|kind| records::<()>(state, kind).is_empty())
            && job.is_none()
            && tails.is_empty()
            && orders.is_empty()
            && levels.is_empty();
        ledger.check(Invariant::LevelLeft, is_clean, || {
            let level = state.feature_level();
            format!(
                "entry {} sets level {level}, and leaves {job:?}, {tails:?}, {orders:?}, {levels:?}, {of_catalog:?}",
                state.index()
            )
        });
    }

    /// Checks an answer about jobs.
    pub(crate) fn answered(&self, ledger: &mut Ledger, request: RequestView<'_>, answer: &Answer) {
        let index = Index(answer.reply.index);

        match (request.body(), request.v2_body(), &answer.reply.body) {
            (Some(Ask::GetJob(_)), _, Some(Body::Job(status))) => self.read(ledger, status, answer),
            (Some(Ask::ListJobs(_)), _, Some(Body::ListJobs(list))) => {
                for status in &list.jobs {
                    self.read(ledger, status, answer);
                }
            }
            (_, Some(AskV2::ApplyJob(sent)), Some(Body::JobChange(change))) => {
                self.acknowledged(ledger, index, sent, change);
            }
            // A master that knows no tails can only ask its leader in `quorate.v1`.
            (_, Some(AskV2::ApplyJob(sent)), Some(Body::Refusal(refusal))) if answer.tail.is_some() => {
                ledger.check(Invariant::NothingDropped, !self.would_have_dropped.contains(&index), || {
                    format!("{sent:?} is carried out in quorate.v1, and refused: {refusal:?}")
                });
            }
            (_, Some(AskV2::GetVersion(asked)), None) => self.version_read(ledger, asked, answer),
            (_, Some(AskV2::PlanJob(sent)), Some(Body::PlanJob(plan))) => {
                self.planned(ledger, sent, plan, answer);
            }
            (Some(Ask::PlanJob(sent)), None, Some(Body::PlanJob(_))) => {
                let tasks = sent.specification.as_ref().map_or(0, |it| it.tasks);
                let current = self.at(&sent.id, index);
                let drops = current.is_some_and(|it| would_drop(&it.definition, tasks));
                ledger.check(Invariant::NothingDropped, !drops, || {
                    format!("{sent:?} is planned as of {index}; the job is {current:?}")
                });
            }
            _ => {}
        }
    }

    /// Checks that a version has the command and the environment with which it was applied.
    fn version_read(&self, ledger: &mut Ledger, asked: &v2::GetVersionRequest, answer: &Answer) {
        let Some(tail) = &answer.tail else { return };
        let versions = self.history.get(&asked.id).into_iter().flatten().filter_map(|(_, it)| it.as_ref());
        let mut applied = versions.filter(|it| it.number == asked.version.max(1)).map(|it| &it.definition);

        let holds = tail
            .version
            .as_ref()
            .is_some_and(|read| applied.any(|it| it.argv == read.argv && it.environment == read.environment));
        ledger
            .check(Invariant::ReadsBack, holds, || format!("{asked:?} is answered with {:?}", tail.version));
    }

    fn read(&self, ledger: &mut Ledger, status: &pb::JobStatus, answer: &Answer) {
        let index = Index(answer.reply.index);
        let job = status.job.as_ref().filter(|job| job.progress.is_some());
        let Some(applied) = job.and_then(|job| self.at(&job.id, index)) else { return };
        let Some(tail) = &answer.tail else { return };

        let read = v2::Job::new(status.clone(), tail);
        ledger.check(Invariant::ReadsBack, read.definition.as_ref() == Some(&applied.definition), || {
            format!("as of {index}, job {} is read as {:?}; applied is {applied:?}", read.id, read.definition)
        });
    }

    /// Checks that the log has what a user has sent: no conversion on the way there may change it.
    fn acknowledged(
        &self,
        ledger: &mut Ledger,
        index: Index,
        sent: &v2::ApplyJobRequest,
        change: &pb::JobChange,
    ) {
        let history = self.history.get(&sent.id).map_or(&[][..], Vec::as_slice);
        // The same entry may have gone back to an earlier version.
        let logged =
            history.iter().find(|(from, _)| *from == index).and_then(|(_, version)| version.as_ref());

        let is_as_sent = logged.zip(sent.definition.as_ref()).is_some_and(|(logged, sent)| {
            // One that was read from the cluster has no default left to fill in.
            let was_read = history.iter().flat_map(|(_, it)| it).any(|it| *it.definition == *sent);
            written(&logged.definition) == written(sent) && (!was_read || *logged.definition == *sent)
        });
        ledger.check(Invariant::ReadsBack, is_as_sent, || {
            format!("{sent:?} is answered {change:?} as of {index}; the log has {logged:?}")
        });
    }

    fn planned(
        &self,
        ledger: &mut Ledger,
        sent: &v2::PlanJobRequest,
        plan: &pb::PlanJobReply,
        answer: &Answer,
    ) {
        let index = Index(answer.reply.index);
        let Some(tail) = &answer.tail else { return };
        let plan = v2::PlanJobReply::new(plan.clone(), tail);
        let applied = self.at(&sent.id, index);

        let has_current = plan.current.as_ref() == applied.map(|it| &*it.definition);
        let has_wanted = plan.wanted.as_ref().map(written) == sent.definition.as_ref().map(written);
        ledger.check(Invariant::ReadsBack, has_current && has_wanted, || {
            format!("{sent:?} is answered {plan:?} as of {index}; applied is {applied:?}")
        });
    }
}

/// Checks that a job which is asked to go back to a certain version gets that one.
fn check_rollback(ledger: &mut Ledger, control: &pb::ControlJobRequest, reply: &pb::ClientReply) {
    let Some(Body::JobChange(change)) = &reply.body else { return };
    if control.action() == pb::JobAction::RollBack && control.version != 0 {
        ledger.check(Invariant::GoesBack, change.version == control.version, || {
            format!("{control:?} is answered {change:?}")
        });
    }
}

/// Checks a service whose user has given it no tasks.
fn check_rest(ledger: &mut Ledger, state: &State, id: &JobId, job: &pb::Job) {
    let index = state.index();
    let is_given_up = matches!(job.state(), JobState::Canceling | JobState::Canceled)
        || (job.state() == JobState::Failed && !job.options().after.is_empty());

    let running = state.tasks(id).find(|(_, task)| task.executor != 0 && task.stopping.is_empty());
    let rests = job.specification().tasks == 0 && running.is_none() && !job_ended(job.state());
    ledger.check(Invariant::ZeroRests, rests || is_given_up, || {
        format!(
            "after entry {index}, job {id} was last applied with no tasks, and is {job:?} with {running:?}"
        )
    });
}

/// A record of the catalog, or a tail of one, that only feature level 10 has.
fn catalog_left(state: &State) -> Option<&'static str> {
    fn has_tail<Tail: quorate_proto::wire::Wire + Default + PartialEq>(
        state: &State,
        prefix: &'static str,
    ) -> bool {
        records::<Tail>(state, prefix.as_bytes()).iter().any(|tail| *tail != Tail::default())
    }

    let tails = [
        ("segments", has_tail::<v2::SegmentTail>(state, "/_frame/segments/")),
        ("statistics", has_tail::<v2::StatisticsTail>(state, "/_frame/statistics/")),
        ("timestamps", has_tail::<v2::TimestampBoundTail>(state, "/_frame/timestamps")),
    ];
    let kinds = [
        "/_frame/channels/",
        "/_frame/writer",
        "/_frame/places/",
        "/_frame/place-search/",
        "/_frame/query-nodes/",
    ];

    let kind = kinds.into_iter().find(|prefix| !records::<()>(state, prefix.as_bytes()).is_empty());
    kind.or_else(|| tails.into_iter().find(|(_, has_one)| *has_one).map(|(kind, _)| kind))
}
