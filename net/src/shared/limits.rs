//! Every bound of the runtime, by name. The bounds of the state machines are in [`quorate_core::limits`].

pub use quorate_client::limits::*;

use crate::shared::rt::Duration;
use quorate_core::limits::{INFLIGHT_BYTES, PEER_MESSAGE_BYTES, PENDING_REQUESTS, REQUEST_BYTES};

/// Finished writes, control messages and ends of calls that wait for the driver.
pub const CONTROL_QUEUE: usize = 4 * 1024;
/// Heartbeats of executors and keep-alives of sessions that wait for the driver.
pub const KEEP_ALIVE_QUEUE: usize = 16 * 1024;
/// Clients' requests and peers' appends that wait for the driver.
pub const REQUEST_QUEUE: usize = PENDING_REQUESTS;
/// Clients' requests and peers' messages that wait for the driver, in bytes.
pub const QUEUE_BYTES: usize = 64 * 1024 * 1024;
/// Writes that share one sync.
pub const WRITE_BATCH: usize = 1024;
/// The total size of the entries that share one sync, in bytes. A working disk syncs this much well before it counts as hung.
pub const WRITE_BATCH_BYTES: usize = 2 * 1024 * 1024;

/// How much of a snapshot is written before it is synced, in bytes. A sync of the log may have to wait for this much.
pub const SNAPSHOT_PIECE_BYTES: usize = 2 * 1024 * 1024;
/// The size after which a value file is followed by the next one, in bytes; less where values have little memory.
pub const VALUE_FILE_BYTES: u64 = 32 * 1024 * 1024;
/// The size after which a block of values ends, in bytes. A value is read, checked and cached with its whole block.
pub const VALUE_BLOCK_BYTES: usize = 2 * 1024;
/// How much of a value file is written at once, or read when all of it is needed, in bytes.
pub const VALUE_SCAN_BYTES: u32 = 256 * 1024;
/// Reads of values that wait for the disk at the same time, each on a thread.
pub const COLD_READERS: usize = 16;
/// How long a read of a damaged value waits for its repair: that of a client, and one that holds up the log.
pub const REPAIR_WAIT: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(30));
/// A master ends when its log has waited so long for one read, because the entries behind it fill its memory.
pub(crate) const LOG_READ_HANG: Duration = Duration::from_secs(60);
/// The shortest and the longest pause before a damaged value is asked for, or read, again.
pub const REPAIR_RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));
/// The keys and values of one call for lost values, in bytes. A larger value is asked for alone.
pub const REPAIR_BATCH_BYTES: usize = 1024 * 1024;
/// How long such a call may take.
pub const REPAIR_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a master may take to say what it holds.
pub(crate) const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a master with damaged files looks for a peer that can give it the state, and its pause between two tries.
pub(crate) const REBUILD_PATIENCE: Duration = Duration::from_secs(10);
pub(crate) const REBUILD_PAUSE: Duration = Duration::from_millis(200);
/// How long a start waits to hear whether an interrupted write was acknowledged. After a power cut, no peer answers.
pub(crate) const TORN_PATIENCE: Duration = Duration::from_millis(500);
/// How long a snapshot that was refused for lack of room is an alarm. A leader offers it again much sooner.
pub(crate) const SNAPSHOT_REFUSAL_SHOWN: Duration = Duration::from_secs(30);
/// How often a defragmentation asks for its next checkpoint.
pub(crate) const PURGE_POLL: Duration = Duration::from_millis(100);
/// How long it waits for disk space, or for the repair of a file.
pub(crate) const PURGE_STUCK: Duration = Duration::from_secs(4);
/// How often value files that only a state in memory still reads from are checked for removal.
pub const SWEEP_PAUSE: Duration = Duration::from_secs(1);
/// Writing the node's own state is stretched to this multiple of its time, to leave processor and disk to others.
pub const SAVE_STRETCH: u32 = 4;
/// The longest pause between two chunks of a state that is being saved.
pub const SAVE_PAUSE: Duration = Duration::from_millis(100);
/// How long a save that lacked disk space waits before it is tried again.
pub const SAVE_RETRY: Duration = Duration::from_secs(2);
/// The pause before the next log segment is prepared again, if there was too little disk space for it.
pub const PREPARE_RETRY: Duration = Duration::from_millis(200);
/// How often the record of the log's end is synced in the background, if it has changed.
pub(crate) const TAIL_SYNC: Duration = Duration::from_secs(1);
/// How often a master checks the free space on its disk.
pub const SPACE_PERIOD: Duration = Duration::from_secs(1);
/// How many checks in a row must find enough space before the master clears its alarm.
pub const ROOM_AGAIN: u32 = 10;

