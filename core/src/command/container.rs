//! The container of a job's tasks: its image, and the options that do not go with one.

use super::{
    field::{Checked, at_most, number, require},
    specification::check_argv,
};
use crate::limits::{IMAGE_BYTES, JOB_PORTS};
use quorate_proto::v1 as pb;
use regex_lite::Regex;
use std::{collections::BTreeSet, sync::LazyLock};

/// The grammar of a reference in the OCI distribution specification: registry, path, tag and digest.
const REFERENCE: &str = r"(?x) ^
    ( ( [[:alnum:]] [[:alnum:].-]* | \[ [[:xdigit:]:]+ \] ) (:\d+)? / )?
    [a-z0-9]+ ( ([./] | __? | -+) [a-z0-9]+ )*
    ( : \w [\w.-]{0,127} )?
    ( @ [a-z0-9]+ : [[:xdigit:]]{32,} )?
$";

/// With one of these before a colon, podman reads an image from the executor's own files or daemons.
const TRANSPORTS: [&str; 9] = [
    "atomic",
    "containers-storage",
    "dir",
    "docker-archive",
    "docker-daemon",
    "oci",
    "oci-archive",
    "sif",
    "tarball",
];

/// Checks a container, and sorts its ports by name. `ports` are the job's own.
pub(super) fn check(
    container: &mut pb::Container,
    job: &pb::JobSpecification,
    options: &pb::JobOptions,
    ports: &[pb::Port],
) -> Checked<()> {
    image(&container.image)?;
    if !container.entrypoint.is_empty() {
        check_argv("entrypoint", &container.entrypoint)?;
    }
    require(
        pb::PullPolicy::try_from(container.pull).is_ok(),
        &format!("pull is {}: it must be 0 (missing), 1 (always) or 2 (never)", container.pull),
    )?;

    let conflicts = [
        ("working_directory", !job.working_directory.is_empty(), "a container sees no directory of its host"),
        ("inherit_environment", options.inherit_environment, "a container inherits from its image"),
        ("first_port", options.first_port != 0, "give it `ports`"),
        ("type", options.engine.is_some(), "a registered type runs as a plain process"),
    ];
    for (field, is_set, why) in conflicts {
        require(!is_set, &format!("{field} is set for a job with an image: {why}"))?;
    }

    let checked = options.health.as_ref().map_or(0, |check| check.port);
    require(
        checked == 0 || ports.iter().any(|port| port.number == checked),
        &format!("health.port is {checked}: a container is reached only by its `ports`; name one of those"),
    )?;
    inner_ports(&mut container.ports, ports)
}

fn image(image: &str) -> Checked<()> {
    static GRAMMAR: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(REFERENCE).ok());
    require(
        !image.is_empty(),
        "image is missing: `entrypoint`, `pull`, `shared_memory` and the ports of a container need one",
    )?;

    let wrong = |why| format!("image is \"{image:.80}\": {why}");
    let has_transport = image.split_once(':').is_some_and(|(first, _)| TRANSPORTS.contains(&first));
    require(!has_transport, &wrong("that names a file of the executor; name an image of a registry"))?;

    let is_reference = image.len() <= IMAGE_BYTES && GRAMMAR.as_ref().is_some_and(|it| it.is_match(image));
    require(
        is_reference,
        &wrong("it must be like registry.example/team/web:1.4, with small letters in the name"),
    )
}

fn inner_ports(inner: &mut [pb::Port], ports: &[pb::Port]) -> Checked<()> {
    at_most("container.ports", inner, JOB_PORTS)?;
    inner.sort_by(|one, other| one.name.cmp(&other.name));

    let mut unmapped = BTreeSet::from_iter(ports.iter().map(|port| &port.name));
    for port in &*inner {
        let field = format!("ports.{:.80}.container", port.name);
        require(unmapped.remove(&port.name), &format!("{field} is set twice, or the job has no such port"))?;
        require(port.number != 0, &format!("{field} is 0: it must be 1 to {}", u16::MAX))?;
        number(&field, port.number, 1, u16::MAX.into(), 0)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_a_reference_and_nothing_that_an_engine_takes_for_a_flag_or_a_file() {
        let digest = format!("web:1@sha256:{}", "0f".repeat(32));
        for good in ["nginx", "docker:27-cli", "Host.example:5000/a_b/c--d:V1.2", "[::1]:5000/web", &digest] {
            assert_eq!(image(good), Ok(()), "{good}");
        }

        let long = "a".repeat(IMAGE_BYTES + 1);
        for bad in
            ["", "--privileged", "Web", "web:", "web\n", "a b", "dir:x", "oci:/etc", "docker://web", &long]
        {
            assert!(image(bad).is_err(), "{bad}");
        }
    }
}
