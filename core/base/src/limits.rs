//! Every bound, by name. A request over one is refused with an error that names it, never dropped silently.

mod application;
mod enrollment;
mod jobs;
mod pieces;
mod sources;

pub use application::*;
pub use enrollment::*;
pub use jobs::*;
pub use pieces::*;
pub use sources::*;

use core::time::Duration;

/// Maximum size of an encoded client request, in bytes.
pub const REQUEST_BYTES: usize = 1_536 * 1024;
/// Highest value of `--max-request-bytes`, which sets the request size limit of the etcd API, in bytes.
pub const LARGE_REQUEST_BYTES: usize = 32 * 1024 * 1024;
/// The payload of one log entry, in bytes: a request of the largest size and its header fit.
pub const ENTRY_BYTES: usize = LARGE_REQUEST_BYTES + 512 * 1024;
/// The largest entry, and the largest part of a snapshot, that programs read which know no large requests.
pub const SMALL_ENTRY_BYTES: usize = 2 * 1024 * 1024;
/// A key with its value that comes from a file of etcd's. With its numbers, it must fit into one part of a snapshot.
pub const LOADED_KEY_BYTES: usize = ENTRY_BYTES - 1024;
/// The entries of one append message, in bytes; a single larger entry is sent alone. This and the next bounds are maxima and
/// defaults: a node's [`FlowControl`](crate::config::FlowControl) may set less.
pub const APPEND_BYTES: usize = 1024 * 1024;
/// The entries of one append message.
pub const APPEND_ENTRIES: usize = 1024;
/// Snapshot data that a node sends per second, in bytes, unless its [`Config`](crate::config::Config) says otherwise.
pub const SNAPSHOT_RATE: u64 = 64 * 1024 * 1024;
/// Unacknowledged append messages to one peer.
pub const INFLIGHT_MESSAGES: usize = 256;
/// Bytes in unacknowledged append messages to one peer.
pub const INFLIGHT_BYTES: usize = 8 * 1024 * 1024;
/// Uncommitted proposals of a leader, in bytes.
pub const UNCOMMITTED_BYTES: usize = 64 * 1024 * 1024;
/// One message between peers, encoded, in bytes: an append with its largest entry, and its header.
pub const PEER_MESSAGE_BYTES: usize = ENTRY_BYTES + APPEND_BYTES + 64 * 1024;
/// One chunk of a snapshot between peers, in bytes.
pub const SNAPSHOT_CHUNK_BYTES: usize = 512 * 1024;
/// The smallest chunk size that may be set: smaller ones would be mostly header.
pub const SNAPSHOT_CHUNK_BYTES_MIN: usize = 256;
/// Entries kept in the log behind a snapshot, so that a slow follower can catch up without one.
pub const TRAILING_ENTRIES: u64 = 5_000;
/// What a log entry counts in addition to its payload, in bytes: its header, in memory and on disk.
pub const ENTRY_HEADER_BYTES: u64 = 64;
/// A snapshot is due after this many bytes of applied entries at the earliest, unless a node's
/// [`LogBytes`](crate::config::LogBytes) say otherwise.
pub const SNAPSHOT_LOG_BYTES: u64 = 128 * 1024 * 1024;
/// Bytes of log entries kept behind a snapshot, unless a node's `LogBytes` say otherwise.
pub const TRAILING_BYTES: u64 = 64 * 1024 * 1024;
/// How large a leader's log may grow while it keeps entries for a slow follower, in bytes, unless its `LogBytes` say otherwise.
pub const HELD_BYTES: u64 = 256 * 1024 * 1024;
/// Entries that log compaction removes from memory in one step, so that requests do not wait long for it.
pub const RELEASED_ENTRIES: u64 = 32 * 1024;
/// The entries of one write to the log, in bytes; a single larger entry is written alone. Small writes show early that a slow
/// disk still makes progress.
pub const WRITE_BYTES: usize = 1024 * 1024;
/// Reads that wait for their confirmation, or until their index is applied.
pub const PENDING_READS: usize = 16 * 1024;
/// How often in one heartbeat interval a follower forwards the heartbeats of executors, and a leader starts a quorum
/// round only for them.
pub const PACED_BATCHES: u32 = 10;
/// Maximum number of requests in progress on one master, including forwarded requests.
pub const PENDING_REQUESTS: usize = 16 * 1024;
/// Requests that may wait beyond [`PENDING_REQUESTS`] if they renew leases of keys, because leases expire under any load.
pub const PENDING_KEEP_ALIVES: usize = 16 * 1024;
/// Longest request timeout that can be configured.
///
/// A node remembers each request for this long.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// A log segment on disk, in bytes; the batch that crosses this size is its last.
pub const WAL_SEGMENT_BYTES: u64 = 64 * 1024 * 1024;
/// How many times its normal size a log segment may reach while there is no disk space for the next one.
pub const WAL_SEGMENT_STRETCH: u64 = 2;
/// Unused log segments that are kept on disk, to be overwritten as new ones.
pub const WAL_SPARE_SEGMENTS: usize = 2;
/// How much of a log segment is read at once, in bytes; a larger batch is read whole.
pub const WAL_READ_BYTES: usize = 1024 * 1024;
/// The payload of one record of the log on disk, in bytes: the largest entry, or many small ones.
pub const WAL_RECORD_BYTES: usize = ENTRY_BYTES + APPEND_BYTES;
/// Snapshots kept on disk: the newest, and the one before it, which a follower may still be receiving. A transfer that takes
/// longer starts again with the newest.
pub const SNAPSHOTS_KEPT: usize = 2;
/// One record of a tape, in bytes: the largest input is a request over its own limit, which the node refuses.
pub const TAPE_RECORD_BYTES: usize = 8 * 1024 * 1024;
/// Maximum number of voters in a cluster.
pub const VOTERS: usize = 9;
/// Maximum number of learners in a cluster.
pub const LEARNERS: usize = 16;

