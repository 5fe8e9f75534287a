//! Encodes and decodes the released types of proposals.

use super::{
    command::Command,
    proposal::{FullCommand, FullProposal, Proposal},
};
use crate::{
    codec::{self, CodecError},
    level::{FEATURE_LEVEL, FIRST_LEVEL},
};
use bytes::Bytes;

/// Like [`encode_at`], at the first feature level, which every binary can read.
#[must_use]
pub fn encode(proposal: &Proposal) -> Bytes {
    encode_at(proposal, FIRST_LEVEL)
}

/// Like [`codec::encode_proposal`], for a [`Proposal`].
#[must_use]
pub fn encode_at(proposal: &Proposal, level: u32) -> Bytes {
    codec::entry(level, None, tag_and_payload(proposal.clone().into()))
}

/// Like [`codec::encode_proposal`], for a [`FullProposal`].
#[must_use]
pub fn encode_full(proposal: &FullProposal, level: u32) -> Bytes {
    codec::entry(level, proposal.digest, tag_and_payload(proposal.clone()))
}

/// Encodes nested callers as they are given, so that the decoder refuses them.
fn tag_and_payload(proposal: FullProposal) -> (u16, Vec<u8>) {
    match proposal.command {
        FullCommand::Released(Command::As { caller, command }) => {
            let inner = FullProposal { command: FullCommand::Released(*command), ..proposal };
            codec::with_caller(&caller, tag_and_payload(inner))
        }
        _ => codec::tag_and_payload(&proposal.into()),
    }
}

/// Like [`decode_known`], with all feature levels that this binary supports.
///
/// # Errors
/// As [`decode_known`].
pub fn decode(bytes: &Bytes) -> Result<Proposal, CodecError> {
    decode_known(bytes, FEATURE_LEVEL)
}

/// Like [`codec::decode_proposal`], for a [`Proposal`]. The result lacks the digest of its request, which a
/// replica of a cluster at feature level 11 needs.
///
/// # Errors
/// The entry is malformed, or its command is not a [`Command`].
pub fn decode_known(bytes: &Bytes, known: u32) -> Result<Proposal, CodecError> {
    let proposal = codec::decode_proposal(bytes, known)?;
    let level = proposal.level();

    FullProposal::from(proposal)
        .into_released()
        .ok_or_else(|| CodecError(format!("a command of feature level {level}: `decode_full` reads it")))
}

/// Like [`codec::decode_proposal`], for a [`FullProposal`].
///
/// # Errors
/// An unknown version or tag, a wrong length, a payload that does not decode.
pub fn decode_full(bytes: &Bytes, known: u32) -> Result<FullProposal, CodecError> {
    codec::decode_proposal(bytes, known).map(FullProposal::from)
}
