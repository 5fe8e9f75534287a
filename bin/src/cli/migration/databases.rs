//! The commands that connect to the servers of a task themselves: `task check`, `task verify`, and `--remove-meta`.
//!
//! Only workers get passwords from the cluster, so these commands take them from the files.

use super::{Shared, files, say, sources};
use crate::{
    failure::{Failure, Kind},
    output::{self, Format, harmless},
};
use clap::Args;
use quorate_migration::{error::Error, options::Options, task::Task};
use quorate_proto::v1 as pb;
use quorate_worker::operator::{self, Finding, GTID_NEEDS_DATABASE, Server, TableReport, Target, Verdict};
use serde_json::{Value, json};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

/// Each source of a task, with its target.
pub(super) type Servers = Vec<(Server, Arc<Target>)>;

#[derive(Debug, Args)]
pub(crate) struct TaskFiles {
    /// The task file, in YAML, TOML or JSON
    file: PathBuf,
    /// The configuration files of the task's sources, from which the sources' addresses and passwords are read
    #[arg(value_name = "SOURCE_FILE")]
    sources: Vec<PathBuf>,
}

pub(super) fn failure(error: Error) -> Failure {
    Failure::refused(harmless(error.text()))
}

/// The target of a task for each of its sources; none unless it is a database.
fn targets(task: &pb::PutTask) -> Result<Vec<(&str, Arc<Target>)>, Failure> {
    let Some(settings) = Task::of_config(&task.config).map_err(Failure::usage)? else {
        return Ok(Vec::new());
    };

    let options = Options::of_config(&task.config).map_err(Failure::usage)?;
    let target = |source: &str| {
        Target::new(&task.name, source, settings.clone(), &options, &task.password).map_err(failure)
    };
    task.sources.iter().map(|source| Ok((source.name.as_str(), target(&source.name)?))).collect()
}

