//! The targets over the parsers of `net` and `bin`, which they reach through the module `fuzzing` of each.

pub(crate) mod authority;
pub(crate) mod binlog;
pub(crate) mod etcd_files;
pub(crate) mod grpc;
pub(crate) mod job_file;
pub(crate) mod json_route;
pub(crate) mod settings;
pub(crate) mod value;

use quorate_core::random::Rng;

/// Cuts bytes as a network might. The seed decides how long the pieces are; some are empty.
fn pieces(mut bytes: &[u8], seed: u8) -> Vec<&[u8]> {
    let mut draws = Rng::new(seed.into(), 0xC07);
    let longest = 1 << (seed % 8);

    let mut pieces = Vec::new();
    while !bytes.is_empty() {
        let (piece, rest) = bytes.split_at(bytes.len().min(draws.range(0, longest) as usize));
        pieces.push(piece);
        bytes = rest;
    }
    pieces
}

/// Splits a text input into its first line, which says what the rest is, and that rest.
fn first_line(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    Some((str::from_utf8(&bytes[..end]).ok()?, &bytes[end + 1..]))
}

/// Checks that a message begins as `FILE, line N: `, with a line that the text has.
fn assert_located(message: &str, file: &str, text: &str) {
    let rest = message.strip_prefix(file).and_then(|rest| rest.strip_prefix(", line "));
    let line = rest.and_then(|rest| rest.split_once(": ")?.0.parse::<usize>().ok());

    // YAML ends a line at a carriage return too, and a parser may stop behind the last line.
    let lines = text.split(['\n', '\r']).count() + 1;
    assert!(line.is_some_and(|line| (1..=lines).contains(&line)), "{message:?} names no line of {file}");
}
