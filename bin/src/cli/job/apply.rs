//! The commands for jobs that are described in files.

use super::{
    Named, checked_id, examples,
    fields::Fields,
    file::{self, JobFile, Kept},
    folders,
    follow::{failure_since, follow, last_event},
    mistakes, read, retry, show,
    variables::VariableArgs,
    watch,
};
use crate::{
    cluster::{self, Client},
    config::values::{format_duration, parse_pair},
    failure::Failure,
    output::{self, Format, harmless, time},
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
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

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
        /// Wait until each service is online in its new version or has canaries to promote, and each batch job has ended; exit with code 1 if a job or an update fails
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
    /// Stop the tasks of a job, or suspend its schedule, until you resume the job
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
        /// Logical time of the run, which its tasks find in QUORATE_RUN_TIME: a date such as 2026-01-31, or a time such as 2026-01-31T02:30:00Z [default: now]
        #[arg(long, value_name = "TIME", value_parser = parse_run_time)]
        time: Option<u64>,
    },
    /// Run the failed and canceled tasks and steps of a batch job again, and the jobs that failed because of them
    #[command(after_help = examples::RETRY)]
    Retry(Watched),
    /// Let a rolling update whose canaries are healthy replace the remaining tasks
    #[command(after_help = examples::PROMOTE)]
    Promote(Watched),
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
    #[command(flatten)]
    variables: VariableArgs,
}

impl Files {
    fn read(self) -> Result<Vec<JobFile>, Failure> {
        let has_values = |file: &Path| self.variables.files().iter().any(|it| folders::is_same(file, it));
        let files = folders::job_files(&[&self.flagged[..], &self.paths].concat(), has_values)?;

        let values = self.variables.read()?;
        let jobs = file::read(&files, &values)
            .map_err(|failure| mistakes::explain_flag(failure, &self.flagged))
            .map_err(|failure| mistakes::explain_format(failure, files.iter().map(PathBuf::as_path)))?;
        values.require_declared()?;

        jobs.iter().flat_map(|job| &job.warnings).for_each(|text| output::note(&format!("warning: {text}")));
        Ok(jobs)
    }
}

/// Parses a date, which stands for its start in UTC, or a time with an offset. Returns Unix seconds.
fn parse_run_time(text: &str) -> Result<u64, String> {
    let time = text.parse::<jiff::Timestamp>().or_else(|_| format!("{text}T00:00:00Z").parse());
    time.ok().and_then(|time| u64::try_from(time.as_second()).ok()).ok_or_else(|| {
        format!("`{text}` is not a date or a time with an offset, from 1970 on: write 2026-01-31, 2026-01-31T02:30:00Z or 2026-01-31T03:30:00+01:00")
    })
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
            | Self::Retry(job)
            | Self::Promote(job)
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
            Self::Run { job, parameters, time: None } if parameters.is_empty() => (job, JobAction::Run, 0),
            Self::Run { job, parameters, time } => {
                return run_with(cluster, job, parameters, time, format).await;
            }
            Self::Retry(job) => return retry(cluster, job, format).await,
            Self::Promote(job) => return promote(cluster, job, format).await,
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
    time: Option<u64>,
    format: Format,
) -> Result<(), Failure> {
    let parameters = parameters.into_iter().map(|(name, value)| pb::Pair { name, value }).collect();
    let id = checked_id(job.id)?;

    // A cluster at a lower feature level knows only the request without a time.
    let change = if time.is_some() {
        released(
            cluster
                .call_v2(message!(v2::RunJobRequest { id: id, parameters: parameters, time: time }))
                .await?,
        )
    } else {
        cluster.call(pb::RunJobRequest { request_id: None, id, parameters }).await?
    };

    print_change(&change, format)?;
    if job.watch { watch::run(cluster, change.id, format).await } else { Ok(()) }
}

fn released(v2::JobChange { id, effect, version, .. }: v2::JobChange) -> pb::JobChange {
    pb::JobChange { id, effect, version }
}

