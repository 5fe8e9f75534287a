//! Finds out from etcd's settings, which know members only by name and peer URL, which master this is and who the others are.

use super::{flags::Given, list, urls::peer_address};
use crate::{
    cluster::storage::{Disk, FileDisk, Identity, heir, survivor::examine},
    config::{
        identity::{cluster_id, random_id},
        known::{self, Known},
        values::{Members, one_of},
    },
    failure::Failure,
};
use futures::future::join_all;
use quorate_core::{
    contract::MemberAddress,
    state::RecoveryBlocker,
    types::{NodeId, StorageId},
};
use quorate_net::{Credentials, client::ask_peer, unknown_address};
use quorate_proto::v1::{ListMembersReply, ListMembersRequest};
use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

/// How often the other members are asked in all: a member may not have applied the addition of this one yet.
const TRIES: usize = 20;
/// The pause between two tries.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The advice for a member that has lost its data.
const REPLACE: &str =
    "run `etcdctl member remove` and `member add`, and start it with --initial-cluster-state existing";

/// The peer addresses of the initial members, by name.
pub(super) fn initial_cluster(given: &Given) -> Result<BTreeMap<String, String>, Failure> {
    let own = given.text("name");
    if given.text("initial-cluster").is_empty() {
        return Ok([(
            own.to_owned(),
            given.parse("initial-advertise-peer-urls", |text| peer_address(list(text)))?,
        )]
        .into());
    }

    given.parse("initial-cluster", |text| {
        let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
        // A member that was added, and has not started, has no name.
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty() && !part.starts_with('=')) {
            let (name, url) = part
                .split_once('=')
                .ok_or_else(|| format!("`{part}` is not a valid member: write NAME=http://HOST:PORT"))?;
            all.entry(name).or_default().push(url);
        }

        if all.contains_key(own) {
            all.into_iter()
                .map(|(name, urls)| Ok((name.to_owned(), peer_address(urls.into_iter())?)))
                .collect()
        } else {
            Err(format!("it has no member `{own}`, which is the --name of this one"))
        }
    })
}

/// Numbers the initial members in the order of their names, so that all come to the same ids.
pub(super) fn founders(peers: &BTreeMap<String, String>) -> Members {
    let address = |(node, peer): (NodeId, &String)| {
        (node, MemberAddress { peer: peer.clone(), client: unknown_address(node) })
    };
    (1..).map(NodeId).zip(peers.values()).map(address).collect()
}

/// Finds this master's id and its cluster. After the first start both come from the data directory, and the settings that
/// begin with `initial` are ignored.
pub(super) async fn find(
    given: &Given,
    credentials: &Credentials,
    directory: &Path,
) -> Result<(NodeId, Known), Failure> {
    let identity = Identity::load(&FileDisk::unlocked(directory));
    if let (Some(known), Ok(Some(own))) = (known::read(directory), &identity) {
        return Ok((own.node, known));
    }

    let peers = initial_cluster(given)?;
    let own = &peers[given.text("name")];
    let with_own = |known: Known| Some((*known.members.iter().find(|(_, it)| it.peer == *own)?.0, known));
    let mut why = format!("the initial cluster has no other member than {own}");

    let others = || peers.values().filter(|peer| *peer != own);
    let ask = |peer| ask_peer(peer, credentials, ListMembersRequest { stale: true });
    let is_lost = |reply: &ListMembersReply| {
        let has_begun = reply.members.iter().any(|it| it.peer_address == *own && it.storage != 0);
        matches!(identity, Ok(None)) && reply.index > 0 && has_begun
    };
    let lost = format!(
        "the member at {own} has run in its cluster before, but its data directory {} is empty",
        directory.display()
    );

    let is_new = given.parse("initial-cluster-state", |text| {
        one_of(text, "state", &[("new", true), ("existing", false)])
    })?;
    // A restored member founds a cluster, whatever it did in the old one.
    if is_new || known::is_restored(&FileDisk::unlocked(directory)) {
        if join_all(others().map(|peer| ask(peer))).await.iter().flatten().any(is_lost) {
            return Err(Failure::refused(lost).with_next(REPLACE));
        }

        let members = founders(&peers);
        let cluster = cluster_id(&members, given.text("initial-cluster-token"));
        return with_own(Known { cluster, members, joined: false }).ok_or_else(|| Failure::usage(why));
    }

    for peer in others().cycle().take(TRIES) {
        why = match ask(peer).await {
            // This peer may not have applied the replacement yet.
            Ok(reply) if is_lost(&reply) => lost.clone(),
            Ok(reply) => match with_own(reply.into()) {
                Some(found) => return Ok(found),
                None => format!("{peer} knows no member with the peer address {own}"),
            },
            Err(why) => why,
        };
        tokio::time::sleep(RETRY_PAUSE).await;
    }

    let next = if why == lost {
        REPLACE
    } else {
        "run `etcdctl member add` first; Quorate can join only a cluster whose members also run Quorate"
    };
    Err(Failure::refused(format!("the cluster cannot be joined: {why}")).with_next(next))
}

/// Makes this member the only one of a new cluster, as `quorate recover` does. Does nothing if it is alone already, or if its
/// cluster has not begun.
pub(super) fn force_new_cluster(directory: &Path) -> Result<(), Failure> {
    let disk: Arc<dyn Disk> = Arc::new(FileDisk::open(directory)?);
    heir::finish(&*disk)?;
    if Identity::load(&*disk)?.is_none() {
        return Ok(());
    }

    let survivor = examine(&disk)?;
    if let Err(RecoveryBlocker::Alone(_) | RecoveryBlocker::NotBegun) = survivor.check() {
        return Ok(());
    }

    let made = survivor.recover(&*disk, StorageId(random_id()?), false)?;
    tracing::warn!(cluster = %made.cluster, "goes on as the only member of a new cluster: remove --force-new-cluster now");
    Ok(())
}
