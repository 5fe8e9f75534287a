//! Chooses the master whose state replaces what a directory has lost.
//!
//! With a whole log, any state will do that the log can follow. A master with a damaged log may have forgotten its promises, so
//! it needs more, all of it said while it takes no part:
//!
//! * A leader that a majority confirms. Its log has every entry that was or may yet be committed by a forgotten acknowledgement,
//!   so its state must include the whole of that log.
//! * No other voter in a later term. A candidate's term is durable before it asks, so no forgotten vote is of a later term. The
//!   vote of this term goes to the leader, which has won anyway.

use crate::storage::{Identity, damaged::Lost};
use quorate_core::{
    contract::{HardState, LogPosition, Voters},
    types::{Index, NodeId, StorageId, Term},
};
use quorate_proto::{v1::MemberPart, v2::CopyDescription};

/// The answers of the other masters, each with its address.
pub(super) type Answers = [(String, CopyDescription)];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Source {
    pub(super) address: String,
    pub(super) disk_bytes: u64,
    /// The state must include this entry.
    pub(super) index: Index,
    /// What a new log begins with, if one is needed.
    pub(super) promises: Option<(HardState, Voters)>,
}

impl Source {
    /// Whether the state at this position is good enough.
    pub(super) fn admits(&self, at: LogPosition) -> bool {
        at.index >= self.index && self.promises.as_ref().is_none_or(|(promised, _)| at.term == promised.term)
    }
}

/// The possible sources, the best one first.
///
/// # Errors
/// What is missing.
pub(super) fn choose(own: Identity, lost: Lost, answers: &Answers) -> Result<Vec<Source>, String> {
    let Lost::State(index) = lost else { return confirmed_leader(own, answers).map(|source| vec![source]) };

    let mut ahead = Vec::from_iter(answers.iter().filter(|(_, peer)| peer.applied_index >= index.0));
    if ahead.is_empty() {
        return Err(format!("no other master answers that has applied entry {index}"));
    }

    ahead.sort_by_key(|(_, peer)| core::cmp::Reverse(peer.applied_index));
    let sources = ahead.into_iter().map(|(address, peer)| Source {
        address: address.clone(),
        disk_bytes: peer.disk_bytes,
        index,
        promises: None,
    });
    Ok(sources.collect())
}

fn confirmed_leader(own: Identity, answers: &Answers) -> Result<Source, String> {
    let leaders = answers.iter().filter(|(_, peer)| peer.leads);
    let (address, leader) =
        leaders.max_by_key(|(_, peer)| peer.term).ok_or("the other masters have no leader")?;

    let members = &leader.members.as_ref().ok_or("the leader names no members")?.members;
    let known = members.iter().filter(|member| member.storage != 0);
    let directories: Voters = known.map(|member| (NodeId(member.id), StorageId(member.storage))).collect();
    if directories.get(&own.node) != Some(&own.storage) {
        return Err("this directory is no member any more".to_owned());
    }

    let voters = members.iter().filter(|member| member.part() != MemberPart::Learner);
    for voter in voters.map(|member| NodeId(member.id)).filter(|voter| *voter != own.node) {
        let vouches = |peer: &CopyDescription| {
            let is_voter = peer.node == voter.0 && directories.get(&voter) == Some(&StorageId(peer.storage));
            is_voter && peer.has_vote && peer.term <= leader.term
        };
        if !answers.iter().any(|(_, peer)| vouches(peer)) {
            return Err(format!(
                "master {voter} must answer too, because it may hold a vote that this log has lost"
            ));
        }
    }

    let index = Index(leader.last_index);
    let promised = HardState { term: Term(leader.term), vote: Some(NodeId(leader.node)), commit: index };
    Ok(Source {
        address: address.clone(),
        disk_bytes: leader.disk_bytes,
        index,
        promises: Some((promised, directories)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_core::types::ClusterId;
    use quorate_proto::{message, v1 as pb};

    const OWN: Identity = Identity::new(ClusterId(1), NodeId(1), StorageId(11));

    /// The other four of five masters. The first leads in term 7.
    fn answers() -> Vec<(String, CopyDescription)> {
        let member = |id| pb::MemberRecord {
            id,
            storage: 10 + id,
            peer_address: format!("m{id}:1"),
            client_address: format!("m{id}:2"),
            part: MemberPart::Voter.into(),
            ..Default::default()
        };
        let members =
            pb::Membership { members: (1..=5).map(member).collect(), index: 1, ..Default::default() };

        let answer = |node| {
            message!(CopyDescription {
                node: node,
                storage: 10 + node,
                has_vote: true,
                term: 7,
                leads: node == 2,
                last_index: 90,
                applied_index: 80 + node,
                members: Some(members.clone()),
            })
        };
        (2..=5).map(|node| (format!("m{node}"), answer(node))).collect()
    }

    #[test]
    fn a_lost_log_is_replaced_only_by_all_of_the_leaders() {
        let source = choose(OWN, Lost::Log, &answers()).unwrap().remove(0);
        let admits = |term, index| source.admits(LogPosition { term: Term(term), index: Index(index) });

        assert_eq!(source.address, "m2");
        assert!(admits(7, 90) && !admits(7, 89) && !admits(8, 91));
    }

    #[test]
    fn a_lost_log_waits_for_every_voter_that_may_hold_its_vote() {
        let doubts: [fn(&mut CopyDescription); 4] =
            [|it| it.term = 8, |it| it.has_vote = false, |it| it.storage = 99, |it| it.node = 4];
        for doubt in doubts {
            let mut answers = answers();
            doubt(&mut answers[3].1);
            assert!(choose(OWN, Lost::Log, &answers).unwrap_err().contains("master 5"));
        }

        assert!(choose(OWN, Lost::Log, &answers()[1..]).unwrap_err().contains("no leader"));
        choose(Identity { storage: StorageId(99), ..OWN }, Lost::Log, &answers()).unwrap_err();
    }

    #[test]
    fn a_lost_state_needs_only_one_master_that_is_far_enough() {
        let sources = choose(OWN, Lost::State(Index(84)), &answers()[1..]).unwrap();
        assert_eq!(Vec::from_iter(sources.iter().map(|it| &it.address)), ["m5", "m4"]);
        choose(OWN, Lost::State(Index(86)), &answers()).unwrap_err();
    }
}
