//! How Quorate's own crates run a user's application without knowing its types. Applications do not use this module.
//!
//! The typed side is `quorate-application`. The core must not depend on it, because `serde_json` gives numbers further
//! comparisons, with which programs that use the core stop compiling where a type is inferred.

use core::{fmt, panic::RefUnwindSafe};
use std::{collections::BTreeMap, sync::Arc};

/// Begins the key of a timer. The timer's JSON follows.
pub const TIMER: &str = "timer/";
/// Begins the key of a lease. The lease's name follows.
pub const LEASE: &str = "lease/";
/// The key of the timer that delivers the event `Restored`.
pub const RESTORED: &str = "restored";

/// The stored state of an application. A record's path is its table, a slash, and its key.
pub trait Records {
    /// The JSON of a record.
    fn get(&self, path: &str) -> Option<&[u8]>;

    /// The paths and the JSON of all records from this path on, in order.
    fn from<'a>(&'a self, path: &str) -> Box<dyn Iterator<Item = (&'a str, &'a [u8])> + 'a>;

    /// Whether there is a timer or a lease with this key.
    fn has_timer(&self, key: &str) -> bool;

    /// Equal for equal states.
    fn digest(&self) -> u128;
}

/// All that an application can observe besides its input. The methods of its `View` explain the fields.
#[derive(Clone, Copy)]
#[non_exhaustive]
#[allow(missing_docs, reason = "see above")]
pub struct Context<'a> {
    pub records: &'a dyn Records,
    pub index: u64,
    pub now_ms: u64,
    pub wall_ms: u64,
    pub version: u32,
    pub user: &'a str,
    /// The result is not stored, so a request may be refused for reasons on which masters could disagree.
    pub is_trial: bool,
}

impl<'a> Context<'a> {
    /// A context whose other fields are zero.
    pub fn new(records: &'a dyn Records) -> Self {
        Self { records, index: 0, now_ms: 0, wall_ms: 0, version: 0, user: "", is_trial: false }
    }
}

/// What an application is run for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Input<'a> {
    /// A command's JSON.
    Command(&'a str),
    /// A query's JSON.
    Query(&'a str),
    /// The key of a timer or a lease that is due.
    Due(&'a str),
    /// The cluster has left this version.
    Upgraded(u32),
}

/// What an application has decided.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Output {
    /// The JSON of the reply, the answer or the rejection. Empty for an event.
    pub json: String,
    /// If so, there are no changes.
    pub is_rejected: bool,
    /// The new JSON of records by their paths. `None` deletes the record.
    pub records: BTreeMap<String, Option<String>>,
    /// The delays of timers and leases by their keys, in milliseconds. `None` deletes the timer.
    pub timers: BTreeMap<String, Option<u64>>,
}

/// Why an application has decided nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Fault {
    /// The input does not match the application's types.
    Unreadable(String),
    /// The command needs this version, which the cluster has not reached.
    TooNew(u32),
    /// The application has panicked with this message.
    Panic(String),
}

type Run = dyn Fn(Context<'_>, Input<'_>) -> Result<Output, Fault> + Send + Sync + RefUnwindSafe;

/// A user's application without its types, as a master takes it. `quorate_application::hosted` makes one.
#[derive(Clone)]
pub struct Hosted {
    name: &'static str,
    version: u32,
    run: Arc<Run>,
}

impl Hosted {
    #[doc(hidden)]
    pub fn new(
        name: &'static str,
        version: u32,
        run: impl Fn(Context<'_>, Input<'_>) -> Result<Output, Fault> + Send + Sync + RefUnwindSafe + 'static,
    ) -> Self {
        Self { name, version, run: Arc::new(run) }
    }

    /// The application's name.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The version of the application's code.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Runs the application once. This changes nothing: the caller stores the output.
    ///
    /// # Errors
    /// See [`Fault`].
    #[doc(hidden)]
    pub fn run(&self, context: Context<'_>, input: Input<'_>) -> Result<Output, Fault> {
        (self.run)(context, input)
    }
}

impl fmt::Debug for Hosted {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "version {} of the application {}", self.version, self.name)
    }
}
