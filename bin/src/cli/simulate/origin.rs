//! Reads the real cluster with which a simulation begins. The users' keys, and so the secrets of jobs, are left behind.

use super::wrong;
use crate::{
    cli::snapshot_file::{self, Purpose},
    cluster::Client,
    failure::{Failure, Kind},
    output::time,
};
use futures::TryStreamExt as _;
use quorate_core::limits::FRAME_PREFIX;
use quorate_net::ClientError;
use quorate_proto::{
    etcd::{RangeRequest, RangeResponse},
    v1 as pb,
};
use quorate_scenario::Setup;
use std::path::Path;

pub(super) fn of_backup(path: &Path) -> Result<Setup, Failure> {
    let backup = snapshot_file::read(path, Purpose::Check).map_err(|failure| wrong(failure.message))?;

    let setup = Setup::of_backup(&backup.saved.state, backup.label.map(|label| label.wall_ms));
    setup.map_err(|why| wrong(format!("{}: {why}", path.display())))
}

pub(super) async fn of_cluster(cluster: &Client) -> Result<Setup, Failure> {
    let pages = records(cluster).await.map_err(|error| match error {
        // The exit code 1 is kept for a missed expectation.
        ClientError::Refused { code: pb::RefusalCode::Denied, message } => wrong(message).with_next(
            "a simulation reads all records: `quorate role grant ROLE read keys /_frame/` allows that",
        ),
        ClientError::Refused { code: pb::RefusalCode::Unauthenticated, .. } => {
            Failure { kind: Kind::Usage, ..error.into() }
        }
        other => other.into(),
    })?;
    let status = cluster.call(pb::StatusRequest::default()).await?;

    let items = pages.iter().flat_map(|page| &page.kvs);
    let records = Vec::from_iter(
        items.map(|item| (item.key.strip_prefix(FRAME_PREFIX).unwrap_or(&item.key), &item.value[..])),
    );
    Setup::of_records(status.feature_level, status.commit_index, time::now(), &records)
        .map_err(|why| wrong(why).with_next("simulate with the version that the masters run"))
}

/// All pages are of one revision.
async fn records(cluster: &Client) -> Result<Vec<RangeResponse>, ClientError> {
    cluster.range(RangeRequest::prefix(FRAME_PREFIX)).await?.try_collect().await
}
