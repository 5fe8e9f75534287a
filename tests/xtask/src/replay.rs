//! Has the simulator of the last release write fresh logs, and holds today's core against them.

use crate::{
    builds::{self, LAST_RELEASE, extract},
    checks::seeds,
    shell::{Outcome, Run as _, cargo, empty_directory, target, words},
};
use std::{path::PathBuf, time::SystemTime};

/// How the seeds are shared, in percent: most run as they are generated, and some at the levels that generated plans leave out.
const LEVELS: [(&str, u64); 5] =
    [("", 55), ("--level 9", 15), ("--level 8", 15), ("--level 7", 10), ("--level 2", 5)];

pub(crate) fn fresh_logs() -> Outcome {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let first = seeds("REPLAY_FIRST", now.as_secs())?;
    let count = seeds("REPLAY_SEEDS", 2_000)?;
    println!("to repeat this: REPLAY_FIRST={first} REPLAY_SEEDS={count} cargo xtask replay");

    let writer = build_writer()?;
    let logs = target("replay/logs");
    empty_directory(&logs)?;

    let mut next = first;
    for (option, percent) in LEVELS {
        let seeds = (count * percent).div_ceil(100);
        words(&writer, &format!("--first {next} --seeds {seeds} {option}")).arg(&logs).run()?;
        next += seeds;
    }

    builds::simulated_tests("test")
        .args(["--test", "released", "--", "--show-output"])
        .env("RELEASED_LOGS", logs)
        .run()
}

/// Builds the writer in the sources of the last release, and returns its path.
fn build_writer() -> Outcome<PathBuf> {
    let folder = target("replay").join(LAST_RELEASE);
    let sources = extract(LAST_RELEASE, &folder)?;

    cargo("build --locked --profile seeds --package quorate-sim --example logs")
        .env("CARGO_TARGET_DIR", &folder)
        .current_dir(&sources)
        .run()?;
    Ok(folder.join("seeds/examples/logs"))
}
