//! `quorate collection load`, `release`, `routes` and `statistics`: a collection on its query nodes.

use crate::{
    cluster::Client,
    config::values::parse_duration,
    failure::Failure,
    output::{self, Format, Table, catalog},
};
use clap::Args;
use quorate_core::{limits::REPLICAS, routes::Routes};
use quorate_net::limits::{CATALOG_POLL, STATISTICS_POLL};
use quorate_proto::{message, v2};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// A collection to load.
#[derive(Debug, Args)]
pub(super) struct LoadArgs {
    /// Name of the collection
    name: String,
    /// Number of query nodes that hold a replica of each segment
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(REPLICAS.0)))]
    replicas: u32,
    /// Use only the query nodes of this tenant (an owner of collections; see `quorate tenant`)
    #[arg(long, value_name = "NAME", default_value_t, hide_default_value = true)]
    tenant: String,
    /// Wait up to this long for query nodes to serve all stored segments, and fail on timeout
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    wait: Option<Duration>,
}

/// A collection or partition whose sums are wanted.
#[derive(Debug, Args)]
pub(super) struct StatisticsArgs {
    /// Name of the collection
    name: String,
    /// Count only the segments of this partition
    #[arg(long, value_name = "NAME", default_value_t, hide_default_value = true)]
    partition: String,
    /// Keep running, and print the statistics each time they change
    #[arg(long)]
    follow: bool,
}

impl LoadArgs {
    pub(super) async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let Self { name, replicas, tenant, wait } = self;
        cluster
            .call_v2(message!(v2::LoadRequest {
                collection: name.clone(),
                replicas: replicas,
                tenant: tenant
            }))
            .await?;

        let began = Instant::now();
        let describe = message!(v2::DescribePartitionRequest { collection: name.clone() });
        let (description, progress) = loop {
            let description = cluster.call_v2(describe.clone()).await?;
            let v2::Statistics { served, flushed, .. } = description.statistics.unwrap_or_default();
            let progress = format!("query nodes serve {served} of its {flushed} flushed segments");

            match wait {
                Some(wait) if served < flushed && began.elapsed() >= wait => {
                    let failure =
                        Failure::refused(format!("collection {name} is still being loaded: {progress}"));
                    return Err(failure.with_next(
                        "run `quorate query-node list` to check that the query nodes have enough free memory",
                    ));
                }
                Some(_) if served < flushed => sleep(CATALOG_POLL).await,
                Some(_) | None => break (description, progress),
            }
        };

        if format == Format::Json {
            return output::json(&catalog::description(&description));
        }
        output::line(&format!("collection {name} is loaded: {progress}"))
    }
}

impl StatisticsArgs {
    pub(super) async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let request = message!(v2::DescribePartitionRequest { collection: self.name, name: self.partition });
        let mut last = None;

        loop {
            let description = cluster.call_v2(request.clone()).await?;
            if last.as_ref() != Some(&description) {
                match format == Format::Json {
                    true => output::json(&catalog::description(&description))?,
                    false => output::line(&sums(&description))?,
                }
            }

            if !self.follow {
                return Ok(());
            }
            last = Some(description);
            sleep(STATISTICS_POLL).await;
        }
    }
}

fn sums(description: &v2::Description) -> String {
    let v2::Statistics { rows, stored_rows, growing, sealed, flushing, flushed, served, .. } =
        description.statistics.unwrap_or_default();
    let load = match description.replicas {
        0 => "not loaded".to_owned(),
        replicas => format!("{served} served; replicas: {replicas}"),
    };
    format!(
        "{rows} rows, {stored_rows} stored; segments: {growing} growing, {sealed} sealed, {flushing} flushing, {flushed} flushed; {load}"
    )
}

pub(super) async fn release(cluster: &Client, name: String, format: Format) -> Result<(), Failure> {
    cluster.call_v2(message!(v2::ReleaseRequest { collection: name.clone() })).await?;

    if format == Format::Json {
        return output::json(&json!({ "name": name, "replicas": 0 }));
    }
    output::line(&format!("collection {name} is released"))
}

/// Prints who serves each segment of a loaded collection.
pub(super) async fn routes(cluster: &Client, name: String, format: Format) -> Result<(), Failure> {
    let mut routes = Routes::new(name.clone());
    cluster.follow_routes(&mut routes).await?;
    if !routes.is_complete() {
        return Err(
            Failure::refused(format!("collection {name} was just loaded")).with_next("try again in a moment")
        );
    }

    if format == Format::Json {
        let segment =
            |it: &v2::Route| json!({ "segment": it.segment, "partition": it.partition, "nodes": it.nodes });
        let channel = |it: &v2::ChannelRoute| {
            let mut json = it.status.as_ref().map_or_else(|| json!({}), catalog::channel);
            json["segments"] = json!(it.segments);
            json
        };

        let segments: Value = routes.segments().map(segment).collect();
        let channels: Value = routes.channels().iter().map(channel).collect();
        return output::json(&json!({ "segments": segments, "channels": channels }));
    }

    let mut table = Table::new(["SEGMENT", "SERVED BY"]);
    for route in routes.segments() {
        let node = |id: &u64| {
            format!("query node {id} {}", routes.address(*id).unwrap_or_default()).trim_end().to_owned()
        };
        let nodes: Vec<String> = route.nodes.iter().map(node).collect();
        table.row([
            route.segment.to_string(),
            if nodes.is_empty() { "nobody yet".to_owned() } else { nodes.join(", ") },
        ]);
    }
    for channel in routes.channels() {
        let owner = channel.status.as_ref().filter(|status| status.writer != 0).map(catalog::owner);
        let writer = owner.map_or_else(|| "nobody yet".to_owned(), |owner| format!("writer {owner}"));
        channel.segments.iter().for_each(|segment| table.row([segment.to_string(), writer.clone()]));
    }
    table.print()
}
