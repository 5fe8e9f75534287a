//! The commands for jobs that are described in files.

use super::{
    Named, checked_id,
    fields::Fields,
    file::{self, JobFile, Kept},
    read, show, watch,
};
use crate::{
    cluster::{self, Client},
    config::values::parse_pair,
    failure::Failure,
    output::{self, Format, harmless, records, time},
};
use clap::{Args, Subcommand};
use pb::{JobAction, JobEffect, RefusalCode};
use quorate_core::{calendar::Calendar, limits::JOB_TASKS};
use quorate_net::ClientError;
use quorate_proto::message;
use quorate_proto::{
    v1 as pb,
    v2::{self, JobDefinition},
};
use serde_json::{Value, json};
use std::{collections::BTreeSet, path::PathBuf, time::Duration};

const POLL: Duration = Duration::from_millis(200);
/// How many upcoming runs of a schedule a plan shows.
const RUNS: usize = 3;
const EXAMPLES: &str = "\
A file is TOML, YAML or JSON. The least one:
    id = \"hello\"
    command = [\"echo\", \"hello\"]

Examples:
  See whether a file is right, and what it would change:
    quorate job check web.toml
    quorate job plan web.toml
  Start the job or change it, and wait for that:
    quorate job apply web.toml --watch
  Stop all tasks of a service, and have three again:
    quorate job scale web 0 --watch
    quorate job scale web 3 --watch
  Go back to the version before:
    quorate job rollback web --watch
  Run a scheduled job now; let it rest for a while:
    quorate job run nightly --watch
    quorate job pause nightly
    quorate job resume nightly
  Run a batch job again, for another day; start the tasks of a service anew:
    quorate job run import --set DAY=2026-01-31 --watch
    quorate job restart web --watch";

#[derive(Debug, Subcommand)]
pub(crate) enum ApplyCommand {
    /// Check files, and whether the executors have what they ask for
    #[command(after_help = EXAMPLES)]
    Check {
        #[command(flatten)]
        files: Files,
        /// Ask no cluster
        #[arg(long)]
        offline: bool,
    },
    /// Show what `apply` would change
    #[command(after_help = EXAMPLES)]
    Plan(Files),
    /// Create the jobs of files, or change them; the tasks of a service are replaced a few at a time
    #[command(after_help = EXAMPLES)]
    Apply {
        #[command(flatten)]
        files: Files,
        /// Wait until a service runs in this version, or a batch job has ended; fails otherwise
        #[arg(long)]
        watch: bool,
        /// Replace running tasks although there are warnings
        #[arg(long)]
        force: bool,
    },
    /// Give a service another number of tasks; the next `apply` sets that of its file again
    #[command(after_help = EXAMPLES)]
    Scale {
        #[command(flatten)]
        job: Watched,
        /// The number of tasks; 0 keeps the service without any
        #[arg(value_name = "TASKS", value_parser = clap::value_parser!(u32).range(..=i64::from(JOB_TASKS)))]
        tasks: u32,
    },
    /// Go back to an earlier version of a service or a schedule
    #[command(after_help = EXAMPLES)]
    Rollback {
        #[command(flatten)]
        job: Watched,
        /// The version; `job show` lists them [default: the last good one before]
        #[arg(long, value_name = "NUMBER")]
        to: Option<u32>,
    },
    /// Stop the tasks of an applied job, and start none; a schedule starts no runs
    #[command(after_help = EXAMPLES)]
    Pause(Named),
    /// Let a paused job or a halted change go on
    #[command(after_help = EXAMPLES)]
    Resume(Watched),
    /// Start a run of a schedule now, or run a batch job that has ended again
    #[command(after_help = EXAMPLES)]
    Run {
        #[command(flatten)]
        job: Watched,
        /// Another value for a variable of the job's environment, in this run; can be repeated
        #[arg(long = "set", value_name = "NAME=VALUE", value_parser = parse_pair)]
        parameters: Vec<(String, String)>,
    },
    /// Replace the tasks of a service a few at a time, which also evens out their spread
    #[command(after_help = EXAMPLES)]
    Restart(Watched),
}

#[derive(Debug, Args)]
pub(crate) struct Files {
    /// TOML, YAML or JSON; - for stdin
    #[arg(value_name = "FILE", required = true)]
    paths: Vec<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Watched {
    /// Id of the job
    id: String,
    /// Wait until a service runs, or a batch job has ended
    #[arg(long)]
    watch: bool,
}

impl ApplyCommand {
    pub(super) async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let (Watched { id, watch }, action, version) = match self {
            Self::Check { files, offline } => {
                return check((!offline).then_some(cluster), &file::read(&files.paths)?, format).await;
            }
            Self::Plan(files) => {
                return plans(cluster, &file::read(&files.paths)?)
                    .await?
                    .iter()
                    .try_for_each(|it| print_plan(it, format));
            }
            Self::Apply { files, watch, force } => {
                return apply(cluster, file::read(&files.paths)?, watch, force, format).await;
            }
            Self::Scale { job, tasks } => return scale(cluster, job, tasks, format).await,
            Self::Rollback { job, to } => (job, JobAction::RollBack, to.unwrap_or(0)),
            Self::Pause(Named { id }) => (Watched { id, watch: false }, JobAction::Pause, 0),
            Self::Resume(job) => (job, JobAction::Resume, 0),
            Self::Run { job, parameters } if parameters.is_empty() => (job, JobAction::Run, 0),
            Self::Run { job, parameters } => return run_with(cluster, job, parameters, format).await,
            Self::Restart(job) => return restart(cluster, job, format).await,
        };

        let seen = if watch { last_event(cluster, &id).await } else { 0 };
        let change = cluster
            .call(pb::ControlJobRequest {
                request_id: None,
                id: checked_id(id)?,
                action: action.into(),
                version,
            })
            .await?;

        match (format, action, change.effect()) {
            (Format::Table, JobAction::Pause, _) => output::line(&format!("job {} is paused", change.id)),
            (Format::Table, JobAction::Resume, JobEffect::Updated) => {
                output::line(&format!("job {} goes on", change.id))
            }
            _ => print_change(&change, format),
        }?;
        if watch { follow(cluster, change, seen, format).await } else { Ok(()) }
    }
}

async fn scale(cluster: &Client, job: Watched, tasks: u32, format: Format) -> Result<(), Failure> {
    let id = checked_id(job.id)?;
    let seen = if job.watch { Some(last_event(cluster, &id).await) } else { None };

    let mut definition = read::own_definition(cluster, &id, "change").await?;
    if definition.r#type() != v2::JobType::Service {
        return Err(Failure::refused(format!(
            "job {id} is not of the type service: only such a job is scaled"
        )));
    }

    definition.tasks = Some(tasks);
    let change = apply_definition(cluster, id, definition).await?;
    print_change(&change, format)?;

    let Some(seen) = seen else { return Ok(()) };
    follow(cluster, change, seen, format).await
}

