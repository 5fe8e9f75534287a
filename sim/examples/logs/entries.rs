//! Reads and applies an entry.

use super::variant_of;
use bytes::Bytes;
use quorate_core::{
    codec::{self, CodecError},
    command::{Command, FullCommand},
    level::FEATURE_LEVEL,
    state::{Applied, ApplyContext, State},
    types::Index,
};

pub(crate) type AnyCommand = FullCommand;

pub(crate) fn apply(
    state: &mut State,
    index: Index,
    entry: &Bytes,
) -> Result<(AnyCommand, Applied), CodecError> {
    let proposal = codec::decode_full(entry, FEATURE_LEVEL)?;
    Ok((proposal.command.clone(), state.apply_full(&ApplyContext { index }, proposal).released))
}

/// The name of a command, or of the request that it carries.
pub(crate) fn kind_of(command: &AnyCommand) -> String {
    match command {
        FullCommand::Released(command) => match command.bare() {
            Command::Catalog { request, .. } | Command::Jobs { request } | Command::Sources { request } => {
                request.body.as_ref().map_or_else(String::new, variant_of)
            }
            other => variant_of(other),
        },
        FullCommand::Added(command, _) => format!("v2.{}", variant_of(command)),
        other => unreachable!("no log has {other:?}"),
    }
}
