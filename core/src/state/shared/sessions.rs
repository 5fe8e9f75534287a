//! Sessions and their answers: a retry gets the first answer again, and changes nothing.
//!
//! From feature level 11 on, a kept answer ends with the digest of its request. A downgrade leaves it there: older
//! versions store and hash these bytes as they are, and skip the field when they decode them.

use crate::{
    command::RequestId,
    limits::{SESSION_REPLIES, SESSION_REPLY_BYTES},
    mark::{self, CodePath},
    refuse::{invalid, session_expired},
    state::hash::{Kind, Sum, digest},
    types::{LeaseId, SessionId},
};
use bytes::Bytes;
use imbl::OrdMap;
use quorate_proto::{message, v1 as pb, v2, wire::Wire};

/// One client's session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    /// The lease that keeps it open.
    pub(crate) lease: LeaseId,
    /// Requests below this number are forgotten.
    pub(crate) trim: u64,
    /// The size of the session's answers, in bytes.
    bytes: usize,
    replies: OrdMap<u64, Bytes>,
}

impl Session {
    /// The answers that are kept, by sequence number.
    pub(crate) fn replies(&self) -> impl Iterator<Item = (u64, &Bytes)> {
        self.replies.iter().map(|(&sequence, reply)| (sequence, reply))
    }

    /// The sequence number of the oldest answer, if the session has more answers or bytes than may be kept.
    fn over_limit(&self) -> Option<u64> {
        let over = self.replies.len() > SESSION_REPLIES || self.bytes > SESSION_REPLY_BYTES;

        // The answer to request u64::MAX cannot be trimmed.
        self.replies.get_min().map(|(sequence, _)| *sequence).filter(|sequence| over && *sequence < u64::MAX)
    }
}

/// All sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sessions {
    by_id: OrdMap<SessionId, Session>,
    /// The sum of the digests of all sessions and answers: their share of the state's hash.
    sum: Sum,
    /// The size of the answers of all sessions, in bytes.
    bytes: u64,
}

/// What to do with a request.
#[derive(Debug)]
pub(crate) enum Admission {
    /// The request is new: apply it.
    Fresh,
    /// The request was applied before, and this was the answer.
    Answered(Box<pb::ClientReply>),
    /// The request must not be applied.
    Refused(pb::Refusal),
}

impl Sessions {
    /// Checks a request before it is applied, and forgets answers that its client no longer waits for.
    pub(crate) fn admit(&mut self, request: &RequestId, digest: Option<u64>) -> Admission {
        let RequestId { session: id, sequence, lowest_open } = *request;
        let Some(session) = self.by_id.get(&id) else {
            mark::reach(CodePath::RequestOfNoSession);
            return Admission::Refused(session_expired(format!(
                "session {id}: it is not known; open another"
            )));
        };

        if let Some(reply) = session.replies.get(&sequence) {
            if let Err(refusal) = self.check_retry(request, digest) {
                return Admission::Refused(refusal);
            }

            mark::reach(CodePath::RequestAnswered);
            // This always decodes: it was encoded here, or checked when it was restored from a snapshot.
            return Admission::Answered(Box::new(pb::ClientReply::decode(reply.clone()).unwrap_or_default()));
        }

        if sequence < session.trim {
            mark::reach(CodePath::RequestForgotten);
            let trim = session.trim;
            let message =
                format!("request {sequence} of session {id}: the session keeps only {trim} and above");
            return Admission::Refused(session_expired(message));
        }

        self.trim(id, lowest_open.min(sequence));
        Admission::Fresh
    }

    /// Refuses a request whose id has the answer to a different one. Without both digests, it counts as a retry.
    pub(crate) fn check_retry(&self, request: &RequestId, digest: Option<u64>) -> Result<(), pb::Refusal> {
        let RequestId { session, sequence, .. } = *request;
        let kept = self.by_id.get(&session).and_then(|session| session.replies.get(&sequence));
        let first = kept.and_then(|reply| v2::KeptReplyTail::decode(reply.clone()).ok()?.request_digest);

        if first.zip(digest).is_some_and(|(first, again)| first != again) {
            return Err(invalid(format!(
                "request_id.sequence is {sequence}: session {session} has used this number for a different change, \
                 and this one was not made; give each change a new number, and each process its own session"
            )));
        }
        Ok(())
    }

    /// Whether the answer to a request is kept.
    pub(crate) fn has_answered(&self, request: &RequestId) -> bool {
        let session = self.by_id.get(&request.session);
        session.is_some_and(|session| session.replies.contains_key(&request.sequence))
    }

    /// The answer to a request, if it is kept.
    pub(crate) fn answer_to(&self, request: &RequestId) -> Option<pb::ClientReply> {
        let reply = self.by_id.get(&request.session)?.replies.get(&request.sequence)?;
        // This always decodes, as in `admit`.
        Some(pb::ClientReply::decode(reply.clone()).unwrap_or_default())
    }

