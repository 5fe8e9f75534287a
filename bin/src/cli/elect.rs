//! `quorate elect`: runs a command while this process leads, on Quorate or on any etcd.

use super::{
    Shared,
    kv::done,
    lease,
    leased::{End, Interruptions, Leased, Tenure},
};
use crate::{
    config::{logs::Logs, values::parse_duration},
    failure::Failure,
    output, process,
};
use clap::Args;
use quorate_core::key_error::KeyError;
use quorate_core::{election::RETRY, types::Time};
use quorate_election::{Config, Election, Error, Etcd, Holder, Leadership, Member};
use serde_json::json;
use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout_at};

const EXAMPLES: &str = "\
The command receives the environment variables QUORATE_LEADER_KEY and QUORATE_LEADER_TOKEN. The token increases with each \
leadership term, so you can use it as a fencing token. The command cannot read stdin.

The command receives SIGTERM when leadership is about to be lost. The command and all its child processes are killed before another \
candidate can become the leader, even if `quorate elect` itself is suspended. If this candidate is elected again, the command is \
restarted. The candidate resigns when the command exits on its own, or when you press Ctrl-C.

Examples:
  Run only one instance of a scheduler at a time, using a Quorate or etcd cluster:
    quorate elect --endpoints 10.0.0.1:2379 --name scheduler -- ./scheduler
  Show the current leader, and then force it to step down:
    quorate elect --name scheduler --show
    quorate elect --name scheduler --reset";

/// Campaigns.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ElectArgs {
    /// Name of the election. The leader is recorded in the key NAME/members/leader
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    name: String,
    /// Name of this candidate, which is published while it is the leader [default: HOST:PID]
    #[arg(long, value_name = "TEXT")]
    member: Option<String>,
    /// Address of this candidate, which is published while it is the leader
    #[arg(long, value_name = "ADDRESS", default_value = "", hide_default_value = true)]
    advertise: String,
    /// Time to live of the leader's lease. If this process dies, another candidate can take over within this time
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = lease::parse_seconds)]
    ttl: i64,
    /// Send SIGTERM to the command this long before the lease expires. The maximum is half of --ttl [default: one fifth of --ttl]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    grace: Option<Duration>,
    /// After a crash and restart, take over without waiting for this candidate's old lease to expire. Safe only if no other
    /// running process uses the same --member
    #[arg(long, requires = "member")]
    reclaim: bool,
    /// Print the current leader and exit
    #[arg(long, conflicts_with_all = ["command", "reset"])]
    show: bool,
    /// Force the current leader to step down, and exit
    #[arg(long, conflicts_with = "command")]
    reset: bool,
    /// If the command fails, exit with its exit code instead of 1. If a signal kills the command, exit with 128 plus the signal
    /// number
    #[arg(long, conflicts_with_all = ["show", "reset"])]
    child_exit_code: bool,
    /// Command to run while this candidate is the leader
    #[arg(last = true, value_name = "COMMAND", required_unless_present_any = ["show", "reset"])]
    command: Vec<OsString>,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let message = error.to_string();
        let is_denied = |why: &str| {
            use KeyError::{AuthDisabled, Denied, InvalidToken, NoUser, WrongPassword};
            matches!(KeyError::of(why), Some(AuthDisabled | Denied | InvalidToken | NoUser | WrongPassword))
        };

        match error {
            Error::Config(_) | Error::MarshalMember(_) => Self::usage(message),
            Error::GetLeader(why) if is_denied(&why) => Self::refused(message)
                .with_next("check --user, and that the user has permission to access the election's key"),
            Error::GetLeader(_) | Error::ResetLeader(_) => Self::unreachable(message).with_next(
                "check that --endpoints lists the client addresses of a cluster that has a quorum",
            ),
            _ => Self::refused(message),
        }
    }
}

/// A leadership, and what of it was last passed on.
struct Reign {
    leadership: Leadership,
    until: Time,
    is_ending: bool,
}

impl Tenure for Reign {
    fn until(&self) -> Time {
        self.until
    }

