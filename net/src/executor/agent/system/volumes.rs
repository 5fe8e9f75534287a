//! The directories that outlive the attempts of a task: `volumes/JOB/TASK/NAME` in the data directory.
//!
//! The directory `TASK` belongs to the executor, so a task cannot replace a volume by a link. With `task_users`, a volume
//! belongs to its task's user, and no other task gets that user's id until the volume is deleted.

use super::{
    container::ContainerEngine,
    data::{make_private, make_reachable},
    fault::not_started,
    remove::remove_tree,
};
use crate::executor::agent::{
    launch::{
        user_pool::{TaskUser, UserPool},
        volumes::directory,
    },
    machine::TaskAttempt,
};
use quorate_core::{agent::ProcessEvent, command::is_volume_name, types::JobId};
use quorate_proto::{message, v2};
use std::{
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

/// The user of an image is not known here. On the host, the private directory above keeps other users out.
const CONTAINER_MODE: u32 = 0o777;
const PROCESS_MODE: u32 = 0o700;

#[derive(Debug)]
pub(super) struct Volumes {
    pub(super) directory: PathBuf,
    users: Option<Arc<UserPool>>,
    /// Held while the directories above a volume are created or removed.
    parents: Mutex<()>,
}

impl Volumes {
    /// Finds the volumes in `directory`, and reserves the ids of their owners. This must come before any task gets a user.
    pub(super) fn open(directory: PathBuf, users: Option<Arc<UserPool>>) -> (Self, Vec<v2::VolumeName>) {
        let mut names = Vec::new();
        for (job, path) in subdirectories(&directory, JobId::parse) {
            for (task, path) in subdirectories(&path, |name| name.parse().ok()) {
                for (name, volume) in
                    subdirectories(&path, |name| is_volume_name(name).then(|| name.to_owned()))
                {
                    if let (Some(users), Ok(found)) = (&users, fs::metadata(volume)) {
                        users.reserve(found.uid(), &path);
                    }
                    names.push(message!(v2::VolumeName { job: job.to_string(), task: task, name: name }));
                }
            }
        }
        (Self { directory, users, parents: Mutex::default() }, names)
    }

    /// Creates the volumes that an attempt's task does not have yet, and gives all of them to its user. This blocks.
    pub(super) fn provide(&self, attempt: &TaskAttempt, user: Option<&TaskUser>) -> Result<(), ProcessEvent> {
        let Some(directory) = directory(&self.directory, attempt) else { return Ok(()) };
        let mode = if attempt.definition.container.is_some() { CONTAINER_MODE } else { PROCESS_MODE };

        for volume in &attempt.definition.volumes {
            let path = directory.join(&volume.name);
            // No other executor has the volume, so every failure counts as one of the task.
            let failed = |error| not_started(false, format!("volume {}: {error}", path.display()));

            self.ensure(&path, volume.has_data, mode).map_err(failed)?;
            match user {
                Some(user) => give(&path, user),
                None => make_private(&directory),
            }
            .map_err(failed)?;
        }
        Ok(())
    }

    fn ensure(&self, volume: &Path, has_data: bool, mode: u32) -> io::Result<()> {
        match fs::symlink_metadata(volume) {
            Ok(found) if found.is_dir() => return Ok(()),
            Ok(_) => {
                return Err(io::Error::other("it is not a directory; to use another disk, mount it there"));
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Err(_) if has_data => {
                return Err(io::Error::other(
                    "its data is missing; restore it, or run `quorate volume delete` to start with an empty volume",
                ));
            }
            Err(_) => {}
        }

        let _parents = crate::shared::rt::lock(&self.parents);
        DirBuilder::new().recursive(true).mode(PROCESS_MODE).create(volume)?;
        fs::set_permissions(volume, Permissions::from_mode(mode))?;
        // What a task syncs in its volume must still be reachable after a power failure.
        volume.ancestors().skip(1).take(4).try_for_each(|above| File::open(above)?.sync_all())
    }

    /// Deletes a volume that no attempt uses. The error says why some of it is left.
    pub(super) async fn delete(
        self: Arc<Self>,
        volume: v2::VolumeName,
        engine: Option<ContainerEngine>,
    ) -> Result<(), String> {
        let job = JobId::parse(&volume.job).filter(|_| is_volume_name(&volume.name));
        let job = job.ok_or("its name is not valid")?;
        let path = self.directory.join(format!("{job}/{}/{}", volume.task, volume.name));

        let remove = || {
            let (volumes, path) = (Arc::clone(&self), path.clone());
            async move { tokio::task::spawn_blocking(move || volumes.remove(&path)).await? }
        };
        let mut removed = remove().await;
        if let (Err(_), Some(engine)) = (&removed, engine)
            && engine.reclaim(&path).await
        {
            removed = remove().await;
        }
        removed.map_err(|error| error.to_string())
    }

    fn remove(&self, volume: &Path) -> io::Result<()> {
        if let Some(left) = remove_tree(volume).first() {
            return Err(io::Error::other(left.to_string()));
        }

        let _parents = crate::shared::rt::lock(&self.parents);
        let task = volume.parent().expect("a volume is in its task's directory");
        if fs::remove_dir(task).is_ok() {
            self.users.iter().for_each(|users| users.release(task));
            _ = task.parent().map(fs::remove_dir);
        }

        // Otherwise the volume could come back after a power failure.
        let above = volume.ancestors().find_map(|above| File::open(above).ok());
        above.map_or(Ok(()), |above| above.sync_all())
    }
}

/// Makes a volume the user's. A volume normally keeps its user, so its files are visited only after a change of settings.
fn give(volume: &Path, user: &TaskUser) -> io::Result<()> {
    let found = fs::metadata(volume)?;
    if (found.uid(), found.gid()) != (user.account.user, user.account.group) {
        make_private(volume)?;
        user.account.take_over(volume)?;
    }
    make_reachable(volume, 3)
}

/// The directories in `path` whose names `parse` accepts.
fn subdirectories<T>(path: &Path, parse: impl Fn(&str) -> Option<T>) -> Vec<(T, PathBuf)> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let directories = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    directories.filter_map(|entry| Some((parse(entry.file_name().to_str()?)?, entry.path()))).collect()
}
