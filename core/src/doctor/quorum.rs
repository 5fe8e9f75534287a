//! Counts how many more masters may fail, whichever ones they are.

use super::evidence::{Evidence, MasterEvidence, Replication};
use quorate_proto::v2;

/// Whether a master can help to commit a write that needs disk space.
fn can_store(master: &MasterEvidence) -> bool {
    master.may_vote() && master.replication == Replication::Synced && !master.is_full
}

/// Whether one master has just called another. An older program does not say, and is not suspected for that alone.
pub(super) fn reaches(from: &MasterEvidence, to: &MasterEvidence) -> bool {
    let has_called = |observation: &v2::Observation| observation.reaches.contains(&to.member.id);
    from.member.id == to.member.id || from.observation.as_ref().is_none_or(has_called)
}

/// How many more voters may fail. `None`: not even the present ones are known to commit.
pub(super) fn spare_voters(evidence: &Evidence) -> Option<usize> {
    let working = Vec::from_iter(evidence.voters().filter(|it| can_store(it)));
    let quorum = evidence.quorum();

    // The bits of `failed` are positions in `working`. One of the others must be connected to a quorum.
    let survives = |failed: u32| {
        let left = || working.iter().enumerate().filter(|(at, _)| failed & (1 << at) == 0).map(|(_, it)| *it);
        left().any(|leader| left().filter(|it| reaches(leader, it) && reaches(it, leader)).count() >= quorum)
    };

    let fatal = (0..1_u32 << working.len()).filter(|failed| !survives(*failed)).map(u32::count_ones).min();
    (fatal? as usize).checked_sub(1).filter(|_| evidence.has_leader())
}
