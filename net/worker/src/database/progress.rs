//! Measures the rate of a load and the lag of a sync.

use quorate_migration::{
    progress::{Load, Progress},
    servers::Report,
};
use quorate_net::rt::lock;
use quorate_proto::v2;
use std::{sync::Mutex, time::Instant};

/// What a subtask has reported, with its times.
#[derive(Default)]
pub(super) struct Meter(Mutex<Readings>);

#[derive(Default)]
struct Readings {
    /// `None` until the subtask has claimed its target.
    progress: Option<Progress>,
    /// When this run began to copy, and how many rows were loaded by then.
    copying_since: Option<(Instant, u64)>,
    /// The source's clock, in seconds since 1970, and when it was read.
    clock: Option<(u64, Instant)>,
    /// When the source committed the first and the last of the transactions that are being applied.
    applying: Option<(u32, u32)>,
    /// The lag at the last commit; 0 while the source is idle.
    lag: Option<u64>,
    /// The run fails at the transaction after its position.
    is_at_transaction: bool,
}

impl Readings {
    fn age(&self, time: u32) -> Option<u64> {
        self.clock.map(|(clock, read)| (clock + read.elapsed().as_secs()).saturating_sub(time.into()))
    }
}

impl Meter {
    pub(super) fn take(&self, report: Report) {
        let Readings { progress, copying_since, .. } = &mut *lock(&self.0);
        let progress = progress.get_or_insert_default();

        match report {
            Report::Reached(position) => {
                progress.position = position.to_string();
                progress.gtids = position.gtids.map(String::from).unwrap_or_default();
            }
            Report::Preparing => {
                progress.load.get_or_insert_default().rate = 0;
                *copying_since = None;
            }
            Report::Loading { rows, total } => {
                let (since, before) = *copying_since.get_or_insert((Instant::now(), rows));
                let rate = (rows - before) * 1_000 / (since.elapsed().as_millis() as u64).max(1);
                progress.load = Some(Load { rows, total: total.max(rows), rate });
            }
            Report::Loaded => progress.load = None,
            Report::LeftOut(what) => tracing::warn!("left out: {what}"),
        }
    }

    pub(super) fn pause_at_transaction(&self) {
        lock(&self.0).is_at_transaction = true;
    }

    /// Whether the error of the run is about a transaction that an operator can skip.
    pub(super) fn is_at_transaction(&self) -> bool {
        lock(&self.0).is_at_transaction
    }

    pub(super) fn set_clock(&self, seconds: u64) {
        lock(&self.0).clock = Some((seconds, Instant::now()));
    }

    /// Notes the times of the transactions that are applied next. `None`: the source has none.
    pub(super) fn applying(&self, times: Option<(u32, u32)>) {
        let mut readings = lock(&self.0);
        readings.applying = times;
        readings.lag = readings.lag.filter(|_| times.is_some()).or(Some(0));
    }

    /// Notes that those transactions are applied.
    pub(super) fn applied(&self) {
        let mut readings = lock(&self.0);
        if let Some((_, last)) = readings.applying.take() {
            readings.lag = readings.age(last);
        }
    }

    /// The progress as of now. `None`: the subtask has not claimed its target.
    pub(super) fn progress(&self) -> Option<Progress> {
        let readings = lock(&self.0);
        let progress = readings.progress.clone()?;

        let lag = readings.applying.map_or(readings.lag, |(first, _)| readings.age(first));
        Some(Progress { lag: lag.filter(|_| progress.load.is_none()), ..progress })
    }
}

/// A progress as the masters get it.
pub(super) fn to_message(progress: Progress) -> v2::Progress {
    let Progress { position, load, lag, gtids } = progress;

    let mut message = v2::Progress::default();
    message.position = position;
    message.gtids = gtids;
    message.lag_seconds = lag;

    if let Some(Load { rows, total, rate }) = load {
        let load = message.load.get_or_insert_default();
        load.rows = rows;
        load.total = total;
        load.rate = rate;
    }
    message
}
