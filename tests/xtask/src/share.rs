//! Which share of `net` the simulated build leaves out. The compiler's own lists of sources say what that build has.

use crate::{
    builds::{STACK_TESTS, only_tests, simulated_tests},
    shell::{Outcome, Run as _, at, counted, files_in, root},
};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// The libraries of `net` that the simulator links, each with the folder of its sources.
///
/// `net/worker` is not among them: it talks to real databases, and its rules are in `core/migration`, which has a simulator of its own.
const LIBRARIES: [(&str, &str); 3] = [
    ("quorate_net", "net/src"),
    ("quorate_client", "net/client/src"),
    ("quorate_election", "net/election/src"),
];
/// Names of files and folders that no shipped program has.
const NOT_SHIPPED: [&str; 5] = ["tests", "tests.rs", "fuzzing.rs", "simulated", "without_tls.rs"];
/// The stage fails above this share. Lower it when more is simulated.
const MOST_PERCENT: usize = 15;

/// Prints each file that is left out, with its lines, and then the share of these lines.
pub(crate) fn print() -> Outcome {
    let simulated = simulated_files()?;
    let mut files = Vec::new();
    for (_, folder) in LIBRARIES {
        list_sources(&root().join(folder), &mut files)?;
    }
    files.sort();

    let mut all = 0;
    let mut left_out = 0;
    for file in &files {
        let lines = lines_without_tests(&fs::read_to_string(file).map_err(at(file))?);
        all += lines;

        let name = file.strip_prefix(root()).unwrap_or(file);
        if !simulated.contains(name) {
            left_out += lines;
            println!("{lines:>6}  {}", name.display());
        }
    }

    let percent = left_out as f64 * 100.0 / all as f64;
    println!(
        "the files that the simulated build leaves out have {left_out} of the {all} lines of net: {percent:.1} %"
    );

    let too_much =
        || format!("more than {MOST_PERCENT} % of net is not simulated: new rules must compile for madsim");
    counted("the share of net", (left_out * 100 <= all * MOST_PERCENT).then_some(()).ok_or_else(too_much))
}

/// The sources of the libraries in the simulated build, from the root of the checkout.
fn simulated_files() -> Outcome<BTreeSet<PathBuf>> {
    let messages =
        simulated_tests("test --no-run --message-format json").args(only_tests(&STACK_TESTS)).read()?;
    let mut files = BTreeSet::new();

    for (library, _) in LIBRARIES {
        // Beside `libNAME-HASH.rlib`, rustc writes `NAME-HASH.d`: rules for make, with every file that it has read.
        let prefix = format!("/lib{library}-");
        let built = messages.split('"').find(|text| text.contains(&prefix) && text.ends_with(".rlib"));
        let built = built.ok_or(format!("cargo names no library {library} in the simulated build"))?;

        let rules = PathBuf::from(built.replace(&prefix, &format!("/{library}-"))).with_extension("d");
        let rules = fs::read_to_string(&rules).map_err(at(&rules))?;
        files.extend(rules.lines().filter_map(|line| line.strip_suffix(':')).map(PathBuf::from));
    }
    Ok(files)
}

fn list_sources(folder: &Path, files: &mut Vec<PathBuf>) -> Outcome {
    for path in files_in(folder, |name| !NOT_SHIPPED.contains(&name))? {
        if path.is_dir() {
            list_sources(&path, files)?;
        } else if path.extension().is_some_and(|it| it == "rs") {
            files.push(path);
        }
    }
    Ok(())
}

/// The lines of a source that are not blank, up to the tests at its end.
fn lines_without_tests(source: &str) -> usize {
    let before_tests = source.lines().take_while(|line| *line != "mod tests {");
    before_tests.filter(|line| !line.is_empty() && !line.starts_with("#[cfg(test)")).count()
}
