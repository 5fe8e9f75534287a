//! Builds the requests for a plan's client actions, at both levels. Some actions first read from the cluster,
//! and then build a follow-up request from the response.

use crate::{
    common::{
        fixtures::{SERVICES, SPOT},
        wire::{Answer, Request},
    },
    plan::{ActionKind, JobEdit, operator},
    workloads::{
        jobs::{self, one_in, pick},
        rare_requests, releases, stateful_jobs, variations, website,
    },
};
use pb::{client_reply::Body, client_request::Body as Ask};
use quorate_core::random::Rng;
use quorate_proto::{v1 as pb, v2};

/// A request that a client is to make.
#[derive(Clone, Debug)]
pub(crate) struct ActionRequest {
    /// Without a request id.
    pub(crate) request: Request,
    /// The action, if the answer may lead to its second request.
    goes_on: Option<ActionKind>,
    /// The jobs that an earlier answer has listed.
    listed: Vec<String>,
    /// The run of a process of the vector store that has made the request, if one has.
    pub(crate) store_run: Option<u64>,
}

impl ActionRequest {
    /// The first request of a client's action.
    pub(crate) fn of(action: &ActionKind) -> Self {
        let request = match *action {
            ActionKind::Define { step, luck, .. } => define(jobs::request(step, luck), luck),
            ActionKind::PlanJob { step, luck, .. } => plan(jobs::request(step, luck), luck),
            ActionKind::EditJob { edit, luck, .. } => begin_edit(edit, luck),
            ActionKind::DatabaseTask { .. } => Request::V1(operator::database_source()),
            ActionKind::Skip { .. } => Request::V1(pb::ListSourcesRequest::default().into()),
            ActionKind::Rare { request, luck, .. } => rare_requests::first(request, luck),
            ActionKind::Deploy { site, step, luck, .. } => website::request(site, step, luck),
            ActionKind::Tls { .. }
            | ActionKind::Defragment { .. }
            | ActionKind::BreakStreams { .. }
            | ActionKind::LibraryStore { .. }
            | ActionKind::Metastore { .. }
            | ActionKind::Store { .. }
            | ActionKind::Upgrade { .. }
            | ActionKind::SlowReads { .. }
            | ActionKind::HangReads
            | ActionKind::LoseLeader { .. }
            | ActionKind::Decay { .. }
            | ActionKind::Spoil { .. }
            | ActionKind::RestartExecutor { .. }
            | ActionKind::Reboot { .. }
            | ActionKind::UseApplication { .. }
            | ActionKind::UpgradeApplication { .. }
            | ActionKind::DependencyOutage { .. } => {
                unreachable!("it is no request")
            }
            #[cfg(test)]
            ActionKind::Idle { .. } => unreachable!("no client carries this action out"),
        };
        Self { request, goes_on: Some(action.clone()), listed: Vec::new(), store_run: None }
    }

    /// A request of a process of the vector store.
    pub(crate) const fn of_store(run: u64, request: Request) -> Self {
        Self { request, goes_on: None, listed: Vec::new(), store_run: Some(run) }
    }

    /// A request of an application's workload.
    pub(crate) const fn of_application(request: v2::Request) -> Self {
        Self { request: Request::V2(request), goes_on: None, listed: Vec::new(), store_run: None }
    }

    /// Whether the request needs a session.
    pub(crate) fn is_change(&self) -> bool {
        match &self.request {
            Request::V1(ask) => ask.clone().id_field_mut().is_some(),
            Request::V2(added) => added.id_field().is_some(),
        }
    }

