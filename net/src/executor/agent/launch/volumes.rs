//! Where an attempt finds its volumes.

use crate::executor::agent::machine::TaskAttempt;
use quorate_proto::{v1 as pb, v2};
use std::path::{Path, PathBuf};

/// The directory below `root` with all volumes of an attempt's task. `None` if its job has no volumes.
pub(crate) fn directory(root: &Path, attempt: &TaskAttempt) -> Option<PathBuf> {
    let task = &attempt.id.task;
    // The number of a system job's task is its executor's, and changes with every registration.
    let number = if attempt.definition.r#type() == v2::JobType::System { 0 } else { task.number };
    (!attempt.definition.volumes.is_empty()).then(|| root.join(format!("{}/{number}", task.job)))
}

/// Adds the variables in which an attempt finds its volumes, unless its job sets them itself.
pub(crate) fn add_variables(root: &Path, attempt: &mut TaskAttempt) {
    let Some(directory) = directory(root, attempt) else { return };
    let job = &mut attempt.definition;

    let variables = job.volumes.iter().map(|volume| pb::Pair {
        name: format!("VOLUME_{}", volume.name.to_uppercase()),
        value: match job.container {
            Some(_) => volume.path.clone(),
            None => directory.join(&volume.name).display().to_string(),
        },
    });
    job.environment.splice(..0, variables);
}
