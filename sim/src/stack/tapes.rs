//! The tapes of masters. A plan can let them record with the shipped recorder, and replay the result. The simulator's user can ask
//! for tapes too, which must not change the run: so there are none of masters with value files.

use super::{Simulation, World};
use crate::{
    common::random::{Purpose, within},
    machines::tapes::Tapes,
    oracle::Invariant,
    plan::ServiceStep,
};
use quorate_core::{
    Input, Output,
    contract::{NodeInput, NodeOutput},
    tape::{Replay, StartRef, Tape, TapeWriter},
    types::Now,
};
use quorate_net::{
    rt::lock,
    tape::{Recorder, Recording, TapeSource, start_recording},
};
use std::{
    io::{self, Write},
    sync::{Arc, Mutex},
};

/// A limit that no run reaches, in bytes.
const UNREACHED_BYTES: u64 = 1 << 40;
/// The time in which a running master writes what it has queued, in milliseconds.
const FLUSH_MS: u64 = 10;

/// The file of one run of a master. Clones share their bytes.
#[derive(Clone, Debug)]
pub(super) struct RecordedTape {
    place: usize,
    run: u64,
    limit: u64,
    bytes: Arc<Mutex<Vec<u8>>>,
}

impl Write for RecordedTape {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        lock(&self.bytes).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl RecordedTape {
    /// Replays the tape, and returns the index that its node has applied then.
    fn replay(&self) -> Result<u64, String> {
        let bytes = lock(&self.bytes).clone();
        if bytes.len() as u64 > self.limit {
            return Err(format!("it has {} bytes, and its limit is {}", bytes.len(), self.limit));
        }

        let mut tape = match Tape::open(bytes.into()) {
            Ok(tape) => tape,
            // Even the start can be over the limit.
            Err(_) if self.limit < UNREACHED_BYTES => return Ok(0),
            Err(error) => return Err(error.to_string()),
        };
        let mut replay = Replay::begin(&tape).map_err(|_| "the outputs of its start differ")?;
        while let Some(step) = tape.read_step().map_err(|error| error.to_string())? {
            replay.replay_step(&step).map_err(|it| format!("the outputs of step {} differ", it.step))?;
        }
        Ok(replay.node().state().index().0)
    }
}

/// Where one run of a master is recorded.
#[derive(Debug)]
struct Sources {
    planned: Option<RecordedTape>,
    /// The tapes of the simulator's user, with the master's place and run.
    wanted: Option<(Tapes, u8, u64)>,
}

impl TapeSource for Sources {
    fn begin(self: Box<Self>, start: &StartRef<'_>) -> io::Result<Recording> {
        let mut recorders = Recorders::default();
        let mut finished = None;

        if let Some(tape) = self.planned {
            let limit = tape.limit;
            let (recorder, written) = start_recording(Box::new(tape), "tape".into(), limit, start)?;
            recorders.0.push(recorder);
            finished = written;
        }
        // Written directly: the shipped recorder's thread is a task here, which would change the run.
        if let Some((tapes, place, run)) = self.wanted {
            recorders.0.push(Box::new(TapeWriter::start(tapes.sink(place, run), start)));
        }
        Ok((Box::new(recorders), finished))
    }

    fn is_full(&self) -> bool {
        true
    }
}

#[derive(Default)]
struct Recorders(Vec<Box<dyn Recorder>>);

impl Recorder for Recorders {
    fn input(&mut self, now: Now, input: &Input, fed: bool) {
        self.0.iter_mut().for_each(|recorder| recorder.input(now, input, fed));
    }

    fn output(&mut self, output: &Output) {
        self.0.iter_mut().for_each(|recorder| recorder.output(output));
    }

    fn full_input(&mut self, now: Now, input: &NodeInput, fed: bool) {
        self.0.iter_mut().for_each(|recorder| recorder.full_input(now, input, fed));
    }

    fn full_output(&mut self, output: &NodeOutput) {
        self.0.iter_mut().for_each(|recorder| recorder.full_output(output));
    }

    fn end(&mut self) {
        self.0.iter_mut().for_each(|recorder| recorder.end());
    }
}

impl World {
    /// Where the present run of a master is recorded, if anywhere. A third of a plan's tapes reach their limit.
    pub(super) fn tape_for(&mut self, place: usize) -> Option<Box<dyn TapeSource>> {
        // A tape cannot be replayed without the master's application.
        if self.commits.reference.application.is_some() {
            return None;
        }

        let run = self.masters[place].run;
        let luck = self.draw(Purpose::Tape, &[place as u64, run]);
        let limit = if luck.is_multiple_of(3) { within(luck / 3, 0, 200_000) } else { UNREACHED_BYTES };

        let is_planned = self.steps.contains(&ServiceStep::ReplayTapes);
        let planned = is_planned.then(|| RecordedTape { place, run, limit, bytes: Arc::default() });
        self.recorded.extend(planned.clone());

        // A master with a tape keeps its values in memory, which would be another run.
        let wanted = self
            .tapes
            .clone()
            .filter(|_| self.value_memory().is_none())
            .map(|tapes| (tapes, place as u8, run));
        (planned.is_some() || wanted.is_some()).then(|| Box::new(Sources { planned, wanted }) as _)
    }

    /// The applied index that a tape must reach: the last one that its master has shown, if that master can still write.
    fn due_on(&self, tape: &RecordedTape) -> u64 {
        let master = &self.masters[tape.place];
        let writes = master.run == tape.run && master.up && master.pauses == 0 && !master.dying;

        let status = master.status.as_ref().filter(|_| writes && tape.limit == UNREACHED_BYTES);
        status.map_or(0, |(_, status)| status.applied_index)
    }
}

impl Simulation {
    /// Checks the tapes of all runs so far.
    pub(super) async fn replay_tapes(&self) {
        let tapes = self.world().recorded.clone();
        let due_before: Vec<u64> = tapes.iter().map(|tape| self.world().due_on(tape)).collect();
        self.wait_ms(FLUSH_MS).await;

        let mut world = self.world();
        for (tape, due_before) in tapes.iter().zip(due_before) {
            let due = due_before.min(world.due_on(tape));
            let replayed = tape.replay();

            world.ledger.check(
                Invariant::TapeReplays,
                replayed.as_ref().is_ok_and(|index| *index >= due),
                || {
                    format!(
                        "node {}, run {}: its tape gives {replayed:?}; it had applied {due}",
                        tape.place + 1,
                        tape.run
                    )
                },
            );
        }
    }
}
