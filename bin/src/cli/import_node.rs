//! `quorate import node`: turns the configuration of a node of su225/raft into Quorate's. It only reads, and prints.

use crate::{
    config::{encoding, values::parse_address},
    failure::Failure,
    output,
};
use clap::Args;
use serde::{Deserialize, de::DeserializeOwned};
use std::{
    fmt::Write as _,
    io::Read as _,
    path::{Path, PathBuf},
};

/// The most bytes of a file that are read.
const FILE_BYTES: u64 = 1024 * 1024;

/// Which node.
#[derive(Debug, Args)]
pub(super) struct NodeArgs {
    /// The node's JSON configuration file, which su225/raft reads with --config-file
    file: PathBuf,
    /// File that lists the nodes of the cluster [default: the `cluster_config_path` in the configuration file]
    #[arg(long, value_name = "FILE")]
    cluster: Option<PathBuf>,
}

/// The configuration of a node. Fields that begin with `_` are accepted, but need no counterpart in Quorate.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Node {
    node_id: String,
    api_port: Option<u16>,
    rpc_port: Option<u16>,
    write_ahead_log_entry_path: Option<PathBuf>,
    cluster_mode: Option<String>,
    cluster_config_path: Option<PathBuf>,
    election_timeout_in_millis: Option<u32>,
    heartbeat_interval_in_millis: Option<u32>,
    api_timeout_in_millis: Option<u32>,
    #[serde(rename = "write_ahead_log_metadata_path")]
    _metadata: Option<String>,
    #[serde(rename = "raft_state_path")]
    _state: Option<String>,
    #[serde(rename = "snapshot_path")]
    _snapshots: Option<String>,
    #[serde(rename = "rpc_timeout_in_millis")]
    _rpc_timeout: Option<u32>,
    #[serde(rename = "api_fwd_timeout_in_millis")]
    _forward_timeout: Option<u32>,
    #[serde(rename = "max_conn_retry_attempts")]
    _attempts: Option<u32>,
}

#[derive(Debug, Deserialize)]
struct Peer {
    node_id: String,
    rpc_url: String,
    api_url: String,
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T, Failure> {
    let wrong = |why: String| Failure::usage(format!("{}: {why}", path.display()));
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES).read_to_end(&mut bytes))
        .map_err(|error| wrong(error.to_string()))?;

    serde_json::from_str(&encoding::decode(&bytes).map_err(wrong)?).map_err(|error| wrong(error.to_string()))
}

fn quoted(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}

impl NodeArgs {
    pub(super) fn run(self) -> Result<(), Failure> {
        let node: Node = read(&self.file)?;
        let wrong = |why: String| Failure::usage(format!("{}: {why}", self.file.display()));

        if node.cluster_mode.as_deref().is_some_and(|mode| mode.eq_ignore_ascii_case("k8s"))
            && self.cluster.is_none()
        {
            return Err(wrong("cluster_mode is k8s, so the file does not name the members".to_owned())
                .with_next("use kubernetes.pod, as docs/operations/kubernetes.md shows; or give --cluster"));
        }

        let list = self.cluster.as_ref().or(node.cluster_config_path.as_ref());
        let list = list.ok_or_else(|| wrong("cluster_config_path is missing: give --cluster".to_owned()))?;
        output::raw(node.to_toml(read(list)?).map_err(wrong)?.as_bytes())
    }
}

impl Node {
    fn to_toml(&self, mut peers: Vec<Peer>) -> Result<String, String> {
        // Sorted, so that all nodes come to the same numbers, whatever the order of their lists.
        peers.sort_by(|one, other| one.node_id.cmp(&other.node_id));
        let names: Vec<_> = peers.iter().map(|it| it.node_id.as_str()).collect();
        if let Some(twice) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(format!("the cluster has the node_id {:?} twice", twice[0]));
        }

        let own = names.iter().position(|name| *name == self.node_id);
        let own =
            own.ok_or_else(|| format!("node_id is {:?}, and the cluster has {names:?}", self.node_id))?;

        // The data directory goes beside the old log, never into it.
        let log = self
            .write_ahead_log_entry_path
            .as_deref()
            .and_then(Path::parent)
            .unwrap_or_else(|| Path::new(""));
        let data_dir = log.join(format!("quorate-{}", own + 1));

        let mut text =
            format!("node = {}\ndata_dir = {}\n\n[members]\n", own + 1, quoted(&data_dir.to_string_lossy()));
        let mut listen = String::new();
        for (place, Peer { node_id, rpc_url, api_url }) in peers.iter().enumerate() {
            let address = |url: &str| {
                let plain = url.trim().trim_start_matches("http://").trim_end_matches('/');
                parse_address(plain, false).map_err(|why| format!("node {node_id:?} of the cluster: {why}"))
            };
            let peer = address(rpc_url)?;
            let client = address(api_url)?;

            _ = writeln!(
                text,
                "{} = {{ peer = {}, client = {} }} # {node_id:?}",
                place + 1,
                quoted(&peer),
                quoted(&client)
            );

            for (name, address, port) in [("peer", peer, self.rpc_port), ("client", client, self.api_port)] {
                if let Some(((host, _), port)) = address.rsplit_once(':').zip(port).filter(|_| place == own) {
                    _ = writeln!(listen, "{name} = {}", quoted(&format!("{host}:{port}")));
                }
            }
        }

        // su225/raft waits one to five times its election timeout; with pre-votes, up to twice is enough.
        let election = self.election_timeout_in_millis.unwrap_or(2_000);
        let heartbeat = self.heartbeat_interval_in_millis.unwrap_or(500);
        let longest = 2 * u64::from(election);
        let request = self.api_timeout_in_millis.unwrap_or(2_000);

        Ok(format!(
            "{text}\n[listen]\n{listen}\n[timing]\nheartbeat = \"{heartbeat}ms\"\nelection_min = \"{election}ms\"\n\
             election_max = \"{longest}ms\"\nrequest_timeout = \"{request}ms\"\n"
        ))
    }
}
