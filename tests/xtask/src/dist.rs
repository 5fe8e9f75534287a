//! The files of a release: the Debian package, an archive, and their checksums. The program writes its manual pages and completions.

use crate::{
    shell::{Outcome, Run as _, at, cargo, empty_directory, files_in, root, target, words},
    step, tools,
};
use std::{env::consts::ARCH, fs, path::Path};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The size limit of an optimised binary without its symbols. The binary itself keeps them, for readable backtraces.
const STRIPPED_BYTES: u64 = 44_000_000;

/// `cargo xtask dist [TAG]`.
pub(crate) fn make(tag: Option<&str>) -> Outcome {
    if let Some(tag) = tag.filter(|tag| tag.strip_prefix('v') != Some(VERSION)) {
        return Err(format!("the tag is {tag}: by the version in Cargo.toml it must be v{VERSION}"));
    }

    step::run_here(tools::CARGO_DEB.name, &[])?;
    cargo("build --locked --profile dist").run()?;
    let program = target("dist/quorate");
    check_size(&program)?;
    pack(&program, &target("debian"))
}

/// Checks that a binary has its function names, and that the rest of it is within [`STRIPPED_BYTES`].
pub(crate) fn check_size(program: &Path) -> Outcome {
    if !words("nm", "--demangle").arg(program).read()?.contains("quorate_core::node::") {
        return Err(format!("{} has no function names, which backtraces need", program.display()));
    }

    let stripped = program.with_extension("stripped");
    words("strip", "-o").arg(&stripped).arg(program).run()?;
    let bytes = fs::metadata(&stripped).map_err(at(&stripped))?.len();
    fs::remove_file(&stripped).map_err(at(&stripped))?;

    let size = format!("{} has {bytes} bytes without its symbols", program.display());
    if bytes > STRIPPED_BYTES {
        return Err(format!("{size}: at most {STRIPPED_BYTES} are allowed"));
    }
    println!("{size}");
    Ok(())
}

/// Makes the files of a program that is built, in the directory `output`.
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

    fs::create_dir_all(output).map_err(at(output))?;
    // Not stripped: the names of functions are what a backtrace or a profile shows.
    let flags = "--package quorate --variant dist --no-build --no-strip --compress-system --output";
    words(tools::path("cargo-deb/bin/cargo-deb"), flags)
        .arg(output)
        .env("CARGO_TARGET_DIR", &staging)
        .run()?;

    archive(&staging.join("release"), output)?;
    write_checksums(output)
}

/// Packs the folder of the program with the manual, which has the units and the settings.
fn archive(folder: &Path, output: &Path) -> Outcome {
    let name = format!("quorate-{VERSION}-{ARCH}-linux");

    words("tar", "--create --gzip --sort=name --owner=0 --group=0 --numeric-owner")
        .arg(format!("--transform=s,^,{name}/,"))
        .arg("--file")
        .arg(output.join(format!("{name}.tar.gz")))
        .arg("--directory")
        .arg(folder)
        .args(["quorate", "share", "--directory"])
        .arg(root())
        .args(["README.md", "CHANGELOG.md", "LICENSE", "docs"])
        .run()
}

fn write_checksums(output: &Path) -> Outcome {
    let files = files_in(output, |name| name.contains(&format!("{VERSION}-")))?;
    let sums = words("sha256sum", "--")
        .args(files.iter().filter_map(|file| file.file_name()))
        .current_dir(output)
        .read()?;

    fs::write(output.join("SHA256SUMS"), sums).map_err(at(output))
}
