//! `quorate volume`: the directories that tasks keep across attempts and versions.

use super::{Shared, pages::PAGE};
use crate::{
    cluster::Client,
    failure::Failure,
    output::{self, Format, Table},
};
use clap::{Args, Subcommand};
use quorate_core::{command::is_volume_name, types::JobId};
use quorate_proto::{
    message,
    v2::{self, VolumeState},
};
use serde_json::{Value, json};
use std::time::Duration;

/// How often a deletion is checked.
const POLL: Duration = Duration::from_millis(200);
const EXAMPLES: &str = "\
Examples:
  List all volumes, and the volumes of one job:
    quorate volume list
    quorate volume list --job db
  Delete the volume `data` of task 0 of the job db, with all its files:
    quorate volume delete db/0/data
  Let that task start with an empty volume, because the machine that has its data is gone for good:
    quorate volume delete db/0/data --forget";

/// The subcommands of `quorate volume`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum VolumeCommand {
    /// List volumes, with the executors that have them
    #[command(after_help = EXAMPLES)]
    List {
        /// List only the volumes of this job
        #[arg(long, value_name = "JOB")]
        job: Option<String>,
        #[command(flatten)]
        place: Place,
    },
    /// Delete volumes with all their files
    ///
    /// A volume that a task is using cannot be deleted, so pause or cancel its job first. The command waits until the files are
    /// gone. If the volume's executor is not registered, the command returns at once, and the executor deletes the files when it returns.
    #[command(after_help = EXAMPLES)]
    Delete {
        /// Volumes to delete, as JOB/TASK/NAME
        #[arg(value_name = "VOLUME", required = true, value_parser = parse_name)]
        volumes: Vec<v2::VolumeName>,
        #[command(flatten)]
        place: Place,
        /// Remove only the cluster's record, because the volume's machine is gone for good
        #[arg(long)]
        forget: bool,
    },
}

/// Selects volumes by their machine.
#[derive(Debug, Args)]
pub(super) struct Place {
    /// Select only the volumes on the executor with this name or ID
    #[arg(long, value_name = "EXECUTOR")]
    executor: Option<String>,
    /// Select only the volumes in the data directory with this ID, as `quorate volume list` shows it
    #[arg(long, value_name = "ID", value_parser = parse_directory)]
    directory: Option<u64>,
}

/// A volume as the cluster lists it.
#[derive(Clone)]
pub(super) struct Listed {
    record: v2::Volume,
    /// 0 if its executor is not registered.
    executor: u64,
    in_use: bool,
}

fn parse_name(text: &str) -> Result<v2::VolumeName, String> {
    if let [job, task, name] = text.split('/').collect::<Vec<_>>()[..]
        && let (Some(_), Ok(task), true) = (JobId::parse(job), task.parse(), is_volume_name(name))
    {
        return Ok(message!(v2::VolumeName { job: job.to_owned(), task: task, name: name.to_owned() }));
    }
    Err("it must be JOB/TASK/NAME, such as db/0/data; `quorate volume list` shows the volumes".to_owned())
}

fn parse_directory(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16)
        .map_err(|_| "it must be a hexadecimal ID from `quorate volume list`".to_owned())
}

fn shown(name: &v2::VolumeName) -> String {
    format!("{}/{}/{}", name.job, name.task, name.name)
}

impl VolumeCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;

        match self {
            Self::List { job, place } => {
                let mut volumes = list(&cluster, &job.unwrap_or_default(), 0).await?;
                volumes.retain(|volume| place.has(volume));
                print(&volumes, shared.output)
            }
            Self::Delete { volumes, place, forget } => {
                // A mistake in one name deletes none of the volumes.
                let mut found = Vec::new();
                for name in &volumes {
                    found.push(find(&cluster, name, &place).await?);
                }
                delete_all(&cluster, &found, forget, shared.output).await
            }
        }
    }
}

impl Place {
    fn has(&self, volume: &Listed) -> bool {
        let is_its_executor = |wanted: &String| match wanted.parse::<u64>() {
            Ok(id) => id != 0 && id == volume.executor,
            Err(_) => wanted.strip_prefix("name:").unwrap_or(wanted) == volume.record.executor_name,
        };
        self.executor.as_ref().is_none_or(is_its_executor)
            && self.directory.is_none_or(|id| id == volume.record.directory)
    }
}

impl Listed {
    pub(super) fn name(&self) -> String {
        self.record.id.as_ref().map(shown).unwrap_or_default()
    }

