//! An executor's data directory. Only an executor writes the mark file in it, and nothing is deleted in a directory without that mark.
//!
//! ```text
//! executor             the mark: what made this directory, and its id
//! lock                 locked as long as an executor uses it
//! work/JOB/TASK/EPOCH  where attempts work
//! trash/NUMBER         what is being removed
//! attempt-output/      what attempts have written: see `logs`
//! containers/NAME      the files of containers: see `container`
//! job-resources/       local resources: see `resources`
//! results              how batch attempts have ended: a `RegisterExecutorRequest` of `quorate.v2` with only `results`
//! guards/NAME          the guards that outlive the executor: see `guard::survival`
//! volumes/             see `volumes`
//! ```

use super::remove::{Left, remove_tree};
use crate::executor::agent::{error::AgentError, resources::KEPT};
use quorate_core::types::{AttemptId, JobId};
use quorate_proto::{message, v1 as pb, v2, wire::Wire as _};
use rustix::{
    fs::{FlockOperation, OFlags, flock},
    io::Errno,
};
use std::{
    fs::{self, DirBuilder, File, OpenOptions, Permissions},
    io::{self, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

const MARK: &str = "executor";
/// The mark file while it is written.
const MARK_ASIDE: &str = "executor.new";
const MARK_TEXT: &str = "quorate executor directory 1 ";
const RESULTS: &str = "results";
const RESOURCES: &str = "job-resources";
const VOLUMES: &str = "volumes";
const LOCK: &str = "lock";
const WORK: &str = "work";
const TRASH: &str = "trash";
/// A new file system contains this directory.
const LOST_AND_FOUND: &str = "lost+found";
/// The size of a directory's id.
const ID_BITS: u32 = 48;
const RELOCK_PAUSE: Duration = Duration::from_millis(200);
const PRIVATE_DIRECTORY: u32 = 0o700;
const PRIVATE_FILE: u32 = 0o600;
/// The right of other users to pass through a directory, without listing it.
const OTHERS_PASS: u32 = 0o001;

/// A data directory that this process has locked.
#[derive(Debug)]
pub(super) struct DataDirectory {
    /// The path with symbolic links resolved.
    path: PathBuf,
    id: u64,
    lock: File,
}

/// The working directories in a data directory.
#[derive(Debug)]
pub(super) struct WorkDirectories {
    /// The data directory.
    path: PathBuf,
    /// The number of the last directory that was moved to the trash.
    trash: AtomicU64,
}

impl Drop for DataDirectory {
    /// Unlocks explicitly: a child that is being started shares the file until its `exec`, so closing it is not enough.
    fn drop(&mut self) {
        let _ = flock(&self.lock, FlockOperation::Unlock);
    }
}

impl DataDirectory {
    /// Creates the directory if it is missing, and locks it.
    pub(super) fn open(given: &Path) -> Result<Self, AgentError> {
        let failed = |source| AgentError::Data { path: given.to_owned(), source };
        make(given).map_err(failed)?;
        let path = fs::canonicalize(given).map_err(failed)?;

        // Checked before the first write: the directory may belong to something else.
        look(&path)?;
        let lock = lock(&path)?;
        let id = match look(&path)? {
            Some(id) => id,
            None => mark(&path).map_err(failed)?,
        };

        Ok(Self { path, id, lock })
    }

    /// Removes the working directories that an earlier run has left, except those of the attempts that have survived it.
    pub(super) fn clear(&self, survivors: &[&AttemptId]) -> Result<(), AgentError> {
        let work = self.work();
        let kept = Vec::from_iter(survivors.iter().map(|attempt| work.of(attempt)));

        let cleared = clear(&self.path.join(WORK), &kept).and_then(|()| clear(&self.path.join(TRASH), &[]));
        cleared.map_err(|source| AgentError::Data { path: self.path.clone(), source })
    }

    /// Locks the directory of an executor that has restarted in place, and leaves all in it as it is.
    pub(super) fn reopen(given: &Path) -> Result<Self, AgentError> {
        let failed = |source| AgentError::Data { path: given.to_owned(), source };
        let path = fs::canonicalize(given).map_err(failed)?;
        let id = look(&path)?.ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;

        // A child of the last program may share its lock for an instant.
        let lock = lock(&path).or_else(|_| {
            std::thread::sleep(RELOCK_PAUSE);
            lock(&path)
        })?;
        Ok(Self { path, id, lock })
    }

    /// The id of this directory: at most 48 bits, never 0. No other directory has it.
    pub(super) const fn id(&self) -> u64 {
        self.id
    }

    pub(super) fn output(&self) -> PathBuf {
        self.path.join("attempt-output")
    }

    pub(super) fn resources(&self) -> PathBuf {
        self.path.join(RESOURCES)
    }

    pub(super) fn containers(&self) -> PathBuf {
        self.path.join("containers")
    }

    pub(super) fn guards(&self) -> PathBuf {
        self.path.join("guards")
    }

    pub(super) fn volumes(&self) -> PathBuf {
        self.path.join(VOLUMES)
    }

    pub(super) fn identity(&self) -> IdentityFiles {
        IdentityFiles(self.path.clone())
    }

    /// Lets tasks of other users pass through to their working directories, and closes all else to them.
    pub(super) fn admit_tasks(&self) -> io::Result<()> {
        for directory in [self.output(), self.resources(), self.path.join(TRASH)] {
            fs::create_dir_all(&directory)?;
            make_private(&directory)?;
        }

        let mode = |path: &Path| fs::metadata(path).map(|found| found.permissions().mode());
        for directory in [&self.path, &self.path.join(WORK)] {
            fs::set_permissions(directory, Permissions::from_mode(mode(directory)? | OTHERS_PASS))?;
        }

        let is_closed = |above: &&Path| mode(above).is_ok_and(|mode| mode & OTHERS_PASS == 0);
        if let Some(closed) = self.path.ancestors().find(is_closed) {
            tracing::warn!(
                directory = %closed.display(),
                "tasks cannot pass through this, so they reach their own files only by relative paths"
            );
        }
        Ok(())
    }

    pub(super) fn work(&self) -> WorkDirectories {
        WorkDirectories { path: self.path.clone(), trash: AtomicU64::new(0) }
    }
}

/// The files that an executor's next process reports from. Every method blocks.
#[derive(Clone, Debug)]
pub(super) struct IdentityFiles(PathBuf);

impl IdentityFiles {
    /// Gives a copy its own id. The cluster knows none of its local resources under that id, so they are listed as kept.
    pub(super) fn set_id(&self, id: u64) -> io::Result<()> {
        let resources = self.0.join(RESOURCES);
        let mut names = Vec::new();
        if resources.try_exists()? {
            for entry in fs::read_dir(&resources)? {
                names.push(format!("{}\n", entry?.file_name().display()));
            }
        }
        if !names.is_empty() {
            tracing::warn!(directory = %resources.display(), "the file resources of the copy stay until you delete them");
            replace(&resources, KEPT, names.concat().as_bytes())?;
        }

        replace(&self.0, MARK, format!("{MARK_TEXT}{id:012x}\n").as_bytes())
    }

    pub(super) fn results(&self) -> io::Result<Vec<pb::AttemptReport>> {
        match fs::read(self.0.join(RESULTS)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            bytes => Ok(v2::RegisterExecutorRequest::decode(bytes?.into())?.results),
        }
    }

    pub(super) fn set_results(&self, results: Vec<pb::AttemptReport>) -> io::Result<()> {
        if results.is_empty() && !self.0.join(RESULTS).exists() {
            return Ok(());
        }
        replace(&self.0, RESULTS, &message!(v2::RegisterExecutorRequest { results: results }).encode_to_vec())
    }
}

impl WorkDirectories {
    /// The working directory of an attempt whose job names none.
    pub(super) fn of(&self, attempt: &AttemptId) -> PathBuf {
        let task = &attempt.task;
        self.path.join(WORK).join(format!("{}/{}/{}", task.job, task.number, attempt.epoch))
    }

    /// Moves an attempt's directory aside at once, so that a new attempt may use the name. Returns the removal itself, which may
    /// take long and is to run in the background.
    pub(super) fn discard(&self, attempt: &AttemptId) -> Option<impl FnOnce() + Send + use<>> {
        let directory = self.of(attempt);
        let parent = directory.parent()?.to_owned();
        match fs::canonicalize(&parent) {
            Ok(real) if real == parent => {}
            Ok(_) => {
                tell(&[Left { path: directory, why: "a link leads there".to_owned() }]);
                return None;
            }
            // The attempt had no directory.
            Err(_) => return None,
        }

        let number = self.trash.fetch_add(1, Relaxed) + 1;
        let trash = self.path.join(TRASH).join(number.to_string());
        let place = match fs::rename(&directory, &trash) {
            Ok(()) => trash,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            // The directory cannot be renamed, for instance because something is mounted there: it is removed in place.
            Err(_) => directory.clone(),
        };

        Some(move || {
            tell(&remove_tree(&place));
            // The directories of the task and the job, if they are empty now.
            for parent in directory.ancestors().skip(1).take(2) {
                let _ = fs::remove_dir(parent);
            }
        })
    }
}

/// Logs what could not be removed.
pub(super) fn tell(left: &[Left]) {
    for Left { path, why } in left {
        tracing::warn!(path = %path.display(), why, "a clean-up left this");
    }
}

/// Creates an attempt's working directory. Removes what an earlier run left there.
pub(super) fn make_place(directory: &Path) -> io::Result<()> {
    if let Some(left) = remove_tree(directory).first() {
        return Err(io::Error::other(format!("an earlier attempt left {left}")));
    }

    match fs::create_dir_all(directory) {
        // The removal of an earlier attempt may delete the task's empty directory at the same moment.
        Err(error) if error.kind() == io::ErrorKind::NotFound => fs::create_dir_all(directory),
        made => made,
    }
}

/// Lets the owner of a directory pass through the `levels` directories above it, whatever the executor's umask is.
pub(super) fn make_reachable(directory: &Path, levels: usize) -> io::Result<()> {
    for above in directory.ancestors().skip(1).take(levels) {
        let mode = fs::metadata(above)?.permissions().mode();
        fs::set_permissions(above, Permissions::from_mode(mode | OTHERS_PASS))?;
    }
    Ok(())
}

/// Closes a directory to all but its owner.
pub(super) fn make_private(directory: &Path) -> io::Result<()> {
    fs::set_permissions(directory, Permissions::from_mode(PRIVATE_DIRECTORY))
}

/// Creates the data directory so that only its owner may look into it. To let others in, change the mode of this one
/// directory: those below it have the usual modes.
fn make(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }

    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    match DirBuilder::new().mode(PRIVATE_DIRECTORY).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        made => made,
    }
}

