//! The service `Lease`.

use super::{Answer, Etcd, Repeat, status};
use crate::master::services::BoxStream;
use quorate_proto::etcd::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use std::sync::Arc;

impl Etcd {
    pub(super) async fn grant(&self, request: LeaseGrantRequest) -> Answer<LeaseGrantResponse> {
        // Without a chosen id a retry is harmless: a lease whose id nobody knows just expires.
        let reply =
            self.call(request, if request.id == 0 { Repeat::Harmless } else { Repeat::Never }).await?;

        let header = self.header(reply.revision);
        let lease = reply.into_lease();
        Ok(LeaseGrantResponse { header, id: lease.id, ttl: lease.ttl })
    }

    pub(super) async fn revoke(&self, request: LeaseRevokeRequest) -> Answer<LeaseRevokeResponse> {
        Ok(LeaseRevokeResponse { header: self.header(self.call(request, Repeat::Never).await?.revision) })
    }

    pub(super) async fn keep_alive(
        self: Arc<Self>,
        requests: BoxStream<LeaseKeepAliveRequest>,
    ) -> Answer<BoxStream<LeaseKeepAliveResponse>> {
        self.has_level().await?;
        Ok(self.renew_all(requests))
    }

    pub(super) async fn time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Answer<LeaseTimeToLiveResponse> {
        // Two calls: only the leader knows the remaining time, and only this master can complete a long list of keys.
        let reply = self.call(LeaseTimeToLiveRequest { keys: false, ..request }, Repeat::Harmless).await?;
        let keys = if request.keys {
            self.call(request, Repeat::Harmless).await?.into_lease().keys
        } else {
            Vec::new()
        };
        Ok(LeaseTimeToLiveResponse { header: self.header(reply.revision), keys, ..reply.into_lease() })
    }

    pub(super) async fn leases(&self, _: LeaseLeasesRequest) -> Answer<LeaseLeasesResponse> {
        let state = self.newest_state().await?;
        let header = self.header(state.revision().signed());
        let caller = self.api.caller().clone();

        let list = move || {
            let rights = state.access().rights(&caller)?;
            rights.user().map(|()| state.key_leases_for(&rights).map(|id| LeaseStatus { id }).collect())
        };
        let leases = self.run_blocking(list).await?.map_err(status)?;
        Ok(LeaseLeasesResponse { header, leases })
    }
}
