//! Shrinks a plan for each planted bug, and makes a table of their sizes.

use super::{Options, Shrunk, ShrunkRun, shrink_run};
use crate::{
    bugs::{
        STACK_LAYER,
        planted::{Bug, current, layer, plant},
    },
    plan::Limits,
    runner::run::Level,
};
use std::ops::Range;

/// The result for one planted bug.
pub struct Row {
    /// The bug's name.
    pub bug: &'static str,
    /// The first seed that notices it, and its shrunk plan. `None`: no seed does.
    pub found: Option<(u64, Shrunk)>,
}

/// Finds a failing seed for each planted bug, and shrinks its plan. Calls `each` with every row.
pub fn table(
    seeds: &Range<u64>,
    limits: &Limits,
    options: Options<'_>,
    mut each: impl FnMut(&Row),
) -> Vec<Row> {
    shrink_each_bug(seeds, limits, options, |bug, found| each(&row_of(bug, found)))
}

fn row_of(bug: &'static str, found: Option<&(u64, ShrunkRun)>) -> Row {
    Row { bug, found: found.map(|(seed, shrunk)| (*seed, shrunk.figures.clone())) }
}

/// Like [`table`]. `each` gets the name of every bug, and the whole of what was found.
pub(crate) fn shrink_each_bug(
    seeds: &Range<u64>,
    limits: &Limits,
    options: Options<'_>,
    mut each: impl FnMut(&'static str, Option<&(u64, ShrunkRun)>),
) -> Vec<Row> {
    let before = current();
    let row = |bug: &Bug| {
        plant(Some(*bug));
        let found = seeds.clone().find_map(|seed| {
            let plan = Level::Core.plan_of(seed, limits);
            Level::Core.execute(&plan, true, None).violation?;
            Some((seed, shrink_run(&plan, options)?))
        });
        each(bug.key(), found.as_ref());
        row_of(bug.key(), found.as_ref())
    };
    let rows = Bug::ALL.iter().filter(|bug| layer(**bug) != STACK_LAYER).map(row).collect();
    plant(before);
    rows
}
