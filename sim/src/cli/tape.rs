//! `cargo sim tape`: replays the tape of a node on the core, and compares the outputs.

use super::{BugArgs, ExitStatus, report::Format};
use crate::{
    common::panics::keep_panics,
    machines::tapes::{CheckError, Checked, check_steps},
    world::describe,
};
use anyhow::Context;
use bytes::Bytes;
use clap::Args;
use quorate_core::{
    contract::{NodeInput, Output},
    raft::Role,
    tape::{Difference, TapeError, TapeStep},
};
use std::{
    io::Write,
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
};

/// The longest line that shows an input or an output, in bytes.
const LINE_BYTES: usize = 400;

#[derive(Args)]
pub(super) struct TapeArgs {
    /// A tape recorded by `replay --tape` or `quorate server --record-tape`.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// For a simulated master's tape, the value that `replay --tape` printed for this option, if any.
    #[arg(long, value_name = "N", default_value_t = 0)]
    piece_items: usize,
    /// Also print the recorded inputs.
    #[arg(long)]
    print: bool,
    /// Start printing at this input number.
    #[arg(long, value_name = "N", default_value_t = 1, requires = "print")]
    from: u64,
    /// Output format. JSON output has one line per printed input and one line for the result.
    #[arg(long, short, value_enum, default_value_t = Format::Text)]
    output: Format,
    // With a planted bug, the tape of a healthy run must differ, which tests the comparison.
    #[command(flatten)]
    bug: BugArgs,
}

pub(super) fn tape(args: &TapeArgs) -> anyhow::Result<ExitStatus> {
    let bytes = std::fs::read(&args.file).with_context(|| format!("cannot read {}", args.file.display()))?;
    args.bug.plant();
    quorate_core::limits::shrink_pieces(args.piece_items);
    keep_panics();
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    let mut last = None;
    let replayed = catch_unwind(AssertUnwindSafe(|| {
        check_steps(Bytes::from(bytes), |step| {
            last = Some((step.number, step.offset, step.input.clone()));
            if args.print && step.number >= args.from {
                // Fails only if the reader has closed the pipe.
                let _closed = match args.output {
                    Format::Text => writeln!(out, "{}", line(step)),
                    Format::Json => writeln!(out, "{}", input(step)),
                };
            }
        })
    }));
    let _closed = out.flush();
    drop(out);
    match replayed {
        Ok(Ok(checked)) => say_same(args, &checked),
        Ok(Err(CheckError::Different(difference))) => {
            say_different(args, &difference, last.map(|(_, _, input)| input).as_ref())
        }
        Ok(Err(CheckError::Tape(error))) => say_unreadable(args, error),
        Err(_) => Ok(say_panic(args, last)),
    }
}

fn say_same(args: &TapeArgs, checked: &Checked) -> anyhow::Result<ExitStatus> {
    let node = checked.replay.node();
    let raft = node.raft();
    let role = match raft.role() {
        Role::Follower => "follower",
        Role::PreCandidate => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    };
    let span = checked.span as f64 / 1e9;
    if args.output == Format::Json {
        println!(
            "{}",
            serde_json::json!({
                "event": "tape", "same": true, "version": checked.version, "inputs": checked.steps, "seconds": span,
                "chain": format!("{:016x}", checked.chain), "torn_bytes": checked.torn_bytes,
                "unfinished": checked.unfinished, "role": role, "term": raft.term().0,
                "commit": raft.commit().0, "applied": node.state().index().0,
                "state_hash": format!("{:032x}", node.state().hash().0),
            })
        );
        return Ok(ExitStatus::Clean);
    }
    println!("same: {} inputs over {span:.3} s, chain {:016x}", checked.steps, checked.chain);
    println!(
        "at the end: {role} in term {}, committed {}, applied {}, state {:032x}",
        raft.term(),
        raft.commit(),
        node.state().index(),
        node.state().hash().0
    );
    if checked.torn_bytes > 0 {
        println!("{} bytes at the end are of a record that was not written whole", checked.torn_bytes);
    }
    if checked.unfinished {
        println!("the recorded node did not finish its last input: there was nothing to compare it with");
    }
    say_version(&checked.version);
    Ok(ExitStatus::Clean)
}