async fn apply_definition(
    cluster: &Client,
    id: String,
    definition: JobDefinition,
) -> Result<pb::JobChange, ClientError> {
    let request = message!(v2::ApplyJobRequest { id: id, definition: Some(definition) });
    let (change, _) = cluster::call_added::<pb::ApplyJobRequest>(cluster, request.into()).await?;
    Ok(change)
}

async fn run_with(
    cluster: &Client,
    job: Watched,
    parameters: Vec<(String, String)>,
    format: Format,
) -> Result<(), Failure> {
    let parameters = parameters.into_iter().map(|(name, value)| pb::Pair { name, value }).collect();
    let change =
        cluster.call(pb::RunJobRequest { request_id: None, id: checked_id(job.id)?, parameters }).await?;

    print_change(&change, format)?;
    if job.watch { watch::run(cluster, change.id, format).await } else { Ok(()) }
}

async fn restart(cluster: &Client, job: Watched, format: Format) -> Result<(), Failure> {
    let id = checked_id(job.id)?;
    let before = if job.watch {
        Some((last_event(cluster, &id).await, show::whole(cluster, &id).await?))
    } else {
        None
    };

    let action = JobAction::Restart.into();
    let change =
        cluster.call(pb::ControlJobRequest { request_id: None, id: id.clone(), action, version: 0 }).await?;
    match format {
        Format::Table => output::line(&format!("job {id} is restarting")),
        Format::Json => print_change(&change, format),
    }?;

    let Some((seen, before)) = before else { return Ok(()) };
    tokio::select! {
        followed = follow(cluster, change, seen, format) => followed,
        failure = failure_since(cluster, &id, &before) => Err(failure),
    }
}

