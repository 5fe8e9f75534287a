//! Write a state machine once, and get a deployable master, a simulation and a fuzz target.
//!
//! Implement [`Application`]. Its state is a set of [`Record`]s, which Quorate replicates, snapshots, backs up and lets
//! clients watch. `docs/guides/applications.md` shows how to run and test it.
//!
//! ```
//! use quorate_application::{Application, Record, Transaction, View};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Count(u64);
//!
//! impl Record for Count {
//!     const TABLE: &str = "counts";
//!     type Key = String;
//! }
//!
//! struct Counters;
//!
//! impl Application for Counters {
//!     const NAME: &str = "counters";
//!     type Command = String;
//!     type Reply = u64;
//!     type Query = String;
//!     type Answer = u64;
//!     type Rejection = String;
//!     type Timer = ();
//!
//!     fn apply(state: &mut Transaction<'_, Self>, name: String) -> Result<u64, String> {
//!         let count = state.get::<Count>(&name).unwrap_or_default().0 + 1;
//!         state.put(&name, &Count(count));
//!         Ok(count)
//!     }
//!
//!     fn query(state: &View<'_>, name: String) -> Result<u64, String> {
//!         state.get::<Count>(&name).map(|count| count.0).ok_or(format!("there is no counter {name}"))
//!     }
//! }
//! ```

mod key;
mod run;
mod state;

pub use key::Key;
pub use quorate_base::host::Hosted;
pub use run::hosted;
pub use state::{Transaction, View};

use serde::{Serialize, de::DeserializeOwned};

/// A state machine that runs inside the masters.
///
/// Every master applies the same commands and events in the same order, and again after a restart. So [`apply`] and
/// [`on_event`] must be deterministic: they may depend only on their arguments. Do not read a clock, draw random
/// numbers, do I/O, or iterate over a `HashMap`. The simulator reports such mistakes.
///
/// All associated types are sent and stored as JSON.
///
/// [`apply`]: Self::apply
/// [`on_event`]: Self::on_event
pub trait Application: Sized + 'static {
    /// Identifies the application: 1 to 64 lower-case letters, digits, `-` and `_`. A cluster keeps its first name.
    const NAME: &str;

    /// Increase this with every change to what [`apply`](Self::apply) and [`on_event`](Self::on_event) do, and keep
    /// the old behaviour while [`View::version`] is lower. The cluster switches when all masters have the new version.
    const VERSION: u32 = 1;

    /// A request to change the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command.
    type Reply: Serialize + DeserializeOwned;
    /// A request to read the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned;
    /// Why the application declines a command or a query.
    type Rejection: Serialize + DeserializeOwned;
    /// Identifies a timer. Use `()` if the application sets none.
    type Timer: Serialize + DeserializeOwned;

    /// Carries out a command. A client's retries do not apply it again.
    ///
    /// # Errors
    /// A rejection discards all changes that the command has made, including those to timers and leases.
    fn apply(
        state: &mut Transaction<'_, Self>,
        command: Self::Command,
    ) -> Result<Self::Reply, Self::Rejection>;

    /// Answers a query from a state that includes every command that was acknowledged before the query was sent.
    ///
    /// # Errors
    /// The rejection is passed to the client.
    fn query(state: &View<'_>, query: Self::Query) -> Result<Self::Answer, Self::Rejection>;

    /// Reacts to something that no client has asked for. The default does nothing.
    fn on_event(state: &mut Transaction<'_, Self>, event: Event<Self::Timer>) {
        let _ = (state, event);
    }

    /// The first [`VERSION`](Self::VERSION) that understands a command. The cluster refuses the command until it has
    /// reached that version.
    fn first_version(command: &Self::Command) -> u32 {
        let _ = command;
        1
    }
}

/// A value that an application stores. Each record type has a table of its own, which is sorted by key.
pub trait Record: Serialize + DeserializeOwned {
    /// The name of the table: 1 to 64 lower-case letters, digits, `-` and `_`.
    const TABLE: &str;

    /// Identifies a record within its table.
    type Key: Key;
}

/// What [`Application::on_event`] is told.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event<T> {
    /// The delay of a [timer](Transaction::set_timer) has passed.
    Timer(T),
    /// The [lease](Transaction::renew_lease) with this name was not renewed in time, and no longer exists.
    LeaseExpired(String),
    /// The cluster has switched to [`View::version`]. No command of that version comes before this event.
    Upgraded {
        /// The previous version, or 0 if the application starts with an empty state.
        from: u32,
    },
    /// The cluster was restored from a backup or recovered from one master, so it may have lost acknowledged commands.
    /// Every lease has started again. No command or query of the new cluster comes before this event.
    Restored,
}

/// Whether a text can be the name of an application or a table.
const fn is_name(text: &str) -> bool {
    let mut rest = text.as_bytes();
    while let [b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_', tail @ ..] = rest {
        rest = tail;
    }
    rest.is_empty() && !text.is_empty() && text.len() <= 64
}
