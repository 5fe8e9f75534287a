//! The commands for jobs that are described in files.

use super::{
    Named, checked_id, examples,
    fields::Fields,
    file::{self, JobFile, Kept},
    folders, mistakes, read, show, watch,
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

#[derive(Debug, Subcommand)]
pub(crate) enum ApplyCommand {
    /// Validate job files, and check that the executors can run the jobs
    #[command(after_help = examples::CHECK)]
    Check {
        #[command(flatten)]
        files: Files,
        /// Validate only the files, without contacting a cluster
        #[arg(long)]
        offline: bool,
    },
    /// Preview the changes that applying job files would make
    #[command(after_help = examples::PLAN)]
    Plan(Files),
    /// Create or update jobs from job files
    #[command(after_help = examples::APPLY)]
    Apply {
        #[command(flatten)]
        files: Files,
        /// Wait until each service is online in its new version and each batch job has ended; exit with code 1 if a job or an update fails
        #[arg(long)]
        watch: bool,
        /// Start a rolling update even if the plan has warnings
        #[arg(long)]
        force: bool,
    },
    /// Change the number of tasks of a service
    #[command(after_help = examples::SCALE)]
    Scale {
        #[command(flatten)]
        job: Watched,
        /// The new number of tasks; 0 stops all tasks but keeps the service
        #[arg(value_name = "TASKS", value_parser = clap::value_parser!(u32).range(..=i64::from(JOB_TASKS)))]
        tasks: u32,
    },
    /// Roll a service or a scheduled job back to an earlier version
    #[command(after_help = examples::ROLLBACK)]
    Rollback {
        #[command(flatten)]
        job: Watched,
        /// The version to return to; `quorate job show` lists the versions [default: the last successful version before the current one]
        #[arg(long, value_name = "NUMBER")]
        to: Option<u32>,
    },
    /// Stop the tasks of a job that was created from a job file, or suspend its schedule, until you resume the job
    #[command(after_help = examples::PAUSE)]
    Pause(Named),
    /// Resume a paused job or a halted rolling update
    #[command(after_help = examples::PAUSE)]
    Resume(Watched),
    /// Run a scheduled job now, or rerun a batch job that has ended
    #[command(after_help = examples::RUN)]
    Run {
        #[command(flatten)]
        job: Watched,
        /// Override one of the job's environment variables for this run; can be repeated
        #[arg(long = "set", value_name = "NAME=VALUE", value_parser = parse_pair)]
        parameters: Vec<(String, String)>,
    },
    /// Restart a service's tasks a few at a time, which also rebalances them across the executors
    #[command(after_help = examples::RESTART)]
    Restart(Watched),
}

#[derive(Debug, Args)]
pub(crate) struct Files {
    /// Job files in TOML, YAML or JSON, directories of job files, or `-` for stdin
    #[arg(value_name = "FILE", required_unless_present = "flagged")]
    paths: Vec<PathBuf>,
    /// Same as the FILE argument, for users of `kubectl apply -f`; can be repeated
    #[arg(short = 'f', long = "file", alias = "filename", value_name = "FILE")]
    flagged: Vec<PathBuf>,
}

impl Files {
    fn read(self) -> Result<Vec<JobFile>, Failure> {
        let files = folders::job_files(&[&self.flagged[..], &self.paths].concat(), |_| false)?;
        file::read(&files)
            .map_err(|failure| mistakes::explain_flag(failure, &self.flagged))
            .map_err(|failure| mistakes::explain_format(failure, files.iter().map(PathBuf::as_path)))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Watched {
    /// ID of the job
    id: String,
    /// Wait until the service is online, or until the batch job has ended
    #[arg(long)]
    watch: bool,
}

impl ApplyCommand {
    /// The existing job that the command names.
    pub(super) const fn id(&self) -> Option<&String> {
        match self {
            Self::Check { .. } | Self::Plan(_) | Self::Apply { .. } => None,
            Self::Pause(Named { id }) => Some(id),
            Self::Scale { job, .. }
            | Self::Rollback { job, .. }
            | Self::Resume(job)
            | Self::Run { job, .. }
            | Self::Restart(job) => Some(&job.id),
        }
    }

    pub(super) async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let (Watched { id, watch }, action, version) = match self {
            Self::Check { files, offline } => {
                return check((!offline).then_some(cluster), &files.read()?, format).await;
            }
            Self::Plan(files) => {
                return plans(cluster, &files.read()?)
                    .await?
                    .iter()
                    .try_for_each(|it| print_plan(it, format));
            }
            Self::Apply { files, watch, force } => {
                return apply(cluster, files.read()?, watch, force, format).await;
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
    let (change, _) = cluster::call_v2::<pb::ApplyJobRequest>(cluster, request.into()).await?;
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
        all.push(plan(cluster, job, jobs).await.map_err(|error| located_failure(job, error))?);
    }
    Ok(all)
}

/// Asks the cluster what applying `job`, which is one of `jobs`, would do.
async fn plan(cluster: &Client, job: &JobFile, jobs: &[JobFile]) -> Result<Plan, ClientError> {
    // A dependency among these files need not exist yet, because it is applied first.
    let is_coming =
        |id: &&String| jobs.iter().any(|other| other.id == **id && other.definition.schedule.is_none());
    let request = message!(v2::PlanJobRequest {
        id: job.id.clone(),
        definition: Some(job.definition.clone()),
        with: job.definition.after.iter().filter(is_coming).cloned().collect(),
    });

    let (plan, tail) = cluster::call_v2::<pb::PlanJobRequest>(cluster, request.into()).await?;
    let (Some(change), Some(wanted)) = (plan.change, plan.wanted) else {
        let message = format!("the plan of job {} lacks its change or its specification", job.id);
        return Err(ClientError::Refused { code: RefusalCode::Unspecified, message });
    };

    Ok(Plan {
        change,
        current: plan.current.map(|current| (*current, tail.of_job(&job.id).cloned())),
        wanted: (*wanted, tail.wanted),
        warnings: plan.warnings.iter().map(|text| job.located(text)).collect(),
        notes: plan.notes.iter().map(|text| job.located(text)).collect(),
    })
}

/// Plans the jobs that are about to be applied. A plan reveals the current job, so a job that the user may write but not read
/// has none.
async fn permitted_plans(cluster: &Client, jobs: &[JobFile], watch: bool) -> Result<Vec<Plan>, Failure> {
    let mut all = Vec::new();
    for job in jobs {
        match plan(cluster, job, jobs).await {
            Ok(plan) => all.push(plan),
            Err(error @ ClientError::Refused { code: RefusalCode::Denied, .. })
                if read::is_write_only(cluster, &job.id).await =>
            {
                if watch {
                    let next = "nothing was applied; --watch needs read permission, so apply without it";
                    return Err(Failure::from(error).with_next(next));
                }
                output::note(&format!(
                    "warning: you have no read permission on job {}, so it is not checked against the cluster first",
                    job.id
                ));
            }
            Err(error) => return Err(located_failure(job, error)),
        }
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
        let plans = plans(cluster, jobs).await.map_err(|it| {
            it.with_next("the files themselves are valid; --offline skips the checks against the cluster")
        })?;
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
    for plan in permitted_plans(cluster, &jobs, watch).await? {
        warn(&plan);
        if plan.change.effect() == JobEffect::Rolling && !plan.warnings.is_empty() && !force {
            let why = format!(
                "nothing is applied: tasks of job {} would be stopped, and their replacements may not start",
                plan.change.id
            );
            return Err(Failure::refused(why).with_next("correct the file, or pass --force"));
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