/// Maximum size of a key in Quorate's own key-value API, in bytes.
pub const KEY_BYTES: usize = 4 * 1024;
/// Maximum size of a value in Quorate's own key-value API, in bytes.
pub const VALUE_BYTES: usize = 1024 * 1024;
/// Maximum number of items on one page of a list.
pub const PAGE_ITEMS: usize = 1_000;
/// Number of items on a page if the request sets no limit.
pub const PAGE_ITEMS_DEFAULT: usize = 100;
/// Maximum total size of the items on one page, in bytes. Further items go on the next page.
pub const PAGE_BYTES: usize = 2 * 1024 * 1024;

/// Maximum number of open client sessions.
pub const SESSIONS: usize = 10_000;
/// Up to this many unanswered proposals of a leader count as sessions that are being opened, when it decides whether to close an
/// idle one.
pub const SESSIONS_COMING: usize = 100;
/// The bits of a session's id: a JSON number holds each such id exactly.
pub const SESSION_ID_BITS: u32 = 48;
/// Number of responses that a session retains for retries.
pub const SESSION_REPLIES: usize = 256;
/// Total size of the responses that a session retains, in bytes. The oldest are discarded first.
pub const SESSION_REPLY_BYTES: usize = 4 * 1024 * 1024;

/// Share of the leader's log that a learner must hold to become a voter, in percent.
pub const PROMOTED_PERCENT: u64 = 90;
/// Maximum number of operations in one membership change.
pub const MEMBER_CHANGES: usize = 16;
/// Replaced data directories that are remembered for each member, so that they cannot come back; the oldest is forgotten first.
pub const GIVEN_UP_DIRECTORIES: usize = 16;
/// Removed members whose data directories are remembered; the first one removed is forgotten first.
pub const FORMER_MEMBERS: usize = 64;
/// How many ancestors of its cluster a master remembers, and how many masters and clusters with another history.
pub const HISTORY_PEERS: usize = 32;
/// How long the alarm about a master with another history outlasts the last contact with it.
pub const HISTORY_ALARM: Duration = Duration::from_secs(5);
/// A cluster counts as down after this many of its longest election timeouts without a leader.
pub const HISTORY_ELECTIONS: u32 = 10;
/// After this time, a new cluster counts as in use even if no key has changed.
pub const HISTORY_UNUSED: Duration = Duration::from_secs(600);

