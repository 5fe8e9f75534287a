//! The flags of `etcdutl snapshot restore`, for `quorate snapshot restore`.

use super::{
    flags::Given,
    members::{founders, initial_cluster},
};
use crate::{
    config::{
        layer::{Layer, Origin},
        values::format_members,
    },
    failure::Failure,
};
use clap::Args;
use std::{collections::BTreeMap, iter};

/// The new master, in etcd's words.
#[derive(Debug, Args)]
#[group(conflicts_with_all = ["node", "members", "cluster_token"])]
pub(crate) struct RestoreFlags {
    /// Name of this member, for a cluster that runs `quorate etcd`. Replaces --node
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Comma-separated NAME=URL pairs for all members. Replaces --members
    #[arg(long, value_name = "LIST")]
    initial_cluster: Option<String>,
    /// Peer URLs of this member, used if --initial-cluster is not set
    #[arg(long, value_name = "LIST")]
    initial_advertise_peer_urls: Option<String>,
    /// Cluster token, as in etcd. Replaces --cluster-token
    #[arg(long, value_name = "TEXT")]
    initial_cluster_token: Option<String>,
}

impl RestoreFlags {
    /// Sets the node, the members and the token, if any of these flags is given.
    pub(crate) fn translate(&self, layer: &mut Layer) -> Result<(), Failure> {
        let flags = [
            ("name", &self.name),
            ("initial-cluster", &self.initial_cluster),
            ("initial-advertise-peer-urls", &self.initial_advertise_peer_urls),
            ("initial-cluster-token", &self.initial_cluster_token),
        ];
        let words = Vec::from_iter(
            flags.into_iter().filter_map(|(flag, text)| Some(format!("--{flag}={}", text.as_ref()?))),
        );
        if words.is_empty() {
            return Ok(());
        }

        let given = Given::read(words, iter::empty(), |_| Ok(BTreeMap::new()))?;
        let peers = initial_cluster(&given)?;
        let members = founders(&peers);
        let own = members.keys().zip(peers.keys()).find(|(_, name)| *name == given.text("name"));
        let (node, _) = own.expect("the initial cluster has this member");

        layer.set("node", node.to_string(), Origin::Flag("name"));
        layer.set("members", format_members(&members), Origin::Flag("initial-cluster"));
        layer.set(
            "cluster_token",
            given.text("initial-cluster-token").to_owned(),
            Origin::Flag("initial-cluster-token"),
        );
        Ok(())
    }
}
