//! Some changes of a service take effect in place. Any other change creates a version, which replaces the tasks.

use super::Jobs;
use crate::{
    judge::{Judge, Promise},
    status::JobStatus,
};
use quorate_core::types::JobId;
use quorate_proto::v2;

impl Jobs {
    /// `definition` has only the keys that make up a version. `before` is `None` if the request has changed nothing.
    pub(super) fn check_version(
        &mut self,
        judge: &mut Judge<'_>,
        id: &JobId,
        before: Option<&JobStatus>,
        definition: v2::JobDefinition,
    ) {
        let Some((job, before)) = self.jobs.get_mut(id).zip(before) else { return };
        let version = job.status.version;

        if let Some(old) = job.definitions.get(&before.version) {
            let is_in_place = *old == definition;
            judge.check(Promise::VersionJustified, is_in_place == (version == before.version), || {
                let change = if is_in_place { "takes effect in place" } else { "needs new tasks" };
                format!(
                    "job {id} goes from version {} to {version} with a change that {change}",
                    before.version
                )
            });
        }
        job.definitions.insert(version, definition);
    }
}
