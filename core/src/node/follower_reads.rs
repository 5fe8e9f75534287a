//! A follower answers linearizable reads of keys from its own state (Ongaro's dissertation, section 6.4).
//!
//! All reads of one step share one question to the leader: which index is committed? The leader answers once a majority has
//! confirmed that it leads. So the work of a read, and the disk that it needs, are those of the master that the client talks to.

use super::{
    Node, Refused,
    callers::Caller,
    compat,
    question::Question,
    waiting::{Forwarded, Read, Requester, WaitsFor},
    wire::Request,
};
use crate::{
    contract::Lane,
    level::FOLLOWER_READS_LEVEL,
    mark::{self, CodePath},
    query::Query,
    types::{Index, NodeId},
};
use quorate_proto::v1::{self as pb, RefusalReason, client_reply, envelope, keys_request::Call};

/// Whether a request reads keys and nothing else. How long a lease lasts, only the leader knows.
fn reads_keys(query: Query<'_>) -> bool {
    matches!(query, Query::Keys(keys) if matches!(keys.call, Some(Call::Txn(_))) && keys.only_reads())
}

impl Node {
    /// The leader, if another node leads and can be asked for an index.
    fn index_source(&self) -> Option<NodeId> {
        let leader = self.raft.leader().filter(|_| self.lead.is_none() && !self.raft.has_lost_leader())?;
        let level = self.config.level.min(self.peers.level(leader)?);
        (level >= FOLLOWER_READS_LEVEL).then_some(leader)
    }

    /// Takes on a request at a node that does not lead: keeps a read of keys here, and forwards anything else.
    pub(super) fn read_or_forward(
        &mut self,
        requester: Requester,
        caller: Caller,
        request: Request,
    ) -> Result<(), Refused> {
        let can_read = matches!(requester, Requester::Client(_)) && self.index_source().is_some();
        if !can_read || !reads_keys(request.query()) {
            return self.forward(requester, &caller, request);
        }

        let token = self.waiting.token();
        let read = Read { requester, caller, question: Question::Request(request), heard: self.now.time };
        self.waiting.reads.insert(token, read);
        self.waiting.unasked.push(token);
        self.wait(WaitsFor::Read(token), requester);
        Ok(())
    }

    /// Asks the leader for the index of the reads that have arrived since the last question.
    pub(super) fn ask_for_index(&mut self) {
        if self.waiting.unasked.is_empty() {
            return;
        }

        let reads = core::mem::take(&mut self.waiting.unasked);
        let Some(leader) = self.index_source() else { return self.forward_reads(reads) };
        mark::reach_if(reads.len() > 1, CodePath::ReadIndexShared);

        let id = self.waiting.token();
        let question = Forwarded { leader, key: None, opens_session: false, is_unrepeatable: false };
        self.waiting.forwarded.insert(id, question);
        self.waiting.sharing.insert(id, reads);
        self.wait(WaitsFor::Forwarded(id), Requester::Peer { node: self.config.node, id });

        let body = envelope::Body::Forward(compat::read_index_request(id));
        self.send(leader, Lane::Data, body);
    }

    /// A follower asks this node for an index.
    pub(super) fn index_asked(&mut self, requester: Requester) {
        if let Err(why) = self.read_for(requester, Caller(None), Question::Index) {
            self.refuse_unproposed(requester, why);
        }
    }

    /// The answer to a follower whose question is confirmed. It is told the commit index first, so that it has applied that much
    /// when the answer arrives.
    pub(super) fn read_index_for(&mut self, requester: Requester, index: Index) -> pb::ClientReply {
        if let Requester::Peer { node, .. } = requester {
            self.raft.tell_commit(node);
            self.drain_raft();
        }
        pb::ClientReply { index: index.0, body: None }
    }

    /// The leader has answered the question of these reads. A follower that is behind does not make them wait until it has caught
    /// up, but leaves them to the leader.
    pub(super) fn index_answered(&mut self, reads: Vec<u64>, reply: &pb::ClientReply, reason: RefusalReason) {
        let index = Index(reply.index);

        if let Some(client_reply::Body::Refusal(_)) = reply.body {
            for token in reads {
                if let Some(requester) = self.waiting.take(WaitsFor::Read(token)) {
                    self.answer_with(requester, reply.clone(), reason);
                }
            }
        } else if self.is_serving() && self.state.index() >= index {
            mark::reach(CodePath::ReadAtFollower);
            reads.into_iter().for_each(|token| self.read_confirmed(token, index));
            self.serve_confirmed();
        } else {
            mark::reach(CodePath::ReadLeftToLeader);
            self.forward_reads(reads);
        }
    }

    /// Forwards those of these reads that still wait. Each keeps its deadline.
    fn forward_reads(&mut self, reads: Vec<u64>) {
        for token in reads {
            let Some(Read { requester, caller, question, heard }) = self.waiting.reads.remove(&token) else {
                continue;
            };
            let Question::Request(request) = question else {
                unreachable!("a follower keeps only reads of keys")
            };

            match self.forward(requester, &caller, request) {
                Ok(()) => self.waiting.pass_deadline_on(token, heard + self.config.timing.request_timeout),
                Err(why) => self.refuse_unproposed(requester, why),
            }
        }
    }
}
