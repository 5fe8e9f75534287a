//! Waits out an outage of the cluster, for callers that hold nothing and have no deadline.

use super::{Client, ClientError};
use crate::rt::{Duration, sleep};

/// The pause before a request that has failed is made again.
pub(super) const RETRY: Duration = Duration::from_secs(1);

impl Client {
    /// A clone whose watches of keys and feeds, once they have begun, go on after an outage of any length. `tell` hears of each
    /// outage that they, or a wait for a lock, meet.
    #[must_use]
    pub fn outlasting_outages(&self, tell: fn(&ClientError)) -> Self {
        Self { on_outage: Some(tell), ..self.clone() }
    }

    /// Repeats a call until it succeeds, or fails in a way that is not [retryable](ClientError::retryable).
    ///
    /// # Errors
    /// That failure.
    pub async fn until_answered<T, F>(&self, call: impl Fn() -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let mut untold = self.on_outage;

        loop {
            let error = match call().await {
                Err(error) if error.retryable() => error,
                answer => return answer,
            };
            if let Some(tell) = untold.take() {
                tell(&error);
            }
            sleep(RETRY).await;
        }
    }

    /// Opens the stream of a watch. The first opening always gives up: wrong endpoints must not look like a quiet cluster.
    pub(super) async fn open_watch<T, F>(
        &self,
        has_begun: bool,
        open: impl Fn() -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        if has_begun && self.on_outage.is_some() { self.until_answered(open).await } else { open().await }
    }
}
