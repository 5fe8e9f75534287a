//! The requests of `quorate.v2` about backups, logouts, batches of puts and the versions of jobs.

use super::{KindV2, USERS};
use quorate_proto::{message, v2};

pub(super) const KINDS: &[KindV2] = &[
    ("note-backup", |_, _| v2::NoteBackupRequest::default().into()),
    ("end-login", |_, it| {
        message!(v2::EndLoginRequest { user: it.among(USERS).to_owned(), login: it.among([1, 2, 0]) }).into()
    }),
    ("get-version", |_, it| {
        message!(v2::GetVersionRequest { id: it.name(), version: it.among([1, 2, 0]) }).into()
    }),
    ("put-batch", |_, it| {
        let count = it.among([2, 1, 0, 5]);
        let puts = (0..count).map(|_| {
            message!(v2::BatchedPut {
                key: it.name().into(),
                value: it.name().into(),
                lease: it.among([0, 1])
            })
        });
        message!(v2::PutBatch { puts: puts.collect() }).into()
    }),
    ("free-compacted", |_, _| v2::FreeCompactedRequest::default().into()),
];
