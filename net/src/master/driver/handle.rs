//! The handle through which services and other tasks use a node.

use crate::{
    master::{
        lanes::{Lanes, ReplyTo, stopped},
        messages::{Asked, Tail},
        peers::Directory,
        view::View,
        work::WorkDone,
    },
    shared::rt::{broadcast, lock, oneshot},
};
use quorate_core::{
    contract::{MemberAddress, Snapshot},
    node::Refused,
    types::{ClusterId, Index, JobId, NodeId, RequestKey, StorageId},
};
use quorate_proto::v1::{self as pb, client_reply};
use std::{
    collections::BTreeMap,
    fmt::Debug,
    ops::Deref,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

/// Jobs that have changed.
#[derive(Clone, Debug)]
pub struct Change {
    /// The index of the state with the change.
    pub index: Index,
    /// Each job once. Empty: a feed has new messages.
    pub jobs: Arc<[JobId]>,
}

/// The identity of a node.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its own id.
    pub node: NodeId,
    /// Its data directory.
    pub storage: StorageId,
}

/// A handle to a running node. Clones are cheap.
#[derive(Clone, Debug)]
pub struct NodeHandle(Opaque);

/// [`Shared`] behind a trait object. For each method of a service, the compiler proves anew that all which the handle reaches is
/// `Send`. Through the queues that is the whole state, and it would take more than half of the time to check this crate.
#[derive(Clone, Debug)]
struct Opaque(Arc<dyn Lends>);

trait Lends: Debug + Send + Sync {
    fn shared(&self) -> &Shared;
}

impl Lends for Shared {
    fn shared(&self) -> &Shared {
        self
    }
}

impl Deref for Opaque {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        self.0.shared()
    }
}

#[derive(Debug)]
struct Shared {
    lanes: Lanes,
    /// The next request's key.
    keys: AtomicU64,
    changes: broadcast::Sender<Change>,
    identity: Identity,
    /// The cluster whose state this one took over, if there is one.
    former: OnceLock<ClusterId>,
    directory: Directory,
    /// The leader's id, as the node knows it; 0 = none.
    leader: Arc<AtomicU64>,
    work: Arc<WorkDone>,
    view: Arc<View>,
}

/// The same for a future that reaches the state: its callers learn from the signature that it is `Send`.
fn opaque<T>(future: impl Future<Output = T> + Send) -> impl Future<Output = T> + Send {
    future
}

/// Tells the node when a caller stops waiting before the answer.
struct Waiting<'a> {
    /// Not its lanes, which would bypass [`Opaque`].
    node: &'a NodeHandle,
    key: RequestKey,
    answered: bool,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if !self.answered {
            self.node.0.lanes.gone(self.key);
        }
    }
}

impl NodeHandle {
    pub(crate) fn new(
        lanes: Lanes,
        changes: broadcast::Sender<Change>,
        identity: Identity,
        directory: Directory,
        leader: Arc<AtomicU64>,
        work: Arc<WorkDone>,
    ) -> Self {
        let keys = AtomicU64::new(1);
        let former = OnceLock::new();
        Self(Opaque(Arc::new(Shared {
            lanes,
            keys,
            changes,
            identity,
            former,
            directory,
            leader,
            work,
            view: Arc::default(),
        })))
    }

    /// Sends a request of the master itself, which needs no right. Dropping the future gives up the answer; the request may
    /// still be applied.
    ///
    /// # Errors
    /// Whatever the node refuses; `Exhausted` for a request over `REQUEST_BYTES` or a full queue, `Unavailable` once the
    /// node has stopped.
    pub async fn request(&self, request: pb::ClientRequest) -> Result<pb::ClientReply, pb::Refusal> {
        self.request_as(Some(Self::master()), request).await.map_err(|refused| refused.refusal)
    }

    /// The caller in the requests that a master makes for itself.
    pub(crate) fn master() -> Arc<pb::Caller> {
        Arc::new(pb::Caller { master: true, ..Default::default() })
    }

    /// Sends a request in the name of a caller. `None`: the caller is anonymous.
    pub(crate) async fn request_as(
        &self,
        caller: Option<Arc<pb::Caller>>,
        request: pb::ClientRequest,
    ) -> Result<pb::ClientReply, Refused> {
        Ok(self.request_with_tail(caller, request.into()).await?.0)
    }

