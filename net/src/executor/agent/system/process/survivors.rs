//! The attempts with `disconnect`, whose guards outlive the executor: see `guard::survival` for their side.

use super::{
    EarlyOutput, Processes, RunningGuard, Workplace,
    adoption::{Description, Orphan},
    event_of,
};
use crate::{
    executor::agent::{
        clock,
        logs::{LogStore, attempt_of, name_of},
        machine::Order,
        system::{
            data::{DataDirectory, tell},
            descriptors,
            files::LocalFiles,
            guard::{GuardDirectory, SurvivalTerms, Survive},
            remove::remove_tree,
        },
    },
    shared::{limits::GUARD_HANDOVER, rt::lock},
};
use quorate_core::{
    agent::{ProcessEvent, Survivor},
    limits::STOP_TIMEOUT_MS,
    types::{AttemptId, Time},
};
use quorate_proto::{message, v1 as pb, v2, wire::Wire as _};
use std::{
    fs,
    io::{self, Read as _},
    os::unix::net::UnixStream,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::io::AsyncWriteExt as _;

/// The time that each guard gets to answer even if others have used up [`GUARD_HANDOVER`].
const LEAST_WAIT: Duration = Duration::from_millis(100);

impl Processes {
    /// Tells the guard of a started attempt with `disconnect` to survive this executor. Returns whether nothing is left to
    /// arrange. A guard whose task ends before it has read the order stores no result, so its report must be awaited.
    pub(super) async fn arrange_survival(&self, guard: &mut RunningGuard, workplace: &Workplace) -> bool {
        let attempt = &workplace.attempt;
        let Some(guards) = &self.guards else { return true };
        if attempt.definition.disconnect.is_none() || guard.is_asked_to_end || guard.survives {
            return true;
        }
        let Some(description) = Description::of(guard, workplace, true) else { return false };

        let released = pb::PreDispatchRequest {
            specification: Some(attempt.specification.clone()),
            ..Default::default()
        };
        let launch =
            message!(v2::PreDispatchRequest { released: Some(released), tail: attempt.tail().cloned() });
        let mut deposit = serde_json::to_vec(&description).expect("a description is plain data");
        deposit.push(b'\n');
        launch.append_to(&mut deposit);

        let stop_ms = attempt.specification.stop_timeout_ms;
        let terms = SurvivalTerms {
            directory: guards.join(name_of(&attempt.id)).into(),
            keeps_result: attempt.specification.r#type() == pb::JobType::Batch,
            stop_timeout: Duration::from_millis(if stop_ms == 0 { STOP_TIMEOUT_MS.1 } else { stop_ms }),
        };

        self.note_survival(guard, workplace);
        guard.awaits_confirmation = true;
        let _dead = guard.orders.write_all(&Survive::Begin(terms, deposit).encode()).await;
        false
    }

    pub(super) fn note_survival(&self, guard: &mut RunningGuard, workplace: &Workplace) {
        guard.survives = true;
        lock(&self.surviving).insert(workplace.attempt.id.clone());
        workplace.container.iter().for_each(|container| container.set_survives(true));
    }

    /// The directory that the guard of an attempt has left, if it has one.
    pub(super) fn guard_directory(&self, attempt: &AttemptId) -> Option<PathBuf> {
        let guards = self.guards.as_ref().filter(|_| lock(&self.surviving).remove(attempt))?;
        Some(guards.join(name_of(attempt)))
    }
}

/// What the guards of the executor's last process have left.
#[derive(Default)]
pub(in crate::executor::agent) struct Remains {
    pub(in crate::executor::agent) orphans: Vec<Orphan>,
    /// Those of the batch attempts that have ended.
    pub(in crate::executor::agent) results: Vec<pb::AttemptReport>,
    /// The directories of the guards that were not adopted, and whether each has a result.
    ended: Vec<(PathBuf, bool)>,
}

impl Remains {
    /// Calls all guards, and adds their output to that of their attempts. This blocks until each guard has answered or ended,
    /// or until [`GUARD_HANDOVER`] is over. `has_engine` says whether this executor can supervise containers.
    pub(in crate::executor::agent) fn collect(data: &DataDirectory, has_engine: bool) -> Self {
        let entries = fs::read_dir(data.guards()).into_iter().flatten().flatten();
        let calls = Vec::from_iter(entries.filter_map(|entry| {
            let attempt = attempt_of(entry.file_name().to_str()?)?;
            let directory = GuardDirectory::open(&entry.path()).ok()?;
            Some((attempt, entry.path(), directory.connect(), directory))
        }));

        let mut remains = Self::default();
        let mut logs = None;
        let deadline = clock::time() + GUARD_HANDOVER;
        for (attempt, path, connection, directory) in calls {
            match connection.and_then(|it| Orphan::receive(&attempt, it, deadline)) {
                Ok(orphan) if has_engine || orphan.description.container.is_none() => {
                    remains.orphans.push(orphan);
                }
                Ok(orphan) => {
                    tracing::warn!(%attempt, "killed a surviving container, because `containers` is no longer set");
                    _ = rustix::io::write(&orphan.pipes[0], &Order::Kill.encode());
                    remains.ended.push((path, false));
                }
                Err(error) => {
                    if !has_ended(&error) {
                        tracing::warn!(%attempt, %error, "a surviving task cannot be adopted, and will be killed");
                    }
                    let result = directory.result().and_then(|it| result_of(&attempt, event_of(it)));
                    remains.ended.push((path, result.is_some()));
                    remains.results.extend(result);
                }
            }

            let output = directory.take_output();
            if !output.is_empty() {
                logs.get_or_insert_with(|| LogStore::at(Arc::new(LocalFiles), data.output()))
                    .append(&attempt, &output);
            }
        }
        remains
    }

    /// Removes the directories of the guards that were not adopted, except those that have the only copy of a result.
    pub(in crate::executor::agent) fn remove_ended(&self, are_results_stored: bool) {
        let useless = self.ended.iter().filter(|(_, has_result)| are_results_stored || !has_result);
        useless.for_each(|(path, _)| tell(&remove_tree(path)));
    }

    /// Begins to store the output of the orphans. `None` if there are none.
    pub(in crate::executor::agent) fn read_output(
        &self,
        data: &DataDirectory,
    ) -> io::Result<Option<EarlyOutput>> {
        if self.orphans.is_empty() {
            return Ok(None);
        }

        let pipe = |it: &Orphan| Ok((it.survivor.attempt.clone(), it.pipes[2].try_clone()?));
        let pipes = self.orphans.iter().map(pipe).collect::<io::Result<_>>()?;
        EarlyOutput::start(pipes, LogStore::at(Arc::new(LocalFiles), data.output())).map(Some)
    }
}

impl Orphan {
    fn receive(attempt: &AttemptId, mut guard: UnixStream, deadline: Time) -> io::Result<Self> {
        guard.set_read_timeout(Some(deadline.since(clock::time()).max(LEAST_WAIT)))?;
        let pipes = descriptors::receive(&guard)?.try_into().map_err(|_| io::ErrorKind::ConnectionReset)?;
        let mut deposit = Vec::new();
        guard.read_to_end(&mut deposit)?;

        let line_end = deposit.iter().position(|byte| *byte == b'\n').ok_or(io::ErrorKind::InvalidData)?;
        let description = serde_json::from_slice(&deposit[..line_end])?;
        let launch = v2::PreDispatchRequest::decode(deposit.split_off(line_end + 1).into())?;

        let specification = launch.released.and_then(|it| it.specification);
        let (specification, tail) = specification.zip(launch.tail).ok_or(io::ErrorKind::InvalidData)?;
        Ok(Self { survivor: Survivor::new(attempt.clone(), specification, tail), description, pipes })
    }
}

/// Whether an error of a connection means that the guard has ended.
fn has_ended(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionRefused, ConnectionReset, NotFound};
    matches!(error.kind(), ConnectionRefused | ConnectionReset | NotFound)
}

fn result_of(attempt: &AttemptId, event: ProcessEvent) -> Option<pb::AttemptReport> {
    let ProcessEvent::Ended { end, code, message } = event else { return None };
    let key = pb::AttemptKey {
        job: attempt.task.job.to_string(),
        number: attempt.task.number,
        epoch: attempt.epoch.0,
    };
    Some(pb::AttemptReport {
        attempt: Some(key),
        phase: pb::AttemptPhase::Ended.into(),
        end: end.into(),
        code,
        message,
    })
}
