//! The tape of a node: its start, then each input with its time, and the hash of the outputs after each input.
//!
//! The inputs determine a run. So a tape gives the same outputs when it is replayed, whether the simulator or a server in
//! production has recorded it. The first input with other outputs shows a difference between the program that recorded the tape
//! and this one.
//!
//! # The format
//!
//! `quorate-tape`, the version (32 bits), then records. A record is 16 bytes of header and a body. The header: the body's
//! length (32 bits), the record's kind (8 bits), a zero, a checksum of the header (16 bits), a checksum of everything (64
//! bits) that covers the one of the record before, so that records can neither move nor be left out. All numbers are
//! little-endian. In their order:
//!
//! | kind | body |
//! |---|---|
//! | 1 start | the program's version, the configuration, hard state, voters, where the log begins, the seed, the time |
//! | 2 entry | one entry of the recovered log, each |
//! | 3 chunk | a chunk of the recovered snapshot, or of the one that the next input has loaded, each |
//! | 4 begun | how many entries and chunks there were; the chain |
//! | 5 step | the chain, the time, the input |
//! | 6 open | a step that was not finished, only at the end: the node panicked in it, or was dropped |
//! | 7 fed | as a step, of an input that others follow at once ([`Node::feed`](crate::Node::feed)) |
//!
//! A tape on which fault points are switched replays only on a program that has them (`cargo sim tape`).
//!
//! The chain is `H(chain before, input, outputs)`. Kinds, and the numbers of inputs and outputs, are append-only.
//!
//! A file that ends inside a record, or in zeros, was cut off when its writer was killed. Everything before that is valid.

mod chain;
mod input;
mod output;
mod read;
mod record;
mod replay;
mod start;
mod write;

#[cfg(test)]
mod tests;

/// The former name of [`TapeStep`].
#[doc(no_inline)]
pub use read::TapeStep as FullStep;
pub use read::{Step, Tape, TapeStep};
pub use replay::{Difference, Replay};
pub use start::{Start, StartRef};
pub use write::TapeWriter;

/// Frames any records as a tape with valid checksums: for fuzzers, whose bytes would never pass a checksum.
#[must_use]
pub fn sealed<'a>(records: impl IntoIterator<Item = (u8, &'a [u8])>) -> Vec<u8> {
    let mut bytes = record::preamble().to_vec();
    let mut framer = record::Framer::new();
    for (kind, body) in records {
        if let Some(header) = framer.header(kind, body) {
            bytes.extend_from_slice(&header);
            bytes.extend_from_slice(body);
        }
    }
    bytes
}

/// The format's version.
pub const VERSION: u32 = 6;

/// Why bytes are not a tape that can be replayed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TapeError {
    /// The bytes do not begin like a tape.
    #[error("this is no tape: it does not begin with `quorate-tape`")]
    NoTape,
    /// The tape has another version of the format.
    #[error("the tape has version {found}: this program reads version {VERSION}")]
    Version {
        /// The tape's version.
        found: u32,
    },
    /// The tape's writer was killed before the node began.
    #[error("the tape ends at byte {offset}, before its node began: there is nothing to replay")]
    Short {
        /// Where the tape ends.
        offset: u64,
    },
    /// The bytes have changed since they were written.
    #[error("the tape is damaged at byte {offset}: {what}; what is before that byte can be replayed")]
    Damaged {
        /// Where the record begins.
        offset: u64,
        /// What is wrong with the record.
        what: String,
    },
}
