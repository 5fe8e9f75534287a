//! Waits until workers have started subtasks and relays. The cluster's response to a start, a resume or a skip only says that the
//! request is recorded. Whether the servers accept it is known later, from the reports of the workers.

use super::{POLL, Shared, Subtasks, stop::chosen_of};
use crate::{
    failure::Failure,
    output::{self, harmless},
};
use pb::Stage;
use quorate_net::worker::TargetKind;
use quorate_proto::{v1 as pb, v2};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// How long a unit must run without an error. A worker reports its position before it reads from the source, and after a resume it
/// repeats the position of the previous run.
const STABLE: Duration = Duration::from_secs(1);
/// How long an error must persist if it may be from the previous run. An error is cleared through the Raft log, which takes time.
const STALE: Duration = Duration::from_secs(2);

/// What is known of a unit, which is a subtask or a relay, after it was told to run.
#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// No worker has the unit, for this reason.
    Unassigned(String),
    /// The worker has not reported that it has connected. `misses_commits`: the starting position is not recorded yet.
    Connecting {
        misses_commits: bool,
    },
    /// The worker is dumping a file, or creating tables, which can take long.
    Preparing,
    /// The worker reports a position and no error.
    Running,
    /// The unit has finished, or has written rows in its first run.
    Proven,
    Failed {
        error: String,
        position: String,
        may_be_stale: bool,
        misses_commits: bool,
    },
}

impl State {
    fn of_subtask(status: &pb::SourceStatus, subtask: &pb::Subtask, progress: Option<&v2::Progress>) -> Self {
        let misses_commits = status.lacks_beginning(subtask);
        let connecting = Self::Connecting { misses_commits };
        let is_first_run = subtask.resumed == 0;
        // A worker older than 0.4.0 does not say which run its report is about.
        let is_previous_run = progress.is_some_and(|it| it.takes_orders && it.resumed != subtask.resumed);
        let error = subtask.observed.as_ref().map_or("", |it| &it.error);

        match subtask.stage() {
            Stage::Finished => Self::Proven,
            _ if status.bound.is_none() => Self::Unassigned(status.waiting.clone()),
            _ if is_previous_run => connecting,
            _ if !error.is_empty() => Self::Failed {
                error: error.to_owned(),
                position: progress.map(|it| it.position.clone()).unwrap_or_default(),
                may_be_stale: !is_first_run,
                misses_commits,
            },
            // Only a run that has ended has fenced its target.
            Stage::Running => match progress.filter(|it| !it.is_fenced).map(|it| (it.load, &it.position)) {
                Some((Some(load), _)) if load.rows == 0 => Self::Preparing,
                Some((Some(_), _)) if is_first_run => Self::Proven,
                Some((_, position)) if !position.is_empty() => Self::Running,
                _ if subtask.is_loading() && TargetKind::of(subtask) == TargetKind::Directory => {
                    Self::Preparing
                }
                _ => connecting,
            },
            _ => connecting,
        }
    }

    fn of_relay(worker: &pb::Worker) -> Self {
        let observed = worker.relay_observed.clone().unwrap_or_default();

        if worker.lease == 0 {
            Self::Unassigned(format!("worker {} is offline", worker.name))
        } else if !observed.error.is_empty() {
            Self::Failed {
                error: observed.error,
                position: String::new(),
                may_be_stale: true,
                misses_commits: false,
            }
        } else if observed.stage() == Stage::Running && !observed.position.is_empty() {
            Self::Running
        } else {
            Self::Connecting { misses_commits: false }
        }
    }

    /// Whether the wait for a unit is over once it has been in this state for so long.
    fn is_final(&self, after: Duration) -> bool {
        match self {
            Self::Connecting { .. } | Self::Preparing => false,
            Self::Running => after >= STABLE,
            Self::Failed { may_be_stale, .. } => !may_be_stale || after >= STALE,
            Self::Unassigned(_) | Self::Proven => true,
        }
    }
}

/// The states of units, by names such as `task copy on orders`.
type States = BTreeMap<String, State>;

