//! The program version of each master, and the operator who upgrades and downgrades them.
//!
//! The operator downgrades only when the cluster permits it: the level is held, every master has lowered it, and the master's
//! own data needs no more. After a request to let the level rise, there are no more downgrades, because it is not known when
//! that takes effect.

use super::World;
use crate::{
    common::{endpoint::Endpoint, event::Event, time::MILLISECOND},
    machines::master::Master,
    metrics::{marks::SimMark, situation::Situation},
    oracle::Invariant,
    plan::Operation,
};
use quorate_core::{
    Node,
    identity::DirectoryStatus,
    level::{FEATURE_LEVEL, FIRST_LEVEL, SHIPPED_LEVEL, V2_LEVEL},
    raft::Role,
    state::State,
    types::Index,
};
use std::collections::BTreeSet;

/// The time until a program that is too old is replaced.
const REPLACED_AFTER: u64 = 100 * MILLISECOND;

/// The newest feature level that any node has applied.
pub(super) struct Levels {
    level: u32,
    most: u32,
    at: Index,
    /// The members when the level last rose.
    counted: BTreeSet<usize>,
    /// Whether somebody has requested to let the level rise.
    released: bool,
}

impl Default for Levels {
    fn default() -> Self {
        Self { level: FIRST_LEVEL, most: 0, at: Index(0), counted: BTreeSet::new(), released: false }
    }
}

impl Levels {
    /// The level of a cluster that begins with this state and these masters. There are no more downgrades.
    pub(super) fn of(state: &State, masters: &[usize]) -> Self {
        let (level, most) = (state.feature_level(), state.level_record().most);
        Self { level, most, at: state.index(), counted: masters.iter().copied().collect(), released: true }
    }
}

/// For each feature level, the last true time at which a node that made a step wrote at that level.
#[derive(Default)]
pub(super) struct LevelsInUse {
    at_leaders: [Option<u64>; FEATURE_LEVEL as usize + 1],
    at_any_node: [Option<u64>; FEATURE_LEVEL as usize + 1],
}

impl LevelsInUse {
    /// The lowest level by which a request that was first sent at this time may have been refused. A leader decides that, unless a
    /// master answers `by_any_node`: a stale read, or a request of `quorate.v2` that it cannot forward.
    pub(super) fn lowest_since(&self, time: u64, by_any_node: bool) -> u32 {
        let used = if by_any_node { &self.at_any_node } else { &self.at_leaders };
        (0..FEATURE_LEVEL).find(|level| used[*level as usize] >= Some(time)).unwrap_or(FEATURE_LEVEL)
    }
}

impl World {
    /// Notes the level at which a node writes, before and after its step.
    pub(super) fn note_level_in_use(&mut self, at: usize) {
        let Some(node) = &self.masters[at].node else { return };
        let level = node.state().write_level() as usize;

        self.levels_in_use.at_any_node[level] = Some(self.time);
        if node.raft().role() == Role::Leader {
            self.levels_in_use.at_leaders[level] = Some(self.time);
        }
    }

    /// Checks after a step whether the node is the first to apply another level.
    pub(super) fn follow_level(&mut self, at: usize) {
        if self.only_a_change_holds_level(at) {
            self.ledger.reach(Situation::LevelWaitsForChange);
        }

        let Some(node) = &self.masters[at].node else { return };
        let (level, most, index) =
            (node.state().feature_level(), node.state().level_record().most, node.state().index());
        let old = (self.levels.level, self.levels.most);
        if (level, most) == old || index <= self.levels.at {
            return;
        }
        (self.levels.level, self.levels.most, self.levels.at) = (level, most, index);
        self.line(Endpoint::Master(at as u8), "level", || format!("{level}, held at {most}"));
        if level < old.0 {
            self.marks.hit(SimMark::LevelLowered);
            if level == V2_LEVEL - 1 {
                self.count("level lowered to 9");
            }
        }
        if level > old.0 {
            self.marks.hit(SimMark::LevelRaised);
            let members = self.membership().members();
            self.levels.counted = members.map(|node| node.0 as usize - 1).collect();
            let old = |place: &&usize| self.masters.get(**place).is_some_and(|it| it.program < level);
            let old = self.levels.counted.iter().find(old).copied();
            self.ledger.check(Invariant::LevelKnown, old.is_none(), || {
                format!("the level is {level}, and the program of node {} knows less", old.unwrap_or(0) + 1)
            });
        }
    }

    /// Whether a leader is changing the members while their programs all know a higher level, and that of another machine does not.
    fn only_a_change_holds_level(&self, at: usize) -> bool {
        let Some(raft) = self.masters[at].node.as_ref().map(Node::raft) else { return false };
        if raft.role() != Role::Leader || !raft.is_changing() {
            return false;
        }

        let old = Vec::from_iter(self.masters.iter().filter(|it| it.program <= self.levels.level));
        !old.is_empty() && old.iter().all(|it| raft.membership().members().all(|member| member != it.id))
    }

