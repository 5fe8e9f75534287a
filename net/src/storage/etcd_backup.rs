//! Backups in etcd's format, as [`Saved`] states.

use super::{frames::SnapshotHeader, identity::Identity, saved::Saved};
use quorate_core::{
    contract::LogPosition,
    types::{ClusterId, NodeId, StorageId, Term},
};
pub use quorate_etcd_files::{
    Error, Source,
    bolt::{SIGNATURE_BYTES, begins_as_database},
};

/// A file that was read completely.
#[derive(Debug)]
pub struct EtcdBackup {
    /// Its content. The ids in the header are 0 if the data never was in Quorate.
    pub saved: Saved,
    /// False for a copy of a member's database, in which a changed value would go unnoticed.
    pub has_checksum: bool,
}

/// Reads a file of `etcdctl snapshot save`, whether etcd or Quorate has written it.
///
/// # Errors
/// The file is cut short or damaged, or holds what Quorate cannot keep.
pub fn read(file: &str, source: &dyn Source) -> Result<EtcdBackup, Error> {
    let backup = quorate_etcd_files::backup::read(source).map_err(|problem| problem.of(file))?;

    let written = backup.header.and_then(|bytes| SnapshotHeader::decode(&bytes)).map(|(header, _)| header);
    let identity = written.map_or(Identity::new(ClusterId(0), NodeId(0), StorageId(0)), |it| it.identity);
    let term = written.map_or(Term(1), |header| header.at.term);

    let header = SnapshotHeader { identity, at: LogPosition { term, index: backup.state.index() } };
    Ok(EtcdBackup { saved: Saved { header, state: backup.state }, has_checksum: backup.has_checksum })
}
