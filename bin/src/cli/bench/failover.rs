//! `quorate bench failover`: how long no write is acknowledged after the leader fails.

use crate::{
    cluster::{self, Client},
    failure::Failure,
    local::{Directory, LocalCluster, Ports},
    output::{self, Format},
    process,
};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use rustix::process::Signal;
use serde_json::json;
use std::{
    path::PathBuf,
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::time::{Instant, sleep};

const EXAMPLES: &str = "\
Examples:
  Start three masters on this machine, and kill the leader 20 times:
    quorate bench failover
  Measure failover after a graceful shutdown of the leader:
    quorate bench failover --how terminate
  Measure failover when the leader stops responding but its connections stay open:
    quorate bench failover --how freeze";

const MASTERS: u64 = 3;
/// How long one request may take with all its tries, and how long the masters may take to come back.
const PATIENCE: Duration = Duration::from_secs(30);
/// Time without a failure before and after each round.
const CALM: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(20);

/// How the leader goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum How {
    /// Send SIGKILL, which resets the leader's connections
    Kill,
    /// Send SIGTERM, which shuts the leader down gracefully
    Terminate,
    /// Send SIGSTOP, which leaves the leader's connections open but silent, as in a network partition
    Freeze,
}

impl How {
    const fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Terminate => "terminate",
            Self::Freeze => "freeze",
        }
    }
}

/// Start three masters on this machine, and measure how long writes wait when the leader goes.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) struct FailoverArgs {
    /// How to stop the leader
    #[arg(long, value_enum, default_value_t = How::Kill)]
    how: How,
    /// Request timestamps instead of writing keys
    #[arg(long)]
    timestamps: bool,
    /// Number of failovers to measure
    #[arg(long, value_name = "NUMBER", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Directory in which to keep data and logs [default: a temporary directory that is deleted on exit]
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
}

/// The times at which one client's writes were acknowledged.
#[derive(Debug, Default)]
struct Writes(Mutex<Vec<Instant>>);

impl Writes {
    /// Writes a key, or gets timestamps, in a loop. Returns the first failure, which comes only after the client's retries.
    async fn keep_writing(&self, cluster: &Client, timestamps: bool) -> Failure {
        let value = Bytes::from(vec![b'x'; 256]);
        loop {
            let failed = match timestamps {
                true => cluster.timestamp().await.err(),
                false => cluster.put("bench/failover", value.clone()).await.err(),
            };
            if let Some(error) = failed {
                return error.into();
            }

            self.0.lock().unwrap_or_else(PoisonError::into_inner).push(Instant::now());
        }
    }

    /// The longest gap between two acknowledgements, from the last one before `since` on. `None` without two of them.
    fn longest_pause(&self, since: Instant) -> Option<Duration> {
        let times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let first = times.partition_point(|&at| at < since).saturating_sub(1);
        times[first..].windows(2).map(|pair| pair[1] - pair[0]).max()
    }
}

impl FailoverArgs {
    pub(super) async fn run(self, format: Format) -> Result<(), Failure> {
        let directory = Directory::new(self.data_dir.clone(), "quorate-failover", false)?;
        let mut local = LocalCluster::start(directory.path(), Ports::Any, MASTERS, 0, 1, &[])?;

        let result = tokio::select! {
            () = process::interrupt() => Err(Failure::refused("interrupted")),
            result = self.measure(&mut local) => result,
        };

        local.stop().await;
        self.report(format, &result?)
    }

    async fn measure(&self, local: &mut LocalCluster) -> Result<Vec<Duration>, Failure> {
        let cluster = cluster::client(&local.endpoints, PATIENCE)?;
        local.ready(&cluster).await?;
        if self.timestamps {
            local.at_newest_level(&cluster).await?;
        }

        let writes = Writes::default();
        tokio::select! {
            failure = writes.keep_writing(&cluster, self.timestamps) => Err(failure),
            pauses = self.rounds(local, &cluster, &writes) => pauses,
        }
    }

    /// Makes the leader fail once in each round. Returns how long writes paused each time.
    async fn rounds(
        &self,
        local: &mut LocalCluster,
        cluster: &Client,
        writes: &Writes,
    ) -> Result<Vec<Duration>, Failure> {
        let mut pauses = Vec::new();
        for round in 1..=self.rounds {
            let leader = local.settled_leader(cluster, PATIENCE).await?;
            sleep(CALM).await;

            let gone = Instant::now();
            self.take_away(local, leader).await;

            // Waits long enough for the pause to be over, however long it is.
            let pause = loop {
                sleep(CALM).await;
                match writes.longest_pause(gone) {
                    Some(pause) if gone.elapsed() > pause + CALM => break pause,
                    _ => {}
                }
            };

            self.bring_back(local, leader).await?;
            output::note(&format!(
                "{round:4}: node {} goes ({}), {:.0} ms",
                leader + 1,
                self.how.name(),
                ms(pause)
            ));
            pauses.push(pause);
        }
        Ok(pauses)
    }

    async fn take_away(&self, local: &mut LocalCluster, leader: usize) {
        let master = &mut local.masters[leader];
        match self.how {
            How::Kill => master.kill().await,
            How::Terminate => master.signal(Signal::TERM),
            How::Freeze => master.signal(Signal::STOP),
        }
    }

    /// Continues the former leader if it was frozen, and otherwise starts it again.
    async fn bring_back(&self, local: &mut LocalCluster, leader: usize) -> Result<(), Failure> {
        let master = &mut local.masters[leader];

        if self.how == How::Freeze {
            master.signal(Signal::CONT);
            return Ok(());
        }

        while self.how == How::Terminate && master.ended().is_none() {
            sleep(POLL).await;
        }
        master.start()
    }

    fn report(&self, format: Format, pauses: &[Duration]) -> Result<(), Failure> {
        let mut sorted: Vec<f64> = pauses.iter().map(|pause| ms(*pause)).collect();
        sorted.sort_by(f64::total_cmp);
        let median = sorted.get(sorted.len() / 2).copied().unwrap_or_default();
        let least = sorted.first().copied().unwrap_or_default();
        let worst = sorted.last().copied().unwrap_or_default();

        if format == Format::Json {
            return output::json(&json!({
                "how": self.how.name(),
                "rounds": pauses.len(),
                "median_ms": median,
                "least_ms": least,
                "worst_ms": worst,
                "pauses_ms": pauses.iter().map(|pause| ms(*pause)).collect::<Vec<_>>(),
            }));
        }

        output::line(&format!(
            "{}: no {} for {median:.0} ms (median of {}), {least:.0} ms at least and {worst:.0} ms at most",
            self.how.name(),
            if self.timestamps { "timestamp was given" } else { "write was acknowledged" },
            pauses.len()
        ))
    }
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_counted_from_the_last_write_before_the_failure() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let writes = Writes(Mutex::new([0, 500, 501, 502, 700, 701].map(at).to_vec()));
        assert_eq!(writes.longest_pause(at(501)), Some(Duration::from_millis(198)));
        assert_eq!(writes.longest_pause(at(600)), Some(Duration::from_millis(198)));
        assert_eq!(writes.longest_pause(at(900)), None);
    }
}
