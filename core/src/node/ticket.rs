//! What tells a retry from a different change that reuses its request id.
//!
//! The digest is taken of the request as its client sent it, not of the command, to which each leader adds its
//! own times and defaults. Leaders of different versions must agree on it, so the method never changes.

use super::wire::Request;
use crate::command::RequestId;
use pb::{change_users_request::Change, client_request::Body};
use prost::Message;
use quorate_proto::{v1 as pb, v2, wire::Wire};
use siphasher::sip::SipHasher13;

/// A request of up to this size is encoded without an allocation.
const SMALL_BYTES: usize = 512;

/// The id of a change, and the digest of its request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    pub(super) id: RequestId,
    pub(super) digest: u64,
}

impl Ticket {
    pub(super) fn new(id: RequestId, request: Request) -> Self {
        match request {
            Request::V1(request) => Self::of_v1(id, request),
            Request::V2(request) => Self::of_v2(id, *request),
        }
    }

    fn of_v1(id: RequestId, mut request: pb::ClientRequest) -> Self {
        // `lowest_open` may rise between two tries.
        if let Some(field) = request.body.as_mut().and_then(Body::id_field_mut) {
            *field = None;
        }
        // The master that receives a try draws this key.
        if let Some(Body::ChangeUsers(users)) = &mut request.body
            && let Some(Change::Enable(token_key)) = &mut users.change
        {
            token_key.clear();
        }

        Self { id, digest: digest(1, &request) }
    }

    fn of_v2(id: RequestId, mut request: v2::Request) -> Self {
        // During an upgrade, a client or a follower may translate some of the tries to `quorate.v1`.
        if let Ok(Some(released)) = request.to_released() {
            return Self::of_v1(id, released);
        }

        if let Some(field) = request.id_field_mut() {
            *field = None;
        }
        Self { id, digest: digest(2, &request) }
    }
}

/// The package is part of the digest because both packages use the same field numbers.
fn digest(package: u64, request: &(impl Message + Wire)) -> u64 {
    let hasher = SipHasher13::new_with_keys(package, 0);

    let mut buffer = [0; SMALL_BYTES];
    match request.encode(&mut &mut buffer[..]) {
        Ok(()) => hasher.hash(&buffer[..Wire::encoded_len(request)]),
        Err(_) => hasher.hash(&Wire::encode_to_vec(request)),
    }
}
