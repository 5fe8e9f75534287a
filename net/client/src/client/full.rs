//! Requests of either package, with their whole replies. They have a stream of their own, to `quorate.v2.Calls`.

use super::{
    Client, ClientError, Inner,
    call::Question,
    compat,
    methods::unexpected_reply,
    request_stream::{Answer, Outgoing},
    retry::Failure,
};
use crate::{
    limits::HEARTBEAT_REOPEN,
    rt::{self, Duration, Instant},
};
use quorate_proto::{
    calls::AddedCall,
    v1::{self as pb, client_request::Body as Ask},
    v2::{self, added_request::Body, full_request::Request},
    wire::Wire as _,
};

impl Client {
    /// Like [`call_any`](Self::call_any), for a request of `quorate.v1` or `quorate.v2`. The reply comes with its tail.
    ///
    /// A master of version 0.3.0 or older is asked the same in `quorate.v1`, and its reply has no tail.
    ///
    /// # Errors
    /// See [`ClientError`]. A request that `quorate.v1` cannot say is refused below feature level 10.
    pub async fn call_full(&self, request: impl Into<v2::FullRequest>) -> Result<v2::FullReply, ClientError> {
        let answer = self.inner.call(Question::Full(Box::new(request.into()))).await?;
        Ok(answer.into())
    }

    /// Like [`call`](Self::call), for a request of `quorate.v2` about collections, channels or segments.
    ///
    /// # Errors
    /// See [`call_full`](Self::call_full).
    pub async fn call_added<C: AddedCall>(&self, request: C) -> Result<C::Reply, ClientError> {
        C::reply(self.call_full(request.into()).await?).ok_or_else(unexpected_reply)
    }

    /// Like [`request`](Self::request), for a request of either package: one try, and a refusal is a reply.
    pub async fn request_full(&self, request: v2::FullRequest, timeout: Duration) -> Option<v2::FullReply> {
        let began = Instant::now();
        let left = || timeout.saturating_sub(began.elapsed());
        let renews_lease = is_heartbeat(&request);

        loop {
            let question = Question::Full(Box::new(request.clone()));
            match self.inner.try_once(question, left()).await {
                Ok(answer) => return Some(answer.into()),
                // A master that is down must not cost an executor a whole heartbeat.
                Err(Failure::NotSent(_)) if renews_lease && left() > HEARTBEAT_REOPEN => {
                    rt::sleep(HEARTBEAT_REOPEN).await;
                }
                Err(_) => return None,
            }
        }
    }
}

impl Inner {
    /// Sends one request to one master, in the newest package that this master knows.
    pub(super) async fn send_full(
        &self,
        endpoint: &str,
        request: v2::FullRequest,
    ) -> Result<Answer, Failure> {
        let is_patient = is_heartbeat(&request);

        if !self.request_streams.lacks_calls(endpoint) {
            let outgoing = match &request.request {
                Some(Request::Added(added)) => Outgoing::Added(added.encode_to_vec().into()),
                Some(Request::Released(released)) => Outgoing::Released(released.clone()),
                // The master refuses an empty request, and says why.
                None => Outgoing::Released(pb::ClientRequest::default()),
                Some(other) => unreachable!("the client does not send {other:?}"),
            };

            match self.send_on(&self.full_streams, endpoint, outgoing, is_patient).await {
                Err(Failure::Status(status) | Failure::NotSent(status)) if compat::lacks_calls(&status) => {
                    self.stream(&self.request_streams, endpoint)?.note_lack_of_calls();
                }
                answered => return answered,
            }
        }

        match compat::lowered(request, endpoint) {
            Ok(released) => {
                self.send_on(&self.request_streams, endpoint, Outgoing::Released(released), is_patient).await
            }
            Err(refusal) => Ok(refusal.into()),
        }
    }
}

/// Whether this is the heartbeat of an executor.
fn is_heartbeat(request: &v2::FullRequest) -> bool {
    match &request.request {
        Some(Request::Added(added)) => matches!(added.body, Some(Body::Heartbeat(_))),
        Some(Request::Released(released)) => matches!(released.body, Some(Ask::Heartbeat(_))),
        _ => false,
    }
}
