//! Runs a job, and kills the leader and then an executor.

mod checks;
mod panel;
mod probe;
mod scene;
mod story;
mod task_log;
mod view;

use super::{screen::Screen, summary::Summary};
use crate::{cluster::Client, failure::Failure, local::LocalCluster};
use std::{path::Path, sync::Arc};
use story::Story;
use task_log::TaskLog;
use tokio::sync::watch;
use view::View;

/// Enough for one executor to run all tasks.
pub(super) const SLOTS: u32 = story::TASKS;

/// Plays the demo on a cluster that has just started.
///
/// # Errors
/// A step failed.
pub(super) async fn play(
    local: &mut LocalCluster,
    cluster: Client,
    directory: &Path,
    screen: &Arc<Screen>,
) -> Result<Summary, Failure> {
    let (sender, view) = watch::channel(View::default());
    let task_log = TaskLog::new(&directory.join("task-log"));
    let observer =
        scene::observe(cluster.clone(), story::JOB.to_owned(), Arc::new(sender), Arc::clone(screen));
    let mut story = Story { local, cluster, view, task_log, screen: Arc::clone(screen) };

    let facts = tokio::select! {
        facts = story.tell() => facts?,
        () = observer => return Err(Failure::refused("the observer ended")),
    };

    Ok(checks::summary(&facts, &story.task_log, screen.seconds()))
}
