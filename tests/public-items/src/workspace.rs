//! Finds the libraries among the members of the workspace, so that a new one is checked from its first commit on.

use anyhow::{Context as _, Result};
use std::{
    fs,
    path::{Path, PathBuf},
};
use toml::{Table, Value};

/// Members whose library serves only their own program or tests. Its first page says so.
const INTERNAL: [&str; 4] = ["bin", "bin/examples/shard-manager", "bin/maintenance", "tests"];

pub(crate) struct Library {
    /// As a program writes it, with underscores.
    pub(crate) name: String,
    /// Its `lib.rs`.
    pub(crate) file: PathBuf,
    pub(crate) features: Vec<String>,
}

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this is tests/public-items")
}

pub(crate) fn libraries() -> Result<Vec<Library>> {
    let workspace = manifest(root())?;
    let members = workspace["workspace"]["members"].as_array().context("the workspace has no members")?;

    let mut libraries = Vec::new();
    for member in members.iter().filter_map(Value::as_str).filter(|member| !INTERNAL.contains(member)) {
        let folder = root().join(member);
        let package = manifest(&folder)?;
        let named = package.get("lib").and_then(|library| library.get("path")?.as_str());
        let file = folder.join(named.unwrap_or("src/lib.rs"));
        if !file.exists() {
            continue;
        }

        let name = package["package"]["name"].as_str().context("a package has no name")?;
        let features = package.get("features").and_then(Value::as_table);
        let features = features.into_iter().flat_map(Table::keys).cloned().collect();
        libraries.push(Library { name: name.replace('-', "_"), file, features });
    }
    Ok(libraries)
}

fn manifest(folder: &Path) -> Result<Table> {
    let path = folder.join("Cargo.toml");
    let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    text.parse().with_context(|| path.display().to_string())
}
