//! `quorate lock` and `quorate election`. Both contend with, and see, etcd's clients that use the same name.

use super::{
    Shared,
    kv::{bytes, done, print_value, range::plain},
    lease,
};
use crate::{
    cluster::Client,
    failure::Failure,
    output::{self, Format, records},
    process,
};
use bytes::Bytes;
use clap::{Args, Subcommand};
use futures::TryStreamExt as _;
use quorate_proto::etcd::{KeyValue, LeaderKey, RangeRequest, WatchCreateRequest};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::json;
use std::{
    ffi::{OsStr, OsString},
    io::IsTerminal as _,
    os::unix::ffi::OsStrExt as _,
    process::Stdio,
};
use tokio::{
    process::Command,
    signal::unix::{SignalKind, signal},
};

const EXAMPLES: &str = "\
The command gets QUORATE_LOCK_KEY, and QUORATE_LOCK_REVISION, which is higher for each later holder. Its process group is killed when \
the lock is lost, and at Ctrl-C. It does not read from the terminal.

Examples:
  Migrate on one machine at a time:
    quorate lock migration -- ./migrate.sh
  Lead until Ctrl-C, and see who leads:
    quorate election campaign scheduler 10.0.0.7
    quorate election leader scheduler";

/// Takes a lock.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct LockArgs {
    /// Its name
    name: OsString,
    /// How long it stays taken after this process has died
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = lease::parse_seconds)]
    ttl: i64,
    /// If the command fails, end with its exit code instead of 1; after a signal, with 128 plus its number
    #[arg(long, requires = "command")]
    child_exit_code: bool,
    /// What to run meanwhile; without it, it is held until Ctrl-C
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// What can be done with elections.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum ElectionCommand {
    /// Wait to be the leader, and lead until Ctrl-C
    Campaign {
        /// The name of the election
        name: OsString,
        /// What others are told about the leader
        value: OsString,
        /// How long it leads after this process has died
        #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = lease::parse_seconds)]
        ttl: i64,
    },
    /// Print the leader's value
    Leader {
        /// The name of the election
        name: OsString,
    },
    /// Print the leader's value whenever it changes, until Ctrl-C
    Observe {
        /// The name of the election
        name: OsString,
    },
}

impl LockArgs {
    pub(super) async fn run(self, shared: &Shared, value: Bytes) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let work = async |held| while_held(&held, &self.command, self.child_exit_code, shared.output).await;

        match cluster.with_lock(bytes(self.name), value, self.ttl, interruption()?, work).await? {
            Some(ended) => ended,
            None if self.command.is_empty() => Ok(()),
            None => Err(Failure::refused("interrupted")),
        }
    }
}

/// Resolves at any signal that asks this process to end. Ctrl-Z is ignored: the command would run on while the lease runs out.
pub(super) fn interruption() -> std::io::Result<impl Future<Output = ()>> {
    let listen = |which: Signal| signal(SignalKind::from_raw(which.as_raw()));
    let mut hung_up = listen(Signal::HUP)?;
    let mut quit = listen(Signal::QUIT)?;
    let _ = listen(Signal::TSTP)?;

    Ok(async move {
        tokio::select! {
            () = process::interrupt() => {}
            _ = hung_up.recv() => {}
            _ = quit.recv() => {}
        }
    })
}

/// A running command. Dropping it kills the command's process group, unless the command has ended.
struct Running(tokio::process::Child);

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ended = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Runs the command to its end. Without a command, prints who holds the lock, and never returns.
async fn while_held(
    held: &LeaderKey,
    command: &[OsString],
    passes_code: bool,
    format: Format,
) -> Result<(), Failure> {
    let Some((program, arguments)) = command.split_first() else {
        let value = json!({ "key": String::from_utf8_lossy(&held.key), "revision": held.rev });
        done(format, &value, &format!("{} holds it, since revision {}", output::word(&held.key), held.rev))?;
        return std::future::pending().await;
    };

    let started = Command::new(program)
        .args(arguments)
        .env("QUORATE_LOCK_KEY", OsStr::from_bytes(&held.key))
        .env("QUORATE_LOCK_REVISION", held.rev.to_string())
        // The command is outside the terminal's foreground group, where a read from the terminal would stop it.
        .stdin(if std::io::stdin().is_terminal() { Stdio::null() } else { Stdio::inherit() })
        .process_group(0)
        .spawn();
    let mut running =
        Running(started.map_err(|error| {
            Failure::refused(format!("{} cannot be started: {error}", program.display()))
        })?);

    let status = running.0.wait().await?;
    if status.success() { Ok(()) } else { Err(Failure::child(program.display(), status, passes_code)) }
}

async fn leader(cluster: &Client, name: &OsStr) -> Result<Option<KeyValue>, Failure> {
    Ok(cluster
        .range(RangeRequest::holder(name.as_bytes()))
        .await?
        .try_next()
        .await?
        .and_then(|mut page| page.kvs.pop()))
}

impl ElectionCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        match self {
            Self::Campaign { name, value, ttl } => {
                LockArgs { name, ttl, child_exit_code: false, command: Vec::new() }
                    .run(shared, bytes(value))
                    .await
            }
            Self::Leader { name } => match leader(&shared.cluster()?, &name).await? {
                Some(item) => print_value(name.as_bytes(), Some(plain(item)), shared.output),
                None => Err(Failure::refused(format!("nobody leads {}", output::word(name.as_bytes())))),
            },
            Self::Observe { name } => {
                let cluster = shared.cluster()?;
                let RangeRequest { key, range_end, .. } = RangeRequest::holder(name.as_bytes());
                let mut changes = cluster.watch(WatchCreateRequest { key, range_end, ..Default::default() });

                let mut printed_revision = 0;
                while changes.try_next().await?.is_some() {
                    let Some(item) =
                        leader(&cluster, &name).await?.filter(|it| it.mod_revision != printed_revision)
                    else {
                        continue;
                    };
                    printed_revision = item.mod_revision;
                    output::line(&match shared.output {
                        Format::Json => records::key_value(&plain(item), false).to_string(),
                        Format::Table => output::word(&item.value),
                    })?;
                }
                Ok(())
            }
        }
    }
}
