//! Which members change, and when a pod may end. The leader does what an operator would do with `quorate member`, and is refused
//! in the same cases.

use crate::{
    master::{driver::NodeHandle, services::Etcd},
    shared::{
        limits::{SCALE_LEAVE, SCALE_PERIOD},
        rt::{self, timeout},
    },
};
use pb::{MemberPart, member_change::Change};
use quorate_core::{contract::MemberAddress, limits::VOTERS, types::NodeId};
use quorate_proto::v1 as pb;

/// Knows how many pods there are to be.
pub trait Scale: Sync {
    /// The number of replicas. `None`: Kubernetes has not answered in time.
    fn replicas(&self) -> impl Future<Output = Option<u64>> + Send;
}

/// The addresses of a member: the pattern, with `{}` replaced by the ordinal of the member's pod.
#[must_use]
pub fn address_of(pattern: &MemberAddress, node: NodeId) -> MemberAddress {
    let [peer, client] =
        [&pattern.peer, &pattern.client].map(|it| it.replace("{}", &node.0.saturating_sub(1).to_string()));
    MemberAddress { peer, client }
}

/// The member changes that lead towards `replicas` members, the most urgent first. Members outside the StatefulSet are left
/// alone. Zero replicas only pause the cluster, so they remove no member.
fn changes(pattern: &MemberAddress, members: &[pb::Member], replicas: u64) -> Vec<Change> {
    let pods = || members.iter().filter(|it| it.peer_address == address_of(pattern, NodeId(it.id)).peer);
    let leaving = pods().rev().filter(|it| replicas > 0 && it.id > replicas).map(|it| Change::Remove(it.id));
    let started =
        pods().filter(|it| it.id <= replicas && it.part() == MemberPart::Learner && it.storage != 0);
    let missing =
        (1..=replicas.min(VOTERS as u64)).filter(|id| members.iter().all(|it| it.id != *id)).map(|id| {
            let MemberAddress { peer, client } = address_of(pattern, NodeId(id));
            Change::Add(pb::AddMember { id, peer_address: peer, client_address: client })
        });

    leaving.chain(started.map(|it| Change::Promote(it.id))).chain(missing).collect()
}

/// Adjusts the members to the number of replicas whenever this master leads. Runs until the node has stopped.
pub async fn follow(scale: &impl Scale, pattern: &MemberAddress, node: &NodeHandle, cluster: &Etcd) {
    while timeout(SCALE_PERIOD, node.stopped()).await.is_none() {
        while node.leader() == Some(node.identity().node) && step(scale, pattern, cluster).await.is_some() {}
    }
}

/// Makes the first member change that the cluster accepts. `None`: nothing has changed.
async fn step(scale: &impl Scale, pattern: &MemberAddress, cluster: &Etcd) -> Option<()> {
    let replicas = scale.replicas().await?;
    let members = cluster.members_after(None).await.ok()?;

    for change in changes(pattern, &members, replicas) {
        let refused = cluster.members_after(Some(change.clone())).await.err().map(|refusal| refusal.message);
        tracing::info!(replicas, ?change, refused, "the members follow the StatefulSet");
        if refused.is_none() {
            return Some(());
        }
    }
    None
}

/// Waits until this master is removed from the members, if its pod is scaled away.
pub async fn leave(scale: &impl Scale, node: &NodeHandle) {
    let own = node.identity().node;
    if scale.replicas().await.is_some_and(|replicas| (1..own.0).contains(&replicas)) {
        let mut standing = node.view().standing.subscribe();
        timeout(SCALE_LEAVE, async { drop(standing.wait_for(|it| it.serves_nothing).await) }).await;
        // The other masters may still need this one to confirm the change.
        rt::sleep(SCALE_PERIOD).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_are_added_promoted_and_removed_and_no_other_member_is() {
        let pattern = MemberAddress { peer: "q-{}:2".to_owned(), client: "q-{}:1".to_owned() };
        let voter = MemberPart::Voter.into();
        let learner = MemberPart::Learner.into();
        let members = [
            (1, "q-0:2", voter, 1),
            (2, "q-1:2", learner, 2),
            (3, "q-2:2", learner, 0),
            (9, "other:2", learner, 9),
        ]
        .map(|(id, peer, part, storage)| pb::Member {
            id,
            peer_address: peer.to_owned(),
            part,
            storage,
            ..Default::default()
        });
        let fourth =
            pb::AddMember { id: 4, peer_address: "q-3:2".to_owned(), client_address: "q-3:1".to_owned() };
        assert_eq!(changes(&pattern, &members, 4), [Change::Promote(2), Change::Add(fourth)]);
        assert_eq!(changes(&pattern, &members, 1), [Change::Remove(3), Change::Remove(2)]);
        assert_eq!(changes(&pattern, &members, 0), []);
    }
}