async fn retry(cluster: &Client, job: Watched, format: Format) -> Result<(), Failure> {
    let changes = retry::with_dependents(cluster, checked_id(job.id)?).await?;
    for change in &changes {
        match format {
            Format::Table => output::line(&format!("job {} is retried", change.id)),
            Format::Json => print_change(&released(change.clone()), format),
        }?;
    }

    for change in changes.into_iter().filter(|_| job.watch) {
        watch::run(cluster, change.id, format).await?;
    }
    Ok(())
}

async fn promote(cluster: &Client, job: Watched, format: Format) -> Result<(), Failure> {
    let id = checked_id(job.id)?;
    let seen = if job.watch { Some(last_event(cluster, &id).await) } else { None };

    let change = released(cluster.call_v2(message!(v2::PromoteJobRequest { id: id })).await?);
    print_change(&change, format)?;

    let Some(seen) = seen else { return Ok(()) };
    follow(cluster, change, seen, format).await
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

/// What applying a job would do.
struct Plan {
    change: pb::JobChange,
    /// `None`: there is no such job yet.
    current: Option<Kept>,
    wanted: Kept,
    /// Whether the change alters the canaries of an update that has some now.
    alters_canaries: bool,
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

    let canaries = |tail: Option<&JobDefinition>| {
        tail.and_then(|it| it.update).map(|it| (it.canaries, it.promote_after_ms)).unwrap_or_default()
    };
    let mut alters_canaries = false;
    if change.effect() == JobEffect::Updated
        && canaries(tail.of_job(&job.id)) != canaries(tail.wanted.as_ref())
    {
        let status = pb::GetJobRequest { id: job.id.clone(), ..Default::default() };
        let (_, now) = cluster::call_with_tail(cluster, status).await?;
        alters_canaries = now.hold_of(&job.id).is_some_and(|hold| !hold.canaries.is_empty());
    }

    Ok(Plan {
        change,
        alters_canaries,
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

/// A key of a job, with its value, that needs the job's feature level. `None` if `quorate.v1` can express the job.
fn added_key(job: &Kept) -> Option<(String, String)> {
    /// The beginnings of the keys that feature level 10 has added. Any other added key needs a higher level.
    const OF_LEVEL_10: [&str; 5] = ["tasks", "placement.", "disconnect.", "update.order", "shared_memory"];

    let (specification, _) = job;
    let released = pb::JobSpecification { tasks: specification.tasks.max(1), ..specification.clone() };

    let released = Fields::of(&(released, None));
    let added = Fields::of(job).beyond(&released);
    added.min_by_key(|(key, _)| OF_LEVEL_10.iter().any(|start| key.starts_with(start)))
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

/// What a rolling update with canaries would do next.
fn canaries(Plan { change, wanted: (wanted, tail), alters_canaries, .. }: &Plan) -> Option<String> {
    let update = tail.as_ref().and_then(|tail| tail.update).unwrap_or_default();
    let canaries = update.canaries.min(wanted.tasks);
    if canaries == 0 {
        return alters_canaries
            .then(|| "its canaries would be promoted, and its remaining tasks replaced".to_owned());
    }
    if change.effect() != JobEffect::Rolling && !alters_canaries {
        return None;
    }

    let promotion = match update.promote_after_ms {
        0 => format!("you run `quorate job promote {}`", change.id),
        ms => format!("they have stayed healthy for another {}", format_duration(Duration::from_millis(ms))),
    };
    let begins = if *alters_canaries { "its update would continue" } else { "it would start" };
    Some(format!("{begins} on {canaries} of {} tasks as canaries, and wait until {promotion}", wanted.tasks))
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
        JobEffect::Updated if !plan.alters_canaries => {
            format!("job {} would be updated, and no task replaced", change.id)
        }
        effect => format!("job {} would be {}", change.id, word(effect)),
    })?;

    canaries(plan).iter().try_for_each(|text| output::line(text))?;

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
