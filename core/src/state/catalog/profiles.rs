//! What query nodes and proxies say about themselves when they join, beyond the fields of `quorate.v1`.

use super::{Tables, Txn};
use crate::{
    level::RECONCILER_LEVEL,
    selector::label,
    state::{
        boxed::{BoxedMap, BoxedSet},
        records::{Record, index, replacement, require_own_id, set},
    },
    types::ParticipantId,
};
use quorate_proto::{message, v2};

/// The label with which a query node names its host, if its address does not.
const HOST: &str = "host";

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    all: BoxedMap<ParticipantId, v2::ParticipantProfile>,
    identities: BoxedSet<(String, ParticipantId)>,
    /// The proxies that write only to some collections, by the names of those.
    proxies: BoxedSet<(String, ParticipantId)>,
}

fn named<'a>(
    index: &'a BoxedSet<(String, ParticipantId)>,
    name: &str,
) -> impl DoubleEndedIterator<Item = ParticipantId> + use<'a> {
    let all = (name.to_owned(), ParticipantId(0))..=(name.to_owned(), ParticipantId(u64::MAX));
    index.range(all).map(|(_, id)| *id)
}

impl Table {
    pub(crate) fn get(&self, id: ParticipantId) -> Option<&v2::ParticipantProfile> {
        self.all.get(&id)
    }

    pub(super) fn newest_with_identity(&self, identity: &str) -> Option<ParticipantId> {
        named(&self.identities, identity).next_back()
    }

    /// The proxies that have named this collection.
    pub(crate) fn proxies_of(&self, collection: &str) -> impl Iterator<Item = ParticipantId> {
        named(&self.proxies, collection)
    }

    pub(crate) fn has_limited_proxies(&self) -> bool {
        !self.proxies.is_empty()
    }

    /// How many participants rely on something that feature level 10 lacks.
    pub(super) fn with_options(&self, is_registered: impl Fn(ParticipantId) -> bool) -> usize {
        let has_options = |it: &v2::ParticipantProfile| {
            !it.labels.is_empty() || !it.identity.is_empty() || !it.collections.is_empty()
        };
        self.all.iter().filter(|(id, profile)| has_options(profile) && is_registered(**id)).count()
    }
}

impl Record for v2::ParticipantProfile {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &ParticipantId, new: Option<Self>) {
        let table = &mut tables.profiles;
        for (profile, delta) in replacement(table.all.get(id), new.as_ref()) {
            if !profile.identity.is_empty() {
                index(&mut table.identities, (profile.identity.clone(), *id), delta);
            }
            for collection in &profile.collections {
                index(&mut table.proxies, (collection.clone(), *id), delta);
            }
        }
        set(&mut table.all, id, new);
    }

    fn stored(tables: &Tables, id: &ParticipantId) -> Option<Self> {
        tables.profiles.get(*id).cloned()
    }

    fn validate(&self, _: &Tables, id: &ParticipantId) -> Result<(), String> {
        require_own_id(self.participant == id.0)
    }
}

/// Keeps what a participant has said in its request to join.
pub(super) fn record(txn: &mut Txn<'_>, id: ParticipantId, request: &v2::JoinRequest) {
    if txn.level() < RECONCILER_LEVEL {
        return;
    }

    let address = request.address.rsplit_once(':').map_or("", |(host, _)| host);
    let profile = message!(v2::ParticipantProfile {
        participant: id.0,
        labels: request.labels.clone(),
        identity: request.identity.clone(),
        restart_grace_ms: request.restart_grace_ms,
        collections: request.collections.clone(),
        name: request.name.clone(),
        host: label(&request.labels, HOST).unwrap_or(address).to_lowercase(),
    });
    txn.put(&id, profile);
}

pub(super) fn delete(txn: &mut Txn<'_>, id: ParticipantId) {
    if txn.tables().profiles.get(id).is_some() {
        txn.delete::<v2::ParticipantProfile>(&id);
    }
}

/// Deletes all profiles, before a downgrade to a level whose programs do not know them.
pub(super) fn forget(txn: &mut Txn<'_>) {
    for id in txn.tables().profiles.all.clone().keys() {
        delete(txn, *id);
    }
}
