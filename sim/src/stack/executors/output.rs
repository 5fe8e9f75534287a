//! What simulated processes print, and clients that read it through a master. Each byte follows from its attempt and its offset.

use crate::{
    common::random::{again, within},
    oracle::Invariant,
    stack::{SimulatedClient, Simulation},
};
use quorate_core::{random::Rng, types::AttemptId};
use quorate_net::{
    agent::machine::{Attempt, Output},
    rt::random,
};
use quorate_proto::v1 as pb;
use std::{collections::BTreeMap, sync::Arc};

/// The limit of output that jobs get, so that their files are overwritten from the start.
pub(in crate::stack) const OUTPUT_LIMIT_BYTES: u64 = 70;

/// What each attempt has printed.
pub(in crate::stack) type Outputs = BTreeMap<AttemptId, Printed>;

#[derive(Clone, Copy, Debug)]
pub(in crate::stack) struct Printed {
    limit: u64,
    /// The bytes that the process has written.
    written: u64,
    /// The bytes that its executor has taken.
    stored: u64,
}

fn byte(attempt: &AttemptId, offset: u64) -> u8 {
    let luck = again(attempt.epoch.0 * 64 + u64::from(attempt.task.number), offset);
    if luck.is_multiple_of(4) { b'\n' } else { within(luck / 4, b'a'.into(), b'z'.into()) as u8 }
}

/// Prints for one attempt.
#[derive(Clone)]
pub(super) struct Writer {
    simulation: Simulation,
    attempt: AttemptId,
    output: Arc<Output>,
}

impl Writer {
    pub(super) fn new(simulation: &Simulation, attempt: &Attempt, output: Output) -> Self {
        let printed = Printed { limit: attempt.specification.output_limit_bytes, written: 0, stored: 0 };
        simulation.world().outputs.insert(attempt.id.clone(), printed);

        Self { simulation: simulation.clone(), attempt: attempt.id.clone(), output: Arc::new(output) }
    }

    fn update(&self, change: impl FnOnce(&mut Printed)) -> Printed {
        let mut world = self.simulation.world();
        let printed = world.outputs.get_mut(&self.attempt).expect("it was inserted with its writer");
        change(printed);
        *printed
    }

    /// Prints up to two pieces, which may be larger than the limit.
    pub(super) async fn write_some(self) {
        for _ in 0..random() % 3 {
            let Printed { stored, written, .. } = self.update(|it| it.written += within(random(), 1, 80));
            (self.output)((stored..written).map(|offset| byte(&self.attempt, offset)).collect()).await;
            self.update(|it| it.stored = written);
        }
    }
}

/// The part that a request must get when the output has this length.
fn expected(attempt: &AttemptId, limit: u64, length: u64, request: &pb::ReadOutputRequest) -> Vec<u8> {
    let first = request.offset.max(length.saturating_sub(limit));
    let kept: Vec<u8> = (first..length).map(|offset| byte(attempt, offset)).collect();

    let lines: Vec<&[u8]> = kept.split_inclusive(|byte| *byte == b'\n').collect();
    let skipped = request.tail.map_or(0, |tail| lines.len().saturating_sub(tail as usize));
    lines[skipped..].concat()
}

impl SimulatedClient {
    /// Reads a part of the output of a recent attempt.
    pub(in crate::stack) async fn read_output(&self, draws: &mut Rng) {
        let mut attempts = Vec::from_iter(self.simulation.world().outputs.clone());
        attempts.sort_by_key(|(attempt, _)| attempt.epoch);
        let back = draws.range(0, 5) as usize;
        let Some((attempt, before)) = attempts.into_iter().nth_back(back) else { return };

        let key = pb::AttemptKey {
            job: attempt.task.job.to_string(),
            number: attempt.task.number,
            epoch: attempt.epoch.0,
        };
        let request = pb::ReadOutputRequest {
            attempt: Some(key),
            offset: draws.range(0, 1) * draws.range(0, before.written),
            tail: (draws.range(0, 2) == 0).then(|| draws.range(0, 5) as u32),
            executor: 0,
        };
        let Ok(part) = self.client.read_output(request.clone()).await else { return };

        let mut world = self.simulation.world();
        world.count("an output was read");
        let wanted = expected(&attempt, before.limit, part.length, &request);
        let is_true = part.epoch == attempt.epoch.0
            && (before.stored..=world.outputs[&attempt].written).contains(&part.length)
            && part.data == wanted
            && part.offset + wanted.len() as u64 == part.length;

        world.ledger.check(Invariant::OutputTrue, is_true, || {
            format!(
                "{request:?} gets {part:?} in place of {:?}; before it: {before:?}",
                String::from_utf8_lossy(&wanted)
            )
        });
    }
}