/// Executors at one time, below feature level 7.
pub const EXECUTORS: usize = 10_000;
/// Maximum number of registered executors.
///
/// Applies from feature level 7 on.
pub const FLEET: usize = 200_000;
/// Maximum number of slots that an executor can offer or a task can request.
pub const EXECUTOR_SLOTS: u32 = 1_000;
/// Reports in one heartbeat: one for every slot, and as many for attempts that have ended.
pub const HEARTBEAT_REPORTS: usize = 2 * EXECUTOR_SLOTS as usize;
/// Job specifications in one heartbeat's reply, limited as well to [`REQUEST_BYTES`] and one more specification; the others
/// follow with the next reply.
pub const HEARTBEAT_SPECIFICATIONS: usize = 64;
/// Time after which a drain stops an executor's remaining tasks, in milliseconds: (maximum, default).
pub const DRAIN_DEADLINE_MS: (u64, u64) = (2_592_000_000, 3_600_000);
/// Number of offline executors whose drain or removal is remembered. Beyond this number, the cluster forgets
/// the executor with the earliest registration.
pub const DRAINED_EXECUTORS: usize = 1_024;
/// Number of lost executors that are listed. The oldest entry is discarded first.
pub const LOST_EXECUTORS: usize = 256;
/// How long a lost executor stays listed, in milliseconds.
pub const LOST_LISTED_MS: u64 = 86_400_000;
/// How long the cluster waits for a disconnected executor after `replace_after`, in milliseconds, if the
/// executor may still run a task that has no serving replacement.
pub const HOLDOVER_MS: u64 = 86_400_000;
/// How long an executor that is shutting down waits for the replacements of its start-first tasks, in
/// milliseconds.
pub const SHUTDOWN_DRAIN_MS: u64 = 120_000;
/// How late the end of a wait for volumes must be noticed to count as a stall of the masters, and how much longer the
/// task then waits at most, in milliseconds.
pub const VOLUME_WAIT_AFTER_STALL_MS: (u64, u64) = (1_000, 10_000);
/// Maximum number of volumes of one task.
pub const TASK_VOLUMES: usize = 8;
/// Maximum number of volumes in a cluster. A job that would exceed it is rejected.
pub const VOLUMES: usize = 100_000;
/// Number of volumes that an executor reports when it registers. Further volumes are used, but are not listed
/// again if the cluster has lost their records.
pub const REPORTED_VOLUMES: usize = 2_000;
/// Volume deletions in one heartbeat's reply.
pub const HEARTBEAT_DELETIONS: usize = 16;
/// Maximum size of the explanation in a stored result, a readiness report or a deletion report, in bytes.
pub const REPORT_TEXT_BYTES: usize = 256;
/// Number of logouts tracked per user. Beyond this number, the oldest logged-out token is no longer tracked
/// individually. Instead, that token and all of the user's older tokens are revoked.
pub const ENDED_LOGINS: usize = 64;
/// How long no task is placed on an executor that could not start one, in milliseconds: the first time, and the maximum; it
/// doubles each time.
pub const ASIDE_MS: (u64, u64) = (1_000, 300_000);
/// Calls to executors that wait for an answer.
pub const CALLS_INFLIGHT: usize = 256;
/// How long an executor holds a dispatched attempt while it waits for the confirmation to start it, in milliseconds.
pub const PARKED_MS: u64 = 10_000;

/// Maximum number of jobs, including jobs that have ended.
pub const JOBS: usize = 100_000;
/// Threshold for the total number of jobs. Above it, jobs that have ended are deleted automatically, oldest
/// first. Steps and job workers are deleted only with their parent.
pub const JOBS_KEPT: usize = 50_000;
/// Threshold for the total number of tasks. Above it, jobs that have ended are deleted automatically.
pub const TASKS_KEPT: usize = 1_000_000;
/// Ended jobs that one entry deletes, with all their tasks; the next entry deletes the others.
pub const FORGOTTEN_JOBS: usize = 64;
/// How long a job is retained after it ends, in milliseconds: (maximum, default).
pub const JOB_KEEP_MS: (u64, u64) = (315_360_000_000, 604_800_000);
/// Maximum number of tasks in one job.
pub const JOB_TASKS: u32 = 10_000;
/// Maximum number of canary tasks in a rolling update.
pub const CANARIES: u32 = 1_000;
/// Maximum number of command arguments. The same limit applies to environment variables.
pub const ARGUMENTS: usize = 256;
/// Maximum total size of a command's arguments, in bytes. The same limit applies to its environment.
pub const ARGUMENT_BYTES: usize = 64 * 1024;
/// Maximum length of a name, such as a label or variable name, in bytes.
pub const NAME_BYTES: usize = 256;
/// The message that says how an attempt ended, in bytes.
pub const MESSAGE_BYTES: usize = 1024;
/// Tasks that one entry places; the next entry places the others.
pub const PLACEMENTS: usize = 1_024;
/// Leases that one entry expires, and cancels that it forces; the next entry does the others.
pub const EXPIRIES: usize = 1_024;
/// Highest output limit that a job can set for each attempt, in bytes.
pub const OUTPUT_BYTES: u64 = 16 * 1024 * 1024;
/// Inputs that a driver passes to a node before it carries out the outputs.
pub const TURN_INPUTS: usize = 256;
/// Entries applied in one step; the next step applies the others.
pub const APPLY_ENTRIES: usize = 1_024;
/// The work after which a turn applies no further entry, in records of tasks and executors that were written.
pub const TURN_RECORDS: usize = 128;
/// Puts of etcd's API that share one entry.
pub const BATCHED_PUTS: usize = 128;
/// Replicas compare the hashes of their states at every multiple of this index.
pub const CHECKPOINT_ENTRIES: u64 = 256;
/// State hashes that a node keeps for this comparison.
pub const CHECKPOINTS_KEPT: usize = 64;
/// Heartbeats that a leader waits for the state hashes of all members; then it judges those that it has.
pub const AGREEMENT_ROUNDS: u32 = 8;