    /// Gives a master another program, if a reasonable operator would do that. Returns whether it did.
    pub(super) fn replace_program(&mut self, place: u8, level: u32, ends: u64) -> bool {
        let master = &self.masters[usize::from(place)];
        let upgrade = level > master.program;
        if !upgrade && !self.may_go_back(usize::from(place), level) {
            self.marks.hit_if(level < master.program, SimMark::ProgramKept);
            return false;
        }
        self.marks.hit(if upgrade { SimMark::ProgramNewer } else { SimMark::ProgramOlder });
        self.masters[usize::from(place)].program = level;
        self.line(Endpoint::Master(place), "program", || format!("of level {level}"));
        self.down(place, false, ends)
    }

    fn may_go_back(&self, place: usize, level: u32) -> bool {
        let master = &self.masters[place];
        let Some(node) = &master.node else { return false };
        let lowered = self.levels.most == level && self.levels.level == level && !self.levels.released;
        level < master.program
            && lowered
            && node.state().index() >= self.levels.at
            && node.data_level() <= level
            && !master.rolled
    }

    /// Upgrades a master whose program is too old for the cluster. In half of the runs, new machines are forgotten.
    pub(super) fn fit_program(&mut self, at: usize) {
        let (level, master) = (self.levels.level, &mut self.masters[at]);
        let is_new = master.joins.is_some() && master.run == 0 && !self.levels.counted.contains(&at);
        if master.program < level && !(is_new && self.plan.seed.is_multiple_of(2)) {
            self.marks.hit(SimMark::ProgramFitted);
            master.program = level;
        }
    }

    /// Handles a master that has stopped because its program is too old.
    pub(super) fn too_old(&mut self, place: u8) {
        let at = usize::from(place);
        // This is expected for members that were added later, and for those whose directory was replaced by an old copy.
        let raised = !self.levels.counted.is_empty();
        let expected = (raised && !self.levels.counted.contains(&at)) || self.masters[at].rolled;
        self.marks.hit(SimMark::ProgramTooOld);
        self.ledger.check(Invariant::LevelKnown, expected, || {
            format!("node {} was a member when the level rose, and its program is too old", at + 1)
        });
        let master = &mut self.masters[at];
        master.program = FEATURE_LEVEL;
        let run = master.run;
        self.queue.push(self.time + REPLACED_AFTER, Event::StartMaster { master: place, run });
    }

    /// Whether a reasonable operator would make this request now. If so, the request follows.
    pub(super) fn may_hold(&mut self, most: u32) -> bool {
        if most != 0 {
            return true;
        }
        let may = self.masters.iter().all(|master| master.program >= SHIPPED_LEVEL);
        self.levels.released |= may;
        may
    }

    /// Whether to skip the next operation of a client because it would let the level rise too early.
    pub(super) fn skips_level(&mut self, operation: &Operation) -> bool {
        let Operation::HoldLevel { most } = operation else { return false };
        let skips = !self.may_hold(*most);
        self.marks.hit_if(skips, SimMark::ReleaseSkipped);
        skips
    }

    /// A leader that leaves records of dropped collections, or of participants, which are all silent in the end.
    pub(super) fn uncleaned(&self) -> Option<String> {
        let leader = self.masters[usize::from(self.leader()?)].node.as_ref()?;
        // Not asked of the state: that may be wrong about it.
        let state = leader.state();
        let dropped = state.collections().filter(|it| it.dropped).count()
            + state.partitions().filter(|it| it.dropped).count();
        let silent = state.participants().count();
        (dropped + silent > 0).then(|| {
            format!("{dropped} dropped collections and partitions and {silent} participants are left")
        })
    }

    /// What is wrong with the feature level at present.
    pub(super) fn level_due(&self) -> Option<String> {
        let level = self.levels.level;
        let most = if self.levels.most == 0 { FEATURE_LEVEL } else { self.levels.most };
        let all: BTreeSet<usize> = self.membership().members().map(|node| node.0 as usize - 1).collect();
        let heard = |place: &usize| {
            // A leader does not count masters that do not take part or have lost their directory.
            let hears = |it: &&Master| {
                let takes_part = it
                    .node
                    .as_ref()
                    .is_some_and(|node| *node.identity().standing() == DirectoryStatus::Member);
                !it.outside && it.intact() && takes_part && self.hears_its_leader(it)
            };
            self.masters.get(*place).filter(hears).map(|it| it.program)
        };
        // The highest level that all programs know, if the leader has heard from all members.
        let known = all.iter().map(heard).min().flatten().map_or(level, |known| known.min(most));
        if level > most || level < known {
            return Some(format!("the feature level is {level}, and is to be {known}"));
        }
        let behind = self.masters.iter().find(|master| {
            let needs = master.node.as_ref().map_or(0, Node::data_level);
            // A master whose directory was lost or outdated need not lower its level.
            !master.outside && master.intact() && needs > level && all.contains(&usize::from(master.place))
        });
        behind.map(|master| format!("the data of node {} needs more than level {level}", master.id))
    }

    /// Whether the level cannot rise this far, for example because one of the founders is never heard.
    pub(super) fn stays_below(&self, level: u32) -> bool {
        self.levels.level < level && self.level_due().is_none()
    }
}
