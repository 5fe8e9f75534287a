//! The pure state machines of Quorate: election, jobs, failover and segment assignment, without any IO.
//!
//! | Subject | Where its transitions are decided |
//! |---|---|
//! | Leader election | [`quorate_raft`], in `core/raft/src/election.rs` |
//! | Jobs and tasks | [`state/jobs/states/job.rs`][job], then [`task.rs`][task] |
//! | Failover | [`state/jobs/states/executor.rs`][executor], then [`task.rs`][task] |
//! | Segment assignment | [`state/catalog/states/segment.rs`][segment], then [`replica.rs`][replica] |
//!
//! [job]: ../src/quorate_core/state/jobs/states/job.rs.html
//! [task]: ../src/quorate_core/state/jobs/states/task.rs.html
//! [executor]: ../src/quorate_core/state/jobs/states/executor.rs.html
//! [segment]: ../src/quorate_core/state/catalog/states/segment.rs.html
//! [replica]: ../src/quorate_core/state/catalog/states/replica.rs.html
//!
//! # The contract
//!
//! A [`Node`] is one master. It reads no clock, starts no thread, does no IO and has no randomness of its own: its driver
//! passes in the time, events and a seed, and carries out the outputs. The same seed and the same inputs at the same times
//! give the same outputs, so production runs exactly the code that the simulator has tested. An [`agent::Agent`] is the
//! executor's side, under the same contract.
//!
//! **The single-mutation rule.** [`Node::process`] is the only mutation. After each step, drain
//! [`Node::next_output`] until it returns `None`. Then [`Node::next_deadline`] says when the node must be
//! stepped even if no event arrives. A driver with several inputs at hand may pass all but the last to
//! [`Node::process_batched`], the first half of a step: their outputs are then batched.
//!
//! **Nothing fails.** `process` and `next_output` never fail, block or panic, whatever comes in. A client's
//! request over a limit is answered `RESOURCE_EXHAUSTED`. Messages between peers may be lost at any time; the
//! driver must deliver every finished write and every deadline.
//!
//! **Durability is a message.** The driver makes each [`Output::Write`] durable, in the order of the write ids, and then
//! reports [`Input::WriteDone`]; one id acknowledges all writes before it as well. The node holds back every promise that must
//! survive a crash until then. A failed write is final: the node stops.
//!
//! **Time** is monotonic, and never goes back between two steps of a node. The wall clock moves only timestamps and schedules.
//!
//! **Work per step is bounded.** The rest of a longer task is done in the next step, whose deadline is then immediate. Every
//! bound has a name in [`limits`].
//!
//! # A driver
//!
//! A driver passes [`NodeInput`]s to the node, and executes its [`NodeOutput`]s. Both enums can grow, and
//! their variants `Released` hold the [`Input`]s and [`Output`]s that every driver knows. Set
//! [`Config::level`] to the newest feature level whose outputs the driver can execute.
//!
//! ```
//! use quorate_core::{Config, Input, Node, NodeOutput, Output, types::{Now, Time, WriteId}};
//! # use quorate_core::{contract::{FlowControl, LeaseTimes, LogBytes, MemberAddress, Recovered, Timing}, types::{ClusterId, NodeId, StorageId}};
//! # let config = Config {
//! #     cluster: ClusterId(7), node: NodeId(1), storage: StorageId(3),
//! #     members: [(NodeId(1), MemberAddress { peer: "a:1".into(), client: "a:2".into() })].into(),
//! #     timing: Timing::default(), executor_lease: LeaseTimes::default(), snapshot_entries: 100, trailing_entries: 10,
//! #     log_bytes: LogBytes::default(), flow: FlowControl::default(), snapshot_rate: 0, joins: false, level: quorate_core::level::V2_LEVEL,
//! # };
//! config.validate()?;
//! let mut now = Now { time: Time(0), wall_ms: 0 };
//! let mut node = Node::start(config, Recovered::default(), 42, now, None);
//! let mut written: Option<WriteId> = None;
//! for _ in 0..20 {
//!     // 1. Carry out everything that the last step asked for.
//!     while let Some(output) = node.next_output() {
//!         match output {
//!             NodeOutput::Released(Output::Write(write)) => written = Some(write.io), // append, sync
//!             NodeOutput::Released(Output::Stop(reason)) => return Err(reason.into()),
//!             NodeOutput::Released(_) => {} // send it, reply it, call it
//!             NodeOutput::Send { .. } | NodeOutput::Reply { .. } | NodeOutput::PreDispatch { .. } => {} // the same
//!             NodeOutput::Event(_) => {} // log it
//!             unknown => return Err(format!("this driver cannot carry out {unknown:?}").into()),
//!         }
//!     }
//!     // 2. Take the next event: a finished write, a message, a request; or let the deadline come.
//!     let input = match written.take() {
//!         Some(io) => Input::WriteDone { io },
//!         None => {
//!             let (at, _why) = node.next_deadline().expect("a node that has not stopped has one");
//!             now.time = now.time.max(at);
//!             Input::Deadline
//!         }
//!     };
//!     // 3. The one mutation.
//!     node.process(now, input.into());
//! }
//! assert_eq!(node.raft().leader(), Some(NodeId(1)));
//! assert_eq!(node.state().feature_level(), quorate_core::level::V2_LEVEL);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! To replay a log without a node, decode each entry into a [`command::LogProposal`] with
//! [`codec::decode_proposal`], and pass it to [`state::State::apply_proposal`]. The proposal holds a
//! [`command::LogCommand`], and the outcome lists [`state::RecordId`]s and [`trace::ClusterEvent`]s.
//!
//! # The modules
//!
//! [`raft`] is consensus over opaque bytes and knows no command. [`state`] is the replicated state machine;
//! only [`state::State::apply_proposal`] changes it. [`lead`] is what only a leader does, and forgets when it
//! is deposed. [`identity`] keeps a data directory that has lost data from voting. [`node`] puts these
//! together: it decides who answers a request, when a snapshot is written, and how much of the log is kept.
//! [`agent`] is the executor's side, [`ticker`] and [`routes`] that of a vector database's processes.
//! [`tape`] records the inputs of a node, and replays them. [`watch`] turns the history of keys into the
//! events of etcd's watches. [`election`] stands alone: leadership for other programs, on any etcd.
//! [`Node::start_hosting`] also runs a user's own state machine, which is written against `quorate-application`.
//!
//! [`raft`] and [`election`] are crates of their own, and the modules that they share with this one are in `quorate-base`. So each
//! can be built and tested without the rest.

pub mod agent;
mod backoff;
pub mod calendar;
pub mod codec;
pub mod command;
pub mod contract;
#[doc(hidden)]
pub mod doctor;
pub mod identity;
pub mod lead;
pub mod node;
pub mod offer;
mod query;
mod refuse;
mod released;
mod selector;
pub mod state;
pub mod survivor;
pub mod tape;
pub mod throttle;
pub mod watch;

#[doc(hidden)]
pub use quorate_base::host;
#[doc(inline)]
pub use quorate_base::host::Hosted;
#[doc(inline)]
pub use quorate_base::{
    config, entry, fingerprint, key_error, level, limits, mark, point, random, routes, ticker, trace, types,
};
#[doc(inline)]
pub use quorate_election_core as election;
#[doc(inline)]
pub use quorate_raft as raft;

pub use contract::{Config, Input, NodeInput, NodeOutput, Output};
pub use node::Node;

// Former names.
#[doc(no_inline)]
pub use contract::{FullInput, FullOutput};

#[cfg(test)]
mod tests {
    use crate::{level::LEVEL_KEY, state::RecordKey};

    #[test]
    fn clients_read_the_level_from_its_record() {
        assert_eq!(RecordKey::Level.public_key(), LEVEL_KEY);
    }
}
