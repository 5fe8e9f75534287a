//! Test data that the workloads share with the plan generator and the oracles: job ids, keys, users and
//! sizes.

use quorate_proto::v1 as pb;
use std::sync::Arc;

/// The key from which jobs get their secret.
pub(crate) const SECRET_KEY: &str = "secret";

/// The users whose permissions change during a run. There are as many roles as users.
pub(crate) const GUESTS: [&str; 2] = ["ann", "bob"];

/// The leader's key.
pub(crate) const ELECTION_KEY: &str = "election/members/leader";

/// Leaders write their tokens here.
pub(crate) const ELECTION_WORK: &str = "election/work";

/// The length of a string in a row: 65 rows fit into the smallest segment.
pub(crate) const TEXT_BYTES: u32 = 1_000;

/// What these rows take, each with its key.
pub(crate) const SEGMENT_BYTES: u64 = 65 * (TEXT_BYTES as u64 + 8);

/// The tick that nobody can have reached.
pub(crate) const UNREACHED: u64 = u64::MAX;

/// Clients choose ids up to this one, and use them again.
pub(crate) const CHOSEN_IDS: i64 = 2;

/// The label that some executors have, and that some jobs must not meet.
pub(crate) const SPOT: &str = "spot";

/// The configs of the migration tasks that write to a database: one from DM's OpenAPI, and one from a file.
pub(crate) const DATABASE_CONFIGS: [&str; 2] = [
    r#"{"name":"d0","task_mode":"all","target_config":{"host":"target","port":3306,"user":"root"}}"#,
    r#"{"migration":{"target":{"host":"target","port":3306,"user":"root"}}}"#,
];

/// The ids of the services that users apply.
pub(crate) const SERVICES: [&str; 2] = ["web", "api"];
/// The ids of their jobs with a JobMaster.
pub(crate) const ENGINES: [&str; 2] = ["flow-0", "flow-1"];
/// The ids of their system jobs.
pub(crate) const SYSTEM_JOBS: [&str; 2] = ["logs", "probe"];
/// The time between two runs of every schedule.
pub(crate) const SCHEDULE_PERIOD_MS: u64 = 2_000;
/// A schedule that is never due during a run.
pub(crate) const YEARLY: &str = "0 0 0 1 7 *";

/// The service that runs the website.
pub(crate) const SITE_SERVICE: &str = "site";
/// The longest retry backoff of the jobs in the website workload.
pub(crate) const SITE_BACKOFF_MAX_MS: u64 = 800;
/// The id prefix of the jobs that may preempt the backlog, but not the website.
pub(crate) const URGENT: &str = "urgent";
/// The batch job that fills the cluster of a website.
pub(crate) const BACKLOG: &str = "backlog";
/// The key with the secret of that website.
pub(crate) const SITE_SECRET: &str = "site-secret";

/// A `KeepAlive` step with a higher `luck` than this belongs to a client that only holds a lease. The difference
/// is the TTL in seconds.
pub(crate) const HOLDER_LUCK: u32 = u32::MAX - 3_600;

/// An authenticated user. `since` is the newest log entry that was known when the password was checked, or 0
/// for a certificate.
pub(crate) fn caller(user: &str, since: u64) -> Arc<pb::Caller> {
    Arc::new(pb::Caller { user: user.to_owned(), password_since: since, ..Default::default() })
}
