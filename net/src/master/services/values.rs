//! The service `Values` on the peer port: gives another master the values that its disk has lost.

use crate::{
    errors::status_of,
    master::driver::NodeHandle,
    shared::{limits::REPAIR_BATCH_BYTES, rt},
};
use quorate_core::{state::State, types::Revision};
use quorate_proto::v1::{self as pb, values_server::Values};
use tonic::{Request, Response, Status};

#[derive(Clone, Debug)]
pub(crate) struct ValuesService(pub(crate) NodeHandle);

/// Reads the wanted values that this state has, until they fill an answer.
fn find(state: &State, wanted: &[pb::WantedValue]) -> Vec<pb::FoundValue> {
    let mut found = Vec::new();
    let mut bytes = 0;

    for (place, wanted) in (0..).zip(wanted) {
        let Ok(Some(value)) = state.value_at(&wanted.key, Revision(wanted.revision)) else { continue };
        bytes += value.len();
        if bytes > REPAIR_BATCH_BYTES && !found.is_empty() {
            break;
        }
        found.push(pb::FoundValue { place, value });
    }
    found
}

#[tonic::async_trait]
impl Values for ValuesService {
    async fn read(
        &self,
        request: Request<pb::ReadValuesRequest>,
    ) -> Result<Response<pb::ReadValuesReply>, Status> {
        let pb::ReadValuesRequest { cluster, wanted } = request.into_inner();
        let own = self.0.identity().cluster.0;
        if cluster != own {
            return Err(Status::failed_precondition(format!(
                "cluster is {cluster}: this master is of {own}"
            )));
        }

        let state = self.0.snapshot().await.map_err(|refused| status_of(&refused))?.state;
        let found = rt::blocking(move || find(&state, &wanted)).await;
        let found = found.ok_or_else(|| Status::unavailable("this node has stopped"))?;
        Ok(Response::new(pb::ReadValuesReply { found }))
    }
}
