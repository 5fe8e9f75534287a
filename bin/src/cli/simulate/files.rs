//! Finds and reads the files of a simulation.

use crate::{
    cli::job::{
        file::{self, JobFile},
        folders::{self, is_same},
        variables::Values,
    },
    config::{
        document::{self, Value},
        reader::{Field, Findings, Keys},
    },
    failure::Failure,
    output::harmless,
};
use quorate_proto::message;
use quorate_scenario::Job;
use std::{
    cell::RefCell,
    path::{Component, Path, PathBuf},
};

pub(super) fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// The way to `target` from the folder of the file `beside`.
pub(super) fn relative(target: &Path, beside: &Path) -> PathBuf {
    let (Ok(whole), Ok(folder)) = (target.canonicalize(), folder_of(beside).canonicalize()) else {
        return target.to_owned();
    };

    let shared = whole.components().zip(folder.components()).take_while(|(one, other)| one == other).count();
    let up = folder.components().skip(shared).map(|_| Component::ParentDir);
    let way = PathBuf::from_iter(up.chain(whole.components().skip(shared)));
    if way.as_os_str().is_empty() { ".".into() } else { way }
}

/// Puts the job files of each folder in its place, in the order of their names. `others` are no job files.
pub(super) fn job_files(paths: &[PathBuf], others: &[&Path]) -> Result<Vec<PathBuf>, Failure> {
    folders::job_files(paths, |file| others.iter().any(|other| is_same(file, other)))
}

/// Reads job files as `job apply` does.
pub(super) fn jobs(files: &[PathBuf], values: &Values) -> Result<Vec<Job>, Failure> {
    file::read(files, values)?.into_iter().map(simulated).collect()
}

fn simulated(job: JobFile) -> Result<Job, Failure> {
    if let Some(engine) = &job.definition.engine {
        let why =
            format!("type is {}: its own program decides on its workers, and is not run", engine.r#type);
        return Err(Failure::usage(job.located(&why)).with_next(
            "begin with --cluster or --backup, which have the workers, or describe them as a batch job",
        ));
    }

    let place = job.located(&format!("id is {}", job.id));
    Ok(message!(Job { id: job.id, definition: job.definition, place: place }))
}

/// The file and the line of a value, for an error that is found later.
pub(super) fn place(path: &Path, field: &Field<'_>) -> String {
    format!("{}, line {}", path.display(), field.line())
}

/// Reads a file that is one table. The errors are in the order of their lines.
pub(super) fn table<T>(path: &Path, read: impl FnOnce(&Keys<'_>) -> T) -> Result<T, Failure> {
    let located = |why: String| harmless(&format!("{}, {why}", path.display()));
    let mut documents = document::all(path).map_err(|why| Failure::usage(located(why)))?;

    // As in a job file, these keys hold YAML's anchors.
    if let Value::Map(keys) = &mut documents[0].value {
        keys.retain(|key, _| !key.starts_with("x-"));
    }

    let findings = RefCell::default();
    let read = Field::new(String::new(), documents.first(), &findings).table(read);
    let Findings { mut errors, .. } = findings.into_inner();
    errors.extend(documents.get(1).map(|second| (second.line, "the file must be one document".to_owned())));
    errors.sort();

    let errors = Vec::from_iter(errors.into_iter().map(|(line, why)| located(format!("line {line}: {why}"))));
    read.filter(|_| errors.is_empty()).ok_or_else(|| Failure::usage(errors.join("\nerror: ")))
}