/// Waits until an attempt that was placed after the status `before` has failed. A restart would wait for it without end.
async fn failure_since(cluster: &Client, id: &str, before: &pb::JobStatus) -> Failure {
    let has_failed = |task: &&pb::Task| {
        let old = before.tasks.binary_search_by_key(&task.number, |it| it.number).map(|at| &before.tasks[at]);
        old.is_ok_and(|old| task.epoch > old.epoch && task.failures_total > old.failures_total)
    };

    loop {
        tokio::time::sleep(POLL).await;
        let status = match show::whole(cluster, id).await {
            Ok(status) => status,
            Err(failure) => return failure,
        };

        if let Some(task) = status.tasks.iter().find(has_failed) {
            let why = format!(
                "task {} of job {id} has failed; the restart goes on when it is healthy",
                task.number
            );
            let next = format!(
                "`quorate job events {id}` says why, `quorate job logs {id} --task {}` what it wrote",
                task.number
            );
            return Failure::refused(why).with_next(next);
        }
    }
}

/// What applying a job would do.
struct Plan {
    change: pb::JobChange,
    /// `None`: there is no such job yet.
    current: Option<Kept>,
    wanted: Kept,
    /// These two have the file and the line that they refer to.
    warnings: Vec<String>,
    notes: Vec<String>,
}

/// Asks the cluster what applying each job would do.
async fn plans(cluster: &Client, jobs: &[JobFile]) -> Result<Vec<Plan>, Failure> {
    let mut all = Vec::new();
    for job in jobs {
        // A dependency among these files need not exist yet, because it is applied first.
        let is_coming =
            |id: &&String| jobs.iter().any(|other| other.id == **id && other.definition.schedule.is_none());
        let request = message!(v2::PlanJobRequest {
            id: job.id.clone(),
            definition: Some(job.definition.clone()),
            with: job.definition.after.iter().filter(is_coming).cloned().collect(),
        });

        let asked = cluster::call_added::<pb::PlanJobRequest>(cluster, request.into()).await;
        let (plan, tail) = asked.map_err(|error| located_failure(job, error))?;
        let (Some(change), Some(wanted)) = (plan.change, plan.wanted) else {
            return Err(Failure::refused(format!(
                "the plan of job {} lacks its change or its specification",
                job.id
            )));
        };

        all.push(Plan {
            change,
            current: plan.current.map(|current| (*current, tail.of_job(&job.id).cloned())),
            wanted: (*wanted, tail.wanted),
            warnings: plan.warnings.iter().map(|text| job.located(text)).collect(),
            notes: plan.notes.iter().map(|text| job.located(text)).collect(),
        });
    }
    Ok(all)
}

/// The failure of a plan, with the line of the file if that is what the cluster refuses.
fn located_failure(job: &JobFile, error: ClientError) -> Failure {
    match &error {
        ClientError::Refused { code: RefusalCode::NotFound | RefusalCode::Precondition, message } => {
            Failure::refused(job.located(message))
        }
        // The job has passed the check of this program, so it is invalid only for a cluster at a lower feature level.
        ClientError::Refused { code: RefusalCode::Invalid, message }
            if let Some((key, value)) = added_key(&job.kept) =>
        {
            Failure::refused(job.located(&format!("{key} is {value}: {message}")))
        }
        _ => error.into(),
    }
}

