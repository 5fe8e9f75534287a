//! The Debian package, with manual pages and completions that the program itself writes.

use crate::{
    shell::{Outcome, Run as _, at, cargo, empty_directory, target, words},
    step, tools,
};
use std::{fs, path::Path};

/// `cargo xtask dist`.
pub(crate) fn make() -> Outcome {
    step::run_here(tools::CARGO_DEB.name, &[])?;
    cargo("build --locked --profile dist").run()?;

    let directory = target("debian");
    fs::create_dir_all(&directory).map_err(at(&directory))?;
    pack(&target("dist/quorate"), &directory)
}

/// Makes a package of a program that is built. `output` is its file, or a directory for it.
pub(crate) fn pack(program: &Path, output: &Path) -> Outcome {
    // cargo-deb takes its files from `release` in a target directory: this one holds nothing else.
    let staging = target("package");
    let share = staging.join("release/share");
    empty_directory(&staging)?;
    fs::create_dir_all(&share).map_err(at(&share))?;
    fs::copy(program, staging.join("release/quorate")).map_err(at(program))?;

    words(program, "man").arg(share.join("man1")).run()?;
    for shell in ["bash", "zsh", "fish"] {
        let script = words(program, "completions").arg(shell).read()?;
        fs::write(share.join(shell), script).map_err(at(&share))?;
    }

    // Not stripped: the names of functions are what a backtrace or a profile shows.
    let flags = "--package quorate --variant dist --no-build --no-strip --compress-system --output";
    words(tools::path("cargo-deb/bin/cargo-deb"), flags).arg(output).env("CARGO_TARGET_DIR", staging).run()
}