/// The code of an attempt that was not started because of its executor; 0 = because of its command.
pub const EXECUTOR_UNABLE: i32 = 1;
/// Heartbeats of one agent that wait for an answer.
pub const HEARTBEATS_INFLIGHT: usize = 8;
/// The shortest time between two heartbeats of one agent, in milliseconds: reports in between are batched.
pub const HEARTBEAT_GAP_MS: u64 = 10;
/// How long an agent waits for the answer to a registration or a deregistration, in milliseconds.
pub const AGENT_REQUEST_MS: u64 = 2_000;
/// An agent's first wait before it retries a request, in milliseconds; it doubles each time.
pub const AGENT_RETRY_MIN_MS: u64 = 100;
/// An agent's longest wait before it retries a request, in milliseconds.
pub const AGENT_RETRY_MAX_MS: u64 = 2_000;
/// How long an agent that an operator keeps out of the cluster waits before it tries to register again, in milliseconds.
pub const AGENT_KEPT_OUT_MS: u64 = 10_000;
/// How long an agent that shuts down tries to report its last tasks and to deregister, in milliseconds.
pub const AGENT_LEAVE_MS: u64 = 5_000;
/// Earlier registrations that an agent remembers, to refuse calls meant for them for good.
pub const PAST_INCARNATIONS: usize = 16;
/// Maximum size of the value of a label or environment variable, in bytes.
pub const PAIR_VALUE_BYTES: usize = 32 * 1024;
/// Maximum length of a path or address, in bytes.
pub const PATH_BYTES: usize = 4 * 1024;
/// Maximum number of characters in an executor name.
pub const EXECUTOR_NAME_CHARACTERS: usize = 63;
/// TTL of a client session, in milliseconds: (minimum, maximum, default).
pub const SESSION_TTL_MS: (u64, u64, u64) = (1_000, 3_600_000, 60_000);
/// Time after which a job's cancellation is forced, in milliseconds: (maximum, default). The default rises to
/// the job's stop timeout plus 5 seconds if that sum is longer.
pub const CANCEL_TIMEOUT_MS: (u64, u64) = (3_600_000, 10_000);
/// How much longer than a job's stop timeout a cancel waits by default: the time to tell its executors, and to hear from them.
pub const CANCEL_MARGIN_MS: u64 = 5_000;
/// Time that a task has to shut down before it is killed, in milliseconds: (maximum, default).
pub const STOP_TIMEOUT_MS: (u64, u64) = (300_000, 5_000);
/// Output retained for each attempt if the job sets no limit, in bytes.
pub const OUTPUT_BYTES_DEFAULT: u64 = 1024 * 1024;
/// Number of failures after which a task is no longer retried: (maximum, default). The default applies only
/// to batch jobs.
pub const RETRY_FAILURES: (u32, u32) = (1_000_000, 3);
/// Backoff after a task's first failure, in milliseconds: (maximum, default).
pub const BACKOFF_INITIAL_MS: (u64, u64) = (3_600_000, 1_000);
/// Upper limit on a task's backoff, in milliseconds: (maximum, default).
pub const BACKOFF_MAX_MS: (u64, u64) = (86_400_000, 60_000);
/// Multiplier applied to the backoff after each failure, in percent: (minimum, maximum, default).
pub const BACKOFF_GROWTH_PERCENT: (u32, u32, u32) = (100, 1_000, 200);
/// Time that a task must stay online to reset its backoff, in milliseconds: (maximum, default).
pub const BACKOFF_RESET_MS: (u64, u64) = (31_536_000_000, 600_000);
/// How long a task waits after an executor refused it, in milliseconds.
pub const REFUSED_WAIT_MS: u64 = 1_000;
/// Maximum number of tasks across all jobs, including tasks that have ended.
pub const TASKS: usize = 2_000_000;
/// Equally loaded executors with the same number of free slots that placement compares for one task.
pub const PLACEMENT_TIES: usize = 16;
/// Ids that are tried for a job submitted without one: `job-INDEX`, `job-INDEX-2` and so on.
pub const JOB_ID_TRIES: u64 = 100;
/// Jobs that are looked at for one page of a filtered list.
pub const JOBS_SCANNED: usize = 10_000;
/// Number of ended attempts whose output an executor retains.
pub const OUTPUT_ATTEMPTS: usize = 1_000;
/// Total output that an executor retains, in bytes. Beyond this size, output is discarded in the order in
/// which the attempts ended.
pub const OUTPUT_TOTAL_BYTES: usize = 256 * 1024 * 1024;
/// One chunk of an attempt's output, in bytes.
pub const OUTPUT_CHUNK_BYTES: usize = 64 * 1024;
/// One report of a guard, in bytes.
pub const GUARD_REPORT_BYTES: usize = 4 * 1024;
/// Inputs that wait for an agent's loop.
pub const AGENT_INPUTS: usize = 4 * 1024;

