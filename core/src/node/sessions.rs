//! Closes sessions that nobody uses: those whose clients left before they got the id, and idle ones when there are too many.

use super::Node;
use crate::{
    command::LogCommand,
    contract::Lane,
    limits::SESSIONS_COMING,
    mark::{self, CodePath},
    raft::Role,
    types::SessionId,
};
use quorate_proto::v1::{self as pb, client_reply, client_request::Body, envelope};

impl Node {
    /// Handles an answer that nobody waits for any more. If it has opened a session, no client knows the id, so it is closed.
    pub(super) fn close_unclaimed(&mut self, reply: &pb::ClientReply) {
        let Some(client_reply::Body::OpenSession(opened)) = &reply.body else { return };
        mark::reach(CodePath::SessionUnclaimed);

        let session = opened.session;
        if self.raft.role() == Role::Leader {
            self.propose_internal(LogCommand::CloseSession { session: SessionId(session) });
        } else if let Some(leader) = self.raft.leader() {
            let close = Body::CloseSession(pb::CloseSessionRequest { session });
            let request = Some(pb::ClientRequest { body: Some(close) });
            let caller = Some(pb::Caller { master: true, ..Default::default() });
            let forward = pb::ForwardRequest { id: self.waiting.token(), request, caller };
            self.send(leader, Lane::Data, envelope::Body::Forward(forward));
        }
    }

    /// A leader is about to open a session. If there are too many, it first closes the one that has been idle for longest, so
    /// that vanished clients do not keep others out.
    pub(super) fn close_idle_session(&mut self) {
        let coming = self.waiting.proposed().min(SESSIONS_COMING);
        let quiet = self.lead.as_ref().and_then(|lead| lead.idle_session(self.now.time, coming));
        let Some(lease) = quiet else { return };

        if self.propose(LogCommand::ExpireLeases { leases: vec![lease] }).is_ok()
            && let Some(lead) = &mut self.lead
        {
            lead.let_go(lease);
        }
    }
}
