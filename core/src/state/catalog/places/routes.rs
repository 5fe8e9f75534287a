//! What readers are told about the places of segments, and what a query node is told in the answer to its heartbeat.

use super::{
    super::{Tables, table::IDS_OF_ENTRY},
    copies::route,
    usage::serves,
};
use crate::{
    level::RECONCILER_LEVEL,
    limits::{HEARTBEAT_COPIES, PAGE_ITEMS, ROUTED_OPEN_SEGMENTS, piece},
    refuse::{exhausted, invalid, precondition},
    state::page::Page,
    types::{CollectionId, Index, ParticipantId, SegmentId},
};
use core::ops::Bound::{Excluded, Included};
use quorate_proto::{
    message, v1 as pb,
    v2::{self, CopyState},
};
use std::collections::BTreeSet;

impl Tables {
    /// The routes that have changed since a position, in a state that has applied the log up to `index`.
    pub(crate) fn get_routes(
        &self,
        request: &v2::GetRoutesRequest,
        index: Index,
    ) -> Result<v2::RoutesReply, pb::Refusal> {
        let mut page = Page::new(if request.limit == 0 { PAGE_ITEMS as u32 } else { request.limit })?;
        let collection = self.catalog.named(&request.collection)?;
        let id = CollectionId(collection.id);
        let Some(load) = self.places.load(id) else {
            return Err(precondition(format!("collection {} is not loaded: load it first", collection.name)));
        };

        let mut reply = v2::RoutesReply::default();
        let mut position = request.after.unwrap_or_default();
        if position.since.max(position.index) > index.0 {
            return Err(invalid(format!(
                "after is no position of this cluster, which is at index {index}: leave it out"
            )));
        }
        if !load.complete {
            reply.reset = true;
            return Ok(reply);
        }
        if position.since < load.kept_after {
            reply.reset = true;
            position = message!(v2::RoutesPosition { since: index.0 });
        }

        let later = (
            Excluded((id, position.index, SegmentId(position.segment))),
            Included((id, u64::MAX, SegmentId(u64::MAX))),
        );
        for place in self.places.by_change.range(later).filter_map(|(.., id)| self.places.place(*id)) {
            let Some(route) = route(place) else { continue };
            if !page.takes(&route) {
                reply.more = true;
                break;
            }

            position.index = place.changed;
            position.segment = place.segment;
            reply.routes.push(route);
        }
        reply.addresses = self.addresses_in(&reply.routes);

        if !reply.more {
            position = message!(v2::RoutesPosition { since: index.0, index: index.0, segment: u64::MAX });
            reply.complete = true;
            reply.channels = self.channel_routes(collection)?;
            reply.newest = index.next().0.saturating_mul(IDS_OF_ENTRY) - 1;
            reply.version = index.0;
        }
        reply.position = Some(position);
        Ok(reply)
    }

    fn addresses_in(&self, routes: &[v2::Route]) -> Vec<v2::NodeAddress> {
        let nodes: BTreeSet<u64> = routes.iter().flat_map(|route| &route.nodes).copied().collect();
        let known = nodes.into_iter().filter_map(|id| self.participant(ParticipantId(id)));
        known
            .map(|it| message!(v2::NodeAddress { participant: it.id, address: it.address.clone() }))
            .collect()
    }

    fn channel_routes(&self, collection: &pb::Collection) -> Result<Vec<v2::ChannelRoute>, pb::Refusal> {
        let mut routes = Vec::new();
        let mut left = ROUTED_OPEN_SEGMENTS;

        for channel in 0..collection.channels {
            let key = (CollectionId(collection.id), channel);
            let held = self.catalog.handing_over_in(key).chain(self.catalog.open_in(key));
            let segments: Vec<u64> =
                held.filter(|it| !self.catalog.is_dropped(it)).map(|it| it.id).take(left + 1).collect();

            left = left.checked_sub(segments.len()).ok_or_else(|| {
                exhausted(format!(
                    "collection {} has more than {ROUTED_OPEN_SEGMENTS} segments that are not flushed: flush it",
                    collection.name
                ))
            })?;
            let status = Some(self.channel_status(key, &collection.name));
            routes.push(message!(v2::ChannelRoute { status: status, segments: segments }));
        }
        Ok(routes)
    }

