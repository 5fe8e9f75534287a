//! `quorate simulate`: reads a cluster and a story, has `quorate-scenario` play it, and reports.

mod arguments;
mod batch;
mod files;
mod fleet;
mod json;
mod junit;
mod origin;
mod page;
mod phrases;
mod progress;
mod report;
mod story;
mod text;

pub(super) use arguments::SimulateArgs;

use super::Shared;
use crate::{
    failure::Failure,
    output::{self, Format, harmless},
};
use progress::Progress;
use quorate_scenario::{Cluster, Search, Setup};
use report::Report;
use std::path::Path;

pub(super) async fn run(args: SimulateArgs, shared: &Shared) -> Result<(), Failure> {
    let job_files = files::job_files(&args.jobs, &args.named_files())?;
    args.check(&job_files, shared)?;

    let mut setup = match &args.backup {
        Some(path) => origin::of_backup(path)?,
        None if args.cluster => origin::of_cluster(&shared.cluster()?).await?,
        None => Setup::default(),
    };
    let values = args.variables.read()?;
    if !job_files.is_empty() {
        setup.jobs = files::jobs(&job_files, &values)?;
    }
    let timed =
        args.fleet.as_deref().map(|path| fleet::read(path, &mut setup, args.has_origin())).transpose()?;

    let progress = Progress::new();
    let cluster =
        Cluster::new(setup, |time| progress.tell(|| format!("setting the cluster up: {}s", time.as_secs())));
    let cluster = cluster.map_err(wrong)?;
    let search = story::read(&args, &cluster, &values, &timed.unwrap_or_default())?;

    let report = play(&cluster, &search, &progress).map_err(wrong)?;
    write_files(&args, &report)?;
    let printed = match shared.output {
        Format::Table => {
            let printed = output::line(&text::of(&report, args.save.as_deref()));
            if let Some(table) = text::dead_entries(&report) {
                output::stderr::note(&format!("\n{table}"));
            }
            printed
        }
        Format::Json => output::json(&json::of(&report)),
    };

    // A miss ends with 1 even if nobody reads the report to its end.
    match report.verdicts.iter().filter(|verdict| verdict.miss.is_some()).count() {
        0 => printed,
        1 => Err(Failure::refused("1 expectation is missed")),
        missed => Err(Failure::refused(format!("{missed} expectations are missed"))),
    }
}

/// The same input would be refused again.
fn wrong(why: String) -> Failure {
    Failure::usage(harmless(&why))
}

fn play<'a>(cluster: &'a Cluster, search: &'a Search, progress: &Progress) -> Result<Report<'a>, String> {
    let tell_seed = |seed| progress.tell(|| format!("seed {seed} of {}", search.seeds));
    let findings = (search.seeds > 0).then(|| search.run(cluster, tell_seed)).transpose()?;

    let story = findings.as_ref().and_then(|findings| findings.shortest.as_ref()).unwrap_or(&search.story);
    let outcome =
        cluster.play(story, |time| progress.tell(|| format!("playing the story: {}s", time.as_secs())))?;
    Ok(Report::new(cluster, search, findings, outcome))
}

fn write_files(args: &SimulateArgs, report: &Report<'_>) -> Result<(), Failure> {
    if let Some(path) = &args.html {
        write(path, &page::of(report))?;
    }
    if let Some(path) = &args.junit {
        write(path, &junit::of(report))?;
    }
    if let Some((path, shortest)) = args.save.as_ref().zip(report.shortest()) {
        write(path, &story::written(shortest, &report.search.expectations, path))?;
    }
    Ok(())
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    std::fs::write(path, text)
        .map_err(|error| wrong(format!("{} cannot be written: {error}", path.display())))
}
