//! `quorate job export`: a job as the file that applies it.

use super::{
    fields::Fields,
    file::{self, Kept},
    lines::Lines,
    read,
    variables::Values,
};
use crate::{
    cluster::Client,
    config::document,
    failure::Failure,
    output::{self, Format},
};
use quorate_core::command::applied_definition;
use quorate_proto::v2::JobDefinition;
use std::path::Path;
use toml::Table;

/// Prints a job as TOML, or as JSON.
pub(super) async fn run(cluster: &Client, id: &str, format: Format) -> Result<(), Failure> {
    let definition = read::own_definition(cluster, id, "export").await?;
    let text = job_file(id, &definition).map_err(|why| {
        Failure::refused(format!("job {id} cannot be written as a file: {why}"))
            .with_next("read it with /v2/jobs/get, and apply it with /v2/jobs/apply")
    })?;

    match format {
        Format::Json => {
            let table = text.parse::<Table>().map_err(|error| Failure::refused(error.to_string()))?;
            output::json(&serde_json::json!(table))
        }
        Format::Table => output::raw(text.as_bytes()),
    }
}

/// The shortest file that gives a job this definition. The file is read again, so it can neither lose nor change an option.
fn job_file(id: &str, definition: &JobDefinition) -> Result<String, String> {
    let wanted = applied_definition(id, Some(definition.clone())).map_err(|it| it.message)?;

    let mut lines = Lines::of(id, definition);
    let whole = kept(&lines.text())?;
    if whole != wanted {
        let key = Fields::of(&wanted).beyond(&Fields::of(&whole)).next();
        let key = key.map_or_else(|| "one of its options".to_owned(), |(key, _)| key);
        return Err(format!("a file cannot say what {key} has"));
    }

    // Some defaults follow from other keys, so the reader is asked whether a line says anything.
    for at in (0..lines.0.len()).rev() {
        if lines.0[at].has_default {
            let line = lines.0.remove(at);
            if !kept(&lines.text()).is_ok_and(|shorter| shorter == wanted) {
                lines.0.insert(at, line);
            }
        }
    }
    Ok(lines.text())
}

/// The one job in this TOML, as a cluster would keep it.
fn kept(text: &str) -> Result<Kept, String> {
    let path = Path::new("job.toml");
    let jobs = file::of_documents([(path, document::parse(path, text))], &Values::default())
        .map_err(|it| it.to_string())?;
    jobs.into_iter().next().map(|job| job.kept).ok_or_else(|| "it has no job".to_owned())
}

#[cfg(test)]
mod tests;
