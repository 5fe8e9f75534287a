//! Makes the recording during a run.

use super::{Band, ExecutorState, Fate, MasterState, Message, Operation, Recorded, Recording};
use crate::{
    common::{
        endpoint::Actor,
        event::{Event, Events, WorldEvent},
        queue::{Queue, UNCAUSED},
    },
    machines::{executor::Executor, master::Master},
    plan::{Action, Plan, places},
    workloads::client::Client,
};
use std::{cell::RefCell, rc::Rc};

/// A recorder that outlives its world, so that the recording is kept after a panic.
pub type Shared = Rc<RefCell<Recorder>>;

/// The kinds of events that send a message.
const SENDS: [&str; 5] = ["send", "ask", "answer", "call", "reply"];

/// Records one run.
#[derive(Default)]
pub struct Recorder {
    recording: Recording,
    bands: Vec<Option<usize>>,
    plan: Option<Plan>,
    actions: Vec<Action>,
    /// The cause of the event that is being handled.
    cause: u32,
    /// The first event that was recorded while it is handled.
    input: Option<u32>,
    /// The message that has just arrived, if the event is one.
    arrival: Option<usize>,
    /// The last answer to each client.
    answers: Vec<(u64, String, bool)>,
    open: Vec<bool>,
    /// Whether the faults are over.
    settled: bool,
}

impl Recorder {
    /// Begins the recording.
    pub fn begin(&mut self, plan: &Plan) {
        let count = |length: usize| 0..u8::try_from(length).unwrap_or(u8::MAX);
        let (masters, executors) = (plan.masters.clocks.len(), plan.executors.clocks.len());
        let recording = &mut self.recording;
        recording.actors.push(Actor::Cluster);
        recording.actors.extend(count(masters).map(Actor::Master));
        recording.actors.extend(count(executors).map(Actor::Executor));
        recording.actors.extend(count(plan.clients.len()).map(Actor::Client));
        recording.masters.resize(masters, Vec::new());
        recording.executors.resize(executors, Vec::new());
        recording.clients.resize(plan.clients.len(), Vec::new());
        self.answers.resize(plan.clients.len(), Default::default());
        self.open.resize(plan.clients.len(), false);
        self.bands.resize(plan.faults.len(), None);
        self.plan = Some(plan.clone());
        self.cause = UNCAUSED;
    }

    /// Adds the actions of the plan, after [`begin`](Self::begin).
    pub(crate) fn add_actions(&mut self, actions: &[Action]) {
        self.bands.resize(self.bands.len() + actions.len(), None);
        self.actions = actions.to_vec();
    }

    /// Notes the event that is about to be handled.
    pub fn popped(&mut self, time: u64, cause: u32, event: &Event) {
        self.turn_to(time, cause);
        if let Some(to) = receiver(event)
            && self.sent(cause, to)
        {
            self.arrival = Some(self.recording.messages.len());
            let message = Message { from: cause, to: Some(to), arrives: time, fate: Fate::Dropped };
            self.recording.messages.push(message);
        }
        match *event {
            Event::FaultBegin { fault } => self.band_begins(fault, time),
            Event::FaultEnd { fault } => self.band_ends(fault, Some(time)),
            Event::Settle => self.bands_settle(time),
            _ => {}
        }
    }

    /// Like [`popped`](Self::popped), for any event.
    pub(crate) fn popped_any(&mut self, time: u64, cause: u32, event: &WorldEvent) {
        match event {
            WorldEvent::Released(event) => self.popped(time, cause, event),
            WorldEvent::Step { .. } | WorldEvent::MachineAnswers { .. } => self.turn_to(time, cause),
        }
    }

    const fn turn_to(&mut self, time: u64, cause: u32) {
        self.recording.end = time;
        (self.cause, self.input, self.arrival) = (cause, None, None);
    }

    /// Whether this event sent a message to `to`. A refused connection is reported back to the sender itself, which is no message.
    fn sent(&self, cause: u32, to: Actor) -> bool {
        let event = usize::try_from(cause).ok().and_then(|cause| self.recording.events.get(cause));
        event.is_some_and(|event| SENDS.contains(&event.kind) && event.actor != to)
    }

    fn band_begins(&mut self, fault: usize, time: u64) {
        let Some(plan) = &self.plan else { return };
        let masters = plan.masters.clocks.len() as u8;
        let (name, text, touches) = if let Some(planned) = plan.faults.get(fault) {
            let text = format!("{:?} for {} ms", planned.kind, planned.for_ms);
            (planned.kind.name(), text, places::touches(&planned.kind, masters))
        } else if let Some(action) = self.actions.get(fault - plan.faults.len()) {
            let text = format!("{:?} for {} ms", action.kind, action.for_ms);
            (action.kind.name(), text, places::touched_by(&action.kind, masters))
        } else {
            return;
        };

        let place = self.recording.bands.len();
        self.recording.bands.push(Band { fault, from: time, to: 0, name, text, touches, effective: false });
        if let Some(band) = self.bands.get_mut(fault) {
            *band = Some(place);
        }
    }

    /// Ends all active faults, except on machines outside the core, where they stay forever.
    fn bands_settle(&mut self, time: u64) {
        let core = self.plan.as_ref().and_then(|plan| plan.core.clone());
        let outside = |actor: &Actor| {
            core.as_ref().is_some_and(|core| match actor {
                Actor::Master(place) => !core.masters.contains(place),
                Actor::Executor(place) => !core.executors.contains(place),
                Actor::Cluster | Actor::Client(_) => false,
            })
        };
        for place in self.bands.iter().flatten() {
            let band = &mut self.recording.bands[*place];
            if !band.touches.iter().any(outside) {
                band.to = time;
            }
        }
        self.settled = true;
    }

