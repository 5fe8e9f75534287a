//! What the simulator's watchers do not come to: refusals, records, and large numbers.

use super::*;
use crate::{
    command::{Command, Proposal, RequestId},
    level::{KEYS_LEVEL, USERS_LEVEL},
    limits::{WATCH_REPLY_BYTES, WATCH_SCAN},
    state::ApplyContext,
    types::{ClusterTime, SessionId},
};
use quorate_proto::{
    etcd::{self, PutRequest, TxnRequest, WatchProgressRequest, prefix_end},
    v1::{self as pb, change_users_request::Change, client_reply::Body},
};

struct Served {
    state: State,
    watches: Watches,
}

impl Served {
    fn new() -> Self {
        let mut served = Self { state: State::default(), watches: Watches::default() };
        served.apply(Command::SetLevel { level: KEYS_LEVEL });
        served
    }

    fn apply(&mut self, command: Command) -> BTreeSet<StreamId> {
        let proposal = Proposal { time: ClusterTime(0), wall_ms: 0, request: None, command };
        self.state.apply(&ApplyContext { index: self.state.index().next() }, proposal);
        self.watches.advance(&self.state)
    }

    fn put(&mut self, keys: &[&str], bytes: usize) -> BTreeSet<StreamId> {
        let success = keys.iter().map(|key| PutRequest::of(key.to_string(), vec![0; bytes]).into()).collect();
        self.apply(Command::Keys {
            request: Box::new(TxnRequest { success, ..Default::default() }.into()),
            once: false,
        })
    }

    fn ask(&mut self, stream: StreamId, request: impl Into<WatchRequest>) -> Vec<WatchResponse> {
        self.watches.request(stream, &request.into());
        self.read(stream)
    }

    fn read(&mut self, stream: StreamId) -> Vec<WatchResponse> {
        let polls =
            core::iter::repeat_with(|| self.watches.poll(stream)).take_while(|it| *it != Polled::Idle);
        polls
            .filter_map(|it| if let Polled::Response(response) = it { Some(response) } else { None })
            .collect()
    }
}

fn under(prefix: &str) -> WatchCreateRequest {
    WatchCreateRequest {
        key: prefix.to_owned().into(),
        range_end: prefix_end(prefix.as_bytes()),
        ..Default::default()
    }
}

#[test]
fn a_change_wakes_only_its_own_watchers_once_and_closed_streams_leave_nothing() {
    let mut served = Served::new();
    let streams: Vec<_> = (0..10_000).map(|_| served.watches.open()).collect();
    for (number, stream) in streams.iter().enumerate() {
        served.ask(*stream, under(&format!("{number}/")));
    }
    assert_eq!(served.put(&["77/a"], 1), [streams[77]].into());
    assert!(served.put(&["77/b", "x"], 1).is_empty(), "it has not read yet");
    assert_eq!(served.read(streams[77])[0].events.len(), 2);
    streams.into_iter().for_each(|stream| served.watches.close(stream));
    assert!(served.watches.bytes == 0 && served.watches.spaces[0].index.is_empty());
}

#[test]
fn ids_count_from_zero_and_a_refusal_has_none() {
    let mut served = Served::new();
    let stream = served.watches.open();
    let ids = [0, 1, 0, 1]
        .map(|watch_id| served.ask(stream, WatchCreateRequest { watch_id, ..under("a") })[0].watch_id);
    assert_eq!(ids, [0, 1, 2, NO_WATCH]);
    let empty = served.ask(stream, WatchCreateRequest { range_end: "a".into(), ..under("b") }).remove(0);
    assert!(empty.created && empty.canceled && empty.cancel_reason.contains("range is empty"));
    served.watches.bytes = WATCHES_BYTES;
    assert!(served.ask(stream, under("a"))[0].cancel_reason.contains("WATCHES_BYTES"));
}

#[test]
fn progress_comes_behind_the_events_and_for_records_with_their_own_revision() {
    let mut served = Served::new();
    let stream = served.watches.open();
    served.ask(stream, under("a"));
    served.put(&["a"], 1);
    served.put(&["b"], 1);
    assert_eq!(served.ask(stream, WatchProgressRequest {})[1..], [response(NO_WATCH, Revision(3))]);
    served.ask(stream, under("/_frame/"));
    served.apply(Command::OpenSession { ttl_ms: 1_000 });
    assert!(served.read(stream)[0].events[0].kv.as_ref().unwrap().key.starts_with(b"/_frame/leases/"));
    assert_eq!(
        served.ask(stream, WatchProgressRequest {}),
        [response(0, Revision(3)), response(1, served.state.store(Space::System).revision())]
    );
}