    /// The request that follows on this one's answer, if there is one.
    pub(crate) fn next(&self, answer: &Answer) -> Option<Self> {
        // Like a real program, the client takes the absence of a tail for a fact.
        let tail = answer.tail.clone().unwrap_or_default();

        if let Some((ActionKind::EditJob { luck, .. }, list)) =
            self.goes_on.as_ref().zip(tail.volumes.as_ref())
        {
            let request = stateful_jobs::delete_volume(&mut Rng::new((*luck).into(), 7), list)?;
            return Some(Self { request, goes_on: None, listed: Vec::new(), store_run: None });
        }

        let request = match (self.goes_on.as_ref()?, answer.reply.body.as_ref()?) {
            (&ActionKind::EditJob { edit, luck, .. }, Body::Job(status)) => {
                edited(edit, luck, status, &tail, &self.listed)?
            }
            (&ActionKind::EditJob { edit: JobEdit::Vary, luck, .. }, Body::ListJobs(list)) => {
                return self.about_one_of(list, luck);
            }
            (&ActionKind::EditJob { edit: JobEdit::Act, luck, .. }, Body::ListJobs(list)) => {
                releases::act(&mut Rng::new(luck.into(), 8), &list.jobs, &tail)?
            }
            (&ActionKind::EditJob { edit: JobEdit::Release(step), luck, .. }, Body::ListJobs(list)) => {
                let Ask::ApplyJob(request) = jobs::request(step, luck) else { return None };
                let mut definition = v2::JobDefinition::joined(request.specification?, None);
                releases::add_options(
                    &mut Rng::new(luck.into(), 9),
                    &request.id,
                    &mut definition,
                    &list.jobs,
                );
                apply(request.id, definition)
            }
            (&ActionKind::DatabaseTask { luck, .. }, _) => Request::V1(operator::database_task(luck)),
            (&ActionKind::Skip { luck, .. }, Body::ListSources(list)) => {
                Request::V2(operator::skip(luck, list, &tail)?.into())
            }
            (&ActionKind::Rare { request, luck, .. }, answer) => {
                rare_requests::second(request, luck, answer)?
            }
            _ => return None,
        };
        Some(Self { request, goes_on: None, listed: Vec::new(), store_run: None })
    }

    /// Makes any request about a listed job, or reads it in order to vary its definition.
    fn about_one_of(&self, list: &pb::ListJobsReply, luck: u32) -> Option<Self> {
        let draws = &mut Rng::new(luck.into(), 5);
        let listed =
            Vec::from_iter(list.jobs.iter().filter_map(|status| Some(status.job.as_ref()?.id.clone())));
        let id = listed.get(draws.any() as usize % listed.len().max(1))?.clone();

        let (ask, goes_on) = if one_in(draws, 3) {
            (variations::request_about(draws, &id)?, None)
        } else {
            (pb::GetJobRequest { id, ..Default::default() }.into(), self.goes_on.clone())
        };
        Some(Self { request: Request::V1(ask), goes_on, listed, store_run: None })
    }
}

fn selector(label: &str, comparison: v2::Comparison) -> v2::Selector {
    let mut selector = v2::Selector::default();
    label.clone_into(&mut selector.label);
    selector.set_comparison(comparison);
    selector
}

/// The definition of a job, often with what only `quorate.v2` can say. Lucks that differ only in their lowest bit add the same.
fn definition(specification: pb::JobSpecification, luck: u32) -> v2::JobDefinition {
    use v2::Comparison::{Absent, Exists};
    let draws = &mut Rng::new((luck / 2).into(), 1);
    let mut definition = v2::JobDefinition::joined(specification, None);
    let kind = definition.r#type();

    let mut placement = definition.placement.take().unwrap_or_default();
    let mut add_to = |selectors: &mut Vec<v2::Selector>| {
        // Every executor has a zone, and none has a rack.
        let choices = [
            (SPOT, Absent),
            (SPOT, Absent),
            (SPOT, Absent),
            ("rack", Absent),
            ("zone", Absent),
            (SPOT, Exists),
        ];
        if let Some((label, comparison)) = choices.get(draws.range(0, 11) as usize) {
            selectors.insert(draws.range(0, selectors.len() as u64) as usize, selector(label, *comparison));
        }
    };
    add_to(&mut placement.required);
    if kind != v2::JobType::System {
        add_to(&mut placement.preferred);
    }
    definition.placement = Some(placement);

    if kind == v2::JobType::Service && one_in(draws, 8) {
        definition.tasks = Some(0);
    }
    definition
}

fn apply(id: String, definition: v2::JobDefinition) -> Request {
    let mut request = v2::ApplyJobRequest::default();
    request.id = id;
    request.definition = Some(definition);
    Request::V2(request.into())
}

