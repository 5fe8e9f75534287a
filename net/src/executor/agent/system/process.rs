//! The real processes of attempts: each has a directory, an environment, a control group and a guard.

mod adoption;
mod early_output;
mod running;
mod survivors;

pub(super) use adoption::Adopted;
pub(super) use early_output::EarlyOutput;
pub(super) use survivors::Remains;

use super::{
    address::OwnHost,
    cgroups::{self, Group},
    container::{Container, Containers},
    data::{IdentityFiles, WorkDirectories, make_place, make_private, make_reachable, tell},
    fault::{is_of_the_machine, not_started},
    guard::{GuardCommand, Mode, Terms, enclosure, user},
    health, inputs,
    remove::remove_tree,
    restart::Restarter,
    usage::{Meter, Root},
    volumes::Volumes,
};
use crate::{
    executor::agent::{
        clock,
        launch::{
            environment::Environment,
            protocol::event_of,
            user_pool::{TaskUser, UserPool},
            volumes,
        },
        machine::{Attempt, Loan, Machine, Output, TaskAttempt},
    },
    shared::{
        limits::{LAST_OUTPUT, START_ALONE},
        rt::lock,
    },
};
use futures::{FutureExt as _, future::BoxFuture};
use quorate_core::{
    agent::{Inventory, ProcessEvent},
    types::{AttemptId, ExecutorId, Now, Time},
};
use quorate_proto::{v1 as pb, v2};
use running::{Pipes, RunningGuard, keep, orphaned};
use rustix::process::{Pid, Signal};
use std::{
    collections::BTreeSet,
    ffi::OsString,
    io,
    path::PathBuf,
    process::Stdio,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    fs,
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
    sync::RwLock,
    task::{JoinSet, spawn_blocking},
    time::timeout,
};

/// What the processes of all attempts are started with.
pub(super) struct Processes {
    pub(super) work: WorkDirectories,
    /// Working directories that are being removed.
    pub(super) removals: Mutex<JoinSet<()>>,
    pub(super) guard: GuardCommand,
    /// How many files a task may have open at a time: the limit before the executor raised its own.
    pub(super) open_files: Option<u64>,
    pub(super) cgroup: Option<PathBuf>,
    pub(super) secrets: Option<PathBuf>,
    pub(super) users: Option<Arc<UserPool>>,
    /// Variables that no task inherits.
    pub(super) withheld: &'static [&'static str],
    pub(super) containers: Option<Arc<Containers>>,
    pub(super) meter: Arc<Meter>,
    pub(super) own_host: OwnHost,
    pub(super) restarter: Option<Restarter>,
    pub(super) adopted: Mutex<Adopted>,
    /// Shared by those who have read output and not stored it yet. A restart takes it for itself.
    pub(super) outputs: Arc<RwLock<()>>,
    pub(super) identity: IdentityFiles,
    /// What the executor has found at its start, until the agent takes it.
    pub(super) inventory: Mutex<Option<Inventory>>,
    pub(super) volumes: Arc<Volumes>,
    /// Where the guards that outlive the executor have their directories. `None`: no guard does.
    pub(super) guards: Option<PathBuf>,
    /// The attempts that have a directory there.
    pub(super) surviving: Mutex<BTreeSet<AttemptId>>,
}

/// What is prepared for an attempt before it starts.
pub(super) struct Workplace {
    /// The options of its job are in `attempt.definition`.
    attempt: Arc<TaskAttempt>,
    directory: PathBuf,
    secrets: Vec<(String, OsString)>,
    /// Its control group, if it has limits that are enforced.
    group: Option<Group>,
    /// The user that it runs as, unless that is the executor's.
    user: Option<TaskUser>,
    /// Its container, if the job has an image. It then has no directory, secrets, group or user here.
    container: Option<Arc<Container>>,
}

impl Workplace {
    /// One in which nothing is prepared yet.
    fn new(attempt: Arc<TaskAttempt>) -> Self {
        Self {
            attempt,
            directory: PathBuf::new(),
            secrets: Vec::new(),
            group: None,
            user: None,
            container: None,
        }
    }
}

