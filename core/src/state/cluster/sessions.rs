//! Opens and closes the sessions of clients.

use crate::{
    limits::{SESSION_ID_BITS, SESSIONS},
    mark::{self, CodePath},
    refuse::exhausted,
    state::{
        feature::Outcome,
        hash::{Kind, digest},
        txn::ApplyTxn,
    },
    types::SessionId,
};
use pb::{client_reply::Body, lease::Holder};
use quorate_proto::v1 as pb;

/// Opens a session.
pub(crate) fn open(txn: &mut ApplyTxn<'_>, ttl_ms: u64) -> Outcome {
    if txn.view().sessions.len() >= SESSIONS {
        return Err(exhausted(format!(
            "{SESSIONS} sessions are open: that is the limit; close some, or try later"
        )));
    }

    let id = new_id(txn);
    let lease = txn.grant_lease(ttl_ms, 0, Holder::Session(id.0));
    txn.contents_mut().sessions.open(id, lease);
    Ok(Body::OpenSession(pb::OpenSessionReply { session: id.0, ttl_ms }))
}

/// A session's id, from the index of its entry and the time when that was proposed. Clusters that begin with the same state, or
/// at the same addresses, have the same indexes; the time keeps a client of one from being taken for a client of the other.
fn new_id(txn: &ApplyTxn<'_>) -> SessionId {
    let digest = digest(Kind::SessionId, &[txn.index.0, txn.wall_ms], &[]);
    let named = (digest as u64) >> (u64::BITS - SESSION_ID_BITS);

    let free = |id: &SessionId| id.0 > 0 && txn.view().sessions.lease(*id).is_none();
    // There are fewer sessions than ids, so one is free.
    (0..).map(|step| SessionId(named.wrapping_add(step))).find(free).unwrap_or_default()
}

/// Closes a session. No error if there is none.
pub(crate) fn close(txn: &mut ApplyTxn<'_>, id: SessionId) -> Outcome {
    if let Some(lease) = txn.view().sessions.lease(id) {
        txn.contents_mut().sessions.close(id);
        txn.release_lease(lease);
    } else {
        mark::reach(CodePath::SessionGone);
    }
    Ok(Body::CloseSession(pb::CloseSessionReply {}))
}
