//! A reader: it obtains a timestamp, and collects all earlier rows. It either uses the routes, which it
//! refreshes only after a rejection, or uses the channels' time ticks and reads flushed segments from
//! storage.

use super::{
    process::{Context, Next, Reply, v2_body},
    query_node::QueryNode,
    world::{Batch, COLLECTION},
    writer::Writer,
};
use crate::{common::wire::Request, oracle::Invariant};
use pb::{RefusalCode, SegmentState, client_request::Body as Ask};
use quorate_core::routes::Routes;
use quorate_proto::{
    message, v1 as pb,
    v2::{self, request::Body as AskV2},
};

/// The processes that a reader can ask. Frozen ones answer too, with what they had.
#[derive(Default)]
pub(super) struct Servers<'a> {
    pub(super) writers: Vec<&'a Writer>,
    pub(super) nodes: Vec<&'a QueryNode>,
}

/// How far a read is.
#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    /// It asks for newer routes.
    Following,
    /// It asks one kind of server, and a moment later the other. `found`: what the first has said.
    Searching { writers_first: bool, found: Option<Vec<Batch>> },
    /// It asks for the channels, until each is read up to its timestamp.
    Waiting,
    /// It asks their owners.
    Asking(Vec<v2::ChannelStatus>),
    /// It has what those hold, and asks which segments are flushed.
    Listing(Vec<Batch>),
    /// It reads the files of those.
    Opening { found: Vec<Batch>, flushed: Vec<u64> },
}

#[derive(Debug)]
pub(super) struct Reader {
    routes: Routes,
    stage: Stage,
    /// When the read began, in nanoseconds, and its timestamp.
    began: u64,
    timestamp: u64,
    /// It does nothing before this time.
    rests_until: u64,
    /// It has read all rows from the storage since the store has settled.
    has_audited: bool,
}

impl Default for Reader {
    fn default() -> Self {
        let routes = Routes::new(COLLECTION.to_owned());
        Self { routes, stage: Stage::Idle, began: 0, timestamp: 0, rests_until: 0, has_audited: false }
    }
}

impl Reader {
    pub(super) fn next(&mut self, context: &mut Context<'_>, servers: &Servers<'_>) -> Next {
        let Some(collection) = context.world.collection else { return Next::Wait(context.later(50, 100)) };
        if context.now() < self.rests_until {
            return Next::Wait(self.rests_until);
        }
        if context.world.settled_at.is_some() {
            context.world.awaited = format!("a read, which is at {:?}", self.stage);
        }

        match core::mem::take(&mut self.stage) {
            Stage::Idle => return Next::released(pb::AllocateTimestampsRequest { count: 1 }),
            Stage::Following => {
                self.stage = Stage::Following;
                let mut request = self.routes.request();
                request.limit = if context.one_in(2) { 3 } else { 0 };
                return Next::v2(request);
            }
            Stage::Waiting => {
                self.stage = Stage::Waiting;
                return Next::v2(message!(v2::ListChannelsRequest { collection: COLLECTION.to_owned() }));
            }
            Stage::Listing(held) => {
                self.stage = Stage::Listing(held);
                return Next::released(pb::ListSegmentsRequest { collection, after: 0, limit: 1_000 });
            }
            Stage::Opening { found, flushed } => {
                if let Some(&id) = flushed.iter().find(|id| !context.world.locations.contains_key(id)) {
                    self.stage = Stage::Opening { found, flushed };
                    return Next::v2(message!(v2::GetSegmentRequest { id: id }));
                }
                self.open(context, found, &flushed);
            }
            Stage::Searching { writers_first, found } => self.search(context, servers, writers_first, found),
            Stage::Asking(channels) => {
                self.stage = ask_owners(servers, &channels).map_or(Stage::Waiting, Stage::Listing);
            }
        }

        self.rests_until = context.later(1, 60);
        Next::Wait(self.rests_until)
    }

    /// Asks the writers or the query nodes in the routes.
    fn search(
        &mut self,
        context: &mut Context<'_>,
        servers: &Servers<'_>,
        writers_first: bool,
        first: Option<Vec<Batch>>,
    ) {
        let asks_writers = writers_first == first.is_none();
        // It waits only for a while, because an owner may be frozen.
        if asks_writers && self.is_too_early(servers) && !context.one_in(8) {
            self.stage = Stage::Searching { writers_first, found: first };
            return;
        }

        let found = if asks_writers { self.ask_writers(servers) } else { self.ask_nodes(context, servers) };
        match (first, found.filter(|_| self.routes.is_complete())) {
            (_, None) => self.stage = Stage::Following,
            (None, found) => self.stage = Stage::Searching { writers_first, found },
            (Some(first), Some(second)) => {
                context.world.check_rows(
                    context.ledger,
                    Invariant::ReadWhole,
                    self.began,
                    &[first, second].concat(),
                );
                context.world.is_closed |= self.has_audited;
            }
        }
    }

    /// Whether an owner lets the read wait.
    fn is_too_early(&self, servers: &Servers<'_>) -> bool {
        let statuses = self.routes.channels().iter().filter_map(|channel| channel.status.as_ref());
        let mut owned =
            statuses.filter_map(|status| servers.writers.iter().find_map(|writer| writer.owned(status)));
        owned.any(|it| it.tick < self.timestamp)
    }

