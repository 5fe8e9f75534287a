//! The container of one attempt, from its files to its removal.

use super::{
    super::{
        cgroups::killed_for_memory,
        data::tell,
        fault::not_started,
        guard::{Enclosure, REMOVE},
        health::{self, Verdict},
        inputs,
        remove::remove_tree,
    },
    ContainerEngine, Containers,
    blame::{refused, start_refused},
    checks::Checks,
    engine::{self, EngineError},
    listening::listens,
};
use crate::{
    executor::agent::{
        launch::{arguments, environment::Environment, variables::Variables},
        machine::TaskAttempt,
    },
    shared::{
        limits::{CONTAINER_LOOK, CONTAINER_REMOVALS, ENGINE_BRIEF_CALL, ENGINE_CALL, START_ALONE},
        rt,
    },
};
use quorate_core::{agent::ProcessEvent, offer::MEMORY};
use quorate_proto::{v1 as pb, v2};
use rustix::process::{Pid, Signal};
use serde_json::Value;
use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    process::Command,
    runtime::Handle,
    task::spawn_blocking,
    time::{Instant, sleep, timeout},
};
use walkdir::WalkDir;

const VARIABLES: &str = "variables";
/// Podman's monitor makes this file in its working directory after a kill for memory. Podman 4.3 itself does not report that.
const OUT_OF_MEMORY: &str = "oom";

/// The exit code that engines give to a container which was killed.
const KILLED: u8 = 137;

/// The container of an attempt. Dropping it removes what is left of it, in the background.
#[derive(Debug)]
pub(in crate::executor::agent) struct Container {
    shared: Arc<Containers>,
    enclosure: Enclosure,
    wanted: v2::Container,
    ports: Vec<v2::Port>,
    /// The arguments that create it.
    creation: Vec<String>,
    /// Its limit of memory, if that is enforced.
    memory: Option<u64>,
    /// Whether the engine may have it.
    may_exist: AtomicBool,
    /// Whether it keeps running when this is dropped, for the executor's next process.
    survives: AtomicBool,
    running: OnceLock<Running>,
    checks: Checks,
}

/// What the engine says of a container that it has started.
#[derive(Debug)]
struct Running {
    first: Pid,
    /// The image's `STOPSIGNAL`.
    stop_signal: String,
}

/// What the executor's next program has to know of a running container.
#[derive(serde::Serialize, serde::Deserialize)]
pub(in crate::executor::agent) struct LentContainer {
    pub(in crate::executor::agent) name: String,
    pub(in crate::executor::agent) first: i32,
    id: String,
    stop_signal: String,
}

impl Container {
    /// Writes the attempt's files and variables. This blocks, and does not call the engine. `volumes` is the directory of the
    /// task's volumes.
    pub(in crate::executor::agent) fn prepare(
        shared: Arc<Containers>,
        attempt: &TaskAttempt,
        secrets: Option<&Path>,
        volumes: Option<&Path>,
    ) -> Result<Self, ProcessEvent> {
        let task = &attempt.id.task;
        let name = format!("{}{}-{}-{:08x}", shared.prefix, task.job, task.number, rt::random() as u32);
        let mut container = Self::named(shared, attempt, &name);

        let variables = container.write_inputs(attempt, secrets)?;
        container.creation = container.arguments(attempt, variables, volumes);
        Ok(container)
    }

    fn named(shared: Arc<Containers>, attempt: &TaskAttempt, name: &str) -> Self {
        let job = &attempt.definition;
        let memory = job.resources.iter().find(|it| it.name == MEMORY);

        Self {
            enclosure: Enclosure::new(shared.directory.join(name)),
            wanted: job.container.clone().expect("only a job with an image gets a container"),
            ports: job.ports.clone(),
            creation: Vec::new(),
            memory: memory.map(|it| it.amount).filter(|_| shared.enforcement.memory),
            may_exist: AtomicBool::new(false),
            survives: AtomicBool::new(false),
            running: OnceLock::new(),
            checks: Checks::default(),
            shared,
        }
    }

