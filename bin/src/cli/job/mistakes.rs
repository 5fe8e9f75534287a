//! Advice for common mistakes with jobs: a file in place of a job ID, and the keys of other tools in a job file.

use crate::{
    config::reader::ForeignKey,
    failure::{Failure, Kind},
    output,
};
use std::path::{Path, PathBuf};

/// The extensions of job files.
pub(super) const EXTENSIONS: [&str; 4] = ["toml", "yaml", "yml", "json"];
/// The extensions of Nomad's job files, which Quorate cannot read.
const HCL_EXTENSIONS: [&str; 2] = ["hcl", "nomad"];
/// The end of the masters' message for an unknown job. It is stored in the log, so it never changes.
const NO_SUCH_JOB: &str = "there is none of this id";

/// Keys of Nomad, Kubernetes and Compose. Each key that the advice quotes is a full path in a job file.
#[rustfmt::skip]
pub(super) const FOREIGN_KEYS: &[ForeignKey] = &[
    ("", "api_version|metadata|spec", "Kubernetes manifests are not supported; docs/reference/terms.md lists the equivalent keys"),
    ("", "services|version", "Compose files are not supported; write one job for each service, with `id` and `image` at the top level"),
    ("", "job|group|groups|task_groups|task|containers", "a job runs one command; put `id`, `command` and `image` at the top level"),
    ("", "name|job_name|container_name", "use `id`"),
    ("", "kind|mode", "use `type`, which is batch, service or system"),
    ("", "cmd|args|argv|arguments|run|script|exec|exec_start", "use `command`, which includes the arguments"),
    ("", "replicas|count|instances|scale|parallelism|completions", "use `tasks`"),
    ("", "env|envs|env_vars", "use `environment`"),
    ("", "vars|variable|params|parameters|locals", "use `variables` for values in the file, or `environment` for values that the tasks get"),
    ("", "env_file|env_from", "use `environment` for values, and `secrets` for values from keys or files"),
    ("", "workdir|working_dir|working_directory|cwd|dir", "use `directory`"),
    ("", "user|run_as_user", "a job cannot choose its Unix user; see the --task-users flag of the executor"),
    ("", "driver|container", "set `image` to run a container, or only `command` to run a process"),
    ("", "image_pull_policy|pull_policy|force_pull", "use `pull`"),
    ("", "shm_size", "use `shared_memory`"),
    ("", "build", "Quorate does not build images; push the image to a registry, and set `image`"),
    ("", "template|templates|artifact|artifacts|configs", "use `files`, which are copied without templating"),
    ("", "volume|volume_mount|volume_mounts|volume_claim_templates|ephemeral_disk|mounts", "use `volumes` for directories that a task keeps, or `files` for small files; host paths cannot be mounted"),
    ("", "vault", "use `secrets`"),
    ("", "cpu|cpus|cores", "use `resources.cpu`, in cores"),
    ("", "memory|mem|mem_limit|memory_mb", "use `resources.memory`"),
    ("", "gpu|gpus|limits|requests", "use `resources`"),
    ("", "deploy", "use `tasks`, `resources`, `placement` and `update` at the top level"),
    ("", "namespace", "use `project`, which gives jobs a shared quota and priority"),
    ("", "priority_class_name", "use `priority`"),
    ("", "constraint|constraints|node_selector|datacenters|region|node_pool", "use `placement.required`"),
    ("", "affinity|affinities", "use `placement.preferred`, or `placement.apart` for anti-affinity"),
    ("", "tolerations", "executors have no taints; `placement.required` selects executors by their labels"),
    ("", "spread|topology_spread_constraints", "use `placement.spread`"),
    ("", "labels|annotations|meta", "jobs have no labels; `placement.required` selects executors by their labels"),
    ("", "network|networks|expose|container_port|host_port", "use `ports`"),
    ("", "service", "set `type` to service; `ports` and `publish` configure service discovery"),
    ("", "healthcheck|check|checks|probe|liveness_probe|startup_probe", "use `health`"),
    ("", "readiness_probe|ready", "use `readiness`"),
    ("", "restart|restart_policy|reschedule", "set `type` to service to restart tasks whenever they exit; `retry` sets the limit and the backoff"),
    ("", "retries|max_retries|max_failures|attempts|backoff_limit", "use `retry.max_failures`, which also counts the first attempt"),
    ("", "strategy|update_config|update_strategy|rolling_update", "use `update`"),
    ("", "min_ready_seconds", "use `update.healthy_for`"),
    ("", "progress_deadline_seconds", "use `update.deadline`"),
    ("", "kill_timeout|stop_grace_period|termination_grace_period_seconds", "use `stop_timeout`"),
    ("", "shutdown_delay", "use `stop_delay`"),
    ("", "max_client_disconnect", "use `disconnect.replace_after`"),
    ("", "timeout|deadline|active_deadline_seconds", "use `time_limit` for the job, or `task_time_limit` for each attempt"),
    ("", "ttl|ttl_seconds_after_finished", "use `keep`"),
    ("", "cron|crons|periodic", "use `schedule`"),
    ("", "time_zone", "use `schedule.time_zone`"),
    ("", "concurrency_policy", "use `schedule.overlap`"),
    ("", "starting_deadline_seconds", "use `schedule.skip_after`"),
    ("", "depends_on|dependencies|needs|requires", "use `after`"),
    ("", "logs|logging", "use `output_limit`"),
    ("health", "path|url|http_get", "use `health.http`, whose value is the path"),
    ("health", "test|cmd|exec|args|script", "use `health.command`"),
    ("health", "type|tcp|tcp_socket", "set `health.http` or `health.command`, or only `health.port` for a TCP check"),
    ("health", "period|period_seconds", "use `health.interval`"),
    ("health", "timeout_seconds", "use `health.timeout`"),
    ("health", "retries|failure_threshold|check_restart", "use `health.failures`"),
    ("health", "start_period|grace|initial_delay_seconds", "use `health.start_within`"),
    ("readiness", "path|url|http_get", "use `readiness.http`, whose value is the path"),
    ("readiness", "test|cmd|exec|args|script", "use `readiness.command`"),
    ("readiness", "period|period_seconds", "use `readiness.interval`"),
    ("readiness", "timeout_seconds", "use `readiness.timeout`"),
    ("readiness", "retries|failure_threshold", "use `readiness.failures`"),
    ("readiness", "start_within|initial_delay_seconds", "a task may stay unready for any time; `update.deadline` limits an update, and `health.start_within` a start"),
    ("retry", "attempts|retries|max_attempts|max_retries|limit|count", "use `retry.max_failures`, which also counts the first attempt"),
    ("retry", "delay", "use `retry.backoff`"),
    ("retry", "max_delay", "use `retry.backoff_max`"),
    ("update", "max_parallel|max_unavailable|parallelism", "use `update.parallel`"),
    ("update", "max_surge", "set `update.order` to start-first"),
    ("update", "canary|partition", "use `update.canaries`"),
    ("update", "auto_promote", "use `update.promote_after`"),
    ("update", "min_healthy_time|min_ready_seconds|monitor|delay|stagger", "use `update.healthy_for`"),
    ("update", "healthy_deadline|progress_deadline", "use `update.deadline`"),
    ("update", "auto_revert|failure_action", "use `update.on_failure`; rollback is the default"),
    ("schedule", "prohibit_overlap|concurrency_policy", "use `schedule.overlap`"),
    ("schedule", "starting_deadline_seconds", "use `schedule.skip_after`"),
    ("placement", "constraint|constraints|node_selector", "use `placement.required`"),
    ("placement", "affinity|preferences", "use `placement.preferred`"),
    ("placement", "anti_affinity|distinct_hosts", "use `placement.apart`"),
    ("disconnect", "lost_after", "use `disconnect.replace_after`"),
    ("files", "destination|target|name", "use `files.path`"),
    ("files", "data", "use `files.content`"),
    ("steps", "cmd|args|run|script", "use `steps.command`, which includes the arguments"),
    ("steps", "replicas|count|parallelism", "use `steps.tasks`"),
    ("steps", "depends_on|dependencies|needs", "use `steps.after`"),
];

