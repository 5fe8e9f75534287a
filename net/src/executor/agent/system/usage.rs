//! Measures processor time and memory from `/proc`, which works without control groups and without a container's engine.

use crate::shared::rt::lock;
use quorate_core::types::AttemptId;
use quorate_proto::{v1 as pb, v2};
use rustix::{
    param::{clock_ticks_per_second, page_size},
    process::Pid,
};
use std::{
    collections::BTreeMap,
    fs,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

/// The time between two measurements.
const PERIOD: Duration = Duration::from_secs(2);

/// The process below which all of an attempt's are.
#[derive(Clone, Copy, Debug)]
pub(super) enum Root {
    /// Its memory is not the task's, but it has the time of those that have ended.
    Guard(Pid),
    Container(Pid),
}

#[derive(Debug, Default)]
pub(super) struct Meter {
    pub(super) roots: Mutex<BTreeMap<AttemptId, Root>>,
    last: Mutex<Option<Reading>>,
}

/// Processor time so far, and memory now.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    ticks: u64,
    bytes: u64,
}

#[derive(Debug)]
struct Reading {
    at: Instant,
    machine: Counts,
    attempts: BTreeMap<AttemptId, Counts>,
}

impl Meter {
    pub(super) async fn next(self: Arc<Self>) -> v2::Measurement {
        loop {
            let meter = Arc::clone(&self);
            tokio::time::sleep(PERIOD).await;

            if let Ok(Some(measured)) = tokio::task::spawn_blocking(move || meter.measure()).await {
                return measured;
            }
        }
    }

    /// `None`: this is the first reading, or `/proc` does not say.
    fn measure(&self) -> Option<v2::Measurement> {
        let roots = lock(&self.roots).clone();
        let tree = if roots.is_empty() { Tree::default() } else { Tree::read() };
        let attempts = roots.into_iter().map(|(attempt, root)| (attempt, tree.sum(root))).collect();

        let now = Reading { at: Instant::now(), machine: machine()?, attempts };
        let mut last = lock(&self.last);
        let measured = last.as_ref().map(|last| now.since(last));
        *last = Some(now);
        measured
    }
}

impl Reading {
    fn since(&self, last: &Self) -> v2::Measurement {
        let ms = (self.at - last.at).as_millis().max(1) as u64;
        let usage = |now: Counts, last: Counts| {
            let mut usage = v2::Usage::default();
            usage.cpu = now.ticks.saturating_sub(last.ticks) * 1_000_000 / clock_ticks_per_second() / ms;
            usage.memory_bytes = now.bytes;
            usage
        };

        let mut measured = v2::Measurement::default();
        measured.used = Some(usage(self.machine, last.machine));
        for (id @ AttemptId { task, epoch }, counts) in &self.attempts {
            let Some(before) = last.attempts.get(id) else { continue };

            let mut own = v2::TaskUsage::default();
            own.attempt =
                Some(pb::AttemptKey { job: task.job.to_string(), number: task.number, epoch: epoch.0 });
            own.used = Some(usage(*counts, *before));
            measured.tasks.push(own);
        }
        measured
    }
}

fn machine() -> Option<Counts> {
    let times = fs::read_to_string("/proc/stat").ok()?;
    let times = Vec::from_iter(times.split_whitespace().skip(1).map_while(|it| it.parse::<u64>().ok()));
    let [user, nice, system, _idle, _waiting, interrupts, soft_interrupts, ..] = times[..] else {
        return None;
    };

    let memory = fs::read_to_string("/proc/meminfo").ok()?;
    let kib = |name| memory.split_once(name)?.1.split_whitespace().next()?.parse::<u64>().ok();
    let bytes = kib("MemTotal:")?.saturating_sub(kib("MemAvailable:")?) * 1024;
    Some(Counts { ticks: user + nice + system + interrupts + soft_interrupts, bytes })
}

/// All processes of the machine.
#[derive(Default)]
pub(super) struct Tree {
    counts: BTreeMap<i32, Counts>,
    pub(super) children: BTreeMap<i32, Vec<i32>>,
}

impl Tree {
    pub(super) fn read() -> Self {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let mut tree = Self::default();

        for id in entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
            if let Some((parent, counts)) = process(id) {
                tree.counts.insert(id, counts);
                tree.children.entry(parent).or_default().push(id);
            }
        }
        tree
    }

    fn sum(&self, root: Root) -> Counts {
        let (Root::Guard(first) | Root::Container(first)) = root;
        let mut due = vec![first.as_raw_pid()];
        let mut ticks = 0;
        let mut resident = Vec::new();

        // Ids that were reused during the reading could make a circle.
        for _ in 0..self.counts.len() {
            let Some(id) = due.pop() else { break };
            let own = self.counts.get(&id).copied().unwrap_or_default();
            let is_guard = matches!(root, Root::Guard(guard) if guard.as_raw_pid() == id);

            ticks += own.ticks;
            resident.extend((!is_guard).then_some((id, own.bytes)));
            due.extend(self.children.get(&id).into_iter().flatten());
        }

        // The kernel walks all pages to divide the shared ones, and a single process shares none with itself.
        let is_shared = resident.len() > 1;
        let share = |(id, bytes)| is_shared.then(|| proportional_bytes(id)).flatten().unwrap_or(bytes);
        Counts { ticks, bytes: resident.into_iter().map(share).sum() }
    }
}

/// The resident memory of a process, with each page divided by the number of processes that map it. `None`: the process
/// has ended, or the executor may not inspect it.
fn proportional_bytes(id: i32) -> Option<u64> {
    let totals = fs::read_to_string(format!("/proc/{id}/smaps_rollup")).ok()?;
    let kib = totals.lines().find_map(|line| line.strip_prefix("Pss:"))?;
    Some(kib.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}

/// The parent and the counts of a process, by the numbers that proc_pid_stat(5) gives its fields.
fn process(id: i32) -> Option<(i32, Counts)> {
    let stat = fs::read(format!("/proc/{id}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    let fields = Vec::from_iter(stat.rsplit_once(')')?.1.split_whitespace());
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();

    let ticks = (14..=17).map(field).sum::<Option<_>>()?;
    Some((field(4)? as i32, Counts { ticks, bytes: field(24)? * page_size() as u64 }))
}
