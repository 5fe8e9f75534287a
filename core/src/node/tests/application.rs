//! When a user's timers and leases are delivered, and when a master that lacks the application stops.

use super::{api_v2::Client, *};
use crate::{
    contract::{Entry, Snapshot},
    host::{self, Hosted},
    limits::KEY_LEASE_GRACE_MS,
};
use quorate_proto::message;

const TIMER: &str = "timer/null";
const LEASE: &str = "lease/name";
const DELAY: Duration = Duration::from_millis(1_234);

/// Sets the timer or lease whose key is its command, and notes when that is delivered.
fn alarms(version: u32) -> Hosted {
    Hosted::new("alarms", version, |context, input| {
        let mut output = host::Output::default();
        match input {
            host::Input::Command(key) => {
                output.timers.insert(key.to_owned(), Some(DELAY.as_millis() as u64));
            }
            host::Input::Due(key) => {
                output.timers.insert(key.to_owned(), None);
                output.records.insert(key.to_owned(), Some(context.now_ms.to_string()));
            }
            _ => {}
        }
        Ok(output)
    })
}

/// An application that can read no command.
fn other(name: &'static str) -> Hosted {
    Hosted::new(name, 2, |_, input| match input {
        host::Input::Command(_) => Err(host::Fault::Unreadable("expected a number".to_owned())),
        _ => Ok(host::Output::default()),
    })
}

fn start(members: u64) -> Client {
    let mut cluster = Cluster::new(members);
    cluster.nodes.values_mut().for_each(|node| node.state.host(Some(alarms(2))));
    Client::of(cluster)
}

impl Client {
    /// Returns the cluster time of the command.
    fn set_alarm(&mut self, key: &str) -> Duration {
        let request =
            message!(v2::CallApplicationRequest { request_id: self.next_id(), command: key.to_owned() });
        let leader = self.cluster.leader();
        let (reply, _) = self.added(leader, request);

        assert!(
            matches!(reply, Some(Reply::CompareAndSet(pb::CompareAndSetReply { succeeded: true, .. }))),
            "{reply:?}"
        );
        Duration::from_millis(self.cluster.nodes[&leader].state.time().0)
    }

    fn delivered(&self, name: &str) -> Option<Duration> {
        let state = &self.cluster.nodes[&self.cluster.leader()].state;
        state.read_application(|context| {
            context
                .records
                .get(name)
                .map(|json| Duration::from_millis(str::from_utf8(json).unwrap().parse().unwrap()))
        })
    }
}

#[test]
fn a_timer_is_delivered_at_its_time_and_a_lease_only_after_a_new_leaders_grace() {
    let mut client = start(3);
    client.cluster.run(Duration::from_secs(5));
    let set_at = client.set_alarm(TIMER);
    client.cluster.run(2 * DELAY);
    assert_eq!(client.delivered(TIMER), Some(set_at + DELAY + Duration::from_millis(1)));

    client.set_alarm(LEASE);
    let old = client.cluster.leader();
    client.cluster.cut.push(old);
    client.cluster.run(Duration::from_millis(KEY_LEASE_GRACE_MS));
    assert_ne!(client.cluster.leader(), old);
    assert_eq!(client.delivered(LEASE), None);

    client.cluster.run(Duration::from_secs(1));
    assert!(client.delivered(LEASE).is_some());
}

#[test]
fn a_restored_application_takes_no_command_before_it_has_heard_of_the_restore() {
    let client = start(1);
    let state = client.cluster.nodes[&NodeId(1)].state.clone();
    let state = state.inherited(&crate::state::RestoreParams::default()).unwrap();
    let (now, request) = (state.time(), message!(v2::CallApplicationRequest { command: TIMER.to_owned() }));

    let refusal = state.try_application_call(&request, "", now, 0).unwrap_err();
    assert_eq!(refusal.code(), pb::RefusalCode::Unavailable, "{refusal:?}");
    assert!(matches!(
        state.due_application_timers(now, 0, now),
        Some(crate::command::LogCommand::FireApplicationTimers { due, .. }) if due == [host::RESTORED]
    ));
}

