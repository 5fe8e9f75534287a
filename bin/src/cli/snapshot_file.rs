//! Reads and writes snapshots: in a file, a pipe, a device, or stdout and stdin (`-`).

use crate::{
    cluster::{
        ClientStream,
        storage::{
            DiskError,
            etcd_backup::{self, EtcdBackup, SIGNATURE_BYTES, Source, begins_as_database},
            frames::{BackupLabel, begins_as_snapshot},
            saved::{Saved, SavedError, check_saved, read_saved, read_saved_file},
        },
    },
    config::encoding,
    failure::Failure,
    output,
};
use futures::StreamExt as _;
use quorate_maintenance::backups::{Identities, is_encrypted};
use quorate_proto::v1 as pb;
use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, IsTerminal as _, Read, Write},
    os::unix::fs::{FileExt, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, sync_channel},
    thread,
    time::{Duration, Instant},
};

/// How often the progress of a copy is printed.
const PROGRESS: Duration = Duration::from_secs(1);
/// The longest chain of symbolic links that is followed.
const LINKS: usize = 40;
/// The most parts that wait for the thread that checks them.
const PARTS: usize = 4;

/// A snapshot that was read completely.
pub(super) struct Checked {
    pub(super) saved: Saved,
    pub(super) size: u64,
    pub(super) label: Option<BackupLabel>,
}

/// Why a snapshot is read. A stream cannot be read again, so its values stay in memory if they are needed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Check,
    Restore,
}

fn failed(what: &'static str, path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::refused(format!("{what} {}: {error}", path.display()))
}

/// Whether this path means stdout or stdin.
pub(super) fn is_standard(path: &Path) -> bool {
    ["-", "/dev/stdout", "/dev/stdin"].iter().any(|name| path == Path::new(name))
}

/// Opens the path for writing if it is a stream. `None` if it is a regular file, or does not exist yet.
///
/// # Errors
/// Wrong use: the path is a directory, or a terminal.
pub(super) fn stream(path: &Path) -> Result<Option<Box<dyn Write>>, Failure> {
    if is_standard(path) {
        return match io::stdout().is_terminal() {
            true => Err(Failure::usage("stdout is a terminal, and a snapshot is binary data")
                .with_next("redirect the output to a file or a pipe")),
            false => Ok(Some(Box::new(io::stdout()))),
        };
    }

    match fs::metadata(path) {
        Ok(found) if found.is_dir() => {
            Err(Failure::usage(format!("{} is a directory: specify a file name", path.display())))
        }
        Ok(found) if !found.is_file() => {
            let out = File::options().write(true).open(path).map_err(failed("open", path))?;
            Ok(Some(Box::new(out)))
        }
        Ok(_) | Err(_) => Ok(None),
    }
}

/// Copies the parts that a master streams to `out`, and checks them on the way. Returns the snapshot that they make, unless
/// the master has encrypted it.
///
/// # Errors
/// Refused: the snapshot is incomplete, or cannot be written.
pub(super) async fn copy(
    parts: ClientStream<pb::SnapshotPart>,
    out: &mut dyn Write,
    path: &Path,
) -> Result<Option<Checked>, Failure> {
    let (sender, receiver) = sync_channel(PARTS);
    let name = path.display().to_string();
    let check =
        thread::spawn(move || read_stream(&name, Parts { receiver, rest: Vec::new() }, Purpose::Check));

    // An error here is returned first: the check would only report that the data ended too early.
    let is_plain = write_parts(parts, out, path, |data| drop(sender.send(data))).await?;
    drop(sender);

    let checked = check.join().map_err(|_| Failure::refused("the snapshot could not be checked"))?;
    is_plain.then(|| checked.map_err(not_whole)).transpose()
}

/// Writes each part to `out` and passes it to `seen`, and prints the progress. Returns false if the parts are encrypted.
async fn write_parts(
    mut parts: ClientStream<pb::SnapshotPart>,
    out: &mut dyn Write,
    path: &Path,
    mut seen: impl FnMut(Vec<u8>),
) -> Result<bool, Failure> {
    let mut is_plain = true;
    let mut bytes = 0;
    let mut last_progress = Instant::now();

    while let Some(next) = parts.next().await {
        let data = next?.data;
        out.write_all(&data).map_err(failed("write", path))?;
        is_plain &= bytes > 0 || !is_encrypted(&data);
        bytes += data.len();
        seen(data.to_vec());

        if last_progress.elapsed() >= PROGRESS {
            last_progress = Instant::now();
            output::note(&format!("{} MiB", bytes >> 20));
        }
    }
    out.flush().map(|()| is_plain).map_err(failed("write", path))
}

