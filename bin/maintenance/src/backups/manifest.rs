//! The list of the backups that one master has written to a destination. Retention deletes only files on this list.

use super::{Destination, destination::Parts, encryption::Recipients};
use quorate_net::server::Encryption as _;
use sha2::{Digest as _, Sha256};
use std::io::{self, Read};

const ENDINGS: [&str; 2] = [".snapshot", ".snapshot.age"];

/// One line of the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) name: String,
    /// When the backup was begun, in Unix milliseconds. 0: it has not been verified.
    pub(super) wall_ms: u64,
    /// A hash of the voters and the CA in the backup.
    pub(super) topology: String,
}

/// The backups of one data directory, oldest first.
#[derive(Debug)]
pub(super) struct Manifest<'a> {
    destination: &'a Destination,
    /// Is part of every name, so that masters and clusters can share a destination.
    owner: &'a str,
    entries: Vec<Entry>,
}

impl<'a> Manifest<'a> {
    /// Reads the list. A line that names a file of anybody else is left out, so that file is never deleted.
    pub(super) fn load(destination: &'a Destination, owner: &'a str) -> io::Result<Self> {
        let mut manifest = Self { destination, owner, entries: Vec::new() };
        let text = destination.read_text(&manifest.name())?.unwrap_or_default();

        let entry = |line: &str| {
            let [name, wall_ms, topology] = Vec::from_iter(line.split_whitespace()).try_into().ok()?;
            let stem = ENDINGS.iter().find_map(|ending| name.strip_suffix(ending))?;
            let time = stem.strip_prefix("quorate-")?.strip_suffix(owner)?;

            let is_plain = time.chars().all(|it| it.is_ascii_digit() || "TZ.-".contains(it));
            is_plain.then_some(Entry {
                name: name.to_owned(),
                wall_ms: wall_ms.parse().ok()?,
                topology: topology.to_owned(),
            })
        };

        // A damaged list must not stop the backups.
        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            if let Some(entry) = entry(line) {
                manifest.entries.push(entry);
            } else {
                let list = manifest.name();
                tracing::warn!(
                    list,
                    line,
                    "this line names no backup of this master, so retention ignores it"
                );
            }
        }
        Ok(manifest)
    }

    fn name(&self) -> String {
        format!(".quorate-{}.list", self.owner)
    }

    fn save(&self) -> io::Result<()> {
        let lines = self.entries.iter().map(|it| format!("{} {} {}\n", it.name, it.wall_ms, it.topology));
        self.destination.write_text(&self.name(), &lines.collect::<String>())
    }

    pub(super) fn newest(&self) -> Option<&Entry> {
        self.entries.iter().rfind(|it| it.wall_ms != 0)
    }

    /// Writes a backup and reads it back. Nothing is left of one that fails.
    pub(super) fn add(
        &mut self,
        wall_ms: u64,
        topology: &str,
        recipients: Option<&Recipients>,
        parts: Parts<'_>,
    ) -> io::Result<()> {
        let time = jiff::Timestamp::from_millisecond(wall_ms.cast_signed()).map_err(io::Error::other)?;
        let ending = ENDINGS[usize::from(recipients.is_some())];
        let name = format!("quorate-{}-{}{ending}", time.strftime("%Y%m%dT%H%M%S%.3fZ"), self.owner);
        if self.entries.iter().any(|it| it.name == name) {
            return Err(io::Error::other(format!("{name} exists already: check this machine's clock")));
        }

        // The name is listed first, so that the next attempt deletes what a crash leaves.
        self.retain(usize::MAX)?;
        self.entries.push(Entry { name: name.clone(), wall_ms: 0, topology: topology.to_owned() });
        self.save()?;

        if let Err(error) = self.write_and_verify(&name, recipients, parts) {
            drop(self.retain(usize::MAX));
            return Err(error);
        }
        self.entries.iter_mut().filter(|it| it.name == name).for_each(|it| it.wall_ms = wall_ms);
        self.save()
    }

    /// Deletes the backups that were never verified, and all but the newest `keep` of the others.
    pub(super) fn retain(&mut self, keep: usize) -> io::Result<()> {
        let verified = self.entries.iter().filter(|it| it.wall_ms != 0);
        let mut kept = Vec::from_iter(verified.rev().take(keep).cloned());
        kept.reverse();
        if kept == self.entries {
            return Ok(());
        }

        self.entries
            .iter()
            .filter(|it| !kept.contains(it))
            .try_for_each(|it| self.destination.delete(&it.name))?;
        self.entries = kept;
        self.save()
    }

    /// Compares hashes instead of decoding the backup, which would double the master's memory.
    fn write_and_verify(
        &self,
        name: &str,
        recipients: Option<&Recipients>,
        parts: Parts<'_>,
    ) -> io::Result<()> {
        let (recipients, identity) = recipients.map(Recipients::with_temporary_key).unzip();
        let mut encryptor = recipients.map(|it| it.begin());
        let (mut written, mut size) = (Sha256::new(), 0);

        let mut stored = std::iter::from_fn(|| {
            let part = match parts.next() {
                Some(Err(error)) => return Some(Err(error)),
                Some(Ok(plain)) => {
                    written.update(&plain);
                    encryptor.as_mut().map(|it| it.encrypt(&plain)).unwrap_or(plain)
                }
                None => encryptor.take()?.finish(),
            };
            size += part.len() as u64;
            Some(Ok(part))
        });
        self.destination.write(name, &mut stored)?;

        let file = self.destination.read(name, size)?;
        let read = match identity {
            Some(identity) => hash(identity.decrypt(file)?)?,
            None => hash(file)?,
        };
        if read.finalize() != written.finalize() {
            return Err(io::Error::other(format!("{name} differs from what was written")));
        }
        Ok(())
    }
}

