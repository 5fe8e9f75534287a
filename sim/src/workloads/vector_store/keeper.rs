//! The keeper of the store: it creates and loads the collection, and then seals, compacts, deletes, drains and collects garbage. After
//! the faults it waits until everything is flushed and placed.

use super::{
    compactor::Compactor,
    importer,
    process::{Context, Next, Reply, v2_body},
    world::{CHANNELS, COLLECTION, TENANT, World},
};
use crate::{common::wire::Request, oracle::Invariant, workloads::segments::Rows};
use pb::{RefusalCode, client_request::Body as Ask};
use quorate_proto::{
    message, v1 as pb,
    v2::{self, request::Body as AskV2},
};
use std::collections::{BTreeMap, VecDeque};

const TENANT_NODES: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct Keeper {
    /// The requests that follow from its last answer.
    queue: VecDeque<Next>,
    is_set_up: bool,
    /// It begins nothing before this time.
    rests_until: u64,
    compactor: Compactor,
    /// Whether query nodes served all flushed segments when it last asked.
    is_served: bool,
}

pub(super) fn load(context: &mut Context<'_>, replicas: u32) -> Next {
    let tenant = if context.world.temper.has_tenant { TENANT } else { "" };
    let request = message!(v2::LoadRequest {
        collection: COLLECTION.to_owned(),
        replicas: replicas,
        tenant: tenant.to_owned()
    });
    let is_plain = context.world.is_plain || context.world.is_closing;
    Next::v2(if is_plain { request } else { importer::with_options(context, request) })
}

pub(super) fn release(world: &mut World) -> Next {
    world.was_released = true;
    Next::v2(message!(v2::ReleaseRequest { collection: COLLECTION.to_owned() }))
}

pub(super) fn remove(world: &mut World, id: u64) -> Next {
    world.removed.insert(id);
    Next::released(pb::RemoveParticipantRequest { request_id: None, id, stopped: false })
}

fn seal() -> Next {
    Next::released(pb::SealSegmentsRequest { collection: COLLECTION.to_owned(), partition: String::new() })
}

fn drain(participant: u64, undo: bool) -> Next {
    Next::v2(message!(v2::DrainQueryNodeRequest { participant: participant, undo: undo }))
}

fn describe(partition: &str) -> Next {
    Next::v2(message!(v2::DescribePartitionRequest {
        collection: COLLECTION.to_owned(),
        name: partition.to_owned()
    }))
}

impl Keeper {
    pub(super) fn next(&mut self, context: &mut Context<'_>) -> Next {
        if let Some(next) = self.queue.pop_front() {
            return next;
        }
        if context.now() < self.rests_until {
            return Next::Wait(self.rests_until);
        }
        // During a long rest, nothing but their own timers and the reports of others prompts the masters.
        let longest_ms = if self.is_set_up && context.one_in(50) { 3_000 } else { 160 };
        self.rests_until = context.later(20, longest_ms);

        let Some(collection) = context.world.collection else {
            let Ask::CreateCollection(create) = Rows::create(COLLECTION) else {
                unreachable!("it creates a collection")
            };
            return Next::released(pb::CreateCollectionRequest { channels: CHANNELS, ..create });
        };
        if !self.is_set_up {
            self.set_up(context);
        } else if context.world.settled_at.is_some() {
            self.rests_until = context.later(500, 500);
        } else if context.world.is_closing {
            self.queue.extend(importer::drop_all().filter(|_| context.world.temper.imports));
            self.queue.extend([tenant(), load(context, context.world.temper.replicas), seal(), describe("")]);
        } else {
            let work = self.some_work(context, collection);
            self.queue.extend(work);
            // A drain follows some changes at once, while the masters and the nodes are still carrying them out.
            if context.one_in(8) {
                self.queue.push_back(Next::v2(v2::ListQueryNodesRequest::default()));
            }
            if context.world.temper.imports && !context.world.is_plain {
                self.queue.push_back(importer::some_work(context));
            }
        }
        self.queue.pop_front().unwrap_or(Next::Wait(self.rests_until))
    }

