//! The durable data of a node: a write-ahead log in segments, and snapshots, in one directory on a [`Disk`].
//!
//! * [`disk`]: the operations needed, on real files and in memory.
//! * [`identity`]: the owner of a directory.
//! * [`record`], [`batch`], [`segment`]: the format of the log. [`shape`]: the rules that its entries must follow.
//! * [`scan`], [`recovery`]: reading the log, and telling an interrupted write from damage. [`wal`]: writing it.
//! * [`recycle`]: files for segments, prepared before they are needed. [`begun`]: which segment was begun last.
//! * [`frames`], [`snapshots`]: snapshot files. [`choice`]: which of them a start uses. [`values`]: the files of values
//!   that checkpoints list.
//! * [`inspect`]: looking into the directory of a stopped master. `damaged`: one that needs a peer to open again.
//! * [`saved`], [`restore`], [`survivor`]: directories for a new cluster, made from a snapshot file or from a surviving directory.
//!   [`heir`]: creating them atomically. [`lineage`]: where a cluster comes from. [`salvage`]: a survivor with lost values.
//! * [`own`]: which files belong to a master. [`differs`]: a directory whose state differs from the majority's.
//! * `provenance`: the ancestors of a cluster, and the mark of a fenced directory.
//! * [`scrub`]: checking files that are no longer written. [`space`]: limits of disk space.
//!
//! # Guarantees
//! When [`Storage::write`] returns `Ok`, its data survives any crash or power loss. Of an interrupted batch, everything
//! survives, or at most its term and vote.
//!
//! Corruption of durable data is found and refused, and so is the loss of a whole segment. Only after a power
//! loss can corruption of the last batches look like a torn write: `begun/tail.rs` says what happens then.
//!
//! No valid byte is overwritten, and no segment is written by two runs: each run begins a new segment, and repeats in it whatever no
//! completed sync has confirmed. So a failed sync, after which a system may show bytes that are not on the disk, does no harm across a
//! restart.

pub mod batch;
pub mod begun;
pub mod choice;
pub(crate) mod damaged;
pub mod differs;
pub mod directory;
pub mod disk;
pub mod error;
pub mod etcd_backup;
pub mod frames;
pub mod heir;
pub mod identity;
pub mod inspect;
pub mod lineage;
pub mod own;
pub(crate) mod provenance;
pub mod record;
pub mod recovery;
pub mod recycle;
pub mod restore;
pub mod salvage;
pub mod saved;
pub mod scan;
pub mod scrub;
pub mod segment;
pub mod shape;
pub mod snapshots;
pub mod space;
pub mod survivor;
pub mod values;
pub mod wal;

#[cfg(test)]
mod tests;

#[cfg(not(madsim))]
pub use disk::file::{FileDisk, make_directory, others_may_read, private_file};
pub use disk::{Disk, memory::MemoryDisk};
pub use error::{DiskError, OpenError, StorageError};
pub use identity::Identity;
pub use inspect::{Report, verify};
pub use recycle::Helper;
pub use snapshots::SnapshotStore;
pub use space::SpaceLimits;
pub use values::ValueMemory;
pub use wal::{Storage, StorageOptions};
