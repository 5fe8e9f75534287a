//! Starts and upgrades a user's application when all masters have it, and stops a master that lacks it.

use super::{Node, waiting::Waiting};
use crate::{
    command::{LogCommand, Purpose},
    contract::StopReason,
    level::APPLICATION_LEVEL,
    limits::APPLICATION_RETRY_MS,
    mark::{self, CodePath},
    query::Response,
    refuse::precondition,
    trace::ClusterEvent,
    types::{Index, NodeId, Time},
};
use core::time::Duration;
use quorate_proto::{message, v1 as pb, v2};

/// What a leader remembers about the application's next version.
#[derive(Clone, Debug, Default)]
pub(super) struct Upgrade {
    /// When the other masters are next asked for their applications.
    probe_at: Time,
    /// Why the trial of the next version has failed, and when it is repeated.
    failure: Option<(String, Time)>,
}

impl Node {
    fn own_application(&self) -> Option<v2::ApplicationVersion> {
        let own = self.state.hosted()?;
        Some(message!(v2::ApplicationVersion { name: own.name().to_owned(), version: own.version() }))
    }

    /// Stops the node, because only a program with another application can apply the entry at `index`.
    pub(super) fn stop_for_application(&mut self, index: Index, message: String) {
        // The state may lack the entry, so nothing is answered from it.
        self.waiting = Waiting::default();
        self.stop(StopReason::UnknownEntry { index, message });
    }

    /// Handles a probe from another master.
    pub(super) fn application_probed(&mut self, head: &pb::Envelope, probe: v2::ApplicationProbe) {
        let from = NodeId(head.from);
        if self.identity.carried().get(&from).is_none_or(|storage| storage.0 != head.storage) {
            return;
        }

        self.peers.applications.insert(from, probe.application);
        if probe.ask && self.shares_v2_with(from) {
            self.send_probe(from, false);
        }
    }

    fn send_probe(&mut self, to: NodeId, ask: bool) {
        let probe = message!(v2::ApplicationProbe { application: self.own_application(), ask: ask });
        self.send_v2(to, v2::envelope::Body::ApplicationProbe(probe));
    }

    fn member_ids(&self) -> Vec<NodeId> {
        self.state.members().iter().flat_map(|members| members.membership().members()).collect()
    }

    /// For each member, its application. The outer `None` means that the member has not said.
    fn member_applications(&self) -> impl Iterator<Item = (NodeId, Option<Option<v2::ApplicationVersion>>)> {
        self.member_ids().into_iter().map(|node| match node == self.config.node {
            true => (node, Some(self.own_application())),
            false => (node, self.peers.applications.get(&node).cloned()),
        })
    }

    /// The highest version of this node's application that all members have.
    fn shared_application_version(&self) -> Option<u32> {
        let own = self.state.hosted().filter(|_| !self.raft.is_changing())?;
        let versions = self.member_applications().map(|(_, known)| {
            known.flatten().filter(|it| it.name == own.name()).map(|it| it.version.min(own.version()))
        });
        versions.min().flatten()
    }

    /// As a leader that has an application: asks the others for theirs, and proposes the version that all have.
    pub(super) fn lead_application(&mut self) {
        let now = self.now.time;
        let Some(lead) = self.lead.as_ref().filter(|lead| lead.is_ready(now)) else { return };
        let may_propose = lead.can_propose(Purpose::ApplicationVersion);
        if self.state.write_level() < APPLICATION_LEVEL {
            return;
        }

        if self.upgrade.probe_at <= now {
            self.upgrade.probe_at = now + self.config.timing.election_min;
            for peer in self.member_ids() {
                if self.peers.level(peer).is_some_and(|level| level >= APPLICATION_LEVEL) {
                    self.send_probe(peer, true);
                }
            }
        }

        let running = self.state.application().map_or(0, |it| it.version);
        let is_newer = self.state.hosted().is_some_and(|own| own.version() > running);
        let is_resting = self.upgrade.failure.as_ref().is_some_and(|(_, until)| now < *until);
        if is_newer
            && may_propose
            && !is_resting
            && let Some(version) = self.shared_application_version().filter(|version| *version > running)
        {
            self.propose_application(version);
        }
    }