/// Messages of one lane that wait for a peer. When there are more, the oldest are dropped. One quorum round
/// may answer all the heartbeats that a follower has forwarded.
pub const OUTBOX_MESSAGES: usize = 16 * 1024;
/// Messages of one lane that wait for a peer, in bytes. When there are more, the oldest are dropped.
pub const OUTBOX_BYTES: usize = INFLIGHT_BYTES + PEER_MESSAGE_BYTES;
/// Envelopes in one batch to a peer.
pub const BATCH_MESSAGES: usize = 256;
/// One batch to a peer, in bytes: one message of the largest size and its frame.
pub const BATCH_BYTES: usize = PEER_MESSAGE_BYTES + 1024;
/// Messages are joined into a batch up to this size, which programs of all feature levels read.
pub const JOINED_BATCH_BYTES: usize = 3 * 1024 * 1024;
/// How long a master that is stopped waits until another one leads.
pub const HAND_OVER: Duration = Duration::from_secs(1);
/// The most time that slow disks add to [`HAND_OVER`].
pub(crate) const SLOW_HAND_OVER: Duration = Duration::from_secs(6);
/// The pause before a stopping leader asks another voter to take over.
pub const HAND_OVER_PAUSE: Duration = Duration::from_millis(20);
/// Connected masters that this one does not know as members: they were added while it was down.
pub const VISITORS: usize = 32;
/// How long opening a stream to a peer may take.
pub const PEER_CONNECT: Duration = Duration::from_millis(500);
/// The first wait before a stream to a peer is opened again.
pub const PEER_BACKOFF_MIN: Duration = Duration::from_millis(20);
/// The longest wait before a stream to a peer is opened again.
pub const PEER_BACKOFF_MAX: Duration = Duration::from_millis(500);
/// After a stream to a peer has lasted this long, the backoff starts over.
pub const PEER_STABLE: Duration = Duration::from_secs(1);
/// How often the receiver of a stream sends a sign of life.
pub const PEER_ALIVE: Duration = Duration::from_millis(300);
/// A stream whose receiver sends nothing for this long is closed.
pub const PEER_SILENCE: Duration = Duration::from_millis(1_500);

/// Steps of a node that wait to be written to its tape.
pub const TAPE_QUEUE: usize = 16 * 1024;
/// The total size of the steps that wait for the tape, in bytes.
pub const TAPE_QUEUE_BYTES: usize = 64 * 1024 * 1024;
/// A tape's file when no limit is given, in bytes.
pub const TAPE_BYTES: u64 = 1024 * 1024 * 1024;
/// How many tapes may share a name: the file itself and its numbered successors.
pub const TAPE_FILES: usize = 64;
/// How long a server that stops waits until its tape is written.
pub const TAPE_FLUSH: Duration = Duration::from_secs(5);

/// The largest message that the client port decodes, in bytes. A request over [`REQUEST_BYTES`] is refused with the name
/// of that limit; one over this limit is refused by the transport.
pub const DECODE_BYTES: usize = 4 * REQUEST_BYTES;
/// Maximum number of open calls on one connection. Further calls wait in the client.
///
/// Clients wait silently, so this is high enough for [`CLIENT_MEMORY`], which rejects calls, to be reached first.
pub const STREAMS_PER_CONNECTION: u32 = 128 * 1024;
/// Calls of one connection that were canceled before the server began them, at a time: a client may cancel all its calls at once.
/// Also bounds the calls that the HTTP/2 library itself resets in the life of a connection, as it does when the body of a refused
/// call comes late.
pub const STREAM_RESETS: usize = STREAMS_PER_CONNECTION as usize;
/// Unread bytes of one call of a client. A window full of 7-byte keep-alives is charged as 9 MiB.
pub const CLIENT_STREAM_WINDOW: u32 = 256 * 1024;
/// Time after which a connection is closed if the client has not responded to an HTTP/2 ping.
///
/// etcd waits as long. The client may be paused, or have much to read before the ping.
pub const CLIENT_SILENCE: Duration = Duration::from_secs(20);
/// Heartbeats of one stream that wait for their replies.
pub const HEARTBEATS_PER_STREAM: usize = 8;
/// How many changes a slow watch may miss before it reads its job in any case.
pub const WATCH_BEHIND: usize = 1024;
/// Messages of one watch that its client has not received yet.
pub const STREAM_QUEUE: usize = 4;

