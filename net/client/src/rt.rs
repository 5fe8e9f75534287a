//! The runtime, real or simulated.

use futures::{FutureExt as _, Stream, stream};
use std::{
    io,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{SystemTime, UNIX_EPOCH},
};

pub use tokio::{
    select,
    sync::{Notify, OwnedSemaphorePermit, Semaphore, SemaphorePermit, broadcast, mpsc, oneshot, watch},
    task::{JoinHandle, yield_now},
    time::{Duration, Instant, Sleep, sleep, sleep_until},
};

/// A mutex that can be held across an await.
pub type AsyncMutex<T> = tokio::sync::Mutex<T>;

/// Starts a task.
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    // Boxed, because tokio compiles its whole task machinery four times for each type of future.
    tokio::spawn(future.boxed())
}

/// Runs a future for at most this long. `None`: it did not finish.
pub async fn timeout<F: Future>(limit: Duration, future: F) -> Option<F::Output> {
    tokio::time::timeout(limit, future).await.ok()
}

/// Tasks that are aborted when this is dropped.
#[derive(Debug, Default)]
pub struct Tasks(Vec<JoinHandle<()>>);

impl Tasks {
    /// Starts another task.
    pub fn spawn(&mut self, future: impl Future<Output = ()> + Send + 'static) {
        self.0.push(spawn(future));
    }

    /// Waits until all tasks have ended.
    pub async fn join(&mut self) {
        for task in &mut self.0 {
            // A panicked task has ended as well.
            let _ = task.await;
        }
        self.0.clear();
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        for task in &self.0 {
            task.abort();
        }
    }
}

/// Resolves once the future of [`dedicated`] or [`notified`] has ended and was dropped.
pub type Finished = oneshot::Receiver<()>;

/// Runs a future as a task that is not aborted.
pub fn notified(future: impl Future<Output = ()> + Send + 'static) -> Finished {
    let (done, finished) = oneshot::channel();
    spawn(async move {
        future.await;
        let _ = done.send(());
    });
    finished
}

/// Runs a future that blocks its thread: on its own thread, or as a task in a simulation.
///
/// # Errors
/// The system cannot start a thread.
pub fn dedicated(name: &str, future: impl Future<Output = ()> + Send + 'static) -> io::Result<Finished> {
    let (done, finished) = oneshot::channel();
    let work = async move {
        future.await;
        let _ = done.send(());
    };

    #[cfg(not(madsim))]
    {
        let handle = tokio::runtime::Handle::current();
        std::thread::Builder::new().name(name.to_owned()).spawn(move || handle.block_on(work.boxed()))?;
    }
    #[cfg(madsim)]
    {
        let _ = name;
        spawn(work);
    }
    Ok(finished)
}

/// Runs a future in the background if there is a runtime: for the `drop` of a value. Without a runtime the future is not even
/// created, because that may need one as well.
pub fn spawn_detached<F: Future<Output = ()> + Send + 'static>(make: impl FnOnce() -> F) {
    #[cfg(not(madsim))]
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        runtime.spawn(make().boxed());
    }
    #[cfg(madsim)]
    if madsim::runtime::Handle::try_current().is_ok() {
        spawn(make());
    }
}

/// The former name of [`spawn_detached`].
pub fn leave<F: Future<Output = ()> + Send + 'static>(make: impl FnOnce() -> F) {
    spawn_detached(make);
}

/// Runs a blocking function outside the tasks, or in place in a simulation. `None`: it panicked.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    #[cfg(not(madsim))]
    {
        use std::any::Any;

        // The types are erased for the same reason as in `spawn`.
        let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
        let result = tokio::task::spawn_blocking(work).await.ok()?;
        Some(*result.downcast().expect("the result has the function's return type"))
    }
    #[cfg(madsim)]
    {
        // Other tasks run meanwhile, as they do beside a real thread.
        sleep(Duration::from_micros(random() % 4_000)).await;
        Some(work())
    }
}

/// Locks a mutex even if a holder panicked: the data behind these locks is consistent at any time.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A channel's receiver as a stream.
pub fn stream_of<T: Send + 'static>(receiver: mpsc::Receiver<T>) -> impl Stream<Item = T> + Send + 'static {
    stream::unfold(receiver, |mut receiver| async move { receiver.recv().await.map(|item| (item, receiver)) })
}

/// Unix milliseconds.
#[must_use]
pub fn wall_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// The processor time of this process. Zero in a simulation.
#[must_use]
pub fn processor_time() -> Duration {
    #[cfg(not(madsim))]
    {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
        Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or_default())
    }
    #[cfg(madsim)]
    {
        Duration::ZERO
    }
}

/// A number that differs from process to process, for jitter and seeds. Not for secrets.
#[must_use]
pub fn random() -> u64 {
    #[cfg(not(madsim))]
    {
        use std::hash::{BuildHasher, Hasher, RandomState};
        RandomState::new().build_hasher().finish()
    }
    #[cfg(madsim)]
    {
        madsim::rand::random()
    }
}
