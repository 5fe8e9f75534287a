//! The requests that retry, promote and run jobs, and services with canaries.

use super::{KindV2, Variant, jobs};
use quorate_proto::{message, v2};

pub(super) const KINDS: &[KindV2] = &[
    ("apply-canaries", |_, it| apply(it).into()),
    ("promote-job", |state, it| message!(v2::PromoteJobRequest { id: jobs::job(state, it) }).into()),
    ("retry-job", |state, it| message!(v2::RetryJobRequest { id: jobs::job(state, it) }).into()),
    ("run-at", |state, it| {
        message!(v2::RunJobRequest { id: jobs::job(state, it), time: it.among([Some(0), None]) }).into()
    }),
];

/// One of two versions of a service with a canary, which may be promoted automatically or come after another job.
fn apply(variant: &mut Variant) -> v2::ApplyJobRequest {
    let argv = vec![variant.name()];
    let id = variant.name();
    let promote_after_ms = variant.among([0, 1]);

    let update =
        message!(v2::UpdatePolicy { canaries: 1, healthy_for_ms: 1, promote_after_ms: promote_after_ms });
    let definition = message!(v2::JobDefinition {
        r#type: v2::JobType::Service.into(),
        argv: argv,
        tasks: Some(variant.among([1, 2])),
        update: Some(update),
        after: Vec::from_iter(variant.flag().then(|| variant.name())),
    });
    message!(v2::ApplyJobRequest { id: id, definition: Some(definition) })
}
