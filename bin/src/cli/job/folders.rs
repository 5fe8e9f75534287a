//! Finds the job files in directories.

use super::mistakes::{EXTENSIONS, has_extension};
use crate::{
    failure::Failure,
    output::{self, harmless},
};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Whether two paths lead to the same existing file.
pub(crate) fn is_same(one: &Path, other: &Path) -> bool {
    one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

/// Replaces each directory in `paths` by the job files in it, sorted by name. Files that are `excluded` are left out.
pub(crate) fn job_files(
    paths: &[PathBuf],
    excluded: impl Fn(&Path) -> bool,
) -> Result<Vec<PathBuf>, Failure> {
    let mut all = Vec::new();

    for path in paths {
        if !path.is_dir() {
            all.push(path.clone());
            continue;
        }

        let mut found =
            documents_in(path).map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?;
        found.retain(|file| !excluded(file));
        if found.is_empty() {
            let endings = EXTENSIONS.join(", .");
            return Err(Failure::usage(format!(
                "{} has no job file: their names end in .{endings}",
                path.display()
            )));
        }
        all.extend(found);
    }
    Ok(all)
}

fn documents_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();

    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".")) {
            continue;
        }

        if path.is_dir() {
            output::note(&harmless(&format!(
                "note: the folder {} is read only if you name it",
                path.display()
            )));
        } else if has_extension(&path, &EXTENSIONS) {
            found.push(path);
        }
    }

    found.sort();
    Ok(found)
}
