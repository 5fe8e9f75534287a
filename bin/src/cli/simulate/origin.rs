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
    let failed = |error| failure(error, "`quorate role grant ROLE read simulations` allows a simulation");
    let Some(pages) = cluster.read_cluster().await.map_err(failed)? else {
        return of_older_cluster(cluster).await;
    };

    let pages: Vec<_> = pages.try_collect().await.map_err(failed)?;
    let Some(last) = pages.last().filter(|page| !page.more) else {
        let cut_off = wrong("the master has stopped sending the cluster's records".to_owned());
        return Err(Failure { kind: Kind::Unreachable, ..cut_off }.with_next("try again"));
    };

    let records =
        Vec::from_iter(pages.iter().flat_map(|page| &page.records).map(|it| (&it.key[..], &it.value[..])));
    let mut setup = of_records(last.feature_level, last.index, &records)?;
    setup.redacted_jobs.extend(pages.into_iter().flat_map(|page| page.redacted_jobs));
    Ok(setup)
}

/// A master of version 0.4.0 or older offers only its raw records, which nobody but root should be allowed to read.
async fn of_older_cluster(cluster: &Client) -> Result<Setup, Failure> {
    let advice = "upgrade the masters to version 0.5.0, which has a permission for simulations";
    let pages = records(cluster).await.map_err(|error| failure(error, advice))?;
    let status = cluster.call(pb::StatusRequest::default()).await?;

    let items = pages.iter().flat_map(|page| &page.kvs);
    let records = Vec::from_iter(
        items.map(|item| (item.key.strip_prefix(FRAME_PREFIX).unwrap_or(&item.key), &item.value[..])),
    );
    of_records(status.feature_level, status.commit_index, &records)
}

fn of_records(level: u32, index: u64, records: &[(&[u8], &[u8])]) -> Result<Setup, Failure> {
    Setup::of_records(level, index, time::now(), records)
        .map_err(|why| wrong(why).with_next("simulate with the version that the masters run"))
}

/// All pages are of one revision.
async fn records(cluster: &Client) -> Result<Vec<RangeResponse>, ClientError> {
    cluster.range(RangeRequest::prefix(FRAME_PREFIX)).await?.try_collect().await
}

/// The exit code 1 is kept for a missed expectation.
fn failure(error: ClientError, if_denied: &str) -> Failure {
    match error {
        ClientError::Refused { code: pb::RefusalCode::Denied, message } => {
            wrong(message).with_next(if_denied)
        }
        ClientError::Refused { code: pb::RefusalCode::Unauthenticated, .. } => {
            Failure { kind: Kind::Usage, ..error.into() }
        }
        ClientError::Refused { code: pb::RefusalCode::Exhausted, .. } => {
            Failure { kind: Kind::Unreachable, ..error.into() }
        }
        other => other.into(),
    }
}
