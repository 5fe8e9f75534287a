//! All end-to-end tests in one program, so that it is linked only once.

mod agents;
mod bench;
mod bugs;
mod checks;
mod collections;
mod commands;
mod directories;
mod histories;
mod hosts;
mod imports;
mod input;
mod jobs;
mod keys;
mod layout;
mod machines;
mod masters;
mod members;
mod network;
mod quota;
mod recover;
mod refusals;
#[rustfmt::skip]
#[allow(warnings, clippy::all, clippy::restriction, reason = "it is never edited, whatever later lints say")]
#[path = "../released/program_0_3_0.rs"]
mod released_0_3_0;
#[rustfmt::skip]
#[allow(warnings, clippy::all, clippy::restriction, reason = "it is never edited, whatever later lints say")]
#[path = "../released/program_0_4_0.rs"]
mod released_0_4_0;
mod snippets;
mod storage;
mod tapes;
mod ticks;
mod timestamps;
mod upgrade;
mod volumes;