    fn propose_application(&mut self, version: u32) {
        let Some((own, lead)) = self.state.hosted().zip(self.lead.as_ref()) else { return };
        let name = own.name().to_owned();

        match self.state.try_application_version(version, lead.time(self.now.time), self.now.wall_ms) {
            Ok(()) => {
                self.upgrade.failure = None;
                self.propose_tracked(
                    Purpose::ApplicationVersion,
                    LogCommand::SetApplication { name, version },
                );
            }
            Err(failure) => {
                let retry_at = self.now.time + Duration::from_millis(APPLICATION_RETRY_MS);
                self.upgrade.failure = Some((failure.clone(), retry_at));

                let event =
                    message!(v2::FailingTimer { key: format!("upgrade/{version}"), failure: failure });
                self.trace(ClusterEvent::ApplicationEventFailed(Box::new(event)));
            }
        }
    }

    /// The refusal of a request while this leader has an application that the cluster has not started.
    pub(super) fn require_application(&self) -> Result<(), pb::Refusal> {
        let Some(own) = self.state.hosted().filter(|_| self.state.application().is_none()) else {
            return Ok(());
        };
        if let Some(refusal) = self.lacks_level(APPLICATION_LEVEL) {
            return Err(refusal);
        }

        let waits = format!("the application {} has not started", own.name());
        if let Some((failure, _)) = &self.upgrade.failure {
            return Err(precondition(format!("{waits}: {failure}")));
        }

        let mut silent = Vec::new();
        for (node, known) in self.member_applications() {
            match known {
                None => silent.push(node.to_string()),
                Some(Some(other)) if other.name == own.name() => {}
                Some(_) => {
                    return Err(precondition(format!("{waits}, because master {node} does not have it")));
                }
            }
        }
        Err(match silent.is_empty() {
            true => self.unavailable(&format!("{waits} yet")),
            false => {
                self.unavailable(&format!("{waits}, because master {} has not answered", silent.join(", ")))
            }
        })
    }

    /// Runs the trial of a client's command, and replaces the command with its refusal if it fails.
    pub(super) fn try_application_call(
        &self,
        caller: &pb::Caller,
        command: &mut LogCommand,
    ) -> Result<(), pb::Refusal> {
        let (Some(lead), LogCommand::CallApplication { request, user }) = (&self.lead, &mut *command) else {
            return Ok(());
        };
        user.clone_from(&caller.user);

        let now = lead.time(self.now.time);
        let trial = self.require_application();
        match trial.and_then(|()| self.state.try_application_call(request, user, now, self.now.wall_ms)) {
            Ok(()) => {}
            Err(refusal) if refusal.code() == pb::RefusalCode::Unavailable => return Err(refusal),
            Err(refusal) => {
                mark::reach(CodePath::ApplicationCallRefused);
                *command = LogCommand::RefuseApplicationCall { refusal };
            }
        }
        Ok(())
    }

    /// The application's status, with what only the leader knows.
    pub(super) fn application_status(&self) -> Response {
        let mut status = self.state.application_status();
        if self.state.hosted().is_some() {
            let masters = self.member_applications().filter_map(|(node, known)| {
                Some(message!(v2::MasterApplication { node: node.0, application: known? }))
            });
            status.masters = masters.collect();
        }
        status.upgrade_failure = self.upgrade.failure.iter().map(|(failure, _)| failure.as_str()).collect();

        let tail = message!(v2::ReplyTail { application: Some(Box::new(status)) });
        Response::new(pb::ClientReply { index: self.state.index().0, body: None }, tail)
    }
}
