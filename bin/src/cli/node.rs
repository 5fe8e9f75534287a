//! `quorate node`: the machines and admins that have joined with a token.

use super::{Shared, kv::done};
use crate::{
    cluster::Client,
    failure::Failure,
    output::{self, Format, Table, time},
};
use clap::Subcommand;
use quorate_core::state::enrollment::{is_overdue, role_name};
use quorate_proto::{message, v2};
use serde_json::{Value, json};

const EXAMPLES: &str = "\
These commands manage certificates. For the capacity and the tasks of a machine, see `quorate executor`.

Examples:
  List the nodes, and when their certificates expire:
    quorate node list
  Lock out a machine that is retired or compromised:
    quorate node remove executor:web-1";

#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum NodeCommand {
    /// List the nodes and their certificates
    #[command(after_help = EXAMPLES)]
    List,
    /// Delete a node's user, and stop renewing its certificate. Remove a master with `quorate member remove` first
    #[command(after_help = EXAMPLES)]
    Remove {
        /// The node's ID, such as executor:web-1
        id: String,
    },
}

pub(super) async fn status(cluster: &Client) -> Result<v2::EnrollmentStatus, Failure> {
    Ok(cluster.enrollment(|mut it| async move { it.get(v2::GetEnrollmentRequest::default()).await }).await?)
}

pub(super) async fn remove(cluster: &Client, id: &str) -> Result<(), Failure> {
    let request = &message!(v2::RemoveNodeRequest { node: id.to_owned() });
    Ok(cluster.enrollment(|mut it| async move { it.remove_node(request.clone()).await }).await.map(drop)?)
}

impl NodeCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;

        match self {
            Self::List => list(&status(&cluster).await?, shared.output),
            Self::Remove { id } => {
                remove(&cluster, &id).await?;
                done(shared.output, &json!({ "removed": id }), &format!("node {id} is removed"))
            }
        }
    }
}

fn list(status: &v2::EnrollmentStatus, format: Format) -> Result<(), Failure> {
    let mut table = Table::new(["NODE", "MEMBER", "STATE", "CERTIFICATE EXPIRES", "ISSUER"]);
    let mut all = Vec::new();

    for node in &status.nodes {
        let v2::CertificatesInUse { issuer, trusted, ends_wall_ms, .. } =
            node.in_use.clone().unwrap_or_default();
        let (member, ends_ms) =
            (Some(node.member).filter(|it| *it != 0), Some(ends_wall_ms).filter(|it| *it != 0));
        let state = match ends_ms {
            _ if status.removed.contains(&node.id) => "removed",
            _ if is_overdue(node, time::now()) => "overdue",
            Some(_) => "active",
            None => "joining",
        };

        all.push(json!({
            "id": node.id, "role": role_name(node.role()), "member": member, "state": state, "ends_wall_ms": ends_ms,
            "issuer": issuer, "trusted": trusted,
        }));
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let member = or_dash(member.map(|id| id.to_string()));
        table.row([node.id.clone(), member, state.to_owned(), or_dash(ends_ms.map(time::utc)), issuer]);
    }

    if format == Format::Json { output::json(&json!({ "nodes": Value::from(all) })) } else { table.print() }
}