#[test]
fn a_long_history_is_read_in_turns_and_a_revision_is_split_only_into_fragments() {
    let mut served = Served::new();
    let stream = served.watches.open();
    (0..2 * WATCH_SCAN).for_each(|_| drop(served.put(&["b"], 1)));
    served.put(&["a1", "a2", "a3", "b"], WATCH_REPLY_BYTES);
    for (fragment, parts) in [(false, vec![(3, false)]), (true, vec![(1, true), (1, true), (1, false)])] {
        served
            .watches
            .request(stream, &WatchCreateRequest { start_revision: 1, fragment, ..under("a") }.into());
        assert!(!served.watches.is_listening(stream), "until the client has read the answer");
        served.watches.poll(stream);
        assert_eq!(served.watches.poll(stream), Polled::Again);
        assert_eq!(
            served.read(stream).iter().map(|it| (it.events.len(), it.fragment)).collect::<Vec<_>>(),
            parts
        );
    }
}

impl Served {
    fn administer(&mut self, changes: impl IntoIterator<Item = Change>) {
        let caller = Arc::new(Caller { master: true, ..Default::default() });
        let mut apply = |request, command: Command| {
            let command = Command::As { caller: Arc::clone(&caller), command: command.into() };
            let proposal = Proposal { time: ClusterTime(0), wall_ms: 0, request, command };
            self.state.apply(&ApplyContext { index: self.state.index().next() }, proposal).reply.body
        };
        apply(None, Command::SetLevel { level: USERS_LEVEL });
        let Some(Body::OpenSession(open)) = apply(None, Command::OpenSession { ttl_ms: 1_000 }) else {
            panic!()
        };
        for (sequence, change) in (1..).zip(changes) {
            let request = RequestId { session: SessionId(open.session), sequence, lowest_open: 1 };
            assert!(matches!(
                apply(Some(request), Command::Users { change: change.into() }),
                Some(Body::ChangeUsers(_))
            ));
        }
        self.watches.advance(&self.state);
    }
}

#[test]
fn the_right_to_one_key_is_none_to_watch_later_ones_and_a_watch_ends_with_it() {
    let mut served = Served::new();
    for name in ["root", "ann"] {
        served.administer([
            Change::AddUser(pb::Password { user: name.into(), hash: String::new() }),
            Change::AddRole(name.into()),
            Change::GrantRole(etcd::AuthUserGrantRoleRequest { user: name.into(), role: name.into() }),
        ]);
    }
    let perm = Some(etcd::Permission { key: "a".into(), ..Default::default() });
    served.administer([
        Change::Grant(etcd::AuthRoleGrantPermissionRequest { name: "ann".into(), perm }),
        Change::Enable("key".into()),
    ]);
    let stream = served.watches.open_as(Caller { user: "ann".into(), ..Default::default() }.into());
    let refused = ["\0", "b", ""].map(|end| {
        served.ask(stream, WatchCreateRequest { range_end: end.into(), ..under("a") })[0].canceled
    });
    assert_eq!(refused, [true, true, false]);
    served.administer([Change::DeleteRole("ann".into())]);
    assert!(served.read(stream)[0].cancel_reason.ends_with("permission denied"));
}

#[test]
fn watches_are_limited_over_all_streams_of_an_address_until_they_end() {
    let mut served = Served::new();
    let limits = Some(pb::Limits { watches: 1, ..Default::default() });
    served.administer([Change::Limit(pb::NewLimits {
        of: Some(pb::new_limits::Of::EachAddress(true)),
        limits,
    })]);
    let streams = ["::1", "::1", "::2"]
        .map(|it| served.watches.open_as(Caller { address: it.into(), ..Default::default() }.into()));
    assert_eq!(streams.map(|stream| served.ask(stream, under("a"))[0].canceled), [false, true, false]);
    served.watches.close(streams[0]);
    assert!(!served.ask(streams[1], under("a"))[0].canceled);
}

#[test]
fn a_watch_gets_the_right_values_from_a_snapshot_with_the_same_history() {
    let mut served = Served::new();
    for bytes in 1..=5 {
        served.put(&["a"], bytes);
    }
    served.apply(Command::CompactKeys { revision: Revision(4) });
    served.watches.advance(&State::decode(served.state.encode()).unwrap());

    let stream = served.watches.open();
    let responses = served.ask(stream, WatchCreateRequest { start_revision: 4, ..under("a") });
    let events = responses.iter().flat_map(|response| &response.events);
    assert_eq!(Vec::from_iter(events.map(|event| event.kv.as_ref().unwrap().value.len())), [3, 4, 5]);
}
