//! Lists and totals, which the masters keep up to date step by step, agree with a fresh count of the records.

use super::{collections, partitions, records};
use crate::judge::{Judge, Promise};
use core::fmt::Debug;
use quorate_core::{
    level::V2_LEVEL,
    state::State,
    types::{ExecutorId, JobId, ParticipantId},
};
use quorate_proto::{
    message,
    v1::{self as pb, SegmentState, TaskState},
    v2::{
        self,
        CopyState::{self, Away, Failed, Leaving, Loaded, Loading, Overdue, Queued, Releasing},
        PlaceStage,
        catalog_answer::Answer,
    },
};

/// The size of the page of jobs that is checked.
const LISTED_JOBS: u32 = 8;

pub(super) fn check(judge: &mut Judge<'_>, state: &State) {
    check_services(judge, state);
    check_job_list(judge, state);

    if state.feature_level() >= V2_LEVEL && collections(state).next().is_some() {
        let places = Vec::from_iter(records(state, "places/"));
        let segments = Vec::from_iter(records(state, "segments/"));

        check_query_nodes(judge, state, &places);
        check_garbage(judge, state, &places);
        for collection in collections(state) {
            check_channels(judge, state, &collection);
            check_totals(judge, state, &collection, (&segments, &places));
        }
    }
}

fn compare<T: PartialEq + Debug>(judge: &mut Judge<'_>, what: &str, reported: &T, counted: &T) {
    judge.check(Promise::SummaryTrue, reported == counted, || {
        format!("the API reports {what} as {reported:?}, but the records say {counted:?}")
    });
}

fn ask(state: &State, request: impl Into<v2::Request>) -> Option<Answer> {
    state.query_v2(&request.into()).1.catalog?.answer
}

fn check_services(judge: &mut Judge<'_>, state: &State) {
    for service in state.services() {
        let Some(id) = JobId::parse(&service.job) else { continue };
        let serves = |task: &&pb::Task| {
            task.state() == TaskState::Online
                && task.stopping.is_empty()
                && state.readiness_failure(task).is_none()
                && !state.is_cut_off(ExecutorId(task.executor))
        };
        let serving = state.tasks(&id).map(|(_, task)| task).filter(serves).count() as u32;
        compare(judge, &format!("the healthy tasks of job {id}"), &service.healthy, &serving);

        let health = match serving {
            0 => v2::Health::Down,
            _ if serving < service.wanted => v2::Health::Degraded,
            _ => v2::Health::Healthy,
        };
        compare(judge, &format!("the health of job {id}"), &service.health(), &health);
    }
}

/// A list of jobs says the same about each job as a request for that job alone.
fn check_job_list(judge: &mut Judge<'_>, state: &State) {
    let query = |request: pb::client_request::Body| state.query(&pb::ClientRequest { body: Some(request) });
    let reply = query(pb::ListJobsRequest { limit: LISTED_JOBS, ..Default::default() }.into());
    let Some(pb::client_reply::Body::ListJobs(list)) = &reply.body else { return };

    let ids = list.jobs.iter().filter_map(|it| Some(it.job.as_ref()?.id.clone()));
    let tails = ids.map(|id| state.tail_of(&query(pb::GetJobRequest { id, ..Default::default() }.into())));
    let (jobs, health): (Vec<_>, Vec<_>) = tails.map(|tail| (tail.jobs, tail.health)).unzip();

    let listed = state.tail_of(&reply);
    compare(judge, "the listed options", &listed.jobs, &jobs.concat());
    compare(judge, "the listed health", &listed.health, &health.concat());
}

fn check_query_nodes(judge: &mut Judge<'_>, state: &State, places: &[v2::Place]) {
    let Some(Answer::ListQueryNodes(list)) = ask(state, v2::ListQueryNodesRequest::default()) else { return };

    let mut nodes: Vec<v2::QueryNode> = records(state, "query-nodes/").collect();
    nodes.retain(|it| !it.gone || it.away_until_ms != 0);
    nodes.sort_by_key(|it| (it.gone, it.participant));
    let counted = nodes.iter().map(|node| {
        let own = places
            .iter()
            .filter_map(|it| Some((it, it.copies.iter().find(|it| it.node == node.participant)?)));
        let sum = |states: &[CopyState], amount: fn(&v2::Place) -> u64| {
            own.clone()
                .filter(|(_, it)| states.contains(&it.state()))
                .map(|(it, _)| amount(it))
                .fold(0, u64::wrapping_add)
        };
        let address = state.participant(ParticipantId(node.participant)).map_or("", |it| &it.address);
        let sums = [
            sum(&[Queued, Loading, Overdue, Loaded, Leaving, Releasing], |it| it.memory_bytes),
            sum(&[Queued, Loading, Overdue, Loaded, Leaving, Releasing, Away], |_| 1),
            sum(&[Queued, Loading, Overdue], |_| 1),
            sum(&[Overdue, Failed], |_| 1),
            sum(&[Loaded, Leaving], |_| 1),
            sum(&[Loaded, Leaving], |it| (serving(it) == 1).into()),
        ];
        (node.participant, address, node.memory_bytes, node.draining, node.suspect_until_ms != 0, sums)
    });
    let reported = list.nodes.iter().chain(&list.away).map(|it| {
        let sums = [it.used_bytes, it.segments, it.loading, it.failing, it.serving, it.last_replicas];
        (it.participant, &*it.address, it.memory_bytes, it.draining, it.suspect, sums)
    });
    compare(judge, "the query nodes", &Vec::from_iter(reported), &Vec::from_iter(counted));

    let lacking = places.iter().filter(|it| is_lacking(it));
    let routed = places.iter().filter(|it| matches!(it.stage(), PlaceStage::Routed | PlaceStage::Replaced));
    let short = routed.filter(|it| serving(it) < it.replicas.into());
    let counted = [lacking.count(), short.clone().count(), short.filter(|it| serving(it) == 0).count()];
    let reported = [list.lacking, list.under_replicated, list.unserved].map(|it| it as usize);
    compare(judge, "the lacking, under-replicated and unserved segments", &reported, &counted);
}

