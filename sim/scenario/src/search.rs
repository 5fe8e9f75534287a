//! Tries failures within a budget. Each seed draws some, and adds them to the user's story.

use crate::{
    expectation::Expectation,
    shrink,
    story::{Action, Event, Story},
    world::Cluster,
};
use quorate_core::random::Rng;
use std::{
    collections::BTreeMap,
    num::NonZero,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

/// Failures are drawn within this time at least, so that one can meet the repair of another.
const LEAST_WINDOW: Duration = Duration::from_secs(20);
/// Times are drawn in steps of so many milliseconds.
const STEP_MS: u64 = 100;

/// One part of a budget, such as the loss of any two machines.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Allowance {
    /// The events that may happen, without their times.
    pub choices: Vec<Event>,
    /// How many of them.
    pub count: usize,
}

/// What is tried.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Search {
    /// It happens in every seed.
    pub story: Story,
    /// What may happen besides.
    pub budget: Vec<Allowance>,
    /// What must hold.
    pub expectations: Vec<Expectation>,
    /// How many seeds are tried.
    pub seeds: u64,
}

/// What a search has found. The number of threads changes nothing of it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Findings {
    /// For each expectation, how many seeds have missed it.
    pub misses: Vec<u64>,
    /// For each expectation, the first of those seeds, and how it has missed.
    pub first_misses: Vec<Option<(u64, String)>>,
    /// The lowest value of each gauge in any seed.
    pub fewest: BTreeMap<String, u32>,
    /// The shortest story that was found for the first expectation that is missed.
    pub shortest: Option<Story>,
}

impl Search {
    /// Tries all seeds on all processors. `progress` learns how many were begun.
    ///
    /// # Errors
    /// The cluster refuses an event.
    pub fn run(&self, cluster: &Cluster, progress: impl Fn(u64) + Sync) -> Result<Findings, String> {
        let window = self.window(cluster)?;
        let next = AtomicU64::new(0);
        let findings = Mutex::new(Findings {
            misses: vec![0; self.expectations.len()],
            first_misses: vec![None; self.expectations.len()],
            ..Findings::default()
        });

        let work = || {
            let mut seeds =
                std::iter::repeat_with(|| next.fetch_add(1, Relaxed)).take_while(|seed| *seed < self.seeds);
            seeds.try_for_each(|seed| {
                progress(seed);
                self.try_seed(cluster, seed, window, &findings)
            })
        };
        thread::scope(|scope| {
            let count = thread::available_parallelism().map_or(1, NonZero::get);
            let threads = Vec::from_iter((0..count).map(|_| scope.spawn(work)));
            threads.into_iter().try_for_each(|thread| thread.join().expect("no seed panics"))
        })?;

        let mut findings = findings.into_inner().expect("no seed panics");
        let mut missed = self.expectations.iter().zip(&findings.first_misses);
        if let Some((expectation, seed)) =
            missed.find_map(|(expectation, miss)| Some((expectation, miss.as_ref()?.0)))
        {
            findings.shortest =
                Some(shrink::shortest(cluster, expectation, &self.story, self.draw(seed, window)));
        }
        Ok(findings)
    }

    /// The time within which failures are drawn. They are spread over the work of batch jobs only if those are judged.
    fn window(&self, cluster: &Cluster) -> Result<Duration, String> {
        let outcome = cluster.play(&self.story, |_| ())?;
        let judges_batch = self.expectations.iter().any(|it| it.time_to_finish().is_some());

        let length = if judges_batch { outcome.length } else { outcome.settled_after };
        Ok(self.story.duration.unwrap_or(length.max(LEAST_WINDOW)))
    }

    fn try_seed(
        &self,
        cluster: &Cluster,
        seed: u64,
        window: Duration,
        findings: &Mutex<Findings>,
    ) -> Result<(), String> {
        let mut story = self.story.clone();
        story.events.extend(self.draw(seed, window));
        let outcome = cluster.play(&story, |_| ()).map_err(|why| format!("seed {seed}: {why}"))?;

        let mut findings = findings.lock().expect("no seed panics");
        for gauge in &outcome.gauges {
            let fewest = findings.fewest.entry(gauge.name.clone()).or_insert(u32::MAX);
            *fewest = gauge.fewest().min(*fewest);
        }
        for (at, expectation) in self.expectations.iter().enumerate() {
            let Some(miss) = expectation.miss(&outcome) else { continue };

            findings.misses[at] += 1;
            if findings.first_misses[at].as_ref().is_none_or(|(first, _)| seed < *first) {
                findings.first_misses[at] = Some((seed, miss));
            }
        }
        Ok(())
    }

    /// The failures of a seed. They use the whole budget.
    fn draw(&self, seed: u64, window: Duration) -> Vec<Event> {
        let mut rng = Rng::new(seed, 0);
        let mut events = Vec::<Event>::new();

        for allowance in &self.budget {
            let mut choices = Vec::from_iter(&allowance.choices);
            for _ in 0..allowance.count.min(choices.len()) {
                let mut event = choices.swap_remove(rng.range(0, choices.len() as u64 - 1) as usize).clone();

                // Failures do most harm together, or while the last one is being repaired.
                event.at = match (events.last(), rng.range(0, 2)) {
                    (Some(last), 0) => last.at,
                    (Some(last), 1) => window.min(last.at + up_to(&mut rng, LEAST_WINDOW)),
                    _ => up_to(&mut rng, window),
                };
                // A short break can do other harm than a long one, so half of them end early.
                if matches!(event.action, Action::Cut | Action::Isolate | Action::MastersAway)
                    && rng.range(0, 1) == 0
                {
                    event.lasts = event.lasts.map(|most| most - up_to(&mut rng, most * 9 / 10));
                }
                events.push(event);
            }
        }
        events
    }
}

fn up_to(rng: &mut Rng, most: Duration) -> Duration {
    Duration::from_millis(rng.range(0, most.as_millis() as u64 / STEP_MS) * STEP_MS)
}