    /// Puts what a query node has to load and to release into the answer to its heartbeat.
    pub(crate) fn query_node_duties(
        &self,
        node: ParticipantId,
        level: u32,
        answer: &mut v2::ParticipantHeartbeatReply,
    ) {
        let copies = |state| {
            let places = self
                .places
                .on(node, state)
                .take(piece(HEARTBEAT_COPIES))
                .filter_map(|id| self.places.place(id));
            places.filter_map(|place| {
                let copy = place.copies.iter().find(|copy| copy.node == node.0)?;
                Some((place, message!(v2::CopyKey { segment: place.segment, epoch: copy.epoch })))
            })
        };

        let mut loads = Vec::from_iter(copies(CopyState::Loading));
        loads.sort_by_key(|(place, _)| place.copies.iter().any(serves));
        loads.extend(copies(CopyState::Overdue));
        loads.truncate(piece(HEARTBEAT_COPIES));

        let usage = self.places.usage(node);
        answer.more_loads = usage.queued > 0 || self.places.has_departures();

        // Another node may just have reported a larger size. Loads then wait until the reconciler has decided which replicas
        // this node keeps, and until the node has been told of enough releases. Those may take several responses.
        let releases = Vec::from_iter(copies(CopyState::Releasing));
        let held = releases.iter().fold(usage.bytes, |sum, (place, _)| sum.wrapping_sub(place.memory_bytes));
        if level >= RECONCILER_LEVEL && self.places.node(node).is_some_and(|it| held > it.memory_bytes) {
            answer.more_loads |= !loads.is_empty();
            loads.clear();
        }

        for (place, copy) in loads {
            let listed = self.catalog.segments.get(&SegmentId(place.segment));
            answer.load.push(message!(v2::CopyAssignment {
                copy: Some(copy),
                collection: place.collection,
                partition: place.partition,
                rows: place.rows,
                memory_bytes: place.memory_bytes,
                location: listed.map_or(&place.location, |segment| &segment.facts.location).clone(),
            }));
        }
        answer.release.extend(releases.into_iter().map(|(_, copy)| copy));
    }

    pub(crate) fn list_query_nodes(&self) -> v2::ListQueryNodesReply {
        let places = &self.places;
        let mut reply = message!(v2::ListQueryNodesReply {
            lacking: places.lacking.len() as u64,
            under_replicated: places.under_replicated,
            unserved: places.unserved(),
            counts_replicas: true,
            is_changing: places.has_departures() || !places.scanning.is_empty(),
        });

        for (id, node) in places.nodes.iter().filter(|(_, node)| !node.gone || node.away_until_ms != 0) {
            let participant = self.participant(*id);
            let profile = self.profiles.get(*id).cloned().unwrap_or_default();
            let usage = places.usage(*id);
            let list = if node.gone { &mut reply.away } else { &mut reply.nodes };
            list.push(message!(v2::QueryNodeStatus {
                participant: id.0,
                name: participant.map_or(profile.name, |it| it.name.clone()),
                address: participant.map(|it| it.address.clone()).unwrap_or_default(),
                memory_bytes: node.memory_bytes,
                used_bytes: usage.bytes,
                segments: usage.copies - usage.failed,
                loading: usage.queued + usage.loading + usage.overdue,
                draining: node.draining,
                labels: profile.labels,
                identity: profile.identity,
                host: profile.host,
                last_replicas: usage.last,
                failing: usage.overdue + usage.failed,
                suspect: node.suspect_until_ms != 0,
                failure: profile.failure,
                serving: usage.serving,
            }));
        }
        reply
    }
}