impl Machine for Processes {
    type Workplace = Workplace;
    type Guard = RunningGuard;

    fn now(&self) -> Now {
        clock::now()
    }

    async fn prepare(&self, attempt: &Attempt) -> Result<Workplace, ProcessEvent> {
        self.prepare_full(&TaskAttempt::new(attempt.clone(), None)).await
    }

    fn takes_tails(&self) -> bool {
        true
    }

    async fn prepare_full(&self, attempt: &TaskAttempt) -> Result<Workplace, ProcessEvent> {
        let attempt = self.complete(attempt);
        if attempt.definition.container.is_some() {
            let container = self.prepare_container(&attempt).await?;
            return Ok(Workplace { container: Some(Arc::new(container)), ..Workplace::new(attempt) });
        }

        let directory = self.prepare_directory(&attempt).await?;
        let user = self.user(&attempt)?;
        // A submitted job has no files, secrets or resources.
        let is_submitted = attempt.specification.options.is_none() && attempt.tail().is_none();
        if is_submitted && user.is_none() {
            return Ok(Workplace { directory, ..Workplace::new(attempt) });
        }

        let secrets = self.secrets.clone();
        let cgroup = self.cgroup.clone();
        let volumes = Arc::clone(&self.volumes);
        let is_own_directory = attempt.definition.working_directory.is_empty();
        let prepared = spawn_blocking(move || {
            let owner = user.as_ref().map(|it| it.account).filter(|_| is_own_directory);
            let failed = |error| not_started(true, format!("{}: {error}", directory.display()));

            volumes.provide(&attempt, user.as_ref())?;
            if owner.is_some() {
                make_reachable(&directory, 2).and_then(|()| make_private(&directory)).map_err(failed)?;
            }
            let secrets = inputs::provide(&attempt, &directory, secrets.as_deref())?;
            owner.map_or(Ok(()), |owner| owner.take_over(&directory)).map_err(failed)?;

            let group = cgroup
                .map_or(Ok(None), |below| Group::create(&below, &attempt.id, &attempt.definition.resources));
            let group = group.map_err(|error| not_started(true, format!("its control group: {error}")))?;
            Ok(Workplace { attempt, directory, secrets, group, user, container: None })
        });
        prepared.await.map_err(|error| not_started(true, error.to_string()))?
    }

    async fn fetch(&self, workplace: &Workplace) -> Result<(), ProcessEvent> {
        match &workplace.container {
            Some(container) => container.create().await,
            None => Ok(()),
        }
    }

    async fn fetch_image(&self, container: &v2::Container) -> Result<(), String> {
        self.containers.as_ref().ok_or("its executor has no --containers")?.fetch(container).await
    }

    async fn measure(&self) -> v2::Measurement {
        Arc::clone(&self.meter).next().await
    }

    fn digest(&self, image: &str) -> Option<String> {
        self.containers.as_ref()?.digest(image)
    }

    fn start(
        &self,
        _: &Attempt,
        workplace: &Workplace,
        deadline: Time,
        output: Output,
    ) -> Result<RunningGuard, ProcessEvent> {
        let attempt = &workplace.attempt;
        let mut command = self.guard(deadline);
        match &workplace.container {
            Some(container) => container.attach(&mut command),
            None => self.execute(&mut command, workplace, &attempt.definition.argv),
        }
        command.envs(workplace.group.iter().map(|group| (cgroups::VARIABLE, &group.path)));
        let mut child = command.spawn().map_err(|error| no_guard(attempt, &error))?;

        let (id, pipes) = Pipes::of(&mut child)
            .map_err(|error| not_started(true, format!("a pipe to its guard: {error}")))?;

        let container_start =
            workplace.container.clone().map(|it| self.started(&attempt.id, it).boxed().shared());
        Ok(RunningGuard { child: Some(child), container_start, ..self.connect(id, pipes, workplace, output) })
    }

