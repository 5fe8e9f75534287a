//! Requests of `quorate.v2` at leaders and followers, in clusters at feature levels 9 and 10.

use super::*;
use crate::{
    codec,
    limits::{PAGE_BYTES, REQUEST_BYTES, SOURCE_SUBTASKS, SOURCE_TEXT_BYTES},
    offer,
    types::ExecutorId,
};
use pb::{RefusalCode, change_sources_request::Change};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// A cluster that has a leader, and a client with a session.
pub(super) struct Client {
    pub(super) cluster: Cluster,
    session: u64,
    sequence: u64,
}

impl Client {
    pub(super) fn of(mut cluster: Cluster) -> Self {
        cluster.run(Duration::from_secs(1));
        let session = cluster.session(cluster.leader());
        Self { cluster, session, sequence: 0 }
    }

    pub(super) fn next_id(&mut self) -> Option<pb::RequestId> {
        self.sequence += 1;
        Some(pb::RequestId { session: self.session, sequence: self.sequence, lowest_open: self.sequence })
    }

    /// The answer to a request of `quorate.v1`, and its tail.
    pub(super) fn released(
        &mut self,
        node: NodeId,
        request: impl Into<Request>,
    ) -> (Option<Reply>, v2::ReplyTail) {
        let reply = self.cluster.ask(node, request.into());
        (reply, self.cluster.tails.remove(&RequestKey(self.cluster.next_key)).unwrap_or_default())
    }

    /// The same for a request of `quorate.v2`.
    pub(super) fn added(
        &mut self,
        node: NodeId,
        request: impl Into<v2::Request>,
    ) -> (Option<Reply>, v2::ReplyTail) {
        let cluster = &mut self.cluster;
        cluster.next_key += 1;
        let key = RequestKey(cluster.next_key);
        let request = Box::new(request.into());
        let input = NodeInput::Request(key, None, Box::clone(&request));

        cluster.nodes.get_mut(&node).unwrap().step_full(cluster.now, input);
        (cluster.reply(key, &wire::Request::V2(request)), cluster.tails.remove(&key).unwrap_or_default())
    }

    fn apply(&mut self, node: NodeId, definition: v2::JobDefinition) -> Option<Reply> {
        let mut request = v2::ApplyJobRequest::default();
        request.request_id = self.next_id();
        request.id = "web".into();
        request.definition = Some(definition);
        self.added(node, request).0
    }

    fn levels(&self) -> [u32; 3] {
        NODES.map(|node| self.cluster.nodes[&node].state.feature_level())
    }

    /// Registers executor 1.
    fn add_executor(&mut self) {
        let request = pb::RegisterExecutorRequest {
            request_id: self.next_id(),
            name: "e".into(),
            address: "e:1".into(),
            slots: 1,
            incarnation: 9,
            labels: offer::labels(&[]),
            ..Default::default()
        };
        let (reply, _) = self.released(self.cluster.leader(), request);
        assert!(matches!(reply, Some(Reply::RegisterExecutor(_))), "{reply:?}");
    }

    fn change_sources(&mut self, change: Change) {
        let request = pb::ChangeSourcesRequest { request_id: self.next_id(), change: Some(change) };
        let (reply, _) = self.released(self.cluster.leader(), request);
        assert!(matches!(reply, Some(Reply::ChangeSources(_))), "{reply:?}");
    }

    /// Adds a source, and a worker of the same name that gets it.
    fn add_source(&mut self, name: &str) {
        let worker = pb::RegisterWorkerRequest { name: name.into(), incarnation: 1, ..Default::default() };
        self.released(self.cluster.leader(), worker);

        let upstream = Some(pb::source_config::Upstream::File(pb::FileUpstream { path: "lines".into() }));
        let config = Some(pb::SourceConfig { name: name.into(), upstream });
        let sources = vec![pb::PutSource { config, ..Default::default() }];
        self.change_sources(Change::Create(pb::PutSources { sources }));
    }

    fn start_task(&mut self, name: &str, sources: &[&str]) {
        let sources =
            sources.iter().map(|it| pb::TaskSource { name: (*it).into(), from: String::new() }).collect();
        self.change_sources(Change::StartTask(pb::PutTask {
            name: name.into(),
            target: name.into(),
            sources,
            ..Default::default()
        }));
    }

