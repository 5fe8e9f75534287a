//! The tails of jobs: who asks for them, and that no attempt starts without its own.

use super::*;
use crate::level::SHIPPED_LEVEL;

/// A tail that the number tells from others.
fn tail(number: u32) -> v2::JobDefinition {
    let mut selector = v2::Selector::default();
    selector.label = format!("label-{number}");
    selector.set_comparison(v2::Comparison::Absent);

    let mut tail = v2::JobDefinition::default();
    tail.placement.get_or_insert_default().required.push(selector);
    tail
}

/// The answer to a heartbeat that wants both attempts. Only the first has a tail.
fn set_of_two(sequence: u64) -> v2::Reply {
    let desired = vec![wanted(&attempt(0, 5)), wanted(&attempt(1, 5))];
    let body = pb::HeartbeatReply { sequence, index: 5, desired, ttl_ms: 5_000 };

    let mut own = v2::AttemptTail::default();
    own.attempt = Some(key_of(&attempt(0, 5)));
    own.tail = Some(tail(1));
    let mut tails = v2::ReplyTail::default();
    tails.attempts.push(own);
    v2::Reply::new(reply(client_reply::Body::Heartbeat(body)), tails)
}

impl World {
    fn serving_full() -> Self {
        let mut world = Self::of(Agent::full, 4);
        world.register(9);
        world
    }

    fn step_full(&mut self, input: ExecutorInput) {
        self.agent.step_full(Now { time: self.now, wall_ms: 0 }, input);
        self.drain();
    }

    /// The last heartbeat of `quorate.v2`.
    fn added_heartbeat(&mut self) -> (RequestKey, v2::HeartbeatRequest) {
        let Some(ExecutorOutput::Request { key, request, .. }) = self.added.pop() else {
            panic!("there is no heartbeat");
        };
        let Some(v2::request::Body::Heartbeat(heartbeat)) = request.body else { panic!("{request:?}") };
        (key, heartbeat)
    }

    fn starts_with_tails(&mut self) -> Vec<(AttemptId, v2::JobDefinition)> {
        let mut starts = Vec::new();
        for output in core::mem::take(&mut self.added) {
            if let ExecutorOutput::Start { attempt, tail, .. } = output {
                starts.push((attempt, *tail));
            }
        }
        starts
    }

    /// Hands an attempt over with a tail. Returns the code of the refusal, if there is one.
    fn pre_dispatch_with_tail(&mut self, id: &AttemptId, index: u64) -> Option<pb::RefusalCode> {
        let mut request = Box::<v2::PreDispatchRequest>::default();
        request.tail = Some(tail(2));
        request.released = Some(pb::PreDispatchRequest {
            header: self.header(index),
            attempt: Some(key_of(id)),
            specification: Some(specification()),
        });
        self.step_full(ExecutorInput::PreDispatch { key: CallKey(77), request });

        let Some(AgentOutput::CallReply { key: CallKey(77), reply }) = self.outputs.pop() else {
            panic!("the call is not answered");
        };
        match reply.body.unwrap() {
            executor_call_reply::Body::Refusal(refusal) => Some(refusal.code()),
            _ => None,
        }
    }
}

#[test]
fn an_attempt_from_a_desired_set_starts_with_its_own_tail() {
    let mut world = World::serving_full();
    let (key, heartbeat) = world.added_heartbeat();
    assert_eq!(heartbeat.level, SHIPPED_LEVEL);
    assert_eq!(world.requests(), []);

    let reply = set_of_two(heartbeat.released.unwrap().sequence);
    world.step_full(ExecutorInput::Reply { key, reply: Some(Box::new(reply)) });

    assert_eq!(world.starts_with_tails(), [(attempt(0, 5), tail(1))]);
    assert_eq!(world.starts(), [attempt(1, 5)]);
}

#[test]
fn a_parked_attempt_keeps_its_tail_when_an_answer_without_one_confirms_it() {
    let mut world = World::serving_full();
    let (key, heartbeat) = world.added_heartbeat();
    let id = attempt(0, 5);
    assert_eq!(world.pre_dispatch_with_tail(&id, 5), None);
    assert_eq!(world.starts_with_tails(), []);

    let named = pb::DesiredAttempt { specification: None, ..wanted(&id) };
    world.acknowledge(key, heartbeat.released.unwrap().sequence, 5, vec![named]);

    assert_eq!(world.starts_with_tails(), [(id, tail(2))]);
    assert_eq!(world.starts(), []);
}

#[test]
fn a_call_with_a_tail_is_checked_like_any_other() {
    let mut world = World::serving_full();
    assert_eq!(world.pre_dispatch(&attempt(0, 6), 6), Ok(()));
    assert_eq!(world.pre_dispatch_with_tail(&attempt(0, 5), 5), Some(pb::RefusalCode::Stale));

    world.pass(ms(5_000));
    assert!(world.fenced());
    assert!(world.pre_dispatch_with_tail(&attempt(1, 7), 7).is_some());
    assert_eq!(world.phases(), []);
}

#[test]
fn an_agent_of_a_released_driver_starts_nothing_that_has_a_tail() {
    let mut world = World::serving();
    let (key, heartbeat) = world.heartbeat();
    assert_eq!(world.pre_dispatch_with_tail(&attempt(2, 4), 4), Some(pb::RefusalCode::Precondition));

    world.step_full(ExecutorInput::Reply { key, reply: Some(Box::new(set_of_two(heartbeat.sequence))) });

    assert_eq!(world.starts(), [attempt(1, 5)]);
    assert!(world.outputs.iter().any(|it| matches!(it, AgentOutput::Trace(AgentTrace::BadSet { .. }))));
}

#[test]
fn a_failure_during_a_cut_is_reported_only_once_the_masters_answer() {
    let mut world = World::serving_full();
    let (key, heartbeat) = world.added_heartbeat();
    let mut reply = set_of_two(heartbeat.released.unwrap().sequence);
    reply.tail.as_mut().unwrap().attempts[0].tail.as_mut().unwrap().disconnect.get_or_insert_default();
    world.step_full(ExecutorInput::Reply { key, reply: Some(Box::new(reply)) });

    let id = attempt(0, 5);
    world.process(&id, ProcessEvent::Started);
    world.now = world.now + ms(5_000);
    world.process(&id, ended(1));

    let (key, heartbeat) = world.added_heartbeat();
    let heartbeat = heartbeat.released.unwrap();
    assert_eq!(heartbeat.reports[0].phase(), pb::AttemptPhase::Starting);

    world.acknowledge(key, heartbeat.sequence, 5, vec![wanted(&id)]);
    world.pass(ms(100));
    assert_eq!(world.added_heartbeat().1.released.unwrap().reports[0].phase(), pb::AttemptPhase::Ended);
}
