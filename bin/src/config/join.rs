//! A master that joins a cluster asks a member for the cluster's id and members. The answer is stored in its data
//! directory, so that it can restart when no other master runs.

use super::{
    identity,
    known::{self, Known},
    layer::{Layer, Origin},
    server,
    values::{format_members, parse_endpoints},
};
use crate::{connect::client_with, failure::Failure};
use quorate_core::types::{ClusterId, NodeId};
use quorate_net::{Credentials, metastore::Metastore, storage::make_directory};
use std::time::Duration;

/// The time limit of each request to the members, retries included.
const ASK_TIMEOUT: Duration = Duration::from_secs(10);

/// If the settings say that this master joins a cluster, fetches and sets the members, and returns the cluster's id. Otherwise
/// does nothing. Members in the settings are ignored when joining, because a replaced master still has the founders in its
/// file. `stores_answer`: also stores the answer in the data directory.
///
/// # Errors
/// Wrong use: an address is invalid, or node or directory is missing. Refused: no member answers, or
/// the node is not a member.
pub(crate) async fn fill(
    layer: &mut Layer,
    credentials: Credentials,
    metastore: Option<&Metastore>,
    stores_answer: bool,
) -> Result<Option<ClusterId>, Failure> {
    if layer.get("join").is_none_or(|setting| setting.text.is_empty()) {
        return Ok(None);
    }

    let endpoints = layer.read("join", Vec::new(), parse_endpoints)?;
    let node = identity::node(layer)?;
    let directory = server::data_dir(layer)?;
    let disk = known::files(&directory, metastore);

    let known = match known::told(&*disk) {
        Some(told) => told,
        // A restored directory founds its cluster, although its settings may be those of a master that once joined.
        None if layer.get("members").is_some() && known::is_restored(&*disk) => return Ok(None),
        None => {
            let told = ask(&endpoints, credentials, node).await?;
            if stores_answer {
                let failed = |why: String| Failure::refused(format!("{}: {why}", disk.location()));
                if metastore.is_none() {
                    make_directory(&directory).map_err(|error| failed(error.to_string()))?;
                }
                told.keep(&*disk).map_err(|error| failed(error.to_string()))?;
            }
            told
        }
    };

    layer.set("members", format_members(&known.members), Origin::Flag("join"));
    Ok(Some(known.cluster))
}

/// Asks the cluster for its id and members. Fails if `node` is not among them.
async fn ask(endpoints: &[String], credentials: Credentials, node: NodeId) -> Result<Known, Failure> {
    let cluster = client_with(endpoints, ASK_TIMEOUT, credentials)?;
    // There may be no leader just because this master is missing, so a member's own view will do.
    let reply = match cluster.members().await {
        Ok(reply) => reply,
        Err(error) => cluster.known_members().await.map_err(|_| error)?,
    };

    let known = Known::from(reply);
    if known.members.contains_key(&node) {
        return Ok(known);
    }

    let all: Vec<String> = known.members.keys().map(ToString::to_string).collect();
    Err(Failure::refused(format!(
        "node {node} is not a member of this cluster, whose members are {}",
        all.join(", ")
    ))
    .with_next(format!("add it first: quorate member add {node} --peer HOST:PORT --client HOST:PORT")))
}
