//! Simulates a migration between two model databases. It runs `quorate_migration` as the worker does, on one thread and from a
//! seed, and compares the target with the source's past after each commit. docs/internals/invariants.md lists the rules, MG1 to MG10.
//!
//! `MIGRATION_SEEDS=7..8 cargo test -p quorate-migration-sim` runs other seeds.

mod database;
mod oracle;
mod servers;
mod simulation;
mod source;
mod target;
mod world;

pub use simulation::{Marks, simulate};

#[cfg(test)]
mod tests {
    use super::*;

    /// As many seeds reach every mark, and find every planted bug.
    const SEEDS: u64 = 400;

    #[test]
    fn the_target_follows_the_source_through_every_fault() {
        let named = std::env::var("MIGRATION_SEEDS").unwrap_or_else(|_| format!("0..{SEEDS}"));
        let (first, end) = named.split_once("..").expect("MIGRATION_SEEDS is FIRST..END");
        let seeds = first.parse::<u64>().unwrap()..end.parse().unwrap();

        let mut marks = Marks::new();
        for seed in seeds.clone() {
            let reached = simulate(seed).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
            reached.into_iter().for_each(|(name, count)| *marks.entry(name).or_default() += count);
        }

        println!("{marks:#?}");
        let reached = marks.values().filter(|count| **count > 0).count();
        assert!(reached == 18 || seeds.count() < SEEDS as usize, "{marks:#?}");
    }

    #[test]
    fn a_seed_runs_the_same_each_time() {
        assert_eq!(simulate(3), simulate(3));
    }
}