    /// `None`: it is not known to run yet.
    pub(in crate::executor::agent) fn lend(&self) -> Option<LentContainer> {
        let Running { first, stop_signal } = self.running.get()?;
        Some(LentContainer {
            name: self.enclosure.name().to_owned(),
            id: self.enclosure.id.get()?.clone(),
            first: first.as_raw_pid(),
            stop_signal: stop_signal.clone(),
        })
    }

    /// The inverse of [`lend`](Self::lend).
    pub(in crate::executor::agent) fn adopt(
        shared: Arc<Containers>,
        attempt: &TaskAttempt,
        lent: LentContainer,
    ) -> Self {
        let container = Self::named(shared, attempt, &lent.name);
        container.may_exist.store(true, Relaxed);
        _ = container.enclosure.id.set(lent.id);

        if let Some(first) = Pid::from_raw(lent.first) {
            container.enclosure.adopt(first);
            _ = container.running.set(Running { first, stop_signal: lent.stop_signal });
        }
        container
    }

    pub(in crate::executor::agent) fn set_survives(&self, survives: bool) {
        self.survives.store(survives, Relaxed);
    }

    fn write_inputs(&self, attempt: &TaskAttempt, secrets: Option<&Path>) -> Result<Variables, ProcessEvent> {
        let directory = &self.enclosure.directory;
        let files = self.enclosure.mounted();
        let failed = |error| not_started(true, format!("{}: {error}", directory.display()));

        fs::create_dir_all(&files).map_err(failed)?;
        let secrets = inputs::provide(attempt, &files, secrets)?;
        open_to_all(&files).map_err(failed)?;

        let mut environment = Environment::default();
        environment.add_own(attempt, &secrets);
        let mut variables = Variables::new(&environment, &secrets).map_err(|why| not_started(false, why))?;
        if self.engine() == ContainerEngine::Docker {
            variables.keep_out_proxies(&environment, &secrets).map_err(|why| not_started(false, why))?;
        }
        inputs::write(directory, VARIABLES, variables.file.as_bytes(), 0o600).map_err(failed)?;
        Ok(variables)
    }

    fn arguments(&self, attempt: &TaskAttempt, variables: Variables, volumes: Option<&Path>) -> Vec<String> {
        let job = &attempt.definition;
        let mut words = vec![
            "create".to_owned(),
            format!("--name={}", self.enclosure.name()),
            format!("--label=quorate.job={}", attempt.id.task.job),
            format!("--env-file={}", self.enclosure.directory.join(VARIABLES).display()),
        ];

        words.extend(variables.arguments);
        words.extend(arguments::fixed(self.engine(), &self.enclosure.mounted()));
        words.extend(volumes.into_iter().flat_map(|it| arguments::volumes(self.engine(), it, &job.volumes)));
        words.extend(arguments::limits(&job.resources, self.shared.enforcement));
        let shared_memory = self.wanted.shared_memory_bytes;
        words.extend((shared_memory != 0).then(|| format!("--shm-size={shared_memory}")));
        words.extend(arguments::ports(&job.ports));
        words.extend(arguments::program(self.engine(), &self.wanted, &job.argv));
        words
    }

    fn engine(&self) -> ContainerEngine {
        self.shared.engine
    }

    /// Fetches the image, and creates the container without starting it. The future may be dropped.
    pub(in crate::executor::agent) async fn create(self: &Arc<Self>) -> Result<(), ProcessEvent> {
        self.shared.images.provide(self.engine(), &self.wanted).await?;
        let _permit = self.shared.creations.acquire().await;
        self.may_exist.store(true, Relaxed);

        // A task of its own keeps the container until the engine has answered, so that the removal cannot overtake the creation.
        let this = Arc::clone(self);
        let creation = tokio::spawn(async move {
            let words = Vec::from_iter(this.creation.iter().map(String::as_str));
            this.engine().call(&words, ENGINE_CALL).await
        });
        let created = creation.await.map_err(|error| not_started(true, error.to_string()))?;
        _ = tokio::fs::remove_file(self.enclosure.directory.join(VARIABLES)).await;

        match created {
            Ok(id) if is_id(&id) => _ = self.enclosure.id.set(id),
            Ok(other) => {
                return Err(not_started(true, format!("{} create: `{other}` is no id", self.engine())));
            }
            Err(error) => return Err(refused(self.engine(), error).await),
        }
        Ok(())
    }

