//! Clients that fork: the child inherits the session, and sends a different change with a request id that its
//! parent has used.

use super::World;
use crate::{
    common::{
        endpoint::Endpoint,
        event::{Event, Origin},
        random::{FORK, again, draw_for},
        wire::{self, Answer},
    },
    oracle::{
        Invariant,
        reading::{RequestView, is_denial, refusal},
    },
};
use bytes::Bytes;
use quorate_core::level::REQUEST_DIGESTS_LEVEL;
use quorate_proto::{
    v1::{self as pb, RefusalCode, change_users_request::Change, client_request::Body as Ask},
    v2,
};
use std::collections::BTreeMap;

/// What the children of all clients may send, and have sent.
#[derive(Default)]
pub(super) struct Forks {
    /// The last answered change of each client. One of `quorate.v2` follows its form in `quorate.v1`.
    last: BTreeMap<u8, (pb::ClientRequest, Option<v2::Request>)>,
    /// By client and attempt: when the parent first used the id, and the reply that it got.
    open: BTreeMap<(u8, u64), (u64, pb::ClientReply)>,
}

impl World {
    /// A client has its final reply. Its child may now send the client's previous change with this one's id.
    pub(super) fn maybe_fork(&mut self, place: u8, reply: &pb::ClientReply) {
        let client = &mut self.clients[usize::from(place)];
        let Some(busy) = &client.busy else { return };
        let Some(&id) = client.view(busy).id() else { return };

        // An id with a kept reply is never applied again, so no other oracle needs to know the child's change.
        let has_expired = refusal(reply).is_some_and(|it| it.code() == RefusalCode::SessionExpired);
        let is_kept = reply.index != 0 && !has_expired && !is_denial(reply);
        if !is_kept || self.settings.fork_percent == 0 || self.settling {
            return;
        }

        let own = (pb::ClientRequest::clone(&busy.request), client.v2_request.clone());
        let Some((mut request, mut in_v2)) = self.forks.last.insert(place, own) else { return };
        let fields = request.body.as_mut().and_then(Ask::id_field_mut).into_iter();
        for field in fields.chain(in_v2.as_mut().and_then(v2::Request::id_field_mut)) {
            *field = Some(id);
        }

        let luck = draw_for(self.plan.seed, FORK, &[u64::from(place), client.attempt]);
        let is_same = meaning(&request, in_v2.as_ref()) == meaning(&busy.request, client.v2_request.as_ref());
        if is_same || luck % 100 >= u64::from(self.settings.fork_percent) {
            return;
        }

        client.attempt += 1;
        let origin = Origin::Client { client: place, attempt: client.attempt };
        self.forks.open.insert((place, client.attempt), (busy.call, reply.clone()));
        if let Some(oracles) = &mut self.oracles {
            oracles.reference.reused_ids.insert((id.session, id.sequence));
        }

        let to = (again(luck, 1) % self.masters.len() as u64) as u8;
        let view = RequestView { v1: &request, v2: in_v2.as_ref() };
        self.line(Endpoint::Client(place), "forks", || format!("-> {} {}", to + 1, view.brief()));
        self.client_sends(
            place,
            to,
            Event::Request { to, origin, bytes: wire::encode(&request, in_v2.as_ref()) },
        );
    }

    /// Checks a response if it is for a child. Returns whether it is.
    pub(super) fn child_answered(&mut self, place: u8, attempt: u64, response: Option<&Bytes>) -> bool {
        let Some((since, of_parent)) = self.forks.open.remove(&(place, attempt)) else { return false };

        if let Some(Ok(Answer { reply, .. })) = response.cloned().map(Answer::decode)
            && self.levels_in_use.lowest_since(since, false) >= REQUEST_DIGESTS_LEVEL
        {
            self.ledger.check(Invariant::ReuseRefused, refusal(&reply).is_some() && reply != of_parent, || {
                format!("a child of client {place} reused a request id for a different change, and got {reply:?}")
            });
        }
        true
    }
}

/// What a client asks for, in either package. A token key is no part of that: a real master draws one for each try.
/// All requests without a counterpart in `quorate.v1` count as the same.
fn meaning(request: &pb::ClientRequest, in_v2: Option<&v2::Request>) -> pb::ClientRequest {
    let mut request = in_v2.and_then(|it| it.to_released().ok()?).unwrap_or_else(|| request.clone());
    if let Some(Ask::ChangeUsers(users)) = &mut request.body
        && let Some(Change::Enable(token_key)) = &mut users.change
    {
        token_key.clear();
    }
    request
}