    fn set_up(&mut self, context: &mut Context<'_>) {
        self.is_set_up = true;

        // Short reservations let many segments be flushed in one run.
        let interval_ms = *context.any_of(&[0, 30, 100]).unwrap_or(&0);
        let settings = message!(v2::TickSettings {
            interval_ms: interval_ms,
            reservation_ms: context.draws.range(500, 800)
        });
        self.queue.push_back(Next::v2(message!(v2::ConfigureTicksRequest { settings: Some(settings) })));
        self.queue.push_back(tenant());
        if context.world.temper.imports {
            self.queue.extend(importer::set_up(context));
        }

        if !context.one_in(4) {
            self.queue.push_back(load(context, context.world.temper.replicas));
        }
    }

    fn some_work(&mut self, context: &mut Context<'_>, collection: u64) -> Option<Next> {
        Some(match context.draws.range(0, 39) {
            0..6 => seal(),
            6..12 => Next::released(pb::ListSegmentsRequest { collection, after: 0, limit: 1_000 }),
            12..20 => return self.compactor.compact(context),
            20..26 => {
                let after = context.draws.range(0, 1);
                Next::v2(message!(v2::ListGarbageRequest { after: after, limit: 2 }))
            }
            26..30 => Next::v2(v2::ListQueryNodesRequest::default()),
            30..33 => {
                let replicas = if context.one_in(3) {
                    context.draws.range(1, 2) as u32
                } else {
                    context.world.temper.replicas
                };
                load(context, replicas)
            }
            33 | 34 if context.world.temper.releases => {
                self.queue.push_back(release(context.world));
                return context.one_in(2).then(|| load(context, context.world.temper.replicas));
            }
            35 => return self.compactor.delete(context),
            36 if context.one_in(3) => {
                let participants = context.world.participants.clone();
                let id = *context.any_of(&participants)?;
                remove(context.world, id)
            }
            37 => describe("_default"),
            38 => Next::v2(message!(v2::ListChannelsRequest { after: 1 })),
            _ => Next::v2(v2::GetTicksRequest::default()),
        })
    }

    pub(super) fn answered(&mut self, context: &mut Context<'_>, asked: &Request, reply: &Reply) {
        let is_closing = context.world.is_closing;
        self.compactor.answered(context.world, asked, reply);

        match (asked, v2_body(asked)) {
            (Request::V1(Ask::CreateCollection(create)), _) if create.name != COLLECTION => {}
            (Request::V1(Ask::CreateCollection(_)), _) if reply.is_refused(RefusalCode::AlreadyExists) => {
                self.queue.push_back(Next::released(pb::GetCollectionRequest {
                    name: COLLECTION.to_owned(),
                    id: 0,
                }));
            }
            (Request::V1(Ask::CreateCollection(_) | Ask::GetCollection(_)), _) => {
                context.world.collection = reply.to_released::<pb::GetCollectionRequest>().map(|it| it.id);
            }
            (_, Some(AskV2::ReplaceSegments(_))) if !is_closing => self.try_to_undo(context),
            (_, Some(AskV2::ListGarbage(_))) => {
                self.collect(context, reply.to::<v2::ListGarbageRequest>().unwrap_or_default());
            }
            (_, Some(AskV2::ListQueryNodes(_))) => {
                let Some(list) = reply.to::<v2::ListQueryNodesRequest>() else { return };
                if is_closing {
                    self.await_places(context, &list);
                } else if let Some(node) =
                    context.any_of(&list.nodes).filter(|node| node.draining || list.nodes.len() > 1)
                {
                    // Loads are short, so a drain would seldom meet one by chance.
                    let loading = list.nodes.iter().filter(|it| it.loading > 0 && !it.draining);
                    let node =
                        loading.min_by_key(|it| it.segments.saturating_sub(it.loading)).unwrap_or(node);
                    self.queue.push_back(drain(node.participant, node.draining));
                }
            }
            (_, Some(AskV2::Describe(_))) if is_closing => {
                if let Some(description) = reply.to::<v2::DescribePartitionRequest>() {
                    self.await_flush(context.world, &description);
                }
            }
            (_, Some(AskV2::ListChannels(_))) if is_closing => {
                if let Some(list) = reply.to::<v2::ListChannelsRequest>() {
                    self.await_owners(context.world, &list);
                }
            }
            _ => {}
        }
    }

