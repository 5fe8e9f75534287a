//! Questions that change nothing: reads, rights, and what a leader has to propose.

use super::State;
use crate::{
    command::{LogCommand, Purpose, jobs, sources},
    query::{Query, Response},
    refuse::invalid,
    state::{
        feature::Timers,
        rights::{Rights, Verdict},
        shared::View,
    },
    types::{ClusterTime, SessionId},
};
use pb::client_request::Body as Request;
use quorate_proto::{v1 as pb, v2};

impl State {
    /// Answers a request that only reads. `index` of the reply is the applied index.
    #[must_use]
    pub fn query(&self, request: &pb::ClientRequest) -> pb::ClientReply {
        self.query_at(request, self.contents.time)
    }

    /// Like [`query`](Self::query), with waiting times counted from this cluster time.
    #[must_use]
    pub fn query_at(&self, request: &pb::ClientRequest, time: ClusterTime) -> pb::ClientReply {
        self.query_with(self.access().all_rights(), Query::from_v1(request.body.as_ref()), time).reply
    }

    /// Answers a request of `quorate.v2` that only reads, with the tail of the answer.
    #[must_use]
    pub fn query_v2(&self, request: &v2::Request) -> (pb::ClientReply, v2::ReplyTail) {
        let query = Query::from_v2(request.body.as_ref());
        let Response { reply, tail } = self.query_with(self.access().all_rights(), query, self.contents.time);

        let mut tail = tail.map(|tail| *tail).unwrap_or_default();
        self.add_tail(&reply, &mut tail);
        (reply, tail)
    }

    /// Answers a caller who [may ask](Self::may_query): lists have only what the caller may read. The tail is
    /// complete only after [`add_tail`](Self::add_tail).
    pub(crate) fn query_as(&self, caller: &pb::Caller, query: Query<'_>, time: ClusterTime) -> Response {
        match self.access().rights(caller) {
            Ok(rights) => self.query_with(rights, query, time),
            Err(refusal) => self.reply(Err(refusal)).into(),
        }
    }

    fn query_with(&self, rights: Rights<'_>, query: Query<'_>, time: ClusterTime) -> Response {
        let view = self.view();
        let mut tail = v2::ReplyTail::default();

        let features = self.tables.features();
        let body = features
            .iter()
            .find_map(|feature| feature.query(&view, &rights, time, query, &mut tail))
            .unwrap_or_else(|| Err(invalid("body is of no request that only reads".to_owned())))
            .unwrap_or_else(|refusal| Some(pb::client_reply::Body::Refusal(refusal)));
        Response::new(pb::ClientReply { index: self.index().0, body }, tail)
    }

    /// What an answer that was just read from this state has no field for.
    #[must_use]
    pub fn tail_of(&self, reply: &pb::ClientReply) -> v2::ReplyTail {
        let mut tail = v2::ReplyTail::default();
        self.add_tail(reply, &mut tail);
        tail
    }

    pub(crate) fn add_tail(&self, reply: &pb::ClientReply, tail: &mut v2::ReplyTail) {
        let Some(body) = &reply.body else { return };
        for feature in self.tables.features() {
            feature.add_tail(body, tail);
        }
    }

    /// Whether a caller may make a change to this state.
    pub(crate) fn may_change(&self, caller: &pb::Caller, command: &LogCommand) -> Verdict {
        self.authorize(caller, |view, rights| {
            self.tables.feature_of(command).authorize_command(view, rights, command)
        })
    }

    /// Whether a caller may be given the response to a query.
    pub(crate) fn may_query(&self, caller: &pb::Caller, query: Query<'_>) -> Verdict {
        self.authorize(caller, |view, rights| {
            self.tables.features().iter().find_map(|feature| feature.authorize_query(view, rights, query))
        })
    }

    /// Whether a caller may make a request that does not become an entry of the log, or that goes into the log unchanged.
    ///
    /// # Errors
    /// The right that is missing.
    pub fn may_ask(&self, caller: &pb::Caller, request: &Request) -> Verdict {
        match request {
            Request::ApplyJob(_) | Request::ControlJob(_) | Request::RunJob(_) => {
                self.may_change(caller, &jobs::command(request.clone()))
            }
            Request::ChangeSources(_) | Request::RegisterWorker(_) | Request::LeaveWorker(_) => {
                self.may_change(caller, &sources::command(request.clone()))
            }
            other => self.may_query(caller, Query::from_v1(Some(other))),
        }
    }

    /// Whether a caller may make changes in a session, and see its answers.
    pub(crate) fn may_use(&self, caller: &pb::Caller, session: SessionId) -> Verdict {
        self.view().require_own_session(&self.access().rights(caller)?, session)
    }

    /// Asks for a verdict on the caller's rights. What no feature decides needs the role root.
    fn authorize(
        &self,
        caller: &pb::Caller,
        ask: impl Fn(&View<'_>, &Rights<'_>) -> Option<Verdict>,
    ) -> Verdict {
        let rights = self.access().rights(caller)?;
        if rights.unlimited {
            return Ok(());
        }

        ask(&self.view(), &rights).unwrap_or_else(|| rights.root())
    }

    /// Collects the commands of all features that are due.
    pub(crate) fn poll_timers(&self, timers: &mut Timers<'_>) {
        let view = self.view();
        for feature in self.tables.features() {
            feature.poll_timers(&view, timers);
        }
    }

    /// When the next timer of a feature comes due, of the kinds that are not in flight.
    pub(crate) fn next_deadline(&self, is_free: &dyn Fn(Purpose) -> bool) -> Option<ClusterTime> {
        let view = self.view();
        self.tables.features().iter().filter_map(|feature| feature.next_deadline(&view, is_free)).min()
    }
}
