//! Keeps a stream open to each other member, and follows changes of the members.

use super::{Link, Outbox};
use crate::{
    dial::Credentials,
    master::{lanes::Lanes, messages::PeerMessage, work::WorkDone},
    shared::{
        limits::VISITORS,
        rt::{self, JoinHandle, lock},
    },
};
use quorate_core::{
    contract::{Lane, MemberAddress},
    types::NodeId,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, OnceLock},
};

/// The addresses of the members, shared with other tasks. The driver keeps it up to date.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    known: Arc<Mutex<Arc<Known>>>,
    /// Nodes that have opened a stream to this one. They are answered on it while there is no stream to them: such a node may
    /// be unknown here, or may have another address than this node knows.
    incoming: Arc<Mutex<BTreeMap<NodeId, Arc<Outbox>>>>,
    /// The nodes beyond the partition of a test cluster. It is never set in production, where it therefore costs no lock.
    unreachable: Arc<OnceLock<Mutex<BTreeSet<NodeId>>>>,
}

/// The members at one time.
#[derive(Debug)]
pub(crate) struct Known {
    /// All members, this node included if it is one.
    pub(crate) members: BTreeMap<NodeId, MemberAddress>,
    outboxes: BTreeMap<NodeId, Arc<Outbox>>,
}

impl Directory {
    /// Starts with these members; the driver replaces them when they change.
    pub(crate) fn new(members: BTreeMap<NodeId, MemberAddress>) -> Self {
        let known = Arc::new(Mutex::new(Arc::new(Known { members, outboxes: BTreeMap::new() })));
        Self { known, incoming: Arc::default(), unreachable: Arc::default() }
    }

    /// The present members.
    pub(crate) fn known(&self) -> Arc<Known> {
        Arc::clone(&lock(&self.known))
    }

    /// Registers a node that has opened a stream to this one: messages that cannot be sent to it otherwise go to the returned
    /// peer's outbox until that is dropped. `None`: the node is unknown, and there are too many such nodes already.
    pub(crate) fn visit(&self, node: NodeId) -> Option<IncomingPeer> {
        let known = self.known();
        let mut incoming = lock(&self.incoming);
        let is_new = !known.members.contains_key(&node) && !incoming.contains_key(&node);
        let strangers = || incoming.keys().filter(|node| !known.members.contains_key(node)).count();
        if is_new && strangers() >= VISITORS {
            return None;
        }

        let outbox = Arc::new(Outbox::default());
        incoming.insert(node, Arc::clone(&outbox));
        Some(IncomingPeer { node, outbox, incoming: Arc::clone(&self.incoming) })
    }

    /// Loses the messages to these nodes from now on, and to no others.
    pub(crate) fn drop_messages_to(&self, nodes: BTreeSet<NodeId>) {
        *lock(self.unreachable.get_or_init(Mutex::default)) = nodes;
    }

    fn is_unreachable(&self, node: NodeId) -> bool {
        self.unreachable.get().is_some_and(|nodes| lock(nodes).contains(&node))
    }

    fn incoming_from(&self, node: NodeId) -> Option<Arc<Outbox>> {
        lock(&self.incoming).get(&node).cloned()
    }
}

/// A stream that another node opened.
#[derive(Debug)]
pub(crate) struct IncomingPeer {
    node: NodeId,
    pub(crate) outbox: Arc<Outbox>,
    incoming: Arc<Mutex<BTreeMap<NodeId, Arc<Outbox>>>>,
}

impl Drop for IncomingPeer {
    fn drop(&mut self) {
        let mut incoming = lock(&self.incoming);
        // The node may have opened another stream since.
        if incoming.get(&self.node).is_some_and(|outbox| Arc::ptr_eq(outbox, &self.outbox)) {
            incoming.remove(&self.node);
        }
    }
}

impl Known {
    /// A member has sent something, so connecting to it is worth trying at once.
    pub(crate) fn kick(&self, peer: NodeId) {
        if let Some(outbox) = self.outboxes.get(&peer) {
            outbox.kick();
        }
    }
}

/// The streams to the other members. Dropping this ends them.
#[derive(Debug)]
pub(crate) struct Links {
    me: NodeId,
    lanes: Lanes,
    open: BTreeMap<NodeId, Open>,
    directory: Directory,
    work: Arc<WorkDone>,
    credentials: Credentials,
}

/// The stream to one member. Dropping this ends its task.
#[derive(Debug)]
struct Open {
    address: String,
    outbox: Arc<Outbox>,
    task: JoinHandle<()>,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Links {
    /// Starts without streams.
    pub(crate) const fn new(
        me: NodeId,
        lanes: Lanes,
        directory: Directory,
        work: Arc<WorkDone>,
        credentials: Credentials,
    ) -> Self {
        Self { me, lanes, open: BTreeMap::new(), directory, work, credentials }
    }

    /// Queues a message for its receiver: on the stream to it if that is open, else on the one that the receiver opened,
    /// else for the next connection. Drops the message if the receiver is neither a member nor connected.
    pub(crate) fn push(&self, to: NodeId, lane: Lane, message: PeerMessage) {
        if self.directory.is_unreachable(to) {
            return;
        }

        let own = self.open.get(&to).map(|open| &open.outbox);
        if let Some(outbox) = own.filter(|outbox| outbox.flows()) {
            outbox.push(lane, message);
        } else if let Some(outbox) = self.directory.incoming_from(to) {
            outbox.push(lane, message);
        } else if let Some(outbox) = own {
            outbox.push(lane, message);
        }
    }

    /// Ends the streams to nodes that are no members any more or have moved, and opens those to new ones.
    pub(crate) fn follow(&mut self, members: BTreeMap<NodeId, MemberAddress>) {
        let stays =
            |peer: &NodeId, open: &mut Open| members.get(peer).is_some_and(|it| it.peer == open.address);
        self.open.retain(stays);
        self.work.follow(members.keys().copied().filter(|peer| *peer != self.me));

        for (&peer, address) in members.iter().filter(|(peer, _)| **peer != self.me) {
            self.open.entry(peer).or_insert_with(|| {
                let address = address.peer.clone();
                let outbox = Arc::new(Outbox::default());
                let lanes = self.lanes.clone();
                let waiting = Arc::clone(&outbox);
                let link = Link {
                    peer,
                    address: address.clone(),
                    outbox: waiting,
                    lanes,
                    credentials: self.credentials.clone(),
                    work: Arc::clone(&self.work),
                };
                Open { address, outbox, task: rt::spawn(link.run()) }
            });
        }

        let outboxes = self.open.iter().map(|(&peer, open)| (peer, Arc::clone(&open.outbox))).collect();
        *lock(&self.directory.known) = Arc::new(Known { members, outboxes });
    }
}
