//! Gets timestamps for many callers with one request. Callers that come while a request is on its way wait for the next
//! request, and share it.

use super::{Client, ClientError, Inner};
use crate::rt::{self, lock, oneshot};
use quorate_base::limits::TIMESTAMPS;
use quorate_proto::v1 as pb;
use std::sync::{Arc, Mutex};

type Answer = Result<u64, ClientError>;

/// Callers that wait for timestamps.
#[derive(Debug, Default)]
pub(super) struct TimestampCallers(Mutex<Callers>);

#[derive(Debug, Default)]
struct Callers {
    /// Each caller with the number of timestamps that it wants, in the order of arrival.
    waiting: Vec<(u32, oneshot::Sender<Answer>)>,
    /// Whether the task that sends the requests is running.
    asking: bool,
}

impl TimestampCallers {
    /// Adds a caller. Returns whether a task must be started to ask for it.
    fn add(&self, count: u32, caller: oneshot::Sender<Answer>) -> bool {
        let mut callers = lock(&self.0);
        callers.waiting.push((count, caller));
        !core::mem::replace(&mut callers.asking, true)
    }

    /// Takes as many callers as fit into one request. If the result is empty, nobody waits, and the task must end.
    fn take(&self) -> Vec<(u32, oneshot::Sender<Answer>)> {
        let mut callers = lock(&self.0);
        let mut left = TIMESTAMPS;
        let fits = |(count, _): &&(u32, _)| {
            let fits = *count <= left;
            left = left.saturating_sub(*count);
            fits
        };
        let fitting = callers.waiting.iter().take_while(fits).count();

        let rest = callers.waiting.split_off(fitting);
        let taken = core::mem::replace(&mut callers.waiting, rest);
        callers.asking = !taken.is_empty();
        taken
    }
}

impl Client {
    /// A timestamp that is given only once, and is higher than all that were given before it was asked for, by any client: Unix
    /// milliseconds in the upper 46 bits, and a counter in the lower 18. Many callers at the same time share one request.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn timestamp(&self) -> Result<u64, ClientError> {
        self.timestamps(1).await
    }

    /// The first of `count` timestamps in a row, 262,144 at most.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn timestamps(&self, count: u32) -> Result<u64, ClientError> {
        if !(1..=TIMESTAMPS).contains(&count) {
            // The count is sent as it is, so that a master's refusal says what is wrong with it.
            return Ok(self.call(pb::AllocateTimestampsRequest { count }).await?.first);
        }

        let (caller, answer) = oneshot::channel();
        if self.inner.timestamp_callers.add(count, caller) {
            rt::spawn(ask(Arc::clone(&self.inner)));
        }

        answer.await.unwrap_or_else(|_| {
            let endpoints = self.endpoints();
            let last = "the client's runtime has ended".to_owned();
            Err(ClientError::Unreachable { endpoints, last })
        })
    }
}

/// Guards the task that asks. If the runtime drops that task early, the waiting callers get an error, and the next caller
/// starts another task.
struct Asking<'a> {
    callers: &'a TimestampCallers,
    done: bool,
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        if !self.done {
            *lock(&self.callers.0) = Callers::default();
        }
    }
}

/// Asks for timestamps as long as somebody waits for some.
async fn ask(inner: Arc<Inner>) {
    let client = Client { inner, on_outage: None };
    let mut asking = Asking { callers: &client.inner.timestamp_callers, done: false };
    loop {
        let callers = client.inner.timestamp_callers.take();
        if callers.is_empty() {
            asking.done = true;
            return;
        }

        let count = callers.iter().map(|(count, _)| count).sum();
        let given = client.call(pb::AllocateTimestampsRequest { count }).await;

        let mut next = given.map(|given| given.first);
        for (count, caller) in callers {
            // A caller that has gone leaves its timestamps unused.
            let _gone = caller.send(next.clone());
            next = next.map(|next| next + u64::from(count));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_that_wait_share_a_request_up_to_its_limit() {
        let callers = TimestampCallers::default();
        let add = |count| callers.add(count, oneshot::channel().0);
        let counts = || callers.take().iter().map(|(count, _)| *count).collect::<Vec<_>>();
        assert!(add(1) && !add(2) && !add(TIMESTAMPS) && !add(5));
        assert_eq!(counts(), [1, 2]);
        assert!(!add(7), "the task still asks");
        assert_eq!(counts(), [TIMESTAMPS]);
        assert_eq!(counts(), [5, 7]);
        assert!(counts().is_empty());
        assert!(add(1), "the task has ended");
    }
}
