//! The loop around one real node that has no peers, and a disk that takes no time.

use quorate_core::{
    Config, Input, Node, NodeInput, NodeOutput, Output,
    contract::{
        FlowControl, HardState, LeaseTimes, LogBytes, LogPosition, MemberAddress, Recovered, Snapshot, Timing,
    },
    level::SHIPPED_LEVEL,
    state::State,
    types::{ClusterId, NodeId, Now, StorageId, Term},
};

const NODE: NodeId = NodeId(1);
const STORAGE: StorageId = StorageId(1);

/// The only master of a cluster.
#[derive(Clone, Debug)]
pub struct LoneMaster {
    node: Node,
}

impl LoneMaster {
    /// The master of a new cluster.
    #[must_use]
    pub fn new(executor_lease: LeaseTimes, now: Now) -> Self {
        Self::start(executor_lease, Recovered::default(), now)
    }

    /// A master that starts from a snapshot of this state. Like any new leader, it begins all leases again.
    pub(crate) fn with_state(executor_lease: LeaseTimes, state: State, term: Term, now: Now) -> Self {
        let at = LogPosition { term, index: state.index() };
        let recovered = Recovered {
            hard_state: HardState { term, vote: None, commit: at.index },
            voters: [(NODE, STORAGE)].into(),
            start: at,
            entries: Vec::new(),
            snapshot: Some(Snapshot { at, state }),
        };
        Self::start(executor_lease, recovered, now)
    }

    fn start(executor_lease: LeaseTimes, recovered: Recovered, now: Now) -> Self {
        let config = Config {
            cluster: ClusterId(1),
            node: NODE,
            storage: STORAGE,
            members: [(NODE, MemberAddress { peer: "a:1".into(), client: "a:2".into() })].into(),
            timing: Timing::default(),
            executor_lease,
            log_bytes: LogBytes::default(),
            flow: FlowControl::default(),
            snapshot_entries: u64::MAX / 2,
            trailing_entries: 0,
            snapshot_rate: 0,
            joins: false,
            level: SHIPPED_LEVEL,
        };
        Self { node: Node::start(config, recovered, 1, now, None) }
    }

    /// The node.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Takes a batch of inputs as a driver does, and hands all outputs but writes to `take`. Returns the inputs of the next
    /// turn at this time: none when nothing is left to do.
    #[must_use]
    pub fn turn(
        &mut self,
        now: Now,
        inputs: Vec<NodeInput>,
        mut take: impl FnMut(NodeOutput),
    ) -> Vec<NodeInput> {
        let mut next = Vec::new();
        let mut inputs = inputs.into_iter();

        while let Some(input) = inputs.next() {
            if inputs.len() > 0 {
                self.node.process_batched(now, input);
            } else {
                self.node.process(now, input);
            }

            while let Some(output) = self.node.next_output() {
                match output {
                    NodeOutput::Released(Output::Write(write)) => {
                        next.push(Input::WriteDone { io: write.io }.into());
                    }
                    other => take(other),
                }
            }
        }

        if self.node.next_deadline().is_some_and(|(at, _)| at <= now.time) {
            next.push(Input::Deadline.into());
        }
        next
    }
}