    /// Makes a guard start the container.
    pub(in crate::executor::agent) fn attach(&self, guard: &mut Command) {
        guard.args([self.engine().name(), "start", "--attach", self.enclosure.name()]);
        guard.envs(engine::environment()).envs(self.enclosure.variables());
        guard.current_dir(&self.enclosure.directory);
    }

    /// Makes a guard run a health command in the container.
    pub(in crate::executor::agent) fn check(
        &self,
        mut guard: Command,
        argv: &[String],
        has_secrets: bool,
    ) -> Verdict {
        guard.args([self.engine().name(), "exec", "--", self.enclosure.name()]).args(argv);
        guard.envs(engine::environment()).current_dir(&self.enclosure.directory);
        self.checks.run(Box::pin(health::run(guard, has_secrets)))
    }

    async fn inspect(&self) -> Result<Value, String> {
        let arguments = ["inspect", "--type=container", self.enclosure.name()];
        let all = self.engine().json(&arguments, ENGINE_BRIEF_CALL).await?;
        Ok(all[0].clone())
    }

    /// Waits until the container runs, and returns its first process. The guard reports one that ends before it is seen.
    pub(in crate::executor::agent) async fn started(self: Arc<Self>) -> Result<Pid, String> {
        let late = || Err(format!("{} has not started its container within {ENGINE_CALL:?}", self.engine()));
        timeout(ENGINE_CALL, self.find_first_process()).await.unwrap_or_else(|_| late())
    }

    async fn find_first_process(&self) -> Result<Pid, String> {
        let began = Instant::now();
        let mut unseen_since = None;

        loop {
            // The pause grows, because the questions take processors from a start that is slow already.
            sleep(began.elapsed().clamp(CONTAINER_LOOK, START_ALONE)).await;
            let Some(running) = self.inspect().await.ok().as_ref().and_then(Running::of) else { continue };
            if self.enclosure.adopt(running.first) {
                return Ok(self.running.get_or_init(|| running).first);
            }

            // The engine may just not have noticed the container's end yet.
            if unseen_since.get_or_insert_with(Instant::now).elapsed() > ENGINE_BRIEF_CALL {
                return Err(format!(
                    "{} runs containers where a guard cannot see their processes",
                    self.engine()
                ));
            }
        }
    }

    /// Why a connection to this port of the host does not reach the task, if that is so.
    pub(in crate::executor::agent) fn closed_port(&self, host: u32) -> Option<String> {
        let (_, inside) = arguments::port_numbers(&self.ports).find(|(number, _)| *number == host)?;
        let is_open = listens(self.running.get()?.first, inside);
        (!is_open)
            .then(|| format!("port {inside}: nothing in the container listens there on 0.0.0.0 or [::]"))
    }

    /// Sends the image's stop signal in the background, if the container is known to run.
    pub(in crate::executor::agent) fn terminate(&self) {
        let Some(running) = self.running.get() else { return };
        let signal = format!("--signal={}", running.stop_signal);
        let name = self.enclosure.name().to_owned();
        let engine = self.engine();

        tokio::spawn(async move {
            if let Err(error) = engine.call(&["kill", &signal, &name], ENGINE_CALL).await {
                tracing::info!(name, why = error.message, "a container has not got its stop signal");
            }
        });
    }

    /// Returns when no process of the container is left, and none can start.
    pub(in crate::executor::agent) async fn kill(self: &Arc<Self>) {
        let this = Arc::clone(self);
        _ = spawn_blocking(move || this.enclosure.kill()).await;
    }

