//! Questions that change nothing: reads, rights, and what a leader has to propose.

use super::State;
use crate::{
    command::{LogCommand, Purpose},
    refuse::invalid,
    state::{
        feature::{Feature, Timers},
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
        self.query_with(self.access().all_rights(), request, time)
    }

    /// Like [`query_at`](Self::query_at), for a caller who [may ask](Self::may_ask): lists have only what the caller may read.
    pub(crate) fn query_as(
        &self,
        caller: &pb::Caller,
        request: &pb::ClientRequest,
        time: ClusterTime,
    ) -> pb::ClientReply {
        match self.access().rights(caller) {
            Ok(rights) => self.query_with(rights, request, time),
            Err(refusal) => self.reply(Err(refusal)),
        }
    }

    fn query_with(
        &self,
        rights: Rights<'_>,
        request: &pb::ClientRequest,
        time: ClusterTime,
    ) -> pb::ClientReply {
        let view = self.view();
        let ask = |body| {
            self.tables.features().iter().find_map(|feature| feature.query(&view, &rights, time, body))
        };

        let outcome = request.body.as_ref().and_then(ask);
        self.reply(
            outcome.unwrap_or_else(|| Err(invalid("body is of no request that only reads".to_owned()))),
        )
    }

    /// Answers a request of `quorate.v2` that only reads, with the tail of the answer.
    #[must_use]
    pub fn query_added(&self, request: &v2::AddedRequest) -> (pb::ClientReply, v2::ReplyTail) {
        let view = self.view();
        let mut tail = v2::ReplyTail::default();

        let features = self.tables.features();
        let outcome = features.iter().find_map(|it| it.query_added(&view, request.body.as_ref()?, &mut tail));
        let outcome =
            outcome.unwrap_or_else(|| Err(invalid("body is of no request that only reads".to_owned())));
        let body = outcome.unwrap_or_else(|refusal| Some(pb::client_reply::Body::Refusal(refusal)));
        let reply = pb::ClientReply { index: self.index().0, body };

        self.add_tail(&reply, &mut tail);
        (reply, tail)
    }

    /// What an answer that was just read from this state has no field for.
    #[must_use]
    pub fn tail_of(&self, reply: &pb::ClientReply) -> v2::ReplyTail {
        let mut tail = v2::ReplyTail::default();
        self.add_tail(reply, &mut tail);
        tail
    }

    fn add_tail(&self, reply: &pb::ClientReply, tail: &mut v2::ReplyTail) {
        let Some(body) = &reply.body else { return };
        for feature in self.tables.features() {
            feature.add_tail(body, tail);
        }
    }

    /// Whether a caller may make a change to this state.
    pub(crate) fn may_change(&self, caller: &pb::Caller, command: &LogCommand) -> Verdict {
        self.authorize(caller, |feature, view, rights| feature.authorize_command(view, rights, command))
    }

    /// Like [`may_ask`](Self::may_ask), for a request of `quorate.v2`.
    pub(crate) fn may_ask_added(&self, caller: &pb::Caller, request: &v2::AddedRequest) -> Verdict {
        self.authorize(caller, |feature, view, rights| {
            feature.authorize_added_request(view, rights, request.body.as_ref()?)
        })
    }

    /// Whether a caller may make a request that does not become an entry of the log, or that goes into the log unchanged.
    ///
    /// # Errors
    /// The right that is missing.
    pub fn may_ask(&self, caller: &pb::Caller, request: &Request) -> Verdict {
        self.authorize(caller, |feature, view, rights| feature.authorize_request(view, rights, request))
    }

    /// Whether a caller may make changes in a session, and see its answers.
    pub(crate) fn may_use(&self, caller: &pb::Caller, session: SessionId) -> Verdict {
        self.view().require_own_session(&self.access().rights(caller)?, session)
    }

    /// The verdict of the first feature that has one. What no feature decides needs the role root.
    fn authorize(
        &self,
        caller: &pb::Caller,
        ask: impl Fn(&dyn Feature, &View<'_>, &Rights<'_>) -> Option<Verdict>,
    ) -> Verdict {
        let rights = self.access().rights(caller)?;
        if rights.unlimited {
            return Ok(());
        }

        let view = self.view();
        let verdict = self.tables.features().into_iter().find_map(|feature| ask(feature, &view, &rights));
        verdict.unwrap_or_else(|| rights.root())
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