    /// Like [`request_as`](Self::request_as), for a request of either package. The reply comes with its tail.
    pub(crate) async fn request_with_tail(
        &self,
        caller: Option<Arc<pb::Caller>>,
        request: Asked,
    ) -> Result<(pb::ClientReply, Tail), Refused> {
        self.view().permit_as_etcd(caller.as_deref(), &request)?;

        let key = self.next_key();
        let (reply, answer) = oneshot::channel();
        self.0.lanes.request(key, caller, request, ReplyTo::Call(reply))?;

        let mut waiting = Waiting { node: self, key, answered: false };
        let answer = answer.await;
        waiting.answered = true;

        let (reply, tail, reason) = answer.map_err(|_| stopped())?;
        match reply.body {
            Some(client_reply::Body::Refusal(refusal)) => Err(Refused { refusal, reason }),
            _ => Ok((reply, tail)),
        }
    }

    /// A key that no other request has.
    pub(crate) fn next_key(&self) -> RequestKey {
        RequestKey(self.0.keys.fetch_add(1, Ordering::Relaxed))
    }

    /// Adds to a status what the node itself does not know.
    pub(crate) fn complete(&self, status: &mut pb::StatusReply) {
        if status.version.is_empty() {
            env!("CARGO_PKG_VERSION").clone_into(&mut status.version);
        }
        status.work = Some(self.0.work.told());
        status.alarms.extend(lock(&self.view().troubles).alarms());
    }

    /// The leader, as far as the node knows.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        Some(self.0.leader.load(Ordering::Relaxed)).filter(|leader| *leader != 0).map(NodeId)
    }

    /// The client address of the leader, if another node leads.
    pub(crate) fn leader_elsewhere(&self) -> Option<String> {
        let leader = NodeId(self.0.leader.load(Ordering::Relaxed));
        let known = self.0.directory.known();
        known.members.get(&leader).filter(|_| leader != self.0.identity.node).map(|it| it.client.clone())
    }

    /// The state as of the node's last applied entry, which may be behind the committed ones.
    ///
    /// # Errors
    /// `Unavailable` while the node serves nothing, or once it has stopped.
    pub async fn snapshot(&self) -> Result<Snapshot, pb::Refusal> {
        let copy = async {
            let (reply, answer) = oneshot::channel();
            self.0.lanes.snapshot(reply).await;
            answer.await.unwrap_or_else(|_| Err(stopped()))
        };
        opaque(copy).await
    }

    /// From now on a fault point of the node fires once in `one_in` times; 0 = never. Returns false if the node has stopped.
    #[cfg(feature = "fault-points")]
    pub async fn set_fault_point(&self, point: quorate_core::point::FaultPoint, one_in: u32) -> bool {
        self.0.lanes.urgent(crate::master::lanes::Work::FaultPoint { point, one_in }).await
    }

    /// Reports every change of a job from now on. A receiver that is too slow is told that it missed some.
    #[must_use]
    pub fn changes(&self) -> broadcast::Receiver<Change> {
        self.0.changes.subscribe()
    }

    /// The identity of the node.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.0.identity
    }

    /// Sets the cluster whose state this one took over; its members are told so. Called once.
    #[cfg(not(madsim))]
    pub(crate) fn comes_from(&self, cluster: ClusterId) {
        // A second call would set the same value.
        let _said = self.0.former.set(cluster);
    }

    /// The cluster whose state the node's cluster took over.
    pub(crate) fn former(&self) -> Option<ClusterId> {
        self.0.former.get().copied()
    }

    /// The addresses of the members, as far as the node knows.
    #[must_use]
    pub fn members(&self) -> BTreeMap<NodeId, MemberAddress> {
        self.0.directory.known().members.clone()
    }

    pub(crate) fn directory(&self) -> &Directory {
        &self.0.directory
    }

    /// Resolves when the node has stopped.
    pub async fn stopped(&self) {
        opaque(self.0.lanes.closed()).await;
    }

    /// Resolves once the node's data directory takes no part in its cluster: it was removed or replaced, or has lost data.
    pub async fn excluded(&self) {
        drop(self.view().standing.subscribe().wait_for(|it| it.is_excluded).await);
    }

    /// Resolves once the node knows a leader, or has known one.
    pub(crate) async fn has_known_leader(&self) {
        drop(self.view().standing.subscribe().wait_for(|it| it.leaders > 0).await);
    }

    pub(crate) fn view(&self) -> &Arc<View> {
        &self.0.view
    }

    pub(crate) fn work(&self) -> &WorkDone {
        &self.0.work
    }

    pub(crate) fn lanes(&self) -> &Lanes {
        &self.0.lanes
    }
}
