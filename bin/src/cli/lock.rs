//! `quorate lock` and `quorate election`. Both contend with, and see, etcd's clients that use the same name.

use super::{
    Shared,
    kv::{bytes, done, print_value, range::plain},
    lease,
    leased::{End, Interruptions, Leased, Tenure},
    outage::patient,
};
use crate::{
    cluster::Client,
    config::values::parse_duration,
    failure::Failure,
    output::{self, Format, records},
};
use bytes::Bytes;
use clap::{Args, Subcommand};
use futures::TryStreamExt as _;
use quorate_core::types::Time;
use quorate_net::{
    ClientError,
    client::{HeldLock, LockError},
};
use quorate_proto::etcd::{KeyValue, RangeRequest, WatchCreateRequest};
use serde_json::json;
use std::{
    convert::Infallible,
    ffi::{OsStr, OsString},
    fs::File,
    io::IsTerminal as _,
    os::{fd::AsFd as _, unix::ffi::OsStrExt as _},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// When a contender that waits first looks at the key that holds the lock.
const FIRST_LOOK: Duration = Duration::from_millis(500);
/// How often it looks again.
const LOOK_PERIOD: Duration = Duration::from_secs(10);
/// How long one that has given up waits to learn that key.
const LAST_LOOK: Duration = Duration::from_secs(2);

const EXAMPLES: &str = "\
The command receives the environment variables QUORATE_LOCK_KEY and QUORATE_LOCK_REVISION. The revision is higher for each new holder of the lock, so you can use it as a fencing token.

The command receives SIGTERM when you press Ctrl-C, or when the lock is about to be lost. All of the command's processes are killed before another client can acquire the lock, even if `quorate lock` itself is suspended. The command cannot read from the terminal.

Examples:
  Run a migration on only one machine at a time:
    quorate lock migration -- ./migrate.sh
  Fail if the lock is not acquired within 30 seconds:
    quorate lock migration --wait 30s -- ./migrate.sh";

const ELECTION_EXAMPLES: &str = "\
These elections are compatible with `etcdctl elect`. To run a command only on the leader, use `quorate elect`, which holds separate \
elections with a different protocol.

Examples:
  Campaign for leadership, and remain the leader until you press Ctrl-C:
    quorate election campaign scheduler 10.0.0.7
  Print the value that the current leader has published:
    quorate election leader scheduler";

/// Takes a lock.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct LockArgs {
    /// Name of the lock
    name: OsString,
    /// Time to live of the lock's lease. If this process dies, the lock is released within this time
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = lease::parse_seconds)]
    ttl: i64,
    /// Fail if the lock is not acquired within this time. The minimum is 1s [default: wait indefinitely]
    #[arg(long, value_name = "DURATION", value_parser = parse_wait)]
    wait: Option<Duration>,
    /// Time between SIGTERM and SIGKILL when the command, or any process that it leaves behind, is stopped. SIGKILL is sent sooner if the lock expires
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_duration, requires = "command")]
    grace: Duration,
    /// If the command fails, exit with its exit code instead of 1. If a signal kills the command, exit with 128 plus the signal
    /// number
    #[arg(long, requires = "command")]
    child_exit_code: bool,
    /// Command to run while holding the lock. Without a command, the lock is held until you press Ctrl-C
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// The subcommands of `quorate election`.
#[derive(Debug, Subcommand)]
#[command(after_help = ELECTION_EXAMPLES)]
pub(super) enum ElectionCommand {
    /// Wait to be elected, and remain the leader until you press Ctrl-C
    Campaign {
        /// Name of the election
        name: OsString,
        /// Value to publish while this process is the leader, such as its address
        value: OsString,
        /// Time to live of the leader's lease. If this process dies, it loses leadership within this time
        #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = lease::parse_seconds)]
        ttl: i64,
    },
    /// Print the current leader's value
    Leader {
        /// Name of the election
        name: OsString,
    },
    /// Print the leader's value each time it changes, until you press Ctrl-C
    Observe {
        /// Name of the election
        name: OsString,
    },
}

fn parse_wait(text: &str) -> Result<Duration, String> {
    let wait = parse_duration(text)?;
    if wait < Duration::from_secs(1) {
        return Err(format!("`{text}` may be too short to acquire even a free lock: it must be at least 1s"));
    }
    Ok(wait)
}

impl Tenure for HeldLock {
    fn until(&self) -> Time {
        Self::until(self)
    }

    async fn goes_on(&mut self) -> bool {
        self.renewed().await.is_ok()
    }
}

impl LockArgs {
    pub(super) async fn run(self, shared: &Shared, value: Bytes) -> Result<(), Failure> {
        let cluster = patient(&shared.cluster()?);
        let mut interruptions = Interruptions::listen()?;
        let Some(mut held) = self.take(&cluster, value, &mut interruptions).await? else {
            return self.interrupted();
        };

        let lease = held.key().lease;
        let ended = match self.command.is_empty() {
            true => hold(&mut held, &mut interruptions, shared.output).await,
            false => self.work(&mut held, &mut interruptions).await,
        };
        held.release().await?;

        match ended? {
            End::Succeeded => Ok(()),
            End::Interrupted => self.interrupted(),
            End::TenureLost => Err(LockError::NotRenewed(lease).into()),
        }
    }

    /// Without a command, an interruption is the usual end.
    fn interrupted(&self) -> Result<(), Failure> {
        if self.command.is_empty() { Ok(()) } else { Err(Failure::refused("interrupted")) }
    }