#[test]
fn a_query_that_waits_for_the_restore_is_not_mistaken_for_one_that_lacks_a_value() {
    let client = start(1);
    let node = &client.cluster.nodes[&NodeId(1)];
    let state = node.state.clone().inherited(&crate::state::RestoreParams::default()).unwrap();
    let query = message!(v2::QueryApplicationRequest { query: "null".to_owned() });
    let request = wire::Request::V2(Box::new(query.into()));

    let response = state.query_as(&Default::default(), request.query(), state.time());
    assert!(
        matches!(&response.reply.body, Some(Reply::Refusal(it)) if it.code() == pb::RefusalCode::Unavailable),
        "{response:?}"
    );
    assert!(!cold::lacks_value(&request, &response));
}

#[test]
fn a_cluster_with_an_application_cannot_be_downgraded() {
    let mut client = start(1);
    let request = pb::HoldLevelRequest { request_id: client.next_id(), most: V2_LEVEL };

    let (reply, _) = client.released(NodeId(1), request);
    assert!(
        matches!(&reply, Some(Reply::Refusal(it)) if it.message.contains("application alarms")),
        "{reply:?}"
    );
}

/// Programs that cannot continue from version 2 of `alarms`, each with what its message says.
fn unfit_programs() -> [(Option<Hosted>, &'static str); 3] {
    [
        (None, "needs version 2 of the application alarms, and this program has no application"),
        (Some(alarms(1)), "has version 1 of the application alarms"),
        (Some(other("numbers")), "has version 2 of the application numbers"),
    ]
}

fn stop_message(node: &mut Node) -> String {
    let outputs =
        Vec::from_iter(core::iter::from_fn(|| node.next_output()).filter_map(NodeOutput::into_released));
    assert!(!outputs.iter().any(|it| matches!(it, Output::SaveSnapshot(_))), "{outputs:?}");

    let reason =
        outputs.into_iter().find_map(|it| if let Output::Stop(reason) = it { Some(reason) } else { None });
    reason.expect("the node stops").to_string()
}

#[test]
fn a_master_without_the_application_stops_at_a_snapshot() {
    let client = start(1);
    let node = &client.cluster.nodes[&NodeId(1)];
    let at = LogPosition { term: node.raft.term(), index: node.state.index() };

    for (application, expected) in unfit_programs() {
        let snapshot = Some(Snapshot { at, state: node.state.clone() });
        let recovered = Recovered { snapshot, start: at, ..Recovered::default() };
        let mut started =
            Node::start_hosting(application.clone(), config(1, 1), recovered, 1, client.cluster.now, None);
        assert!(stop_message(&mut started).contains(expected));

        let mut follower =
            Node::start_hosting(application, config(2, 3), Recovered::default(), 1, client.cluster.now, None);
        let input = Input::SnapshotLoaded { at, state: Some(Box::new(node.state.clone())) };
        follower.process(client.cluster.now, input.into());
        assert!(stop_message(&mut follower).contains(expected));
    }
}

#[test]
fn a_master_without_the_application_stops_at_its_entry_and_never_skips_it() {
    let mut client = start(1);
    client.set_alarm(TIMER);
    let node = &client.cluster.nodes[&NodeId(1)];
    let entries: Vec<Entry> =
        (1..=node.state.index().0).filter_map(|it| node.raft.entry(Index(it)).cloned()).collect();
    let hard_state =
        crate::contract::HardState { term: node.raft.term(), vote: None, commit: node.state.index() };

    let other_types = (Some(other("alarms")), "does not match the types of version 2");
    for (application, expected) in unfit_programs().into_iter().chain([other_types]) {
        let mut state = State::default();
        state.host(application.clone());
        let (index, error) = state.replay(&entries).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");

        // A snapshot would be due at the entry that it cannot apply.
        let config = Config { snapshot_entries: index.0, ..config(1, 1) };
        let recovered = Recovered { hard_state, entries: entries.clone(), ..Recovered::default() };
        let mut started = Node::start_hosting(application, config, recovered, 1, client.cluster.now, None);

        let message = stop_message(&mut started);
        assert!(message.contains(expected) && message.contains(&format!("entry at {index} ")), "{message}");
    }
}
