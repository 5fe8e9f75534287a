//! Copies the users and roles of the etcd that `quorate import etcd` reads.

use crate::{
    cluster::{Client, ClientError, storage::private_file},
    config::identity::random_id,
    failure::Failure,
    output,
};
use pb::{RefusalCode, change_users_request::Change};
use quorate_net::import::Import;
use quorate_proto::v1 as pb;
use std::{collections::BTreeSet, env, fs, io};

/// Adds the source's roles and users to the target. A user who is there already keeps the password. If either side refuses that, or
/// the source's backup is not in etcd's format, it says so, and the import goes on.
pub(super) async fn copy(import: &Import, target: &Client) -> Result<(), Failure> {
    match import.source_has_users().await {
        Ok(true) => {}
        Ok(false) => return Ok(()),
        Err(error) => return skip_if_refused(error),
    }

    output::note("reading a backup of the etcd, for its users and roles");
    let mut file = nameless_file().map_err(|error| {
        Failure::refused(format!("no file can be made in {}: {error}", env::temp_dir().display()))
            .with_next("set TMPDIR")
    })?;
    import.save_source(&mut file).await?;
    let changes = match quorate_etcd_files::backup::read_users(&file) {
        Ok(changes) => changes,
        Err(problem) => return skip(&problem.of("its backup").to_string()),
    };

    let users = changes.iter().filter(|it| matches!(it, Change::AddUser(_))).count();
    if let Err(error) = add_missing(target, changes).await {
        return skip_if_refused(error);
    }

    output::note(&format!(
        "{users} users and their roles are copied: `quorate auth enable` makes them count"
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

fn skip_if_refused(error: ClientError) -> Result<(), Failure> {
    match error {
        ClientError::Refused { code: RefusalCode::Denied, message } => {
            skip(&format!("that needs root on both sides: {message}"))
        }
        ClientError::Refused { ref message, .. } if !error.retryable() => skip(message),
        error => Err(error.into()),
    }
}

fn skip(why: &str) -> Result<(), Failure> {
    output::note(&format!("not all users and roles are copied: {why}"));
    Ok(())
}

/// A temporary file that goes when it is closed, however the process ends.
fn nameless_file() -> io::Result<fs::File> {
    let path = env::temp_dir().join(format!("quorate-import-{:x}", random_id()?));
    let file = private_file().read(true).create_new(true).open(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}