/// The most time that slow disks add to an election timeout, and to `disk_stall`.
pub const DISK_ALLOWANCE: Duration = Duration::from_secs(4);
/// A leader with a stalled disk steps down if the other voters store entries this many times faster. The factor
/// is large because the latency of one slow disk varies widely.
pub const FASTER_PEERS: u32 = 8;
/// Election timeouts without a leader after which a voter with a negative priority stands for election all the same.
pub const LAST_RESORT: u32 = 10;
/// Longest election timeouts that both a leader and a voter of higher priority must have been up before the leader hands over.
pub const PREFERRED_AFTER: u32 = 3;
/// After a hand-over to a voter of higher priority that did not last, the wait before the next one doubles, at most this many
/// times.
pub const HAND_OVER_BACKOFF: u32 = 2;
/// While hand-overs to a voter of higher priority do not make it lead at all, the wait doubles up to this many times.
pub const FAILED_HAND_OVER_BACKOFF: u32 = 6;
/// A node that was elected this many times within [`FLAPPING_WITHIN`] waits longer before it stands for election again.
pub const FLAPPING_REIGNS: usize = 3;
/// The period to which [`FLAPPING_REIGNS`] applies, in longest election timeouts.
pub const FLAPPING_WITHIN: u32 = 20;
/// Range of priorities for members, projects and jobs.
pub const PRIORITIES: core::ops::RangeInclusive<i32> = -100..=100;

/// How many log indexes a restored cluster skips: more than the old cluster can have used since the snapshot.
pub const INHERITED_INDEXES: u64 = 1 << 40;
/// How many revisions a recovery skips when it drops entries: more than the entries of any log have made.
pub const LOST_REVISIONS: u64 = 1_000_000_000;
/// How many executor ids and lease ids a restored cluster skips.
pub const INHERITED_IDS: u64 = 1_000_000;
/// How many of the clients' ids a restored cluster skips. One entry may give out a million.
pub const INHERITED_CLIENT_IDS: u64 = 1 << 50;

/// Keys with this prefix are Quorate's own records: clients can read them, but not write them.
#[doc(hidden)]
pub const FRAME_PREFIX: &[u8] = b"/_frame/";

