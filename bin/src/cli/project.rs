//! `quorate project`: quotas, priorities and preemption.

use super::Shared;
use crate::{
    cluster::Client,
    config::{
        host::{format_amounts, parse_amounts},
        values::parse_bool,
    },
    failure::Failure,
    output::{self, Format, Table},
};
use clap::Subcommand;
use pb::change_registry_request::Change;
use quorate_net::ClientError;
use quorate_proto::v1 as pb;
use serde_json::{Value, json};

const EXAMPLES: &str = "\
Examples:
  Limit the jobs with `project = \"reports\"` to 8 CPUs and 16 GiB in total, and give them a low priority:
    quorate project set reports --quota cpu=8,memory=16GiB --priority -10
    quorate project list
  Let waiting tasks with a higher priority preempt the project's running tasks:
    quorate project set reports --preemptible";

/// The subcommands of `quorate project`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum ProjectCommand {
    /// Create or update a project. Lowering a quota does not stop running tasks
    #[command(after_help = EXAMPLES)]
    Set {
        /// Name of the project
        name: String,
        /// Limits on the slots (units of executor capacity), cpu, memory and custom resources that the project's tasks may use in total, such as cpu=8,memory=16GiB. Pass "" to
        /// remove the quota
        #[arg(long, value_name = "LIST")]
        quota: Option<String>,
        /// Priority from -100 to 100. Tasks of projects with a higher priority are placed first
        #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
        priority: Option<i32>,
        /// Let waiting tasks with a higher priority preempt this project's tasks. Pass --preemptible=false to disable preemption
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = parse_bool)]
        preemptible: Option<bool>,
    },
    /// List the projects and their resource usage
    #[command(after_help = EXAMPLES)]
    List,
    /// Delete a project. All of its jobs must have ended
    #[command(after_help = EXAMPLES)]
    Delete {
        /// Name of the project
        name: String,
    },
}

impl ProjectCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        match self {
            Self::Set { name, quota, priority, preemptible } => {
                let quota = quota
                    .as_deref()
                    .map(parse_amounts)
                    .transpose()
                    .map_err(|why| Failure::usage(format!("--quota: {why}")))?;

                let known = cluster.call(pb::GetRegistryRequest {}).await?.projects;
                let old = known
                    .into_iter()
                    .filter_map(|it| it.project)
                    .find(|it| it.name == name)
                    .unwrap_or_default();

                let new = pb::Project {
                    name,
                    priority: priority.unwrap_or(old.priority),
                    quota: quota.unwrap_or(old.quota),
                };
                let Some(preemptible) = preemptible else {
                    return change(shared, Change::SetProject(new)).await;
                };

                let policy = pb::ProjectPolicy { project: new.name.clone(), preemptible };
                cluster
                    .call(pb::ChangeRegistryRequest {
                        request_id: None,
                        change: Some(Change::SetProject(new)),
                    })
                    .await?;
                let changed = change(shared, Change::SetPolicy(policy)).await;
                changed.map_err(|it| {
                    it.with_next(
                        "the project was updated, except for --preemptible, which needs feature level 9",
                    )
                })
            }
            Self::Delete { name } => change(shared, Change::DeleteProject(name)).await,
            Self::List => list(&cluster, shared.output).await,
        }
    }
}

/// Changes a project or a job type, and prints what was done.
pub(super) async fn change(shared: &Shared, change: Change) -> Result<(), Failure> {
    shared
        .cluster()?
        .call(pb::ChangeRegistryRequest { request_id: None, change: Some(change.clone()) })
        .await?;

    let (kind, name, done) = match change {
        Change::SetProject(it) => ("project", it.name, "set"),
        Change::SetPolicy(it) => ("project", it.project, "set"),
        Change::DeleteProject(name) => ("project", name, "deleted"),
        Change::SetType(it) => ("job type", it.name, "registered"),
        Change::DeleteType(name) => ("job type", name, "deleted"),
    };
    match shared.output {
        Format::Table => output::line(&format!("{kind} {name} is {done}")),
        Format::Json => output::json(&json!({ "name": name, done: true })),
    }
}

async fn list(cluster: &Client, format: Format) -> Result<(), Failure> {
    let all = cluster.call(pb::GetRegistryRequest {}).await?.projects;
    let all = all.into_iter().map(|it| (it.project.unwrap_or_default(), it.used));

    let policies = match cluster.call(pb::ListPoliciesRequest {}).await {
        // The request has no fields, so it is invalid only to masters that know no policies.
        Err(ClientError::Refused { code: pb::RefusalCode::Invalid, .. }) => Vec::new(),
        reply => reply?.policies,
    };
    let is_preemptible = |name: &str| policies.iter().any(|it| it.project == name && it.preemptible);

    if format == Format::Json {
        let object =
            |amounts: Vec<pb::Amount>| amounts.into_iter().map(|it| (it.name, it.amount)).collect::<Value>();
        let each = all.map(|(it, used)| {
            json!({
                "name": it.name,
                "priority": it.priority,
                "quota": object(it.quota),
                "used": object(used),
                "preemptible": is_preemptible(&it.name),
            })
        });
        return output::json(&json!({ "projects": each.collect::<Value>() }));
    }

    let mut table = Table::new(["NAME", "PRIORITY", "QUOTA", "USED", "PREEMPTIBLE"]);
    for (it, used) in all {
        let preemptible = if is_preemptible(&it.name) { "yes" } else { "no" }.to_owned();
        table.row([
            it.name,
            it.priority.to_string(),
            format_amounts(&it.quota),
            format_amounts(&used),
            preemptible,
        ]);
    }
    table.print()
}
