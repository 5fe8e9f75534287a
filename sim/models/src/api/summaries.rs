//! Lists and totals, which the masters keep up to date step by step, agree with a fresh count of the records.

use super::{collections, partitions, records};
use crate::{
    judge::{Judge, Promise},
    known::KnownFault,
};
use core::fmt::Debug;
use quorate_core::{
    level::V2_LEVEL,
    state::State,
    types::{ExecutorId, JobId, ParticipantId},
};
use quorate_proto::{
    message,
    v1::{self as pb, SegmentState, TaskState},
    v2::{self, CopyState, PlaceStage, catalog_answer::Answer},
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
    let status = |node: v2::QueryNode| {
        let participant = state.participant(ParticipantId(node.participant)).filter(|_| !node.gone)?;
        let mut status = message!(v2::QueryNodeStatus {
            participant: node.participant,
            name: participant.name.clone(),
            address: participant.address.clone(),
            memory_bytes: node.memory_bytes,
            draining: node.draining,
        });

        for place in places {
            for replica in place.copies.iter().filter(|it| it.node == node.participant) {
                status.used_bytes += place.memory_bytes;
                status.segments += 1;
                status.loading += u64::from(replica.state() == CopyState::Loading);
            }
        }
        Some(status)
    };
    let mut nodes = Vec::from_iter(records(state, "query-nodes/").filter_map(status));
    nodes.sort_by_key(|node| node.participant);

    let stays = |it: &&v2::Copy| matches!(it.state(), CopyState::Loading | CopyState::Loaded);
    let lacking = places.iter().filter(|it| it.copies.iter().filter(stays).count() < it.replicas as usize);
    let counted = message!(v2::ListQueryNodesReply { nodes: nodes, lacking: lacking.count() as u64 });

    let reported = ask(state, v2::ListQueryNodesRequest::default());
    if let Some(Answer::ListQueryNodes(list)) = &reported {
        let unloaded = places
            .iter()
            .filter(|it| it.copies.iter().filter(|it| serves(it)).count() < it.replicas as usize);
        let first = unloaded.clone().next().map_or(0, |it| it.segment);
        let unloaded = unloaded.count() as u64;
        judge.check_known(KnownFault::LoadingCountsAsLoaded, list.lacking >= unloaded, || {
            format!(
                "segment {first} and {unloaded} in all lack loaded replicas, but the API counts only {}",
                list.lacking
            )
        });
    }
    compare(judge, "the query nodes", &reported, &Some(Answer::ListQueryNodes(counted)));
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
        let is_served = |it: &&v2::Place| {
            counts(it.partition) && it.stage() == PlaceStage::Routed && it.copies.iter().any(serves)
        };
        let counted = totals(&own, places.iter().filter(is_served).count());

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

fn totals(segments: &[&pb::Segment], served: usize) -> v2::Statistics {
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
        served: served as u64,
    })
}

fn serves(replica: &v2::Copy) -> bool {
    matches!(replica.state(), CopyState::Loaded | CopyState::Leaving)
}
