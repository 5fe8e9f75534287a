//! The requests of `quorate.v2` about backups, logouts and the versions of jobs.

use super::{USERS, added::Kind};
use quorate_proto::{message, v2};

pub(super) const KINDS: &[Kind] = &[
    ("note-backup", |_, _| v2::NoteBackupRequest::default().into()),
    ("end-login", |_, it| {
        message!(v2::EndLoginRequest { user: it.among(USERS).to_owned(), login: it.among([1, 2, 0]) }).into()
    }),
    ("get-version", |_, it| {
        message!(v2::GetVersionRequest { id: it.name(), version: it.among([1, 2, 0]) }).into()
    }),
];