/// A problem is logged once it has lasted this long.
pub const SAID_AFTER: Duration = Duration::from_secs(1);
/// A lasting problem is logged again after each period of this length.
pub const SAID_AGAIN: Duration = Duration::from_mins(10);

/// How often a health watch checks the master.
pub const HEALTH_PERIOD: Duration = Duration::from_millis(250);

/// Maximum number of snapshots that one master streams to clients concurrently.
///
/// Each keeps the data in memory that changed since it began.
pub const BACKUPS: usize = 2;
/// Maximum number of `quorate simulate --cluster` commands that read from one master concurrently.
pub(crate) const SIMULATION_READS: usize = 8;
/// How long a master that is asked for a copy waits until it has applied everything that was committed.
pub const BACKUP_WAIT: Duration = Duration::from_secs(5);
/// How often the master checks whether it has applied enough for a copy.
pub const BACKUP_POLL: Duration = Duration::from_millis(10);
/// Time after which a snapshot transfer fails if it makes no progress.
pub const BACKUP_STALL: Duration = Duration::from_secs(30);

/// How long connecting to an executor, and a call to it, may take.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How many connections to executors a leader opens at once, and how long it then waits for each further one. An
/// executor that is not called gets its tasks with its next heartbeat.
pub(crate) const EXECUTOR_CONNECTS: (u32, Duration) = (64, Duration::from_millis(10));
/// Maximum number of connections to one port. A low open-file limit (`ulimit -n`) reduces this number: a
/// master reserves 512 file descriptors for itself, and each of its two ports gets half of the rest.
pub const CONNECTIONS: usize = 16 * 1024;
/// Connections that may wait until a port accepts them. Linux reduces this number to `net.core.somaxconn`.
#[cfg(not(madsim))]
pub(crate) const ACCEPT_BACKLOG: i32 = 16 * 1024;
/// The least number of connections to one port, however few open files the system allows.
pub const CONNECTIONS_MIN: usize = 16;
/// Open files and connections that a master needs for itself: log, snapshots, peers, and [`CHANNELS`].
pub const OWN_DESCRIPTORS: u64 = 512;
/// The length of the preface that an HTTP/2 connection begins with (RFC 9113, section 3.4).
pub const GREETING_BYTES: usize = 24;
/// How long the HTTP/2 preface may take to arrive.
pub const GREETING_WITHIN: Duration = Duration::from_secs(3);
/// How long a master that is stopped waits for the calls of clients that have no answer yet.
pub const DRAIN_CALLS: Duration = Duration::from_secs(2);
/// How long no call must come before it takes its clients for gone.
pub const DRAIN_QUIET: Duration = Duration::from_millis(50);
/// How long a server that stops waits for its connections to end.
pub const SERVER_DRAIN: Duration = Duration::from_millis(500);
/// The largest batch that the client port decodes, in bytes: room for a request over its limit, so that the refusal can name that limit.
pub const STREAM_DECODE_BYTES: usize = DECODE_BYTES + STREAM_BATCH_BYTES;
/// Maximum number of outstanding requests on one batching stream. A request is outstanding until the client
/// has read its response. Further requests wait.
pub const STREAM_REQUESTS: usize = 1024;

