//! The service `quorate.v2.Simulations`: streams the records that a simulation of this cluster begins with.

use super::{Api, BoxStream, backup::caught_up, refuse};
use crate::{
    errors::status_of,
    shared::{
        limits::{BACKUP_STALL, SIMULATION_READS},
        rt::{self, mpsc, timeout},
    },
};
use futures::StreamExt as _;
use quorate_core::types::Index;
use quorate_proto::{
    v1::{self as pb, RefusalCode},
    v2::{self, simulations_server::Simulations},
};
use std::sync::Arc;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Simulations for Api {
    type ReadClusterStream = BoxStream<v2::ClusterPage>;

    async fn read_cluster(
        &self,
        request: Request<v2::ReadClusterRequest>,
    ) -> Result<Response<Self::ReadClusterStream>, Status> {
        let api = self.of(&request);
        let (index, _) = api.ask(pb::ListMembersRequest { stale: false }).await?;
        let state = caught_up(&api, Index(index)).await?.state;

        // Pages are made on demand, so this only checks the permission.
        state.simulation_pages(api.caller()).map(drop).map_err(|refused| status_of(&refused))?;
        let permit = Arc::clone(&api.simulation_reads).try_acquire_owned().map_err(|_| {
            let message = format!(
                "SIMULATION_READS: {SIMULATION_READS} simulations are reading from this master; try again later"
            );
            refuse(RefusalCode::Exhausted, message)
        })?;

        // A client that stops reading must not keep the state in memory. It can tell a cut-off stream by `more`.
        let (sender, pages) = mpsc::channel(1);
        rt::spawn(async move {
            let Ok(all) = state.simulation_pages(api.caller()) else { return };
            for page in all {
                if !matches!(timeout(BACKUP_STALL, sender.send(Ok(page))).await, Some(Ok(()))) {
                    break;
                }
            }
            drop(permit);
        });
        Ok(Response::new(rt::stream_of(pages).boxed()))
    }
}