/// The first key of a job, with its value, that no request of `quorate.v1` can say.
fn added_key(job: &Kept) -> Option<(String, String)> {
    let (specification, _) = job;
    let released = pb::JobSpecification { tasks: specification.tasks.max(1), ..specification.clone() };

    Fields::of(job).first_beyond(&Fields::of(&(released, None)))
}

fn warn(plan: &Plan) {
    plan.warnings.iter().for_each(|text| output::note(&format!("warning: {text}")));
    plan.notes.iter().for_each(|text| output::note(&format!("note: {text}")));
}

async fn check(cluster: Option<&Client>, jobs: &[JobFile], format: Format) -> Result<(), Failure> {
    if let Some(cluster) = cluster {
        let plans = plans(cluster, jobs)
            .await
            .map_err(|it| it.with_next("the files themselves are right; --offline checks only that"))?;
        plans.iter().flat_map(|plan| &plan.notes).for_each(|text| output::note(&format!("note: {text}")));

        let warnings: Vec<_> = plans.into_iter().flat_map(|plan| plan.warnings).collect();
        if !warnings.is_empty() {
            return Err(Failure::refused(warnings.join("\nerror: ")));
        }
    }

    jobs.iter().try_for_each(|job| match format {
        Format::Table => output::line(&format!("{}: job {} is right", job.path.display(), job.id)),
        Format::Json => output::json(&json!({ "id": job.id, "fields": Fields::of(&job.kept).0 })),
    })
}

const fn word(effect: JobEffect) -> &'static str {
    match effect {
        JobEffect::Unspecified => "unchanged",
        JobEffect::Created => "created",
        JobEffect::Updated => "updated",
        JobEffect::Rolling => "rolling",
    }
}

fn print_change(
    change @ pb::JobChange { id, version, .. }: &pb::JobChange,
    format: Format,
) -> Result<(), Failure> {
    match (format, change.effect()) {
        (Format::Json, effect) => {
            output::json(&json!({ "id": id, "effect": word(effect), "version": version }))
        }
        (Format::Table, JobEffect::Rolling) => {
            output::line(&format!("job {id} is rolling to version {version}"))
        }
        (Format::Table, effect) => output::line(&format!("job {id} is {}", word(effect))),
    }
}

fn print_plan(plan: &Plan, format: Format) -> Result<(), Failure> {
    let Plan { change, wanted: (wanted, _), .. } = plan;
    let Fields(old) = plan.current.as_ref().map(Fields::of).unwrap_or_default();
    let Fields(new) = Fields::of(&plan.wanted);
    let keys: BTreeSet<_> =
        old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key)).collect();

    let calendar = wanted.options().schedule.as_ref().and_then(|it| Calendar::of(it).ok());
    let runs = calendar.iter().flat_map(|it| {
        std::iter::successors(Some(it.next(time::now())), |at| Some(it.next(*at))).map(|at| it.shown(at))
    });
    let runs: Vec<_> = runs.take(RUNS).collect();

    if format == Format::Json {
        let changes: Value = keys
            .iter()
            .map(|key| json!({ "key": key, "old": old.get(*key), "new": new.get(*key) }))
            .collect();
        return output::json(&json!({
            "id": change.id, "effect": word(change.effect()), "version": change.version,
            "changes": changes, "runs": runs, "warnings": plan.warnings, "notes": plan.notes,
        }));
    }

    let parallel = wanted.options().update.unwrap_or_default().parallel;
    output::line(&match change.effect() {
        JobEffect::Rolling => format!(
            "job {} would roll to version {}, replacing its tasks {parallel} at a time",
            change.id, change.version
        ),
        JobEffect::Updated => format!("job {} would be updated, and no task replaced", change.id),
        effect => format!("job {} would be {}", change.id, word(effect)),
    })?;

    for key in keys {
        for (sign, fields) in [('-', &old), ('+', &new)] {
            fields
                .get(key)
                .map_or(Ok(()), |value| output::line(&harmless(&format!("{sign} {key} = {value}"))))?;
        }
    }

    runs.iter().try_for_each(|run| output::line(&format!("it runs on {run}")))?;
    warn(plan);
    Ok(())
}