    fn state(&self) -> &'static str {
        match self.record.state() {
            VolumeState::Deleting => "deleting",
            VolumeState::Abandoned => "abandoned",
            _ if self.in_use => "in use",
            _ => "idle",
        }
    }

    fn to_json(&self) -> Value {
        let id = self.record.id.clone().unwrap_or_default();
        json!({
            "volume": self.name(),
            "job": id.job,
            "task": id.task,
            "name": id.name,
            "state": self.state(),
            "executor": (self.executor != 0).then_some(self.executor),
            "executor_name": self.record.executor_name,
            "directory": format!("{:012x}", self.record.directory),
            "created_ms": self.record.created_wall_ms,
            "failure": self.record.failure,
        })
    }
}

/// The volumes of a job on an executor. An empty id, or 0, stands for all.
pub(super) async fn list(cluster: &Client, job: &str, executor: u64) -> Result<Vec<Listed>, Failure> {
    let mut request =
        message!(v2::ListVolumesRequest { job: job.to_owned(), executor: executor, limit: PAGE });
    let mut all = Vec::new();

    loop {
        let page = cluster.call_v2(request.clone()).await?;
        all.extend(page.volumes.into_iter().map(|it| Listed {
            record: it.volume.unwrap_or_default(),
            executor: it.executor,
            in_use: it.in_use,
        }));
        if page.next.is_empty() {
            return Ok(all);
        }
        request.after = page.next;
    }
}

fn print(volumes: &[Listed], format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        return output::json(&json!({ "volumes": volumes.iter().map(Listed::to_json).collect::<Value>() }));
    }

    let mut table = Table::new(["VOLUME", "STATE", "EXECUTOR", "DIRECTORY", "NOTE"]);
    for volume @ Listed { record, .. } in volumes {
        let note = match volume.executor {
            0 => "its executor is not registered",
            _ => &record.failure,
        };
        let directory = format!("{:012x}", record.directory);
        table.row(
            [&volume.name(), volume.state(), &record.executor_name, &directory, note].map(str::to_owned),
        );
    }
    table.print()
}

/// The one volume that a user means.
async fn find(cluster: &Client, name: &v2::VolumeName, place: &Place) -> Result<Listed, Failure> {
    let mut volumes = list(cluster, &name.job, 0).await?;
    volumes.retain(|volume| volume.record.id.as_ref() == Some(name) && place.has(volume));

    match &volumes[..] {
        [only] => Ok(only.clone()),
        [] => Err(Failure::refused(format!("volume {} was not found", shown(name)))
            .with_next("`quorate volume list` shows the volumes")),
        several => {
            let place =
                |it: &Listed| format!("{} ({})", output::harmless(&it.record.executor_name), it.state());
            let places = Vec::from_iter(several.iter().map(place)).join(", ");
            Err(Failure::refused(format!("volume {} exists on several executors: {places}", shown(name)))
                .with_next("choose one with --executor or --directory"))
        }
    }
}

async fn delete_all(
    cluster: &Client,
    volumes: &[Listed],
    forget: bool,
    format: Format,
) -> Result<(), Failure> {
    let mut outcomes = Vec::new();

    for volume in volumes {
        let v2::Volume { id, directory, executor_name, .. } = volume.record.clone();
        cluster
            .call_v2(message!(v2::DeleteVolumeRequest { id: id, directory: directory, forget: forget }))
            .await?;

        let (outcome, text) = if forget {
            ("forgotten", format!("is forgotten; its files stay on {executor_name}"))
        } else if await_deletion(cluster, volume).await? {
            ("deleted", "is deleted".to_owned())
        } else {
            ("pending", format!("will be deleted when executor {executor_name} registers again"))
        };

        if format == Format::Table {
            output::line(&output::harmless(&format!("volume {} {text}", volume.name())))?;
        }
        outcomes.push(json!({ "volume": volume.name(), "outcome": outcome }));
    }
    if format == Format::Json { output::json(&json!({ "volumes": outcomes })) } else { Ok(()) }
}

/// Waits until a volume is gone. Returns false if its executor is not registered.
async fn await_deletion(cluster: &Client, volume: &Listed) -> Result<bool, Failure> {
    let v2::Volume { id, directory, .. } = &volume.record;
    let job = id.as_ref().map_or("", |id| &id.job);

    loop {
        // The task may have a new volume of the same name already.
        let is_same = |it: &Listed| {
            (&it.record.id, it.record.directory, it.record.state()) == (id, *directory, VolumeState::Deleting)
        };
        match list(cluster, job, 0).await?.into_iter().find(is_same) {
            None => return Ok(true),
            Some(Listed { executor: 0, .. }) => return Ok(false),
            Some(Listed { record, .. }) if !record.failure.is_empty() => {
                let why = output::harmless(&record.failure);
                return Err(Failure::refused(format!(
                    "volume {} is not completely deleted: {why}",
                    volume.name()
                ))
                .with_next("fix that on the executor's machine, and run this command again"));
            }
            Some(_) => tokio::time::sleep(POLL).await,
        }
    }
}
