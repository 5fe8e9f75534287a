//! What a failing input leaves behind: its file, a smaller one, and the command that replays that.

use super::{
    panics::{self, Panic},
    shrink,
};
use crate::{Target, home};
use std::{
    env, fs,
    path::{Path, PathBuf},
};

/// The targets that need no feature. Their replay names none even if this build has it, because it makes the build much longer.
const CORE_TARGETS: [&str; 4] = ["cluster", "command", "peer_message", "tape"];

/// A target, and the program that runs it.
#[derive(Debug)]
pub(crate) struct Program {
    pub(super) name: String,
    pub(super) target: Target,
    /// The folder of its failing inputs.
    pub(super) artifacts: PathBuf,
}

impl Program {
    /// Its failing inputs are saved where libFuzzer saves its own.
    pub(crate) fn new(name: &str, target: Target) -> Self {
        Self { name: name.to_owned(), target, artifacts: home().join("artifacts").join(name) }
    }

    /// Tries an input. If it fails, it is saved under the name `label`, and the error is the report for the user.
    #[cfg(test)]
    pub(crate) fn check(&self, label: &str, bytes: &[u8]) -> Result<(), String> {
        panics::of(self.target, bytes).map_or(Ok(()), |panic| Err(self.report(label, bytes, &panic)))
    }

    /// Saves a failing input, and the smallest one that panics at the same place.
    pub(super) fn report(&self, label: &str, bytes: &[u8], panic: &Panic) -> String {
        let fails_alike =
            |bytes: &[u8]| panics::of(self.target, bytes).is_some_and(|it| it.place == panic.place);
        let unsaved = |error| format!("{}: {label} {panic}\n\n{error}; its bytes are {bytes:?}", self.name);

        // The input is saved first, because one of the smaller ones may end the process.
        let whole = match self.save(label, bytes) {
            Ok(path) => path,
            Err(error) => return unsaved(error),
        };

        let smallest = shrink::smallest(bytes, fails_alike);
        let small = match self.save(&format!("{label}-small"), &smallest) {
            Ok(path) => path,
            Err(error) => return unsaved(error),
        };

        let manifest = shown(&home().join("Cargo.toml"));
        let features = if CORE_TARGETS.contains(&self.name.as_str()) { "" } else { " --features full" };
        format!(
            "{name}: {label} {panic}\n\n\
             Its {} bytes are saved as {whole}. These {} panic at the same place:\n\n    \
             cargo run --release --manifest-path {manifest}{features} --bin {name} -- {small}",
            bytes.len(),
            smallest.len(),
            name = self.name,
        )
    }

    /// Returns the path, as it is shown.
    fn save(&self, name: &str, bytes: &[u8]) -> Result<String, String> {
        let path = self.artifacts.join(name);

        match fs::create_dir_all(&self.artifacts).and_then(|()| fs::write(&path, bytes)) {
            Ok(()) => Ok(shown(&path)),
            Err(error) => Err(format!("{} cannot be written: {error}", shown(&path))),
        }
    }
}

/// A path as one word of a shell. It is relative if the user is in the root of the checkout.
pub(super) fn shown(path: &Path) -> String {
    let root = env::current_dir().ok().filter(|here| home().parent() == Some(here));
    let text = root.and_then(|root| path.strip_prefix(root).ok()).unwrap_or(path).to_string_lossy();

    if text.chars().all(|letter| letter.is_alphanumeric() || "/._-".contains(letter)) {
        text.into_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}