/// Fails if a task cannot run on one of its sources in the cluster. Those in `except` are not looked up.
pub(super) async fn check_sources(
    shared: &Shared,
    task: &pb::PutTask,
    except: &[&String],
) -> Result<(), Failure> {
    let is_into_database = !targets(task)?.is_empty();
    let names = task.sources.iter().map(|source| &source.name);

    for name in names.filter(|name| !except.contains(name)) {
        let status = sources(&shared.cluster()?, name, "").await?.pop().unwrap_or_default();
        match status.source.as_ref().and_then(pb::Source::server) {
            None if is_into_database => {
                return Err(Failure::refused(format!(
                    "source {name} is a file, and the target is a database"
                )));
            }
            // A worker of the user's own may run the task.
            Some(server) if server.enable_gtid && !task.target.is_empty() => {
                output::stderr::note(&format!("warning: source {name}: {GTID_NEEDS_DATABASE}"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Deletes the checkpoints of a task that does not exist on these sources.
pub(super) async fn remove_meta(shared: &Shared, task: &pb::PutTask) -> Result<(), Failure> {
    let targets = targets(task)?;
    if targets.is_empty() {
        return Err(Failure::usage("--remove-meta applies only to tasks with a database target"));
    }

    for (source, _) in &targets {
        let statuses = sources(&shared.cluster()?, source, "").await?;
        if statuses.iter().flat_map(|status| &status.subtasks).any(|subtask| subtask.task == task.name) {
            return Err(Failure::refused(format!("task {} exists on {source}: stop it first", task.name)));
        }
    }
    for (_, target) in targets {
        target.remove_meta().await.map_err(failure)?;
    }
    Ok(())
}

impl TaskFiles {
    /// The servers in the files of sources, by their names.
    fn servers(&self) -> Result<BTreeMap<String, Server>, Failure> {
        let mut servers = BTreeMap::new();

        for path in &self.sources {
            for source in files::sources(path)? {
                let pb::SourceConfig { name, upstream } = source.config.unwrap_or_default();
                let server = upstream.and_then(|it| Server::of(&it, &source.password));
                servers.insert(
                    name,
                    server.ok_or_else(|| {
                        Failure::usage(format!("{} does not define a database source", path.display()))
                    })?,
                );
            }
        }
        Ok(servers)
    }

    pub(super) async fn check(&self, shared: &Shared) -> Result<(), Failure> {
        let servers = self.servers()?;
        let mut notes = Vec::new();
        let mut failures = 0;

        for task in files::tasks(&self.file)? {
            check_sources(shared, &task, &Vec::from_iter(servers.keys())).await?;
            notes.push(format!("task {}: its file is right", task.name));

            for ((source, target), pb::TaskSource { from, .. }) in
                targets(&task)?.into_iter().zip(&task.sources)
            {
                let mut findings = operator::check(servers.get(source), &target, task.mode(), from).await;
                if !servers.contains_key(source) {
                    findings
                        .push(Finding::Warning("its tables are not checked: name its file too".to_owned()));
                }

                failures += findings.iter().filter(|it| it.is_failure()).count();
                notes.extend(findings.is_empty().then(|| format!("source {source}: nothing is in the way")));
                for finding in findings {
                    let kind = if finding.is_failure() { "fails" } else { "warning" };
                    notes.push(format!("source {source}: {kind}: {}", finding.text()));
                }
            }
        }

        say(shared, None, &notes)?;
        if failures == 0 {
            Ok(())
        } else {
            Err(Failure::refused(format!("{failures} of the checks have failed")))
        }
    }

    /// The tasks in the file, each with the servers of its subtasks.
    pub(super) fn with_servers(&self) -> Result<Vec<(pb::PutTask, Servers)>, Failure> {
        let servers = self.servers()?;
        let mut tasks = Vec::new();

        for task in files::tasks(&self.file)? {
            let with_server = |(source, target): (&str, _)| {
                let missing = || {
                    Failure::usage(format!(
                        "pass the file of source {source} too, because it supplies the password"
                    ))
                };
                Ok::<_, Failure>((servers.get(source).ok_or_else(missing)?.clone(), target))
            };
            let subtasks = targets(&task)?.into_iter().map(with_server).collect::<Result<Vec<_>, _>>()?;
            if subtasks.is_empty() {
                return Err(Failure::usage(format!("the target of task {} is not a database", task.name)));
            }
            tasks.push((task, subtasks));
        }
        Ok(tasks)
    }

    pub(super) async fn verify(&self, shared: &Shared) -> Result<(), Failure> {
        let mut reports = Vec::new();
        for (_, subtasks) in self.with_servers()? {
            reports.extend(compare(&subtasks).await?);
        }

        show(shared, &reports)?;
        require_equal(&reports)
    }
}

pub(super) async fn compare(subtasks: &Servers) -> Result<Vec<TableReport>, Failure> {
    let reports = operator::verify(subtasks)
        .await
        .map_err(|error| Failure { kind: Kind::Undecided, ..failure(error) })?;
    if reports.is_empty() {
        return Err(Failure::refused("the task selects no table that its database users can see"));
    }
    Ok(reports)
}

pub(super) fn require_equal(reports: &[TableReport]) -> Result<(), Failure> {
    let count = |verdict| reports.iter().filter(|report| report.verdict() == verdict).count();
    let all = reports.len();

    match (count(Verdict::Different), count(Verdict::Undecided)) {
        (0, 0) => Ok(()),
        (0, undecided) => Err(Failure {
            kind: Kind::Undecided,
            message: format!("{undecided} of {all} tables are undecided"),
            rejection: None,
            next: reports
                .iter()
                .any(|it| it.was_behind)
                .then(|| "the task is behind its source: see `quorate task status`".to_owned()),
        }),
        (differing, _) => Err(Failure::refused(format!("{differing} of {all} tables differ"))),
    }
}

pub(super) fn to_json(reports: &[TableReport]) -> Value {
    let with_verdict = |report: &TableReport| {
        let mut value = json!(report);
        value["verdict"] = json!(report.verdict());
        value
    };
    reports.iter().map(with_verdict).collect()
}

pub(super) fn show(shared: &Shared, reports: &[TableReport]) -> Result<(), Failure> {
    if shared.output == Format::Json {
        return output::json(&json!({ "tables": to_json(reports) }));
    }
    reports.iter().try_for_each(print)
}

fn print(report: &TableReport) -> Result<(), Failure> {
    let TableReport { table, rows, differing, filtered, differences, doubt, .. } = report;
    let verdict = match (report.verdict(), doubt) {
        (_, Some(why)) => format!("undecided: {why}"),
        (Verdict::Equal, _) => format!("{rows} rows are equal"),
        (Verdict::Different, _) if *differing == 0 => "differs".to_owned(),
        (Verdict::Different, _) => format!("{} of {rows} rows differ", differing - filtered),
        _ => format!("undecided: {filtered} rows differ, as a filter lets them"),
    };

    output::line(&harmless(&format!("{table}: {verdict}")))?;
    differences.iter().try_for_each(|difference| output::line(&harmless(&format!("  {difference}"))))
}
