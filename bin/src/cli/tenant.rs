//! `quorate tenant`: the tenants of a vector database.

use super::{
    Shared,
    pages::{self, PAGE},
};
use crate::{
    failure::Failure,
    output::{self, Format, Table},
};
use clap::Subcommand;
use quorate_proto::v1 as pb;
use serde_json::{Value, json};

const EXAMPLES: &str = "\
Examples:
  Create a tenant with two query nodes, and record the names of its channels:
    quorate tenant create acme --query-nodes 2 --insert-channels rows-0,rows-1 --query-channel searches
  List all tenants:
    quorate tenant list";

/// The subcommands of `quorate tenant`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum TenantCommand {
    /// Create a tenant, an owner of collections that may use a limited number of query nodes
    #[command(after_help = EXAMPLES)]
    Create {
        /// Name of the tenant, consisting of letters, digits and underscores
        name: String,
        /// Number of query nodes (processes that serve queries) for the tenant's collections
        #[arg(long, value_name = "COUNT", default_value_t = 1)]
        query_nodes: u32,
        /// Comma-separated names of the channels (message streams) that carry the tenant's inserted rows
        #[arg(long, value_name = "LIST", value_delimiter = ',')]
        insert_channels: Vec<String>,
        /// Name of the channel (message stream) that carries the tenant's search requests
        #[arg(long, value_name = "NAME", default_value_t, hide_default_value = true)]
        query_channel: String,
    },
    /// List all tenants (owners of collections)
    #[command(after_help = EXAMPLES)]
    List,
    /// Show one tenant (an owner of collections)
    #[command(after_help = EXAMPLES)]
    Show {
        /// Name of the tenant
        name: String,
    },
    /// Drop a tenant (an owner of collections)
    #[command(after_help = EXAMPLES)]
    Drop {
        /// Name of the tenant
        name: String,
    },
}

impl TenantCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let request_id = None;
        let json = shared.output == Format::Json;

        let (tenant, done) = match self {
            Self::Create { name, query_nodes, insert_channels, query_channel } => {
                let request =
                    pb::CreateTenantRequest { request_id, name, query_nodes, insert_channels, query_channel };
                (cluster.call(request).await?, Some("created"))
            }
            Self::Drop { name } => {
                (cluster.call(pb::DropTenantRequest { request_id, name }).await?, Some("dropped"))
            }
            Self::Show { name } => (cluster.call(pb::GetTenantRequest { name }).await?, None),
            Self::List => {
                let request = |last: Option<&pb::Tenant>| pb::ListTenantsRequest {
                    after: last.map(|last| last.name.clone()).unwrap_or_default(),
                    limit: PAGE,
                };
                let all = pages::all(&cluster, request, |reply| (reply.tenants, reply.more)).await?;
                if json {
                    return output::json(&json!({ "tenants": all.iter().map(to_json).collect::<Value>() }));
                }
                return print(all);
            }
        };

        match done {
            _ if json => output::json(&to_json(&tenant)),
            Some(done) => output::line(&format!("tenant {} is {done}", tenant.name)),
            None => print(vec![tenant]),
        }
    }
}

fn print(tenants: Vec<pb::Tenant>) -> Result<(), Failure> {
    let mut table = Table::new(["NAME", "ID", "QUERY NODES", "QUERY CHANNEL", "INSERT CHANNELS"]);
    for it in tenants {
        let id = it.id.to_string();
        let nodes = it.query_nodes.to_string();
        table.row([it.name, id, nodes, it.query_channel, it.insert_channels.join(",")]);
    }
    table.print()
}

fn to_json(tenant: &pb::Tenant) -> Value {
    json!({
        "id": tenant.id,
        "name": tenant.name,
        "query_nodes": tenant.query_nodes,
        "insert_channels": tenant.insert_channels,
        "query_channel": tenant.query_channel,
        "created": tenant.created,
        "created_text": tenant.created.to_string(),
    })
}
