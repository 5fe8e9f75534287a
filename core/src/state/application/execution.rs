//! One run of the application, as a trial or for a committed entry.

use super::{Stored, Tables, bounds};
use crate::{
    refuse::{invalid, precondition, unavailable},
    state::shared::View,
    types::ClusterTime,
};
use quorate_base::host::{Context, Fault, Hosted, Input, Output};
use quorate_proto::{v1 as pb, v2};

/// How much of an application's error text is kept, in characters.
const SHOWN_CHARACTERS: usize = 512;

/// Why a run has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// All masters find this alike.
    #[error("{}", .0.message)]
    OverLimit(pb::Refusal),
    #[error("the application panicked: {0}")]
    Panic(String),
    #[error("it does not match the types of {0}")]
    Unreadable(String),
    #[error("it needs version {0} of the application")]
    TooNew(u32),
    #[error("it belongs to an application, and this program has none")]
    Missing,
}

/// All that a run depends on, besides its input.
#[derive(Clone, Copy)]
pub(crate) struct Execution<'a> {
    pub(crate) stored: Stored<'a>,
    pub(crate) application: Option<&'a Hosted>,
    pub(crate) index: u64,
    pub(crate) time: ClusterTime,
    pub(crate) wall_ms: u64,
    pub(crate) version: u32,
    pub(crate) user: &'a str,
    pub(crate) is_trial: bool,
}

impl<'a> Execution<'a> {
    /// A run for the entry that the view is at.
    pub(crate) fn of(tables: &'a Tables, view: &View<'a>, wall_ms: u64) -> Self {
        Self {
            stored: Stored { tables, records: view.records },
            application: view.application,
            index: view.index.0,
            time: view.time,
            wall_ms,
            version: tables.running.as_ref().map_or(0, |it| it.version),
            user: "",
            is_trial: false,
        }
    }

    /// A run at the leader's present time, whose changes are discarded.
    pub(crate) fn trial(tables: &'a Tables, view: &View<'a>, now: ClusterTime, wall_ms: u64) -> Self {
        Self { time: now.max(view.time), is_trial: true, ..Self::of(tables, view, wall_ms) }
    }

    pub(crate) fn context(&self) -> Context<'_> {
        let mut context = Context::new(&self.stored);
        context.index = self.index;
        context.now_ms = self.time.0;
        context.wall_ms = self.wall_ms;
        context.version = self.version;
        context.user = self.user;
        context.is_trial = self.is_trial;
        context
    }

    pub(crate) fn run(&self, input: Input<'_>) -> Result<Output, Failure> {
        let application = self.application.ok_or(Failure::Missing)?;
        let shortened = |text: String| String::from_iter(text.chars().take(SHOWN_CHARACTERS));

        let output = application.run(self.context(), input).map_err(|fault| match fault {
            Fault::Unreadable(why) => Failure::Unreadable(format!("{application:?}: {}", shortened(why))),
            Fault::TooNew(version) => Failure::TooNew(version),
            Fault::Panic(message) => Failure::Panic(shortened(message)),
            other => unreachable!("the application crate is newer than the core: {other:?}"),
        })?;

        bounds::check(self.stored, input, &output).map_err(Failure::OverLimit)?;
        Ok(output)
    }

    /// Runs a client's request. `expected` is the name of the application that the client means, or empty.
    pub(crate) fn serve(&self, expected: &str, input: Input<'_>) -> Result<Output, pb::Refusal> {
        let tables = self.stored.tables;
        let running = tables.running.as_ref().ok_or_else(no_application)?;
        if !expected.is_empty() && expected != running.name {
            return Err(precondition(format!(
                "application is {expected}, but the cluster runs {}",
                running.name
            )));
        }
        if let Some(event) = tables.restore_event() {
            let why = if event.failure.is_empty() { "try again" } else { &event.failure };
            return Err(unavailable(format!(
                "the application has not yet handled the cluster's restore: {why}"
            )));
        }

        let field = if matches!(input, Input::Query(_)) { "query" } else { "command" };
        self.run(input).map_err(|failure| match failure {
            Failure::OverLimit(refusal) => refusal,
            Failure::Unreadable(_) => invalid(format!("{field} is invalid: {failure}")),
            Failure::TooNew(_) => precondition(format!(
                "{field} is too new: {failure}, and the cluster is at version {}; upgrade all masters",
                self.version
            )),
            Failure::Panic(_) | Failure::Missing => {
                precondition(format!("nothing was changed, because {failure}"))
            }
        })
    }
}

pub(super) fn no_application() -> pb::Refusal {
    precondition("the cluster runs no application: all masters must run a program that has one".to_owned())
}

/// Why a program cannot apply the entries of a cluster that runs this application, if it cannot.
pub(crate) fn mismatch(own: Option<&Hosted>, needed: &v2::ApplicationVersion) -> Option<String> {
    let v2::ApplicationVersion { name, version, .. } = needed;
    let own = match own {
        Some(own) if own.name() == name && own.version() >= *version => return None,
        Some(own) => format!("{own:?}"),
        None => "no application".to_owned(),
    };
    Some(format!("it needs version {version} of the application {name}, and this program has {own}"))
}
