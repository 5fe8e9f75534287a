//! Writes the committed logs of seeds, with the state's hash and the answer at each index. Built from the sources of a release, it
//! records how that release decides; `sim/tests/released.rs` holds today's core against the files.

mod choose;
mod log;
mod runs;

use anyhow::{Context as _, ensure};
use choose::Candidate;
use clap::{Parser, value_parser};
use log::{EXTENSION, Log};
use prost::Message as _;
use quorate_core::{level::SHIPPED_LEVEL, types::Index};
use quorate_sim::{
    plan::{FaultKind, Limits, Plan},
    reached_marks,
    world::CommittedLog,
};
use std::{collections::BTreeSet, fs, path::PathBuf};

/// Where logs are chosen, each ends before it is longer, so that many seeds have room.
const CHOSEN_LOG_BYTES: usize = 128 * 1024;

/// Writes the committed logs of seeds into a folder.
#[derive(Parser)]
struct Arguments {
    /// The folder.
    folder: PathBuf,
    /// The first seed.
    #[arg(long)]
    first: u64,
    /// How many seeds are run.
    #[arg(long)]
    seeds: u64,
    /// The highest feature level of any master's program.
    #[arg(long, default_value_t = SHIPPED_LEVEL, value_parser = value_parser!(u32).range(1..=i64::from(SHIPPED_LEVEL)))]
    level: u32,
    /// Keep only the most varied logs, up to so many bytes.
    #[arg(long)]
    most_bytes: Option<usize>,
}

fn main() -> anyhow::Result<()> {
    let Arguments { folder, first, seeds, level, most_bytes } = Arguments::parse();
    let limits = Limits { duration_min_ms: 5_000, duration_max_ms: 15_000, ..Limits::default() };
    let log_bytes = most_bytes.map_or(usize::MAX, |_| CHOSEN_LOG_BYTES);
    let write = |it: &Candidate| {
        let path = folder.join(&it.name).with_extension(EXTENSION);
        fs::write(&path, it.log.encode_to_vec()).with_context(|| path.display().to_string())
    };
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;

    let mut candidates = Vec::new();
    for seed in first..first + seeds {
        // A run that breaks a rule ends early. What it has committed is a log all the same.
        let (plan, logs) = runs::logs_of(seed, &limits, |plan| limit_programs(plan, level));

        for (cluster, committed) in logs.iter().enumerate() {
            let (log, traits) =
                record(&plan, committed, log_bytes).with_context(|| format!("seed {seed}"))?;
            let candidate = Candidate { name: format!("seed-{seed}-{cluster}"), log, traits };
            match most_bytes {
                _ if candidate.log.steps.is_empty() => {}
                Some(_) => candidates.push(candidate),
                None => write(&candidate)?,
            }
        }
    }

    if let Some(most_bytes) = most_bytes {
        choose::most_varied(candidates, most_bytes).iter().try_for_each(write)?;
    }
    Ok(())
}

/// Generated plans leave some levels out, and their programs may know one more than shipped ones, which promises nothing.
fn limit_programs(plan: &mut Plan, most: u32) {
    for level in &mut plan.masters.programs {
        *level = most.min(*level);
    }
    for fault in &mut plan.faults {
        if let FaultKind::NewProgram { level, .. } = &mut fault.kind {
            *level = most.min(*level);
        }
    }
}

/// Applies a log, and notes what it has led to. Also returns what is special about it.
fn record(
    plan: &Plan,
    committed: &CommittedLog,
    most_bytes: usize,
) -> anyhow::Result<(Log, BTreeSet<String>)> {
    let mut log = Log { piece_items: plan.piece_items().try_into()?, ..Log::default() };
    let mut traits = BTreeSet::new();
    if committed.start.index() > Index(0) {
        log.start = committed.start.encode().collect();
    }

    let mut state = log.begin()?;
    ensure!(state.hash() == committed.start.hash(), "the first state is not read as it was written");
    reached_marks::clear();

    let mut bytes = log.encoded_len();
    for entry in &committed.entries {
        let level = state.feature_level();
        let (step, done) = log::apply(&mut state, entry.index, &entry.data)?;
        bytes += step.encoded_len();

        // The simulated operator replaces a program that is too old with the newest.
        if level.max(state.feature_level()) > SHIPPED_LEVEL || bytes > most_bytes {
            break;
        }
        log.steps.push(step);

        if let Some((command, applied)) = done {
            let found = choose::traits(&command, &applied, reached_marks::take().into_keys());
            traits.extend(found.iter().map(|it| format!("{it} at level {level}")));
            if !log.start.is_empty() {
                traits.insert(format!("{} after a recovery", log::kind_of(&command)));
            }
        }
    }
    Ok((log, traits))
}
