//! Reads and applies an entry.

use super::variant_of;
use bytes::Bytes;
use quorate_core::{
    codec::{self, CodecError},
    command::LogCommand,
    level::{FEATURE_LEVEL, V2_LEVEL},
    state::{ApplyContext, ApplyOutcome, State},
    types::Index,
};

pub(crate) fn apply(
    state: &mut State,
    index: Index,
    entry: &Bytes,
) -> Result<(LogCommand, ApplyOutcome), CodecError> {
    let proposal = codec::decode_proposal(entry, FEATURE_LEVEL)?;
    Ok((proposal.command.clone(), state.apply_proposal(&ApplyContext { index }, proposal)))
}

/// The name of a command, or of the request that it carries.
pub(crate) fn kind_of(command: &LogCommand) -> String {
    match command {
        LogCommand::Catalog { request, .. }
        | LogCommand::Jobs { request }
        | LogCommand::Sources { request } => request.body.as_ref().map_or_else(String::new, variant_of),
        // Some of these have the name of a request of `quorate.v1`.
        other if other.level() >= V2_LEVEL => format!("v2.{}", other.name()),
        other => other.name().to_owned(),
    }
}
