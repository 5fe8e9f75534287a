//! `cargo sim fleet --segments`: a leader with very many flushed segments on its query nodes.

use super::{ExitStatus, Leader};
use crate::workloads::segments::Rows;
use pb::{ParticipantRole, client_request::Body as Ask};
use quorate_core::{NodeInput, limits::PARTICIPANT_TTL_MS};
use quorate_proto::{
    calls::{Call, CallV2},
    message, v1 as pb, v2,
};
use std::time::Duration;

const COLLECTION: &str = "large";
const SEGMENTS_OF_NODE: u64 = 1_000;
const REPLICAS: u64 = 2;
const ZONES: u64 = 3;
/// So many segments are registered in one turn.
const BATCH: u64 = 64;
/// So many query nodes report in one turn. Real ones load for seconds, and so do not all report at once.
const REPORTS_OF_TURN: usize = 8;

impl Leader {
    /// Makes requests of `quorate.v2`, and returns their replies in their order.
    fn call_v2<C: CallV2>(&mut self, requests: impl IntoIterator<Item = C>) -> Vec<C::Reply> {
        self.send(requests, |key, id, request| {
            let mut request: v2::Request = request.into();
            request.id_field_mut().into_iter().for_each(|field| *field = Some(id));
            NodeInput::Request(key, None, Box::new(request))
        });

        self.replies.sort_by_key(|(key, _)| *key);
        self.replies
            .drain(..)
            .map(|(_, reply)| C::reply(reply).expect("the reply fits its request"))
            .collect()
    }

    fn call<C: Call>(&mut self, request: C) -> C::Reply {
        self.ask([request.into()]);

        let body = self.replies.pop().and_then(|(_, reply)| reply.released?.body);
        body.and_then(C::reply).expect("the reply fits its request")
    }

    /// Lets time pass, on the wall clock too.
    fn live(&mut self, time: Duration) {
        self.now.wall_ms += time.as_millis() as u64;
        self.pass(time);
    }

    fn join(&mut self, role: ParticipantRole, count: u64, memory_bytes: u64) -> Vec<u64> {
        let join = |number: u64| {
            message!(v2::JoinRequest {
                role: role.into(),
                name: format!("p{number}"),
                memory_bytes: memory_bytes,
                address: format!("host-{count}-{number}:1"),
                labels: Vec::from_iter(
                    (memory_bytes > 0)
                        .then(|| pb::Pair { name: "zone".into(), value: (number % ZONES).to_string() })
                ),
            })
        };
        self.call_v2((0..count).map(join)).into_iter().map(|participant| participant.id).collect()
    }

    /// Each sends a heartbeat with this tick.
    fn beat(&mut self, participants: &[u64], tick: u64) -> Vec<v2::ParticipantHeartbeatReply> {
        self.call_v2(
            participants
                .iter()
                .map(|id| message!(v2::ParticipantHeartbeatRequest { participant: *id, tick: tick })),
        )
    }

    /// The query nodes load and release what they are told to, until nothing is left. Returns how many copies they have loaded.
    fn obey(&mut self, nodes: &[u64]) -> u64 {
        let mut loaded = 0;

        loop {
            let mut is_done = true;
            for some in nodes.chunks(REPORTS_OF_TURN) {
                let answers = some
                    .iter()
                    .zip(self.beat(some, 0))
                    .filter(|(_, it)| it.load.len() + it.release.len() > 0);
                let report = |(id, answer): (&u64, v2::ParticipantHeartbeatReply)| {
                    let loaded =
                        answer.load.iter().map(|it| message!(v2::LoadedCopy { copy: it.copy })).collect();
                    message!(v2::ReportCopiesRequest {
                        participant: *id,
                        loaded: loaded,
                        released: answer.release
                    })
                };

                for report in answers.map(report).collect::<Vec<_>>() {
                    is_done = false;
                    loaded += report.loaded.len() as u64;
                    self.call_v2([report]);
                }
            }
            if is_done {
                return loaded;
            }
        }
    }

