//! The list that an examination fills.

use super::evidence::Answer;
use quorate_proto::v2::{self, Severity};

/// Findings of one kind in an answer.
const OF_A_KIND: usize = 20;

/// The kinds of findings, in the order of the manual. Only the command line reports `client-address`.
#[rustfmt::skip]
pub const KINDS: &[&str] = &[
    "no-leader", "master-away", "master-behind", "master-link", "no-spare-master", "two-histories",
    "no-vote", "alarm", "address", "client-address", "certificate", "certificate-not-loaded",
    "renewal-overdue", "authority", "authentication-off", "clock", "disk", "disk-damage", "key-quota",
    "versions", "level", "backup", "backup-failing", "broad-grant", "no-executor", "executor-lost",
    "executor-copy", "executor-cut-off", "executor-unable", "executor-unreachable", "service-down",
    "service-degraded", "change-stuck", "service-crashing", "job-unplaceable", "service-failed",
    "schedule-failing", "tick-stuck", "segments-unserved", "segments-under-replicated",
    "query-node-failing", "segments-colocated", "segments-unassigned", "query-node-overfull",
    "application-event-failing", "migration-paused", "migration-waits",
];

#[derive(Default)]
pub(super) struct Findings {
    all: Vec<v2::Finding>,
    unchecked: Vec<String>,
}

impl Findings {
    pub(super) fn critical(&mut self, kind: &str, subject: &str, cause: String, next: &str) {
        self.add(Severity::Critical, kind, subject, cause, next);
    }

    pub(super) fn warning(&mut self, kind: &str, subject: &str, cause: String, next: &str) {
        self.add(Severity::Warning, kind, subject, cause, next);
    }

    pub(super) fn skip(&mut self, what: &str, why: &str) {
        let line = format!("{what}: {why}");
        if !self.unchecked.contains(&line) {
            self.unchecked.push(line);
        }
    }

    /// Applies rules to the leader's response. A refusal leaves something unchecked, and no response is a finding.
    pub(super) fn judge<T>(&mut self, what: &str, answer: &Answer<T>, rules: impl FnOnce(&mut Self, &T)) {
        match answer {
            Answer::NotAsked => {}
            Answer::Given(response) => rules(self, response),
            Answer::Refused(why) => self.skip(what, why),
            Answer::Missing => self.critical(
                "no-leader",
                "",
                format!("the leader did not respond to a query about {what}"),
                "run `quorate status`, and read the leader's log",
            ),
        }
    }

    fn add(&mut self, severity: Severity, kind: &str, subject: &str, cause: String, next: &str) {
        debug_assert!(KINDS.contains(&kind), "{kind} is listed");
        if self.all.iter().filter(|it| it.kind == kind).count() >= OF_A_KIND {
            return self.skip(kind, &format!("only the first {OF_A_KIND} are listed"));
        }

        let mut finding = v2::Finding::default();
        finding.set_severity(severity);
        finding.kind = kind.into();
        finding.subject = subject.into();
        finding.cause = cause;
        finding.next = next.into();
        self.all.push(finding);
    }

    pub(super) fn into_examination(mut self) -> v2::Examination {
        self.all.sort_by_key(|finding| -finding.severity);
        quorate_proto::message!(v2::Examination { findings: self.all, unchecked: self.unchecked })
    }
}

/// A length of time in the largest unit of which it has two.
pub(super) fn roughly(ms: u64) -> String {
    match ms / 1_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} minutes", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}
