//! The list that an examination fills.

use quorate_proto::v2::{self, Severity};

/// Findings of one kind in an answer.
const OF_A_KIND: usize = 20;

#[derive(Default)]
pub(super) struct Findings {
    pub(super) all: Vec<v2::Finding>,
    pub(super) unchecked: Vec<String>,
}

impl Findings {
    pub(super) fn critical(&mut self, kind: &str, cause: String, next: &str) {
        self.add(Severity::Critical, kind, cause, next);
    }

    pub(super) fn warning(&mut self, kind: &str, cause: String, next: &str) {
        self.add(Severity::Warning, kind, cause, next);
    }

    pub(super) fn skip(&mut self, what: &str, why: &str) {
        let line = format!("{what}: {why}");
        if !self.unchecked.contains(&line) {
            self.unchecked.push(line);
        }
    }

    fn add(&mut self, severity: Severity, kind: &str, cause: String, next: &str) {
        if self.all.iter().filter(|it| it.kind == kind).count() >= OF_A_KIND {
            return self.skip(kind, &format!("only the first {OF_A_KIND} are listed"));
        }

        let mut finding = v2::Finding::default();
        finding.set_severity(severity);
        finding.kind = kind.into();
        finding.cause = cause;
        finding.next = next.into();
        self.all.push(finding);
    }
}
