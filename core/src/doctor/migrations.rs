//! Judges the tasks of data migrations.

use super::findings::Findings;
use quorate_proto::v1 as pb;

pub(super) fn examine(findings: &mut Findings, sources: &[pb::SourceStatus]) {
    sources.iter().for_each(|status| source(findings, status));
}

fn source(findings: &mut Findings, status: &pb::SourceStatus) {
    let name = status.source.as_ref().and_then(|it| it.config.as_ref()).map_or("", |it| &it.name);
    let subject = format!("sources/{name}");
    let is_enabled = status.source.as_ref().is_some_and(|it| !it.disabled);

    for subtask @ pb::Subtask { task, observed, .. } in status.subtasks.iter().filter(|_| is_enabled) {
        let observed = observed.clone().unwrap_or_default();
        if !observed.error.is_empty() {
            findings.warning(
                "migration-paused",
                &subject,
                format!("migration task {task} is paused on source {name}: {}", observed.error),
                &format!("fix the cause, and then run `quorate task resume {task}`"),
            );
        } else if !status.waiting.is_empty()
            && subtask.expected() == pb::Stage::Running
            && observed.stage() != pb::Stage::Finished
        {
            findings.warning(
                "migration-waits",
                &subject,
                format!("migration task {task} has no worker for source {name}: {}", status.waiting),
                "start a migration worker; see `quorate worker run --help`",
            );
        }
    }
}