    /// Keeps the answer to a request, and drops the session's oldest answers if it has too many.
    pub(crate) fn answered(&mut self, request: &RequestId, digest: Option<u64>, reply: &pb::ClientReply) {
        let RequestId { session: id, sequence, .. } = *request;
        let Some(session) = self.by_id.get_mut(&id) else { return };

        let tail = message!(v2::KeptReplyTail { request_digest: digest });
        let mut bytes = Vec::with_capacity(reply.encoded_len() + tail.encoded_len());
        reply.append_to(&mut bytes);
        tail.append_to(&mut bytes);

        let bytes = Bytes::from(bytes);
        self.sum.add(reply_digest(id, sequence, &bytes));
        session.bytes += bytes.len();
        self.bytes += bytes.len() as u64;
        session.replies.insert(sequence, bytes);

        while let Some(oldest) = self.by_id.get(&id).and_then(Session::over_limit) {
            mark::reach(CodePath::RepliesOverLimit);
            self.trim(id, oldest.saturating_add(1));
        }
    }

    /// Closes a session.
    pub(crate) fn close(&mut self, id: SessionId) {
        self.trim(id, u64::MAX);
        if let Some(session) = self.by_id.remove(&id) {
            self.sum.take(session_digest(id, &session));

            // No trim point lies above the answer to request u64::MAX, so that one may be left.
            self.bytes -= session.bytes as u64;
            for (sequence, reply) in session.replies() {
                self.sum.take(reply_digest(id, sequence, reply));
            }
        }
    }

    /// The lease of a session.
    pub(crate) fn lease(&self, id: SessionId) -> Option<LeaseId> {
        self.by_id.get(&id).map(|session| session.lease)
    }

    /// Opens a session that has this lease.
    pub(crate) fn open(&mut self, id: SessionId, lease: LeaseId) {
        debug_assert!(self.lease(id).is_none(), "session {id} is open already");
        self.insert(id, Session { lease, trim: 1, bytes: 0, replies: OrdMap::new() });
    }

    /// How many sessions are open.
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// All sessions, in order of their ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.by_id.iter().map(|(&id, session)| (id, session))
    }

    /// The size of the answers of all sessions, in bytes.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The sum of all digests.
    pub(crate) const fn sum(&self) -> Sum {
        self.sum
    }

    /// Restores a session from a snapshot. Returns false if it exists already.
    pub(crate) fn restore(&mut self, id: SessionId, lease: LeaseId, trim: u64) -> bool {
        let fresh = !self.by_id.contains_key(&id);
        if fresh {
            self.insert(id, Session { lease, trim, bytes: 0, replies: OrdMap::new() });
        }
        fresh
    }

    /// Restores an answer from a snapshot. Returns false if its session is missing, or it is trimmed, repeated or malformed.
    pub(crate) fn restore_reply(&mut self, id: SessionId, sequence: u64, reply: Bytes) -> bool {
        let Some(session) = self.by_id.get_mut(&id) else { return false };

        let fits = sequence >= session.trim
            && !session.replies.contains_key(&sequence)
            && pb::ClientReply::decode(reply.clone()).is_ok();

        if fits {
            self.sum.add(reply_digest(id, sequence, &reply));
            session.bytes += reply.len();
            self.bytes += reply.len() as u64;
            session.replies.insert(sequence, reply);
        }
        fits
    }

    /// The same sessions, with sizes and digests computed again. Takes time.
    pub(crate) fn rebuild(&self) -> Self {
        let mut again = Self::default();
        for (id, session) in self.iter() {
            again.restore(id, session.lease, session.trim);
            for (sequence, reply) in session.replies() {
                again.restore_reply(id, sequence, reply.clone());
            }
        }
        again
    }

    fn insert(&mut self, id: SessionId, session: Session) {
        self.sum.add(session_digest(id, &session));
        self.by_id.insert(id, session);
    }

    /// Raises a session's trim point to `lowest`, but never lowers it, and drops the answers below it.
    fn trim(&mut self, id: SessionId, lowest: u64) {
        let Some(session) = self.by_id.get_mut(&id) else { return };
        if lowest <= session.trim {
            return;
        }

        self.sum.take(session_digest(id, session));
        session.trim = lowest;
        self.sum.add(session_digest(id, session));

        while let Some((sequence, reply)) =
            session.replies.get_min().filter(|(sequence, _)| *sequence < lowest).cloned()
        {
            self.sum.take(reply_digest(id, sequence, &reply));
            session.bytes = session.bytes.saturating_sub(reply.len());
            self.bytes = self.bytes.saturating_sub(reply.len() as u64);
            session.replies.remove(&sequence);
        }
    }
}

fn session_digest(id: SessionId, session: &Session) -> u128 {
    digest(Kind::Session, &[id.0, session.lease.0, session.trim], &[])
}

fn reply_digest(id: SessionId, sequence: u64, reply: &[u8]) -> u128 {
    digest(Kind::Reply, &[id.0, sequence], &[reply])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_of_an_answer_depends_on_session_number_and_content() {
        let digests = [(1, 1, "a"), (1, 1, "b"), (1, 2, "a"), (2, 1, "a")]
            .map(|(session, sequence, reply)| reply_digest(SessionId(session), sequence, reply.as_bytes()));
        let different: std::collections::BTreeSet<_> = digests.into_iter().collect();
        assert_eq!(different.len(), 4);
    }
}