fn check_garbage(judge: &mut Judge<'_>, state: &State, places: &[v2::Place]) {
    let Some(Answer::ListGarbage(page)) = ask(state, v2::ListGarbageRequest::default()) else { return };
    let reported = Vec::from_iter(page.garbage.iter().map(|it| (it.segment, &it.location)));

    let ended = places.iter().filter(|it| it.stage() == PlaceStage::Ended && it.copies.is_empty());
    let mut counted = Vec::from_iter(ended.map(|it| (it.segment, &it.location)));
    counted.sort_unstable();
    if page.more {
        counted.truncate(reported.len().max(1));
    }
    compare(judge, "the garbage", &reported, &counted);
}

fn check_channels(judge: &mut Judge<'_>, state: &State, collection: &pb::Collection) {
    let request = message!(v2::ListChannelsRequest { collection: collection.name.clone() });
    let Some(Answer::ListChannels(list)) = ask(state, request) else { return };

    let reported = list.channels.iter().map(|it| (it.writer, &*it.writer_name, &*it.writer_address));
    let owned =
        Vec::from_iter(records(state, "channels/").filter(|it: &v2::Channel| it.collection == collection.id));
    let counted = (0..collection.channels).map(|channel| {
        let writer = owned.iter().find(|it| it.channel == channel).map_or(0, |it| it.writer);
        let participant = state.participant(ParticipantId(writer));
        participant.map_or((writer, "", ""), |it| (writer, &*it.name, &*it.address))
    });
    let what = format!("the writers of collection {}", collection.name);
    compare(judge, &what, &Vec::from_iter(reported), &Vec::from_iter(counted));
}

/// The totals of each partition, and of the whole collection.
fn check_totals(
    judge: &mut Judge<'_>,
    state: &State,
    collection: &pb::Collection,
    (segments, places): (&[pb::Segment], &[v2::Place]),
) {
    let all = Vec::from_iter(partitions(state, collection.id));

    for only in all.iter().map(Some).chain([None]) {
        let counts = |id| only.map_or_else(|| all.iter().any(|it| it.id == id), |it| it.id == id);
        let own = Vec::from_iter(segments.iter().filter(|it| counts(it.partition)));
        let is_served =
            |it: &&v2::Place| counts(it.partition) && it.stage() == PlaceStage::Routed && serving(it) > 0;
        let counted = totals(&own, &Vec::from_iter(places.iter().filter(is_served)));

        let name = only.map(|it| it.name.clone()).unwrap_or_default();
        let what = format!("the rows and segments of {}/{name}", collection.name);
        let request =
            message!(v2::DescribePartitionRequest { collection: collection.name.clone(), name: name });
        let mut reported = match ask(state, request) {
            Some(Answer::Describe(description)) => description.statistics,
            _ => None,
        };
        reported.iter_mut().for_each(|it| it.memory_bytes = 0);
        compare(judge, &what, &reported, &Some(counted));
    }
}

fn totals(segments: &[&pb::Segment], served: &[&v2::Place]) -> v2::Statistics {
    let in_state = |wanted| segments.iter().filter(move |it| it.state() == wanted);
    let unflushed = || segments.iter().filter(|it| it.state() != SegmentState::Flushed).map(|it| it.id);

    message!(v2::Statistics {
        rows: segments.iter().map(|it| it.rows).fold(0, u64::saturating_add),
        stored_rows: in_state(SegmentState::Flushed).map(|it| it.rows).fold(0, u64::saturating_add),
        growing: in_state(SegmentState::Growing).count() as u64,
        sealed: in_state(SegmentState::Sealed).count() as u64,
        flushing: in_state(SegmentState::Flushing).count() as u64,
        flushed: in_state(SegmentState::Flushed).count() as u64,
        oldest_unflushed: unflushed().min().unwrap_or(0),
        newest_unflushed: unflushed().max().unwrap_or(0),
        served: served.len() as u64,
        under_replicated: served.iter().filter(|it| serving(it) < it.replicas.into()).count() as u64,
        loaded_replicas: served.iter().map(|it| serving(it)).sum(),
        lacking: served.iter().filter(|it| is_lacking(it)).count() as u64,
        moving: served.iter().filter(|it| it.copies.iter().any(is_leaving)).count() as u64,
        colocated: served.iter().filter(|it| it.domains == 1 || it.hosts == 1).count() as u64,
    })
}

fn is_leaving(copy: &v2::Copy) -> bool {
    copy.state() == Leaving
}

/// How many replicas of a segment serve reads.
fn serving(place: &v2::Place) -> u64 {
    place.copies.iter().filter(|it| matches!(it.state(), Loaded | Leaving)).count() as u64
}

fn is_lacking(place: &v2::Place) -> bool {
    let count =
        |states: &[CopyState]| place.copies.iter().filter(|it| states.contains(&it.state())).count() as u32;
    match count(&[Queued, Loading, Loaded]) {
        0 => place.replicas > 0,
        staying => staying + count(&[Away]) < place.replicas,
    }
}