    fn check(&self, _: &Attempt, workplace: &Workplace) -> BoxFuture<'static, Option<String>> {
        self.run_check(workplace, workplace.attempt.definition.health.clone().unwrap_or_default())
    }

    fn check_readiness(&self, workplace: &Workplace) -> BoxFuture<'static, Option<String>> {
        self.run_check(workplace, *workplace.attempt.definition.readiness.clone().unwrap_or_default())
    }

    async fn finish(
        &self,
        mut guard: RunningGuard,
        workplace: &Workplace,
        reported: Option<ProcessEvent>,
    ) -> ProcessEvent {
        let event = match reported {
            Some(event) => event,
            None => orphaned(guard.process, guard.id).await,
        };

        drop(guard.container_start);
        lock(&self.meter.roots).remove(&workplace.attempt.id);
        drop(guard.orders);
        match &mut guard.child {
            Some(child) => _ = child.wait().await,
            None => adoption::reap(guard.id).await,
        }
        if let Some(container) = &workplace.container {
            container.set_survives(false);
            // The guard has done this, unless it was killed.
            container.kill().await;
        }

        let printed = timeout(LAST_OUTPUT, &mut guard.output).await.ok().and_then(Result::ok);
        guard.output.abort();

        if let Some(container) = &workplace.container {
            let end = container.end(event, &printed.unwrap_or_default()).await;
            container.remove().await;
            return end;
        }

        // The guard cannot tell that the kernel has killed for memory: only the control group can.
        let is_success = matches!(event, ProcessEvent::Ended { end: pb::AttemptEnd::Exited, code: 0, .. });
        let killed = workplace.group.as_ref().filter(|_| !is_success).and_then(Group::out_of_memory);
        killed.map_or(event, |message| ProcessEvent::Ended {
            end: pb::AttemptEnd::Signaled,
            code: Signal::KILL.as_raw(),
            message,
        })
    }

    async fn restart_asked(&self) {
        match &self.restarter {
            Some(restarter) => restarter.asked().await,
            None => std::future::pending().await,
        }
    }

    fn lend(&self, guard: &mut RunningGuard, workplace: &Workplace) -> Option<Loan> {
        adoption::lend(guard, workplace)
    }

    async fn restart(&self, agent: Vec<u8>, guards: Vec<Loan>) -> io::Error {
        let restarter = self.restarter.as_ref().expect("a restart was asked for");
        match timeout(LAST_OUTPUT, self.outputs.write()).await {
            Ok(_stored) => restarter.restart(&agent, &guards),
            Err(_) => io::Error::other("its disk is slow to take the output of tasks"),
        }
    }

    fn inheritance(&self) -> Option<Vec<u8>> {
        lock(&self.adopted).agent.take()
    }

    fn adopt(&self, attempt: &TaskAttempt, output: Output) -> Option<(RunningGuard, Workplace)> {
        self.take_over(attempt, output)
    }

    fn discard(&self, attempt: &AttemptId) {
        let mut removals = lock(&self.removals);
        while removals.try_join_next().is_some() {}

        if let Some(removal) = self.work.discard(attempt) {
            removals.spawn_blocking(removal);
        }
        if let Some(directory) = self.guard_directory(attempt) {
            removals.spawn_blocking(move || tell(&remove_tree(&directory)));
        }
    }

    fn inventory(&self) -> Option<Inventory> {
        lock(&self.inventory).take()
    }

    async fn store_results(&self, results: Vec<pb::AttemptReport>) -> io::Result<()> {
        let identity = self.identity.clone();
        spawn_blocking(move || identity.set_results(results)).await?
    }

    async fn delete_volume(&self, volume: v2::VolumeName) -> Result<(), String> {
        Arc::clone(&self.volumes).delete(volume, self.containers.as_ref().map(|it| it.engine)).await
    }

    async fn change_directory(&self, id: u64) -> io::Result<()> {
        let identity = self.identity.clone();
        spawn_blocking(move || identity.set_id(id)).await?
    }

    async fn allow_survival(&self, guard: &mut RunningGuard, workplace: &Workplace) -> bool {
        self.arrange_survival(guard, workplace).await
    }

    async fn exit_asked(&self) {
        match &self.restarter {
            Some(restarter) => restarter.exit_asked().await,
            None => std::future::pending().await,
        }
    }

    async fn release_output(&self) {
        if !lock(&self.surviving).is_empty() {
            // The lock is held until the process exits, because whatever it read in the meantime would be lost.
            std::mem::forget(timeout(LAST_OUTPUT, self.outputs.write()).await);
        }
    }
}

