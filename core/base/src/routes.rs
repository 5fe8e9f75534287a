//! The side of a reader of a loaded collection: it follows the routes, which say who serves each segment.

use crate::limits::PARTICIPANTS;
use quorate_proto::{message, v2};
use std::collections::{BTreeMap, BTreeSet};

/// The routes of one collection, as far as they were followed.
#[derive(Clone, Debug)]
pub struct Routes {
    collection: String,
    segments: BTreeMap<u64, v2::Route>,
    addresses: BTreeMap<u64, String>,
    /// The last reply, without its routes and addresses.
    last: v2::RoutesReply,
}

impl Routes {
    /// Nothing is known yet of the collection with this name.
    #[must_use]
    pub fn new(collection: String) -> Self {
        Self {
            collection,
            segments: BTreeMap::new(),
            addresses: BTreeMap::new(),
            last: v2::RoutesReply::default(),
        }
    }

    /// The request to send next.
    #[must_use]
    pub fn request(&self) -> v2::GetRoutesRequest {
        message!(v2::GetRoutesRequest { collection: self.collection.clone(), after: self.last.position })
    }

    /// Takes the reply to that request.
    pub fn apply(&mut self, mut reply: v2::RoutesReply) {
        if reply.reset {
            self.segments.clear();
            self.addresses.clear();
        }

        for route in core::mem::take(&mut reply.routes) {
            if route.ended {
                self.segments.remove(&route.segment);
            } else {
                self.segments.insert(route.segment, route);
            }
        }
        self.addresses
            .extend(core::mem::take(&mut reply.addresses).into_iter().map(|it| (it.participant, it.address)));
        self.last = reply;

        // Query nodes come and go, and each comes with a new id.
        if self.addresses.len() > 2 * PARTICIPANTS {
            let named: BTreeSet<&u64> = self.segments.values().flat_map(|route| &route.nodes).collect();
            self.addresses.retain(|node, _| named.contains(node));
        }
    }

    /// Whether each row is in exactly one segment of these routes. If not, a read must wait for further replies.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.last.complete
    }

    /// The segments that query nodes serve, in order of their ids.
    pub fn segments(&self) -> impl Iterator<Item = &v2::Route> {
        self.segments.values()
    }

    /// The address of a query node in those routes.
    #[must_use]
    pub fn address(&self, node: u64) -> Option<&str> {
        self.addresses.get(&node).map(String::as_str)
    }

    /// The channels, each with its owner and the segments that it serves.
    #[must_use]
    pub fn channels(&self) -> &[v2::ChannelRoute] {
        &self.last.channels
    }

    /// Whether the owner of a channel answers for a segment of that channel.
    #[must_use]
    pub fn is_at_writer(&self, channel: &v2::ChannelRoute, segment: u64) -> bool {
        segment > self.last.newest || channel.segments.contains(&segment)
    }

    /// The owner of a channel also answers for all its segments with an id above this one.
    #[must_use]
    pub fn newest(&self) -> u64 {
        self.last.newest
    }

    /// What a writer compares with the version after which it has forgotten rows.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.last.version
    }
}
