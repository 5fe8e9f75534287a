//! Removes from the records of a migration how to reach its databases, and the errors, which may quote rows.

use super::TargetKind;
use crate::state::records::{REDACTED, redact};
use pb::source_config::Upstream;
use quorate_proto::v1 as pb;

pub(crate) fn source(source: &mut pb::Source) {
    match source.config.as_mut().and_then(|config| config.upstream.as_mut()) {
        Some(Upstream::File(file)) => redact(&mut file.path),
        Some(Upstream::Mysql(server)) => *server = pb::MysqlUpstream::default(),
        Some(Upstream::MysqlTls(tls)) => **tls = pb::TlsUpstream::default(),
        None => {}
    }
}

pub(crate) fn subtask(subtask: &mut pb::Subtask) {
    // The kind of the target decides whether a load is tied to its worker.
    let kind = TargetKind::of(subtask);
    let config = match kind {
        TargetKind::Database if subtask.has_database() => r#"{"migration":{}}"#,
        TargetKind::Database => r#"{"target_config":{}}"#,
        TargetKind::Directory | TargetKind::Custom => REDACTED,
    };

    config.clone_into(&mut subtask.config);
    redact(&mut subtask.target);
    subtask.observed.iter_mut().for_each(observed);
    debug_assert_eq!(TargetKind::of(subtask), kind);
}

pub(crate) fn worker(worker: &mut pb::Worker) {
    worker.relay_observed.iter_mut().for_each(observed);
}

fn observed(observed: &mut pb::Observed) {
    redact(&mut observed.error);
    redact(&mut observed.position);
}
