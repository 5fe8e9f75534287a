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
The command gets QUORATE_LEADER_KEY, and QUORATE_LEADER_TOKEN, which is higher in each later reign. When the lead is about to be lost, \
it gets SIGTERM; before another can lead it is killed with all its children, even if this process is stopped. It is started again in the \
next reign. When it ends by itself, or at Ctrl-C, the lead is given up. It does not read stdin.

Examples:
  Run one scheduler at a time, on Quorate or on an etcd:
    quorate elect --endpoints 10.0.0.1:2379 --name scheduler -- ./scheduler
  See who leads, and make it step down:
    quorate elect --name scheduler --show
    quorate elect --name scheduler --reset";

/// Campaigns.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ElectArgs {
    /// The name of the election; its key is NAME/members/leader
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    name: String,
    /// What others are told about this member [default: HOST:PID]
    #[arg(long, value_name = "TEXT")]
    member: Option<String>,
    /// Where others reach it
    #[arg(long, value_name = "ADDRESS", default_value = "", hide_default_value = true)]
    advertise: String,
    /// How long the others wait after this process has died
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = lease::parse_seconds)]
    ttl: i64,
    /// The time between SIGTERM and the end of the lease, half of the ttl at most [default: a fifth]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    grace: Option<Duration>,
    /// No other process runs as this member: take over from a dead one at once
    #[arg(long, requires = "member")]
    reclaim: bool,
    /// Only print who leads
    #[arg(long, conflicts_with_all = ["command", "reset"])]
    show: bool,
    /// Only make the present leader step down
    #[arg(long, conflicts_with = "command")]
    reset: bool,
    /// If the command fails, end with its exit code instead of 1; after a signal, with 128 plus its number
    #[arg(long, conflicts_with_all = ["show", "reset"])]
    child_exit_code: bool,
    /// What to run while it leads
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
            Error::GetLeader(why) if is_denied(&why) => {
                Self::refused(message).with_next("check --user, and its right to the key")
            }
            Error::GetLeader(_) | Error::ResetLeader(_) => Self::unreachable(message)
                .with_next("check that --endpoints names the client addresses of a cluster with a majority"),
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
            tracing::info!(token, "leads");

            let mut reign = Reign { until: leadership.until(), leadership, is_ending: false };
            match self.command(&config, token).run(&mut reign, &mut interruptions).await {
                Ok(End::TenureLost) => tracing::warn!(token, "leads no more: the command has ended"),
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