fn hash(mut file: impl Read) -> io::Result<Sha256> {
    let (mut hash, mut buffer) = (Sha256::new(), vec![0; 1 << 16]);
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hash),
            length => hash.update(&buffer[..length]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, path::Path};

    fn backups(directory: &Path) -> Vec<String> {
        let names = fs::read_dir(directory).unwrap().map(|it| it.unwrap().file_name().into_string().unwrap());
        let mut names = Vec::from_iter(names.filter(|it| !it.starts_with('.')));
        names.sort();
        names
    }

    fn take(
        destination: &Destination,
        owner: &str,
        wall_ms: u64,
        last: io::Result<Vec<u8>>,
    ) -> io::Result<()> {
        let mut manifest = Manifest::load(destination, owner)?;
        manifest.add(wall_ms, "t", None, &mut [Ok(b"first".to_vec()), last].into_iter().fuse())?;
        manifest.retain(2)
    }

    #[test]
    fn retention_deletes_only_the_old_backups_of_its_own_master() {
        let place = tempfile::tempdir().unwrap();
        let destination = Destination::Directory(place.path().to_owned(), 0);
        let lookalike = "quorate-19700101T000000.000Z-a.snapshot";
        for name in [lookalike, "notes.snapshot"] {
            fs::write(place.path().join(name), "mine").unwrap();
        }
        fs::write(place.path().join(".quorate-a.list"), "notes.snapshot 1 t\nquorate-/../-a.snapshot 1 t\n")
            .unwrap();

        for (owner, wall_ms) in [("b", 1), ("a", 2), ("a", 3), ("a", 4)] {
            take(&destination, owner, wall_ms, Ok(Vec::new())).unwrap();
        }

        let own = ["001Z-b", "003Z-a", "004Z-a"].map(|it| format!("quorate-19700101T000000.{it}.snapshot"));
        assert_eq!(
            backups(place.path()),
            [&["notes.snapshot".to_owned(), lookalike.to_owned()], &own[..]].concat()
        );
    }

    #[test]
    fn a_failed_backup_leaves_nothing_and_displaces_none() {
        let place = tempfile::tempdir().unwrap();
        let roomy = Destination::Directory(place.path().to_owned(), 0);
        let full = Destination::Directory(place.path().to_owned(), u64::MAX);
        (1..=2).for_each(|wall_ms| take(&roomy, "a", wall_ms, Ok(Vec::new())).unwrap());
        let before = backups(place.path());

        take(&roomy, "a", 3, Err(io::Error::other("the stream was cut off"))).unwrap_err();
        take(&full, "a", 4, Ok(Vec::new())).unwrap_err();
        take(&roomy, "a", 2, Ok(Vec::new())).unwrap_err();

        assert_eq!(backups(place.path()), before);
        assert_eq!(Manifest::load(&roomy, "a").unwrap().newest().unwrap().wall_ms, 2);
    }

    #[test]
    fn a_backup_that_changes_on_the_disk_is_not_accepted() {
        let place = tempfile::tempdir().unwrap();
        let destination = Destination::Directory(place.path().to_owned(), 0);
        let damage = || {
            fs::write(place.path().join(&backups(place.path())[0]), "other").unwrap();
            None
        };

        let mut parts = std::iter::once(Ok(b"first".to_vec())).chain(std::iter::from_fn(damage));
        let error = Manifest::load(&destination, "a").unwrap().add(1, "t", None, &mut parts).unwrap_err();

        assert!(error.to_string().contains("differs"), "{error}");
        assert!(backups(place.path()).is_empty());
    }
}
