//! Tells whether the executor or the job is at fault when an engine has refused. Engines give only a text.
//!
//! An unknown error is the job's, if the engine works otherwise. The opposite would let one bad image rest all executors in turn.

use super::{super::fault::not_started, ContainerEngine, engine::EngineError};
use quorate_core::agent::ProcessEvent;

/// Parts of errors about the job's command, user or limits. These may quote any text, so they are looked for first.
const OF_THE_JOB: [&str; 5] =
    ["process: exec: ", "executable file `", "unable to find ", "too low", "invalid argument"];
/// Parts of errors about the machine. Each has a space, which the name of an image cannot have.
const OF_THE_MACHINE: [&str; 9] = [
    "no space left on device",
    "disk quota exceeded",
    "read-only file system",
    "input/output error",
    "too many open files",
    "resource temporarily unavailable",
    "netavark: ",
    "iptables failed",
    "slirp4netns failed",
];

/// The event for an attempt whose container the engine could not pull or create.
pub(super) async fn refused(engine: ContainerEngine, error: EngineError) -> ProcessEvent {
    let of_the_machine =
        !error.has_answered || names_the_machine(&error.message) || engine.info().await.is_err();
    not_started(of_the_machine, error.message)
}

/// The event for an attempt whose container the engine could not start. For an unknown error, a trial decides.
pub(super) async fn start_refused(engine: ContainerEngine, error: EngineError) -> ProcessEvent {
    let names_the_job = OF_THE_JOB.iter().any(|part| error.message.contains(part));
    if !names_the_job && engine.try_start().await.is_err() {
        return not_started(true, error.message);
    }
    refused(engine, error).await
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
        assert!(!names_the_machine(
            r#"process: exec: "no space left on device": executable file not found in $PATH"#
        ));
        assert!(!names_the_machine("docker pull: manifest for netavark:1 not found"));
    }
}
