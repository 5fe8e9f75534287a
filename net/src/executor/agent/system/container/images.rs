//! Fetches images, as the `pull` of their jobs says.

use super::{ContainerEngine, blame::refused, engine::EngineError};
use crate::shared::{
    limits::{ENGINE_CALL, IMAGE_PULL},
    rt::lock,
};
use quorate_core::agent::ProcessEvent;
use quorate_proto::v2;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex},
};

/// Images whose digests are remembered.
const PULLED_IMAGES: usize = 1_024;
/// Earlier digests of one image that are compared with its tag, each by a request to the registry.
const COMPARED_INDEXES: usize = 8;

type Turn = Arc<tokio::sync::Mutex<()>>;

/// The images that attempts are waiting for. Those that want the same one take turns, so that it is downloaded once.
#[derive(Debug, Default)]
pub(super) struct Images {
    turns: Mutex<BTreeMap<String, Turn>>,
    /// The images that were pulled by their tags, with their digests; the newest last.
    pulled: Mutex<VecDeque<(String, String)>>,
}

impl Images {
    /// Returns when the engine has the image. Dropping the future ends a pull.
    pub(super) async fn provide(
        &self,
        engine: ContainerEngine,
        wanted: &v2::Container,
    ) -> Result<(), ProcessEvent> {
        let image = wanted.image.as_str();
        let inspection = ["image", "inspect", "--format={{.Id}}", "--", image];
        // A digest never names another image, and a way back must not depend on the registry.
        let may_reuse = wanted.pull() != v2::PullPolicy::Always || image.contains('@');

        if may_reuse {
            let Err(error) = engine.call(&inspection, ENGINE_CALL).await else { return Ok(()) };
            if !error.has_answered {
                return Err(refused(engine, error).await);
            }
            if wanted.pull() == v2::PullPolicy::Never {
                let message = format!("image {image} was not found, and pull is never: {}", error.message);
                return Err(refused(engine, EngineError { message, ..error }).await);
            }
        }

        let _turn = self.turn(image).lock_owned().await;
        if may_reuse && engine.call(&inspection, ENGINE_CALL).await.is_ok() {
            return Ok(());
        }

        tracing::info!(image, "pulling");
        // Docker names the digest of the tag among its messages. Podman's are only about progress.
        let quiet = if engine == ContainerEngine::Podman { "--quiet" } else { "--quiet=false" };
        let error = match engine.call(&["pull", quiet, "--", image], IMAGE_PULL).await {
            Ok(printed) => {
                self.note_digest(engine, image, &printed).await;
                return Ok(());
            }
            Err(error) => error,
        };

        // A pull that takes too long says nothing about the engine: the job has chosen the registry.
        let message = format!("image {image} could not be pulled: {}", error.message);
        Err(refused(engine, EngineError { message, has_answered: true }).await)
    }

    /// `printed`: the output of the pull.
    async fn note_digest(&self, engine: ContainerEngine, image: &str, printed: &str) {
        lock(&self.pulled).retain(|(name, _)| name != image);
        let digest = match printed.lines().find_map(|line| line.strip_prefix("Digest: ")) {
            Some(named) => Some(named.to_owned()),
            None => digest_of(engine, image).await,
        };
        let Some(digest) = digest else {
            tracing::warn!(
                image,
                "the digest of this tag is not known, so a service's version is not pinned to it"
            );
            return;
        };

        let mut pulled = lock(&self.pulled);
        if pulled.len() >= PULLED_IMAGES {
            pulled.pop_front();
        }
        pulled.push_back((image.to_owned(), digest));
    }

    pub(super) fn digest(&self, image: &str) -> Option<String> {
        lock(&self.pulled).iter().find(|(name, _)| name == image).map(|(_, digest)| digest.clone())
    }

    fn turn(&self, image: &str) -> Turn {
        let mut turns = lock(&self.turns);
        turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        Arc::clone(turns.entry(image.to_owned()).or_default())
    }
}

/// The digest that a tag has in its repository. For a multi-architecture image that is the digest of the index, by which an
/// executor of any architecture finds its own image.
async fn digest_of(engine: ContainerEngine, image: &str) -> Option<String> {
    let inspected = engine.json(&["image", "inspect", "--", image], ENGINE_CALL).await.ok()?;
    let repository =
        image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(image, |(name, _)| name);
    let listed = inspected[0]["RepoDigests"].as_array()?.iter().filter_map(|it| it.as_str()?.split_once('@'));

    // Docker shortens `docker.io/library/`, and podman adds it.
    let own = listed.filter(|(name, _)| name.ends_with(repository) || repository.ends_with(name));
    let mut digests = Vec::from_iter(own.map(|(_, digest)| digest));
    if digests.len() <= 1 {
        return digests.pop().map(str::to_owned);
    }

    // The engine lists this architecture's manifest, and each index under which it has ever pulled the image. Only the
    // registry can tell them apart: the field `Digest` is the former in podman 5, and the oldest index in podman 4.
    let manifest =
        async |name: &str| engine.json(&["manifest", "inspect", "--", name], ENGINE_CALL).await.ok();
    let index = manifest(image).await?;
    let mut members = index["manifests"].as_array().into_iter().flatten().map(|it| &it["digest"]);
    let own_member = members.find(|member| digests.iter().any(|digest| member == digest));
    digests.retain(|digest| own_member.is_none_or(|member| member != digest));
    if let [only] = digests[..] {
        return Some(only.to_owned());
    }

    for digest in digests.into_iter().take(COMPARED_INDEXES) {
        if manifest(&format!("{repository}@{digest}")).await.is_some_and(|other| other == index) {
            return Some(digest.to_owned());
        }
    }
    None
}