/// Checks that an executor may use an existing directory, without changing it.
///
/// # Errors
/// The directory cannot be read, or has files that no executor has made.
pub fn check_data_directory(path: &Path) -> Result<(), AgentError> {
    look(path).map(drop)
}

/// The id of a directory; `None` if it is new, or was made by the release that wrote no marks.
fn look(path: &Path) -> Result<Option<u64>, AgentError> {
    let failed = |source| AgentError::Data { path: path.to_owned(), source };
    let foreign = |holds: String| AgentError::Foreign { path: path.to_owned(), holds };
    match fs::read(path.join(MARK)) {
        Ok(text) => {
            let id = str::from_utf8(&text).ok().and_then(parse);
            return id.map(Some).ok_or_else(|| foreign(format!("a file `{MARK}` that no executor wrote")));
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(failed(error)),
    }

    let mut strange = None;
    for entry in fs::read_dir(path).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        let known = match name.to_str() {
            Some(LOCK) => is_empty_file(&path.join(LOCK)),
            Some(MARK_ASIDE | LOST_AND_FOUND) => true,
            // A new disk may have been mounted there.
            Some(VOLUMES) => directories(&path.join(VOLUMES), &|_| false).is_ok(),
            _ => false,
        };
        if !known {
            strange.get_or_insert(name);
        }
    }

    // Another executor may have marked the directory since: then the lock decides.
    let marked = || fs::symlink_metadata(path.join(MARK)).is_ok();
    let Some(name) = strange else { return Ok(None) };
    match check_released(path) {
        Err(found) if !marked() => {
            let found = found.strip_prefix(path).ok().filter(|_| fs::symlink_metadata(&found).is_ok());
            Err(foreign(format!("`{}`", found.unwrap_or(name.as_ref()).display())))
        }
        _ => Ok(None),
    }
}