    /// Starts the task t on the source a, and returns the heartbeat in which its worker says that an error has paused it.
    fn with_a_paused_task(&mut self) -> v2::WorkerHeartbeatRequest {
        self.add_source("a");
        self.start_task("t", &["a"]);
        let mut beat = worker_heartbeat("a");
        let (reply, _) = self.added(self.cluster.leader(), beat.clone());
        let Some(Reply::WorkerAssignment(assignment)) = reply else { panic!("{reply:?}") };

        let observed =
            pb::Observed { stage: pb::Stage::Paused.into(), error: "no".into(), position: "4".into() };
        beat.released.as_mut().unwrap().reports.push(pb::UnitReport {
            source: "a".into(),
            task: "t".into(),
            serial: assignment.subtasks[0].subtask.as_ref().unwrap().serial,
            epoch: assignment.bound.unwrap().epoch,
            observed: Some(observed),
            ..Default::default()
        });
        beat.progress.push(progress("a", "t", "4"));
        beat
    }

    fn skip_request(&mut self) -> v2::SkipRequest {
        let mut request = v2::SkipRequest::default();
        request.request_id = self.next_id();
        request.task = "t".into();
        request.source = "a".into();
        request.at = "4".into();
        request
    }
}

fn service(tasks: u32) -> v2::JobDefinition {
    let mut definition = v2::JobDefinition::default();
    definition.set_type(v2::JobType::Service);
    definition.argv = vec!["serve".into()];
    definition.tasks = Some(tasks);
    definition
}

fn with_a_tail() -> v2::JobDefinition {
    let mut absent = v2::Selector::default();
    absent.label = "gpu".into();
    absent.set_comparison(v2::Comparison::Absent);

    let mut definition = service(1);
    definition.placement.get_or_insert_default().required.push(absent);
    definition
}

fn tail() -> Option<v2::JobDefinition> {
    with_a_tail().split().unwrap().1
}

fn heartbeat() -> v2::HeartbeatRequest {
    let mut beat = v2::HeartbeatRequest::default();
    beat.released = Some(pb::HeartbeatRequest { executor: 1, incarnation: 9, ..Default::default() });
    beat.level = V2_LEVEL;
    beat
}

fn worker_heartbeat(name: &str) -> v2::WorkerHeartbeatRequest {
    let mut beat = v2::WorkerHeartbeatRequest::default();
    beat.released =
        Some(pb::WorkerHeartbeatRequest { name: name.into(), incarnation: 1, ..Default::default() });
    beat
}

fn progress(source: &str, task: &str, position: &str) -> v2::Progress {
    let mut progress = v2::Progress::default();
    progress.source = source.into();
    progress.task = task.into();
    progress.position = position.into();
    progress.can_be_skipped = true;
    progress.takes_orders = true;
    progress
}

fn desired(reply: Option<Reply>) -> Vec<pb::DesiredAttempt> {
    let Some(Reply::Heartbeat(reply)) = reply else { panic!("{reply:?}") };
    reply.desired
}

/// Asserts that a program of level 9 can read all that a node holds.
fn assert_is_of_level_9(node: &Node) {
    assert_eq!(node.data_level(), V2_LEVEL - 1);
    for at in node.raft.first_index().0..=node.raft.last_index().0 {
        let data = &node.raft.entry(Index(at)).unwrap().data;
        assert!(data.is_empty() || codec::decode_known(data, V2_LEVEL - 1).is_ok(), "entry {at}");
    }
}

#[test]
fn one_released_driver_keeps_the_cluster_at_level_9_where_requests_are_lowered() {
    let mut client = Client::of(Cluster::with_released_drivers(3, &[1]));
    client.add_executor();

    for leader in [NodeId(1), NodeId(2)] {
        client.cluster.lead(leader);
        client.cluster.run(Duration::from_millis(200));

        for node in NODES {
            let applied = client.apply(node, service(1));
            assert!(matches!(applied, Some(Reply::JobChange(_))), "at {node} below {leader}: {applied:?}");
            assert_eq!(desired(client.added(node, heartbeat()).0).len(), 1);

            let skip = client.skip_request();
            for reply in [
                client.apply(node, service(0)),
                client.apply(node, with_a_tail()),
                client.added(node, skip).0,
            ] {
                let Some(Reply::Refusal(refusal)) = reply else { panic!("{reply:?}") };
                assert!(refusal.message.contains("level 9, and this needs 10"), "{refusal:?}");
            }
        }
    }

    assert_eq!(client.levels(), [V2_LEVEL - 1; 3]);
    client.cluster.nodes.values().for_each(assert_is_of_level_9);
}

