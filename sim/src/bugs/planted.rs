//! The bugs that can be planted: those of `sim/planted/bugs` in a build by `cargo planted`, none in any other.

#[cfg(feature = "planted-bugs")]
pub(crate) use quorate_core::bug::count_questions;
#[cfg(feature = "planted-bugs")]
pub use quorate_core::bug::{Bug, current, plant};

#[cfg(all(feature = "planted-bugs", madsim))]
pub(crate) use quorate_core::bug::{add_questions, for_thread};

#[cfg(not(feature = "planted-bugs"))]
pub(crate) use none::count_questions;
#[cfg(not(feature = "planted-bugs"))]
pub use none::{Bug, current, plant};
#[cfg(all(not(feature = "planted-bugs"), madsim))]
pub(crate) use none::{add_questions, for_thread};

#[cfg(not(feature = "planted-bugs"))]
mod none {
    /// A planted bug. This build has none.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub enum Bug {}

    impl Bug {
        /// All bugs.
        pub const ALL: &'static [Self] = &[];

        /// The name by which it is selected.
        #[must_use]
        pub const fn key(self) -> &'static str {
            match self {}
        }

        /// The bug with this name.
        #[must_use]
        pub const fn named(_: &str) -> Option<Self> {
            None
        }

        /// What is broken.
        #[must_use]
        pub const fn text(self) -> &'static str {
            match self {}
        }

        /// The rule that it breaks.
        #[must_use]
        pub const fn reference(self) -> &'static str {
            match self {}
        }

        /// Whether its code has run.
        pub(crate) const fn was_reached(self) -> bool {
            match self {}
        }

        /// The files that it changes.
        pub(crate) const fn files(self) -> &'static [&'static str] {
            match self {}
        }
    }

    /// Runs something, and returns how often it has asked for each bug.
    pub(crate) fn count_questions<T>(run: impl FnOnce() -> T) -> (T, Vec<u32>) {
        (run(), Vec::new())
    }

    /// Prepares work for another thread, which also returns its questions.
    #[cfg(madsim)]
    pub(crate) fn for_thread<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> (T, Vec<u32>) {
        move || count_questions(work)
    }

    /// Counts the questions of another thread as those of this one.
    #[cfg(madsim)]
    pub(crate) const fn add_questions(_: &[u32]) {}

    /// Plants a bug for the runs of this thread; `None` removes it.
    pub const fn plant(_: Option<Bug>) {}

    /// The bug that is planted in the runs of this thread.
    #[must_use]
    pub const fn current() -> Option<Bug> {
        None
    }
}

/// The name of the bug that is planted in the runs of this thread.
#[must_use]
pub fn current_key() -> Option<&'static str> {
    current().map(Bug::key)
}

/// The arguments with which another command has the same planted bug.
pub(crate) fn bug_arguments() -> String {
    current_key().map(|bug| format!(" --bug {bug}")).unwrap_or_default()
}

/// The part of the product that a bug is in: the first word of its name.
#[must_use]
pub fn layer(bug: Bug) -> &'static str {
    bug.key().split('-').next().unwrap_or_default()
}

/// Finds the bug with this name, for a command line.
///
/// # Errors
/// The names of all bugs, or the build that has some.
pub fn named(key: &str) -> Result<Bug, String> {
    let keys: Vec<&str> = Bug::ALL.iter().map(|bug| bug.key()).collect();
    if keys.is_empty() {
        return Err("this build has no planted bugs: use `cargo planted sim`".to_owned());
    }
    Bug::named(key).ok_or_else(|| format!("there is no such planted bug; there are: {}", keys.join(", ")))
}
