//! The processes of a vector database: proxies, writers and query nodes. Each holds a lease, and is removed when that ends.

use super::{Tables, Txn, channels, places, profiles, ticks::advance};
use crate::{
    limits::{PARTICIPANT_GRACE_SHARE, PARTICIPANTS},
    refuse::{exhausted, not_found},
    state::{
        boxed::BoxedMap,
        feature::Outcome,
        page::Page,
        records::{Delta, Record, index, require_own_id},
    },
    types::{LeaseId, ParticipantId, Timestamp},
};
use imbl::OrdSet;
use pb::{Feed, ParticipantRole as Role, client_reply::Body, lease::Holder};
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// Participants by id, and by role and tick.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    all: BoxedMap<ParticipantId, Arc<pb::Participant>>,
    by_tick: OrdSet<(Role, u64, ParticipantId)>,
}

impl Table {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn has(&self, id: ParticipantId) -> bool {
        self.all.contains_key(&id)
    }

    /// The participants of a role, the one with the lowest tick first.
    pub(crate) fn of_role(&self, role: Role) -> impl Iterator<Item = &pb::Participant> {
        let range = (role, 0, ParticipantId(0))..=(role, u64::MAX, ParticipantId(u64::MAX));
        self.by_tick.range(range).filter_map(|(_, _, id)| self.all.get(id)).map(AsRef::as_ref)
    }

    fn get(&self, id: u64) -> Result<&pb::Participant, pb::Refusal> {
        let found = self.all.get(&ParticipantId(id)).map(AsRef::as_ref);
        found.ok_or_else(|| {
            not_found(format!("participant {id}: there is none; it never was, or it is removed"))
        })
    }

    /// A participant whose ticks and reports are accepted: it exists, and is not being removed.
    pub(crate) fn heard(&self, id: u64) -> Result<&pb::Participant, pb::Refusal> {
        self.get(id).ok().filter(|participant| !participant.removing).ok_or_else(|| removed(id))
    }
}

/// The refusal that tells a process to register again.
pub(crate) fn removed(id: u64) -> pb::Refusal {
    not_found(format!("participant {id} was removed, or its lease ran out: stop its work, and register anew"))
}

impl Record for pb::Participant {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &ParticipantId, new: Option<Self>) {
        tables.catalog.follow_reporter(*id, new.is_some());

        let table = &mut tables.participants;
        if let Some(old) = table.all.remove(id) {
            index(&mut table.by_tick, (old.role(), old.tick, *id), Delta::Remove);
        }

        let Some(new) = new else { return };
        index(&mut table.by_tick, (new.role(), new.tick, *id), Delta::Add);
        table.all.insert(*id, Arc::new(new));
    }

    fn stored(tables: &Tables, id: &ParticipantId) -> Option<Self> {
        tables.participants.all.get(id).map(|participant| participant.as_ref().clone())
    }

    fn validate(&self, _: &Tables, id: &ParticipantId) -> Result<(), String> {
        require_own_id(self.id == id.0)
    }
}

/// Admits a process with a tick that is not behind its barrier, so that the barrier never has to go back.
pub(crate) fn register(txn: &mut Txn<'_>, request: pb::RegisterParticipantRequest, at: Timestamp) -> Outcome {
    let tables = txn.tables();
    if tables.participants.len() >= PARTICIPANTS {
        return Err(exhausted(format!(
            "{PARTICIPANTS} participants are registered: that is the limit; stop some"
        )));
    }

    let tick = match request.role() {
        Role::Proxy => at.0,
        Role::Writer => tables.feeds.timestamp(Feed::WriterTicks),
        Role::QueryNode | Role::Unspecified => 0,
    };
    let id = txn.index.0;
    let pb::RegisterParticipantRequest { role, name, address, result_channels, ttl_ms, .. } = request;
    let lease = txn.grant_lease(ttl_ms, ttl_ms / PARTICIPANT_GRACE_SHARE, Holder::Participant(id)).0;
    let participant = pb::Participant {
        id,
        role,
        name,
        address,
        result_channels,
        lease,
        ttl_ms,
        tick,
        ..Default::default()
    };

    txn.put(&ParticipantId(id), participant.clone());
    advance(txn, Some(at));
    Ok(Body::Participant(participant))
}

