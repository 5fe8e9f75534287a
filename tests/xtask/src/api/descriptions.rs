//! Has rustdoc describe the libraries of a release or of this checkout, in the form that cargo-semver-checks reads.

use crate::{
    builds,
    shell::{Outcome, Run as _, at, cargo, root, target, words},
};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The crates that programs of others are written against, each with its folder.
pub(super) const LIBRARIES: [(&str, &str); 16] = [
    ("quorate-proto", "proto"),
    ("quorate-base", "core/base"),
    ("quorate-raft", "core/raft"),
    ("quorate-election-core", "core/election"),
    ("quorate-migration", "core/migration"),
    ("quorate-application", "core/application"),
    ("quorate-core", "core"),
    ("quorate-client", "net/client"),
    ("quorate-election", "net/election"),
    ("quorate-etcd-files", "net/etcd-files"),
    ("quorate-net", "net"),
    ("quorate-worker", "net/worker"),
    ("quorate-scenario", "sim/scenario"),
    ("quorate-models", "sim/models"),
    ("quorate-sim", "sim"),
    ("quorate-migration-sim", "sim/migration"),
];
/// Libraries that were split, with the crates whose items they re-export as their own.
const PARTS: [(&str, &[&str]); 2] = [
    ("quorate-core", &["quorate-base", "quorate-raft", "quorate-election-core"]),
    ("quorate-net", &["quorate-client"]),
];
/// What rustdoc must write for cargo-semver-checks.
const RUSTDOC_JSON: &str = "-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow";

/// The descriptions of all libraries of one set of sources.
pub(super) struct Descriptions {
    folder: PathBuf,
}

impl Descriptions {
    pub(super) fn of_checkout() -> Outcome<Self> {
        let descriptions = Self { folder: target("api/current") };
        descriptions.write(root())?;
        Ok(descriptions)
    }

    /// A release does not change, so it is described again only for another toolchain or other libraries.
    pub(super) fn of_release(commit: &str) -> Outcome<Self> {
        let descriptions = Self { folder: target("api").join(commit) };
        let stamp = descriptions.folder.join("described");
        let wanted = format!("{}{RUSTDOC_JSON}\n{LIBRARIES:?}\n", words("rustdoc", "--version").read()?);

        if !fs::read_to_string(&stamp).is_ok_and(|found| found == wanted) {
            descriptions.write(&builds::extract(commit, &descriptions.folder)?)?;
            fs::write(&stamp, wanted).map_err(at(&stamp))?;
        }
        Ok(descriptions)
    }

    pub(super) fn has(&self, library: &str) -> bool {
        self.file(library).exists()
    }

    /// The description of a library, joined with those of its own [`PARTS`], because cargo-semver-checks sees no item of another crate.
    ///
    /// The parts of other libraries stay foreign. Joined, their types would look private, and a trait that takes one would look sealed.
    pub(super) fn joined(&self, library: &str) -> Outcome<PathBuf> {
        let Some((_, parts)) = PARTS.iter().find(|(whole, _)| *whole == library) else {
            return Ok(self.file(library));
        };
        let joined = self.file(&format!("{library}-joined"));

        words("python3", "tests/released/graft.py")
            .arg(&joined)
            .arg(self.file(library))
            .args(parts.iter().filter(|part| self.has(part)).map(|part| self.file(part)))
            .run()?;
        Ok(joined)
    }

    fn file(&self, library: &str) -> PathBuf {
        self.folder.join(format!("doc/{}.json", library.replace('-', "_")))
    }

    fn write(&self, sources: &Path) -> Outcome {
        // The format is not stable, so the toolchain must be told to write it. That builds all anew, in a directory of its own.
        let build = target("api/build");
        let cargo_there = |arguments| {
            let mut cargo = cargo(arguments);
            cargo.envs([
                ("RUSTC_BOOTSTRAP", "1"),
                ("RUSTDOCFLAGS", RUSTDOC_JSON),
                ("CARGO_INCREMENTAL", "0"),
            ]);
            cargo.env("CARGO_TARGET_DIR", &self.folder).env("CARGO_BUILD_BUILD_DIR", &build);
            cargo.current_dir(sources);
            cargo
        };

        // All sources share their dependencies there. Cargo tells our own crates apart only by version and by the times of their
        // files, so it would take those of one commit for those of another.
        let stamp = build.join("sources");
        let owner = sources.display().to_string();
        if !fs::read_to_string(&stamp).is_ok_and(|last| last == owner) {
            cargo_there("clean --locked --workspace").run()?;
            fs::create_dir_all(&build).map_err(at(&build))?;
            fs::write(&stamp, owner).map_err(at(&stamp))?;
        }

        let present = LIBRARIES.iter().filter(|(_, folder)| sources.join(folder).join("Cargo.toml").exists());
        cargo_there("doc --locked --lib --no-deps")
            .args(present.flat_map(|(library, _)| ["--package", library]))
            .run()
    }
}
