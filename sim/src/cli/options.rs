//! `cargo sim options`: lists the options and settings that are in no plan.

use super::{ExitStatus, LimitArgs};
use crate::{common::arguments::seeds, metrics::option_coverage::Options, runner::run::Level};
use clap::Args;
use std::ops::Range;

#[derive(Args)]
pub(super) struct OptionArgs {
    /// Seeds to run: FIRST..END with END excluded. The search stops once every option has been used.
    #[arg(long, default_value = "0..300", value_parser = seeds)]
    seeds: Range<u64>,
    #[command(flatten)]
    limits: LimitArgs,
}

pub(super) fn options(args: &OptionArgs) -> ExitStatus {
    let limits = args.limits.limits();
    let mut options = Options::default();

    for (seed, count) in args.seeds.clone().zip(1..) {
        let plan = Level::Core.plan_of(seed, &limits);
        options = options.watch(|| drop(Level::Core.execute(&plan, false, None)));

        if options.unused().is_empty() {
            println!("{count} seeds have used every option of a request, and varied every setting");
            return ExitStatus::Clean;
        }
    }

    println!("no seed has used these options, or varied these settings:");
    for name in options.unused() {
        println!("  {name}");
    }
    ExitStatus::Violation
}
