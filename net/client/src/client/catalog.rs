//! What takes several requests about a collection.

use super::{Client, ClientError};
use crate::{
    limits::CATALOG_POLL,
    rt::{self, Duration, Instant},
};
use quorate_base::routes::Routes;
use quorate_proto::{message, v1 as pb, v2};

impl Client {
    /// Brings the routes of a loaded collection up to date. They are not complete while the masters still go through the segments of
    /// a collection that was just loaded.
    ///
    /// # Errors
    /// See [`ClientError`]. `Precondition`: the collection is not loaded.
    pub async fn follow_routes(&self, routes: &mut Routes) -> Result<(), ClientError> {
        loop {
            let reply = self.call_v2(routes.request()).await?;
            let more = reply.more;
            routes.apply(reply);

            if !more {
                return Ok(());
            }
        }
    }

    /// Seals the segments of a collection, or of one partition, and waits until all rows that were acknowledged before are stored.
    /// Returns the description at that moment.
    ///
    /// # Errors
    /// See [`ClientError`]. `Unavailable`: they are not stored within `timeout`.
    pub async fn flush(
        &self,
        seal: pb::SealSegmentsRequest,
        timeout: Duration,
    ) -> Result<v2::Description, ClientError> {
        let began = Instant::now();
        let describe = message!(v2::DescribePartitionRequest {
            collection: seal.collection.clone(),
            name: seal.partition.clone()
        });

        let before = self.call_v2(describe.clone()).await?.statistics.unwrap_or_default();
        while self.call(seal.clone()).await?.more {}

        loop {
            let description = self.call_v2(describe.clone()).await?;
            let now = description.statistics.unwrap_or_default();
            if now.has_flushed(&before) {
                return Ok(description);
            }

            if began.elapsed() >= timeout {
                let message = format!("segment {} is not flushed after {timeout:?}", now.oldest_unflushed);
                return Err(ClientError::Refused { code: pb::RefusalCode::Unavailable, message });
            }
            rt::sleep(CATALOG_POLL).await;
        }
    }
}
