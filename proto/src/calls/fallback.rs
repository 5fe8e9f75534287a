//! What a request of `quorate.v2` becomes in a cluster that supports only `quorate.v1`.

use crate::{
    v1,
    v2::{self, JobDefinition, Request, request::Body},
};

impl Request {
    /// The request of `quorate.v1` that does the same, for masters below feature level 10. `None`: there is none.
    ///
    /// # Errors
    /// The field that is wrong at any level.
    pub fn to_released(&self) -> Result<Option<v1::ClientRequest>, v1::Refusal> {
        let body: Option<v1::client_request::Body> = match self.body.clone() {
            Some(Body::ApplyJob(v2::ApplyJobRequest { request_id, id, definition, only_new })) => {
                let specification = JobDefinition::required(definition)?.into_released()?;
                specification.map(|it| {
                    v1::ApplyJobRequest { request_id, id, specification: Some(it), only_new }.into()
                })
            }
            Some(Body::PlanJob(v2::PlanJobRequest { id, definition, only_new, with })) => {
                let specification =
                    JobDefinition::required(definition)?.into_released()?.filter(|_| !only_new);
                specification.map(|it| v1::PlanJobRequest { id, specification: Some(it), with }.into())
            }
            Some(Body::Heartbeat(request)) => Some(request.released.unwrap_or_default().into()),
            Some(Body::WorkerHeartbeat(request)) => Some(request.released.unwrap_or_default().into()),
            Some(Body::Join(request)) => {
                let is_plain = request.role() == v1::ParticipantRole::Proxy && request.collections.is_empty();
                is_plain.then(|| request.registration().into())
            }
            Some(Body::ParticipantHeartbeat(v2::ParticipantHeartbeatRequest {
                participant,
                tick,
                channels,
            })) => channels.is_empty().then(|| v1::TickRequest { participant, tick }.into()),
            Some(_) => None,
            // Every master refuses the empty request.
            None => return Ok(Some(v1::ClientRequest::default())),
        };

        Ok(body.map(|body| v1::ClientRequest { body: Some(body) }))
    }
}
