//! A master in a pod of a StatefulSet: its id and the members follow from the pod's name.

use super::{
    identity::cluster_id,
    known::{self, Known},
    layer::{Layer, Origin},
    server,
    values::{Members, format_members, parse_members, parse_number},
};
use crate::{failure::Failure, output};
use futures::future::join_all;
use quorate_core::{
    contract::MemberAddress,
    limits::VOTERS,
    types::{ClusterId, NodeId},
};
use quorate_net::{
    Credentials,
    client::ask_peer,
    kubernetes::{StatefulSet, address_of},
    limits::SCALE_PERIOD,
    storage::{FileDisk, Identity},
};
use quorate_proto::v1::{self as pb, MemberPart};
use std::path::{Path, PathBuf};

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// What a master knows about its pod and its StatefulSet.
#[derive(Debug)]
pub(crate) struct Pod {
    /// The name of the StatefulSet.
    set: String,
    node: NodeId,
    /// The addresses of every pod, with `{}` for the ordinal.
    pattern: MemberAddress,
    founders: Members,
    /// The directory of the pod's service account.
    account: PathBuf,
    /// Whether a leader has told this master its standing in the cluster.
    is_confirmed: bool,
}

/// Splits a pod's name into the name of its set and the node id, which is the ordinal plus 1.
fn name(text: &str) -> Result<(String, NodeId), String> {
    let parts = text.rsplit_once('-').and_then(|(set, ordinal)| {
        Some((set.to_owned(), NodeId(u64::from(ordinal.parse::<u32>().ok()?) + 1)))
    });
    parts.ok_or_else(|| {
        format!("`{text}` is not the name of a StatefulSet pod: the name must end with an ordinal, as in quorate-0")
    })
}

/// Parses `kubernetes.addresses`. Trying two ordinals proves that each pod gets valid addresses of its own.
fn pattern(text: &str) -> Result<MemberAddress, String> {
    parse_members(&format!("1={},2={}", text.replace("{}", "0"), text.replace("{}", "1"))).map_err(|_| {
        format!("`{text}` is wrong: write HOST:PEERPORT/HOST:CLIENTPORT, with {{}} for the ordinal in both")
    })?;

    let (peer, client) = text.split_once('/').unwrap_or_default();
    Ok(MemberAddress { peer: peer.trim().to_owned(), client: client.trim().to_owned() })
}

impl Pod {
    /// Sets `node`, and sets `members` to this node alone until [`find`](Self::find) knows more. `None`: the settings name no
    /// pod.
    pub(crate) fn resolve(layer: &mut Layer) -> Result<Option<Self>, Failure> {
        let Some((set, node)) = layer.read("kubernetes.pod", None, |text| name(text).map(Some))? else {
            return Ok(None);
        };
        if let Some(other) = ["node", "members", "join"]
            .into_iter()
            .find(|key| layer.get(key).is_some_and(|it| !it.text.is_empty()))
        {
            return Err(Failure::usage(format!(
                "{}{other} cannot be set together with kubernetes.pod, which determines it: remove the setting",
                layer.blame(other)
            )));
        }

        let default = MemberAddress {
            peer: format!("{set}-{{}}.{set}:7702"),
            client: format!("{set}-{{}}.{set}:7701"),
        };
        let pattern = layer.read("kubernetes.addresses", default, pattern)?;
        let founders = layer.read("kubernetes.founders", 3, |text| parse_number(text, 1, VOTERS as u64))?;
        let founders = (1..=founders).map(|id| (NodeId(id), address_of(&pattern, NodeId(id)))).collect();
        let account = layer.read("kubernetes.account", ACCOUNT.into(), |text| Ok(text.into()))?;

        layer.set("node", node.to_string(), Origin::Flag("kubernetes-pod"));
        layer.set(
            "members",
            format_members(&[(node, address_of(&pattern, node))].into()),
            Origin::Flag("kubernetes-pod"),
        );
        Ok(Some(Self { set, node, pattern, founders, account, is_confirmed: false }))
    }

    /// Finds out whether this master restarts, founds the cluster or joins it, and waits until it may. Sets `members`, and
    /// returns the id of the cluster if the master joins one.
    pub(crate) async fn find(
        &mut self,
        layer: &mut Layer,
        credentials: &Credentials,
    ) -> Result<Option<ClusterId>, Failure> {
        let directory = server::data_dir(layer)?;
        let mut last_reason = String::new();
        let known = loop {
            match self.look(&directory, credentials).await? {
                Ok(known) => break known,
                Err(why) if why == last_reason => {}
                Err(why) => {
                    output::note(&format!("node {} waits: {why}", self.node));
                    last_reason = why;
                }
            }
            tokio::time::sleep(SCALE_PERIOD / 2).await;
        };

        layer.set("members", format_members(&known.members), Origin::Flag("kubernetes-pod"));
        Ok(known.joined.then_some(known.cluster))
    }

