//! Checks the reads of the catalog, the registry and a migration against the records themselves. Those of jobs and executors are in
//! [`pages`](super::pages).

use super::{
    Invariant, Ledger,
    pages::{page, records},
    reading::brief,
};
use core::fmt::Debug;
use pb::{client_reply::Body, client_request::Body as Ask};
use quorate_core::state::State;
use quorate_proto::{v1 as pb, wire::Wire};

/// `Err`: what the records say instead.
type Verdict = Result<(), String>;

fn same<T: PartialEq + Debug>(said: &T, known: &T) -> Verdict {
    if said == known { Ok(()) } else { Err(format!("{known:?}")) }
}

/// Whether a page has the first of the wanted records, in the order of their keys, and says whether there are more.
fn is_page<T: Wire, K: Ord + Debug>(
    (said, more): (Vec<K>, bool),
    mut wanted: Vec<T>,
    key: impl Fn(&T) -> K,
    limit: u32,
) -> Verdict {
    wanted.sort_by_key(&key);
    let (known, has_more) = page(wanted, limit);
    same(&(said, more), &(known.iter().map(key).collect(), has_more))
}

fn matching<T: Wire>(state: &State, prefix: &'static [u8], is_wanted: impl Fn(&T) -> bool) -> Vec<T> {
    records(state, prefix).into_iter().filter(is_wanted).collect()
}

fn collections(state: &State, is_wanted: impl Fn(&pb::Collection) -> bool) -> Vec<pb::Collection> {
    matching(state, b"/_frame/collections/", |it: &pb::Collection| !it.dropped && is_wanted(it))
}

/// Checks the answer to a read that was made from this state.
pub(super) fn check(
    ledger: &mut Ledger,
    state: &State,
    request: &pb::ClientRequest,
    reply: &pb::ClientReply,
) {
    let (Some(ask), Some(answer)) = (&request.body, &reply.body) else { return };
    let Some(verdict) = of_catalog(state, ask, answer).or_else(|| of_others(state, request, answer)) else {
        return;
    };

    ledger.check(Invariant::ListTrue, verdict.is_ok(), || {
        format!("{} is answered {reply:?}; the records say {verdict:?}", brief(request))
    });
}

fn of_catalog(state: &State, ask: &Ask, answer: &Body) -> Option<Verdict> {
    Some(match (ask, answer) {
        (Ask::GetCollection(ask), Body::Collection(said)) => {
            same(&vec![said.clone()], &collections(state, |it| it.name == ask.name || it.id == ask.id))
        }
        (Ask::ListCollections(ask), Body::ListCollections(said)) => {
            let ids = said.collections.iter().map(|it| it.id).collect();
            is_page((ids, said.more), collections(state, |it| it.id > ask.after), |it| it.id, ask.limit)
        }
        (Ask::ListPartitions(ask), Body::ListPartitions(said)) => {
            let owner = collections(state, |it| it.name == ask.collection).first().map(|it| it.id);
            let is_wanted =
                |it: &pb::Partition| Some(it.collection) == owner && !it.dropped && it.id > ask.after;

            let ids = said.partitions.iter().map(|it| it.id).collect();
            is_page(
                (ids, said.more),
                matching(state, b"/_frame/partitions/", is_wanted),
                |it| it.id,
                ask.limit,
            )
        }
        (Ask::ListSegments(ask), Body::ListSegments(said)) => {
            let is_wanted =
                |it: &pb::Segment| [0, it.collection].contains(&ask.collection) && it.id > ask.after;

            let ids = said.segments.iter().map(|it| it.id).collect();
            is_page((ids, said.more), matching(state, b"/_frame/segments/", is_wanted), |it| it.id, ask.limit)
        }
        (Ask::GetParticipant(ask), Body::Participant(said)) => same(&said.id, &ask.id),
        (Ask::ListParticipants(ask), Body::ListParticipants(said)) => {
            let wanted = matching(state, b"/_frame/participants/", |it: &pb::Participant| it.id > ask.after);
            is_page(
                (said.participants.iter().map(|it| it.id).collect(), said.more),
                wanted,
                |it| it.id,
                ask.limit,
            )
        }
        (Ask::GetTenant(ask), Body::Tenant(said)) => same(
            &vec![said.clone()],
            &matching(state, b"/_frame/tenants/", |it: &pb::Tenant| it.name == ask.name),
        ),
        (Ask::ListTenants(ask), Body::ListTenants(said)) => {
            let wanted = matching(state, b"/_frame/tenants/", |it: &pb::Tenant| it.name > ask.after);
            let names = said.tenants.iter().map(|it| it.name.clone()).collect();
            is_page((names, said.more), wanted, |it| it.name.clone(), ask.limit)
        }
        _ => return None,
    })
}

fn of_others(state: &State, request: &pb::ClientRequest, answer: &Body) -> Option<Verdict> {
    let name_of = |source: &pb::Source| source.config.as_ref().map(|it| it.name.clone());

    Some(match (request.body.as_ref()?, answer) {
        (Ask::ListWorkers(ask), Body::ListWorkers(said)) => {
            let wanted = matching(state, b"/_frame/workers/", |it: &pb::Worker| it.name > ask.after);
            let names = said.workers.iter().filter_map(|it| Some(it.worker.as_ref()?.name.clone())).collect();
            is_page((names, said.more), wanted, |it| it.name.clone(), ask.limit)
        }
        (Ask::ListSources(ask), Body::ListSources(said)) if ask.task.is_empty() => {
            let is_wanted = |it: &pb::Source| {
                name_of(it).is_some_and(|name| name > ask.after && (ask.name.is_empty() || name == ask.name))
            };

            let names = said.sources.iter().map(|it| it.source.as_ref().and_then(name_of)).collect();
            is_page((names, said.more), matching(state, b"/_frame/sources/", is_wanted), name_of, ask.limit)
        }
        (Ask::GetRegistry(_), Body::GetRegistry(said)) => {
            let projects = Vec::from_iter(said.projects.iter().filter_map(|it| it.project.clone()));
            let known = (records(state, b"/_frame/projects/"), records(state, b"/_frame/job-types/"));
            same(&(projects, said.types.clone()), &known)
        }
        (Ask::ListPolicies(_), Body::ListPolicies(said)) => {
            same(&said.policies, &records(state, b"/_frame/project-policies/"))
        }
        // These are worked out of many records. At least the master, whose tables may come from a snapshot, must agree with the log.
        (
            Ask::DescribeJob(_)
            | Ask::LocateAttempt(_)
            | Ask::ListEndpoints(_)
            | Ask::GetPartition(_)
            | Ask::GetStatistics(_)
            | Ask::GetConfiguration(_),
            said,
        ) => same(&Some(said), &state.query(request).body.as_ref()),
        _ => return None,
    })
}
