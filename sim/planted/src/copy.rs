//! The copy of the sources in which each bug is a switch.

use crate::bugs::Bug;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

/// The module of `quorate-base` that knows which bug is planted.
const SWITCH: &str = include_str!("../switch.rs");
/// A feature for crates of the copy. It also makes cargo tell them from those of the sources, so that both can be built in one directory.
const FEATURE: &str = "default = [\"planted-bugs\"]\nplanted-bugs = []\n";

/// Brings the copy up to date. Files that have not changed are not written, so that they are not built again.
/// `edited`: the files in which `bugs` are switches.
///
/// # Errors
/// A file cannot be read or written.
pub(crate) fn make(
    root: &Path,
    copy: &Path,
    mut edited: BTreeMap<PathBuf, String>,
    bugs: &[Bug],
) -> Result<(), String> {
    let disk = |error: io::Error| format!("{}: {error}", copy.display());
    // Another command may update the copy at the same time.
    fs::create_dir_all(copy).map_err(disk)?;
    let lock = File::create(copy.with_extension("lock")).map_err(disk)?;
    lock.lock().map_err(disk)?;
    add_switch(root, &mut edited, bugs)?;
    let mut files = Vec::new();
    list(root, Path::new(""), &mut files).map_err(disk)?;
    let mut old = Vec::new();
    list(copy, Path::new(""), &mut old).map_err(disk)?;
    for gone in old.iter().filter(|file| !files.contains(file) && !edited.contains_key(*file)) {
        fs::remove_file(copy.join(gone)).map_err(disk)?;
    }
    for file in files {
        let bytes = match edited.remove(&file) {
            Some(text) => text.into_bytes(),
            None => fs::read(root.join(&file)).map_err(disk)?,
        };
        write(root, copy, &file, &bytes).map_err(disk)?;
    }
    for (file, text) in edited {
        write(root, copy, &file, text.as_bytes()).map_err(disk)?;
    }
    Ok(())
}

pub(crate) fn read(root: &Path, file: &Path) -> Result<String, String> {
    fs::read_to_string(root.join(file)).map_err(|error| format!("{}: {error}", file.display()))
}

/// The files that planted bugs change, with their edits.
///
/// # Errors
/// An edit does not fit the sources.
pub(crate) fn edited(root: &Path, bugs: &[Bug]) -> Result<BTreeMap<PathBuf, String>, String> {
    let mut files = BTreeMap::new();
    let mut wrong = Vec::new();
    for (number, bug) in bugs.iter().enumerate() {
        for edit in &bug.edits {
            let file = PathBuf::from(&edit.file);
            let source = match files.remove(&file) {
                Some(source) => source,
                None => read(root, &file).map_err(|why| format!("{}: {why}", bug.name))?,
            };
            let source = edit.apply(&source, &switch(&edit.file, number)).unwrap_or_else(|why| {
                wrong.push(format!("{}: {why}", bug.name));
                source
            });
            files.insert(file, source);
        }
    }
    if !wrong.is_empty() {
        return Err(format!(
            "the sources have changed where bugs are planted; correct sim/planted/bugs:\n{}",
            wrong.join("\n")
        ));
    }
    Ok(files)
}

/// Adds the module that knows which bug is planted, and the feature with which the simulator uses it.
fn add_switch(root: &Path, files: &mut BTreeMap<PathBuf, String>, bugs: &[Bug]) -> Result<(), String> {
    for (library, line) in
        [("core/base/src/lib.rs", "pub mod bug;"), ("core/src/lib.rs", "pub use quorate_base::bug;")]
    {
        let library = PathBuf::from(library);
        let source = files.remove(&library).map_or_else(|| read(root, &library), Ok)?;
        files.insert(library, format!("{source}\n{line}\n"));
    }
    files.insert(PathBuf::from("core/base/src/bug.rs"), SWITCH.to_owned() + &table(bugs));

    for manifest in ["core/base/Cargo.toml", "sim/Cargo.toml"].map(PathBuf::from) {
        let source = read(root, &manifest)?;
        let source = match source.split_once("[features]\n") {
            Some((front, rest)) => [front, "[features]\n", FEATURE, rest].concat(),
            None => [&source, "\n[features]\n", FEATURE].concat(),
        };
        files.insert(manifest, source);
    }
    Ok(())
}

/// The expression with which a file asks whether the bug with this number is planted.
pub(crate) fn switch(file: &str, number: usize) -> String {
    format!("{}::bug::planted({number})", crate_of_switch(file))
}

/// The expression with which a file records that the code of this mutant has run.
pub(crate) fn probe(file: &str, number: usize) -> String {
    format!("{}::bug::reached({number})", crate_of_switch(file))
}

/// The crate through which a file reaches the switch.
fn crate_of_switch(file: &str) -> &'static str {
    if file.starts_with("core/base/") {
        "crate"
    } else if ["core/", "net/client/", "net/election/"].iter().any(|folder| file.starts_with(folder)) {
        "quorate_base"
    } else {
        "quorate_core"
    }
}

fn table(bugs: &[Bug]) -> String {
    let line = |bug: &Bug| {
        let Bug { name, text, rules, .. } = bug;
        let files = Vec::from_iter(bug.edits.iter().map(|edit| &edit.file));
        format!("    Entry {{ key: {name:?}, text: {text:?}, reference: {rules:?}, files: &{files:?} }},\n")
    };
    let all: String = (0..bugs.len()).map(|number| format!("Bug({number}), ")).collect();
    let entries: String = bugs.iter().map(line).collect();
    format!("\nconst ALL: &[Bug] = &[{all}];\n\nstatic TABLE: &[Entry] = &[\n{entries}];\n")
}

/// All files below a directory, except for build directories, and hidden ones at the top, such as `.git`.
pub(crate) fn list(root: &Path, below: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(root.join(below))? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let is_built = name.starts_with("target") && entry.path().is_dir();
        if is_built || (name.starts_with('.') && below.as_os_str().is_empty()) {
            continue;
        }
        let path = below.join(&*name);
        if entry.file_type()?.is_dir() { list(root, &path, files)? } else { files.push(path) }
    }
    Ok(())
}

fn write(root: &Path, copy: &Path, file: &Path, bytes: &[u8]) -> io::Result<()> {
    let from = root.join(file);
    let to = copy.join(file);
    if fs::read(&to).is_ok_and(|there| there == bytes) {
        return Ok(());
    }
    if let Some(directory) = to.parent() {
        fs::create_dir_all(directory)?;
    }
    if from.is_file() && fs::read(&from)? == bytes {
        // With the same permissions and modification time, cargo uses what it built from the original.
        fs::copy(&from, &to)?;
        return File::options().append(true).open(&to)?.set_modified(fs::metadata(&from)?.modified()?);
    }
    fs::write(&to, bytes)
}

#[cfg(test)]
mod tests {
    use crate::{Places, all_bugs};

    /// Only the long tests build the copy, so this is where a change of the sources learns that a bug has to follow it.
    #[test]
    fn every_bug_fits_the_sources() {
        let root = Places::find().root;
        let bugs = all_bugs(&root).unwrap();

        assert!(bugs.len() > 500, "{} bugs", bugs.len());
        if let Err(why) = super::edited(&root, &bugs) {
            panic!("{why}");
        }
    }
}