/// Maximum number of characters in the name of a collection, partition or field.
pub const CATALOG_NAME_CHARACTERS: usize = 255;
/// Maximum size of a collection's description, in bytes.
pub const DESCRIPTION_BYTES: usize = 1_024;
/// Maximum number of fields in a collection.
pub const FIELDS: usize = 64;
/// Maximum dimension of a vector field.
pub const DIMENSION: u32 = 32_768;
/// Maximum length of a string field, in bytes.
pub const STRING_BYTES: u32 = 65_535;
/// Number of channels in a collection: (maximum, default).
pub const CHANNELS: (u32, u32) = (256, 1);
/// Size at which a segment is full, in bytes: (minimum, maximum, default).
pub const SEGMENT_BYTES: (u64, u64, u64) = (64 * 1024, 16 * 1024 * 1024 * 1024, 512 * 1024 * 1024);
/// Maximum number of partitions in a collection, excluding the default partition.
pub const PARTITIONS_OF_ONE: usize = 4_096;
/// Maximum number of collections.
pub const COLLECTIONS: usize = 200_000;
/// Maximum number of segments across all collections.
pub const SEGMENTS: usize = 4_000_000;
/// Maximum number of demands (requests to reserve space for rows) in one `Segments.Assign` request.
pub const DEMANDS: usize = 50;
/// Maximum number of segments across which the rows of one demand are spread.
pub const DEMANDED_SEGMENTS: u64 = 16;
/// Segments that are looked at for one demand before another one is opened.
pub const ROOM_SCANNED: usize = 64;
/// How long assigned room may be used unless an operator has set another time, in milliseconds.
pub const ROOM_MS: u64 = 2_000;
/// Room that is assigned within this time expires together, in milliseconds.
pub const ROOM_STEP_MS: u64 = 100;
/// Different expiry times of assigned room that one segment keeps; room that is assigned beyond that expires with the last.
pub const ROOMS: usize = 64;
/// Maximum number of segments in one report from a writer.
pub const REPORTED_SEGMENTS: usize = 1_000;
/// A segment with this share of its rows is sealed, in percent.
pub const SEALED_PERCENT: u64 = 75;
/// Segments that one request seals.
pub const SEALED_AT_ONCE: usize = 1_000;
/// The age at which a segment is sealed, in milliseconds.
pub const SEGMENT_AGE_MS: u64 = 86_400_000;
/// A segment that got no room for this long is sealed, in milliseconds, if [`SEGMENT_IDLE_SHARE`] allows it.
pub const SEGMENT_IDLE_MS: u64 = 600_000;
/// An idle segment is sealed only if it has at least 1/N of its rows, or none at all. This is N.
pub const SEGMENT_IDLE_SHARE: u64 = 32;
/// Maximum number of ids allocated by one request.
pub const IDS: u32 = 1_000_000;
/// Records of dropped collections that one entry deletes.
pub const CLEANED_RECORDS: usize = 1_000;