    /// Makes one attempt to decide which cluster the master starts in. The inner error says why it must still wait.
    async fn look(
        &mut self,
        directory: &Path,
        credentials: &Credentials,
    ) -> Result<Result<Known, String>, Failure> {
        let node = self.node;
        let newest = self.ask(credentials, false).await;
        self.is_confirmed = newest.is_some();
        if let Some(newest) = newest {
            match self.is_awaited_empty(&newest) {
                None => return Ok(Err("the leader has not added it yet".to_owned())),
                Some(true) => {
                    return set_aside(directory, ClusterId(newest.cluster), node).map(|()| Ok(newest.into()));
                }
                Some(false) => {}
            }
        }

        if let Some(known) = known::read(directory) {
            return Ok(Ok(known));
        }

        // To found a cluster that exists would make a second one, without its data and its users.
        let is_empty = Identity::load(&FileDisk::unlocked(directory)).is_ok_and(|own| own.is_none());
        let is_late = is_empty && (self.is_confirmed || self.ask(credentials, true).await.is_some());

        Ok(if self.founders.contains_key(&node) && !is_late {
            Ok(Known {
                cluster: cluster_id(&self.founders, ""),
                members: self.founders.clone(),
                joined: false,
            })
        } else if self.is_confirmed {
            Err(format!("it has lost its data directory; run `quorate member replace {node}`"))
        } else {
            let other = address_of(&self.pattern, NodeId(if node.0 == 1 { 2 } else { 1 })).peer;
            let why = ask_peer(&other, credentials, pb::ListMembersRequest { stale: false }).await.err();
            Err(format!("it has no data, and finds no leader; {}", why.unwrap_or_default()))
        })
    }

    /// Whether the cluster waits for this node to start with an empty directory. `None`: the node is no member.
    fn is_awaited_empty(&self, newest: &pb::ListMembersReply) -> Option<bool> {
        let own = newest.members.iter().find(|it| it.id == self.node.0)?;
        Some(own.part() == MemberPart::Learner && own.storage == 0)
    }

    /// Resolves if the master started before a leader confirmed it, and its directory turns out to be that of a removed member.
    pub(crate) async fn outdated(mut self, credentials: Credentials) {
        while !self.is_confirmed {
            tokio::time::sleep(SCALE_PERIOD).await;
            match self.ask(&credentials, false).await.and_then(|newest| self.is_awaited_empty(&newest)) {
                Some(true) => {
                    return tracing::warn!(
                        "this member was removed and added again: it stops, to start with an empty directory"
                    );
                }
                answer => self.is_confirmed = answer.is_some(),
            }
        }
        std::future::pending::<()>().await;
    }

    /// Asks the other pods for the members, and returns the newest reply. Only a leader's view counts, unless `stale` is set.
    /// `None`: no pod knows of a cluster that has begun.
    async fn ask(&self, credentials: &Credentials, stale: bool) -> Option<pb::ListMembersReply> {
        let others = (1..=VOTERS as u64).map(NodeId).filter(|node| *node != self.node);
        let ask = async |node| {
            ask_peer(&address_of(&self.pattern, node).peer, credentials, pb::ListMembersRequest { stale })
                .await
        };

        join_all(others.map(&ask))
            .await
            .into_iter()
            .flatten()
            .filter(|reply| reply.index > 0)
            .max_by_key(|reply| reply.index)
    }

    /// The pod's StatefulSet, reached through the API server that the environment names.
    pub(crate) fn stateful_set(&self) -> Result<StatefulSet, Failure> {
        let [host, port] = ["KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"].map(|name| {
            std::env::var(name).map_err(|_| {
                Failure::usage(format!(
                    "kubernetes.pod is set, but {name} is not: Kubernetes sets this variable in every pod"
                ))
            })
        });

        let host = host.map(|host| if host.contains(':') { format!("[{host}]") } else { host })?;
        let server = host + ":" + &port?;
        StatefulSet::new(self.set.clone(), self.pattern.clone(), self.account.clone(), &server)
            .map_err(|why| Failure::usage(format!("kubernetes.account: {why}")))
    }
}

/// Renames this node's old directory when the cluster waits for an empty one. The old directory dates from before the set was
/// scaled down, and can never take part again.
fn set_aside(directory: &Path, cluster: ClusterId, node: NodeId) -> Result<(), Failure> {
    let Some(old) = Identity::load(&FileDisk::unlocked(directory))
        .ok()
        .flatten()
        .filter(|it| it.cluster == cluster && it.node == node)
    else {
        return Ok(());
    };

    let aside = directory.with_added_extension(format!("removed-{}", old.storage));
    std::fs::rename(directory, &aside).map_err(|error| {
        Failure::refused(format!(
            "{} belongs to a removed member, and cannot be renamed: {error}",
            directory.display()
        ))
        .with_next("delete the pod's volume, or set data_dir to a subdirectory of the volume")
    })?;

    output::note(&format!("the data of the removed member is now in {}", aside.display()));
    Ok(())
}
