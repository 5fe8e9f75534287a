//! The heartbeats of proxies and writers, whose ticks only the leader knows.

use super::{api_v2::Client, *};
use crate::{limits::STUCK_TICK_MS, types::Timestamp};
use pb::ParticipantRole::{self, Proxy, Writer};
use quorate_proto::{calls::AddedCall, message};

impl Client {
    /// Asks a follower. `None`: no answer has come, or a refusal.
    fn call<C: AddedCall>(&mut self, request: C) -> Option<C::Reply> {
        let mut request: v2::Request = request.into();
        if let Some(id) = request.id_field_mut() {
            *id = self.next_id();
        }

        let (body, tail) = self.added(self.cluster.follower(), request);
        let index = self.cluster.nodes[&self.cluster.leader()].state.index().0;
        C::reply(v2::Reply::new(pb::ClientReply { index, body }, tail))
    }

    fn join(&mut self, role: ParticipantRole) -> Option<pb::Participant> {
        self.call(message!(v2::JoinRequest { role: role.into(), name: format!("{role:?}"), ttl_ms: 60_000 }))
    }

    fn beat(&mut self, participant: u64, tick: u64) -> v2::ParticipantHeartbeatReply {
        self.call(message!(v2::ParticipantHeartbeatRequest { participant: participant, tick: tick })).unwrap()
    }

    /// Lets time pass, after which a proxy has nothing to write. Returns the proxies' tick.
    fn idle(&mut self, proxy: u64, ms: u64) -> u64 {
        self.cluster.now.wall_ms += ms;
        self.cluster.run(Duration::from_millis(ms));

        // The first heartbeat after a pause has the bound of the timestamps raised.
        self.beat(proxy, 0);
        let now = self.beat(proxy, 0).now;
        self.beat(proxy, now).proxies_tick
    }

    fn create_collection(&mut self) -> u64 {
        let key = pb::Field {
            name: "id".into(),
            r#type: pb::FieldType::Int64.into(),
            primary_key: true,
            ..Default::default()
        };
        let create = pb::CreateCollectionRequest {
            request_id: self.next_id(),
            name: "c".into(),
            fields: vec![key],
            ..Default::default()
        };

        let Some(Reply::Collection(collection)) = self.released(self.cluster.leader(), create).0 else {
            panic!("it is refused")
        };
        collection.id
    }

    fn index(&self) -> u64 {
        self.cluster.nodes[&self.cluster.leader()].state.index().0
    }

    fn ticks(&mut self) -> [v2::Barrier; 2] {
        let status = self.call(v2::GetTicksRequest::default()).unwrap();
        [status.proxies.unwrap(), status.writers.unwrap()]
    }
}

#[test]
fn heartbeats_move_the_tick_at_once_and_cost_the_log_a_few_entries_a_second() {
    let mut client = Client::of(Cluster::new(3));
    let proxy = client.join(Proxy).unwrap().id;
    let before = client.index();

    for _ in 0..100 {
        let tick = client.idle(proxy, 50);
        assert_eq!(Timestamp(tick).unix_ms(), client.cluster.now.wall_ms);
    }
    assert!((10..=15).contains(&(client.index() - before)), "{} entries in 5 s", client.index() - before);
}

#[test]
fn the_proxies_tick_waits_for_a_registration_that_is_not_applied_yet() {
    let mut client = Client::of(Cluster::new(3));
    let proxy = client.join(Proxy).unwrap().id;
    let proposed_at = client.idle(proxy, 600);

    let leader = client.cluster.leader();
    let followers = Vec::from_iter(client.cluster.nodes.keys().copied().filter(|id| *id != leader));
    client.cluster.hung.extend(followers.into_iter().map(|id| (id, Vec::new())));
    assert_eq!(client.join(Proxy), None);

    assert_eq!(client.idle(proxy, 20), proposed_at);
}

#[test]
fn an_assignment_has_the_version_as_of_which_its_checkpoint_holds() {
    let mut client = Client::of(Cluster::new(3));
    let writer = client.join(Writer).unwrap().id;
    client.create_collection();
    client.beat(writer, 0);

    let index = client.index();
    let taken = client.beat(writer, 0).take;
    assert_eq!(Vec::from_iter(taken.iter().map(|it| it.version)), [index]);
}

#[test]
fn a_stuck_tick_names_the_proxy_or_the_channel_that_it_waits_for() {
    let mut client = Client::of(Cluster::new(3));
    let collection = client.create_collection();
    let proxy = client.join(Proxy).unwrap().id;
    let demands = vec![pb::SegmentDemand { collection, rows: 1, ..Default::default() }];
    client.released(client.cluster.leader(), pb::AssignSegmentsRequest { demands });

    client.cluster.now.wall_ms += STUCK_TICK_MS;
    let [proxies, writers] = client.ticks();
    assert_eq!((proxies.stuck, proxies.slowest, writers.stuck), (true, proxy, false));

    client.idle(proxy, 3_000);
    let [proxies, writers] = client.ticks();
    assert_eq!((proxies.stuck, writers.stuck), (false, true));
    assert_eq!(writers.unread.map(|it| it.collection), Some(collection));
}

#[test]
fn a_removed_participant_is_the_slowest_only_if_it_holds_back_its_barrier() {
    let mut client = Client::of(Cluster::new(3));
    let [removed_proxy, proxy, removed_writer, writer] =
        [Proxy, Proxy, Writer, Writer].map(|role| client.join(role).unwrap().id);
    client.idle(removed_proxy, 500);
    client.idle(proxy, 500);

    for id in [removed_proxy, removed_writer] {
        let removal = pb::RemoveParticipantRequest { request_id: client.next_id(), id, stopped: false };
        client.released(client.cluster.leader(), removal);
    }
    client.idle(proxy, 500);

    assert_eq!(client.ticks().map(|it| it.slowest), [removed_proxy, writer]);
}

#[test]
fn below_the_level_a_heartbeat_is_a_tick() {
    let mut client = Client::of(Cluster::new(3));
    let hold = pb::HoldLevelRequest { request_id: client.next_id(), most: V2_LEVEL - 1 };
    client.released(client.cluster.leader(), hold);
    client.cluster.run(Duration::from_secs(1));

    let proxy = client.join(Proxy).unwrap();
    let before = client.index();
    assert_eq!(client.beat(proxy.id, proxy.tick).interval_ms, quorate_proto::calls::TICK_PERIOD_MS);
    assert_eq!(client.index(), before + 1);
    assert_eq!(client.join(Writer), None);
}
