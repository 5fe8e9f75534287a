//! The examples in the help of `quorate job`.

pub(super) const JOB: &str = "\
Examples:
  Run a command on the cluster, and wait for the result:
    quorate job submit --watch -- echo hello
  Deploy or update a service from a job file:
    quorate job apply web.toml --watch
  Show the service's tasks, and follow their output:
    quorate job show web
    quorate job logs web --all --follow
  Stop the service, and delete it:
    quorate job cancel web --watch
    quorate job delete web";

pub(super) const SUBMIT: &str = "\
The command returns once the cluster has stored the job. For containers, ports, health checks, schedules and rolling \
updates, write a job file and use `quorate job apply`.

Examples:
  Run a command, and wait for the result:
    quorate job submit --watch -- echo hello
  Run ten tasks, with up to five attempts each:
    quorate job submit --id import --tasks 10 --max-failures 5 --backoff 2s -- ./import.sh
  Keep a service running until it is canceled:
    quorate job submit --id web --type service -- python3 -m http.server";

pub(super) const LIST: &str = "\
Examples:
  List all jobs, including those that have ended:
    quorate job list
  List the failed jobs as JSON:
    quorate job list --state failed -o json";

pub(super) const SHOW: &str = "\
Examples:
  Show the state of a job and of each task:
    quorate job show web";

pub(super) const WATCH: &str = "\
Examples:
  Wait for a batch job to end:
    quorate job watch import";

pub(super) const CANCEL: &str = "\
A canceled job cannot be resumed. If the job was created from a job file, you can stop it temporarily with `quorate job pause` instead.

Examples:
  Cancel a job, and wait until it has ended:
    quorate job cancel web --watch
  Give the tasks two seconds to exit:
    quorate job cancel web --force-after 2s";

pub(super) const DELETE: &str = "\
By default, the cluster deletes a job one week after it has ended. To delete a running job, cancel it first.

Examples:
  Delete one job:
    quorate job delete web
  Delete all jobs that have ended:
    quorate job delete --ended";

pub(super) const LOGS: &str = "\
Examples:
  Print the output of task 2:
    quorate job logs web --task 2
  Print the last ten lines of each task, and follow new output:
    quorate job logs web --all --tail 10 --follow
  Include earlier attempts, to find out why a task crashed:
    quorate job logs web --attempts";

pub(super) const EVENTS: &str = "\
Examples:
  Find out when and why the tasks of a job were restarted:
    quorate job events web";

pub(super) const WHY: &str = "\
Examples:
  Find out why a task is still pending:
    quorate job why web";

pub(super) const EXPORT: &str = "\
Examples:
  Save a job as a file that you can edit and apply:
    quorate job export web > web.toml";

pub(super) const CHECK: &str = "\
Examples:
  Validate a file, and check it against the cluster's executors:
    quorate job check web.toml
  Validate all job files in a directory, without a cluster:
    quorate job check --offline jobs/";

pub(super) const PLAN: &str = "\
Examples:
  Preview an update:
    quorate job plan web.toml";

pub(super) const APPLY: &str = "\
Changing a service starts a rolling update, unless the change can take effect without restarting its tasks.

A minimal job file in TOML:
    id = \"hello\"
    command = [\"echo\", \"hello\"]

Examples:
  Create or update a job, and wait for the result:
    quorate job apply web.toml --watch
  Apply all job files in a directory:
    quorate job apply jobs/
  Apply a file with other values for its variables:
    quorate job apply web.toml --var-file production.toml --var tag=1.5";

pub(super) const SCALE: &str = "\
The next `quorate job apply` resets the number of tasks to the value in the job file.

Examples:
  Scale a service to five tasks, and wait until they are online:
    quorate job scale web 5 --watch
  Stop all tasks, but keep the service:
    quorate job scale web 0";

pub(super) const ROLLBACK: &str = "\
Examples:
  Return to the last successful version:
    quorate job rollback web --watch
  Return to version 3:
    quorate job rollback web --to 3";

pub(super) const PAUSE: &str = "\
Examples:
  Suspend a schedule, and resume it later:
    quorate job pause nightly
    quorate job resume nightly";

pub(super) const RUN: &str = "\
To create a job from a file, use `quorate job apply`.

Examples:
  Start a scheduled job now, and wait for the result:
    quorate job run nightly --watch
  Run a batch job again, with a different environment variable:
    quorate job run import --set DAY=2026-01-31
  Make up for the run of an earlier day:
    quorate job run nightly --time 2026-01-31";

pub(super) const RETRY: &str = "\
Tasks and steps that have finished do not run again. To run the whole job again, use `quorate job run`.

Examples:
  Resume a failed pipeline, and wait for the result:
    quorate job retry monthly --watch";

pub(super) const PROMOTE: &str = "\
A service has canaries if its job file sets `update.canaries`. To discard them, use `quorate job rollback`.

Examples:
  Promote the new version, and wait until all tasks run it:
    quorate job promote web --watch";

pub(super) const RESTART: &str = "\
Examples:
  Restart a service, and wait until all its tasks are online again:
    quorate job restart web --watch";
