//! Masters without disk space: the operator who clears their alarms at the end, and the alarms that a recovered cluster may still have.

use super::{World, recoverable::kept_out};
use crate::{
    common::event::Event, machines::master::Master, oracle::disk_space::without_room, plan::Operation,
    workloads::client::Client,
};
use quorate_core::{
    Node,
    types::{Index, NodeId},
};
use quorate_proto::v1 as pb;

impl World {
    /// A member that lacks disk space.
    pub(super) fn short_of_room(&self) -> Option<String> {
        let node = without_room(self.newest()?.state()).next()?;
        Some(format!("node {node} has no more room"))
    }

    /// Lets a client clear all disk space alarms: one that is idle, or else one without urgent operations. All may be busy with
    /// requests that are refused for lack of disk space.
    pub(super) fn disarm_alarms(&mut self) {
        if self.short_of_room().is_none() {
            return;
        }
        let calm = |client: &Client| client.urgent.is_empty();
        let idle = self.clients.iter().position(|client| client.busy.is_none() && calm(client));
        if let Some(place) = idle.or_else(|| self.clients.iter().position(calm)) {
            self.clients[place].urgent.push_back(Operation::DisarmAlarm { master: None });
            self.queue.push(self.time, Event::ClientNext { client: place as u8 });
        }
    }

    /// Lets a client open all drained executors, so that removed ones return.
    pub(super) fn open_executors(&mut self) {
        let Some(state) = self.newest().map(Node::state) else { return };
        let all = kept_out(state);
        let idle = |client: &Client| client.busy.is_none() && client.urgent.is_empty();
        let Some(place) = self.clients.iter().position(idle).filter(|_| !all.is_empty()) else { return };
        for executor in all {
            self.clients[place].urgent.push_back(Operation::OpenExecutor { executor });
        }
        self.queue.push(self.time, Event::ClientNext { client: place as u8 });
    }

    /// How many alarms of a master are justified in a recovered cluster. These concern masters whose hash was made wrong, or
    /// that differ from a majority with wrong hashes; the master's own divergence, if nobody restarts it; and disk space of
    /// nodes that are no members, or whose cleared alarm it does not know of yet.
    pub(super) fn tolerated(&self, master: &Master, node: &Node) -> usize {
        let (place, term) = (usize::from(master.place), node.raft().term());
        let wronged = |node: NodeId| {
            self.masters.iter().any(|it| it.id == node && self.wronged.contains(&usize::from(it.place)))
        };
        // Only the oracles know which hash is correct.
        let misjudged =
            |index: Index| self.oracles.is_none() || self.misjudged.contains(&(place, term, index));
        let right = |(other, index): &(NodeId, Index)| wronged(*other) || misjudged(*index);
        let raised =
            |other: NodeId| node.state().alarms().any(|alarm| alarm.node == other.0 && is_about_state(alarm));
        let differing = node.raft().differing().filter(|it| right(it) && !raised(it.0)).count();
        // The alarm may come from an earlier leader.
        let misjudged = |index: u64| self.misjudged.iter().any(|(.., at)| at.0 == index);
        let said = node.state().alarms().filter(|alarm| is_about_state(alarm));
        let said = said
            .filter(|it| wronged(NodeId(it.node)) || misjudged(it.index) || self.oracles.is_none())
            .count();
        // A master that is cut off reports for whom it waits, and so does the rest of a cluster without a majority.
        let alone = master.outside || self.excused.is_some();
        let waits = usize::from(alone && node.waits_for_majority());
        let diverged = usize::from(master.outside && node.divergence().is_some());
        let newest = self.newest().map(|newest| newest.state().index());
        let behind = master.outside || newest.is_some_and(|newest| node.state().index() < newest);
        let all = node.state().alarms().filter(|alarm| !is_about_state(alarm)).count();
        let room = if behind { all } else { all - without_room(node.state()).count() };
        differing + said + diverged + room + waits
    }

    /// A member whose state differs according to the leader, without an alarm about it.
    pub(super) fn diverged_without_alarm(&self) -> Option<String> {
        let node = self.masters.get(usize::from(self.leader()?))?.node.as_ref()?;
        let silent = |other: NodeId| node.state().alarms().all(|alarm| alarm.node != other.0);
        let member =
            |other: NodeId| node.state().members().is_some_and(|members| members.get(other).is_some());
        let (other, at) = node.raft().differing().find(|(other, _)| silent(*other) && member(*other))?;
        Some(format!("the state of node {other} differs at {at}, and no alarm says so"))
    }
}

fn is_about_state(alarm: &pb::Alarm) -> bool {
    alarm.kind() == pb::AlarmKind::Differs
}
