//! Fetches images, as the `pull` of their jobs says.

use super::{
    blame::refused,
    engine::{ContainerEngine, EngineError},
};
use crate::shared::{
    limits::{ENGINE_CALL, IMAGE_PULL},
    rt::lock,
};
use quorate_core::agent::ProcessEvent;
use quorate_proto::v2;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

type Turn = Arc<tokio::sync::Mutex<()>>;

/// The images that attempts are waiting for. Those that want the same one take turns, so that it is downloaded once.
#[derive(Debug, Default)]
pub(super) struct Images(Mutex<BTreeMap<String, Turn>>);

impl Images {
    /// Returns when the engine has the image. Dropping the future ends a pull.
    pub(super) async fn provide(
        &self,
        engine: ContainerEngine,
        wanted: &v2::Container,
    ) -> Result<(), ProcessEvent> {
        let image = wanted.image.as_str();
        let inspection = ["image", "inspect", "--format={{.Id}}", "--", image];
        let may_reuse = wanted.pull() != v2::PullPolicy::Always;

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
        let Err(error) = engine.call(&["pull", "--quiet", "--", image], IMAGE_PULL).await else {
            return Ok(());
        };

        // A pull that takes too long says nothing about the engine: the job has chosen the registry.
        let message = format!("image {image} could not be pulled: {}", error.message);
        Err(refused(engine, EngineError { message, has_answered: true }).await)
    }

    fn turn(&self, image: &str) -> Turn {
        let mut turns = lock(&self.0);
        turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        Arc::clone(turns.entry(image.to_owned()).or_default())
    }
}