fn say_version(version: &str) {
    let own = env!("CARGO_PKG_VERSION");
    if version != own {
        eprintln!("note: version {version} recorded the tape, and this is version {own}: they may differ");
    }
}

/// `last`: the input after which the outputs differ; `None` for the start.
fn say_different(
    args: &TapeArgs,
    difference: &Difference,
    last: Option<&NodeInput>,
) -> anyhow::Result<ExitStatus> {
    let Difference { step, offset, now, input: _, expected, found, outputs } = difference;
    let input = last.map_or_else(|| "the start".to_owned(), describe::node_input);
    let outputs: Vec<String> = outputs.iter().map(|output| short(&describe_output(output))).collect();
    if args.output == Format::Json {
        println!(
            "{}",
            serde_json::json!({
                "event": "tape", "same": false, "input": step, "offset": offset, "seconds": now.time.0 as f64 / 1e9,
                "what": input, "expected": format!("{expected:016x}"), "found": format!("{found:016x}"),
                "outputs": outputs,
            })
        );
        return Ok(ExitStatus::Violation);
    }
    println!("DIFFERENT after input {step}, at {:?}, byte {offset}", now.time);
    println!("  input     {}", short(&input));
    println!("  expected  {expected:016x}");
    println!("  found     {found:016x}");
    println!("  outputs found: {}", outputs.len());
    for output in &outputs {
        println!("    {output}");
    }
    Ok(ExitStatus::Violation)
}

fn say_unreadable(args: &TapeArgs, error: TapeError) -> anyhow::Result<ExitStatus> {
    Err(error).with_context(|| args.file.display().to_string())
}

fn say_panic(args: &TapeArgs, last: Option<(u64, u64, NodeInput)>) -> ExitStatus {
    let (step, offset, what) = last.map_or((0, 0, "the start".to_owned()), |(step, offset, input)| {
        (step, offset, describe::node_input(&input))
    });
    if args.output == Format::Json {
        let value = serde_json::json!({
            "event": "tape", "same": false, "panic": true, "input": step, "offset": offset, "what": what,
        });
        println!("{value}");
    } else {
        println!("PANIC in input {step}, byte {offset}\n  input     {}", short(&what));
    }
    ExitStatus::Crash
}

/// A step as a line of JSON.
fn input(step: &TapeStep) -> serde_json::Value {
    serde_json::json!({
        "event": "input", "input": step.number, "offset": step.offset,
        "seconds": step.now.time.0 as f64 / 1e9, "what": describe::node_input(&step.input),
        "fed": step.fed,
        "chain": step.chain.map(|chain| format!("{chain:016x}")),
    })
}

/// A step as a line of text.
fn line(step: &TapeStep) -> String {
    let chain = step.chain.map_or_else(|| "unfinished".to_owned(), |chain| format!("{chain:016x}"));
    let time = step.now.time.0 as f64 / 1e9;
    format!("{:>8} {time:>14.6}  {chain:>16}  {}", step.number, short(&describe::node_input(&step.input)))
}

fn describe_output(output: &Output) -> String {
    match output {
        Output::Send { to, envelope, .. } => format!("send -> {to} {}", describe::envelope(envelope)),
        Output::Write(write) => format!("write {}", describe::write(write)),
        Output::SaveSnapshot(snapshot) => format!("save snapshot {:?}", snapshot.at),
        Output::DropState(state) => format!("drop state {}", state.index()),
        Output::Reply { key, reply } => format!("reply {key} {}", describe::reply(reply)),
        Output::Call { key, address, call } => format!("call {key} {address} {}", describe::call(call)),
        other => format!("{other:?}"),
    }
}

fn short(text: &str) -> String {
    let end = text.char_indices().map(|(at, _)| at).find(|&at| at >= LINE_BYTES);
    end.map_or_else(|| text.to_owned(), |end| format!("{}...", &text[..end]))
}
