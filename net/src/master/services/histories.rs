//! The service `Histories` on the peer port, which masters of another cluster may call.

use crate::master::driver::NodeHandle;
use quorate_proto::v2::{History, histories_server::Histories};
use tonic::{Request, Response, Status};

#[derive(Clone, Debug)]
pub(crate) struct HistoriesService(pub(crate) NodeHandle);

#[tonic::async_trait]
impl Histories for HistoriesService {
    async fn compare(&self, request: Request<History>) -> Result<Response<History>, Status> {
        let own = self.0.lanes().history(Some(request.into_inner())).await;
        own.map(Response::new).ok_or_else(|| Status::unavailable("this node has stopped"))
    }
}
