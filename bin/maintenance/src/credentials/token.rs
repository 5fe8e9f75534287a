//! The text form of a join token.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use prost::Message as _;
use quorate_net::issuing;
use quorate_proto::v2::{self, NodeRole};
use std::{fmt, str::FromStr};

const PREFIX: &str = "quorate-join-1.";

/// Everything that a node needs in order to join: the masters' addresses, the hash of their CA, and a secret.
#[derive(Clone, PartialEq)]
#[non_exhaustive]
pub struct JoinToken {
    /// What the text encodes.
    pub invitation: v2::Invitation,
}

impl JoinToken {
    /// Whether the token was created by a cluster with this CA certificate, which is in PEM format.
    pub(super) fn pins(&self, authority: &str) -> bool {
        issuing::decode(authority)
            .is_ok_and(|der| self.invitation.authority_hashes.contains(&issuing::hash(&der)))
    }
}

impl From<v2::Invitation> for JoinToken {
    fn from(invitation: v2::Invitation) -> Self {
        Self { invitation }
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "JoinToken({})", self.invitation.token)
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(self.invitation.encode_to_vec()))
    }
}

impl FromStr for JoinToken {
    type Err = String;

    /// Ignores the line breaks that terminals and mail programs add. An error never quotes the text, which is a secret.
    fn from_str(text: &str) -> Result<Self, String> {
        let text: String = text.split_whitespace().collect();
        let Some(encoded) = text.strip_prefix(PREFIX) else {
            return Err(format!("this is not a join token, which begins with `{PREFIX}`"));
        };

        let is_complete = |it: &v2::Invitation| {
            it.role() != NodeRole::Unspecified && !it.authority_hashes.is_empty() && !it.endpoints.is_empty()
        };
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(encoded).ok();
        let invitation = bytes.and_then(|bytes| v2::Invitation::decode(&bytes[..]).ok()).filter(is_complete);
        invitation
            .map(Self::from)
            .ok_or_else(|| "the join token is incomplete or damaged: copy it again".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::message;

    fn token() -> JoinToken {
        JoinToken::from(message!(v2::Invitation {
            token: "id".to_owned(),
            secret: vec![7; 16].into(),
            role: NodeRole::Executor.into(),
            authority_hashes: vec![vec![9; 32].into()],
            endpoints: vec!["10.0.0.1:7701".to_owned()]
        }))
    }

    #[test]
    fn a_token_survives_line_breaks_and_spaces() {
        let text = token().to_string();
        let (head, tail) = text.split_at(40);

        for copied in [text.clone(), format!(" {text}\r\n"), format!("{head}\n  {tail}")] {
            assert_eq!(copied.parse(), Ok(token()));
        }
    }

    #[test]
    fn a_token_that_is_cut_off_is_rejected_without_being_quoted() {
        let text = token().to_string();

        for length in 0..text.len() {
            let why = text[..length].parse::<JoinToken>().unwrap_err();
            assert!(!why.contains(&text[PREFIX.len()..][..8]), "{why}");
        }
    }
}
