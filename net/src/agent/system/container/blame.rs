//! Tells whether the executor or the job is at fault when an engine has refused. Engines give only a text.
//!
//! An unknown error is the job's, if the engine works otherwise. The opposite would let one bad image rest all executors in turn.

use super::{
    super::fault::not_started,
    engine::{ContainerEngine, EngineError},
};
use quorate_core::agent::ProcessEvent;

/// Parts of errors about the job's command, user or limits. These may quote any text, so they are looked for first.
const OF_THE_JOB: [&str; 5] = ["exec: ", "executable file", "unable to find ", "too low", "invalid argument"];
/// Parts of errors about the machine. Each has a space, which the name of an image cannot have.
const OF_THE_MACHINE: [&str; 11] = [
    "no space left on device",
    "disk quota exceeded",
    "read-only file system",
    "input/output error",
    "too many open files",
    "resource temporarily unavailable",
    "operation not permitted",
    "netavark: ",
    "iptables failed",
    "slirp4netns failed",
    "cgroups in hybrid mode",
];

/// The event for an attempt whose container the engine could not pull, create or start.
pub(super) async fn refused(engine: ContainerEngine, error: EngineError) -> ProcessEvent {
    let of_the_machine =
        !error.has_answered || names_the_machine(&error.message) || engine.info().await.is_err();
    not_started(of_the_machine, error.message)
}

fn names_the_machine(message: &str) -> bool {
    let message = message.to_ascii_lowercase();
    let has_any = |parts: &[&str]| parts.iter().any(|part| message.contains(part));
    !has_any(&OF_THE_JOB) && has_any(&OF_THE_MACHINE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_a_job_do_not_blame_the_machine() {
        assert!(names_the_machine("podman pull: write /var/tmp/1: No space left on device"));
        assert!(!names_the_machine(r#"exec: "no space left on device": executable file not found in $PATH"#));
        assert!(!names_the_machine("docker pull: manifest for netavark:1 not found"));
    }
}