fn is_empty_file(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|found| found.is_file() && found.len() == 0)
}

/// Checks that the release without marks made this directory: `lock` is an empty file, `trash` contains only directories with
/// numbers as names, and `work` only directories of attempts.
///
/// # Errors
/// The first path that release did not make, or that is missing.
fn check_released(path: &Path) -> Result<(), PathBuf> {
    let number = |name: &str| name.parse::<u64>().is_ok();
    let job = |name: &str| JobId::parse(name).is_some();
    let work = path.join(WORK);

    if !is_empty_file(&path.join(LOCK)) {
        return Err(path.join(LOCK));
    }
    directories(&path.join(TRASH), &number)?;
    if fs::symlink_metadata(&work).is_err() {
        return Ok(());
    }

    for job in directories(&work, &job)? {
        for task in directories(&job, &number)? {
            directories(&task, &number)?;
        }
    }
    Ok(())
}

/// Lists the subdirectories of `path`. Fails at an entry that is no directory with a name that `good` accepts; `lost+found`
/// is skipped.
fn directories(path: &Path, good: &dyn Fn(&str) -> bool) -> Result<Vec<PathBuf>, PathBuf> {
    let strange = |_| path.to_owned();
    if !fs::symlink_metadata(path).map_err(strange)?.is_dir() {
        return Err(path.to_owned());
    }

    let mut found = Vec::new();
    for entry in fs::read_dir(path).map_err(strange)? {
        let entry = entry.map_err(strange)?;
        let name = entry.file_name();
        if name == LOST_AND_FOUND {
            continue;
        }
        let is_good = entry.file_type().is_ok_and(|kind| kind.is_dir()) && name.to_str().is_some_and(good);
        found.push(if is_good { entry.path() } else { return Err(entry.path()) });
    }
    Ok(found)
}

