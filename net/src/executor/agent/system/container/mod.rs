//! Tasks that run in containers, through the command line of podman or docker.
//!
//! The agent pulls the image and creates the container, which runs nothing yet. A guard runs `start --attach`, and so has the
//! output. Killing needs no engine: see [`Enclosure`].
//!
//! ```text
//! containers/NAME            in the data directory; only the executor can enter it
//! containers/NAME/files      the job's files and secrets, which the container mounts
//! containers/NAME/variables  the task's environment, until the container is created
//! ```

mod blame;
mod checks;
mod engine;
mod images;
mod instance;
mod listening;
mod proxies;

pub(super) use crate::executor::agent::launch::arguments::{ContainerEngine, Enforcement};
pub(super) use instance::{Container, LentContainer};

use super::{
    cgroups::CgroupChoice,
    data::{DataDirectory, make_private},
    guard::{Enclosure, REMOVE},
    remove::remove_tree,
};
use crate::shared::limits::{CONTAINER_CREATIONS, ENGINE_CALL};
use images::Images;
use quorate_core::{agent::ProcessEvent, offer};
use quorate_proto::{v1 as pb, v2};
use std::{fs, path::PathBuf, sync::Arc};
use tokio::sync::Semaphore;

/// What the containers of an executor share.
#[derive(Debug)]
pub(super) struct Containers {
    pub(super) engine: ContainerEngine,
    pub(super) enforcement: Enforcement,
    directory: PathBuf,
    /// The beginning of the names of this executor's containers. It has the id of the data directory.
    prefix: String,
    images: Images,
    creations: Semaphore,
}

impl Containers {
    /// Checks the engine, and removes the containers that an earlier run has left in it, except the `kept` ones.
    pub(super) async fn open(
        engine: ContainerEngine,
        cgroup: &CgroupChoice,
        data: &DataDirectory,
        kept: &[&str],
    ) -> Result<Arc<Self>, String> {
        let directory = data.containers();
        let mut enforcement = engine.probe(&directory).await?;
        if *cgroup == CgroupChoice::Off {
            enforcement = Enforcement::default();
        }

        let made = fs::create_dir_all(&directory).and_then(|()| make_private(&directory));
        made.map_err(|error| format!("{}: {error}", directory.display()))?;

        let containers = Self::new(engine, enforcement, data);
        containers.remove_leftovers(kept).await?;

        tracing::info!(%engine, "tasks with an image run in containers");
        if let Some(resources) = enforcement.missing() {
            tracing::warn!(resources, "in containers, these are counted, but not enforced");
        }
        Ok(Arc::new(containers))
    }

    fn new(engine: ContainerEngine, enforcement: Enforcement, data: &DataDirectory) -> Self {
        Self {
            engine,
            enforcement,
            directory: data.containers(),
            prefix: prefix(data),
            images: Images::default(),
            creations: Semaphore::new(CONTAINER_CREATIONS),
        }
    }

    /// After a restart in place. The containers that are not `kept` were never started, or have ended.
    pub(super) fn resume(
        engine: ContainerEngine,
        enforcement: Enforcement,
        data: &DataDirectory,
        kept: &[&str],
    ) -> Arc<Self> {
        for name in kill_leftovers(data, kept) {
            tokio::spawn(instance::keep_removing(engine, name));
        }
        Arc::new(Self::new(engine, enforcement, data))
    }

    /// The labels that tell the masters of the engine.
    pub(super) fn labels(&self) -> impl Iterator<Item = pb::Pair> {
        let label = |name: &str, value: &str| pb::Pair { name: name.to_owned(), value: value.to_owned() };
        let unenforced = self.enforcement.missing().map(|it| label(ContainerEngine::UNENFORCED, it));
        unenforced.into_iter().chain([label(offer::CONTAINERS, self.engine.name())])
    }

    /// Fetches an image ahead. A fault of this machine is none of the image, and shows when a task starts here.
    pub(super) async fn fetch(&self, wanted: &v2::Container) -> Result<(), String> {
        match self.images.provide(self.engine, wanted).await {
            Err(ProcessEvent::NotStarted { message }) => Err(message),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    pub(super) fn digest(&self, image: &str) -> Option<String> {
        self.images.digest(image)
    }

    async fn remove_leftovers(&self, kept: &[&str]) -> Result<(), String> {
        let names = self.engine.call(&["ps", "--all", "--format={{.Names}}"], ENGINE_CALL).await;
        let names = names.map_err(|error| error.message)?;

        for name in names.lines().filter(|it| it.starts_with(&self.prefix) && !kept.contains(it)) {
            // A failure does not stop the executor: the container is dead, and its guard may be removing it too.
            match self.engine.call(&[&REMOVE[..], &[name]].concat(), ENGINE_CALL).await {
                Ok(_) => tracing::info!(name, "removed a container of an earlier run"),
                Err(error) => {
                    tracing::warn!(name, why = error.message, "a container of an earlier run stays");
                }
            }
        }
        Ok(())
    }
}

fn prefix(data: &DataDirectory) -> String {
    format!("quorate-{:012x}-", data.id())
}

/// Kills the containers that have outlived both an earlier run and their guards, and removes their files. This needs no engine.
/// Returns their names.
pub(super) fn kill_leftovers(data: &DataDirectory, kept: &[&str]) -> Vec<String> {
    let mut names = Vec::new();
    let entries = fs::read_dir(data.containers()).into_iter().flatten().flatten();
    let enclosures = entries.map(|entry| Enclosure::new(entry.path()));

    for enclosure in
        enclosures.filter(|it| it.name().starts_with(&prefix(data)) && !kept.contains(&it.name()))
    {
        if enclosure.kill() {
            tracing::warn!(name = enclosure.name(), "killed a container of an earlier run");
        }
        super::data::tell(&remove_tree(&enclosure.directory));
        names.push(enclosure.name().to_owned());
    }
    names
}
