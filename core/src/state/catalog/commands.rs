//! Hands each request that changes the catalog to its rule.

use super::{
    Txn, channels, collection, configuration, definition, ids, participants, partition, places, report,
    segment, statistics, tenants, ticks, timestamps,
};
use crate::{
    command,
    level::{TICKS_LEVEL, TIMESTAMPS_LEVEL},
    refuse::{invalid, precondition},
    state::feature::{Outcome, done},
    types::Timestamp,
};
use pb::{client_reply::Body, client_request::Body as Request};
use quorate_proto::{
    v1 as pb,
    v2::{self, request::Body as RequestV2},
};

/// Carries out the request of a [`LogCommand::Catalog`](crate::command::LogCommand::Catalog).
pub(crate) fn change(txn: &mut Txn<'_>, request: pb::ClientRequest, at: Timestamp) -> Outcome {
    // The level may have been lowered since the leader proposed this command.
    if txn.level() < TIMESTAMPS_LEVEL {
        return Err(precondition(format!(
            "the cluster is at feature level {}, which has no catalog",
            txn.level()
        )));
    }
    if command::properties::catalog_level(&request) == TICKS_LEVEL {
        txn.view().require_level(TICKS_LEVEL)?;
    }

    timestamps::cover(txn, at);
    match request.body {
        Some(Request::CreateCollection(request)) => collection::create(txn, request, at),
        Some(Request::DropCollection(request)) => collection::drop(txn, &request.name, at),
        Some(Request::CreatePartition(request)) => partition::create(txn, request, at),
        Some(Request::DropPartition(request)) => partition::drop(txn, &request, at),
        Some(Request::AssignSegments(request)) => Ok(segment::assign(txn, &request, at)),
        Some(Request::ReportRows(request)) => report::report(txn, &request, at),
        Some(Request::SealSegments(request)) => report::seal(txn, &request),
        Some(Request::AllocateIds(request)) => ids::allocate(txn, request.count),
        Some(Request::Define(request)) => definition::define(txn, request, at),
        Some(Request::RegisterParticipant(request)) => participants::register(txn, request, at),
        Some(Request::RemoveParticipant(request)) => participants::remove(txn, &request, at),
        Some(Request::Tick(request)) => ticks::tick(txn, &request, at),
        Some(Request::ReportStatistics(request)) => statistics::report(txn, &request, at),
        Some(Request::CreateTenant(request)) => tenants::create(txn, request, at),
        Some(Request::DropTenant(request)) => tenants::drop(txn, request.name),
        Some(Request::Configure(request)) => configuration::configure(txn, &request, at),
        _ => Err(invalid("body is of no request that changes the catalog".to_owned())),
    }
}

/// Like [`change`], for a request of `quorate.v2`.
pub(crate) fn change_v2(txn: &mut Txn<'_>, request: &v2::Request, now: Timestamp) -> Outcome {
    timestamps::cover(txn, now);

    match &request.body {
        Some(RequestV2::Join(request)) => return participants::join(txn, request, now),
        Some(RequestV2::ReportChannel(request)) => return channels::report(txn, request, now),
        Some(RequestV2::ReplaceSegments(request)) => {
            let segments = vec![places::replace(txn, request)?];
            return Ok(Body::ListSegments(pb::ListSegmentsReply { segments, more: false }));
        }
        Some(RequestV2::RegisterSegment(request)) => {
            let segments = vec![places::register(txn, request, now)?];
            return Ok(Body::ListSegments(pb::ListSegmentsReply { segments, more: false }));
        }
        Some(RequestV2::ConfigureTicks(request)) => ticks::configure(txn, request),
        Some(RequestV2::Load(request)) => places::load(txn, request)?,
        Some(RequestV2::Release(request)) => places::release(txn, request)?,
        Some(RequestV2::ReportCopies(request)) => places::report(txn, request)?,
        Some(RequestV2::DrainQueryNode(request)) => places::drain(txn, request)?,
        Some(RequestV2::DeleteSegment(request)) => places::delete(txn, request)?,
        Some(RequestV2::ForgetGarbage(request)) => places::forget_garbage(txn, request)?,
        _ => return Err(invalid("body is of no request that changes the catalog".to_owned())),
    }

    // It stands for `v2::Done`.
    Ok(done())
}