/// The pause after a connection could not be accepted.
pub const ACCEPT_RETRY: Duration = Duration::from_millis(10);
/// Time after which an HTTP/1 connection is closed if the headers of its next request have not arrived.
pub const HTTP_IDLE: Duration = Duration::from_secs(120);
/// By how much a message of etcd's API may exceed the limit of requests and still be decoded, in bytes, as in etcd.
pub const ETCD_OVERHEAD_BYTES: usize = 512 * 1024;
/// The largest message of etcd's API that is decoded, in bytes, unless `--max-request-bytes` says otherwise.
pub const ETCD_MESSAGE_BYTES: usize = REQUEST_BYTES + ETCD_OVERHEAD_BYTES;
/// Time for which a master retries a call of the etcd API while there is no leader.
///
/// etcd waits as long.
pub const ETCD_TIMEOUT: Duration = Duration::from_secs(7);
/// The first and the longest pause between the tries of such a call. A new leader ends a pause.
pub const ETCD_RETRY: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(100));
/// After this long without a leader, calls and streams that require a leader fail.
pub const ETCD_LEADERLESS: Duration = Duration::from_secs(3);
/// How long a master waits to apply what it has answered. After that, requests that allow it are answered from an older state.
pub const ETCD_CATCH_UP: Duration = Duration::from_millis(500);
/// The period of progress notifications: the shortest, and the default.
pub const ETCD_PROGRESS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_mins(10));
/// For how long all watches of keys together read history, before the node's loop has its turn.
pub const WATCH_WORK: Duration = Duration::from_millis(4);
/// Large answers that are counted, sorted or completed at the same time, each on a thread.
pub const LARGE_ANSWERS: usize = 8;
/// Time after which the read of a large key range fails if the client has stopped reading the response.
pub const RANGE_STALL: Duration = Duration::from_secs(30);
/// Keep-alives of one stream that may wait for their answers, whatever other streams do.
pub const KEEP_ALIVES_PER_STREAM: usize = 256;
/// Further keep-alives that may wait, of all streams together.
pub(crate) const SPARE_KEEP_ALIVES: usize = 64 * 1024;
/// The most that wait of one stream, with the spare ones. 100,000 leases of 30 s are renewed 10,000 times a second.
pub(crate) const MOST_KEEP_ALIVES_PER_STREAM: usize = 16 * 1024;
/// The lease of a lock whose request names none, in seconds.
pub const LOCK_LEASE_SECONDS: i64 = 60;
/// The pause before a master tries again to tell the cluster its name.
pub const ANNOUNCE_RETRY: Duration = Duration::from_millis(100);
/// Maximum size of a request in JSON form, in bytes. A higher `--max-request-bytes` raises this limit.
pub const GATEWAY_REQUEST_BYTES: usize = 2 * ETCD_MESSAGE_BYTES;
/// Time within which the first message of a JSON request must arrive.
pub const GATEWAY_STALL: Duration = Duration::from_secs(30);
/// Maximum size of the response to a range read over JSON, measured in the response's protobuf encoding.
///
/// Unlike over gRPC, the whole range is held in memory.
pub const GATEWAY_REPLY_BYTES: usize = 64 * 1024 * 1024;
/// A message larger than this is converted to or from JSON on another thread.
pub const GATEWAY_INLINE_BYTES: usize = 64 * 1024;

/// Time after which a connection is closed if the client has stopped reading from it.
pub const WRITE_STALL: Duration = Duration::from_secs(60);
/// Maximum size of the headers of one request, in bytes.
pub const HTTP_HEADER_BYTES: usize = 64 * 1024;
/// Maximum size of a request that needs no authentication, such as a login, in bytes.
pub const OPEN_BODY_BYTES: usize = 16 * 1024;
/// For how long a token is valid when no other time is set, as in etcd.
pub const TOKEN_TTL: Duration = Duration::from_mins(5);
/// Checked tokens and passwords that a master remembers.
pub const KNOWN_LOGINS: usize = 64 * 1024;
/// Passwords that are hashed at the same time, each on a thread.
pub const HASHES: usize = 2;
/// The highest cost of a password hash that is checked: its memory in KiB, times its passes.
pub const HASH_COST: u64 = 512 * 1024;
/// Cost of a bcrypt password hash: (minimum, maximum).
///
/// Each step doubles the time of a hash; 16 takes some seconds.
pub const BCRYPT_COST: (u32, u32) = (4, 16);
/// How often a master that takes over from etcd asks the other members what data they have.
pub const TAKEOVER_POLL: Duration = Duration::from_millis(200);
/// For how long an import tries again while its source does not answer.
pub const IMPORT_PATIENCE: Duration = Duration::from_mins(10);
/// The pause between two such tries.
pub const IMPORT_PAUSE: Duration = Duration::from_millis(100);
/// The time and the bytes that an import aims at for one page of its source's keys.
pub const IMPORT_PAGE: (Duration, usize) = (Duration::from_secs(1), 8 * 1024 * 1024);
/// After the cut-over, an import waits so long for the next change. Then it looks for the keys that differ.
pub(crate) const IMPORT_LAST_EVENT: Duration = Duration::from_secs(10);
/// How often in a row an import begins anew because its source was compacted.
pub const IMPORT_PASSES: usize = 100;
/// After a wrong password, the next password from the same address waits this long.
pub const WRONG_PASSWORD_PAUSE: Duration = Duration::from_millis(250);
/// Default limit on the memory for one client's incomplete requests and unread responses, in bytes.
pub const CLIENT_MEMORY: usize = 256 * 1024 * 1024;
/// The first number bounds the memory of all users together, and separately that of all anonymous callers. Past it, only callers
/// that hold less than the second number are served.
pub const CLIENTS_MEMORY: (usize, usize) = (1024 * 1024 * 1024, 1024 * 1024);
/// The memory charged for an open call, and for a request on a stream.
/// A message below the first number is never refused for memory.
pub const CALL_BYTES: (usize, usize) = (8 * 1024, 512);
/// How often a stream that waits for memory checks again.
pub const MEMORY_POLL: Duration = Duration::from_millis(100);
/// Time that a call waits for segments to be flushed, in milliseconds: (maximum, default).
pub const FLUSH_WAIT_MS: (u64, u64) = (600_000, 60_000);
/// How often a watch of a collection's statistics looks again.
pub const STATISTICS_POLL: Duration = Duration::from_millis(500);
/// After this time, that watch sends the same statistics as a sign of life.
pub const STATISTICS_REFRESH: Duration = Duration::from_secs(10);
/// How often a leader looks at the ticks for its metrics, and for a warning.
pub const TICK_GAUGES_PERIOD: Duration = Duration::from_secs(2);
/// How often a leader sums up the reports of migration workers for its metrics.
pub const MIGRATION_GAUGES_PERIOD: Duration = Duration::from_secs(2);
/// How often the round trip to each peer is measured.
pub const ROUND_TRIP_PERIOD: Duration = Duration::from_secs(5);
/// How often a leader asks Kubernetes for the number of replicas.
pub const SCALE_PERIOD: Duration = Duration::from_secs(1);
/// The size of Kubernetes' answer, in bytes.
pub const SCALE_BYTES: usize = 1024 * 1024;
/// How long a pod that is scaled away waits for its removal from the members.
pub const SCALE_LEAVE: Duration = Duration::from_secs(20);

