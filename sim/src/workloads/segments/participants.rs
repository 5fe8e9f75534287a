//! Proxies, writers and query nodes that know only what the cluster tells them. Writers read up to the proxies' tick, so a tick that
//! comes too early loses rows here as it would in a real system.

use super::{Rooms, Rows};
use crate::{
    common::fixtures::{SEGMENT_BYTES, UNREACHED},
    oracle::{Invariant, Ledger},
    plan::Step,
};
use quorate_core::{
    level::TIMESTAMPS_LEVEL,
    ticker::{Hold, Ticker},
    types::Time,
};
use quorate_proto::v1::{
    self as pb, ParticipantRole, RefusalCode, client_reply::Body, client_request::Body as Ask,
    define_request::Definition,
};
use std::collections::{BTreeMap, VecDeque};

pub(crate) const COLLECTION: &str = "vectors";

/// Rows with room and a timestamp.
#[derive(Clone, Debug)]
struct Batch {
    hold: Hold,
    rooms: Rooms,
    timestamp: u64,
}

/// One run of a process.
#[derive(Clone, Debug)]
struct Process {
    registered: pb::Participant,
    ticker: Ticker,
    rooms: Option<Rooms>,
    /// For the timestamp that it has asked for.
    hold: Option<Hold>,
    batches: VecDeque<Batch>,
    /// Those that it writes now.
    due: Vec<Batch>,
    /// The newest that it has got.
    timestamp: u64,
    proxies_tick: u64,
}

/// One client.
#[derive(Clone, Debug, Default)]
struct Agent {
    process: Option<Process>,
    /// The request of its step until it is sent, and from then on, with the time.
    next: Option<Ask>,
    asked: Option<Ask>,
    sent: Time,
    /// By feed.
    positions: BTreeMap<i32, u64>,
}

/// All of them, and the log of their rows.
#[derive(Clone, Debug, Default)]
pub struct Participants {
    agents: BTreeMap<String, Agent>,
    log: Rows,
    /// The highest tick of the proxies that anybody was told.
    told: u64,
    /// The collection is there, and its id must be asked for.
    exists: bool,
    /// The cluster may have gone to a feature level without timestamps, and forgotten which were given.
    forgotten: bool,
}

impl Participants {
    /// The request for a client's step, if it makes one.
    pub fn request(&mut self, client: &str, step: Step) -> Option<Ask> {
        let mut agent = self.agents.remove(client).unwrap_or_default();
        agent.next = self.step(&mut agent, client, step);
        self.agents.entry(client.to_owned()).or_insert(agent).next.clone()
    }

    fn step(&self, agent: &mut Agent, client: &str, step: Step) -> Option<Ask> {
        let remove = |it: &Process, stopped| pb::RemoveParticipantRequest {
            request_id: None,
            id: it.registered.id,
            stopped,
        };
        Some(match (step, &mut agent.process) {
            (Step::Tick { role, ttl_ms }, None) => pb::RegisterParticipantRequest {
                role: role.into(),
                name: client.into(),
                address: format!("{client}:1"),
                result_channels: vec![format!("results-{client}")],
                ttl_ms,
                request_id: None,
            }
            .into(),
            (Step::Crash, process) => return process.take().and(None),
            (Step::Leave, process) => remove(&process.take()?, true).into(),
            (Step::Evict(which), _) => remove(self.processes().cycle().nth(which.into())?, false).into(),
            (Step::Follow(which), _) => {
                let feed = i32::from(which % 4 + 1);
                let limit = u32::from(which / 4 % 3);
                let after = agent.positions.get(&feed).copied().unwrap_or(0);
                pb::ReadFeedRequest { feed, after, from_now: false, limit }.into()
            }
            (Step::Configure(which), _) => configure(which).into(),
            (Step::Tenant(true), _) => {
                pb::CreateTenantRequest { name: "t".into(), ..Default::default() }.into()
            }
            (Step::Tenant(false), _) => pb::DropTenantRequest { name: "t".into(), request_id: None }.into(),
            (Step::Assign(_), _) if self.log.collection.is_none() => match self.exists {
                true => pb::GetCollectionRequest { name: COLLECTION.into(), id: 0 }.into(),
                false => Rows::create(COLLECTION),
            },
            (step, process) => return process.as_mut()?.step(&self.log, step),
        })
    }