impl Processes {
    /// Waits until the directories of all discarded attempts are removed.
    pub(super) async fn finish_removals(&self) {
        let mut removals = std::mem::take(&mut *lock(&self.removals));
        while removals.join_next().await.is_some() {}
    }

    /// The attempt with all that only its executor knows.
    fn complete(&self, attempt: &TaskAttempt) -> Arc<TaskAttempt> {
        let mut attempt = attempt.clone();
        // Until the executor has registered, all its attempts are survivors.
        if attempt.executor == ExecutorId(0) {
            attempt.set_executor(ExecutorId(lock(&self.adopted).executor));
        }

        self.own_host.add_variables(&mut attempt);
        volumes::add_variables(&self.volumes.directory, &mut attempt);
        Arc::new(attempt)
    }

    /// Begins to store a guard's output, and to measure its processes.
    fn connect(&self, id: Pid, pipes: Pipes, workplace: &Workplace, output: Output) -> RunningGuard {
        if workplace.container.is_none() {
            lock(&self.meter.roots).insert(workplace.attempt.id.clone(), Root::Guard(id));
        }

        let printed = Arc::new(pipes.printed);
        RunningGuard {
            id,
            child: None,
            orders: pipes.orders,
            reports: BufReader::new(pipes.reports).lines(),
            process: None,
            output: tokio::spawn(keep(Arc::clone(&printed), Arc::clone(&self.outputs), output)),
            printed,
            container: workplace.container.clone(),
            container_start: None,
            is_asked_to_end: false,
            survives: false,
            awaits_confirmation: false,
        }
    }

    /// Waits until a container runs, and has it measured from then on.
    fn started(
        &self,
        attempt: &AttemptId,
        container: Arc<Container>,
    ) -> impl Future<Output = Result<Pid, String>> + use<> {
        let meter = Arc::clone(&self.meter);
        let attempt = attempt.clone();

        async move {
            let first = container.started().await?;
            lock(&meter.roots).insert(attempt, Root::Container(first));
            Ok(first)
        }
    }

    /// The user of a new attempt, if tasks run as others. The job may then have only its own project's files of secrets.
    fn user(&self, attempt: &TaskAttempt) -> Result<Option<TaskUser>, ProcessEvent> {
        let Some(users) = &self.users else { return Ok(None) };
        let job = &attempt.definition;
        inputs::require_own_secrets(job)?;

        let user = match volumes::directory(&self.volumes.directory, attempt) {
            Some(volumes) => users.take_for(&job.project, &volumes),
            None => users.take(&job.project),
        };
        user.map(Some).ok_or_else(|| not_started(true, "all ids of its task_users are in use".to_owned()))
    }

    async fn prepare_container(&self, attempt: &Arc<TaskAttempt>) -> Result<Container, ProcessEvent> {
        let no_engine =
            || not_started(true, "it has an image, and its executor has no --containers".to_owned());
        let containers = self.containers.clone().ok_or_else(no_engine)?;
        if self.users.is_some() {
            inputs::require_own_secrets(&attempt.definition)?;
        }

        let attempt = Arc::clone(attempt);
        let secrets = self.secrets.clone();
        let volumes = Arc::clone(&self.volumes);
        let prepared = spawn_blocking(move || {
            volumes.provide(&attempt, None)?;
            Container::prepare(
                containers,
                &attempt,
                secrets.as_deref(),
                volumes::directory(&volumes.directory, &attempt).as_deref(),
            )
        });
        prepared.await.map_err(|error| not_started(true, error.to_string()))?
    }

