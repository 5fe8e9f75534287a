//! The runtime, real or simulated: that of the client library, and what only servers need.

pub use quorate_client::rt::*;

#[cfg(not(madsim))]
pub(crate) use hyper_util::rt::TokioTimer as HttpTimer;
#[cfg(madsim)]
pub(crate) use quorate_client::simulated::Timer as HttpTimer;

pub use crate::shared::listener::{Listener, UNIX_PREFIX};

use std::io;

/// Random bytes from the system, for keys and salts.
pub(crate) fn secret() -> Result<[u8; quorate_core::limits::TOKEN_KEY_BYTES], String> {
    #[cfg(not(madsim))]
    {
        let random = ring::rand::generate(&ring::rand::SystemRandom::new());
        random.map(ring::rand::Random::expose).map_err(|_| "the system gives no random numbers".to_owned())
    }
    #[cfg(madsim)]
    {
        Ok(madsim::rand::random())
    }
}

/// Runs a future that blocks its thread to its end, outside the tasks; in a simulation, as a task. `None`: it panicked.
pub(crate) async fn blocking_future<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    #[cfg(not(madsim))]
    {
        blocking(move || futures::executor::block_on(work)).await
    }
    #[cfg(madsim)]
    {
        spawn(work).await.ok()
    }
}

/// Runs a future on a thread and a runtime of its own, so that no other work can delay it; in a simulation, as a task.
pub(crate) fn isolated(name: &str, future: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    #[cfg(not(madsim))]
    {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name(name.to_owned()).spawn(move || runtime.block_on(future)).map(drop)
    }
    #[cfg(madsim)]
    dedicated(name, future).map(drop)
}

/// Ends this process at once. In a simulation it returns, but no task of the simulated process is run again.
pub(crate) fn exit(code: i32) {
    tracing::debug!(code, "the process ends");

    #[cfg(not(madsim))]
    std::process::exit(code);
    #[cfg(madsim)]
    madsim::runtime::Handle::current().kill(madsim::plugin::node());
}