/// Like [`register`], for a process that takes its work from the masters.
pub(crate) fn join(txn: &mut Txn<'_>, request: &v2::JoinRequest, at: Timestamp) -> Outcome {
    let predecessor = places::predecessor(txn.tables(), request)?;
    let reply = register(txn, request.registration(), at)?;

    let id = ParticipantId(txn.index.0);
    match request.role() {
        Role::Writer => channels::enlist(txn, id),
        Role::QueryNode => {
            profiles::record(txn, id, request);
            places::enlist(txn, id, request.memory_bytes);
        }
        Role::Proxy if !request.collections.is_empty() => profiles::record(txn, id, request),
        Role::Proxy | Role::Unspecified => {}
    }

    if let Some(predecessor) = predecessor {
        dismiss(txn, predecessor);
        places::succeed(txn, predecessor, id);
    }
    Ok(reply)
}

/// Deletes a participant whose process has stopped, or whose lease has ended.
pub(crate) fn delete(txn: &mut Txn<'_>, id: ParticipantId) {
    channels::lose(txn, id);
    places::await_return(txn, id);
    places::discharge(txn, id);
    // The profile of a query node stays for as long as the node has replicas.
    if txn.tables().places.node(id).is_none() {
        profiles::delete(txn, id);
    }
    txn.delete::<pb::Participant>(&id);
}

/// Marks a participant as being removed, so that its ticks are refused. Its process may still write until the lease ends, so
/// it holds its barrier until then.
pub(crate) fn dismiss(txn: &mut Txn<'_>, id: ParticipantId) {
    if let Some(participant) = pb::Participant::stored(txn.tables(), &id) {
        channels::discharge(txn, id);
        places::discharge(txn, id);
        txn.put(&id, pb::Participant { removing: true, ..participant });
    }
}

/// Removes a participant: at once if its process has stopped, otherwise when its lease ends.
pub(crate) fn remove(txn: &mut Txn<'_>, request: &pb::RemoveParticipantRequest, at: Timestamp) -> Outcome {
    let participant = txn.tables().participants.get(request.id)?.clone();
    let id = ParticipantId(participant.id);

    if request.stopped {
        delete(txn, id);
        txn.release_lease(LeaseId(participant.lease));
        advance(txn, Some(at));
    } else {
        dismiss(txn, id);
    }
    Ok(Body::RemoveParticipant(pb::RemoveParticipantReply {}))
}

impl Tables {
    /// One proxy, writer or query node.
    pub(crate) fn participant(&self, id: ParticipantId) -> Option<&pb::Participant> {
        self.participants.all.get(&id).map(AsRef::as_ref)
    }

    /// All participants, in order of their ids.
    pub(crate) fn participants(&self) -> impl Iterator<Item = &pb::Participant> {
        self.participants.all.values().map(AsRef::as_ref)
    }

    pub(super) fn get_participant(&self, request: &pb::GetParticipantRequest) -> Outcome {
        Ok(Body::Participant(self.participants.get(request.id)?.clone()))
    }

    pub(super) fn list_participants(&self, request: &pb::ListParticipantsRequest) -> Outcome {
        let after = self.participants.all.range(ParticipantId(request.after).next()..);
        let (participants, more) = Page::new(request.limit)?.fill(after.map(|(_, it)| it.as_ref()));
        Ok(Body::ListParticipants(pb::ListParticipantsReply {
            participants,
            more,
            proxies_tick: self.feeds.timestamp(Feed::ProxyTicks),
            writers_tick: self.feeds.timestamp(Feed::WriterTicks),
        }))
    }
}
