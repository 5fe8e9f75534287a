//! hyper's timeouts and pings, on the simulated clock.

use madsim::time::{self, Duration, Instant};
use std::{
    pin::Pin,
    task::{Context, Poll, Waker},
};

/// A timer for hyper that follows the simulated time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timer;

impl Timer {
    /// The timer of the running simulation.
    #[must_use]
    pub const fn new() -> Self {
        Self
    }
}

struct Sleep {
    sleep: time::Sleep,
    /// The task that the deadline wakes. madsim would add another timer with each poll, and hyper polls with each packet.
    waker: Option<Waker>,
}

impl hyper::rt::Timer for Timer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn hyper::rt::Sleep>> {
        Box::pin(Sleep { sleep: time::sleep(duration), waker: None })
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn hyper::rt::Sleep>> {
        Box::pin(Sleep { sleep: time::sleep_until(deadline), waker: None })
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if !self.sleep.is_elapsed() && self.waker.as_ref().is_some_and(|it| it.will_wake(context.waker())) {
            return Poll::Pending;
        }

        self.waker = Some(context.waker().clone());
        Pin::new(&mut self.sleep).poll(context)
    }
}

impl hyper::rt::Sleep for Sleep {}