    fn processes(&self) -> impl Iterator<Item = &Process> + Clone {
        self.agents.values().filter_map(|agent| agent.process.as_ref())
    }

    /// A client sends a request of any kind for the first time. Before that, it writes the rows that are due.
    pub fn sends(&mut self, ledger: &mut Ledger, client: &str, ask: &Ask) {
        self.forgotten |= matches!(ask, Ask::HoldLevel(hold) if (1..TIMESTAMPS_LEVEL).contains(&hold.most));
        let Some(agent) = self.agents.get_mut(client) else { return };
        agent.sent = Time(ledger.time);
        agent.asked = agent.next.take();
        let Some(process) = &mut agent.process else { return };
        for Batch { hold, rooms, timestamp } in process.due.drain(..) {
            if timestamp < rooms.expires && process.ticker.is_leased(agent.sent) {
                ledger.check(Invariant::TickTrue, timestamp >= self.told || self.forgotten, || {
                    format!("{client} writes rows at {timestamp}, behind the tick {}", self.told)
                });
                self.log.write(ledger, &rooms, timestamp);
            }
            process.ticker.release(hold);
        }
    }

    /// Whether a client's open request is that of a step.
    #[must_use]
    pub fn has_asked(&self, client: &str) -> bool {
        self.agents.get(client).is_some_and(|agent| agent.asked.is_some())
    }

    /// A client got an answer to the request of its step.
    pub fn answered(&mut self, ledger: &mut Ledger, client: &str, answer: &Body) {
        let Some(agent) = self.agents.get_mut(client) else { return };
        let Some(asked) = &agent.asked else { return };
        match (asked, answer, &mut agent.process) {
            (_, Body::Participant(registered), process) => {
                *process = Some(Process::new(registered, agent.sent));
            }
            (_, Body::Tick(reply), Some(process)) => {
                process.ticker.acknowledged(reply, agent.sent);
                process.proxies_tick = reply.proxies_tick;
                self.told = self.told.max(reply.proxies_tick);
            }
            (Ask::AssignSegments(ask), Body::AssignSegments(reply), Some(process)) => {
                process.rooms = ask.demands.first().and_then(|it| self.log.assigned(it.collection, reply));
                if reply.assignments.iter().any(|it| it.refusal.is_some()) {
                    self.log.collection = None;
                }
            }
            (_, Body::AllocateTimestamps(reply), Some(process)) => process.stamped(reply.first),
            (Ask::ReadFeed(ask), Body::ReadFeed(reply), _) => {
                _ = agent.positions.insert(ask.feed, reply.position);
            }
            (_, Body::Collection(_) | Body::ReportRows(_), _) => self.log.answered(ledger, client, answer),
            (_, Body::Refusal(refusal), process) => match (asked, refusal.code()) {
                (Ask::Tick(_), RefusalCode::NotFound) => *process = None,
                (Ask::ReadFeed(ask), RefusalCode::Stale) => _ = agent.positions.remove(&ask.feed),
                (Ask::CreateCollection(_), RefusalCode::AlreadyExists) => self.exists = true,
                (Ask::GetCollection(_), RefusalCode::NotFound) => self.exists = false,
                _ => {}
            },
            _ => {}
        }
        self.nobody_is_overtaken(ledger);
    }

    /// A proxy that holds its lease might write at its own tick at any moment.
    fn nobody_is_overtaken(&self, ledger: &mut Ledger) {
        for proxy in self.processes().filter(|it| it.registered.role() == ParticipantRole::Proxy) {
            let pb::TickRequest { participant, tick } = proxy.ticker.request();
            let leased = proxy.ticker.is_leased(Time(ledger.time)) && !self.forgotten;
            ledger.check(Invariant::TickTrue, !leased || self.told <= tick, || {
                format!("proxy {participant} holds its lease and is at {tick}, behind the tick {}", self.told)
            });
        }
    }
}