    /// Does what an operator tries when a compaction does not load. None of it may cost a row.
    fn try_to_undo(&mut self, context: &mut Context<'_>) {
        let Some(id) = self.compactor.faulty_segment() else { return };

        context.world.is_deleting_faulty = !context.world.temper.releases;
        let attempt = match context.world.temper.releases {
            true => release(context.world),
            false => Next::v2(message!(v2::DeleteSegmentRequest { id: id })),
        };
        self.queue.extend([
            attempt,
            Next::Wait(context.later(100, 500)),
            Next::v2(message!(v2::ListGarbageRequest { limit: 100 })),
        ]);
    }

    /// Deletes the files that nobody is said to need.
    fn collect(&mut self, context: &mut Context<'_>, list: v2::ListGarbageReply) {
        let mut segments = Vec::new();
        for garbage in list.garbage {
            context.world.collect(context.ledger, &garbage.location);
            segments.push(garbage.segment);
        }

        if !segments.is_empty() {
            self.queue.push_back(Next::v2(message!(v2::ForgetGarbageRequest { segments: segments })));
        }
    }

    fn await_flush(&mut self, world: &mut World, description: &v2::Description) {
        let sums = description.statistics.unwrap_or_default();
        world.awaited = format!("all segments to be flushed and served: {description:?}");

        if description.partition.is_none()
            && description.replicas == world.temper.replicas
            && sums.oldest_unflushed == 0
        {
            self.queue.push_back(Next::v2(v2::ListChannelsRequest::default()));
        }
        self.is_served = sums.served == sums.flushed;
    }

    fn await_owners(&mut self, world: &mut World, list: &v2::ListChannelsReply) {
        let mut owned: BTreeMap<u64, usize> = BTreeMap::new();
        for channel in &list.channels {
            *owned.entry(channel.writer).or_default() += 1;
        }
        world.awaited = format!("the channels to be spread over {} writers: {owned:?}", world.writers);

        let is_even = owned.len() == world.writers.min(CHANNELS as usize) && !owned.contains_key(&0);
        if is_even && self.queue.is_empty() {
            self.queue.push_back(Next::v2(v2::ListQueryNodesRequest::default()));
        }
    }

    /// Opens as many drained nodes as it needs, and then waits until each segment has its copies, and those nodes have none.
    fn await_places(&mut self, context: &mut Context<'_>, list: &v2::ListQueryNodesReply) {
        let world = &mut *context.world;
        world.awaited = format!("all copies to be in their places: {list:?}");

        let open = list.nodes.iter().filter(|node| !node.draining).count();
        let replicas = world.temper.replicas as usize;
        let is_tight = world.temper.is_tight || world.temper.imports;
        if let Some(node) = list.nodes.iter().find(|node| node.draining && (is_tight || open < replicas)) {
            return self.queue.push_back(drain(node.participant, true));
        }

        let may_lack = is_tight || open < replicas;
        let is_busy = |node: &v2::QueryNodeStatus| node.loading > 0 || (node.draining && node.segments > 0);
        if !self.is_served || list.nodes.iter().any(is_busy) || (list.lacking > 0 && !may_lack) {
            return;
        }

        // A node that the tenant has left may have yet to confirm its releases.
        let holding = list.nodes.iter().filter(|node| node.serving > 0).count();
        let is_bounded = !world.temper.has_tenant || holding <= TENANT_NODES as usize;
        // Such a node also serves each replica until its replacement is loaded, and no load need be running between two
        // steps of that move. A move that never ends misses the deadline of the run.
        if !is_bounded && (list.is_changing || list.lacking > 0) {
            return;
        }

        context.ledger.check(Invariant::MemoryKept, is_bounded, || {
            format!("the tenant has {TENANT_NODES} query nodes: {list:?}")
        });
        world.settled_at = Some(context.ledger.time);
    }
}

fn tenant() -> Next {
    Next::released(pb::CreateTenantRequest {
        name: TENANT.to_owned(),
        query_nodes: TENANT_NODES,
        ..Default::default()
    })
}