/// The same in `quorate.v2`, if the request applies a job.
fn define(ask: Ask, luck: u32) -> Request {
    match ask {
        Ask::ApplyJob(pb::ApplyJobRequest { id, specification: Some(job), .. }) => {
            apply(id, definition(job, luck))
        }
        other => Request::V1(other),
    }
}

/// The plan for a request, if that applies a job.
fn plan(ask: Ask, luck: u32) -> Request {
    let Ask::ApplyJob(pb::ApplyJobRequest { id, specification: Some(job), .. }) = ask else {
        return Request::V1(ask);
    };
    if luck.is_multiple_of(3) {
        return Request::V1(pb::PlanJobRequest { id, specification: Some(job), with: Vec::new() }.into());
    }

    let mut request = v2::PlanJobRequest::default();
    request.id = id;
    request.definition = Some(definition(job, luck));
    Request::V2(request.into())
}

fn begin_edit(edit: JobEdit, luck: u32) -> Request {
    let draws = &mut Rng::new(luck.into(), 2);
    let id = pick(draws, &SERVICES).to_owned();

    Request::V1(match edit {
        JobEdit::Keep | JobEdit::ScaleToZero | JobEdit::Scale | JobEdit::InV1 => {
            pb::GetJobRequest { id, stale: one_in(draws, 5), ..Default::default() }.into()
        }
        JobEdit::Remove => pb::CancelJobRequest { request_id: None, id, timeout_ms: 10 }.into(),
        JobEdit::List | JobEdit::Vary | JobEdit::Release(_) | JobEdit::Act => {
            pb::ListJobsRequest::default().into()
        }
        JobEdit::Invent(step) => match jobs::request(step, luck) {
            Ask::ApplyJob(pb::ApplyJobRequest { id, specification: Some(job), .. }) => {
                return apply(
                    id.clone(),
                    variations::invented(draws, &id, v2::JobDefinition::joined(job, None)),
                );
            }
            other => other,
        },
        JobEdit::Stateful(step) => match jobs::request(step, luck) {
            Ask::ApplyJob(pb::ApplyJobRequest { id, specification: Some(job), .. }) => {
                let mut definition = v2::JobDefinition::joined(job, None);
                stateful_jobs::add_options(draws, &mut definition);
                return apply(id, definition);
            }
            other => other,
        },
        JobEdit::DeleteVolume => return stateful_jobs::list_volumes(draws, &SERVICES),
    })
}

/// The request that a user makes of the status of a service.
fn edited(
    edit: JobEdit,
    luck: u32,
    status: &pb::JobStatus,
    tail: &v2::ReplyTail,
    listed: &[String],
) -> Option<Request> {
    let v2::Job { id, definition, .. } = v2::Job::new(status.clone(), tail);
    let mut definition = definition?;

    match edit {
        JobEdit::Keep => {}
        JobEdit::ScaleToZero => definition.tasks = Some(0),
        JobEdit::Scale => definition.tasks = Some(1 + luck % 3),
        JobEdit::InV1 => {
            let mut job = status.job.as_ref()?.specification.clone()?;
            job.environment = vec![pb::Pair { name: "COLOR".into(), value: "gray".into() }];

            let request = pb::ApplyJobRequest { id, specification: Some(job), ..Default::default() };
            return Some(Request::V1(request.into()));
        }
        JobEdit::Remove => {
            return Some(Request::V1(pb::DeleteJobRequest { request_id: None, id }.into()));
        }
        JobEdit::Vary => {
            let draws = &mut Rng::new(luck.into(), 6);
            // A batch job cannot be changed, so its variation is a new job.
            let is_batch = definition.r#type() == v2::JobType::Batch && definition.schedule.is_none();
            let id = if is_batch || one_in(draws, 8) { format!("copy-{}", draws.range(0, 5)) } else { id };
            return variations::apply_varied(draws, &id, &definition, listed).map(Request::V2);
        }
        JobEdit::List
        | JobEdit::Invent(_)
        | JobEdit::Stateful(_)
        | JobEdit::DeleteVolume
        | JobEdit::Release(_)
        | JobEdit::Act => return None,
    }
    Some(apply(id, definition))
}
