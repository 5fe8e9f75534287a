//! Requests that need no leader.

use super::{Node, refuse::refusal};
use crate::{
    command::keys,
    mark::{self, CodePath},
    query::{Query, Response},
};
use quorate_proto::v1::{self as pb, client_reply};

impl Node {
    /// Answers requests about this node itself, and reads that may be stale. `None`: the request needs the leader.
    pub(super) fn answer_locally(
        &self,
        caller: &pb::Caller,
        query: Query<'_>,
    ) -> Result<Option<Response>, pb::Refusal> {
        let body = match query {
            Query::Status(_) => client_reply::Body::Status(self.status()),
            Query::GetLeader(_) => {
                let leader = self.raft.leader();
                let address = leader.and_then(|leader| self.addresses().remove(&leader));
                client_reply::Body::GetLeader(pb::GetLeaderReply {
                    leader: leader.map_or(0, |leader| leader.0),
                    client_address: address.map_or_else(String::new, |address| address.client),
                    term: self.raft.term().0,
                })
            }
            Query::ListMembers(pb::ListMembersRequest { stale: true }) => {
                client_reply::Body::ListMembers(self.list_members())
            }
            Query::Get(pb::GetRequest { stale: true, .. })
            | Query::List(pb::ListRequest { stale: true, .. })
            | Query::GetJob(pb::GetJobRequest { stale: true, .. }) => {
                return self.read_stale(caller, query);
            }
            Query::Keys(call) if call.is_serializable() => {
                keys::check(call, false)?;
                return self.read_stale(caller, query);
            }
            _ => return Ok(None),
        };

        Ok(Some(pb::ClientReply { index: self.state.index().0, body: Some(body) }.into()))
    }

    fn read_stale(&self, caller: &pb::Caller, query: Query<'_>) -> Result<Option<Response>, pb::Refusal> {
        mark::reach_if(!self.is_serving(), CodePath::ReadAlarmed);
        match self.health.alarm() {
            None => Ok(Some(self.state.query_as(caller, query, self.state.time()))),
            Some(alarm) => Err(refusal(pb::RefusalCode::Unavailable, alarm.to_owned())),
        }
    }
}
