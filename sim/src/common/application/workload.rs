//! What a user writes to test an application: its clients, and its invariants.

use core::{ops::Range, time::Duration};
use quorate_application::{Application, View};
use serde::de::DeserializeOwned;

type Command<W> = <<W as Workload>::Application as Application>::Command;
type Reply<W> = <<W as Workload>::Application as Application>::Reply;
type Query<W> = <<W as Workload>::Application as Application>::Query;
type Answer<W> = <<W as Workload>::Application as Application>::Answer;
type Rejection<W> = <<W as Workload>::Application as Application>::Rejection;

/// The clients of an application, and what must hold for them. Report a broken invariant with `assert!`.
///
/// Each run starts with a default value, which all clients share, so it can compare what they have been told. Like the
/// application, it must be deterministic: take time and randomness only from the [`Turn`].
#[allow(unused_variables, reason = "the names explain the parameters that the defaults do not use")]
pub trait Workload: Default + Send + 'static {
    /// The application to test.
    type Application: Application;

    /// A client's next request, or `None` to do nothing in this turn. A client has one request in progress at a time,
    /// and retries it as the real client does.
    fn next(&mut self, turn: &mut Turn<'_>) -> Option<Request<Self::Application>>;

    /// A client has learned the outcome of its command, or has given up.
    fn replied(
        &mut self,
        turn: &Turn<'_>,
        command: Command<Self>,
        outcome: Outcome<Reply<Self>, Rejection<Self>>,
    ) {
    }

    /// A client has learned the outcome of its query, or has given up.
    fn answered(
        &mut self,
        turn: &Turn<'_>,
        query: Query<Self>,
        outcome: Outcome<Answer<Self>, Rejection<Self>>,
    ) {
    }

    /// Checks the state after each committed entry of the application. `now` is the [true time](Turn::now).
    fn check(&mut self, state: &View<'_>, now: Duration) {}

    /// Checks the last state of a run. By then, all clients have stopped, and time has been advanced until no timer or
    /// lease is left, or until timers have been delivered 1,000 times.
    fn finish(&mut self, state: &View<'_>) {}
}

/// What a client sends.
#[non_exhaustive]
pub enum Request<A: Application> {
    /// A command.
    Command(A::Command),
    /// A query.
    Query(A::Query),
}

/// What a client has learned about its request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome<T, R> {
    /// The reply or the answer.
    Done(T),
    /// The application has rejected the request.
    Rejected(R),
    /// The cluster has refused the request for this reason, and nothing was changed. For example, the command may need
    /// a version that the cluster has not reached.
    Refused(String),
    /// The client has given up. A command may have been applied once, or may still be.
    Unknown,
}

/// One client at one moment.
pub struct Turn<'a> {
    pub(crate) client: u8,
    pub(crate) now: Duration,
    pub(crate) sent: Duration,
    /// Draws a number below its argument.
    pub(crate) draw: &'a mut dyn FnMut(u64) -> u64,
}

impl Turn<'_> {
    /// The client's number, which is below 32. A run has about four clients, whose numbers need not be consecutive.
    #[must_use]
    pub fn client(&self) -> usize {
        self.client.into()
    }

    /// The *true time* since the start of the run. It is the same for all clients. The masters' clocks drift from it.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.now
    }

    /// The true time at which the client first sent the request.
    #[must_use]
    pub fn sent(&self) -> Duration {
        self.sent
    }

    /// A random number in a range.
    ///
    /// # Panics
    /// If the range is empty.
    pub fn random(&mut self, range: Range<u64>) -> u64 {
        assert!(!range.is_empty(), "the range {range:?} is empty");
        range.start + (self.draw)(range.end - range.start)
    }

    /// A random item, or `None` if there are none.
    pub fn pick<'i, T>(&mut self, items: &'i [T]) -> Option<&'i T> {
        items.get((self.draw)(items.len().max(1) as u64) as usize)
    }
}

/// A request as JSON.
#[derive(Clone, Debug)]
pub(crate) struct JsonRequest {
    pub(crate) is_command: bool,
    pub(crate) json: String,
}

/// A [`Workload`] without its types.
pub(crate) trait Erased: Send {
    fn next_json(&mut self, turn: &mut Turn<'_>) -> Option<JsonRequest>;
    fn ended(&mut self, turn: &Turn<'_>, request: &JsonRequest, outcome: Outcome<String, String>);
    fn check_state(&mut self, state: &View<'_>, now: Duration);
    fn check_last_state(&mut self, state: &View<'_>);
}

fn decode<T: DeserializeOwned>(json: &str) -> T {
    serde_json::from_str(json).unwrap_or_else(|error| {
        panic!("the type {} cannot read its own JSON {json}: {error}", core::any::type_name::<T>())
    })
}

impl Outcome<String, String> {
    pub(crate) fn typed<T: DeserializeOwned, R: DeserializeOwned>(self) -> Outcome<T, R> {
        match self {
            Self::Done(json) => Outcome::Done(decode(&json)),
            Self::Rejected(json) => Outcome::Rejected(decode(&json)),
            Self::Refused(why) => Outcome::Refused(why),
            Self::Unknown => Outcome::Unknown,
        }
    }
}

impl<W: Workload> Erased for W {
    fn next_json(&mut self, turn: &mut Turn<'_>) -> Option<JsonRequest> {
        let (is_command, json) = match self.next(turn)? {
            Request::Command(command) => (true, serde_json::to_string(&command)),
            Request::Query(query) => (false, serde_json::to_string(&query)),
        };
        let json = json.unwrap_or_else(|error| panic!("the request cannot be written as JSON: {error}"));
        Some(JsonRequest { is_command, json })
    }

    fn ended(&mut self, turn: &Turn<'_>, request: &JsonRequest, outcome: Outcome<String, String>) {
        if request.is_command {
            self.replied(turn, decode(&request.json), outcome.typed());
        } else {
            self.answered(turn, decode(&request.json), outcome.typed());
        }
    }

    fn check_state(&mut self, state: &View<'_>, now: Duration) {
        self.check(state, now);
    }

    fn check_last_state(&mut self, state: &View<'_>) {
        self.finish(state);
    }
}
