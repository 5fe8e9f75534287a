//! Entry points to the parsers of this crate, for the targets in `fuzz/`. None of them touches a file or a socket.

pub use crate::master::services::port::fuzzing::{
    Parsed, grpc_charges, grpc_messages, http_request, shown_by_dm,
};

use crate::{master::tokens::Tokens, shared::serving::authority::AuthorityRewriter};

/// What the HTTP/2 library gets of a connection whose bytes arrive in these pieces.
#[must_use]
pub fn with_mended_authorities(pieces: &[&[u8]]) -> Vec<u8> {
    let mut rewriter = AuthorityRewriter::default();
    let mut read = Vec::new();

    for piece in pieces {
        let start = read.len();
        read.extend_from_slice(piece);
        rewriter.mend(&mut read[start..]);
    }
    read
}

/// The token that a login gets in a cluster with this key.
#[must_use]
pub fn token_of(key: &[u8], user: &str) -> Option<String> {
    Tokens::default().issue(key, user, 1)
}

/// The user that a token proves in a cluster with this key.
#[must_use]
pub fn user_of(key: &[u8], token: &str) -> Option<String> {
    Tokens::default().check(key, token).map(|claims| claims.user)
}
