//! `quorate doctor`: what is wrong, and what to do about it.

use super::Shared;
use crate::{
    cluster::Client,
    config::values::parse_duration,
    failure::Failure,
    output::{self, Format, harmless},
};
use clap::Args;
use futures::future::join_all;
use quorate_core::doctor::KINDS;
use quorate_proto::{
    v1 as pb,
    v2::{self, Severity},
};
use serde_json::{Value, json};
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  Check the cluster for problems:
    quorate doctor
  Print output only if there is a problem, for example in a cron job:
    quorate doctor --quiet

Exit codes:
  0  No problems were found
  1  At least one problem was found
  2  Invalid usage
  3  No master responded";

/// Looks at the masters and at what they run.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct DoctorArgs {
    /// Print nothing if all checks ran and found no problems
    #[arg(long, short)]
    quiet: bool,
    /// Report a problem if the last backup is older than this [default: 192h (8 days)]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    backup_within: Option<Duration>,
    /// Do not report findings of these kinds, such as authentication-off. `-o json` shows the kind of each finding
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    ignore: Vec<String>,
}

impl DoctorArgs {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let mut request = v2::ExamineRequest::default();
        request.backup_within_ms =
            self.backup_within.map_or(0, |it| it.as_millis().clamp(1, u64::MAX.into()) as u64);

        let cluster = shared.cluster()?;
        let mut examination = cluster.examine(request).await?;
        let from_here = join_all(examination.masters.iter().map(|member| reach(&cluster, member))).await;
        examination.findings.extend(from_here.into_iter().flatten());
        self.check_ignored(&examination.findings)?;
        examination.findings.retain(|it| !self.ignore.contains(&it.kind));

        let found = examination.findings.len();
        if self.quiet && found == 0 && examination.unchecked.is_empty() {
            return Ok(());
        }

        // The exit code must be right even if nobody reads the output.
        let printed = if shared.output == Format::Json {
            output::json(&to_json(&examination))
        } else {
            print(&examination)
        };
        match found {
            0 => printed,
            1 => Err(Failure::refused("one thing needs attention")),
            _ => Err(Failure::refused(format!("{found} things need attention"))),
        }
    }

    /// Masters of a later version may report kinds that this program does not know.
    fn check_ignored(&self, findings: &[v2::Finding]) -> Result<(), Failure> {
        let is_known = |kind: &str| KINDS.contains(&kind) || findings.iter().any(|it| it.kind == kind);

        self.ignore.iter().find(|kind| !is_known(kind)).map_or(Ok(()), |kind| {
            Err(Failure::usage(format!("--ignore is `{}`, which is not a kind of finding", harmless(kind)))
                .with_next(format!("use one of these: {}", KINDS.join(", "))))
        })
    }
}

/// Calls a running master as a client would: at the address that the cluster names, and with that name in its certificate.
async fn reach(cluster: &Client, pb::Member { id, client_address, .. }: &pb::Member) -> Option<v2::Finding> {
    let why = match cluster.status(client_address).await {
        Ok(status) if status.node == *id => return None,
        Ok(status) => format!("master {} answers there", status.node),
        Err(error) => error.to_string(),
    };

    let mut finding = v2::Finding::default();
    finding.set_severity(Severity::Warning);
    finding.kind = "client-address".into();
    finding.subject = format!("masters/{id}");
    finding.cause =
        format!("master {id} runs, and cannot be used from this machine at {client_address}: {why}");
    finding.next = format!(
        "if its certificate lacks that host, run `quorate certs issue certs master --renew --hosts LIST`; if the address is wrong, `quorate member update {id} --peer HOST:PORT --client HOST:PORT`"
    );
    Some(finding)
}

fn severity(finding: &v2::Finding) -> &'static str {
    if finding.severity() == Severity::Warning { "warning" } else { "critical" }
}

fn to_json(examination: &v2::Examination) -> Value {
    let findings = examination
        .findings
        .iter()
        .map(|it| json!({
            "kind": it.kind, "severity": severity(it), "subject": it.subject, "cause": it.cause, "next": it.next,
        }));
    json!({ "findings": findings.collect::<Value>(), "unchecked": examination.unchecked, "spare_voters": examination.spare_voters })
}

fn print(examination: &v2::Examination) -> Result<(), Failure> {
    for finding in &examination.findings {
        output::line(&format!(
            "{}: {}\n  next: {}",
            severity(finding),
            harmless(&finding.cause),
            harmless(&finding.next)
        ))?;
    }
    for unchecked in &examination.unchecked {
        output::line(&format!("not checked: {}", harmless(unchecked)))?;
    }

    if examination.findings.is_empty() {
        output::line(&format!(
            "nothing was found; masters that may fail: {} of {}",
            examination.spare_voters,
            examination.masters.len()
        ))?;
    }
    Ok(())
}
