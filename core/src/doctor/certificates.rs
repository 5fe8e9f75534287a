//! Judges the certificates that masters and executors have loaded, and the cluster's own CA.

use super::{
    evidence::{Evidence, MasterEvidence},
    executors,
    findings::{Findings, roughly},
    masters,
};
use crate::state::{State, enrollment::is_overdue};
use quorate_proto::{v1 as pb, v2};

const DAY_MS: u64 = 86_400_000;
/// The threshold of the shipped alerts.
const CERTIFICATE_DAYS: u64 = 14;
/// Every node must be running for a rotation, so its warning comes early.
const AUTHORITY_MS: u64 = 180 * DAY_MS;
/// A running node takes both steps of a rotation within this time.
const ROTATION_MS: u64 = 300_000;

pub(super) fn master(findings: &mut Findings, master: &MasterEvidence, state: Option<&State>, wall_ms: u64) {
    let id = master.member.id;
    let subject = masters::subject(id);

    if master.observation.as_ref().is_some_and(|it| it.has_stale_certificate) {
        findings.warning(
            "certificate-not-loaded",
            &subject,
            format!("master {id} cannot load its changed certificate files, so it would not start again"),
            "read its log for the reason, and fix the files before you restart it",
        );
    }

    let renews_itself = state.is_some_and(|state| state.enrollment().nodes().any(|node| node.member == id));
    if master.report.certificate_ends_ms != 0 && !renews_itself {
        let next = "run `quorate certs issue certs master --renew`, and install the new files; also renew the user certificates";
        expiry(
            findings,
            (&subject, &format!("master {id}")),
            master.report.certificate_ends_ms,
            wall_ms,
            next,
        );
    }
}

/// `holder` is the finding's subject and its name in the text.
fn expiry(findings: &mut Findings, (subject, holder): (&str, &str), ends_ms: u64, wall_ms: u64, next: &str) {
    match ends_ms.checked_sub(wall_ms).map(|left_ms| left_ms.div_ceil(DAY_MS)) {
        Some(days @ ..=CERTIFICATE_DAYS) => {
            let cause = format!("the certificate of {holder} expires within {days} days");
            findings.warning("certificate", subject, cause, next);
        }
        Some(_) => {}
        None => findings.critical(
            "certificate",
            subject,
            format!("the certificate of {holder} has expired"),
            next,
        ),
    }
}

pub(super) fn nodes(findings: &mut Findings, evidence: &Evidence, state: &State) {
    for pb::Executor { id, name, .. } in state.executors() {
        if let Some(ends_ms) = evidence.executors.get(id).and_then(|it| it.certificate_ends_ms) {
            let next =
                "run `quorate certs issue certs executor --renew`, and install the new files on the executor";
            let holder = format!("executor {id} ({name})");
            expiry(findings, (&executors::subject(*id), &holder), ends_ms, evidence.wall_ms, next);
        }
    }

    let enrollment = state.enrollment();
    let overdue =
        enrollment.nodes().filter(|it| is_overdue(it, evidence.wall_ms) && !enrollment.is_removed(it));
    for v2::EnrolledNode { id, in_use, .. } in overdue {
        let ends_ms = in_use.as_ref().map_or(0, |it| it.ends_wall_ms);
        let when = match ends_ms.checked_sub(evidence.wall_ms) {
            Some(left_ms) => format!("expires in {}", roughly(left_ms)),
            None => "has expired".to_owned(),
        };
        findings.warning(
            "renewal-overdue",
            &format!("nodes/{id}"),
            format!("{id} has not renewed its certificate, which {when}"),
            &format!("start it, or read its log; if its machine is gone, run `quorate node remove {id}`"),
        );
    }
}

pub(super) fn authority(findings: &mut Findings, state: &State, wall_ms: u64) {
    let enrollment = state.enrollment();
    let Some((all, signer)) = enrollment.authorities().zip(enrollment.signer()) else { return };

    let distrusts = |node: &v2::EnrolledNode| {
        !enrollment.is_removed(node)
            && node.in_use.as_ref().is_some_and(|it| !it.trusted.contains(&signer.name))
    };
    let age_ms = wall_ms.saturating_sub(all.rotation_wall_ms);

    let (cause, next) = match &all.next {
        Some(_) if age_ms > ROTATION_MS => (
            format!("the CA rotation began {} ago, and has not finished", roughly(age_ms)),
            "run `quorate ca status` to see which nodes it is waiting for",
        ),
        None if enrollment.nodes().any(distrusts) => (
            "nodes do not trust the cluster's CA, which happens after a restore from an older backup"
                .to_owned(),
            "run `quorate ca rotate`, because no certificate is renewed until then",
        ),
        None if signer.ends_wall_ms < wall_ms.saturating_add(AUTHORITY_MS) => (
            format!("the cluster's CA expires in {}", roughly(signer.ends_wall_ms.saturating_sub(wall_ms))),
            "run `quorate ca rotate`",
        ),
        _ => return,
    };
    findings.warning("authority", "nodes/", cause, next);
}
