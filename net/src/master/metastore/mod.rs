//! External mode: a master's files are keys in an etcd that somebody else runs. Core, log and snapshots are the same as on a disk.
//!
//! An election takes the place of the data directory's lock: of all processes for one node one leads, and the others wait. The
//! leader's token guards each of its transactions. A master also answers without writing, so its driver stops with the lease.

mod config;
mod disk;
mod files;
mod lease;
#[cfg(test)]
mod tests;

pub use config::{EtcdAccess, MetastoreConfig};
// For the simulator. They may change in any release.
#[doc(hidden)]
pub use {
    files::{EtcdFiles, FileSizes},
    lease::{ETCD_FULL, GuardedStore, Lease, OUSTED},
};

use crate::{shared::rt::select, storage::Disk};
use disk::EtcdDisk;
use std::{fmt, pin::pin, sync::Arc};

/// Exclusive access to the files of one master in an etcd. Dropping it releases them.
pub struct Metastore {
    disk: Arc<dyn Disk>,
    lease: Lease,
}

impl fmt::Debug for Metastore {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Metastore").field(&self.disk.location()).finish()
    }
}

impl Metastore {
    /// Waits until the etcd answers, and no other process has the files.
    ///
    /// # Errors
    /// A setting is wrong, the etcd's limits are too low, or the prefix has keys that no master wrote.
    pub async fn open(config: MetastoreConfig) -> Result<Self, String> {
        let opened = Self::open_unless(config, std::future::pending()).await?;
        Ok(opened.expect("nothing has interrupted it"))
    }

    /// Like [`open`](Self::open), but returns `None` if `interrupt` ends first. A lease that it has won by then is given up.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub async fn open_unless(
        config: MetastoreConfig,
        interrupt: impl Future<Output = ()>,
    ) -> Result<Option<Self>, String> {
        let location = config.location();
        let mut interrupt = pin!(interrupt);
        let Some((lease, mut files)) = Lease::acquire(config, FileSizes::default(), &mut interrupt).await?
        else {
            return Ok(None);
        };

        let unopened = select! {
            () = interrupt => Ok(None),
            fitted = files.fit_limits() => match fitted {
                Ok(()) => return Ok(Some(Self { disk: Arc::new(EtcdDisk::new(files, location)), lease })),
                Err(why) => Err(format!("{location}: {why}")),
            },
        };

        // If this fails, the lease expires by itself.
        drop(lease.release().await);
        unopened
    }

    /// Opens the files for reading while another process may have them, and may delete any of them at any time.
    ///
    /// # Errors
    /// The etcd does not answer, or the files have changed while they were listed.
    pub async fn peek(config: &MetastoreConfig) -> std::io::Result<Arc<dyn Disk>> {
        let store = GuardedStore::reading(config.access.clone())?;
        let files = EtcdFiles::open(store, &config.root(), FileSizes::default()).await?;
        Ok(Arc::new(EtcdDisk::new(files, config.location())))
    }

    /// The master's files, as a disk.
    #[must_use]
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    /// Returns the check by which the driver learns that the lease has ended.
    #[cfg(not(madsim))]
    pub(crate) fn tenure(&self) -> crate::master::driver::Tenure {
        self.lease.tenure()
    }

    /// Releases the files, so that a waiting process takes over at once.
    ///
    /// # Errors
    /// The lease could not be revoked: the waiting process takes over when it expires.
    pub async fn close(self) -> Result<(), String> {
        self.lease.release().await
    }
}