fn lock(path: &Path) -> Result<File, AgentError> {
    let failed = |source: io::Error| {
        let source = io::Error::new(source.kind(), format!("its file `{LOCK}`: {source}"));
        AgentError::Data { path: path.to_owned(), source }
    };

    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false).mode(PRIVATE_FILE);
    options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed());
    let lock = options.open(path.join(LOCK)).map_err(failed)?;

    match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(lock),
        Err(Errno::WOULDBLOCK) => Err(AgentError::Locked { path: path.to_owned() }),
        Err(error) => Err(failed(error.into())),
    }
}

/// Gives the directory its id.
fn mark(path: &Path) -> io::Result<u64> {
    let mut bytes = [0; 8];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    let id = (u64::from_le_bytes(bytes) >> (u64::BITS - ID_BITS)).max(1);

    IdentityFiles(path.to_owned()).set_id(id)?;
    Ok(id)
}

/// Writes a file under another name and renames it, so that it is never there in part.
fn replace(directory: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let aside = directory.join(format!("{name}.new"));
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(PRIVATE_FILE).open(&aside)?;
    file.write_all(content)?;
    file.sync_all()?;

    fs::rename(&aside, directory.join(name))?;
    File::open(directory)?.sync_all()
}

/// Reads the id from the text of a mark file.
fn parse(mark: &str) -> Option<u64> {
    let id = u64::from_str_radix(mark.strip_prefix(MARK_TEXT)?.trim_end(), 16).ok()?;
    (id != 0 && id < 1 << ID_BITS).then_some(id)
}

/// Creates one of the executor's own directories, or empties it of all but the `kept` directories of attempts.
fn clear(path: &Path, kept: &[PathBuf]) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if !found.is_dir() => {
            let why = "is no directory: to work on another disk, mount that there, or name a directory on it";
            return Err(io::Error::other(format!("{} {why}", path.display())));
        }
        Ok(_) if !kept.is_empty() => clear_attempts(path, kept),
        // A guard of the earlier run may still be killing processes that work there.
        Ok(_) => match remove_tree(path) {
            left if left.iter().any(|left| left.path == path) => clear_attempts(path, kept),
            left => tell(&left),
        },
        Err(_) => {}
    }
    fs::create_dir_all(path)
}

