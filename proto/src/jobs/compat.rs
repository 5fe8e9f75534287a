//! The facts about jobs that the messages of `quorate.v1` have no field for, and how those messages carry them all the same.
//! Released programs and stored records depend on these encodings. Nothing new is encoded in this way.

use crate::{v1 as pb, v2};
use prost::Message as _;

/// The path of the file in which a specification carries its [`JobExtension`](pb::JobExtension).
const EXTENSION: &[u8] = b"/extension";

/// The regular expression that stands for "the label exists": it matches any value.
pub(super) const ANY_VALUE: &str = "^";

impl pb::Job {
    /// For a schedule: why a run has failed or was left out, unless another has finished since.
    #[must_use]
    pub fn missed_run(&self) -> Option<&str> {
        let progress = self.progress();
        str::from_utf8(&progress.detail).ok().filter(|why| progress.cursor.is_some() && !why.is_empty())
    }
}

impl pb::JobProgress {
    /// The change from one version to another that is under way.
    #[must_use]
    pub fn change(&self) -> Option<&pb::Rollout> {
        self.rollout.as_ref().filter(|it| it.fallback != self.version)
    }

    /// The trial of a service's first version, until it has passed.
    #[must_use]
    pub fn trial(&self) -> Option<&pb::Rollout> {
        self.rollout.as_ref().filter(|it| it.fallback == self.version)
    }

    /// What the rollout is for, if there is one.
    #[must_use]
    pub fn rollout_kind(&self) -> v2::RolloutKind {
        match &self.rollout {
            None => v2::RolloutKind::Unspecified,
            Some(_) if self.trial().is_some() => v2::RolloutKind::Trial,
            Some(rollout) if rollout.fallback == 0 => v2::RolloutKind::Replacement,
            Some(_) => v2::RolloutKind::Change,
        }
    }
}

impl pb::JobOptions {
    /// The encoded extension, if the job has one.
    #[must_use]
    pub const fn extension_file(&self) -> Option<&pb::JobFile> {
        match self.files.as_slice() {
            [.., last] if matches!(last.path.as_bytes(), EXTENSION) => Some(last),
            _ => None,
        }
    }

    /// The job's ports, time limits and other newer options. A cluster takes no job whose extension it cannot decode.
    #[must_use]
    pub fn extension(&self) -> pb::JobExtension {
        let decoded = self.extension_file().and_then(|file| pb::JobExtension::decode(&*file.content).ok());
        decoded.unwrap_or_default()
    }

    /// Replaces the extension. An empty one leaves no trace, so that older masters take the job.
    pub fn set_extension(&mut self, extension: &pb::JobExtension) {
        if self.extension_file().is_some() {
            self.files.pop();
        }

        let content = extension.encode_to_vec();
        if !content.is_empty() {
            let path = String::from_utf8_lossy(EXTENSION).into_owned();
            self.files.push(pb::JobFile { path, content: content.into(), executable: false });
        }
    }

    /// The files for the working directory.
    #[must_use]
    pub fn own_files(&self) -> &[pb::JobFile] {
        &self.files[..self.files.len() - usize::from(self.extension_file().is_some())]
    }
}

impl pb::Reservation {
    /// Whether this is the room that a failed task keeps until it starts again.
    #[must_use]
    pub const fn is_backoff(&self) -> bool {
        self.epoch == 0 && !self.forced
    }

    /// Whether this is the room that a waiting task collects from the tasks that it has preempted.
    #[must_use]
    pub const fn is_claim(&self) -> bool {
        self.epoch == 0 && self.forced
    }
}

/// A stored pattern as a crontab writes it, with the same times.
///
/// In a crontab, day and weekday must both hold if one begins with `*`, and otherwise either is enough. A stored pattern says
/// "both" with a `+` before the weekday.
pub(super) fn crontab_of(stored: &str) -> String {
    let mut fields = Vec::from_iter(stored.split_whitespace().map(str::to_owned));
    let is_spaced_plainly = fields.join(" ") == stored;
    let [.., _, _, day, _, marked] = &mut fields[..] else { return stored.to_owned() };
    let weekday = marked.trim_start_matches('+');

    let has_star = day.starts_with('*') || weekday.starts_with('*');
    let has_any = [day.as_str(), weekday].iter().any(|field| ["*", "?"].contains(field));
    if !has_star || has_any {
        return stored.to_owned();
    }

    if !marked.starts_with('+') {
        // Version 0.2.0 has stored this, and meant "either". A range in the place of the star goes on meaning that.
        for (field, range) in [(day, "1-31"), (marked, "0-6")] {
            if field.starts_with('*') {
                field.replace_range(..1, range);
            }
        }
    } else if is_spaced_plainly {
        // The cluster joins the fields anew when it adds the sign. So with other spaces, the sign is the user's own.
        marked.remove(0);
    } else {
        return stored.to_owned();
    }
    fields.join(" ")
}