fn not_whole(error: impl Display) -> Failure {
    Failure::refused(format!("the snapshot is incomplete or corrupt: {error}"))
        .with_next("try again, or use --endpoints to connect to another master")
}

/// Saves what a master streams: into a temporary file, which is read back and then renamed.
///
/// # Errors
/// Refused: the file exists, the snapshot is incomplete, or it cannot be written.
pub(super) async fn save(
    parts: ClientStream<pb::SnapshotPart>,
    path: &Path,
    overwrite: bool,
) -> Result<Option<Checked>, Failure> {
    let file = resolve_links(path);
    let name = file.file_name().ok_or_else(|| {
        Failure::usage(format!("`{}` is not a file name: specify the file to write", path.display()))
    })?;
    let mut part = name.to_os_string();
    part.push(".part");
    let part = file.with_file_name(part);

    let mut out = begin(&part)?;
    let saved = match write_parts(parts, &mut out, &part, drop).await {
        // Read back from the file, because only that shows what was written.
        Ok(is_plain) => out.sync_all().map_err(failed("sync", &part)).and_then(|()| {
            is_plain.then(|| read(&part, Purpose::Check).map_err(|it| not_whole(it.message))).transpose()
        }),
        Err(failure) => Err(failure),
    };
    let saved = saved.inspect_err(|_| {
        // The partial file is useless. An error here does not matter: the cause is already being returned.
        let _gone = fs::remove_file(&part);
    })?;

    match fs::metadata(&file) {
        Ok(_) if !overwrite => {
            return Err(Failure::refused(format!(
                "{} was created by another process during the backup",
                file.display()
            ))
            .with_next(format!("the snapshot is in {}", part.display())));
        }
        // Keeps the mode of the file that is replaced, so that the same users can read it.
        Ok(old) => fs::set_permissions(&part, old.permissions()).map_err(failed("mode of", &part))?,
        Err(_) => {}
    }

    fs::rename(&part, &file).map_err(failed("rename", &part))?;
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = directory.unwrap_or_else(|| Path::new("."));
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(failed("sync", directory))?;
    Ok(saved)
}

/// The file to which a symbolic link leads, whether it exists or not.
fn resolve_links(path: &Path) -> PathBuf {
    let mut path = path.to_owned();
    for _ in 0..LINKS {
        let Ok(target) = fs::read_link(&path) else { break };
        path = path.parent().map_or_else(|| target.clone(), |directory| directory.join(&target));
    }
    path
}

/// Creates the temporary file, readable only by its owner. Replaces a leftover of an earlier call; refuses any other file.
fn begin(part: &Path) -> Result<File, Failure> {
    let make = || File::options().write(true).create_new(true).mode(0o600).open(part);
    let made = make().or_else(|error| {
        let left = error.kind() == io::ErrorKind::AlreadyExists && is_leftover(part);
        if left { fs::remove_file(part).and_then(|()| make()) } else { Err(error) }
    });
    made.map_err(|error| {
        failed("create", part)(error).with_next("choose another name, or move that file away")
    })
}

/// Whether a file is empty or begins as a snapshot, as one that an interrupted save has left.
fn is_leftover(part: &Path) -> bool {
    let mut begin = Vec::new();
    let read = File::open(part).and_then(|file| file.take(64).read_to_end(&mut begin));
    read.is_ok() && (begin.is_empty() || begins_as_snapshot(&begin) || is_encrypted(&begin))
}

/// Reads and checks a whole snapshot of Quorate's or of etcd's; `-` is stdin.
///
/// # Errors
/// What is wrong, and where.
pub(super) fn read(path: &Path, purpose: Purpose) -> Result<Checked, Failure> {
    read_with(path, purpose, None)
}

pub(super) fn identities(path: &Path) -> Result<Identities, Failure> {
    let text = encoding::decode(&fs::read(path).map_err(failed("read", path))?);
    let parsed = text.and_then(|text| text.parse());
    parsed.map_err(|why| Failure::usage(format!("--identity {}: {why}", path.display())))
}

