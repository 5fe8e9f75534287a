//! Every bound of the client library and its connections, by name. `quorate_net::limits` has these and those of servers.

use core::time::Duration;

/// The largest message that a client decodes, in bytes: the largest value, or a heartbeat's reply with all its job specifications.
pub const REPLY_BYTES: usize = 34 * 1024 * 1024;
/// Unread bytes of one connection.
///
/// The HTTP/2 library charges each unread frame what it lacks to 256 bytes, and ends a connection that owes half of this window.
/// gRPC sends a frame for each message, so this window must hold the charge of whole stream windows of the smallest messages.
pub const CONNECTION_WINDOW: u32 = 64 * 1024 * 1024;
/// Unread bytes of one call of a master, and of one answer: as messages of 16 bytes, they are charged 15 MiB.
pub const STREAM_WINDOW: u32 = 1024 * 1024;
/// The shortest time between two messages of one watch.
pub const WATCH_PERIOD: Duration = Duration::from_millis(50);
/// How often a watch asks the leader even if nothing changed, so that it does not hang on a node that is cut off.
pub const WATCH_REFRESH: Duration = Duration::from_secs(5);
/// How often the watch of a feed replies even if nothing is new.
pub const FEED_REFRESH: Duration = Duration::from_secs(1);
/// How often a call that waits for a change of the catalog looks again.
pub const CATALOG_POLL: Duration = Duration::from_millis(100);
/// How often a participant sends its tick, until the masters name another period.
pub const TICK_PERIOD: Duration = Duration::from_millis(200);
/// The text of a refusal in the headers of a reply, in bytes. Escaping may triple it, and the details repeat it; many clients
/// accept 8 KiB of headers.
pub const REFUSAL_BYTES: usize = 1_400;
/// Connections that are kept open: a master's to executors, or a client's to masters.
pub const CHANNELS: usize = 256;
/// How long a client waits for a connection.
pub const CLIENT_CONNECT: Duration = Duration::from_secs(1);
/// How long a client with several endpoints keeps a connection whose master is late: a new connection, or any connection of an
/// executor. Its requests go to other masters in the meantime.
pub(crate) const LATE_CONNECTION: Duration = Duration::from_secs(5);
/// How often an executor or a worker asks for the members.
pub const MEMBERS_PERIOD: Duration = Duration::from_secs(30);
/// How long a client that ends waits for a master to end its session.
pub const CLIENT_CLOSE: Duration = Duration::from_millis(500);
/// How often an idle connection is asked whether it is alive, and how long the answer of a master or an executor may take.
pub const CONNECTION_ALIVE: Duration = Duration::from_secs(3);
/// If a client waits on a stream and nothing arrives for this long, it sends an empty batch. After the same time without an
/// answer it gives the stream up.
pub const STREAM_SILENCE: Duration = Duration::from_millis(300);
/// Maximum number of requests in one batch on a client stream.
pub const STREAM_BATCH: usize = 256;
/// The size of a batch on a client's stream, in bytes, not counting its last request or reply, which may have any size.
pub const STREAM_BATCH_BYTES: usize = 256 * 1024;
/// Heartbeats that wait for a client's stream.
pub const HEARTBEAT_QUEUE: usize = 64;
/// The pause of a heartbeat after a stream could not be opened.
pub(crate) const HEARTBEAT_REOPEN: Duration = Duration::from_millis(50);
/// How long a client relies on a master's lack of `quorate.v2` while its stream stays open. Behind a proxy, that stream may lead to
/// another master than the one that was asked.
pub(crate) const CALLS_RECHECK: Duration = Duration::from_secs(30);
/// How often certificate files are read again. New contents are used once two reads in a row have found the same.
pub const TLS_RELOAD: Duration = Duration::from_millis(500);
/// How long a connection may go on after its authority was removed from the certificate files, to finish its calls.
pub const TLS_GRACE: Duration = Duration::from_secs(5);
/// How long before its expiry a certificate is warned of, and how often.
pub const TLS_WARNING: (Duration, Duration) = (Duration::from_hours(30 * 24), Duration::from_hours(24));
/// Maximum size of a certificate file, in bytes.
pub const TLS_FILE_BYTES: u64 = 4 * 1024 * 1024;
/// How long a client waits to hear whether its certificate is taken, before it goes on without knowing.
pub const TLS_VERDICT: Duration = Duration::from_millis(250);
/// The time between two pings to a real etcd: twice the default of its `--grpc-keepalive-min-time`.
pub const ETCD_PING: Duration = Duration::from_secs(10);
/// The shortest pause between two heartbeats of a query node that has news.
pub(crate) const MEMBER_PAUSE: Duration = Duration::from_millis(10);
/// The pause of a writer or query node before it repeats a callback or a request that has failed.
pub(crate) const MEMBER_RETRY: Duration = Duration::from_secs(1);
/// A query node waits for the response to a report for its lease divided by this number.
pub(crate) const REPORTS_PER_LEASE: u32 = 3;
/// Maximum number of segments that a query node loads, or a writer stores, at the same time.
pub(crate) const SEGMENT_TRANSFERS: usize = 8;
/// Maximum number of row logs that a writer reads at the same time.
pub(crate) const ROW_LOG_READS: usize = 64;
/// How long a read waits for the tick of a writer's channel.
pub(crate) const TICK_WAIT: Duration = Duration::from_secs(10);