    /// Registers so many full segments.
    fn fill(&mut self, collection: &pb::Collection, segments: u64) {
        for first in (0..segments).step_by(BATCH as usize) {
            self.call_v2((first..first + BATCH).map(|number| {
                message!(v2::RegisterSegmentRequest {
                    collection: COLLECTION.to_owned(),
                    rows: collection.segment_rows,
                    location: format!("s3://vectors/large/{number}.segment"),
                })
            }));
        }
    }

    fn query_nodes(&mut self) -> v2::ListQueryNodesReply {
        self.call_v2([v2::ListQueryNodesRequest::default()]).remove(0)
    }

    fn served(&mut self) -> u64 {
        let describe = message!(v2::DescribePartitionRequest { collection: COLLECTION.to_owned() });
        self.call_v2([describe])[0].statistics.unwrap_or_default().served
    }
}

pub(super) fn run(mut leader: Leader, segments: u64) -> ExitStatus {
    let segments = segments.next_multiple_of(BATCH);
    let lease = Duration::from_millis(PARTICIPANT_TTL_MS.2);
    let Ask::CreateCollection(create) = Rows::create(COLLECTION) else {
        unreachable!("it creates a collection")
    };
    let memory_bytes = 2 * REPLICAS * SEGMENTS_OF_NODE * create.segment_bytes;

    leader.keeps_replies = true;
    let collection = leader.call(create);
    leader.phase("segments are registered", segments, |it| it.fill(&collection, segments));

    let count = (segments / SEGMENTS_OF_NODE).max(ZONES);
    let nodes = leader.join(ParticipantRole::QueryNode, count, memory_bytes);
    let load = message!(v2::LoadRequest {
        collection: COLLECTION.into(),
        replicas: REPLICAS as u32,
        spread: "zone".into()
    });
    leader.phase("replicas are placed", REPLICAS * segments, |it| _ = it.call_v2([load]));
    leader.phase("replicas are loaded", REPLICAS * segments, |it| {
        assert_eq!(it.obey(&nodes), REPLICAS * segments, "each is loaded once");
    });

    let listed = leader.query_nodes().nodes.into_iter();
    let (dead, living): (Vec<_>, Vec<_>) = listed.partition(|node| node.labels[0].value == "0");
    let orphans = dead.iter().map(|node| node.segments).sum();
    let living = Vec::from_iter(living.iter().map(|node| node.participant));
    leader.live(lease);
    leader.phase("heartbeats", living.len() as u64, |it| _ = it.beat(&living, 0));
    leader.phase("a zone dies, replicas move", orphans, |it| it.live(lease / 2));
    let list = leader.query_nodes();
    assert_eq!((list.unserved, list.lacking), (0, 0), "all are served, and have their nodes again");

    let mut moved = 0;
    leader.phase("those are loaded", orphans, |it| moved = it.obey(&living));
    println!("{moved} replicas have moved for the {orphans} of the zone");
    assert!(moved * 10 <= orphans * 11, "hardly any other replica moves");

    let all = [living, leader.join(ParticipantRole::QueryNode, 1, memory_bytes)].concat();
    leader.phase("a node joins", 1, |it| moved = it.obey(&all));
    assert_eq!(leader.served(), segments, "all are served");
    let taken = leader.query_nodes().nodes.last().map_or(0, |node| node.segments);
    println!("{moved} replicas have moved for the {taken} of the node that joined");

    idle(&mut leader, &all);
    ExitStatus::Clean
}

/// Counts the entries of the log while the query nodes, and as many proxies, have nothing to do.
fn idle(leader: &mut Leader, nodes: &[u64]) {
    const SECONDS: u64 = 4;
    const PERIOD: Duration = Duration::from_millis(50);
    const BEATS: u64 = SECONDS * 1_000 / PERIOD.as_millis() as u64;

    let proxies = leader.join(ParticipantRole::Proxy, nodes.len() as u64, 0);
    let before = leader.master.node().state().index().0;
    let mut tick = 0;

    leader.phase("idle proxies' heartbeats", BEATS * proxies.len() as u64, |it| {
        for _ in 0..BEATS {
            tick = it.beat(&proxies, tick)[0].now;
            it.live(PERIOD);
        }
    });
    let entries = leader.master.node().state().index().0 - before;
    println!("{} idle proxies have written {entries} entries in {SECONDS} s", proxies.len());
}
