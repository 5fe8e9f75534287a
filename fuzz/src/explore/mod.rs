//! Random inputs without libFuzzer: they reach less in the same time, but need only stable Rust.

pub(crate) mod failure;
mod panics;
pub(crate) mod search;
mod shrink;
#[cfg(test)]
mod tests;

use failure::Program;
use quorate_core::random::Rng;
use std::{
    env, fs,
    path::Path,
    process,
    time::{Duration, Instant},
};

/// How long a search lasts unless the command line says it.
const SECONDS: u64 = 10;
const USAGE: &str = "the arguments are either FILE... or [SECONDS [FIRST INPUT]]";

/// Lengths of random inputs, in bytes: most are short.
const LENGTHS: [u64; 4] = [16, 64, 256, 700];

/// The input with this number, which never changes.
#[must_use]
pub fn input(number: u64) -> Vec<u8> {
    let mut draws = Rng::new(number, 0xF022);
    let most = LENGTHS[usize::try_from(draws.range(0, 3)).unwrap_or(0)];
    let length = draws.range(1, most);
    (0..length).map(|_| draws.any().to_le_bytes()[0]).collect()
}

/// An input made from one of the seeds: some bytes are changed, removed or repeated.
#[must_use]
pub fn altered(seed: &[u8], number: u64) -> Vec<u8> {
    let mut bytes = seed.to_vec();
    let mut draws = Rng::new(number, 0x5EED);
    for _ in 0..draws.range(1, 6) {
        let length = bytes.len() as u64;
        let at = usize::try_from(draws.range(0, length.saturating_sub(1))).unwrap_or(0);
        let until = (at + usize::try_from(draws.range(1, 16)).unwrap_or(1)).min(bytes.len());
        match draws.range(0, 4) {
            0 if !bytes.is_empty() => bytes[at] ^= 1 << draws.range(0, 7),
            1 if !bytes.is_empty() => bytes[at] = draws.any().to_le_bytes()[0],
            2 => drop(bytes.drain(at.min(until)..until)),
            3 => {
                let copy = bytes[at.min(until)..until].to_vec();
                bytes.splice(at..at, copy);
            }
            _ => bytes.insert(at, draws.any().to_le_bytes()[0]),
        }
    }
    bytes
}

/// `NAME FILE...` replays files. `NAME [SECONDS [FIRST]]` tries random inputs, starting with that number, and prints every ten
/// seconds how many there were. An input that fails is saved and made smaller; then the process ends with 1.
pub fn main(target: fn(&[u8])) {
    let path = env::current_exe().unwrap_or_default();
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    let arguments = Vec::from_iter(env::args().skip(1));

    end(run(&Program::new(&name, target), &arguments));
}

fn end(outcome: Result<(), String>) {
    if let Err(message) = outcome {
        eprintln!("{message}");
        process::exit(1);
    }
}

fn run(program: &Program, arguments: &[String]) -> Result<(), String> {
    if arguments.first().is_some_and(|first| Path::new(first).is_file()) {
        return replay(program, arguments);
    }

    let number =
        |text: &String| text.parse().map_err(|_| format!("{text} is no file and no number: {USAGE}"));
    match arguments {
        [] => random(program, SECONDS, 0),
        [seconds] => random(program, number(seconds)?, 0),
        [seconds, first] => random(program, number(seconds)?, number(first)?),
        _ => Err(USAGE.to_owned()),
    }
}

/// Catches no panic, so that a backtrace or a debugger shows it.
fn replay(program: &Program, files: &[String]) -> Result<(), String> {
    for file in files {
        let bytes = fs::read(file).map_err(|error| format!("{file}: {error}"))?;

        println!("{file}");
        (program.target)(&bytes);
    }
    Ok(())
}

fn random(program: &Program, seconds: u64, first: u64) -> Result<(), String> {
    let begin = Instant::now();
    let tried = search::run(program, first..u64::MAX, Duration::from_secs(seconds))?;

    let seconds = begin.elapsed().as_secs_f64();
    println!("{tried} inputs in {seconds:.1} s: {:.0} a second", tried as f64 / seconds);
    Ok(())
}
