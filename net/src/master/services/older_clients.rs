//! Keeps clients of version 0.4.0 from removing job options that they do not know.
//!
//! Such a client drops unknown fields when it reads a job, and `job scale` applies what it has read. Earlier clients use
//! `quorate.v1`, whose requests the state machine checks itself.

use super::Api;
use crate::{errors::refusal, master::messages::Asked};
use quorate_core::{command::definition_level, level::V2_LEVEL, node::Refused, throttle::Traffic};
use quorate_proto::{
    v1::{self as pb, RefusalCode, client_reply::Body as Reply},
    v2::{self, request::Body as Ask},
};
use tonic::metadata::MetadataMap;

/// If a client cannot read a job, its definition does not come from that job.
const UNREADABLE: [RefusalCode; 3] = [RefusalCode::NotFound, RefusalCode::Invalid, RefusalCode::Denied];

/// Whether a call comes from the Rust client or the command line of version 0.4.
pub(super) fn drops_new_options(headers: &MetadataMap) -> bool {
    headers.get("user-agent").is_some_and(|name| name.as_bytes().starts_with(b"quorate/0.4."))
}

impl Api {
    /// Refuses a request that would overwrite a job whose options need a higher feature level than 10.
    pub(super) async fn protect_new_options(&self, request: &Asked) -> Result<(), Refused> {
        let Asked::V2(request) = request else { return Ok(()) };
        let Some(Ask::ApplyJob(v2::ApplyJobRequest { id, only_new: false, .. })) = &request.body else {
            return Ok(());
        };

        self.pace(Traffic::Request).await?;
        let read = Asked::v1(pb::GetJobRequest { id: id.clone(), ..Default::default() });
        let (reply, tail) = match self.node.request_with_tail(self.caller.clone(), read).await {
            Ok(answer) => answer,
            Err(refused) if UNREADABLE.contains(&refused.refusal.code()) => return Ok(()),
            Err(refused) => return Err(refused),
        };

        let Some(Reply::Job(status)) = reply.body else { return Ok(()) };
        let specification = status.job.as_ref().and_then(|job| job.specification.as_ref());
        if definition_level(specification, tail.as_ref().and_then(|tail| tail.of_job(id))) <= V2_LEVEL {
            return Ok(());
        }

        let why = format!(
            "job {id} has options that this client does not know, and would lose them: use version 0.5.0 or later"
        );
        Err(refusal(RefusalCode::Precondition, why).into())
    }
}