/// Applies the jobs. All are planned first, so that a mistake in the last file changes nothing.
async fn apply(
    cluster: &Client,
    jobs: Vec<JobFile>,
    watch: bool,
    force: bool,
    format: Format,
) -> Result<(), Failure> {
    for plan in plans(cluster, &jobs).await? {
        warn(&plan);
        if plan.change.effect() == JobEffect::Rolling && !plan.warnings.is_empty() && !force {
            let why = format!(
                "nothing is applied: tasks of job {} would be stopped for others that may not start",
                plan.change.id
            );
            return Err(Failure::refused(why).with_next("correct the file, or give --force"));
        }
    }

    let mut watched = Vec::new();
    for JobFile { id, definition, .. } in jobs {
        let seen = if watch { Some(last_event(cluster, &id).await) } else { None };
        let change = apply_definition(cluster, id, definition).await?;
        print_change(&change, format)?;
        watched.extend(seen.map(|seen| (change, seen)));
    }

    for (change, seen) in watched {
        follow(cluster, change, seen, format).await?;
    }
    Ok(())
}

/// The log index of a job's newest event; 0 if the job cannot be read.
async fn last_event(cluster: &Client, id: &str) -> u64 {
    show::describe(cluster, id)
        .await
        .ok()
        .and_then(|it| it.events.last().map(|event| event.index))
        .unwrap_or(0)
}

/// Waits until a service runs in the version of a change, or a batch job has ended. Prints the events after the index `seen`.
async fn follow(
    cluster: &Client,
    pb::JobChange { id, version, .. }: pb::JobChange,
    mut seen: u64,
    format: Format,
) -> Result<(), Failure> {
    let mut shown = Vec::new();
    loop {
        let status =
            cluster.call(pb::GetJobRequest { id: id.clone(), tasks: true, ..Default::default() }).await?;
        let job = status.job.clone().unwrap_or_default();
        if job.specification().r#type() == pb::JobType::Batch {
            return if job.options().schedule.is_some() {
                Ok(())
            } else {
                watch::run(cluster, id, format).await
            };
        }

        if format == Format::Table {
            let events = show::describe(cluster, &id).await?.events;
            let reasons: Vec<_> =
                status.waiting.iter().map(|it| format!("a task waits: {}", it.reason)).collect();
            let news = events
                .iter()
                .filter(|it| it.index > seen)
                .map(|it| &it.text)
                .chain(reasons.iter().filter(|it| !shown.contains(*it)));
            news.into_iter().try_for_each(|text| output::line(&format!("  {}", harmless(text))))?;
            seen = events.last().map_or(seen, |it| it.index);
            shown = reasons;
        }

        let counts = status.counts.unwrap_or_default();
        let trial = job.progress().trial();
        let is_online = !records::is_scaled_to_zero(&job) && counts.online == status.size();
        let is_emptied = records::is_scaled_to_zero(&job) && counts.total() == 0;
        let why = match (records::phase(&job), job.progress().version) {
            // A service that has never had a task stays `created`.
            ("created" | "running", now) if now == version && is_emptied => {
                return super::report(&status, format);
            }
            ("created" | "running", _) if let Some(failed) = trial.filter(|it| !it.failure.is_empty()) => {
                harmless(&failed.failure)
            }
            ("running", now) if now == version && trial.is_none() && is_online => {
                return super::report(&status, format);
            }
            ("created" | "running", now) if now != version && counts.assigned == 0 => {
                format!("it is at version {now}")
            }
            ("created" | "running" | "rolling" | "waiting", _) => {
                tokio::time::sleep(POLL).await;
                continue;
            }
            (phase, _) => format!("it is {phase}"),
        };

        let next = format!(
            "`quorate job events {id}` says why, `quorate job logs {id} --all --attempts` what its tasks wrote"
        );
        return Err(
            Failure::refused(format!("job {id} has not reached version {version}: {why}")).with_next(next)
        );
    }
}
