//! What drivers and leaders ask a state about its application.

use super::State;
use crate::{
    command::LogCommand,
    state::application::{Execution, mismatch},
    types::ClusterTime,
};
use quorate_base::host::{Context, Hosted, Input};
use quorate_proto::{v1 as pb, v2};

impl State {
    /// Gives this copy of the state the code of an application. That code is no part of a snapshot or of the hash.
    /// Without it, the state [cannot apply](super::ApplyOutcome::blocker) the application's entries.
    pub fn host(&mut self, application: Option<Hosted>) {
        self.contents.application = application;
    }

    pub(crate) const fn hosted(&self) -> Option<&Hosted> {
        self.contents.application.as_ref()
    }

    /// The application that the cluster runs.
    #[must_use]
    pub fn application(&self) -> Option<&v2::ApplicationVersion> {
        self.tables.application.running.as_ref()
    }

    /// The status of the application, without what only the leader knows.
    #[must_use]
    pub fn application_status(&self) -> v2::ApplicationStatus {
        self.tables.application.status()
    }

    /// Passes the application's records to a function, as a query would see them.
    #[doc(hidden)]
    pub fn read_application<T>(&self, read: impl FnOnce(Context<'_>) -> T) -> T {
        read(self.trial(self.time(), 0).context())
    }

    /// Why the hosted code cannot continue from this state, if it cannot.
    pub(crate) fn application_mismatch(&self) -> Option<String> {
        mismatch(self.hosted(), self.application()?)
    }

    fn trial(&self, now: ClusterTime, wall_ms: u64) -> Execution<'_> {
        Execution::trial(&self.tables.application, &self.view(), now, wall_ms)
    }

    /// A trial as if for the next entry.
    fn next_trial(&self, now: ClusterTime, wall_ms: u64) -> Execution<'_> {
        Execution { index: self.index().next().0, ..self.trial(now, wall_ms) }
    }

    /// Tries a command before it is proposed. A rejection passes, because only the log's order decides on that.
    ///
    /// # Errors
    /// The command is invalid or too new, exceeds a limit, or makes the application panic.
    #[doc(hidden)]
    pub fn try_application_call(
        &self,
        request: &v2::CallApplicationRequest,
        user: &str,
        now: ClusterTime,
        wall_ms: u64,
    ) -> Result<(), pb::Refusal> {
        let execution = Execution { user, ..self.next_trial(now, wall_ms) };
        execution.serve(&request.application, Input::Command(&request.command)).map(drop)
    }

    /// Tries the switch to a version before it is proposed.
    pub(crate) fn try_application_version(
        &self,
        version: u32,
        now: ClusterTime,
        wall_ms: u64,
    ) -> Result<(), String> {
        let trial = self.next_trial(now, wall_ms);
        let outcome = Execution { version, ..trial }.run(Input::Upgraded(trial.version));
        outcome.map(drop).map_err(|failure| failure.to_string())
    }

    /// The command that delivers the application's events which are due. No lease expires before `spared_until`.
    #[doc(hidden)]
    #[must_use]
    pub fn due_application_timers(
        &self,
        now: ClusterTime,
        wall_ms: u64,
        spared_until: ClusterTime,
    ) -> Option<LogCommand> {
        self.next_trial(now, wall_ms).due_timers(&self.view(), spared_until)
    }
}