/// Empties a `work` that cannot be removed as a whole. On a mounted disk, only directories named like attempts belong to the
/// executor.
fn clear_attempts(work: &Path, kept: &[PathBuf]) {
    let below = |path: &Path, good: &dyn Fn(&str) -> bool| -> Vec<PathBuf> {
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        let own = |entry: &fs::DirEntry| entry.file_name().to_str().is_some_and(good);
        entries
            .filter(own)
            .map(|entry| entry.path())
            .filter(|path| path.is_dir() && !path.is_symlink())
            .collect()
    };
    let number = |name: &str| name.parse::<u64>().is_ok();

    for job in below(work, &|name| JobId::parse(name).is_some()) {
        for task in below(&job, &number) {
            below(&task, &number)
                .iter()
                .filter(|it| !kept.contains(it))
                .for_each(|attempt| tell(&remove_tree(attempt)));
            let _ = fs::remove_dir(task);
        }
        let _ = fs::remove_dir(job);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_core::types::{Epoch, TaskKey};
    use std::os::unix::fs::symlink;

    struct Place(PathBuf);

    impl Place {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("quorate-data-{name}-{}", std::process::id()));
            fs::create_dir(&path).unwrap();
            Self(fs::canonicalize(path).unwrap())
        }

        fn with(name: &str, files: &[(&str, &str)]) -> Self {
            let place = Self::new(name);
            for (file, text) in files {
                let file = place.0.join(file);
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                if !text.is_empty() || file.ends_with(LOCK) {
                    fs::write(file, text).unwrap();
                } else {
                    fs::create_dir(file).unwrap();
                }
            }
            place
        }
    }

    impl Drop for Place {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.0);
        }
    }

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn a_data_directory_keeps_its_id_and_only_its_owner_can_read_it() {
        let place = Place::new("new");
        let path = place.0.join("a/b");
        let first = DataDirectory::open(&path).unwrap();
        assert!((1..1 << ID_BITS).contains(&first.id()));
        assert!(matches!(DataDirectory::open(&path), Err(AgentError::Locked { .. })));
        for (name, right) in [("", 0o700), (MARK, 0o600), (LOCK, 0o600)] {
            assert_eq!(mode(&path.join(name)), right, "{name}");
        }
        let id = first.id();
        drop(first);
        assert_eq!(DataDirectory::open(&path).unwrap().id(), id);
        assert_ne!(DataDirectory::open(&place.0.join("other")).unwrap().id(), id);
    }

    #[test]
    fn a_directory_with_foreign_files_is_refused_and_left_unchanged() {
        let cases: &[&[(&str, &str)]] = &[
            &[("notes.txt", "x")],
            &[("work/thesis.txt", "x"), ("trash/old", "x"), (LOCK, "mine")],
            &[("work/thesis/1/2", ""), (LOCK, "")],
            &[("work/thesis/1/two", ""), ("trash", ""), (LOCK, "")],
            &[("work/thesis/1/file", "x"), ("trash", ""), (LOCK, "")],
            &[("trash/1", "x"), (LOCK, "")],
            &[(MARK, "my executor's address"), (LOCK, "")],
            &[(LOCK, "mine")],
        ];
        for files in cases {
            let place = Place::with("foreign", files);
            let error = DataDirectory::open(&place.0).unwrap_err();
            assert!(matches!(error, AgentError::Foreign { .. }), "{files:?}: {error}");
            let message = error.to_string();
            assert!(message.contains(&*place.0.to_string_lossy()) && message.contains("holds"), "{message}");
            for (file, text) in *files {
                let found = fs::read_to_string(place.0.join(file)).unwrap_or_default();
                assert_eq!(found, *text, "{file} of {files:?}");
                assert!(place.0.join(file).exists());
            }
            assert!(files.iter().any(|(file, _)| *file == LOCK) || !place.0.join(LOCK).exists());
        }
    }

    #[test]
    fn a_data_directory_of_the_first_release_is_adopted() {
        let files = [("work/j.1/0/17/left", "x"), ("trash/3/left", "x"), (LOCK, ""), ("agent.log", "x")];
        let place = Place::with("released", &files);
        DataDirectory::open(&place.0).unwrap().clear(&[]).unwrap();
        assert!(!place.0.join("work/j.1").exists() && !place.0.join("trash/3").exists());
        assert!(place.0.join("agent.log").exists() && place.0.join(MARK).exists());
        // A first start that was interrupted, on a new file system.
        DataDirectory::open(&Place::with("begun", &[(LOCK, ""), (LOST_AND_FOUND, "")]).0).unwrap();
    }

    #[test]
    fn links_in_the_place_of_its_directories_are_not_followed() {
        let place = Place::with("links", &[("kept/0/1/file", "x")]);
        let path = place.0.join("data");
        let data = DataDirectory::open(&path).unwrap();
        data.clear(&[]).unwrap();
        symlink(place.0.join("kept"), path.join("work/j")).unwrap();
        let task = TaskKey { job: JobId::parse("j").unwrap(), number: 0 };
        assert!(data.work().discard(&AttemptId { task, epoch: Epoch(1) }).is_none());
        drop(data);
        DataDirectory::open(&path).unwrap().clear(&[]).unwrap();
        fs::remove_dir(path.join(WORK)).unwrap();
        symlink(place.0.join("kept"), path.join(WORK)).unwrap();
        let error = DataDirectory::open(&path).unwrap().clear(&[]).unwrap_err().to_string();
        assert!(error.contains("is no directory"), "{error}");
        assert!(place.0.join("kept/0/1/file").exists());
    }
}