pub(super) fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().is_some_and(|own| extensions.iter().any(|known| own.eq_ignore_ascii_case(known)))
}

/// Whether a word looks like the name of a job file, for Quorate or for Nomad.
pub(crate) fn is_job_file(word: &str) -> bool {
    has_extension(Path::new(word), &EXTENSIONS) || has_extension(Path::new(word), &HCL_EXTENSIONS)
}

/// Adds advice to a failure that reports one of `ids` as invalid or unknown.
pub(super) fn explain_id(failure: Failure, ids: &[String]) -> Failure {
    let is_unknown = |id: &String| failure.message == format!("job {id}: {NO_SUCH_JOB}");
    let is_invalid =
        |id: &String| failure.kind == Kind::Usage && failure.message.starts_with(&format!("`{id}`"));

    match ids.iter().find(|id| is_unknown(id) || is_invalid(id)) {
        Some(id) if is_job_file(id) || Path::new(id).is_file() || id.ends_with('/') || id == "." => {
            let file = output::word(id.as_bytes());
            failure.with_next(format!(
                "this command takes a job ID, not a file; `quorate job apply {file}` creates or updates jobs from files"
            ))
        }
        Some(id) if let Some(name) = without_kind(id) => {
            failure.with_next(format!("give only the job's ID, as in `{}`", output::word(name.as_bytes())))
        }
        Some(_) => failure.with_next("`quorate job list` shows the IDs of all jobs"),
        None => failure,
    }
}

