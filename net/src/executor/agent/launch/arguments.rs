//! The arguments with which an engine creates a container. What a job says is the value of a flag, or follows `--`.

use quorate_core::offer::{CPU, MEMORY};
use quorate_proto::{v1 as pb, v2};
use std::path::Path;

/// The program that runs the tasks of jobs with an image. It is found in the executor's `PATH`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ContainerEngine {
    /// `podman`, with or without root.
    Podman,
    /// `docker`, with a daemon on this machine.
    Docker,
}

/// Which limits an engine can enforce.
#[derive(Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Enforcement {
    pub(crate) cpu: bool,
    pub(crate) memory: bool,
}

/// Where a container has its job's files and secrets.
const FILES: &str = "/quorate";
/// The least share of a processor that the kernel takes, in thousandths.
const LEAST_CPU: u64 = 10;

const FOR_ALL: [&str; 6] = [
    "--pull=never",
    // The executor keeps the output, and checks health.
    "--log-driver=none",
    "--no-healthcheck",
    "--security-opt=no-new-privileges",
    // With raw sockets, a task could take the traffic of other containers.
    "--cap-drop=NET_RAW",
    "--cap-drop=MKNOD",
];
const FOR_PODMAN: [&str; 4] = [
    // Killing depends on this, and containers.conf may have another default.
    "--pid=private",
    "--cgroups=no-conmon",
    // The address of the executor's proxy may have a password.
    "--http-proxy=false",
    // A command named `init` would get control groups that it can write.
    "--systemd=false",
];

/// The flags that do not depend on the job. Each form of the mount fails if `files` is missing, which killing depends on.
pub(crate) fn fixed(engine: ContainerEngine, files: &Path) -> Vec<String> {
    let files = files.display();
    let (own, mount) = match engine {
        ContainerEngine::Podman => (&FOR_PODMAN[..], format!("--volume={files}:{FILES}:ro,Z")),
        ContainerEngine::Docker => (&[][..], format!("--mount=type=bind,src={files},dst={FILES},readonly")),
    };
    FOR_ALL.iter().chain(own).map(|&flag| flag.to_owned()).chain([mount]).collect()
}

/// Mounts the volumes that are in `directory`. No form creates a missing volume.
pub(crate) fn volumes(engine: ContainerEngine, directory: &Path, volumes: &[v2::VolumeMount]) -> Vec<String> {
    let mount = |volume: &v2::VolumeMount| {
        let source = directory.join(&volume.name);
        match engine {
            ContainerEngine::Podman => format!("--volume={}:{}:Z", source.display(), volume.path),
            ContainerEngine::Docker => {
                format!("--mount=type=bind,src={},dst={}", source.display(), volume.path)
            }
        }
    };
    volumes.iter().map(mount).collect()
}

pub(crate) fn limits(resources: &[pb::Amount], enforcement: Enforcement) -> Vec<String> {
    let flags = resources.iter().flat_map(|pb::Amount { name, amount }| match name.as_str() {
        // Unlike `--cpus`, a quota may exceed the machine's processors, as the executor's `resources` may.
        CPU if enforcement.cpu => {
            vec![
                "--cpu-period=100000".to_owned(),
                format!("--cpu-quota={}", LEAST_CPU.max(*amount).saturating_mul(100)),
            ]
        }
        MEMORY if enforcement.memory => vec![format!("--memory={amount}"), format!("--memory-swap={amount}")],
        _ => Vec::new(),
    });
    flags.collect()
}

/// The number of each port on the host, and inside the container.
pub(crate) fn port_numbers(ports: &[v2::Port]) -> impl Iterator<Item = (u32, u32)> {
    ports.iter().map(|port| (port.number, if port.container == 0 { port.number } else { port.container }))
}

/// A job does not name the protocol of a port, so both are published.
pub(crate) fn ports(ports: &[v2::Port]) -> impl Iterator<Item = String> {
    port_numbers(ports).flat_map(|(host, inside)| {
        ["tcp", "udp"].map(|protocol| format!("--publish={host}:{inside}/{protocol}"))
    })
}

/// The last arguments: the entrypoint, the image and the command.
pub(crate) fn program(engine: ContainerEngine, container: &v2::Container, argv: &[String]) -> Vec<String> {
    let entrypoint = container.entrypoint.first().map(|first| match engine {
        // Podman reads the value as a list if it can.
        ContainerEngine::Podman => format!("--entrypoint={}", serde_json::json!([first])),
        ContainerEngine::Docker => format!("--entrypoint={first}"),
    });

    let command = container.entrypoint.iter().skip(1).chain(argv).cloned();
    entrypoint.into_iter().chain(["--".to_owned(), container.image.clone()]).chain(command).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_word_of_a_job_is_a_flag() {
        let mut container = v2::Container::default();
        container.image = "web:1".to_owned();
        container.entrypoint = vec!["--rm".to_owned(), "-t".to_owned()];

        let words = program(ContainerEngine::Docker, &container, &["--privileged".to_owned()]);
        assert_eq!(words, ["--entrypoint=--rm", "--", "web:1", "-t", "--privileged"]);
    }

    #[test]
    fn only_limits_that_the_engine_enforces_are_passed() {
        let resources = [CPU, MEMORY, "gpu"].map(|name| pb::Amount { name: name.to_owned(), amount: 1 });
        let flags = limits(&resources, Enforcement { cpu: true, memory: false });
        assert_eq!(flags, ["--cpu-period=100000", "--cpu-quota=1000"]);
    }
}
