//! Requests that only read jobs and executors.

use super::{
    controller::{self, apply, family},
    discovery,
    facts::Specification,
    fleet,
    lifecycle::{adoption, job, progress::find, versions},
    placement::{explain, projects},
    preemption,
    states::missing,
    tables::{Tables, demand::Demand},
    waiting,
};
use crate::{
    command::{applied_definition, applied_specification, definition_level},
    level::{EXTENDED_LEVEL, JOBS_LEVEL},
    limits::{JOBS_SCANNED, PAIR_VALUE_BYTES, piece},
    refuse::{invalid, not_found, precondition},
    state::{
        Area, RecordId,
        feature::Outcome,
        page::Page,
        rights::{Mode, Rights},
        shared::View,
        store::Space,
    },
    types::{ClusterTime, ExecutorId, JobId, TaskKey},
};
use core::time::Duration;
use pb::{JobState, JobType, client_reply::Body};
use quorate_proto::{v1 as pb, v2, wire::Wire};

/// Which jobs a list includes.
struct Filter {
    state: JobState,
    kind: JobType,
}

impl Filter {
    fn new(request: &pb::ListJobsRequest) -> Result<Self, pb::Refusal> {
        let state = JobState::try_from(request.state)
            .map_err(|_| invalid(format!("state is {}: it must be a state of jobs, or 0", request.state)))?;
        let kind = JobType::try_from(request.r#type)
            .map_err(|_| invalid(format!("type is {}: it must be a type of jobs, or 0", request.r#type)))?;
        Ok(Self { state, kind })
    }

    fn takes(&self, job: &pb::Job) -> bool {
        let kind = job.specification.as_ref().map_or(JobType::Unspecified, |it| it.r#type());
        (self.state == JobState::Unspecified || self.state == job.state())
            && (self.kind == JobType::Unspecified || self.kind == kind)
    }
}

impl Tables {
    pub(crate) fn list_executors(&self, request: &pb::ListExecutorsRequest) -> Outcome {
        let mut page = Page::new(request.limit)?;
        let mut reply = pb::ListExecutorsReply::default();

        for executor in self.fleet.after(ExecutorId(request.after)) {
            let status = fleet::status(self, executor, false);
            if !page.takes(&status) {
                reply.more = true;
                break;
            }
            reply.executors.push(status);
        }

        if !reply.more {
            reply.drained = self.fleet.all_drained().cloned().collect();
        }
        Ok(Body::ListExecutors(reply))
    }

    pub(crate) fn get_executor(&self, request: &pb::GetExecutorRequest) -> Outcome {
        let id = request.executor;
        let executor = self.fleet.get(ExecutorId(id)).ok_or_else(|| {
            not_found(match self.fleet.lost.get(&ExecutorId(id)) {
                Some(lost) => {
                    format!("executor {id} ({}) at {} is lost: its lease has ended", lost.name, lost.address)
                }
                None => format!("executor {id}: there is none of this id; it never was, or it is gone"),
            })
        })?;
        Ok(Body::GetExecutor(fleet::status(self, executor, true)))
    }

    pub(crate) fn get_job(&self, view: &View<'_>, request: &pb::GetJobRequest, time: ClusterTime) -> Outcome {
        let mut page = Page::new(request.limit)?;
        let id = JobId::parse(&request.id).ok_or_else(|| missing(format_args!("{:?}", request.id)))?;
        let mut status = job::status(self, &id, view.index).ok_or_else(|| missing(&id))?;

        if request.tasks {
            let mut tasks = Vec::new();
            for (_, task) in self.jobs.tasks(&id, request.from_task) {
                if !page.takes(&task.released) {
                    status.more_tasks = true;
                    break;
                }
                tasks.push(task);
            }
            status.waiting = waiting::explain(self, view, &id, &tasks, time);
            status.tasks = tasks.into_iter().map(|task| task.released.clone()).collect();
        }
        Ok(Body::Job(status))
    }

    pub(crate) fn list_jobs(
        &self,
        view: &View<'_>,
        rights: &Rights<'_>,
        request: &pb::ListJobsRequest,
    ) -> Outcome {
        let mut page = Page::new(request.limit)?;
        let wanted = Filter::new(request)?;
        let after = match request.after.as_str() {
            "" => None,
            after => Some(JobId::parse(after).ok_or_else(|| {
                invalid(format!("after is {after:?}: it must be a job's id, as `next` of the page before"))
            })?),
        };
        let mut reply = pb::ListJobsReply::default();

        // Scan the keys of the records, because rights are granted on keys. `next` must not name a job that is hidden from
        // the caller.
        let from = after.map_or_else(|| "jobs/".to_owned(), |after| format!("jobs/{after}\0"));
        let ids = rights.readable(view.records, Space::System, from.as_bytes()).map_while(|item| {
            let Some(RecordId::Job(id)) = RecordId::parse(item.key()) else { return None };
            Some((self.jobs.job(&id)?, id))
        });
        for (scanned, (job, id)) in ids.enumerate() {
            if scanned == piece(JOBS_SCANNED) {
                reply.more = true;
                break;
            }
            if wanted.takes(job)
                && let Some(status) = job::status(self, &id, view.index)
            {
                let tail_bytes = job.specification().tail().map_or(0, Wire::encoded_len)
                    + job.hold().map_or(0, Wire::encoded_len);
                if !page.takes_bytes(status.encoded_len() + tail_bytes) {
                    reply.more = true;
                    break;
                }
                reply.jobs.push(status);
            }
            id.as_str().clone_into(&mut reply.next);
        }

        if !reply.more {
            reply.next.clear();
        }
        Ok(Body::ListJobs(reply))
    }

    pub(crate) fn plan_job(&self, view: &View<'_>, request: &pb::PlanJobRequest) -> Outcome {
        controller::require_level(view, JOBS_LEVEL)?;

        let wanted = applied_specification(&request.id, request.specification.as_ref())?;
        apply::require_nothing_dropped(self, &request.id, &wanted)?;
        self.plan(view, &request.id, wanted.into(), &request.with)
    }

    /// Like [`plan_job`](Self::plan_job), for a definition. The tail that the job would get goes into that of the answer.
    pub(crate) fn plan_definition(
        &self,
        view: &View<'_>,
        request: &v2::PlanJobRequest,
        tail: &mut v2::ReplyTail,
    ) -> Outcome {
        controller::require_level(view, JOBS_LEVEL)?;

        let (specification, own_tail) = applied_definition(&request.id, request.definition.clone())?;
        let wanted = Specification::new(specification, own_tail.clone());
        if own_tail.is_some() || wanted.borrowed().is_scaled_to_zero() {
            controller::require_level(view, definition_level(Some(&wanted), own_tail.as_ref()))?;
        }
        if request.only_new
            && let Ok((id, _)) = find(self, &request.id)
        {
            return Err(job::taken(&id));
        }

        let plan = self.plan(view, &request.id, wanted, &request.with)?;
        tail.wanted = own_tail;
        Ok(plan)
    }

    /// Says what applying a specification would do, with warnings about what the cluster cannot offer it.
    fn plan(&self, view: &View<'_>, id: &str, mut wanted: Specification, with: &[String]) -> Outcome {
        if wanted.borrowed().is_extended() {
            controller::require_level(view, EXTENDED_LEVEL)?;
        }
        let id = JobId::parse(id).ok_or_else(|| missing(id))?;
        let change = Some(apply::decide(self, view.level, &id, &mut wanted, with)?);

        let demand = Demand::new(wanted.borrowed(), 0);
        let mut warnings = explain::warnings(self, &demand);
        warnings.extend(explain::port_warning(self, &demand, &id, &wanted));
        warnings.extend(discovery::warnings(self, &id, wanted.extension()));
        if wanted.borrowed().starts_first() {
            warnings.extend(explain::stand_in_warning(self, &demand, &id, wanted.tasks));
        }

        for (at, step) in wanted.options().steps.iter().enumerate() {
            let own = Demand::new(family::of_step(wanted.borrowed(), step).borrowed(), 0);
            let found = step
                .resources
                .iter()
                .flat_map(|it| explain::resource_warnings(self, &own, &it.name, it.amount));
            let of_image = explain::image_warning(self, &own).filter(|_| !demand.has_image);
            warnings.extend(found.chain(of_image).map(|text| format!("steps[{at}].{text}")));
        }

        for (at, pb::Secret { key, .. }) in
            wanted.options().secrets.iter().enumerate().filter(|(_, it)| !it.key.is_empty())
        {
            if view.user_keys.get(key.as_bytes()).is_none_or(|item| item.value_bytes() > PAIR_VALUE_BYTES) {
                warnings.push(format!(
                    "secrets[{at}].key is {key:?}: there is no such key of at most {PAIR_VALUE_BYTES} bytes"
                ));
            }
        }

        let current = self.jobs.job(&id).map(|job| adoption::as_applied(job, view.level));
        let current = current.map(|job| Box::new(job.specification().released.clone()));
        let with_seconds =
            wanted.options().schedule.as_ref().filter(|it| it.cron.split_whitespace().count() == 6);
        let seconds = with_seconds.map(|it| {
            format!(
                "schedule.cron is {:?}: of six fields the first is the second, and none is the year",
                it.cron
            )
        });
        let preempts = preemption::outranks_any(self, &demand).then(|| {
            "priority is above that of preemptible jobs: tasks that find no room will stop theirs".to_owned()
        });
        let doubles = wanted.borrowed().tail().and_then(|tail| tail.disconnect).map(|policy| {
format!(
"disconnect is set: the tasks of a dead machine stay published, and are not replaced, for {:?}; after that, or after \
                 a change, a task may run twice until its executor is heard again",
Duration::from_millis(policy.replace_after_ms)
)
});
        let notes =
            [explain::unenforced(self, &demand), seconds, preempts, doubles].into_iter().flatten().collect();

        Ok(Body::PlanJob(pb::PlanJobReply {
            change,
            current,
            wanted: Some(Box::new(wanted.released)),
            warnings,
            notes,
        }))
    }

    pub(crate) fn describe_job(&self, request: &pb::DescribeJobRequest) -> Outcome {
        let (id, job) = find(self, &request.id)?;
        let (children, more) = family::children(self, &id, &request.after)?;
        let versions = versions::replaced(self, &id).iter().map(|it| it.version).collect();
        Ok(Body::DescribeJob(pb::JobDescription { events: job.events.clone(), versions, children, more }))
    }

    pub(crate) fn get_version(
        &self,
        request: &v2::GetVersionRequest,
        tail: &mut v2::ReplyTail,
    ) -> Result<(), pb::Refusal> {
        let (id, _) = find(self, &request.id)?;
        let version = versions::get(self, &id, request.version)
            .ok_or_else(|| not_found(format!("job {id} keeps no version {}", request.version)))?;

        tail.version = Some(v2::JobDefinition::joined(pb::JobSpecification::clone(&version), version.tail()));
        Ok(())
    }

    /// The projects that a caller may read, and the job types if it may apply or read some job.
    pub(crate) fn registry(&self, rights: &Rights<'_>) -> Body {
        let may_read =
            |it: &pb::ProjectStatus| it.project.iter().all(|it| may_read_project(rights, &it.name));
        let has_jobs =
            [Mode::Read, Mode::Write].into_iter().any(|mode| rights.part_of(mode, Area::Jobs).is_ok());

        Body::GetRegistry(pb::Registry {
            projects: projects::all(self).into_iter().filter(may_read).collect(),
            types: self.job_types.values().filter(|_| has_jobs).cloned().collect(),
        })
    }

    /// The policies of the projects that a caller may read.
    pub(crate) fn policies(&self, rights: &Rights<'_>) -> Body {
        let readable = self.preemption.policies.values().filter(|it| may_read_project(rights, &it.project));
        Body::ListPolicies(pb::ListPoliciesReply { policies: readable.cloned().collect() })
    }

    /// Finds the executor that has an attempt's output. The output is in a data directory, whose executor may have registered
    /// again since, under another id.
    pub(crate) fn locate_attempt(&self, request: &pb::LocateAttemptRequest) -> Outcome {
        let asked = request.attempt.clone().unwrap_or_default();
        let (id, job) = find(self, &asked.job)?;
        let key = TaskKey { job: id, number: asked.number };
        let tasks = job.specification().own_tasks();
        let none = || {
            let numbering = if job.specification().is_system() {
                "the number of each task is the id of its executor".to_owned()
            } else {
                format!("its {tasks} tasks are numbered from 0")
            };
            not_found(format!("job {} has no task {}: {numbering}", key.job, key.number))
        };
        let stand_in = job.facts.failed_stand_in.as_deref().filter(|it| it.number == key.number);
        let remembered = stand_in.filter(|it| it.attempts.iter().any(|attempt| attempt.epoch == asked.epoch));
        let task =
            remembered.or(self.jobs.task(&key).map(|task| &task.released)).or(stand_in).ok_or_else(none)?;

        let epoch = if asked.epoch == 0 { task.epoch } else { asked.epoch };
        if epoch == 0 {
            return Err(precondition(format!(
                "task {key} has not been given to an executor yet: there is no output"
            )));
        }
        if !(job.created_index..=task.epoch).contains(&epoch) {
            return Err(not_found(format!(
                "task {key} has no attempt {epoch}: its newest is {}",
                task.epoch
            )));
        }

        let held = epoch == task.epoch && task.executor != 0;
        let remembered =
            task.attempts.iter().find(|attempt| attempt.epoch == epoch).map(|it| (it.executor, it.directory));
        let (holder, directory) =
            remembered.unwrap_or((if held { task.executor } else { task.last_executor }, 0));
        let executor = self
            .fleet
            .keeper(ExecutorId(holder), directory)
            .ok_or_else(|| not_found(format!("executor {holder}, which kept the output, is gone")))?;

        let attempt = Some(pb::AttemptKey { epoch, ..asked });
        Ok(Body::LocateAttempt(pb::AttemptPlace {
            attempt,
            executor: executor.id,
            address: executor.address.clone(),
            held,
        }))
    }
}

fn may_read_project(rights: &Rights<'_>, name: &str) -> bool {
    rights.key(Mode::Read, &RecordId::Project(name.to_owned()).public_key()).is_ok()
}
