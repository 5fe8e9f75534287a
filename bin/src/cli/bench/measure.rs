//! Measures response times while the clients make requests.

use super::{
    load::{Load, Pace},
    masters::{self, Difference},
};
use crate::failure::Failure;
use futures::future::join_all;
use hdrhistogram::Histogram;
use quorate_net::rt::processor_time;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::task::unconstrained;
use tokio::time::{Instant, interval_at};

/// The longest time that the histogram distinguishes, in microseconds.
const LONGEST_US: u64 = 600_000_000;
/// Significant digits of the times.
const DIGITS: u8 = 3;
/// How often the progress is printed.
const PERIOD: Duration = Duration::from_secs(1);

/// The results of a run.
#[derive(Debug)]
pub(super) struct Measured {
    /// The response times, in microseconds.
    pub(super) times: Histogram<u64>,
    /// The number of errors of each kind, with the text of the first one.
    pub(super) errors: BTreeMap<&'static str, (u64, String)>,
    /// The length of the measurement.
    pub(super) elapsed: Duration,
    /// What the masters did in that time.
    pub(super) masters: Vec<Difference>,
    /// The processor time that this process used in that time.
    pub(super) processor: Duration,
    /// The number of events that the watchers received in that time.
    pub(super) events: u64,
}

/// Times the requests of one run.
#[derive(Debug)]
pub(super) struct Measure {
    warm_up: Duration,
    duration: Option<Duration>,
    counted: Mutex<Counted>,
}

/// The answers and errors so far.
#[derive(Debug)]
struct Counted {
    /// False during the warm-up.
    is_measuring: bool,
    all: Histogram<u64>,
    /// The response times since the last line of progress.
    period: Histogram<u64>,
    errors: BTreeMap<&'static str, (u64, String)>,
}

/// The counters at the moment when the measurement begins.
struct Baseline {
    statuses: masters::Statuses,
    at: Instant,
    /// The processor time of this process.
    processor: Duration,
}

fn histogram() -> Histogram<u64> {
    let mut histogram = Histogram::new(DIGITS).expect("3 digits are allowed");
    histogram.auto(true);
    histogram
}

impl Measure {
    /// Without a `duration`, the run lasts until the [`Pace`] hands out no more requests.
    pub(super) fn new(warm_up: Duration, duration: Option<Duration>) -> Self {
        let counted =
            Counted { is_measuring: false, all: histogram(), period: histogram(), errors: BTreeMap::new() };
        Self { warm_up, duration, counted: Mutex::new(counted) }
    }

    fn counted(&self) -> MutexGuard<'_, Counted> {
        self.counted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `clients` clients, and returns the results.
    ///
    /// # Errors
    /// No request succeeded.
    pub(super) async fn run(&self, load: &Load, pace: &Pace, clients: u32) -> Result<Measured, Failure> {
        let end = self.duration.map(|duration| Instant::now() + self.warm_up + duration);
        // All clients share one tokio task. Its budget would make it yield after 128 answers, and then poll every client again.
        let asking = unconstrained(join_all((0..clients).map(|client| self.ask(load, pace, client, end))));
        let progress = self.print_progress();
        tokio::pin!(asking, progress);

        let baseline = tokio::select! {
            // Without a warm-up, no request goes uncounted.
            _ = &mut asking, if !self.warm_up.is_zero() => return Err(Failure::usage("the duration is over before it began: allow a longer --duration")),
            started = self.start(load, pace) => started,
        };
        tokio::select! {
            _ = &mut asking => {}
            () = &mut progress => {}
        }

        let elapsed = baseline.at.elapsed();
        let processor = processor_time().saturating_sub(baseline.processor);
        let events = load.events.load(Relaxed);
        let masters = masters::difference(&baseline.statuses, &masters::ask(load.cluster(0)).await);

        let mut counted = self.counted();
        let times = std::mem::replace(&mut counted.all, histogram());
        let errors = std::mem::take(&mut counted.errors);
        if times.is_empty() {
            let why = errors.into_values().next().map_or_else(|| "no answer came".to_owned(), |(_, why)| why);
            return Err(Failure::refused(format!("not one request was answered: {why}")));
        }
        Ok(Measured { times, errors, elapsed, masters, processor, events })
    }

    /// Begins the measurement after the warm-up.
    async fn start(&self, load: &Load, pace: &Pace) -> Baseline {
        tokio::time::sleep(self.warm_up).await;
        let statuses = masters::ask(load.cluster(0)).await;

        self.counted().is_measuring = true;
        pace.begin();
        load.events.store(0, Relaxed);
        Baseline { statuses, at: Instant::now(), processor: processor_time() }
    }

    /// Makes the requests of one client. Each is timed from when it was due, so a backlog counts as waiting.
    async fn ask(&self, load: &Load, pace: &Pace, client: u32, end: Option<Instant>) {
        while let Some(due) = pace.next().await {
            if end.is_some_and(|end| due >= end) {
                return;
            }

            let answer = load.ask(client).await;
            let time = u64::try_from(due.elapsed().as_micros()).unwrap_or(u64::MAX).clamp(1, LONGEST_US);

            let mut counted = self.counted();
            if !counted.is_measuring {
                continue;
            }
            match answer {
                Ok(()) => {
                    // Cannot fail: the histograms grow as needed, and the time is bounded.
                    let _ = counted.all.record(time);
                    let _ = counted.period.record(time);
                }
                Err(failure) => {
                    let first = (0, failure.message.clone());
                    counted.errors.entry(failure.kind.name()).or_insert(first).0 += 1;
                }
            }
        }
    }

    /// Prints the progress forever.
    async fn print_progress(&self) {
        let begun = Instant::now();
        let mut ticks = interval_at(begun + PERIOD, PERIOD);

        loop {
            let now = ticks.tick().await;
            let mut counted = self.counted();
            if counted.is_measuring {
                let period = &counted.period;
                let errors = counted.errors.values().map(|it| it.0).sum::<u64>();
                let time = |quantile| period.value_at_quantile(quantile) as f64 / 1_000.0;

                crate::output::note(&format!(
                    "{:4} s  {:7}/s  p50 {:8.2} ms  p99 {:8.2} ms  max {:8.2} ms  {errors} errors",
                    (now - begun).as_secs(),
                    period.len(),
                    time(0.5),
                    time(0.99),
                    period.max() as f64 / 1_000.0,
                ));
                counted.period.reset();
            }
        }
    }
}
