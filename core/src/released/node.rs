//! The earlier ways to drive a [`Node`].

use crate::{
    contract::{Config, Input, NodeInput, NodeOutput, Output, Recovered},
    level::V2_LEVEL,
    node::Node,
    tape::{Difference, Replay, StartRef, Tape, TapeError, TapeStep, TapeWriter},
    trace::{ClusterEvent, TraceEvent},
    types::Now,
};

/// Limits the feature level that a node announces to 9, unless its state already has a higher one.
fn released_config(config: Config, recovered: &Recovered) -> Config {
    let reached = recovered.snapshot.as_ref().map_or(0, |snapshot| snapshot.state.feature_level());
    Config { level: config.level.min(reached.max(V2_LEVEL - 1)), ..config }
}

/// Methods of earlier releases. A new driver begins with [`Node::start`].
impl Node {
    /// Like [`start`](Self::start), for a driver that knows only [`Input`] and [`Output`]. Such a node keeps
    /// its cluster at feature level 9.
    #[must_use]
    pub fn new(config: Config, recovered: Recovered, seed: u64, now: Now) -> Self {
        Self::start(released_config(config, &recovered), recovered, seed, now, None)
    }

    /// Like [`new`](Self::new), for a driver that keeps values in files.
    #[must_use]
    pub fn with_value_files(
        config: Config,
        recovered: Recovered,
        seed: u64,
        now: Now,
        checkpoint_bytes: u64,
    ) -> Self {
        Self::start(released_config(config, &recovered), recovered, seed, now, Some(checkpoint_bytes))
    }

    /// The former name of [`start`](Self::start).
    #[must_use]
    pub fn full(
        config: Config,
        recovered: Recovered,
        seed: u64,
        now: Now,
        checkpoint_bytes: Option<u64>,
    ) -> Self {
        Self::start(config, recovered, seed, now, checkpoint_bytes)
    }

    /// Like [`process`](Self::process), for any [`Input`].
    pub fn step(&mut self, now: Now, input: Input) {
        self.process(now, input.into());
    }

    /// The former name of [`process`](Self::process).
    #[inline]
    pub fn step_full(&mut self, now: Now, input: NodeInput) {
        self.process(now, input);
    }

    /// Like [`next_output`](Self::next_output), for a driver that knows only [`Output`].
    pub fn poll_output(&mut self) -> Option<Output> {
        core::iter::from_fn(|| self.next_output()).find_map(NodeOutput::into_released)
    }

    /// The former name of [`next_output`](Self::next_output).
    #[inline]
    pub fn poll_full(&mut self) -> Option<NodeOutput> {
        self.next_output()
    }

    /// Like [`process_batched`](Self::process_batched), for any [`Input`].
    pub fn feed(&mut self, now: Now, input: Input) {
        self.process_batched(now, input.into());
    }

    /// The former name of [`process_batched`](Self::process_batched).
    #[inline]
    pub fn feed_full(&mut self, now: Now, input: NodeInput) {
        self.process_batched(now, input);
    }
}

impl<S: FnMut(&[u8])> TapeWriter<S> {
    /// Begins a tape: call it just before [`Node::new`].
    pub fn begin(sink: S, start: &StartRef<'_>) -> Self {
        let config = &released_config(start.config.clone(), start.recovered);
        Self::start(sink, &StartRef { config, ..*start })
    }

    /// The former name of [`start`](Self::start).
    pub fn begin_full(sink: S, start: &StartRef<'_>) -> Self {
        Self::start(sink, start)
    }

    /// The former name of [`record_input`](Self::record_input).
    pub fn full_input(&mut self, now: Now, input: &NodeInput, fed: bool) {
        self.record_input(now, input, fed);
    }

    /// The former name of [`record_output`](Self::record_output).
    pub fn full_output(&mut self, output: &NodeOutput) {
        self.record_output(output);
    }
}

impl Tape {
    /// The former name of [`read_step`](Self::read_step).
    ///
    /// # Errors
    /// The next record is damaged.
    pub fn next_full_step(&mut self) -> Result<Option<TapeStep>, TapeError> {
        self.read_step()
    }
}

impl Replay {
    /// The former name of [`replay_step`](Self::replay_step).
    ///
    /// # Errors
    /// The outputs differ.
    pub fn take_full(&mut self, step: &TapeStep) -> Result<(), Box<Difference>> {
        self.replay_step(step)
    }
}

#[cfg(feature = "fault-points")]
impl NodeInput {
    /// The input that makes a fault point fire once in `one_in` times from now on; 0 = never.
    #[must_use]
    pub fn fault_point(point: crate::point::FaultPoint, one_in: u32) -> Self {
        // Released readers of tapes expect an `Input` whenever that can hold the point.
        match point.try_into() {
            Ok(point) => Input::FaultPoint { point, one_in }.into(),
            Err(point) => Self::FaultPoint { point, one_in },
        }
    }
}

impl NodeOutput {
    /// Released drivers expect an event in [`Output::Trace`] whenever that can hold it.
    pub(crate) fn of_event(event: ClusterEvent) -> Self {
        match TraceEvent::try_from(event) {
            Ok(event) => Output::Trace(event).into(),
            Err(event) => Self::Event(event),
        }
    }

    /// What a driver that knows only [`Output`] gets of this.
    #[must_use]
    pub fn into_released(self) -> Option<Output> {
        match self {
            Self::Released(output) => Some(output),
            Self::Reply { key, reply, .. } => Some(Output::Reply { key, reply }),
            // Messages and calls may be lost.
            Self::Send { .. } | Self::PreDispatch { .. } | Self::Event(_) => None,
        }
    }
}