    /// Ends a fault. This is called only if the fault had an effect. After the faults are over, it changes no times.
    fn band_ends(&mut self, fault: usize, time: Option<u64>) {
        let Some(place) = self.bands.get(fault).copied().flatten() else { return };
        let band = &mut self.recording.bands[place];
        band.effective = true;
        if let Some(time) = time.filter(|_| !self.settled) {
            band.to = time;
            self.bands[fault] = None;
        }
    }

    /// Adds a line of the event log, and returns its id.
    pub fn line(&mut self, actor: Actor, kind: &'static str, text: String, masters: &[Master]) -> u32 {
        let id = u32::try_from(self.recording.events.len()).unwrap_or(UNCAUSED);
        let cause = self.input.unwrap_or(self.cause);
        if self.input.is_none() {
            self.input = Some(id);
            if let Some(arrival) = self.arrival {
                self.recording.messages[arrival].fate = Fate::Received(id);
            }
        }
        let raft = match actor {
            Actor::Master(place) => masters.get(usize::from(place)).and_then(|master| master.node.as_ref()),
            _ => None,
        };
        if let Actor::Client(place) = actor
            && matches!(kind, "answered" | "gives up")
            && let Some(answer) = self.answers.get_mut(usize::from(place))
        {
            *answer = (self.recording.end, text.clone(), kind == "gives up");
        }
        self.recording.events.push(Recorded {
            time: self.recording.end,
            actor,
            kind,
            text,
            cause: (cause != UNCAUSED).then_some(cause),
            raft: raft.map(|node| (node.raft().term().0, node.raft().commit().0)),
        });
        id
    }

    /// The event that caused the outputs of the present step.
    #[must_use]
    pub fn input(&self) -> u32 {
        self.input.unwrap_or(self.cause)
    }

    /// Records the changed states of machines after an event.
    pub fn look(&mut self, time: u64, masters: &[Master], executors: &[Executor], clients: &[Client]) {
        for (states, master) in self.recording.masters.iter_mut().zip(masters) {
            change(states, time, MasterState::of(master));
        }
        for (states, executor) in self.recording.executors.iter_mut().zip(executors) {
            change(states, time, ExecutorState::of(executor));
        }
        for (place, client) in clients.iter().enumerate() {
            self.look_at_client(place, client);
        }
    }

    fn look_at_client(&mut self, place: usize, client: &Client) {
        let Some(operations) = self.recording.clients.get_mut(place) else { return };
        let call = client.busy.as_ref().map(|busy| busy.call);
        let open = operations.last_mut().filter(|_| self.open[place]);
        if open.as_ref().map(|open| open.from) == call {
            return;
        }
        if let Some(open) = open {
            let (to, answer, unknown) = core::mem::take(&mut self.answers[place]);
            (open.to, open.answer, open.unknown) = (Some(to), answer, unknown);
        }
        self.open[place] = call.is_some();
        operations.extend(Operation::of(client));
    }

    /// Ends the recording. The events that are left in the queue include messages that were still on their way.
    pub fn finish(&mut self, queue: &mut Queue<Event>) {
        while let Some((time, cause, event)) = queue.pop_caused() {
            self.left_over(time, cause, &event);
        }
    }

    /// Like [`finish`](Self::finish), with any events.
    pub(crate) fn finish_queue(&mut self, events: &mut Events) {
        while let Some((time, cause, event)) = events.0.pop_caused() {
            match event {
                WorldEvent::Released(event) => self.left_over(time, cause, &event),
                WorldEvent::Step { .. } | WorldEvent::MachineAnswers { .. } => {}
            }
        }
    }

    fn left_over(&mut self, time: u64, cause: u32, event: &Event) {
        if let Event::FaultEnd { fault } = *event {
            self.band_ends(fault, None);
        } else if let Some(to) = receiver(event)
            && self.sent(cause, to)
        {
            let message = Message { from: cause, to: Some(to), arrives: time, fate: Fate::Travels };
            self.recording.messages.push(message);
        }
    }

    /// Returns the recording. Messages that neither arrived nor were on their way count as lost.
    #[must_use]
    pub fn into_recording(self) -> Recording {
        let mut recording = self.recording;
        for band in &mut recording.bands {
            // A fault without effect gets no duration; one without an end lasts until the end.
            band.to = if !band.effective {
                band.from
            } else if band.to == 0 {
                recording.end
            } else {
                band.to
            };
        }
        let mut arrived = vec![false; recording.events.len()];
        for message in &recording.messages {
            arrived[message.from as usize] = true;
        }
        for (id, event) in (0..).zip(&recording.events) {
            if SENDS.contains(&event.kind) && !arrived[id as usize] {
                let message = Message { from: id, to: None, arrives: event.time, fate: Fate::Lost };
                recording.messages.push(message);
            }
        }
        recording.messages.sort_by_key(|message| message.from);
        recording
    }
}

fn change<S: PartialEq>(states: &mut Vec<(u64, S)>, time: u64, state: S) {
    if states.last().is_none_or(|(_, last)| *last != state) {
        states.push((time, state));
    }
}

/// The receiver, if the event is a message.
fn receiver(event: &Event) -> Option<Actor> {
    match event {
        Event::Envelope { to, .. } | Event::Request { to, .. } => Some(Actor::Master(*to)),
        Event::Answer { origin, .. } => Some(origin.endpoint().into()),
        Event::Call { to, .. } => Some(Actor::Executor(*to)),
        Event::CallAnswer { to, reply: Some(_), .. } => Some(Actor::Master(*to)),
        _ => None,
    }
}
