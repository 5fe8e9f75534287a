//! Copies the users and roles of the etcd that `quorate import etcd` reads.

use super::temporary::nameless_file;
use crate::{
    cluster::{Client, ClientError},
    failure::Failure,
    output,
};
use pb::{RefusalCode, change_users_request::Change};
use quorate_net::import::Import;
use quorate_proto::v1 as pb;
use std::{collections::BTreeSet, fmt::Display};

/// Adds the source's roles and users to the target. A user who is there already keeps the password.
pub(super) async fn copy(import: &Import, target: &Client) -> Result<(), Failure> {
    if !import.source_has_users().await.map_err(refused)? {
        return Ok(());
    }

    output::note("reading a backup of the etcd, for its users and roles");
    let mut file = nameless_file()?;
    import.save_source(&mut file).await?;
    let changes = quorate_etcd_files::backup::read_users(&file)
        .map_err(|problem| not_copied(problem.of("its backup")))?;

    let users = changes.iter().filter(|it| matches!(it, Change::AddUser(_))).count();
    add_missing(target, changes).await.map_err(refused)?;

    output::note(&format!(
        "{users} users and their roles are copied: run `quorate auth enable` to enable access control"
    ));
    Ok(())
}

/// Makes the changes, but for those that add a user or a role that the target has.
async fn add_missing(target: &Client, changes: Vec<Change>) -> Result<(), ClientError> {
    let present = target.users().await?;
    let users = BTreeSet::from_iter(present.users.into_iter().map(|user| user.name));
    let roles = BTreeSet::from_iter(present.roles.into_iter().map(|role| role.name));

    for change in changes {
        let exists = matches!(&change, Change::AddUser(password) if users.contains(&password.user))
            || matches!(&change, Change::AddRole(name) if roles.contains(name));
        if !exists {
            target.call(pb::ChangeUsersRequest { request_id: None, change: Some(change) }).await?;
        }
    }
    Ok(())
}

fn refused(error: ClientError) -> Failure {
    match error {
        ClientError::Refused { code: RefusalCode::Denied, message } => {
            not_copied(format!("this requires the root role on both clusters: {message}"))
        }
        ClientError::Refused { ref message, .. } if !error.retryable() => not_copied(message),
        error => error.into(),
    }
}

fn not_copied(why: impl Display) -> Failure {
    Failure::refused(format!("not all users and roles are copied: {why}"))
        .with_next("fix the error or add --without-users, and then run this command again to resume")
}