    /// Waits for the lock. `None`: this process was interrupted.
    async fn take(
        &self,
        cluster: &Client,
        value: Bytes,
        interruptions: &mut Interruptions,
    ) -> Result<Option<HeldLock>, Failure> {
        let wait = self.wait.unwrap_or(Duration::MAX);
        let mut is_late = false;
        let stop = async {
            tokio::select! {
                _ = interruptions.next() => {}
                () = sleep(wait) => is_late = true,
                never = name_strangers(cluster, &self.name) => match never {},
            }
        };

        let held = cluster.take_lock(bytes(self.name.clone()), value, self.ttl, stop).await?;
        if !is_late {
            return Ok(held);
        }

        let mut message = format!("{} was not acquired within {wait:?}", output::word(self.name.as_bytes()));
        if let Ok(Ok(Some(first))) = timeout(LAST_LOOK, first_key(cluster, &self.name)).await {
            message = format!("{message}: {} holds it", output::word(&first.key));
        }
        Err(Failure::refused(message))
    }

    async fn work(&self, held: &mut HeldLock, interruptions: &mut Interruptions) -> Result<End, Failure> {
        let stdin = std::io::stdin();
        let nothing = File::open("/dev/null")?;

        let command = Leased {
            words: &self.command,
            environment: [
                ("QUORATE_LOCK_KEY", OsStr::from_bytes(&held.key().key).into()),
                ("QUORATE_LOCK_REVISION", held.key().rev.to_string().into()),
            ],
            // The command is outside the terminal's foreground group, where a read from the terminal would stop it.
            stdin: Some(if stdin.is_terminal() { nothing.as_fd() } else { stdin.as_fd() }),
            grace: self.grace,
            passes_code: self.child_exit_code,
        };
        command.run(held, interruptions).await
    }
}

/// Prints who holds the lock, and keeps it until it is lost or this process is interrupted.
async fn hold(
    held: &mut HeldLock,
    interruptions: &mut Interruptions,
    format: Format,
) -> Result<End, Failure> {
    let own = held.key();
    let value = json!({ "key": String::from_utf8_lossy(&own.key), "revision": own.rev });
    done(format, &value, &format!("{} holds it, since revision {}", output::word(&own.key), own.rev))?;

    tokio::select! {
        _ = interruptions.next() => Ok(End::Interrupted),
        () = async { while held.goes_on().await {} } => Ok(End::TenureLost),
    }
}

/// The oldest key below the name. As in etcd, that holds the lock, whoever has written it.
async fn first_key(cluster: &Client, name: &OsStr) -> Result<Option<KeyValue>, ClientError> {
    let page = cluster.range(RangeRequest::holder(name.as_bytes())).await?.try_next().await?;
    Ok(page.and_then(|mut page| page.kvs.pop()))
}

fn behind_stranger(name: &OsStr, first: &KeyValue) -> String {
    format!(
        "the key {} is not a contender for {}, but blocks all contenders: choose a name that is not a prefix of other keys",
        output::word(&first.key),
        output::word(name.as_bytes())
    )
}

/// Warns whenever the lock is held by a user's data, or by a contender for a longer name.
async fn name_strangers(cluster: &Client, name: &OsStr) -> Infallible {
    let mut named = None;
    sleep(FIRST_LOOK).await;

    loop {
        // The wait itself tells of an error.
        if let Ok(Some(first)) = first_key(cluster, name).await
            && (first.lease == 0 || first.key.iter().skip(name.len() + 1).any(|byte| *byte == b'/'))
            && named.replace(first.create_revision) != Some(first.create_revision)
        {
            output::stderr::note(&format!("warning: {}", behind_stranger(name, &first)));
        }
        sleep(LOOK_PERIOD).await;
    }
}

/// The key of the leader, or why nobody leads. Every contender has a lease.
fn leader(name: &OsStr, first: Option<KeyValue>) -> Result<KeyValue, String> {
    let nobody = format!("nobody leads {}", output::word(name.as_bytes()));
    match first {
        Some(first) if first.lease == 0 => Err(format!("{nobody}: {}", behind_stranger(name, &first))),
        first => first.ok_or(nobody),
    }
}

/// Prints each leader. A vacancy is told on stderr, since a script may take every line for a leader's value.
async fn observe(cluster: &Client, name: &OsStr, format: Format) -> Result<(), Failure> {
    let RangeRequest { key, range_end, .. } = RangeRequest::holder(name.as_bytes());
    let mut changes = cluster.watch(WatchCreateRequest { key, range_end, ..Default::default() });
    let mut told = None;

    while changes.try_next().await?.is_some() {
        let leader = leader(name, cluster.until_answered(|| first_key(cluster, name)).await?);
        if told.replace(leader.clone()).is_some_and(|told| told == leader) {
            continue;
        }

        match (leader, format) {
            (Ok(item), Format::Json) => output::line(&records::key_value(&plain(item), false).to_string())?,
            (Ok(item), Format::Table) => output::line(&output::word(&item.value))?,
            (Err(vacancy), _) => output::stderr::note(&format!("note: {vacancy}")),
        }
    }
    Ok(())
}

impl ElectionCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        match self {
            Self::Campaign { name, value, ttl } => {
                let lock = LockArgs {
                    name,
                    ttl,
                    wait: None,
                    grace: Duration::ZERO,
                    child_exit_code: false,
                    command: Vec::new(),
                };
                lock.run(shared, bytes(value)).await
            }
            Self::Leader { name } => {
                let item =
                    leader(&name, first_key(&shared.cluster()?, &name).await?).map_err(Failure::refused)?;
                print_value(name.as_bytes(), Some(plain(item)), shared.output)
            }
            Self::Observe { name } => observe(&patient(&shared.cluster()?), &name, shared.output).await,
        }
    }
}
