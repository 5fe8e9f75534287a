//! `quorate collection load`, `wait`, `release`, `routes` and `statistics`: a collection on its query nodes.

use super::job::selector;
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
    /// Use only the query nodes whose labels match this selector, such as `pool = gpu`. May be repeated
    #[arg(long, value_name = "SELECTOR", conflicts_with = "tenant")]
    required: Vec<String>,
    /// Spread each segment's replicas across the values of this label, such as `zone`. Replicas are always spread across hosts
    #[arg(long, value_name = "LABEL", default_value_t, hide_default_value = true)]
    spread: String,
    /// Ask other query nodes too if a node finishes no load for this long [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    load_timeout: Option<Duration>,
    /// Wait up to this long for query nodes to load all replicas of all stored segments, and fail on timeout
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
        let Self { name, replicas, tenant, required, spread, load_timeout, wait } = self;
        let required = required.iter().map(|text| selector::parse(text)).collect::<Result<Vec<_>, _>>();
        let required = required.map_err(|why| Failure::usage(format!("--required: {why}")))?.concat();
        cluster
            .call_v2(message!(v2::LoadRequest {
                collection: name.clone(),
                replicas: replicas,
                tenant: tenant,
                required: required,
                spread: spread.clone(),
                // 0 would choose the default.
                load_timeout_ms: load_timeout.map_or(0, |it| (it.as_millis() as u64).max(1)),
            }))
            .await?;

        if !spread.is_empty() {
            warn_of_unknown_label(cluster, &spread).await;
        }
        report_progress(cluster, &name, wait, format).await
    }
}

/// This is no error, because nodes with the label may join later. The caller may also lack the permission to list nodes.
async fn warn_of_unknown_label(cluster: &Client, label: &str) {
    let Ok(list) = cluster.call_v2(v2::ListQueryNodesRequest::default()).await else { return };
    if !list.nodes.is_empty() && list.nodes.iter().flat_map(|node| &node.labels).all(|it| it.name != label) {
        output::note(&format!(
            "warning: no query node has the label {label:?}, so replicas are spread only across hosts"
        ));
    }
}

/// Prints how much of a collection is loaded. With `wait`, it first waits until all replicas are loaded.
pub(super) async fn report_progress(
    cluster: &Client,
    name: &str,
    wait: Option<Duration>,
    format: Format,
) -> Result<(), Failure> {
    let began = Instant::now();
    let describe = message!(v2::DescribePartitionRequest { collection: name.to_owned() });
    let (description, progress) = loop {
        let description = cluster.call_v2(describe.clone()).await?;
        if description.replicas == 0 {
            return Err(Failure::refused(format!("collection {name} is not loaded"))
                .with_next(format!("run `quorate collection load {name}`")));
        }

        let (is_loading, progress) = progress(&description);
        match wait {
            Some(wait) if is_loading && began.elapsed() >= wait => {
                let failure =
                    Failure::refused(format!("collection {name} is still being loaded: {progress}"));
                return Err(failure.with_next(
                    "run `quorate query-node list` to check that there are enough query nodes, that they have free memory, and that their loads succeed",
                ));
            }
            Some(_) if is_loading => sleep(CATALOG_POLL).await,
            Some(_) | None => break (description, progress),
        }
    };

    if format == Format::Json {
        return output::json(&catalog::description(&description));
    }
    output::line(&format!("collection {name} is loaded: {progress}"))
}

/// Whether replicas remain to be loaded, and the progress in words.
fn progress(description: &v2::Description) -> (bool, String) {
    let v2::Statistics { served, flushed, under_replicated, lacking, moving, .. } =
        description.statistics.unwrap_or_default();
    let detail = match (under_replicated, lacking) {
        (0, 0) if moving == 0 => String::new(),
        (0, 0) => format!("; {moving} are moving to other query nodes"),
        (0, _) => format!("; {lacking} have no eligible query node to move to"),
        _ => format!("; {under_replicated} have fewer than {} loaded replicas", description.replicas),
    };

    let is_loading = served < flushed || under_replicated + lacking + moving > 0 || description.is_changing;
    (is_loading, format!("query nodes serve {served} of its {flushed} flushed segments{detail}"))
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
