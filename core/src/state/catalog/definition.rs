//! The order of definitions: collections and partitions are created and dropped in the order of their timestamps.
//!
//! A definition is one entry and waits for nothing else, so there is no queue in which one could hold up another, or a read.

use super::{Txn, collection, partition};
use crate::{
    mark::{self, CodePath},
    refuse::{invalid, stale},
    state::feature::Outcome,
    types::Timestamp,
};
use pb::{Feed, client_reply::Body, define_request::Definition};
use quorate_proto::v1 as pb;

/// Creates or drops a collection or partition, at the timestamp that the sender took beforehand. Refuses a timestamp in the
/// future, or one behind the last definition or the proxies' tick.
pub(crate) fn define(txn: &mut Txn<'_>, request: pb::DefineRequest, now: Timestamp) -> Outcome {
    let at = Timestamp(request.timestamp);
    if at > now {
        return Err(invalid(format!(
            "timestamp is {at}: it must be at most {now}, because no higher one was given yet"
        )));
    }

    for (feed, what) in [(Feed::Definitions, "the last definition"), (Feed::ProxyTicks, "the proxies' tick")]
    {
        let last = txn.tables().feeds.timestamp(feed);
        if at.0 < last {
            mark::reach(CodePath::DefinitionLate);
            return Err(stale(format!("timestamp is {at}: {what} is at {last}; ask again with a new one")));
        }
    }

    match request.definition {
        Some(Definition::CreateCollection(request)) => collection::create(txn, request, at),
        Some(Definition::DropCollection(request)) => collection::drop(txn, &request.name, at),
        Some(Definition::CreatePartition(request)) => partition::create(txn, request, at),
        Some(Definition::DropPartition(request)) => partition::drop(txn, &request, at),
        None => Err(invalid("definition is missing".to_owned())),
    }?;

    Ok(Body::Define(txn.tables().feeds.newest(Feed::Definitions).cloned().unwrap_or_default()))
}
