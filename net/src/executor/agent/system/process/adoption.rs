//! The guards that one program of an executor lends, and the next takes over.

use super::{Pipes, Processes, RunningGuard, Workplace};
use crate::{
    executor::agent::{
        launch::user_pool::{TaskUser, UserPool},
        logs::name_of,
        machine::{Loan, Output, TaskAttempt},
        system::{
            cgroups::Group,
            container::{Container, LentContainer},
            data::tell,
            remove::remove_tree,
            usage::{Root, Tree},
        },
    },
    shared::rt::lock,
};
use quorate_core::agent::Survivor;
use rustix::{
    io::retry_on_intr,
    process::{Pid, WaitOptions, getpid, waitpid},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs, io,
    os::fd::{AsFd as _, OwnedFd},
    path::Path,
    sync::Arc,
};

/// What the executor's next program has to know of a guard. That program may be of another release.
#[derive(Serialize, Deserialize)]
pub(super) struct Description {
    attempt: String,
    guard: i32,
    process: i32,
    directory: OsString,
    secrets: Vec<(String, OsString)>,
    /// The ids of its user and its group.
    account: Option<[u32; 2]>,
    pub(super) container: Option<LentContainer>,
    /// The registration to which the attempt was given.
    #[serde(default)]
    executor: u64,
    /// Whether the guard outlives its executor.
    #[serde(default)]
    survives: bool,
}

impl Description {
    /// `None`: the guard has not reported its start.
    pub(super) fn of(guard: &RunningGuard, workplace: &Workplace, survives: bool) -> Option<Self> {
        Some(Self {
            attempt: name_of(&workplace.attempt.id),
            guard: guard.id.as_raw_pid(),
            process: guard.process?,
            directory: workplace.directory.clone().into(),
            secrets: workplace.secrets.clone(),
            account: workplace.user.as_ref().map(|user| [user.account.user, user.account.group]),
            container: workplace.container.as_ref().and_then(|container| container.lend()),
            executor: workplace.attempt.executor.0,
            survives,
        })
    }
}

/// A guard that has survived its executor, and has answered the next one.
pub(in crate::executor::agent) struct Orphan {
    pub(in crate::executor::agent) survivor: Survivor,
    pub(super) description: Description,
    pub(super) pipes: [OwnedFd; 3],
}

/// What the last program has handed over, until it is taken.
#[derive(Default)]
pub(in crate::executor::agent) struct Adopted {
    pub(super) agent: Option<Vec<u8>>,
    guards: BTreeMap<String, (Description, Pipes, Option<TaskUser>)>,
    /// The registration that the surviving attempts belong to.
    pub(super) executor: u64,
}

pub(super) fn lend(guard: &mut RunningGuard, workplace: &Workplace) -> Option<Loan> {
    let description = Description::of(guard, workplace, guard.survives)?;
    let reports = guard.reports.get_ref();
    if !reports.buffer().is_empty() || guard.container_start.is_some() || guard.awaits_confirmation {
        return None;
    }

    let [orders, reports, printed] = [guard.orders.as_fd(), reports.get_ref().as_fd(), guard.printed.as_fd()]
        .map(|pipe| pipe.try_clone_to_owned().ok());
    Some(Loan { description: serde_json::to_value(description).ok()?, pipes: [orders?, reports?, printed?] })
}

impl Adopted {
    /// This must come before the program starts a child, or gives out the id of a user.
    pub(in crate::executor::agent) fn new(
        agent: Vec<u8>,
        loans: Vec<Loan>,
        users: Option<&Arc<UserPool>>,
    ) -> io::Result<Self> {
        let mut children = Tree::read().children.remove(&getpid().as_raw_pid()).unwrap_or_default();
        let mut adopted = Self { agent: Some(agent), ..Self::default() };

        for Loan { description, pipes } in loans {
            let description: Description = serde_json::from_value(description)?;
            children.retain(|child| *child != description.guard);
            adopted.add(description, pipes, users)?;
        }

        // The others were health checks and calls of an engine.
        for child in children.into_iter().filter_map(Pid::from_raw) {
            std::thread::Builder::new().spawn(move || wait(child))?;
        }
        Ok(adopted)
    }

    /// Takes the guards that have survived the executor's last process, and returns their attempts. This must come before the
    /// program gives out the id of a user.
    pub(in crate::executor::agent) fn add_orphans(
        &mut self,
        orphans: Vec<Orphan>,
        users: Option<&Arc<UserPool>>,
    ) -> io::Result<Vec<Survivor>> {
        let adopt = |it: Orphan| self.add(it.description, it.pipes, users).map(|()| it.survivor);
        orphans.into_iter().map(adopt).collect()
    }

    fn add(
        &mut self,
        guard: Description,
        pipes: [OwnedFd; 3],
        users: Option<&Arc<UserPool>>,
    ) -> io::Result<()> {
        let user = users.zip(guard.account).map(|(users, account)| users.take_again(account));
        self.executor = guard.executor;
        self.guards.insert(guard.attempt.clone(), (guard, Pipes::new(pipes)?, user));
        Ok(())
    }

    /// Removes the directories of the other guards. They have ended, and the agent has handed over their results.
    pub(in crate::executor::agent) fn remove_ended(&self, guards: &Path) {
        let entries = fs::read_dir(guards).into_iter().flatten().flatten();
        let ended =
            entries.filter(|it| it.file_name().to_str().is_some_and(|it| !self.guards.contains_key(it)));
        ended.for_each(|entry| tell(&remove_tree(&entry.path())));
    }

    /// The names of the containers that run on.
    pub(in crate::executor::agent) fn containers(&self) -> Vec<&str> {
        self.guards.values().filter_map(|(guard, ..)| Some(guard.container.as_ref()?.name.as_str())).collect()
    }
}

fn wait(child: Pid) {
    _ = retry_on_intr(|| waitpid(Some(child), WaitOptions::empty()));
}

/// Waits for the end of a child that the last program has started.
pub(super) async fn reap(child: Pid) {
    _ = tokio::task::spawn_blocking(move || wait(child)).await;
}

impl Processes {
    pub(super) fn take_over(
        &self,
        attempt: &TaskAttempt,
        output: Output,
    ) -> Option<(RunningGuard, Workplace)> {
        let (Description { guard, process, directory, secrets, container, survives, .. }, pipes, user) =
            lock(&self.adopted).guards.remove(&name_of(&attempt.id))?;
        let mut workplace = Workplace {
            directory: directory.into(),
            secrets,
            user,
            ..Workplace::new(self.complete(attempt))
        };

        if let Some(lent) = container {
            lock(&self.meter.roots).insert(attempt.id.clone(), Root::Container(Pid::from_raw(lent.first)?));
            workplace.container = Some(Arc::new(Container::adopt(self.containers.clone()?, attempt, lent)));
        } else if let Some(below) = &self.cgroup {
            // The group is there, and gets the limits that it has.
            workplace.group = Group::create(below, &attempt.id, &attempt.definition.resources).ok().flatten();
        }

        let mut guard = self.connect(Pid::from_raw(guard)?, pipes, &workplace, output);
        if survives {
            self.note_survival(&mut guard, &workplace);
        }
        Some((RunningGuard { process: Some(process), ..guard }, workplace))
    }
}
