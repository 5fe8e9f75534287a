//! The stage `api`: cargo-semver-checks holds the public items of each library against those of each release.

mod breaks;
mod descriptions;

use crate::{
    builds::LAST_RELEASE,
    checks::all,
    shell::{Outcome, at, command, counted, root},
    tools,
};
use breaks::{Finding, Known};
use descriptions::{Descriptions, LIBRARIES};
use std::fs;

/// Only these may have lines in [`BREAKS`]. The README beside that file says why the first release is not among them.
const OLDER_RELEASES: [&str; 2] = ["5b7378e", "9e87a1a"];
/// The breaks that releases have shipped.
const BREAKS: &str = "tests/released/breaks.txt";

pub(crate) fn check() -> Outcome {
    let known = known_breaks()?;

    let mut releases = Vec::new();
    for commit in [LAST_RELEASE].into_iter().chain(OLDER_RELEASES) {
        releases.push((commit, Descriptions::of_release(commit)?));
    }
    // This comes last, so that the next run finds its crates built.
    let current = Descriptions::of_checkout()?;

    let mut outcomes = Vec::new();
    for (commit, released) in &releases {
        // A crate that is newer than the release has promised nothing under its own name.
        for (library, _) in LIBRARIES.into_iter().filter(|(library, _)| released.has(library)) {
            let own = Vec::from_iter(known.iter().filter(|known| known.is_of(commit, library)));
            let outcome = compare(released, &current, library).and_then(|found| breaks::judge(&found, &own));
            if let Err(why) = &outcome {
                println!("{why}");
            }
            outcomes.push(counted(&format!("{library} since {commit}"), outcome));
        }
    }
    all(outcomes)
}

fn known_breaks() -> Outcome<Vec<Known>> {
    let path = root().join(BREAKS);
    let text = fs::read_to_string(&path).map_err(at(&path))?;
    breaks::parse_known(&text, &OLDER_RELEASES).map_err(at(&path))
}

fn compare(released: &Descriptions, current: &Descriptions, library: &str) -> Outcome<Vec<Finding>> {
    // Whatever the version numbers say, nothing may break.
    let output = command(tools::path("cargo-semver-checks/bin/cargo-semver-checks"))
        .args(["semver-checks", "--color", "never", "--release-type", "minor", "--baseline-rustdoc"])
        .arg(released.joined(library)?)
        .arg("--current-rustdoc")
        .arg(current.joined(library)?)
        .output()
        .map_err(|error| format!("cargo-semver-checks: {error}"))?;

    let report = String::from_utf8_lossy(&output.stdout);
    let summary = String::from_utf8_lossy(&output.stderr);
    println!("{report}{summary}");

    // The tool also fails if it cannot read a description. That must not pass for a known break.
    let findings = breaks::findings(&report)?;
    if output.status.success() != findings.is_empty() {
        return Err(format!(
            "cargo-semver-checks ended with {}, and {} findings",
            output.status,
            findings.len()
        ));
    }
    Ok(findings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_known_breaks_are_of_older_releases_and_of_libraries() {
        for known in known_breaks().unwrap() {
            let is_checked = |release| LIBRARIES.iter().any(|(library, _)| known.is_of(release, library));
            assert!(OLDER_RELEASES.into_iter().any(is_checked), "{known:?}");
        }
    }

    #[test]
    fn every_library_of_the_workspace_is_described() {
        let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
        let members = manifest.split_once("\nmembers = [").unwrap().1.split_once(']').unwrap().0;

        // The libraries of `bin` and `tests` serve only their own programs.
        let is_library = |folder: &&str| {
            root().join(folder).join("src/lib.rs").exists()
                && !folder.starts_with("bin")
                && *folder != "tests"
        };
        let mut libraries = Vec::from_iter(members.split('"').skip(1).step_by(2).filter(is_library));
        libraries.sort_unstable();

        let mut described = LIBRARIES.map(|(_, folder)| folder);
        described.sort_unstable();
        assert_eq!(libraries, described);
    }
}