    /// How the attempt has ended. `reported` is the end of the engine's command, and `printed` the beginning of its output.
    pub(in crate::executor::agent) async fn end(
        &self,
        reported: ProcessEvent,
        printed: &[u8],
    ) -> ProcessEvent {
        let has_engine_failed = match reported {
            // The guard's command is the engine, and none of the job's.
            ProcessEvent::NotStarted { message } => return not_started(true, message),
            ProcessEvent::Ended { end, code, .. } => end == pb::AttemptEnd::Exited && code != 0,
            _ => return reported,
        };

        let state = match self.inspect().await {
            Ok(found) => found["State"].clone(),
            Err(why) if has_engine_failed && self.running.get().is_none() => return not_started(true, why),
            Err(_) => Value::Null,
        };

        let code = state["ExitCode"].as_u64().and_then(|code| u8::try_from(code).ok());
        let end = match (state["Status"].as_str(), code) {
            (Some("created" | "configured" | "initialized"), _) => {
                // The task has not run, so all output is the engine's.
                let why = engine::complaint(printed).unwrap_or_else(|| "it was killed".to_owned());
                let message = format!("{} start: {why}", self.engine());
                return start_refused(
                    self.engine(),
                    EngineError { message, has_answered: has_engine_failed },
                )
                .await;
            }
            // The container has ended by itself, whatever has become of the engine's command.
            (Some("exited" | "stopped"), Some(code)) if code != KILLED => {
                ProcessEvent::Ended { end: pb::AttemptEnd::Exited, code: code.into(), message: String::new() }
            }
            _ => reported,
        };
        self.out_of_memory(&state).await.filter(|_| !is_success(&end)).unwrap_or(end)
    }

    /// The attempt's end, if the kernel has killed a process of the container for lack of memory.
    async fn out_of_memory(&self, state: &Value) -> Option<ProcessEvent> {
        let is_marked = tokio::fs::try_exists(self.enclosure.directory.join(OUT_OF_MEMORY)).await;
        (state["OOMKilled"] == true || is_marked.unwrap_or(false)).then(|| ProcessEvent::Ended {
            end: pb::AttemptEnd::Signaled,
            code: Signal::KILL.as_raw(),
            message: killed_for_memory(self.memory),
        })
    }

    /// Tries once to remove the dead container, which frees its ports for the next attempt.
    pub(in crate::executor::agent) async fn remove(&self) {
        self.may_exist.store(!remove(self.engine(), self.enclosure.name(), ENGINE_BRIEF_CALL).await, Relaxed);
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if self.survives.load(Relaxed) {
            return;
        }

        // Without a runtime the executor is ending, and its next start removes the rest.
        let Ok(runtime) = Handle::try_current() else { return };
        let directory = self.enclosure.directory.clone();
        runtime.spawn_blocking(move || tell(&remove_tree(&directory)));

        if self.may_exist.load(Relaxed) {
            runtime.spawn(keep_removing(self.engine(), self.enclosure.name().to_owned()));
        }
    }
}

impl Running {
    fn of(inspected: &Value) -> Option<Self> {
        let state = &inspected["State"];
        let first = state["Pid"].as_u64().filter(|_| state["Running"] == true)?;

        let stop_signal = match &inspected["Config"]["StopSignal"] {
            Value::String(name) if !name.is_empty() => name.clone(),
            Value::Number(number) => number.to_string(),
            _ => "TERM".to_owned(),
        };
        Some(Self { first: Pid::from_raw(first.try_into().ok()?)?, stop_signal })
    }
}

/// Whether this is a container's whole id. A shorter text could be part of the name of another's control group.
fn is_id(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|it| it.is_ascii_hexdigit())
}

const fn is_success(event: &ProcessEvent) -> bool {
    matches!(event, ProcessEvent::Ended { end: pb::AttemptEnd::Exited, code: 0, .. })
}

pub(super) async fn keep_removing(engine: ContainerEngine, name: String) {
    for _ in 0..CONTAINER_REMOVALS {
        if remove(engine, &name, ENGINE_CALL).await {
            return;
        }
        sleep(ENGINE_BRIEF_CALL).await;
    }
}

/// Returns whether the container is gone.
async fn remove(engine: ContainerEngine, name: &str, limit: Duration) -> bool {
    let removed = engine.call(&[&REMOVE[..], &[name]].concat(), limit).await;
    removed
        .inspect_err(|error| tracing::warn!(name, why = error.message, "a dead container stays for now"))
        .is_ok()
}

/// Lets any user of the image read the files. On the host, the directory of all containers keeps others out.
fn open_to_all(files: &Path) -> io::Result<()> {
    for entry in WalkDir::new(files) {
        let entry = entry?;
        let is_executable = fs::symlink_metadata(entry.path())?.permissions().mode() & 0o100 != 0;
        fs::set_permissions(entry.path(), Permissions::from_mode(if is_executable { 0o755 } else { 0o644 }))?;
    }
    Ok(())
}
