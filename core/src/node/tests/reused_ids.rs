//! A retry gets the first reply, and a different change with the same request id is refused.

use super::{api_v2::Client, *};
use crate::{
    codec,
    command::{Command, FullProposal, RequestId},
    level::REQUEST_DIGESTS_LEVEL,
    limits::TOKEN_KEY_BYTES,
    node::ticket::Ticket,
    state::State,
    types::{ClusterTime, SessionId},
};
use pb::{change_users_request::Change as UserChange, member_change::Change as MemberChange};
use quorate_proto::message;
use v2::any_request::Request as Any;

fn released(request: impl Into<Request>) -> Any {
    Any::Released(pb::ClientRequest { body: Some(request.into()) })
}

fn put(key: &'static str, value: &'static str) -> Any {
    released(pb::PutRequest { request_id: None, key: key.into(), value: value.into() })
}

fn users(change: UserChange) -> Any {
    released(pb::ChangeUsersRequest { request_id: None, change: Some(change) })
}

fn service(tasks: u32) -> v2::Request {
    let definition = message!(v2::JobDefinition {
        r#type: v2::JobType::Service.into(),
        argv: vec!["serve".into()],
        tasks: Some(tasks),
    });
    message!(v2::ApplyJobRequest { id: "web".into(), definition: Some(definition) }).into()
}

/// Pairs that differ in one field, of each kind to which a leader adds something.
fn changes() -> Vec<Any> {
    let variants = |number: u32| {
        let name = format!("n{number}");
        let member =
            pb::MemberChange { change: Some(MemberChange::Update(members::added(1 + u64::from(number)))) };
        [
            released(pb::PutRequest {
                request_id: None,
                key: "a".into(),
                value: format!("{number:2000}").into(),
            }),
            Any::Added(service(number)),
            Any::Added(message!(v2::ReleaseRequest { collection: name.clone() }).into()),
            users(UserChange::AddRole(name.clone())),
            released(pb::DropCollectionRequest { request_id: None, name: name.clone() }),
            released(pb::CancelJobRequest { request_id: None, id: "web".into(), timeout_ms: number.into() }),
            released(pb::ChangeMembersRequest { request_id: None, changes: vec![member] }),
            released(pb::RegisterExecutorRequest {
                name,
                address: "e:1".into(),
                slots: 1,
                incarnation: 1,
                ..Default::default()
            }),
        ]
    };
    [put("a", "1"), put("a", "2"), put("b", "1")].into_iter().chain((0..2).flat_map(variants)).collect()
}

fn is_reuse(reply: &Reply) -> bool {
    matches!(reply, Reply::Refusal(it) if it.code() == pb::RefusalCode::Invalid && it.message.contains("a different change"))
}

impl Client {
    /// An id that lets the session keep all earlier replies.
    fn keeping_id(&mut self) -> pb::RequestId {
        pb::RequestId { lowest_open: 1, ..self.next_id().unwrap() }
    }

    fn send(&mut self, id: pb::RequestId, change: &Any) -> Reply {
        let node = self.cluster.follower();
        let (reply, _) = match change.clone() {
            Any::Released(pb::ClientRequest { body: Some(mut body) }) => {
                *body.id_field_mut().unwrap() = Some(id);
                self.released(node, body)
            }
            Any::Added(mut request) => {
                *request.id_field_mut().unwrap() = Some(id);
                self.added(node, request)
            }
            other => panic!("{other:?}"),
        };
        reply.unwrap_or_else(|| panic!("no reply to {change:?}"))
    }

    fn hold_level(&mut self, most: u32) {
        let id = self.keeping_id();
        self.send(id, &released(pb::HoldLevelRequest { request_id: None, most }));
        self.cluster.run(Duration::from_millis(300));
        assert_eq!(self.cluster.nodes[&self.cluster.leader()].state.feature_level(), most);
    }

    fn change_leader(&mut self) {
        let next = self.cluster.follower();
        self.cluster.nodes.get_mut(&next).unwrap().config.executor_lease.ttl *= 2;
        self.cluster.lead(next);
        self.cluster.run(Duration::from_millis(200));
    }

    fn reload_states(&mut self) {
        for node in self.cluster.nodes.values_mut() {
            node.state = State::decode(node.state.encode()).unwrap();
        }
    }

    fn downgrade_and_upgrade(&mut self) {
        self.hold_level(REQUEST_DIGESTS_LEVEL - 1);
        self.hold_level(REQUEST_DIGESTS_LEVEL);
    }

    fn fill_disks(&mut self) {
        for node in 1..=3 {
            self.cluster.raise(self.cluster.leader(), NodeId(node));
        }
    }
}

#[test]
fn only_the_same_change_gets_the_first_reply_whatever_happens_between_the_tries() {
    let events =
        [Client::change_leader, Client::reload_states, Client::downgrade_and_upgrade, Client::fill_disks];

    for change in changes() {
        let mut client = Client::of(Cluster::new(3));
        client.keeping_id();
        let id = client.keeping_id();
        let first = client.send(id, &change);

        for (number, event) in events.iter().enumerate() {
            event(&mut client);
            for other in changes().iter().filter(|other| **other != change) {
                let reply = client.send(id, other);
                assert!(is_reuse(&reply), "event {number}: {other:?} after {change:?} gets {reply:?}");
            }

            let later = pb::RequestId { lowest_open: id.sequence, ..id };
            assert_eq!(client.send(later, &change), first, "event {number}: {change:?}");
        }
    }
}

#[test]
fn what_masters_change_in_a_request_does_not_count() {
    let enable = |byte| users(UserChange::Enable(vec![byte; TOKEN_KEY_BYTES].into()));
    let translated = Any::Released(service(1).to_released().unwrap().unwrap());
    let mut client = Client::of(Cluster::new(3));

    for (first, retry) in [(enable(1), enable(2)), (Any::Added(service(1)), translated)] {
        let id = client.keeping_id();
        assert_eq!(client.send(id, &first), client.send(id, &retry));
    }
}

#[test]
fn requests_are_not_compared_if_either_is_made_below_the_level() {
    let mut client = Client::of(Cluster::new(3));

    for level in [REQUEST_DIGESTS_LEVEL - 1, REQUEST_DIGESTS_LEVEL] {
        let id = client.keeping_id();
        let first = client.send(id, &put("a", "1"));
        client.hold_level(level);

        assert_eq!(client.send(id, &put("a", "1")), first);
        assert_eq!(client.send(id, &put("a", "2")), first);
    }
}

#[test]
fn digests_and_their_entries_are_pinned() {
    let id = RequestId { session: SessionId(1), sequence: 2, lowest_open: 1 };
    let digests = [0, 1].map(|tasks| Ticket::new(id, wire::Request::V2(Box::new(service(tasks)))).digest);
    assert_eq!(digests, [0x2407_edc5_2106_80cc, 0x22b7_11b7_61b0_22f2], "{digests:#x?}");

    let plain = FullProposal::new(ClusterTime(3), 4, Some(id), Command::Delete { key: "k".into() }.into());
    let proposal = FullProposal { digest: Some(9), ..plain.clone() };
    let [plain, entry] = [&plain, &proposal].map(|it| codec::encode_full(it, REQUEST_DIGESTS_LEVEL));

    assert_eq!(entry, [&[1, 0, 128, 60, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 17, 0], &plain[7..]].concat());
    assert_eq!(codec::decode_full(&entry, REQUEST_DIGESTS_LEVEL), Ok(proposal));
    codec::decode_full(&entry, REQUEST_DIGESTS_LEVEL - 1).unwrap_err();
}