/// Maximum number of tenants.
pub const TENANTS: usize = 10_000;
/// Maximum total number of proxies, writers and query nodes.
pub const PARTICIPANTS: usize = 4_096;
/// Lease TTL of a proxy, writer or query node, in milliseconds: (minimum, maximum, default).
pub const PARTICIPANT_TTL_MS: (u64, u64, u64) = (1_000, 60_000, 5_000);
/// A leader waits 1/N of a participant's time to live longer, because its clock may run faster than the participant's. This is N.
pub const PARTICIPANT_GRACE_SHARE: u64 = 4;
/// Maximum number of search result channels per participant.
pub const RESULT_CHANNELS: usize = 16;
/// The least step of the proxies' tick, in milliseconds.
pub const TICK_INTERVAL_MS: u64 = 500;
/// Ticks that are remembered of a writer which is ahead of others: more than there are during the longest lease.
pub const TICKS_AHEAD: usize = 256;
/// Heartbeat interval of proxies and writers, in milliseconds: (minimum, maximum, default).
pub const HEARTBEAT_INTERVAL_MS: (u64, u64, u64) = (10, 1_000, 50);
/// The least step of the proxies' tick in its feed is so many of those intervals.
pub const HEARTBEATS_OF_TICK: u64 = 10;
/// Configurable lifetime of a reservation in a segment, in milliseconds: (minimum, maximum).
pub const RESERVATION_MS: (u64, u64) = (500, 60_000);
/// A tick that lags by this much counts as stuck, in milliseconds.
pub const STUCK_TICK_MS: u64 = 30_000;
/// Maximum number of channels that one writer owns.
pub const CHANNELS_OF_WRITER: u32 = 4_096;
/// Channels that one entry moves, and that one answer to a heartbeat hands over.
pub const MOVED_CHANNELS: usize = 256;
/// Number of replicas of a segment: (maximum, default).
pub const REPLICAS: (u32, u32) = (16, 1);
/// Segments whose places one entry looks at or changes.
pub const PLACED_SEGMENTS: usize = 1_000;
/// Segments that one answer to a heartbeat tells a query node to load, and to release.
pub const HEARTBEAT_COPIES: usize = 256;
/// Maximum number of loads that a query node has under way. Half of them are reserved for segments that nobody serves.
pub const LOAD_QUEUE: u64 = 64;
/// How long a query node may go without finishing a load, in milliseconds: (minimum, maximum, default).
pub const LOAD_TIMEOUT_MS: (u64, u64, u64) = (1_000, 3_600_000, 30_000);
/// The wait before a query node is asked again for a segment that it has failed to load, in milliseconds: (first, longest).
pub const LOAD_BACKOFF_MS: (u64, u64) = (1_000, 60_000);
/// Maximum number of query nodes on which the load of one segment has failed or is overdue at the same time.
pub const TROUBLED_REPLICAS: usize = 3;
/// A query node becomes suspect when so many of its loads in a row have failed.
pub const SUSPECT_FAILURES: u32 = 3;
/// For how long other query nodes are preferred to a suspect one, in milliseconds: (first, longest).
pub const SUSPECT_MS: (u64, u64) = (30_000, 600_000);
/// For how long the replicas of a stopped query node are kept for it, in milliseconds: (maximum, default).
pub const RESTART_GRACE_MS: (u64, u64) = (3_600_000, 60_000);
/// Maximum number of labels of a query node.
pub const QUERY_NODE_LABELS: usize = 32;
/// Maximum number of collections that a proxy names when it joins.
pub const PROXY_COLLECTIONS: usize = 256;
/// Segments move between query nodes while the share of memory in use differs by more than this part of the higher one, in percent.
pub const IMBALANCE_PERCENT: u64 = 10;
/// A query node that has yet to load so many segments is given none for the sake of balance.
pub const BALANCING_LOADS: u64 = 64;
/// The flushed segments of one channel that its writer serves until they are loaded. Reads wait for further ones.
pub const HANDED_OVER_SEGMENTS: usize = 16;
/// Maximum number of segments that one compaction replaces.
pub const REPLACED_SEGMENTS: usize = 64;
/// The segments of one collection that its writers serve, in the answer about its routes.
pub const ROUTED_OPEN_SEGMENTS: usize = 100_000;
/// Maximum size of a row log position, in bytes.
pub const POSITION_BYTES: usize = 256;
/// Maximum number of indexes that one query node reports, or that one response lists.
pub const INDEXES: usize = 1_000;
/// Number of messages that a feed retains.
pub const FEED_MESSAGES: usize = 10_000;
/// Total size of the messages that a feed retains, in bytes.
pub const FEED_BYTES: usize = 16 * 1024 * 1024;
/// Maximum number of settings in the shared configuration.
pub const SETTINGS: usize = 10_000;
/// Maximum total size of the keys and values in the shared configuration, in bytes.
///
/// A change that replaces all of them must fit into one record of a snapshot.
pub const CONFIGURATION_BYTES: usize = 768 * 1024;
/// Maximum number of prefixes in one shared configuration request.
pub const SETTING_PREFIXES: usize = 16;

/// Maximum number of timestamps allocated by one request.
pub const TIMESTAMPS: u32 = 1 << 18;
/// How far ahead of the clock a leader may give out timestamps before it writes a higher bound, in milliseconds.
pub const TIMESTAMP_WINDOW_MS: u64 = 3_000;
/// At feature level 10, how far a log entry raises the bound above a timestamp that is already ahead of the clock, in
/// milliseconds.
pub const TIMESTAMP_WINDOW_LEAST_MS: u64 = 250;

