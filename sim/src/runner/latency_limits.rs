//! The latency limits that a cluster with default settings must meet after a single failure. The plan is
//! fixed, so the limits follow from the settings and do not depend on the generator.

use crate::{
    common::time::MILLISECOND,
    metrics::latency::{Measure, Samples},
    plan::{Fault, FaultKind, JobPlan, Operation, Plan, PlannedOperation},
    runner::cost::scenario::calm_plan,
};

/// How long the task of each batch job runs.
const RUN_MS: u64 = 100;
/// A few round trips, each with a sync.
const SLACK_MS: u64 = 50;

/// One bound.
pub(crate) struct Ceiling {
    pub(crate) measure: Measure,
    /// So many of a thousand samples must keep it.
    pub(crate) permille: usize,
    pub(crate) most_ms: u64,
}

/// The plan of a seed: jobs are submitted, then an executor is cut off, and when its tasks have moved, two leaders fall.
pub(crate) fn plan(seed: u64) -> Plan {
    let job = |id: String, service, tasks, run_ms| {
        let job =
            JobPlan { id, service, tasks, slots: 1, run_ms, stop_timeout_ms: 100, ..JobPlan::default() };
        Operation::Submit { job }
    };

    let mut operations =
        vec![PlannedOperation { at_ms: 1_500, operation: job("web".into(), true, 3, [600_000; 2]) }];
    for number in 0..4 {
        let operation = job(format!("batch-{number}"), false, 1, [RUN_MS; 2]);
        operations.push(PlannedOperation { at_ms: 1_700 + 170 * number, operation });
    }

    let faults = vec![
        Fault { at_ms: 3_000, for_ms: 9_000, kind: FaultKind::CutExecutor { executor: (seed % 3) as u8 } },
        Fault {
            at_ms: 12_000,
            for_ms: 2_000,
            kind: FaultKind::IsolateLeader { one_way: false, deaf: false },
        },
        Fault { at_ms: 15_000, for_ms: 2_000, kind: FaultKind::IsolateLeader { one_way: true, deaf: false } },
    ];
    let mut plan = Plan { seed, faults, ..calm_plan(3, 3, 18_000, vec![operations]) };
    plan.masters.programs = vec![quorate_core::level::SHIPPED_LEVEL; 3];
    plan
}

/// All ceilings, for the settings of a plan.
pub(crate) fn of(plan: &Plan) -> [Ceiling; 5] {
    let [_, _, election_max_ms, ..] = plan.masters.timing_ms;
    let [lease_ms, grace_ms, ..] = plan.executors.lease_ms;
    let ceiling = |measure, permille, ms| Ceiling { measure, permille, most_ms: ms + SLACK_MS };

    [
        ceiling(Measure::Failover, 900, election_max_ms),
        // The votes may split twice.
        ceiling(Measure::Failover, 1_000, 3 * election_max_ms),
        ceiling(Measure::JobFinished, 1_000, RUN_MS + SLACK_MS),
        ceiling(Measure::TaskMoved, 1_000, lease_ms + grace_ms),
        ceiling(Measure::TaskRunsAgain, 1_000, lease_ms + grace_ms + SLACK_MS),
    ]
}

impl Ceiling {
    /// What the samples say, in milliseconds. `None`: there are none.
    pub(crate) fn measured_ms(&self, samples: &Samples) -> Option<u64> {
        let quantile = samples.permille(self.measure, &[self.permille]);
        quantile.first().map(|nanoseconds| nanoseconds.div_ceil(MILLISECOND))
    }
}
