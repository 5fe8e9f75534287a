//! Applies the rules of a launch for a simulated machine, which has no users, containers or pipes.

use super::{
    arguments::{self, ContainerEngine, Enforcement},
    environment::Environment,
    protocol::{Mode, Report, Terms, event_of},
    user_pool::{TaskUser, TaskUsers, UserPool},
    variables::Variables,
    volumes,
};
use crate::executor::agent::machine::{Order, TaskAttempt};
use quorate_core::{agent::ProcessEvent, types::Time};
use quorate_proto::v1::AttemptEnd;
use std::{ffi::OsString, ops::RangeInclusive, path::Path, sync::Arc};

/// Prepares the attempts of one run of an executor.
#[derive(Debug)]
#[non_exhaustive]
pub struct Launcher {
    users: Arc<UserPool>,
    engine: ContainerEngine,
}

/// What a real machine would start an attempt with. Dropping it frees the attempt's user.
#[derive(Debug)]
#[non_exhaustive]
pub struct Launch {
    user: TaskUser,
    /// The task's variables, as lines of the form `NAME=VALUE`.
    pub variables: String,
    /// The arguments of the container engine. Empty for a plain process.
    pub arguments: Vec<String>,
}

impl Launcher {
    /// A launcher whose tasks get these user ids.
    #[must_use]
    pub fn new(ids: RangeInclusive<u32>, engine: ContainerEngine) -> Self {
        Self { users: UserPool::new(TaskUsers { ids, projects: [].into() }, 0), engine }
    }

    /// Prepares an attempt. The volumes of its task are in the relative directory `JOB/TASK`. The executor's own variables
    /// are `PATH`, `EDITOR` and `QUORATE_PASSWORD`, each with the value `executor`.
    ///
    /// # Errors
    /// No user id is free, or a variable cannot be passed to a container.
    pub fn prepare(&self, attempt: &TaskAttempt) -> Result<Launch, String> {
        let attempt = &mut attempt.clone();
        volumes::add_variables(Path::new(""), attempt);
        let volumes = volumes::directory(Path::new(""), attempt);

        let job = &attempt.definition;
        let user = match &volumes {
            Some(volumes) => self.users.take_for(&job.project, volumes),
            None => self.users.take(&job.project),
        };

        let secrets = attempt.specification.options().secrets.iter().filter(|it| !it.variable.is_empty());
        let text =
            |value: Option<&[u8]>| OsString::from(&*String::from_utf8_lossy(value.unwrap_or_default()));
        let secrets = Vec::from_iter(secrets.map(|it| (it.variable.clone(), text(it.value.as_deref()))));
        let executor = ["PATH", "EDITOR", "QUORATE_PASSWORD"].map(|name| (name.into(), "executor".into()));
        let mut environment = Environment::inherited(attempt, executor.into_iter(), &[]);
        environment.set_home(attempt, Path::new("work"), true);
        environment.add_own(attempt, &secrets);

        let Variables { file, arguments: mut words } = Variables::new(&environment, &secrets)?;
        if let Some(container) = &job.container {
            words.extend(arguments::fixed(self.engine, Path::new("files")));
            words.extend(volumes.iter().flat_map(|it| arguments::volumes(self.engine, it, &job.volumes)));
            words.extend(arguments::limits(&job.resources, Enforcement { cpu: true, memory: true }));
            words.extend(arguments::ports(&job.ports));
            words.extend(arguments::program(self.engine, container, &job.argv));
        }
        Ok(Launch { user: user.ok_or("no user id is free")?, variables: file, arguments: words })
    }

    /// The last volume in a task's directory is deleted.
    pub fn release(&self, volumes: &Path) {
        self.users.release(volumes);
    }

    /// The first deadline of an attempt, as its guard reads it from its arguments.
    #[must_use]
    pub fn carry_deadline(deadline: Time) -> Option<Time> {
        Terms::parse(&Terms { deadline, files: None, mode: Mode::Task }.text()).map(|terms| terms.deadline)
    }

    /// An order as the guard reads it from its pipe.
    #[must_use]
    pub fn carry_order(order: Order) -> Option<Order> {
        Order::decode(order.encode())
    }

    /// An event as the executor reads it from the guard's report. Events that no report can express are unchanged.
    #[must_use]
    pub fn carry_event(event: ProcessEvent) -> Option<ProcessEvent> {
        let report = match event {
            ProcessEvent::Started => Report::Started { process: 1 },
            ProcessEvent::Ended { end: AttemptEnd::Exited, code, message } if message.is_empty() => {
                Report::Exited { code }
            }
            other => return Some(other),
        };
        Report::parse(&report.line()).map(event_of)
    }
}

impl Launch {
    /// The id of the attempt's user.
    #[must_use]
    pub fn user(&self) -> u32 {
        self.user.account.user
    }
}