/// Like [`read`], with the file of private keys that an encrypted snapshot needs.
pub(super) fn read_with(path: &Path, purpose: Purpose, identity: Option<&Path>) -> Result<Checked, Failure> {
    let identity = identity.map(identities).transpose()?;
    let name = path.display().to_string();
    let failed = |error: io::Error| SavedError::from(DiskError::new("read", &name, &error));
    let file = (!is_standard(path)).then(|| File::open(path)).transpose().map_err(failed)?;
    let is_file = file.as_ref().is_some_and(|file| file.metadata().is_ok_and(|it| it.is_file()));

    let mut stdin = io::stdin();
    let mut opened = file.as_ref();
    let source: &mut dyn Read = match &mut opened {
        Some(file) => file,
        None => &mut stdin,
    };
    let mut bytes = Vec::new();
    source.take(SIGNATURE_BYTES as u64).read_to_end(&mut bytes).map_err(failed)?;

    if is_encrypted(&bytes) {
        let next = "pass --identity with a file from `age-keygen` whose public key is in backup.recipients";
        let identity =
            identity.ok_or_else(|| Failure::usage(format!("{name} is encrypted")).with_next(next))?;
        let plain = identity.decrypt(Read::chain(&bytes[..], source));
        let plain = plain
            .map_err(|why| Failure::refused(format!("{name} cannot be decrypted: {why}")).with_next(next))?;
        return Ok(read_stream(&name, plain, purpose)?);
    }

    match (begins_as_database(&bytes), file.as_ref().filter(|_| is_file)) {
        (true, Some(file)) => read_database(&name, file),
        // A database is not read from front to back, so one from a pipe is held in memory.
        (true, None) => {
            source.read_to_end(&mut bytes).map_err(failed)?;
            read_database(&name, &bytes)
        }
        (false, Some(file)) => {
            let saved = read_saved_file(path)?;
            let size = file.size().map_err(failed)?;

            let mut end = [0; BackupLabel::BYTES];
            FileExt::read_exact_at(file, &mut end, size.saturating_sub(BackupLabel::BYTES as u64))
                .map_err(failed)?;
            Ok(Checked { saved, size, label: BackupLabel::at_end(&end) })
        }
        (false, None) => Ok(read_stream(&name, Read::chain(&bytes[..], source), purpose)?),
    }
}

fn read_database(name: &str, source: &dyn Source) -> Result<Checked, Failure> {
    let EtcdBackup { saved, has_checksum } = etcd_backup::read(name, source)?;
    if !has_checksum {
        output::note(&format!(
            "{name} has no checksum: if it is a copy of an etcd member's `db` file, it lacks any writes that were only in that member's log"
        ));
    }
    Ok(Checked { saved, size: source.size()?, label: None })
}

/// Reads and checks a snapshot from a stream.
fn read_stream(name: &str, mut from: impl Read, purpose: Purpose) -> Result<Checked, SavedError> {
    // Only the header is read twice, so it is enough to keep the bytes from the present offset on.
    let mut begin = 0;
    let mut bytes = Vec::new();
    let read = |offset: u64, length: usize| {
        let passed = usize::try_from(offset.saturating_sub(begin)).unwrap_or(usize::MAX).min(bytes.len());
        bytes.drain(..passed);
        begin = offset;

        let missing = length.saturating_sub(bytes.len());
        let read = from.by_ref().take(missing as u64).read_to_end(&mut bytes);
        read.map_err(|error| DiskError::new("read", name, &error))?;
        Ok(bytes.get(..length).unwrap_or(&bytes).to_vec())
    };

    let saved = match purpose {
        Purpose::Check => check_saved(name, read)?,
        Purpose::Restore => read_saved(name, read)?,
    };
    Ok(Checked { saved, size: begin + bytes.len() as u64, label: BackupLabel::at_end(&bytes) })
}

/// Reads the parts of a snapshot from a channel.
struct Parts {
    receiver: Receiver<Vec<u8>>,
    rest: Vec<u8>,
}

impl Read for Parts {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            match self.receiver.recv() {
                Ok(part) => self.rest = part,
                Err(_) => return Ok(0),
            }
        }

        let taken = self.rest.len().min(into.len());
        into[..taken].copy_from_slice(&self.rest[..taken]);
        self.rest.drain(..taken);
        Ok(taken)
    }
}