    /// `None`: one refuses, or has not read far enough.
    fn ask_writers(&self, servers: &Servers<'_>) -> Option<Vec<Batch>> {
        let mut found = Vec::new();

        for channel in self.routes.channels() {
            let owned = servers.writers.iter().find_map(|writer| writer.owned(channel.status.as_ref()?))?;
            if owned.tick < self.timestamp || self.routes.version() < owned.forgot_at {
                return None;
            }
            found.extend(
                owned
                    .segments
                    .values()
                    .flatten()
                    .filter(|batch| self.routes.is_at_writer(channel, batch.segment)),
            );
        }
        Some(found)
    }

    /// `None`: no node in the route of a segment has it.
    fn ask_nodes(&self, context: &mut Context<'_>, servers: &Servers<'_>) -> Option<Vec<Batch>> {
        let mut found = Vec::new();

        for route in self.routes.segments() {
            let search = |id: &u64| {
                servers.nodes.iter().find_map(|node| Some((*id, node.search(*id, route.segment)?)))
            };
            let (node, batches) = route.nodes.iter().find_map(search)?;
            context.world.served.insert((node, route.segment));
            found.extend(batches);
        }
        Some(found)
    }

    /// Adds the rows of the flushed segments, and ends the read. Begins again if a file is faulty, or was collected meanwhile.
    fn open(&mut self, context: &mut Context<'_>, mut found: Vec<Batch>, flushed: &[u64]) {
        let world = &*context.world;
        let is_audit = world.settled_at.is_some_and(|at| at <= self.began);
        // By then everything is flushed, so only the storage counts.
        if is_audit {
            found.clear();
        }

        for id in flushed {
            let file = world.storage.get(&world.locations[id]);
            context.ledger.check(Invariant::FileKept, file.is_some() || world.ended.contains(id), || {
                format!("segment {id} is listed as flushed, and has no file at {:?}", world.locations[id])
            });

            let readable = if world.is_faulty(&world.locations[id]) { None } else { file };
            let Some(file) = readable else {
                self.stage = Stage::Waiting;
                return;
            };
            found.extend(file);
        }

        let rule = if is_audit { Invariant::RowStored } else { Invariant::ReadWhole };
        world.check_rows(context.ledger, rule, self.began, &found);
        self.has_audited = is_audit;
    }

    pub(super) fn answered(&mut self, context: &mut Context<'_>, asked: &Request, reply: &Reply) {
        match (asked, v2_body(asked)) {
            (Request::V1(Ask::AllocateTimestamps(_)), _) => {
                if let Some(given) = reply.to_released::<pb::AllocateTimestampsRequest>() {
                    self.begin(context, given.first);
                }
            }
            (Request::V1(Ask::ListSegments(_)), _) => {
                if let Some(list) = reply.to_released::<pb::ListSegmentsRequest>() {
                    self.listed(&list);
                }
            }
            (_, Some(AskV2::GetRoutes(_))) => match reply.to::<v2::GetRoutesRequest>() {
                Some(routes) => self.followed(context, routes),
                // The collection is not loaded.
                None if reply.is_refused(RefusalCode::Precondition) => self.stage = Stage::Idle,
                None => {}
            },
            (_, Some(AskV2::ListChannels(_))) => {
                let list = reply.to::<v2::ListChannelsRequest>();
                match list.filter(|list| list.channels.iter().all(|it| it.tick >= self.timestamp)) {
                    Some(list) => self.stage = Stage::Asking(list.channels),
                    None => self.rests_until = context.later(20, 100),
                }
            }
            (_, Some(AskV2::GetSegment(ask))) => match reply.to::<v2::GetSegmentRequest>() {
                Some(segment) => _ = context.world.locations.insert(ask.id, segment.location),
                None => self.stage = Stage::Waiting,
            },
            _ => unreachable!("a reader does not ask {asked:?}"),
        }
    }

    fn begin(&mut self, context: &mut Context<'_>, timestamp: u64) {
        self.began = context.asked_at;
        self.timestamp = timestamp;

        let goes_by_ticks =
            if context.world.settled_at.is_some() { !self.has_audited } else { context.one_in(3) };
        self.stage = match goes_by_ticks {
            true => Stage::Waiting,
            false => Stage::Searching { writers_first: context.one_in(2), found: None },
        };
    }

    fn followed(&mut self, context: &mut Context<'_>, routes: v2::RoutesReply) {
        self.routes.apply(routes);

        // Half-read routes must not be used, so at times it tries.
        if self.routes.is_complete() || context.one_in(4) {
            self.stage = Stage::Searching { writers_first: context.one_in(2), found: None };
        }
    }

    /// Keeps what the owners hold of the segments that are not flushed.
    fn listed(&mut self, list: &pb::ListSegmentsReply) {
        let Stage::Listing(mut found) = core::mem::take(&mut self.stage) else { return };
        let (flushed, open): (Vec<_>, Vec<_>) =
            list.segments.iter().partition(|it| it.state() == SegmentState::Flushed);

        found.retain(|batch| open.iter().any(|segment| segment.id == batch.segment));
        self.stage = Stage::Opening { found, flushed: flushed.iter().map(|segment| segment.id).collect() };
    }
}

/// All that the owners of the channels hold. They are believed to have read as far as the masters say. `None`: one owns no more.
fn ask_owners(servers: &Servers<'_>, channels: &[v2::ChannelStatus]) -> Option<Vec<Batch>> {
    let mut found = Vec::new();

    for status in channels {
        let owned = servers.writers.iter().find_map(|writer| writer.owned(status))?;
        found.extend(owned.segments.values().flatten());
    }
    Some(found)
}