impl Process {
    fn new(registered: &pb::Participant, sent: Time) -> Self {
        Self {
            registered: registered.clone(),
            ticker: Ticker::new(registered, sent),
            rooms: None,
            hold: None,
            batches: VecDeque::new(),
            due: Vec::new(),
            timestamp: 0,
            proxies_tick: 0,
        }
    }

    fn step(&mut self, log: &Rows, step: Step) -> Option<Ask> {
        // It has given up waiting for that timestamp.
        self.hold.take().into_iter().for_each(|hold| self.ticker.release(hold));
        let participant = self.registered.id;
        match (step, self.registered.role()) {
            (Step::Tick { .. }, _) => Some(self.ticker.request().into()),
            (Step::WrongTick { ahead }, _) => Some(
                pb::TickRequest { participant, tick: if ahead { UNREACHED } else { self.registered.tick } }
                    .into(),
            ),
            (Step::Assign(rows), ParticipantRole::Proxy) => log.assign(rows.max(1).into()),
            (Step::Stamp, ParticipantRole::Proxy) => {
                self.hold = Some(self.ticker.hold());
                Some(pb::AllocateTimestampsRequest { count: 1 }.into())
            }
            (Step::Write, _) => {
                self.due.extend(self.batches.pop_front());
                None
            }
            (Step::Define(which), _) if self.timestamp > 0 => Some(
                pb::DefineRequest {
                    request_id: None,
                    timestamp: self.timestamp,
                    definition: Some(definition(which)),
                }
                .into(),
            ),
            (Step::Read, ParticipantRole::Writer) => {
                self.ticker.reach(self.proxies_tick);
                log.report_below(self.proxies_tick)
            }
            (Step::Measure(percent), ParticipantRole::QueryNode) => {
                let (collection, rows) = log.collection?;
                let memory_bytes = SEGMENT_BYTES * u64::from(percent) / 100;
                // An unknown segment first, and some that have not changed.
                let ids = [1].into_iter().chain(log.segments.keys().rev().copied().take(4));
                let usage = |(segment, number)| pb::SegmentUsage {
                    segment,
                    memory_bytes,
                    rows,
                    recently_modified: number != 2,
                };
                let segments = ids.zip(0..).map(usage).collect();

                let index = pb::IndexStatistics {
                    collection,
                    field: "text".into(),
                    parameters: "TRIE".into(),
                    segments: 1,
                };
                let indexes = Vec::from_iter((percent < 50).then_some(index));
                Some(pb::ReportStatisticsRequest { participant, collection, segments, indexes }.into())
            }
            _ => None,
        }
    }

    fn stamped(&mut self, timestamp: u64) {
        self.timestamp = timestamp;
        if let Some(rooms) = self.rooms.take()
            && let Some(hold) = self.hold.take()
        {
            self.batches.push_back(Batch { hold, rooms, timestamp });
        }
    }
}

fn definition(which: u8) -> Definition {
    let request_id = None;
    let collection = COLLECTION.to_owned();
    let name = format!("p{}", which % 2);

    match which {
        240.. if let Ask::CreateCollection(create) = Rows::create("defined") => {
            Definition::CreateCollection(create)
        }
        0..20 => Definition::DropCollection(pb::DropCollectionRequest { request_id, name: collection }),
        20..150 => Definition::CreatePartition(pb::CreatePartitionRequest { request_id, collection, name }),
        _ => Definition::DropPartition(pb::DropPartitionRequest { request_id, collection, name }),
    }
}

/// Few keys, of which some begin like others.
fn configure(which: u8) -> pb::ConfigureRequest {
    let key = |number: u8| ["a", "A.b", "/ab"][usize::from(number % 3)].to_owned();
    let set = [which, which / 3]
        .map(|number| pb::Pair { name: key(number), value: (which % 2).to_string() })
        .into();
    match which % 7 {
        0 => pb::ConfigureRequest { delete_keys: vec![key(which)], ..Default::default() },
        1 => pb::ConfigureRequest { delete_prefixes: vec![key(0)], ..Default::default() },
        source => pb::ConfigureRequest { set, source: (source % 3).into(), ..Default::default() },
    }
}
