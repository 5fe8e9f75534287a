//! The program `quorate`, as a library. Only [`main_with`] is an API: the rest serves its own `main` and the fuzz targets.

// These macros panic if the reader is gone; the functions in `output` do not.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod cli;
mod cluster;
mod config;
mod connect;
mod dev;
mod failure;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod init;
mod known_masters;
mod local;
mod maintenance;
mod output;
mod process;
mod service_manager;

use quorate_application::Application;

/// Runs the command that the arguments of the process name.
#[doc(hidden)]
pub fn main() -> std::process::ExitCode {
    process::take_name();

    // The message of a panic waits in the queue of stderr like any other.
    let ended = std::panic::catch_unwind(cli::main);
    output::stderr::finish();
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Runs the program `quorate` with your own state machine in its masters. Call this as the whole of your `main`.
///
/// The program has all of Quorate's commands and settings. See `docs/guides/applications.md`.
pub fn main_with<A: Application>() -> std::process::ExitCode {
    let application = cluster::APPLICATION.get_or_init(quorate_application::hosted::<A>);
    quorate_net::storage::survivor::examine_with(application.clone());
    main()
}

/// Like [`main`], but a master supports one more feature level. Only `examples/next_format.rs` calls it.
///
/// # Panics
/// If the core was built without its feature `next-format`.
#[doc(hidden)]
pub fn main_with_next_format() -> std::process::ExitCode {
    use quorate_core::level::{FEATURE_LEVEL, SHIPPED_LEVEL};
    assert_ne!(FEATURE_LEVEL, SHIPPED_LEVEL, "the core has no next format: build with --workspace");

    config::server::USES_NEXT_FORMAT.store(true, std::sync::atomic::Ordering::Relaxed);
    main()
}