#[test]
fn a_new_leader_does_not_reject_a_request_that_level_9_accepts() {
    let mut client = Client::of(Cluster::with_released_drivers(3, &[1]));
    client.cluster.lead(NodeId(2));
    client.cluster.run(Duration::from_millis(200));

    let mut request = v2::ApplyJobRequest::default();
    request.request_id = client.next_id();
    request.id = "web".into();
    request.definition = Some(service(1));
    let key = RequestKey(u64::MAX);
    client.cluster.for_new_leader = Some(NodeInput::Request(key, None, Box::new(request.clone().into())));
    client.cluster.lead(NodeId(3));
    client.cluster.run(Duration::from_millis(200));

    assert_eq!(code(client.cluster.replies.remove(&key).unwrap().body), RefusalCode::Unavailable);
    assert!(matches!(client.added(NodeId(3), request).0, Some(Reply::JobChange(_))));
}

#[test]
fn an_older_follower_gets_an_answer_without_its_tail() {
    let mut client = Client::of(Cluster::with_released_drivers(3, &[1]));
    client.cluster.lead(NodeId(2));
    client.cluster.run(Duration::from_millis(200));
    let beat = client.with_a_paused_task();
    client.added(NodeId(3), beat);

    for (node, known) in NODES.into_iter().zip([0, 1, 1]) {
        let (reply, tail) = client.released(node, pb::ListSourcesRequest::default());
        assert!(matches!(reply, Some(Reply::ListSources(_))), "{reply:?}");
        assert_eq!(tail.progress.len(), known, "at {node}");
    }
}

#[test]
fn every_node_answers_with_the_tail() {
    let mut client = Client::of(Cluster::new(3));
    client.apply(client.cluster.follower(), with_a_tail());
    client.cluster.run(Duration::from_millis(200));

    let mut plan = v2::PlanJobRequest::default();
    plan.id = "web".into();
    plan.definition = Some(with_a_tail());
    for node in NODES {
        let get = |stale| pb::GetJobRequest { id: "web".into(), stale, ..Default::default() };
        for request in [Request::from(get(false)), get(true).into(), pb::ListJobsRequest::default().into()] {
            assert_eq!(client.released(node, request).1.of_job("web"), tail().as_ref(), "at {node}");
        }
        assert_eq!(client.added(node, plan.clone()).1.wanted, tail(), "at {node}");
        assert!(client.cluster.nodes[&node].waiting.is_empty());
    }
}

#[test]
fn a_follower_that_has_lost_the_level_of_its_leader_lowers_nothing() {
    let mut client = Client::of(Cluster::new(3));
    let leader = client.cluster.leader();
    let follower = client.cluster.follower();
    client.apply(leader, with_a_tail());

    let cluster = &mut client.cluster;
    cluster.nodes.get_mut(&follower).unwrap().step(cluster.now, Input::PeerLost(leader));
    assert_eq!(code(client.apply(follower, service(1))), RefusalCode::Unavailable);
    assert_eq!(client.cluster.reasons[&RequestKey(client.cluster.next_key)], pb::RefusalReason::NotProposed);

    client.cluster.run(Duration::from_secs(1));
    assert!(matches!(client.apply(follower, service(1)), Some(Reply::JobChange(_))));
}

#[test]
fn an_executor_names_its_level_once_and_then_gets_jobs_with_their_tails() {
    let mut client = Client::of(Cluster::new(3));
    let leader = client.cluster.leader();
    let follower = client.cluster.follower();
    client.add_executor();
    client.apply(leader, with_a_tail());
    assert_eq!(desired(client.released(follower, heartbeat().released.unwrap()).0), []);

    // While the first entry waits for the disks, the second heartbeat proposes none.
    let last = client.cluster.nodes[&leader].raft.last_index();
    client.cluster.hung.extend(NODES.map(|node| (node, Vec::new())));
    for _ in 0..2 {
        assert_eq!(desired(client.added(follower, heartbeat()).0), []);
    }
    for (node, writes) in core::mem::take(&mut client.cluster.hung) {
        let io = writes.last().unwrap().io;
        client.cluster.nodes.get_mut(&node).unwrap().step(client.cluster.now, Input::WriteDone { io });
    }
    client.cluster.settle();

    let (reply, told) = client.added(follower, heartbeat());
    assert_eq!(told.of_attempt(desired(reply)[0].attempt.as_ref().unwrap()), tail().as_ref());
    assert_eq!(client.cluster.nodes[&leader].raft.last_index(), last.next());
    assert_eq!(Vec::from_iter(client.cluster.handed_over.iter().map(|it| it.tail.clone())), [tail()]);
    assert!(client.cluster.calls.is_empty());

    let (reply, told) = client.released(follower, heartbeat().released.unwrap());
    assert!(desired(reply)[0].specification.is_none() && told.is_empty());
}

