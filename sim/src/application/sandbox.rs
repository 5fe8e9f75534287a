//! An application by itself, for unit tests.

use crate::common::application::{Outcome, Replica, timers_of};
use core::{marker::PhantomData, time::Duration};
use quorate_application::{Application, View};
use quorate_proto::{message, v2};
use serde::{Serialize, de::DeserializeOwned};

/// The real replicated state with an application, but without masters or faults. Time passes only when you say so.
///
/// Its methods panic if the application does, or if it exceeds a limit.
pub struct Sandbox<A> {
    replica: Replica,
    application: PhantomData<fn(A)>,
}

fn json(request: &impl Serialize) -> String {
    serde_json::to_string(request)
        .unwrap_or_else(|error| panic!("the request cannot be written as JSON: {error}"))
}

impl<A: Application> Sandbox<A> {
    /// Starts the application with an empty state.
    #[must_use]
    pub fn new() -> Self {
        Self { replica: Replica::start(quorate_application::hosted::<A>()), application: PhantomData }
    }

    /// Applies a command.
    ///
    /// # Errors
    /// The application's rejection.
    #[track_caller]
    pub fn command(&mut self, command: &A::Command) -> Result<A::Reply, A::Rejection> {
        self.serve(message!(v2::CallApplicationRequest { command: json(command) }).into())
    }

    /// Answers a query.
    ///
    /// # Errors
    /// The application's rejection.
    #[track_caller]
    pub fn query(&mut self, query: &A::Query) -> Result<A::Answer, A::Rejection> {
        self.serve(message!(v2::QueryApplicationRequest { query: json(query) }).into())
    }

    #[track_caller]
    fn serve<T: DeserializeOwned>(&mut self, request: v2::Request) -> Result<T, A::Rejection> {
        let outcome = self.replica.serve(&request);
        self.replica.applied.clear();

        match outcome.typed() {
            Outcome::Done(result) => Ok(result),
            Outcome::Rejected(rejection) => Err(rejection),
            Outcome::Refused(why) => panic!("the request is refused: {why}"),
            Outcome::Unknown => panic!("the request is refused"),
        }
    }

    /// Lets time pass, and delivers the timers and leases whose delay is over by then, each at its own time.
    #[track_caller]
    pub fn advance(&mut self, duration: Duration) {
        let end = self.replica.time.plus_ms(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX));

        // An event is due one millisecond after its delay.
        while self.replica.fire_next(end.plus_ms(1)) {
            self.check_events();
        }
        self.replica.time = self.replica.time.max(end);
    }

    /// Continues as a new cluster that was restored from a backup of the present state.
    #[track_caller]
    pub fn restore(&mut self) {
        self.replica.restore();
        self.check_events();
    }

    #[track_caller]
    fn check_events(&mut self) {
        self.replica.applied.clear();
        if let Some((key, timer)) =
            timers_of(&self.replica.state).find(|(_, timer)| !timer.failure.is_empty())
        {
            panic!("the event {key} fails: {}", timer.failure);
        }
    }

    /// Passes the state to a function.
    pub fn read<T>(&self, read: impl FnOnce(&View<'_>) -> T) -> T {
        self.replica.state.read_application(|context| read(&View::new(context)))
    }
}

impl<A: Application> Default for Sandbox<A> {
    fn default() -> Self {
        Self::new()
    }
}
