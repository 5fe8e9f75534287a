//! Shows the committed log to an application's workload, and reports what was found about the application.

use super::{Invariant, Ledger, Reference};
use crate::common::application::{Finding, Session};
use core::time::Duration;
use quorate_core::{command::LogCommand, state::ApplyOutcome};

impl Finding {
    pub(crate) const fn invariant(self) -> Invariant {
        match self {
            Self::Broken => Invariant::ApplicationHolds,
            Self::Differs => Invariant::ApplicationDeterministic,
            Self::Fails => Invariant::ApplicationHandles,
        }
    }
}

impl Reference {
    /// Lets the reference apply the entries of a run's application.
    pub(crate) fn host(&mut self, session: Option<Session>) {
        self.state.host(session.as_ref().map(|it| it.application.clone()));
        self.application = session;
    }

    pub(super) fn check_application(
        &self,
        ledger: &mut Ledger,
        command: &LogCommand,
        applied: &ApplyOutcome,
    ) {
        let Some(session) = &self.application else { return };

        if session.committed(Duration::from_nanos(ledger.time), command, applied, &self.state) {
            self.report_application(ledger);
            for finding in [Finding::Broken, Finding::Differs, Finding::Fails] {
                ledger.check(finding.invariant(), true, String::new);
            }
        }
    }

    /// Reports what masters or clients have found since the last entry.
    pub(crate) fn report_application(&self, ledger: &mut Ledger) {
        if let Some((finding, message)) = self.application.as_ref().and_then(Session::finding) {
            ledger.report(finding.invariant(), message);
        }
    }

    /// The last check of a run.
    pub(crate) fn finish_application(&self, ledger: &mut Ledger) {
        if let Some(session) = &self.application {
            session.finish(Duration::from_nanos(ledger.time), &self.state);
            self.report_application(ledger);
        }
    }
}