/// How long an executor waits for the last output of an ended task. It is there at once, unless a process outside the task holds
/// the pipe.
pub(crate) const LAST_OUTPUT: Duration = Duration::from_secs(1);
/// How long the start of an attempt may hold up others: its command may be on a disk that hangs.
pub(crate) const START_ALONE: Duration = Duration::from_secs(1);
/// How long a starting executor waits for the guards that have survived its last process.
#[cfg(not(madsim))]
pub(crate) const GUARD_HANDOVER: Duration = Duration::from_secs(10);
/// How much of its newest output a task with `disconnect` keeps while its executor is not running, in bytes.
#[cfg(not(madsim))]
pub(crate) const ORPHAN_OUTPUT_BYTES: u64 = 1024 * 1024;
/// The pause between two writes of the results of batch attempts.
pub(crate) const RESULTS_PAUSE: Duration = Duration::from_millis(100);
/// How long an executor that ends waits for its disk to take the last results.
pub(crate) const LAST_RESULTS: Duration = Duration::from_secs(5);
/// Time limit for pulling a container image.
pub const IMAGE_PULL: Duration = Duration::from_secs(30 * 60);
/// How long a container engine may take to describe itself, or to create or start a container.
pub const ENGINE_CALL: Duration = Duration::from_secs(120);
/// How long an engine may take to inspect or remove a container. The report of an attempt's end waits for these calls.
pub const ENGINE_BRIEF_CALL: Duration = Duration::from_secs(10);
/// How long the engine's processes below a guard may outlive their container, to pass on its output and to clean up.
pub const ENGINE_WIND_DOWN: Duration = Duration::from_secs(10);
/// The shortest pause between two looks at a container that starts or ends.
pub const CONTAINER_LOOK: Duration = Duration::from_millis(100);
/// Containers that an executor creates at the same time.
pub const CONTAINER_CREATIONS: usize = 4;
/// Maximum number of health check commands running in one container, including commands that have timed out.
/// While this many commands are running, new health checks fail.
pub const CONTAINER_CHECKS: usize = 4;
/// How often an executor tries to remove a dead container. After that, the container stays until the executor's next start.
pub const CONTAINER_REMOVALS: u32 = 30;
/// Maximum size of a file that is read or written through the broker, in bytes. The broker is the API that an
/// executor serves to JobMasters and job workers.
pub const RESOURCE_FILE_BYTES: usize = 64 * 1024 * 1024;
/// Maximum number of files that the broker can list in one file resource.
pub const RESOURCE_FILES: usize = 100_000;
/// The timeout of one try of a request to an object store. Also, no retry begins later than this after the first try.
pub const OBJECT_TIMEOUT: Duration = Duration::from_secs(120);
/// How often a request to an object store is tried.
pub const OBJECT_TRIES: u32 = 8;
/// The longest pause after the first try of such a request. It doubles with each further try.
pub const OBJECT_BACKOFF: Duration = Duration::from_millis(100);
/// How long the broker tries to reach a leader for one call.
pub const BROKER_DEADLINE: Duration = Duration::from_secs(60);
/// How often an executor asks for resources to delete: the first period if it has hosted a JobMaster or a job worker, the second
/// if it only has an object store.
pub const GARBAGE_PERIOD: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(30));
/// Answers, positions and ends of units that wait for the loop of a migration worker. Senders wait while the queue is full.
pub const WORKER_EVENTS: usize = 1_024;
/// The longest time for which the loop of a migration worker does not read the clock.
pub const WORKER_LOOK: Duration = Duration::from_millis(100);
/// How long DM's route that starts a migration task waits until the workers have fixed the task's start position.
pub const TASK_BEGINNING: Duration = Duration::from_secs(5);

