//! Replies with their tails, which hold what `quorate.v1` cannot express.

use crate::{
    v1,
    v2::{self, JobDefinition, Reply},
};

impl From<v1::ClientReply> for Reply {
    fn from(released: v1::ClientReply) -> Self {
        Self { released: Some(released), tail: None }
    }
}

impl Reply {
    /// A reply with its tail. An empty tail is left out.
    #[must_use]
    pub fn new(released: v1::ClientReply, tail: v2::ReplyTail) -> Self {
        Self { released: Some(released), tail: Some(tail).filter(|tail| !tail.is_empty()) }
    }

    /// The reply and its tail. An absent part is empty.
    #[must_use]
    pub fn into_parts(self) -> (v1::ClientReply, v2::ReplyTail) {
        (self.released.unwrap_or_default(), self.tail.unwrap_or_default())
    }
}

impl v2::ReplyTail {
    /// Whether the reply of `quorate.v1` says everything.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let Self {
            jobs,
            wanted,
            attempts,
            progress,
            orders,
            catalog,
            images,
            health,
            measured,
            failed_stand_in,
            lost,
            version,
            executor_orders,
            identity,
            volumes,
            application,
            holds,
        } = self;
        let of_jobs = jobs.is_empty() && wanted.is_none() && attempts.is_empty() && images.is_empty();
        let of_services =
            health.is_empty() && holds.is_empty() && measured.is_none() && failed_stand_in.is_none();
        let of_history = lost.is_empty() && version.is_none();
        let of_executors = executor_orders.is_none() && identity.is_none() && volumes.is_none();
        let of_others =
            progress.is_empty() && orders.is_empty() && catalog.is_none() && application.is_none();
        of_jobs && of_services && of_history && of_executors && of_others
    }

    /// The health of a service in the reply, if it is meant to run.
    #[must_use]
    pub fn health_of(&self, id: &str) -> Option<&v2::ServiceHealth> {
        self.health.iter().find(|it| it.job == id)
    }

    /// The tail of a job in the reply, if it has one.
    #[must_use]
    pub fn of_job(&self, id: &str) -> Option<&JobDefinition> {
        self.jobs.iter().find(|it| it.job == id)?.tail.as_ref()
    }

    /// The hold on the rolling update of a job in the reply, if it has one.
    #[must_use]
    pub fn hold_of(&self, id: &str) -> Option<&v2::UpdateHold> {
        self.holds.iter().find(|it| it.job == id)?.hold.as_ref()
    }

    /// The tail of an attempt whose specification is in the reply, if it has one.
    #[must_use]
    pub fn of_attempt(&self, attempt: &v1::AttemptKey) -> Option<&JobDefinition> {
        self.attempts.iter().find(|it| it.attempt.as_ref() == Some(attempt))?.tail.as_ref()
    }
}
