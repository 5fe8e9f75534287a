//! Why a relay or a subtask cannot go on.

/// Why a unit cannot go on. Operators see the text. Any other error converts to [`Passing`](Self::Passing).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkerError {
    /// A transient error: the unit restarts by itself, after 1 second to 5 minutes.
    Passing(String),
    /// A permanent error: the unit stays paused until it is resumed.
    Lasting(String),
}

impl<E: std::error::Error> From<E> for WorkerError {
    fn from(error: E) -> Self {
        Self::Passing(error.to_string())
    }
}

/// Why a unit of a [`SkippableMigration`](super::SkippableMigration) cannot go on. Operators see the text.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UnitError {
    /// An error that every worker knows.
    Released(WorkerError),
    /// Like [`WorkerError::Lasting`], about the transaction at the position that the unit has last reported.
    /// An order can leave that transaction out.
    AtTransaction(String),
}

impl UnitError {
    /// The same error for a unit that takes no orders.
    #[must_use]
    pub fn into_released(self) -> WorkerError {
        match self {
            Self::Released(error) => error,
            Self::AtTransaction(why) => WorkerError::Lasting(why),
        }
    }
}

impl From<WorkerError> for UnitError {
    fn from(error: WorkerError) -> Self {
        Self::Released(error)
    }
}
