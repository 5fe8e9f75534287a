//! Keeps either program from serving stale files, in a directory that has those of both.
//!
//! | file | what it is for |
//! |---|---|
//! | `proxy` | the fence: etcd 3.4 to 3.7 do not start in a directory that has both this name and `member` |
//! | `member/taken-over` | the tag: it is lost when `member` is replaced, even by the same backup again |
//! | `taken-over-database` | the seal: the checksum of etcd's database, when that and the tag were last changed, and a checksum of these three |

use crate::{cluster::storage::private_file, failure::Failure};
use siphasher::sip::SipHasher13;
use std::{
    fs::{self, File},
    hash::Hasher as _,
    io::{self, BufRead as _, BufReader, Write as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

const FENCE: &str = "proxy";
const FENCE_TEXT: &str = "Quorate has taken over this directory, so member/ may be out of date. This file keeps etcd from starting here.\n\
    Remove it only if no member has logged `the cluster began`. Otherwise go back through a backup.\n";
const TAG: &str = "member/taken-over";
const TAG_TEXT: &str = "Quorate has taken over these files.\n";
const SEAL: &str = "taken-over-database";
const READ_BYTES: usize = 1 << 20;

/// Those files, in one data directory.
#[derive(Debug)]
pub(super) struct Safeguards {
    pub(super) directory: PathBuf,
    /// The database of etcd.
    pub(super) database: PathBuf,
}

impl Safeguards {
    pub(super) fn fence(&self) -> Result<(), Failure> {
        if self.directory.join(FENCE).exists() { Ok(()) } else { self.write(FENCE, FENCE_TEXT) }
    }

    pub(super) fn remove_fence(&self) -> Result<(), Failure> {
        let path = self.directory.join(FENCE);
        if fs::read_to_string(&path).is_ok_and(|text| text == FENCE_TEXT) {
            fs::remove_file(&path).map_err(failed("remove", &path))?;
        }
        Ok(())
    }

    /// Notes that the master was made of etcd's files as they are now.
    pub(super) fn seal(&self) -> Result<(), Failure> {
        self.write(TAG, TAG_TEXT)?;
        let tagged_at = changed_at(&self.directory.join(TAG))?;
        let facts = format!("{} {} {tagged_at}", self.checksum()?, changed_at(&self.database)?);
        self.write(SEAL, &with_checksum(&facts))
    }

    /// Version 0.3.0 has made no seal.
    pub(super) fn has_seal(&self) -> bool {
        self.directory.join(SEAL).exists()
    }

    /// Whether etcd's files were replaced since they were sealed.
    pub(super) fn is_seal_broken(&self) -> Result<bool, Failure> {
        if !self.has_seal() {
            return Ok(false);
        }
        if !self.directory.join(TAG).exists() {
            return Ok(true);
        }

        let text = self.read_seal()?;
        let mut words = text.split_whitespace();
        let checksum = words.next();
        if words.next() == Some(&changed_at(&self.database)?) {
            return Ok(false);
        }

        // A copy of the whole directory changes both times. Only then is the database read, which may have gigabytes.
        Ok(words.next() == Some(&changed_at(&self.directory.join(TAG))?)
            || checksum != Some(&self.checksum()?))
    }

    /// Damage to the seal must not pass for a restore of etcd: the operator would be asked to choose between two histories.
    fn read_seal(&self) -> Result<String, Failure> {
        let path = self.directory.join(SEAL);
        let bytes = fs::read(&path).map_err(failed("read", &path))?;
        let text = String::from_utf8_lossy(&bytes);

        match text.rsplit_once(' ') {
            Some((facts, _)) if with_checksum(facts) == text => Ok(facts.to_owned()),
            _ => Err(Failure::refused(format!("{} is damaged", path.display()))
                .with_next("it holds no data, and only shows whether etcd's files were replaced: if nobody has done that, remove it")),
        }
    }

    fn checksum(&self) -> Result<String, Failure> {
        let read = || {
            let mut file = BufReader::with_capacity(READ_BYTES, File::open(&self.database)?);
            let mut hasher = SipHasher13::new();
            while let bytes @ [_, ..] = file.fill_buf()? {
                hasher.write(bytes);
                let length = bytes.len();
                file.consume(length);
            }
            Ok(format!("{:016x}", hasher.finish()))
        };
        read().map_err(failed("read", &self.database))
    }

    /// Makes a file durable, as a whole or not at all.
    fn write(&self, name: &str, text: &str) -> Result<(), Failure> {
        let path = self.directory.join(name);
        let aside = path.with_file_name("taken-over-note.tmp");

        let write = || {
            let mut file = private_file().create(true).truncate(true).open(&aside)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&aside, &path)?;
            File::open(path.with_file_name("."))?.sync_all()
        };
        write().map_err(failed("write", &path))
    }
}

fn with_checksum(facts: &str) -> String {
    format!("{facts} {:016x}\n", SipHasher13::new().hash(facts.as_bytes()))
}

fn changed_at(path: &Path) -> Result<String, Failure> {
    let metadata = fs::metadata(path).map_err(failed("read", path))?;
    Ok(format!("{}.{:09}", metadata.mtime(), metadata.mtime_nsec()))
}

fn failed(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::refused(format!("cannot {verb} {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_seal_is_not_taken_for_replaced_files() {
        let place = std::env::temp_dir().join(format!("quorate-seal-{}", std::process::id()));
        let safeguards = Safeguards { directory: place.clone(), database: place.join("member/db") };
        fs::create_dir_all(place.join("member")).unwrap();
        fs::write(&safeguards.database, "keys").unwrap();
        safeguards.seal().unwrap();
        assert!(!safeguards.is_seal_broken().unwrap());

        let seal = fs::read(place.join(SEAL)).unwrap();
        for at in 0..seal.len() {
            let mut damaged = seal.clone();
            damaged[at] ^= 1 << (at % 8);
            fs::write(place.join(SEAL), damaged).unwrap();

            let failure = safeguards.is_seal_broken().unwrap_err();
            assert!(format!("{failure:?}").contains("is damaged"), "byte {at}: {failure:?}");
        }
        fs::remove_dir_all(place).unwrap();
    }
}
