//! Has the linker make an optimised program smaller, in ways that cost no speed.

use std::{env, fs, io, path::Path, process::Command};

/// Keep one of several functions with equal code, and pack the relocations. GNU ld lacks the first, and glibc before 2.36 the second.
const OPTIONS: [&str; 2] = ["-Wl,--icf=all", "-Wl,-z,pack-relative-relocs"];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");

    // A program for another machine cannot be tried here.
    if variable("PROFILE") != "release" || variable("TARGET") != variable("HOST") {
        return Ok(());
    }

    for option in OPTIONS {
        if works(option)? {
            println!("cargo::rustc-link-arg-bins={option}");
        }
    }
    Ok(())
}

/// Whether an empty program links with this option, and then runs.
fn works(option: &str) -> io::Result<bool> {
    let program = Path::new(&variable("OUT_DIR")).join("empty");
    let source = program.with_extension("rs");
    fs::write(&source, "fn main() {}")?;

    let linked = Command::new(variable("RUSTC"))
        .args(variable("CARGO_ENCODED_RUSTFLAGS").split_terminator('\x1f'))
        .args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .arg(format!("-Clink-arg={option}"))
        .arg(&source)
        .arg("-o")
        .arg(&program)
        .status()?;

    Ok(linked.success() && Command::new(&program).status().is_ok_and(|status| status.success()))
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|error| panic!("cargo sets {name} for a build script: {error}"))
}