#[test]
fn a_follower_forwards_frequent_heartbeats_together_unless_their_clients_have_left() {
    let mut client = Client::of(Cluster::new(3));
    client.add_executor();
    let follower = client.cluster.follower();
    assert_eq!(desired(client.added(follower, heartbeat()).0), []);

    let cluster = &mut client.cluster;
    let node = cluster.nodes.get_mut(&follower).unwrap();
    for key in [101, 102, 103].map(RequestKey) {
        node.step_full(cluster.now, NodeInput::Request(key, None, Box::new(heartbeat().into())));
        assert!(node.poll_full().is_none());
    }
    node.step(cluster.now, Input::RequestGone { key: RequestKey(102) });

    cluster.run(2 * Timing::default().heartbeat / crate::limits::PACED_BATCHES);
    assert_eq!(Vec::from_iter(cluster.replies.keys().map(|key| key.0)), [101, 103]);
}

#[test]
fn a_held_heartbeat_is_not_sent_to_a_leader_that_may_no_longer_understand_it() {
    for level in [None, Some(V2_LEVEL - 1), Some(V2_LEVEL)] {
        let mut client = Client::of(Cluster::new(3));
        client.add_executor();
        let (leader, follower) = (client.cluster.leader(), client.cluster.follower());
        client.added(follower, heartbeat());

        let cluster = &mut client.cluster;
        let node = cluster.nodes.get_mut(&follower).unwrap();
        node.step_full(cluster.now, NodeInput::Request(RequestKey(101), None, Box::new(heartbeat().into())));
        match level {
            Some(level) => node.peers.set_level(leader, level),
            None => node.peers.forget_level(leader),
        }

        node.now.time = node.held_heartbeats.next_deadline();
        node.forward_heartbeats();
        assert_eq!(node.poll_full().is_some(), level == Some(V2_LEVEL), "{level:?}");
    }
}

#[test]
fn a_skip_that_is_retried_at_a_new_leader_gets_its_first_answer_and_is_one_order() {
    let mut client = Client::of(Cluster::new(3));
    let old = client.cluster.leader();
    let new = client.cluster.follower();
    let beat = client.with_a_paused_task();
    client.added(new, beat.clone());

    let skip = client.skip_request();
    let (first, _) = client.added(new, skip.clone());
    assert!(matches!(first, Some(Reply::ChangeSources(_))), "{first:?}");

    client.cluster.lead(new);
    assert_eq!(
        code(client.added(old, skip.clone()).0),
        RefusalCode::Unavailable,
        "it has not heard the worker"
    );
    let orders = client.added(old, beat.clone()).1.orders;
    assert_eq!(client.added(old, skip).0, first);

    let another = client.skip_request();
    assert_eq!(code(client.added(old, another).0), RefusalCode::Precondition);
    assert_eq!(client.added(old, beat).1.orders, orders);

    client.cluster.run(Duration::from_millis(200));
    let [order] = &orders[..] else { panic!("{orders:?}") };
    assert_eq!(client.cluster.events, vec![AddedEvent::OrderGiven(Box::new(order.clone())); NODES.len()]);
}

#[test]
fn a_worker_that_sends_the_older_heartbeat_gets_no_order() {
    let mut client = Client::of(Cluster::new(1));
    let beat = client.with_a_paused_task();
    client.added(NodeId(1), beat.clone());
    client.released(NodeId(1), beat.released.unwrap());

    let skip = client.skip_request();
    let (reply, _) = client.added(NodeId(1), skip);
    assert!(
        matches!(&reply, Some(Reply::Refusal(it)) if it.message.contains("takes no orders")),
        "{reply:?}"
    );
}