/// Configurable limit on the operations in one transaction: (maximum, default). The maximum also limits the
/// total across nested transactions. In this total, a top-level operation counts once, an operation nested
/// one level deep counts twice, and so on.
pub const TXN_OPERATIONS: (u32, u32) = (16_384, 128);
/// Maximum nesting depth of transactions.
///
/// Protobuf decoders stop at 100 nested messages.
pub const TXN_DEPTH: usize = 16;
/// Keys that the node's loop looks at for one answer.
pub const REPLY_KEYS: usize = 1_024;
/// The bytes that the node's loop reads for one answer. A larger answer is read beside the loop, in pages of this size.
pub const REPLY_KEY_BYTES: usize = 128 * 1024;
/// Maximum total size of the existing values that one transaction compares, or keeps through a put with
/// `ignore_value`, in bytes.
///
/// They are all in memory while the transaction is applied.
pub const COMPARED_VALUE_BYTES: usize = 256 * 1024 * 1024;
/// Maximum size of the values loaded from disk at once for one response, in bytes. The limit applies to range
/// reads that are sorted by value or are part of a transaction, and to the watch events of one revision.
/// Other range reads can be larger.
pub const COLD_ANSWER_BYTES: usize = 1024 * 1024 * 1024;
/// Answers of one node that wait for values from files.
pub const COLD_ANSWERS: usize = 8_192;
/// How much may be applied while one checkpoint is written, in bytes. Beyond it, a leader refuses changes that take room.
pub const UNSTORED_BYTES: u64 = 512 * 1024 * 1024;
/// How long after a checkpoint a node saves one that only frees space, in milliseconds.
pub const COLLECT_PAUSE_MS: u64 = 1_000;
/// A leader that saves checkpoints keeps more of its log for slow followers, by 1/N of the size of its state. This is N.
pub const HELD_STATE_PARTS: u64 = 8;
/// Compacted changes that one entry frees; the next entry frees more.
pub const FREED_CHANGES: usize = 2_048;
/// The leader compacts 1/N of the history at a time. This is N.
pub const COMPACTION_STEPS: u64 = 10;
/// Where the history is limited to a number of revisions, revisions younger than this are kept as well, in milliseconds.
pub const COMPACTION_PERIOD_MS: u64 = 10_000;
/// Where the history is limited in bytes, revisions younger than this are kept as well, in milliseconds: watches must get the
/// time to read a large change.
pub const COMPACTION_DELAY_MS: u64 = 1_000;
/// Number of changes to the records under `/_frame/` that a master retains for watches.
pub const FRAME_HISTORY: usize = 32 * 1024;
/// Total size of the old record versions under `/_frame/` that a master retains, in bytes.
pub const FRAME_HISTORY_BYTES: u64 = 8 * 1024 * 1024;
/// Maximum number of key leases.
pub const KEY_LEASES: usize = 2_000_000;
/// Leases of keys that one entry renews.
pub const RENEWED_LEASES: usize = 1_024;
/// TTL of a key lease, in seconds: (minimum, maximum). As in etcd, a shorter TTL is raised to the minimum.
pub const KEY_LEASE_TTL: (i64, i64) = (2, 9_000_000_000);
/// How long a new leader ends no lease of keys, in milliseconds.
pub const KEY_LEASE_GRACE_MS: u64 = 3_000;
/// While there are leases of keys, the log gets an entry at least so often, in milliseconds.
pub const KEY_LEASE_CLOCK_MS: u64 = 5_000;
/// After a commit has taken this long, keep-alives are acknowledged without waiting for a commit.
pub const SLOW_COMMIT: Duration = Duration::from_millis(500);
/// Keep-alives wait for their commit again when no commit has been slow for this long.
pub const SLOW_COMMIT_MEMORY: Duration = Duration::from_secs(15);
/// Leases and keys after which one entry ends no further lease.
pub const EXPIRED_KEYS: usize = 2_048;
/// The name of a member with its URLs, in bytes.
pub const MEMBER_NAME_BYTES: usize = 8 * 1024;
/// How long a leader waits for another append, before it tells its followers of changed keys in a message of its own.
pub const COMMIT_NEWS: Duration = Duration::from_millis(1);
/// Maximum memory used by all watches on one master, in bytes.
pub const WATCHES_BYTES: usize = 1024 * 1024 * 1024;
/// What each watch counts against [`WATCHES_BYTES`] besides its keys.
pub const WATCH_BYTES: usize = 2_048;
/// Changes that a watch looks at in one turn.
pub const WATCH_SCAN: usize = 4_096;
/// The bytes of events after which a watch's response ends. It ends only with a revision, unless the watch takes fragments.
pub const WATCH_REPLY_BYTES: usize = 128 * 1024;

/// The keys of records with secrets begin with this prefix, and so sort last. No read reaches them.
pub const SECRET_RECORDS: &[u8] = b"~";
/// Maximum number of users. The same limit applies to roles.
pub const USERS: usize = 10_000;
/// Maximum length of a user name, role name or password hash, in bytes.
pub const USER_NAME_BYTES: usize = 256;
/// Maximum number of roles per user.
pub const USER_ROLES: usize = 128;
/// Maximum size of a role, including its permissions, in bytes.
pub const ROLE_BYTES: usize = 256 * 1024;
/// The key that signs tokens, in bytes.
pub const TOKEN_KEY_BYTES: usize = 32;
/// How much of a key a refusal or the audit log shows, in bytes.
pub const SHOWN_KEY_BYTES: usize = 256;
/// A client that was idle may take at once what its rate allows in this time.
pub const THROTTLE_BURST: Duration = Duration::from_secs(1);
/// Longest delay that rate limiting adds to a request. A request that would wait longer is rejected.
pub const THROTTLE_WAIT: Duration = Duration::from_secs(3);
