//! The limits and periods of renewals and scheduled backups.

use std::time::Duration;

/// How long a process waits before it tries a failed renewal or promotion again.
pub const RENEWAL_RETRY: Duration = Duration::from_secs(1);
/// The longest such wait, which doubles after each failure.
pub const RENEWAL_RETRY_MAX: Duration = Duration::from_secs(30);
/// How long a process waits for its new certificate files to be loaded.
pub const RELOAD_WAIT: Duration = Duration::from_secs(10);
/// Minimum time between two commands that report an admin's certificates, and so learn of new masters.
pub const COMMAND_REPORT_PERIOD: Duration = Duration::from_secs(2);
/// Maximum number of requests in one renewal. A CA rotation can change the files three times.
pub const RENEWAL_ROUNDS: usize = 5;

/// How often a master looks whether a backup is due.
pub const BACKUP_POLL: Duration = Duration::from_secs(1);
/// How long a master waits before it tries a failed backup again.
pub const BACKUP_RETRY: Duration = Duration::from_secs(5);
/// The longest such wait, which doubles after each failure.
pub const BACKUP_RETRY_MAX: Duration = Duration::from_secs(900);
/// Maximum number of scheduled backups that one master keeps.
pub const BACKUPS_KEPT: u64 = 1_000;
/// The size of the parts in which a backup is uploaded. S3 allows 10,000 parts.
pub const UPLOAD_PART_BYTES: usize = 16 << 20;
/// The size of the parts in which an uploaded backup is read back.
pub const DOWNLOAD_PART_BYTES: u64 = 4 << 20;