#[test]
fn progress_counts_towards_a_page_of_sources() {
    const SOURCES: [&str; 5] = ["a", "b", "c", "d", "e"];
    let mut client = Client::of(Cluster::new(1));
    for source in SOURCES {
        client.add_source(source);
    }
    for task in 0..SOURCE_SUBTASKS {
        client.start_task(&task.to_string(), &SOURCES);
    }

    for source in SOURCES {
        let mut beat = worker_heartbeat(source);
        for task in 0..SOURCE_SUBTASKS {
            let mut unit = progress(source, &task.to_string(), &"p".repeat(SOURCE_TEXT_BYTES));
            unit.gtids = "g".repeat(SOURCE_TEXT_BYTES);
            beat.progress.push(unit);
        }
        client.added(NodeId(1), beat);
    }

    for (after, sources, more) in [("", 3, true), ("c", 2, false)] {
        let request = pb::ListSourcesRequest { after: after.into(), ..Default::default() };
        let (Some(Reply::ListSources(page)), tail) = client.released(NodeId(1), request) else {
            panic!("no list")
        };
        assert_eq!(
            (page.sources.len(), page.more, tail.progress.len()),
            (sources, more, sources * SOURCE_SUBTASKS)
        );
        assert!(page.encoded_len() + tail.encoded_len() <= PAGE_BYTES);
    }
}

#[test]
fn a_downgrade_leaves_no_added_entry_and_lowers_what_comes_after_it() {
    let mut client = Client::of(Cluster::new(3));
    let leader = client.cluster.leader();
    let follower = client.cluster.follower();
    client.add_executor();
    client.added(follower, heartbeat());
    client.apply(follower, service(1));
    assert_eq!(client.cluster.nodes[&leader].state.executor_level(ExecutorId(1)), Some(V2_LEVEL));

    let hold = pb::HoldLevelRequest { request_id: client.next_id(), most: V2_LEVEL - 1 };
    client.released(leader, hold);
    assert!(matches!(client.apply(follower, service(2)), Some(Reply::JobChange(_))));
    assert_eq!(desired(client.added(follower, heartbeat()).0).len(), 1);

    client.cluster.run(Duration::from_millis(300));
    assert_eq!(client.levels(), [V2_LEVEL - 1; 3]);
    client.cluster.nodes.values().for_each(assert_is_of_level_9);
}

#[test]
fn an_empty_or_large_request_is_refused_as_in_the_older_package() {
    let mut client = Client::of(Cluster::new(3));
    let mut large = service(1);
    large.argv.push("x".repeat(REQUEST_BYTES));

    for node in NODES {
        assert_eq!(code(client.added(node, v2::Request::default()).0), RefusalCode::Invalid);
        assert_eq!(code(client.added(node, v2::WorkerHeartbeatRequest::default()).0), RefusalCode::Invalid);
        assert_eq!(code(client.added(node, v2::PlanJobRequest::default()).0), RefusalCode::Invalid);
        assert_eq!(code(client.added(node, v2::HeartbeatRequest::default()).0), RefusalCode::NotFound);
        assert_eq!(code(client.apply(node, large.clone())), RefusalCode::Exhausted);
    }
}

#[test]
fn a_forwarded_request_is_checked_like_any_message_and_never_forwarded_again() {
    let client = Client::of(Cluster::new(3));
    let follower = client.cluster.follower();
    let leader = client.cluster.leader();
    let head = client.cluster.nodes[&leader].envelope_for(follower);

    for (head, is_answered) in [
        (Some(head.clone()), true),
        (Some(pb::Envelope { cluster: 1, ..head.clone() }), false),
        (Some(pb::Envelope { storage: 1, ..head.clone() }), false),
        (Some(pb::Envelope { from: 0, ..head }), false),
        (None, false),
    ] {
        let mut forward = v2::ForwardRequest::default();
        forward.request = Some(heartbeat().into());
        let mut envelope = Box::<v2::Envelope>::default();
        envelope.head.clone_from(&head);
        envelope.body = Some(v2::envelope::Body::Forward(forward));

        let mut node = client.cluster.nodes[&follower].clone();
        node.step_full(client.cluster.now, NodeInput::Peer(envelope));
        if is_answered {
            let Some(NodeOutput::Released(Output::Send { envelope, .. })) = node.poll_full() else {
                panic!("no answer")
            };
            assert!(matches!(envelope.body, Some(pb::envelope::Body::ForwardRefusal(_))), "{envelope:?}");
        }
        if head.as_ref().is_some_and(|head| head.storage == 1) {
            // An unknown directory is only asked for its history.
            let Some(NodeOutput::Send { envelope, .. }) = node.poll_full() else { panic!("no question") };
            assert!(matches!(envelope.body, Some(v2::envelope::Body::History(_))), "{envelope:?}");
        }
        assert!(node.poll_full().is_none(), "{head:?}");
    }
}