/// Polls the sources that `source` and `task` select, until each unit has a final state or the timeout expires.
async fn watch(
    shared: &Shared,
    (source, task): (&str, &str),
    states_in: impl Fn(&Subtasks) -> States,
) -> Result<States, Failure> {
    let cluster = shared.cluster()?;
    let deadline = Instant::now() + shared.timeout;
    let mut open = BTreeMap::<String, (State, Instant)>::new();
    let mut done = States::new();

    loop {
        let listed = Subtasks::list(&cluster, source, task).await.map_err(|failure| {
            failure
                .with_next("the request was accepted; check `quorate task status` or `quorate relay status`")
        })?;
        let mut before = std::mem::take(&mut open);

        for (name, state) in states_in(&listed) {
            let since =
                before.remove(&name).filter(|(old, _)| *old == state).map_or_else(Instant::now, |it| it.1);
            if state.is_final(since.elapsed()) {
                done.entry(name).or_insert(state);
            } else if !done.contains_key(&name) {
                open.insert(name, (state, since));
            }
        }

        if open.is_empty() || Instant::now() > deadline {
            done.extend(open.into_iter().map(|(name, (state, _))| (name, state)));
            return Ok(done);
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Fails unless all units are running, or are delayed by something that is not an error. `noun` is the command for such units, and
/// `arguments` select them.
fn judge(states: &States, noun: &str, arguments: &str) -> Result<(), Failure> {
    let gap = |misses_commits| {
        if misses_commits { "; changes that are committed before it starts are not copied" } else { "" }
    };
    let mut problems = Vec::new();
    let mut running = Vec::new();

    for (name, state) in states {
        match state {
            State::Unassigned(why) => {
                output::note(&harmless(&format!(
                    "warning: {name} will not run until it has a worker: {why}"
                )));
            }
            State::Preparing => output::note(&format!(
                "note: {name} is still preparing its load; follow it with `quorate {noun} status {arguments}`"
            )),
            State::Running | State::Proven => running.push(name.as_str()),
            State::Failed { error, misses_commits, .. } => {
                problems.push(format!("{name} is paused by an error: {error}{}", gap(*misses_commits)));
            }
            State::Connecting { misses_commits } => problems.push(format!(
                "{name} has not started within --timeout, and its worker has reported no new error{}",
                gap(*misses_commits)
            )),
        }
    }
    if problems.is_empty() {
        return Ok(());
    }

    let mut next = if states.values().any(|state| matches!(state, State::Failed { .. })) {
        format!(
            "fix the cause and run `quorate {noun} resume {arguments}`, or remove the {noun} with \
             `quorate {noun} stop {arguments}`. Until then, the worker retries only transient errors, such as an unreachable server"
        )
    } else {
        format!(
            "the {noun} still exists, and starts when its worker connects. Check `quorate {noun} status {arguments}` and \
             `quorate worker list`"
        )
    };
    if !running.is_empty() {
        next = format!("{next}. Running normally: {}", running.join(", "));
    }
    let problems = Vec::from_iter(problems.iter().map(|problem| harmless(problem)));
    Err(Failure::refused(problems.join("\nerror: ")).with_next(harmless(&next)))
}

/// The states of the chosen subtasks that were created by the log entry `since` or later. A custom worker need not report a
/// position, so its subtasks are left out.
fn subtasks_in(listed: &Subtasks, chosen: &pb::ControlTask, since: u64) -> States {
    let mut states = States::new();

    for status in &listed.statuses {
        for it in chosen_of(chosen, status) {
            if it.serial >= since
                && it.expected() == Stage::Running
                && TargetKind::of(it) != TargetKind::Custom
            {
                let state = State::of_subtask(status, it, listed.progress(it));
                states.insert(format!("task {} on {}", it.task, it.source), state);
            }
        }
    }
    states
}

/// The arguments of `quorate task` that select the same subtasks.
fn arguments(chosen: &pb::ControlTask) -> String {
    let flag = |flag, names: &[String]| (!names.is_empty()).then(|| format!("{flag} {}", names.join(",")));
    let task = (!chosen.task.is_empty()).then(|| chosen.task.clone());
    let words = [task, flag("--source", &chosen.sources), flag("--worker", &chosen.workers)];
    Vec::from_iter(words.into_iter().flatten()).join(" ")
}

/// Waits for the subtasks that `task start` has just created. The task may have older subtasks on other sources.
pub(super) async fn started(shared: &Shared, chosen: &pb::ControlTask) -> Result<(), Failure> {
    let newest = |listed: &Subtasks| {
        let serials = listed.statuses.iter().flat_map(|status| chosen_of(chosen, status)).map(|it| it.serial);
        subtasks_in(listed, chosen, serials.max().unwrap_or_default())
    };
    judge(&watch(shared, ("", &chosen.task), newest).await?, "task", &arguments(chosen))
}

/// Waits for the subtasks that were resumed.
pub(super) async fn resumed(shared: &Shared, chosen: &pb::ControlTask) -> Result<(), Failure> {
    let states = watch(shared, ("", &chosen.task), |listed| subtasks_in(listed, chosen, 0)).await?;
    judge(&states, "task", &arguments(chosen))
}

/// Waits until a subtask that was resumed is running or has failed, and accepts either.
pub(super) async fn settled(shared: &Shared, task: &str, source: &str) -> Result<(), Failure> {
    let chosen = pb::ControlTask { sources: vec![source.to_owned()], ..Default::default() };
    watch(shared, ("", task), |listed| subtasks_in(listed, &chosen, 0)).await.map(drop)
}

/// Waits until a subtask has carried out an order. An error at a later position is only a warning, because the order has worked.
pub(super) async fn skipped(shared: &Shared, order: &v2::SkipRequest) -> Result<(), Failure> {
    let chosen = pb::ControlTask {
        task: order.task.clone(),
        sources: vec![order.source.clone()],
        ..Default::default()
    };
    let mut states = watch(shared, ("", &chosen.task), |listed| subtasks_in(listed, &chosen, 0)).await?;

    states.retain(|name, state| match state {
        State::Failed { error, position, .. } if !position.is_empty() && *position != order.at => {
            output::note(&harmless(&format!(
                "warning: {name} continued, and paused again at {position}: {error}"
            )));
            false
        }
        _ => true,
    });
    let has_failed = states.values().any(|state| matches!(state, State::Failed { .. }));

    judge(&states, "task", &arguments(&chosen)).map_err(|failure| {
        if has_failed {
            failure
                .with_next(format!("the task is still at {}; correct the command and run it again", order.at))
        } else {
            failure
        }
    })
}

/// Waits for the relays of a source, or only for those on `workers` unless that list is empty.
pub(super) async fn relays(shared: &Shared, source: &str, workers: &[String]) -> Result<(), Failure> {
    let relays_in = |listed: &Subtasks| {
        let is_wanted =
            |it: &&pb::SourceStatus| it.source.as_ref().is_some_and(|it| it.relay() == Stage::Running);
        let Some(status) = listed.statuses.first().filter(is_wanted) else { return States::new() };
        if status.relays.is_empty() {
            return States::from([(
                format!("the relay of {source}"),
                State::Unassigned(status.waiting.clone()),
            )]);
        }

        let chosen = status.relays.iter().filter(|it| workers.is_empty() || workers.contains(&it.name));
        chosen.map(|it| (format!("the relay of {source} on {}", it.name), State::of_relay(it))).collect()
    };
    judge(&watch(shared, (source, ""), relays_in).await?, "relay", &format!("-s {source}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::message;

    #[test]
    fn only_a_report_of_the_current_run_counts() {
        let connecting = || State::Connecting { misses_commits: false };
        let failed = |position: &str, may_be_stale| State::Failed {
            error: "denied".to_owned(),
            position: position.to_owned(),
            may_be_stale,
            misses_commits: false,
        };
        let at = |position: &str, resumed| {
            message!(v2::Progress { position: position.to_owned(), resumed: resumed, takes_orders: true })
        };
        let loading = |rows, resumed| {
            let mut progress = at("log:4", resumed);
            progress.load.get_or_insert_default().rows = rows;
            progress
        };
        let mut fenced = at("log:4", 7);
        fenced.is_fenced = true;
        let mut of_old_worker = at("log:4", 0);
        of_old_worker.takes_orders = false;

        for (resumed, stage, error, progress, state) in [
            // The leader may still have the progress of a deleted task with the same name.
            (0, Stage::New, "", loading(5, 0), connecting()),
            (0, Stage::Running, "", at("", 0), connecting()),
            (0, Stage::Running, "", loading(0, 0), State::Preparing),
            (0, Stage::Running, "", loading(5, 0), State::Proven),
            (0, Stage::Running, "", at("log:4", 0), State::Running),
            (0, Stage::Finished, "", at("", 0), State::Proven),
            (0, Stage::Paused, "denied", at("", 0), failed("", false)),
            (7, Stage::Paused, "denied", at("log:4", 0), connecting()),
            (7, Stage::Paused, "", at("log:4", 7), connecting()),
            (7, Stage::Running, "", fenced, connecting()),
            (7, Stage::Running, "", loading(5, 7), State::Running),
            (7, Stage::Paused, "denied", at("log:4", 7), failed("log:4", true)),
            (7, Stage::Paused, "denied", of_old_worker.clone(), failed("log:4", true)),
            (7, Stage::Running, "", of_old_worker, State::Running),
        ] {
            let status = pb::SourceStatus { bound: Some(pb::Bound::default()), ..Default::default() };
            let observed =
                Some(pb::Observed { stage: stage.into(), error: error.into(), ..Default::default() });
            let subtask = pb::Subtask { resumed, observed, ..Default::default() };
            assert_eq!(
                State::of_subtask(&status, &subtask, Some(&progress)),
                state,
                "{subtask:?} {progress:?}"
            );
        }
    }
}
