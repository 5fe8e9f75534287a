//! `quorate`: the masters, the executors and the command line of a cluster in one binary.

// These macros panic if the reader is gone; the functions in `output` do not.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod cli;
mod cluster;
mod config;
mod demo;
mod dev;
mod failure;
mod init;
mod local;
mod output;
mod process;
mod worker;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    process::take_name();
    let code = cli::main();
    output::stderr::finish();
    code
}