    async fn goes_on(&mut self) -> bool {
        tokio::select! {
            biased;
            until = self.leadership.renewed(self.until) => {
                self.until = until;
                true
            }
            () = self.leadership.ending(), if !self.is_ending => {
                self.is_ending = true;
                false
            }
        }
    }
}

impl ElectArgs {
    fn config(&self) -> Config {
        let member = Member::new(self.member.clone().unwrap_or_else(process::host_and_id), &self.advertise);
        let config = Config::new(&self.name, member).with_ttl(self.ttl.try_into().unwrap_or(u32::MAX));
        Config { grace: self.grace.unwrap_or(config.grace), reclaims: self.reclaim, ..config }
    }

    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let etcd = shared.etcd()?;
        let config = self.config();
        let leader = first_read(&etcd, &config, shared.timeout);
        if self.command.is_empty() {
            return self.show_or_reset(&etcd, leader.await?, shared).await;
        }

        let mut election = Election::join(etcd.clone(), config.clone())?;
        // Only this first read gives up: wrong endpoints must not look like a long wait for the leadership.
        let leader = leader.await?;
        Logs { json: false, level: "info".to_owned() }.start();
        leader.inspect(|it| tracing::info!(leader = it.member.name, "waits"));

        let mut interruptions = Interruptions::listen()?;
        let ended = loop {
            let leadership = tokio::select! {
                _ = interruptions.next() => break Ok(()),
                leadership = election.elected() => leadership,
            };
            let token = leadership.token();
            tracing::info!(token, "elected leader; starting the command");

            let mut reign = Reign { until: leadership.until(), leadership, is_ending: false };
            match self.command(&config, token).run(&mut reign, &mut interruptions).await {
                Ok(End::TenureLost) => tracing::warn!(token, "lost leadership; the command has ended"),
                Ok(End::Succeeded | End::Interrupted) => break Ok(()),
                Err(failure) => break Err(failure),
            }
        };

        // A failure to stop is logged, and the lease then expires by itself.
        election.stop().await;
        ended
    }

    fn command(&self, config: &Config, token: i64) -> Leased<'_> {
        Leased {
            words: &self.command,
            environment: [
                ("QUORATE_LEADER_KEY", OsStr::from_bytes(&config.key).into()),
                ("QUORATE_LEADER_TOKEN", token.to_string().into()),
            ],
            stdin: None,
            grace: config.grace,
            passes_code: self.child_exit_code,
        }
    }

    /// Prints who leads; with `--reset`, deposes that leader first.
    async fn show_or_reset(
        &self,
        etcd: &Etcd,
        leader: Option<Holder>,
        shared: &Shared,
    ) -> Result<(), Failure> {
        let nobody = || Failure::refused(format!("nobody leads {}", output::word(self.name.as_bytes())));
        let Holder { member, token, is_deposed, .. } = leader.ok_or_else(nobody)?;
        if self.reset {
            etcd.reset_leader(&self.config(), token).await?;
        }

        let is_deposed = is_deposed || self.reset;
        let value = json!({ "member": member.name, "endpoint": member.endpoint, "token": token, "deposed": is_deposed });
        let at = if member.endpoint.is_empty() {
            String::new()
        } else {
            format!(" at {}", output::word(member.endpoint.as_bytes()))
        };
        let does = if is_deposed { "is stepping down" } else { "leads" };
        done(
            shared.output,
            &value,
            &format!("{}{at} {does}, with token {token}", output::word(member.name.as_bytes())),
        )
    }
}

/// Reads who leads. While the cluster is unreachable, tries again until `patience` is over.
async fn first_read(etcd: &Etcd, config: &Config, patience: Duration) -> Result<Option<Holder>, Failure> {
    let until = Instant::now() + patience;
    let mut last = Failure::from(Error::GetLeader(format!("no answer within {patience:?}")));

    while let Ok(read) = timeout_at(until, etcd.leader(config)).await {
        match read.map_err(Failure::from) {
            Err(failure) if failure.kind == crate::failure::Kind::Unreachable && Instant::now() < until => {
                last = failure;
            }
            read => return read,
        }
        sleep(RETRY).await;
    }
    Err(last)
}
