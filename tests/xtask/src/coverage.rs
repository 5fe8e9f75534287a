//! Which lines of the core are run by seeds of the simulator, and which by the fuzz corpus.

use crate::{
    checks::seeds,
    shell::{Outcome, Run as _, cargo, command, counted, empty_directory, files_in, root, target, words},
    tools,
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// The sources of the core, and of the crates below it.
const SOURCES: [&str; 4] = ["core/src", "core/base/src", "core/raft/src", "core/election/src"];
/// So many files are named as the least covered.
const LEAST_COVERED: usize = 15;
/// Every crate gets counters, so each is built anew, in a directory of its own.
const INSTRUMENTED: &str = "--locked --config target.'cfg(all())'.rustflags=['-Cinstrument-coverage']";

/// For each line with code in a file, whether seeds have run it, and whether the corpus has.
type Lines = BTreeMap<u32, [bool; 2]>;

/// Prints the shares of lines by folder, in total, and for the files with most lines that nothing runs.
pub(crate) fn print() -> Outcome {
    let llvm = Llvm::find()?;
    let count = seeds("COVERAGE_SEEDS", 300)?;

    build("--profile seeds --package quorate-sim --bin quorate-sim")?;
    build("--manifest-path fuzz/Cargo.toml --features full --example replay-corpus")?;
    let reports = [
        llvm.measure("seeds/quorate-sim", &format!("run --seeds 0..{count} --duration 5..15"))?,
        llvm.measure("debug/examples/replay-corpus", "")?,
    ];

    let files = merge(&reports, root());
    println!("lines of the core that {count} seeds and the fuzz corpus run\n{}", tables(&files));
    counted(
        "coverage",
        if files.is_empty() { Err("no line of the core is counted".to_owned()) } else { Ok(()) },
    )
}

/// Fails unless there are tools that fit the compiler.
pub(crate) fn check_tools() -> Outcome {
    counted("the tools fit rustc", Llvm::find().map(drop))
}

fn build(arguments: &str) -> Outcome {
    cargo(&format!("build {INSTRUMENTED} {arguments} --target-dir"))
        .arg(target("coverage"))
        // Build scripts are instrumented too, and would leave their counters among the sources.
        .env("LLVM_PROFILE_FILE", target("coverage/build-%m.profraw"))
        .run()
}

/// The folder with `llvm-profdata` and `llvm-cov`. An empty path stands for the `PATH`.
struct Llvm(PathBuf);

impl Llvm {
    /// Finds tools of the compiler's own LLVM, whose formats change with each version: those of rustup, those on the `PATH`, or
    /// those that `cargo xtask llvm-tools` has fetched.
    fn find() -> Outcome<Self> {
        let version = words("rustc", "--version --verbose").read()?;
        let wanted = major_version(&version).ok_or("rustc names no version of LLVM")?;
        let libraries = PathBuf::from(words("rustc", "--print target-libdir").read()?.trim());

        let places = [libraries.with_file_name("bin"), PathBuf::new(), tools::path("llvm-tools/bin")];
        let fits = |place: &PathBuf| {
            ["llvm-profdata", "llvm-cov"].iter().all(|tool| {
                let said = words(place.join(tool), "--version").output();
                said.is_ok_and(|said| major_version(&String::from_utf8_lossy(&said.stdout)) == Some(wanted))
            })
        };

        places.into_iter().find(fits).map(Self).ok_or(format!(
            "it needs llvm-profdata and llvm-cov of LLVM {wanted}, as rustc has it: run `rustup component add llvm-tools`, \
             or put them on the PATH; `cargo xtask llvm-tools` fetches those of LLVM 22"
        ))
    }

    /// Runs an instrumented program, and returns its counts of lines in the format of lcov.
    fn measure(&self, program: &str, arguments: &str) -> Outcome<String> {
        let program = target("coverage").join(program);
        let counts = target("coverage/counts");
        empty_directory(&counts)?;
        words(&program, arguments).env("LLVM_PROFILE_FILE", counts.join("%p.profraw")).run()?;

        let merged = counts.join("all.profdata");
        let raw = files_in(&counts, |_| true)?;
        words(self.0.join("llvm-profdata"), "merge --sparse --output").arg(&merged).args(raw).run()?;

        command(self.0.join("llvm-cov"))
            .args(["export", "--format=lcov", "--skip-functions", "--skip-branches", "--instr-profile"])
            .args([merged, program])
            .args(SOURCES.map(|folder| root().join(folder)))
            .read()
    }
}

/// The first number after `LLVM version`, which both rustc and LLVM's tools print.
fn major_version(text: &str) -> Option<u32> {
    text.split_once("LLVM version")?.1.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}

/// The lines of each file, by its path from the root. Tests are in neither program.
fn merge(reports: &[String; 2], root: &Path) -> BTreeMap<PathBuf, Lines> {
    let mut files = BTreeMap::<PathBuf, Lines>::new();

    for (runner, report) in reports.iter().enumerate() {
        let mut file = Path::new("");
        for record in report.lines() {
            if let Some(path) = record.strip_prefix("SF:").map(Path::new) {
                file = path.strip_prefix(root).unwrap_or(path);
            } else if let Some((line, count)) =
                record.strip_prefix("DA:").and_then(|rest| rest.split_once(','))
                && let Ok(line) = line.parse()
            {
                files.entry(file.to_owned()).or_default().entry(line).or_default()[runner] |= count != "0";
            }
        }
    }
    files
}

/// Numbers of lines.
#[derive(Clone, Copy, Default)]
struct Covered {
    lines: usize,
    by_seeds: usize,
    by_corpus: usize,
    by_either: usize,
}

impl Covered {
    fn add(&mut self, lines: &Lines) {
        for &[by_seeds, by_corpus] in lines.values() {
            self.lines += 1;
            self.by_seeds += usize::from(by_seeds);
            self.by_corpus += usize::from(by_corpus);
            self.by_either += usize::from(by_seeds || by_corpus);
        }
    }

    fn row(&self, name: &Path) -> String {
        let shares = [self.by_seeds, self.by_corpus, self.by_either]
            .map(|covered| format!("{:>7.1} %", covered as f64 * 100.0 / self.lines as f64));
        format!("{:>6}{}  {}\n", self.lines, shares.concat(), name.display())
    }
}

fn tables(files: &BTreeMap<PathBuf, Lines>) -> String {
    let mut total = Covered::default();
    let mut folders = BTreeMap::<PathBuf, Covered>::new();
    let mut each = BTreeMap::<&Path, Covered>::new();
    for (file, lines) in files {
        // The features of the state are the deepest folders that get a row.
        let folder = file.parent().unwrap_or(file).iter().take(4).collect();
        total.add(lines);
        folders.entry(folder).or_default().add(lines);
        each.entry(file).or_default().add(lines);
    }

    let mut text = String::from(" lines    seeds   corpus   either\n");
    text.extend(folders.iter().map(|(folder, covered)| covered.row(folder)));
    text += &total.row(Path::new("in total"));

    let mut least = Vec::from_iter(each);
    least.sort_by_key(|(_, covered)| std::cmp::Reverse(covered.lines - covered.by_either));
    text += "\nthe files with the most lines that neither runs\n";
    text.extend(least.iter().take(LEAST_COVERED).map(|(file, covered)| covered.row(file)));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_counts_once_even_if_only_one_program_has_it() {
        let seeds = "SF:/q/core/src/a.rs\nDA:1,5\nDA:2,0\nDA:3,0\nend_of_record\n";
        let corpus = "SF:/q/core/src/a.rs\nDA:1,1\nDA:2,7\nDA:4,0\nend_of_record\n";

        let text = tables(&merge(&[seeds, corpus].map(str::to_owned), Path::new("/q")));
        assert!(text.contains("     4   25.0 %   50.0 %   50.0 %  core/src\n"), "{text}");
    }

    #[test]
    fn the_version_is_read_as_rustc_and_as_llvm_print_it() {
        assert_eq!(major_version("release: 1.95.0\nLLVM version: 22.1.2\n"), Some(22));
        assert_eq!(major_version("Debian LLVM version 14.0.6\n"), Some(14));
    }
}
