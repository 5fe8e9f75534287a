//! Reads the definition of a job from the cluster, and finds out whether the user may do so.

use crate::{
    cluster::{self, Client, ClientError},
    failure::Failure,
};
use quorate_core::state::Area;
use quorate_proto::{
    etcd::{Permission, UNBOUNDED, permission::Type},
    v1 as pb,
    v2::{self, JobDefinition},
};

/// The definition of a job that is no run, step or job worker. `verb` says what the user wants to do with it.
pub(super) async fn own_definition(cluster: &Client, id: &str, verb: &str) -> Result<JobDefinition, Failure> {
    let request = pb::GetJobRequest { id: id.to_owned(), ..Default::default() };
    let (status, tail) = cluster::call_with_tail(cluster, request).await?;

    if let Some(parent) = status.job.as_ref().map(|job| &job.progress().parent).filter(|it| !it.is_empty()) {
        return Err(Failure::refused(format!("job {id} is a part of job {parent}: {verb} that")));
    }
    JobDefinition::required(v2::Job::new(status, &tail).definition).map_err(|it| Failure::refused(it.message))
}

/// Whether the user may write a job but not read it. The masters still authorize each change.
pub(super) async fn is_write_only(cluster: &Client, id: &str) -> bool {
    let read = cluster.call(pb::GetJobRequest { id: id.to_owned(), ..Default::default() }).await;
    if !matches!(read, Err(ClientError::Refused { code: pb::RefusalCode::Denied, .. })) {
        return false;
    }

    // A user who is not root sees only their own roles.
    let Ok(own) = cluster.users().await else { return false };
    let key = Area::Jobs.key(id);
    let allows_write = |it: &Permission| {
        let covers = match &it.range_end[..] {
            [] => it.key == key,
            _ => it.key <= key && (it.range_end == UNBOUNDED || key < it.range_end),
        };
        // Permissions on ordinary keys never include jobs.
        covers && it.key.starts_with(b"/_frame/") && it.perm_type() != Type::Read
    };
    own.roles.iter().flat_map(|role| &role.permissions).any(allows_write)
}
