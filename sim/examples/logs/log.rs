//! A committed log with what each entry has led to, as one version of the core writes it and a later one checks it.

#[path = "entries.rs"]
mod entries;

pub(crate) use entries::kind_of;

use bytes::Bytes;
use prost::Message;
use quorate_core::{
    codec::CodecError,
    command::LogCommand,
    limits,
    state::{ApplyOutcome, State},
    types::Index,
};
use std::fmt::Debug;

/// The ending of the files.
pub(crate) const EXTENSION: &str = "entries";

/// The content of a file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Log {
    /// How many items a piece of work takes; 0 = as in a shipped program.
    #[prost(uint32, tag = "1")]
    pub(crate) piece_items: u32,
    /// The chunks of a snapshot of the state before the first step; none for an empty state.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) start: Vec<Bytes>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) steps: Vec<Step>,
}

/// One entry, and what it has led to.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Step {
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) entry: Bytes,
    /// The hash of the state after the entry.
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) hash: Vec<u8>,
    /// The bytes of the `ClientReply`.
    #[prost(bytes = "vec", tag = "4")]
    pub(crate) answer: Vec<u8>,
}

impl Log {
    /// The state before the first step. From now on, this thread cuts its work as the log's masters did.
    pub(crate) fn begin(&self) -> Result<State, CodecError> {
        limits::shrink_pieces(self.piece_items as usize);
        if self.start.is_empty() { Ok(State::default()) } else { State::decode(self.start.iter().cloned()) }
    }
}

/// Applies an entry as a master does. An empty entry has no command.
pub(crate) fn apply(
    state: &mut State,
    index: Index,
    entry: &Bytes,
) -> Result<(Step, Option<(LogCommand, ApplyOutcome)>), CodecError> {
    let done = if entry.is_empty() {
        state.skip(index);
        None
    } else {
        Some(entries::apply(state, index, entry)?)
    };

    let answer = done.as_ref().map_or_else(Vec::new, |(_, applied)| applied.reply.encode_to_vec());
    let hash = state.hash().0.to_be_bytes().to_vec();
    Ok((Step { index: index.0, entry: entry.clone(), hash, answer }, done))
}

/// The name of an enum's variant.
pub(crate) fn variant_of(value: &impl Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphanumeric).collect()
}