/// The name in kubectl's `KIND/NAME`, if the kind corresponds to a job.
fn without_kind(id: &str) -> Option<&str> {
    const KINDS: [&str; 7] =
        ["job", "cronjob", "deployment", "deploy", "daemonset", "statefulset", "service"];

    id.split_once('/').filter(|(kind, _)| KINDS.contains(kind)).map(|(_, name)| name)
}

/// Adds advice to a failure to read files, if a value of `-f` is the rest of a long flag with one dash, as Nomad writes it.
pub(super) fn explain_flag(failure: Failure, flagged: &[PathBuf]) -> Failure {
    let advice = flagged.iter().filter(|path| !path.exists()).find_map(|path| {
        let rest = path.to_str()?;
        let instead = match rest.split('=').next()? {
            "orce" => "long flags have two dashes, as in `quorate job apply --force`",
            "ile" | "ilename" => "long flags have two dashes: `--file`",
            "ormat" => "use `-o json` for machine-readable output",
            _ => return None,
        };
        Some(format!("`-f{rest}` is read as `-f {rest}`; {instead}"))
    });

    match advice {
        Some(advice) => failure.with_next(advice),
        None => failure,
    }
}

/// Adds advice to a failure to read `files`, if one of them is written for Nomad.
pub(super) fn explain_format<'a>(failure: Failure, mut files: impl Iterator<Item = &'a Path>) -> Failure {
    if !files.any(|file| has_extension(file, &HCL_EXTENSIONS)) {
        return failure;
    }
    failure.with_next(
        "job files are TOML, YAML or JSON, not HCL; docs/reference/terms.md lists the equivalent keys",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_flag_that_is_read_as_a_file_is_explained() {
        let next = |file: &str| explain_flag(Failure::usage("unreadable"), &[file.into()]).next;

        for (file, wanted) in [("orce", "--force"), ("ile=web.toml", "--file"), ("ormat", "-o json")] {
            assert!(next(file).is_some_and(|next| next.contains(wanted)), "{file}");
        }
        assert_eq!(next("web.toml"), None);
    }

    #[test]
    fn an_id_with_a_kind_leads_to_the_id() {
        let next = |id: &str| explain_id(Failure::usage(format!("`{id}` is invalid")), &[id.to_owned()]).next;

        assert!(next("deployment/web").is_some_and(|next| next.contains("`web`")));
        assert!(next("a/b").is_some_and(|next| next.contains("`quorate job list`")));
    }
}
