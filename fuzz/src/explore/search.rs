//! Tries random inputs by their numbers, on all cores.

use super::{
    failure::Program,
    input,
    panics::{self, Panic},
};
use std::{
    num::NonZero,
    ops::Range,
    sync::{Mutex, MutexGuard},
    thread,
    time::{Duration, Instant},
};

/// How often the number of inputs is printed.
const PROGRESS: Duration = Duration::from_secs(10);

/// What the threads share.
struct Search {
    untried: Range<u64>,
    tried: u64,
    begin: Instant,
    duration: Duration,
    told: Instant,
    failures: Vec<(u64, Panic)>,
}

impl Search {
    /// The number of the next input; `None` when the search is over.
    fn next(&mut self) -> Option<u64> {
        if !self.failures.is_empty() || self.begin.elapsed() >= self.duration {
            return None;
        }

        if self.told.elapsed() >= PROGRESS {
            self.told = Instant::now();
            println!("{} inputs in {:.0?}", self.tried, self.begin.elapsed());
        }

        let number = self.untried.next()?;
        self.tried += 1;
        Some(number)
    }
}

/// Tries these inputs until one fails or the time is over. Returns how many it has tried, or the report of the failure.
pub(crate) fn run(program: &Program, numbers: Range<u64>, duration: Duration) -> Result<u64, String> {
    let begin = Instant::now();
    let search =
        Mutex::new(Search { untried: numbers, tried: 0, begin, duration, told: begin, failures: Vec::new() });

    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(|| work(program, &search));
        }
    });

    // Numbers are given out in their order, and each is tried to its end: so the lowest failure is the same on every machine.
    let search = locked(&search);
    match search.failures.iter().min_by_key(|(number, _)| number) {
        Some((number, panic)) => Err(program.report(&format!("input-{number}"), &input(*number), panic)),
        None => Ok(search.tried),
    }
}

fn work(program: &Program, search: &Mutex<Search>) {
    loop {
        let Some(number) = locked(search).next() else { return };

        if let Some(panic) = panics::of(program.target, &input(number)) {
            locked(search).failures.push((number, panic));
        }
    }
}

fn locked(search: &Mutex<Search>) -> MutexGuard<'_, Search> {
    search.lock().expect("no target runs under the lock")
}
