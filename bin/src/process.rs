//! Signals and other events that stop a long-running process.

use crate::failure::Failure;
use futures::{FutureExt as _, future::BoxFuture};
use quorate_net::agent::ignores_hangup;
use rustix::thread;
use std::{
    ffi::{CStr, CString},
    io::{IsTerminal as _, Read as _},
    time::Duration,
};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::oneshot,
};

/// How long a process may take to end after its parent has gone.
const ORPHAN: Duration = Duration::from_secs(1);

/// The system's name for a program that was started as `/proc/self/exe`.
const NAMELESS: &CStr = c"exe";
/// The name that such a process takes instead.
pub(crate) const NAME: &str = "quorate";

/// Sets the name of this process, if it was started by another process of the same program.
pub(crate) fn take_name() {
    if thread::name().is_ok_and(|name| name.as_c_str() == NAMELESS)
        && let Ok(name) = CString::new(NAME)
    {
        // The name is only for people, so an error does not matter.
        let _nameless = thread::set_name(&name);
    }
}

/// Names this process for people on other machines.
pub(crate) fn host_and_id() -> String {
    format!("{}:{}", rustix::system::uname().nodename().to_string_lossy(), std::process::id())
}

/// Resolves at SIGINT or SIGTERM, and with `parent` also when stdin is closed, which means that the parent was killed.
///
/// # Errors
/// The thread that watches stdin cannot be started.
pub(crate) fn stop_signal(parent: bool) -> Result<BoxFuture<'static, ()>, Failure> {
    let mut gone = std::future::pending().boxed();
    if parent {
        let (sender, receiver) = oneshot::channel::<()>();
        let watch = move || {
            let mut bytes = [0; 64];
            // Input is ignored; only its end matters.
            while std::io::stdin().read(&mut bytes).is_ok_and(|count| count > 0) {}
            drop(sender);
            std::thread::sleep(ORPHAN);
            // Ends the process whatever it is waiting for: nobody else would.
            std::process::exit(1);
        };
        std::thread::Builder::new()
            .name("parent".to_owned())
            .spawn(watch)
            .map_err(|error| Failure::refused(format!("a thread cannot be started: {error}")))?;
        gone = receiver.map(drop).boxed();
    }

    let stop = async move {
        tokio::select! {
            () = interrupt() => {}
            () = hangup() => {}
            () = gone => {}
        }
    };
    Ok(stop.boxed())
}

/// Like [`stop_signal`], but listens from now on in a thread of its own, so that it outlives the caller's runtimes.
///
/// # Errors
/// A handler or a thread cannot be set up.
pub(crate) fn lasting_stop_signal(parent: bool) -> Result<BoxFuture<'static, ()>, Failure> {
    let stop = stop_signal(parent)?;
    let (sender, receiver) = oneshot::channel::<()>();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    std::thread::Builder::new().name("signals".to_owned()).spawn(move || {
        runtime.block_on(stop);
        drop(sender);
    })?;
    Ok(receiver.map(drop).boxed())
}

/// Resolves when the terminal of this process is closed. Without one, SIGHUP comes from logrotate or a reload by habit.
async fn hangup() {
    let has_terminal = std::io::stderr().is_terminal();

    // Tasks are to inherit what `nohup` has set.
    if !ignores_hangup().unwrap_or(false)
        && let Ok(mut hangups) = signal(SignalKind::hangup())
    {
        while hangups.recv().await.is_some() {
            if has_terminal {
                return;
            }
            tracing::info!(
                "SIGHUP is ignored: certificates are read when they change, and settings at a start"
            );
        }
    }
    std::future::pending::<()>().await;
}

/// Resolves at SIGINT or SIGTERM. Must be polled within a runtime.
pub(crate) async fn interrupt() {
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        // Without these handlers both signals end the process by default.
        return std::future::pending().await;
    };

    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
}
