//! The files in which a master keeps where its history comes from, and that it was fenced.

use super::{
    disk::{Disk, read_all, remove_if_there},
    error::{DiskError, OpenError},
    lineage::ClusterOrigin,
};
use prost::Message as _;
use quorate_core::identity::HISTORIES_RUNBOOK;
use quorate_proto::v2::Provenance;

/// Only the existence of this file counts. It holds the reason as text, and an operator may remove it.
pub(super) const FENCED: &str = "fenced";
/// The rest of the provenance, followed by its CRC-32C.
pub(super) const ANCESTRY: &str = "ancestry";
pub(super) const ANCESTRY_ASIDE: &str = "ancestry.tmp";

/// The content of a file, if it exists. That of an unreadable one is empty.
fn read(disk: &dyn Disk, name: &str) -> Result<Option<Vec<u8>>, DiskError> {
    match read_all(disk, name) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.is_missing() => Ok(None),
        Err(error) if error.is_unreadable() => Ok(Some(Vec::new())),
        Err(error) => Err(error),
    }
}

fn decode(bytes: &[u8]) -> Option<Provenance> {
    let (body, checksum) = bytes.split_last_chunk()?;
    Provenance::decode(body).ok().filter(|_| crc32c::crc32c(body).to_le_bytes() == *checksum)
}

/// Reads the provenance of a directory, which includes its lineage.
#[cfg_attr(madsim, allow(dead_code, reason = "only a master on real files starts with it"))]
pub(crate) fn load(disk: &dyn Disk) -> Result<Provenance, OpenError> {
    let stored = read(disk, ANCESTRY)?.map(|bytes| decode(&bytes));
    if stored == Some(None) {
        tracing::error!(file = ANCESTRY, "a file is corrupt, and is ignored: check the disk");
    }

    let mut provenance = stored.flatten().unwrap_or_default();
    if let Some(ClusterOrigin { configured, from }) = ClusterOrigin::load(disk)? {
        provenance.ancestors.extend([configured.0, from.0]);
    }
    if let Some(bytes) = read(disk, FENCED)? {
        provenance.fenced = match String::from_utf8_lossy(&bytes).trim_end() {
            reason if reason.ends_with(HISTORIES_RUNBOOK) => reason.to_owned(),
            _ => format!(
                "this master is fenced: its data directory has a file `{FENCED}`; {HISTORIES_RUNBOOK}"
            ),
        };
    }
    Ok(provenance)
}

/// Stores a provenance durably. A call that has failed can be repeated.
pub(crate) fn store(disk: &dyn Disk, mut provenance: Provenance) -> Result<(), DiskError> {
    let reason = core::mem::take(&mut provenance.fenced);
    if !reason.is_empty() {
        // No temporary file, because a full disk may have space for the name only.
        if read(disk, FENCED)?.is_none() {
            disk.create(FENCED)?;
        }
        disk.sync_dir()?;
        if disk.size(FENCED)? == 0 {
            disk.append(FENCED, format!("{reason}\n").as_bytes())?;
            disk.sync(FENCED)?;
        }
    }
    if provenance.ancestors.is_empty() {
        return Ok(());
    }

    let mut bytes = provenance.encode_to_vec();
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    remove_if_there(disk, ANCESTRY_ASIDE)?;
    disk.create(ANCESTRY_ASIDE)?;
    disk.append(ANCESTRY_ASIDE, &bytes)?;
    disk.sync(ANCESTRY_ASIDE)?;

    disk.rename(ANCESTRY_ASIDE, ANCESTRY)?;
    disk.sync_dir()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::MemoryDisk;
    use quorate_core::random::Rng;
    use quorate_proto::message;

    #[test]
    fn a_provenance_survives_a_power_loss_and_a_fence_needs_no_text() {
        let fenced = format!("why; {HISTORIES_RUNBOOK}");
        let provenance = message!(Provenance { ancestors: vec![7], began_wall_ms: 9, fenced: fenced });
        for seed in 0..20 {
            let disk = MemoryDisk::new();
            store(&disk, provenance.clone()).unwrap();
            disk.power_loss(&mut Rng::new(seed, 0));
            assert_eq!(load(&disk).unwrap(), provenance);

            disk.remove(FENCED).unwrap();
            assert!(load(&disk).unwrap().fenced.is_empty());
            disk.create(FENCED).unwrap();
            assert!(load(&disk).unwrap().fenced.contains("is fenced"));
        }
    }
}
