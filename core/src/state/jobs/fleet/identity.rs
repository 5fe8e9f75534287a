//! An executor's identity is the id of its data directory. The oldest registration of a directory *owns* it: only
//! that registration uses the directory's volumes and local resources, and the next one inherits them when it ends.
//!
//! Two machines share an id if one has a copy of the other's directory. The copy gets a new id in two cases:
//!
//! * It registers empty-handed, under a name and an address that both differ from the known ones.
//! * The owner repeats the id of the later registration in a heartbeat. A process that has been restarted cannot
//!   do that, however late its heartbeats arrive.

use super::{aside, results};
use crate::{
    mark::{self, CodePath},
    state::jobs::{
        lifecycle::resources,
        tables::{Tables, Txn, resources::StrandedBy},
    },
    types::ExecutorId,
};
use quorate_proto::{message, v1 as pb, v2};

/// The bits of a directory id.
const DIRECTORY_BITS: u32 = 48;

/// Whether a registering executor has only the id of a known data directory, as a machine from an image does. Returns
/// the last known registration of that directory, or 0 if only its volumes or files are known.
pub(super) fn empty_copy_of(tables: &Tables, request: &v2::RegisterExecutorRequest) -> Option<u64> {
    let new = request.released.as_ref()?;
    // A result stays on the disk after the masters have recorded it, so an image may contain old ones.
    let has_results = request.results.iter().any(|it| results::is_awaited(tables, new.directory, it));
    let has_work = has_results || !request.running.is_empty();
    if has_work || request.has_files || !request.volumes.is_empty() {
        return None;
    }

    let fleet = &tables.fleet;
    let registered = fleet.with_directory(new.directory).map(|it| (it.id, &it.name, Some(&it.address)));
    let drained = fleet.all_drained().filter(|it| it.directory == new.directory);
    let lost = fleet.lost.values().filter(|it| it.directory == new.directory);
    let volume = tables.volumes.in_directory(new.directory).next();

    let mut known = Vec::from_iter(registered);
    known.extend(drained.map(|it| (it.executor, &it.name, Some(&it.address))));
    known.extend(lost.map(|it| (it.executor, &it.name, Some(&it.address))));
    known.extend(volume.map(|(_, volume)| (0, &volume.executor_name, None)));

    let is_known =
        known.iter().any(|(_, name, address)| **name == new.name || *address == Some(&new.address));
    // Only the first request of a process says whether it has files now.
    let lacks_files = new.ended_executor == 0
        && !tables.resources.stranded_by(StrandedBy::Directory(new.directory)).is_empty();
    known.first().map(|(id, ..)| *id).or(lacks_files.then_some(0)).filter(|_| !is_known)
}

/// The id that a running executor was given as a copy, if it registers again before it has heard of that.
pub(super) fn unheard_directory(tables: &Tables, new: &pb::RegisterExecutorRequest) -> Option<u64> {
    let ended = ExecutorId(new.ended_executor);
    let registered = tables.fleet.get(ended).map(|it| (&it.name, &it.address, it.directory));
    let (name, address, directory) = registered
        .or_else(|| tables.fleet.lost.get(&ended).map(|it| (&it.name, &it.address, it.directory)))?;

    ((name, address) == (&new.name, &new.address) && ![0, new.directory].contains(&directory))
        .then_some(directory)
}

/// An id for the data directory of a copy. The incarnation is random, and the index makes the id unique even if an
/// executor does not draw it well.
pub(super) fn new_directory(txn: &Txn<'_>, incarnation: u64) -> u64 {
    mark::reach(CodePath::DirectoryCopied);
    let mixed = (incarnation ^ txn.index.0.rotate_left(32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed >> (u64::BITS - DIRECTORY_BITS)).max(1)
}

/// Records the identity of an executor that has registered below the feature level of identities.
pub(super) fn identify(txn: &mut Txn<'_>, id: ExecutorId, directory: u64, version: String) {
    txn.put(&id, message!(v2::ExecutorIdentity { executor: id.0, version: version }));

    // A registration from feature level 1 has no directory. Placement looks at the executor because it is written.
    let Some(executor) = txn.tables().fleet.get(id).cloned() else { return };
    let directory = if executor.directory == 0 { directory } else { executor.directory };
    txn.put(&id, pb::Executor { directory, ..executor });
    resources::inherit(txn, directory);
}

/// The newest later registration of the directory that an executor owns.
pub(crate) fn rival(tables: &Tables, owner: &pb::Executor) -> Option<ExecutorId> {
    rivals(tables, owner).last()
}

fn rivals<'a>(tables: &'a Tables, owner: &'a pb::Executor) -> impl Iterator<Item = ExecutorId> {
    let fleet = &tables.fleet;
    let is_owner = fleet.owner(owner.directory).is_some_and(|it| it.id == owner.id);
    let later = is_owner.then(|| fleet.with_directory(owner.directory).skip(1)).into_iter().flatten();
    later.map(|it| ExecutorId(it.id)).filter(|id| fleet.identities.contains_key(id))
}

/// The registrations that are copies, if the owner of their directory has seen `rival`.
pub(super) fn copies(tables: &Tables, owner: &pb::Executor, rival: ExecutorId) -> Vec<ExecutorId> {
    if rival.0 == 0 { Vec::new() } else { rivals(tables, owner).filter(|id| *id <= rival).collect() }
}

/// Gives each copy an id of its own.
pub(super) fn separate_copies(txn: &mut Txn<'_>, owner: &pb::Executor, rival: ExecutorId) {
    let copies = copies(txn.tables(), owner, rival);
    for &id in &copies {
        let Some(copy) = txn.tables().fleet.get(id).cloned() else { continue };
        let directory = new_directory(txn, copy.incarnation);
        txn.put(&id, pb::Executor { directory, ..copy });
        txn.edit(&id, |identity: &mut v2::ExecutorIdentity| identity.copy_of = owner.id);
    }

    // Each of them was closed when a later one looked like its restart.
    for &id in copies.iter().chain((!copies.is_empty()).then_some(&ExecutorId(owner.id))) {
        if !aside::is_deaf(txn, id) {
            aside::open(txn, id);
        }
    }
}
