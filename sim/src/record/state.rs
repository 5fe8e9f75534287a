//! The states of machines, as far as the timeline shows them.

use crate::{
    machines::{executor::Executor, master::Master},
    workloads::client::Client,
};
use quorate_core::{Node, agent::Agent, raft::Role};

/// The state of a master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MasterState {
    /// Whether its process runs.
    pub up: bool,
    /// Whether its process is paused.
    pub paused: bool,
    /// Whether it never starts again.
    pub gone: bool,
    /// `follower`, `candidate`, `leader`, or empty.
    pub role: &'static str,
    /// Its term.
    pub term: u64,
    /// The leader that it knows; 0 = none.
    pub leader: u64,
    /// Its commit index.
    pub commit: u64,
    /// The last entry that it applied.
    pub applied: u64,
    /// The last durable entry of its log.
    pub durable: u64,
    /// The last entry of its log.
    pub last: u64,
}

impl MasterState {
    /// The present state.
    #[must_use]
    pub fn of(master: &Master) -> Self {
        let (paused, gone) = (master.pauses > 0, master.gone);
        let Some(node) = &master.node else { return Self { paused, gone, ..Self::default() } };
        let raft = node.raft();
        Self {
            up: true,
            paused,
            gone,
            role: role(node),
            term: raft.term().0,
            leader: raft.leader().map_or(0, |leader| leader.0),
            commit: raft.commit().0,
            applied: node.state().index().0,
            durable: raft.durable_index().0,
            last: raft.last_index().0,
        }
    }
}

fn role(node: &Node) -> &'static str {
    match node.raft().role() {
        Role::Leader => "leader",
        Role::PreCandidate | Role::Candidate => "candidate",
        Role::Follower => "follower",
    }
}

/// The state of an executor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecutorState {
    /// Whether its agent runs.
    pub up: bool,
    /// Whether the agent, or the whole machine, is paused.
    pub paused: bool,
    /// Whether its lease has expired and it has not registered again.
    pub fenced: bool,
    /// Its id; 0 = not registered.
    pub id: u64,
    /// The end of its lease, in nanoseconds of true time; 0 = it has none.
    pub lease: u64,
    /// The running attempts.
    pub runs: Vec<String>,
}

impl ExecutorState {
    /// The present state.
    #[must_use]
    pub fn of(executor: &Executor) -> Self {
        let agent = executor.agent.as_ref();
        let lease = agent.and_then(Agent::deadline);
        Self {
            up: agent.is_some(),
            paused: executor.pauses > 0 || executor.freezes > 0,
            fenced: agent.is_some_and(Agent::fenced),
            id: agent.and_then(Agent::executor).map_or(0, |id| id.0),
            lease: lease.map_or(0, |lease| executor.clock.true_time(lease)),
            runs: executor
                .processes
                .values()
                .filter(|process| process.up)
                .map(|process| process.attempt.to_string())
                .collect(),
        }
    }
}

/// An operation of a client, including all tries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Operation {
    /// The time of the first try, in nanoseconds.
    pub from: u64,
    /// When it was answered or given up, in nanoseconds; `None`: it is in progress.
    pub to: Option<u64>,
    /// The request.
    pub request: String,
    /// The answer; empty while it is in progress.
    pub answer: String,
    /// Whether the client gave up, so that the outcome is unknown.
    pub unknown: bool,
}

impl Operation {
    /// The operation that a client has in progress.
    #[must_use]
    pub fn of(client: &Client) -> Option<Self> {
        let busy = client.busy.as_ref()?;
        Some(Self { from: busy.call, request: client.view(busy).brief(), ..Self::default() })
    }
}