    async fn prepare_directory(&self, attempt: &TaskAttempt) -> Result<PathBuf, ProcessEvent> {
        let stated = &attempt.definition.working_directory;
        if stated.is_empty() {
            let directory = self.work.of(&attempt.id);
            let place = directory.clone();
            let made = spawn_blocking(move || make_place(&place)).await;

            return match made.unwrap_or_else(|error| Err(io::Error::other(error))) {
                Ok(()) => Ok(directory),
                Err(error) => {
                    Err(not_started(true, format!("working directory {}: {error}", directory.display())))
                }
            };
        }

        let what = format!("working directory {stated}");
        match fs::metadata(stated).await {
            Ok(found) if found.is_dir() => Ok(stated.into()),
            Ok(_) => Err(not_started(false, format!("{what} is no directory"))),
            Err(error) => Err(not_started(is_of_the_machine(&error), format!("{what}: {error}"))),
        }
    }

    fn run_check(&self, workplace: &Workplace, check: v2::HealthCheck) -> BoxFuture<'static, Option<String>> {
        let attempt = &workplace.attempt;
        let command = (!check.argv.is_empty()).then(|| self.check_command(workplace, &check));

        let connected = workplace.container.as_ref().filter(|_| command.is_none());
        if let Some(why) = connected.and_then(|it| it.closed_port(check.port)) {
            return std::future::ready(Some(why)).boxed();
        }

        // A task of its own, because starting a command blocks while its directory is on a disk that hangs.
        let mut task = JoinSet::new();
        task.spawn(health::check(self.own_host.checked(attempt, &check), check, command));
        async move { task.join_next().await?.unwrap_or_else(|error| Some(error.to_string())) }.boxed()
    }

    fn check_command(&self, workplace: &Workplace, check: &v2::HealthCheck) -> health::Verdict {
        let has_secrets = !workplace.attempt.definition.secrets.is_empty();
        if let Some(container) = &workplace.container {
            // The command ends with its container, so its guard needs no deadline.
            return container.check(self.guard(Time(u64::MAX)), &check.argv, has_secrets);
        }

        let mut guard = self.guard(clock::time() + Duration::from_millis(check.timeout_ms) + START_ALONE);
        self.execute(&mut guard, workplace, &check.argv);
        health::run(guard, has_secrets).boxed()
    }

    /// Builds the command of a guard, without what it is to run, and with an empty environment.
    fn guard(&self, deadline: Time) -> Command {
        let terms = Terms { deadline, files: self.open_files, mode: Mode::Task };
        let mut command = Command::new(&self.guard.program);
        // The name in process lists. It differs from the program's, so that killing by that name does not end guards.
        command.arg0("executor:");
        command.args(&self.guard.arguments).arg(terms.text());
        command.env_clear().stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Makes a guard run `argv` as a plain process, in the attempt's directory and environment.
    fn execute(&self, command: &mut Command, workplace: &Workplace, argv: &[String]) {
        let attempt = &workplace.attempt;
        let mut environment = Environment::inherited(attempt, std::env::vars_os(), self.withheld);
        environment.set_home(attempt, &workplace.directory, workplace.user.is_some());
        environment.add_own(attempt, &workplace.secrets);

        command.args(argv);
        let Some(TaskUser { account, .. }) = &workplace.user else {
            command.envs(environment.0).env_remove(cgroups::VARIABLE).env_remove(user::ACCOUNT);
            command.env_remove(enclosure::DIRECTORY).current_dir(&workplace.directory);
            return;
        };

        command.envs(environment.0.iter().map(|(name, value)| (user::wrapped(name), value)));
        command.env(user::ACCOUNT, format!("{}:{}", account.user, account.group));
        if attempt.definition.working_directory.is_empty() {
            command.current_dir(&workplace.directory);
        } else {
            command.env(user::DIRECTORY, &workplace.directory);
        }
    }
}

/// Assigns the blame for a guard that could not be spawned. The guard is started with the job's arguments and directory: an
/// error about these is the job's fault, any other this executor's.
fn no_guard(attempt: &TaskAttempt, error: &io::Error) -> ProcessEvent {
    let bad_arguments =
        error.kind() == io::ErrorKind::InvalidInput || error.kind() == io::ErrorKind::ArgumentListTooLong;
    let bad_directory = !attempt.definition.working_directory.is_empty() && !is_of_the_machine(error);
    not_started(!bad_arguments && !bad_directory, format!("its guard: {error}"))
}
