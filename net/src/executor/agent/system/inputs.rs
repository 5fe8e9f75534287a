//! The files and secrets that an attempt starts with.

use super::fault::{is_of_the_machine, not_started};
use crate::executor::agent::machine::TaskAttempt;
use quorate_core::{agent::ProcessEvent, command::is_relative_path, limits::PAIR_VALUE_BYTES};
use quorate_proto::{v1 as pb, v2};
use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::unix::{ffi::OsStringExt as _, fs::OpenOptionsExt as _},
    path::{Path, PathBuf},
};

/// Writes the files into a new working directory, and returns the variables of secrets. No error shows a value.
pub(super) fn provide(
    attempt: &TaskAttempt,
    directory: &Path,
    secrets: Option<&Path>,
) -> Result<Vec<(String, OsString)>, ProcessEvent> {
    let put = |path: &str, content: &[u8], mode| {
        write(directory, path, content, mode)
            .map_err(|error| not_started(is_of_the_machine(&error), format!("file {path}: {error}")))
    };
    for file in &attempt.definition.files {
        put(&file.path, &file.content, if file.executable { 0o755 } else { 0o644 })?;
    }

    let mut variables = Vec::new();
    // A definition never has the value of a secret.
    for secret in &attempt.specification.options().secrets {
        let failed = |why| not_started(false, format!("secret {}{}: {why}", secret.variable, secret.path));
        let value = value(secret, secrets).map_err(failed)?;
        if secret.variable.is_empty() {
            put(&secret.path, &value, 0o600)?;
        } else if value.contains(&0) {
            return Err(failed("its value has a NUL, which no variable can: give it a path".to_owned()));
        } else {
            // Editors and `echo` add a line end that is no part of a password.
            let line = value.strip_suffix(b"\r\n").or_else(|| value.strip_suffix(b"\n")).unwrap_or(&value);
            variables.push((secret.variable.clone(), OsString::from_vec(line.to_vec())));
        }
    }
    Ok(variables)
}

/// Refuses the files of secrets in another project's folder. Files outside of any folder are for all jobs.
pub(super) fn require_own_secrets(job: &v2::JobDefinition) -> Result<(), ProcessEvent> {
    for v2::Secret { file, .. } in &job.secrets {
        if let Some((folder, _)) = file.split_once('/')
            && folder != job.project
        {
            return Err(not_started(false, format!("secret {file}: it is only for the project {folder}")));
        }
    }
    Ok(())
}

/// Returns a secret's value: the one that came with the job, or the content of a file in the directory of secrets.
fn value(
    pb::Secret { key, file, value, .. }: &pb::Secret,
    secrets: Option<&Path>,
) -> Result<Vec<u8>, String> {
    if file.is_empty() {
        return value
            .as_deref()
            .map(<[u8]>::to_vec)
            .ok_or_else(|| format!("there is no key {key} of at most {PAIR_VALUE_BYTES} bytes"));
    }

    let secrets = secrets.ok_or("its executor has no --secrets-dir")?;
    let mut value = Vec::new();
    match below(secrets, file)
        .and_then(File::open)
        .and_then(|file| file.take(PAIR_VALUE_BYTES as u64 + 1).read_to_end(&mut value))
    {
        Ok(..=PAIR_VALUE_BYTES) => Ok(value),
        Ok(_) => Err(format!("{file} has more than {PAIR_VALUE_BYTES} bytes, which is the limit")),
        Err(error) => Err(format!("{}: {error}", secrets.join(file).display())),
    }
}

/// Joins the paths, unless `path` could lead out of `directory`.
fn below(directory: &Path, path: &str) -> io::Result<PathBuf> {
    if is_relative_path(path) { Ok(directory.join(path)) } else { Err(io::ErrorKind::InvalidFilename.into()) }
}

/// Writes a file below `directory`, and creates its parents.
pub(super) fn write(directory: &Path, path: &str, content: &[u8], mode: u32) -> io::Result<()> {
    let path = below(directory, path)?;
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    File::options().write(true).create(true).truncate(true).mode(mode).open(path)?.write_all(content)
}
