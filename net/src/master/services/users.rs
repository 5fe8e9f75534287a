//! The service for users and roles, and the check of rights for what a master answers without its node.

use super::{Api, unary};
use crate::{
    errors::{refusal, status_of},
    shared::{
        limits::{ETCD_CATCH_UP, ETCD_TIMEOUT},
        rt::{Duration, timeout},
    },
};
use quorate_core::state::{Access, Rights};
use quorate_proto::v1::{self as pb, users_server::Users};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Users for Api {
    unary!(change, pb::ChangeUsersRequest);

    async fn list(
        &self,
        request: Request<pb::ListUsersRequest>,
    ) -> Result<Response<pb::ListUsersReply>, Status> {
        let listed =
            self.catch_up(ETCD_TIMEOUT).await.and_then(|()| self.access().list(self.of(&request).caller()));
        listed.map(Response::new).map_err(|refused| status_of(&refused))
    }
}

impl Api {
    /// The users and roles, as far as this master has applied its log.
    pub(super) fn access(&self) -> Access {
        self.node.view().access.borrow().clone()
    }

    /// Waits until this master has applied all that is committed by now.
    pub(super) async fn catch_up(&self, limit: Duration) -> Result<(), pb::Refusal> {
        let caught_up = Box::pin(async {
            let read = pb::ClientRequest { body: Some(pb::ListMembersRequest { stale: false }.into()) };
            let index = self.node.request(read).await?.index;
            drop(self.node.view().applied.subscribe().wait_for(|applied| *applied >= index).await);
            Ok(())
        });

        let behind = || Err(refusal(pb::RefusalCode::Unavailable, "this master is behind: ask another one"));
        timeout(limit, caught_up).await.unwrap_or_else(behind)
    }

    /// Runs a check on this master's users and roles. If the check fails, tries to catch up and repeats it: this master may not
    /// know of a new user yet.
    pub(super) async fn decide<T>(
        &self,
        ask: impl Fn(&Access) -> Result<T, pb::Refusal>,
    ) -> Result<T, pb::Refusal> {
        let verdict = || ask(&self.node.view().access.borrow());
        if let Ok(yes) = verdict() {
            return Ok(yes);
        }

        drop(self.catch_up(ETCD_CATCH_UP).await);
        verdict()
    }

    /// Checks that the caller has the rights that `needs` asks for.
    pub(super) async fn permit(
        &self,
        needs: impl Fn(Rights<'_>) -> Result<(), pb::Refusal>,
    ) -> Result<(), pb::Refusal> {
        self.decide(|access| needs(access.rights(self.caller())?)).await
    }
}