/// The most bytes of a file in one key of a metastore. etcd takes requests of 1.5 MiB.
pub const METASTORE_PIECE_BYTES: usize = 512 * 1024;
/// The least to which that is lowered for an etcd with a lower limit.
pub(crate) const METASTORE_LEAST_PIECE_BYTES: usize = 4 * 1024;
/// Into how many keys such a piece of a value file is cut, because a read fetches whole keys. etcd takes 128 in a transaction.
pub const METASTORE_VALUE_PIECES: usize = 32;
/// The size of a log segment in a metastore. A log segment has a key for each sync, and etcd stalls while it deletes them.
pub const METASTORE_SEGMENT_BYTES: u64 = 1024 * 1024;
/// The log in a metastore between two snapshots, if the state is smaller. An etcd has 2 GiB by default, for all its users.
pub const METASTORE_LOG_BYTES: u64 = 16 * 1024 * 1024;
/// The keys that a starting master lists in one request to its metastore.
pub const METASTORE_PAGE_KEYS: i64 = 10_000;
/// The pause before a transaction is sent to the metastore again.
pub const METASTORE_RETRY: Duration = Duration::from_millis(100);

/// The name servers that are asked for the names of a peer's address, as in the system's resolver.
#[cfg(not(madsim))]
pub(crate) const DNS_SERVERS: usize = 3;
/// How long each of them has to answer.
#[cfg(not(madsim))]
pub(crate) const DNS_WAIT: Duration = Duration::from_secs(1);
/// The longest answer that it may send.
#[cfg(not(madsim))]
pub(crate) const DNS_ANSWER_BYTES: u16 = 4_096;
/// The labels and pointers of one name in that answer. Pointers may form a cycle.
#[cfg(not(madsim))]
pub(crate) const DNS_NAME_PARTS: usize = 256;

/// Maximum number of services that have their own series in the metrics. If there are more services, the
/// least healthy services are chosen.
pub(crate) const METRIC_SERVICES: usize = 1_000;
/// How long the metrics wait for the state that has the services.
pub(crate) const METRICS_STATE_WAIT: Duration = Duration::from_millis(500);
/// The largest put of etcd's API that shares an entry with others, in bytes.
pub(crate) const BATCHED_PUT_BYTES: usize = 8 * 1024;

/// How long `doctor` waits for the masters to sync a recent log entry.
pub const DOCTOR_SYNC: Duration = Duration::from_secs(2);
/// How often it looks whether they have.
pub const DOCTOR_POLL: Duration = Duration::from_millis(10);
/// How long a master waits for the leader's examination.
pub const DOCTOR_FORWARD: Duration = Duration::from_secs(3);
/// Minimum time between two log entries that `doctor` writes, and between two of its calls to a healthy executor.
pub const DOCTOR_PROBE_PERIOD: Duration = Duration::from_secs(3);
/// Maximum number of executors that the leader calls for one examination.
pub const DOCTOR_EXECUTORS: usize = 128;
/// How often the leader calls that many executors by itself.
pub const EXECUTOR_CHECK_PERIOD: Duration = Duration::from_secs(30);
/// The number of samples that a master keeps for the dashboard's charts.
pub const ACTIVITY_SAMPLES: usize = 181;
/// The default lifetime of a join token.
pub const JOIN_TOKEN_LIFETIME: Duration = Duration::from_hours(24);
