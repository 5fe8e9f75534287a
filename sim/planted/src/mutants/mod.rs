//! `cargo planted mutants`: draws mechanical changes of the core at random, builds them into one simulator,
//! and lets that simulator score them.

mod changes;
mod sites;

use crate::{
    Places,
    bugs::{Bug, Edit},
    copy, simulator,
};
use changes::Changes;
use sites::Site;
use std::{
    collections::BTreeMap,
    fs,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    path::{Path, PathBuf},
    process::Command,
};

/// The crates that the core level runs. `core/migration` has a simulator of its own.
const FOLDERS: [&str; 4] = ["core/base/src", "core/election/src", "core/raft/src", "core/src"];
/// The files and folders that only tests, oracles or programs of earlier releases run.
const SKIPPED: [&str; 7] = ["accounting", "tests", "released", "check", "fingerprint", "mark", "point"];

const DEFAULT_SAMPLE: u64 = 40;
/// Mutants that do not compile are replaced, at most this many times.
const BUILDS: usize = 8;

#[derive(Clone, Debug)]
struct Mutant {
    /// Relative to the root of the project.
    file: String,
    site: Site,
    /// The code that it changes.
    old: String,
}

impl Mutant {
    fn name(&self) -> String {
        format!("{}:{}:{}:{}", self.file, self.site.line, self.site.column, self.site.kind.name())
    }

    fn overlaps(&self, other: &Self) -> bool {
        let (one, two) = (&self.site.range, &other.site.range);
        self.file == other.file && one.start < two.end && two.start < one.end
    }

    /// The entry in the table of the switch.
    fn as_bug(&self) -> Bug {
        let code = Vec::from_iter(self.old.split_whitespace()).join(" ");
        Bug {
            name: self.name(),
            text: format!("in {}: {code}", self.site.function),
            edits: vec![Edit { file: self.file.clone(), ..Edit::default() }],
            ..Bug::default()
        }
    }
}

/// The options of this program. All others are those of the simulator.
#[derive(Debug, PartialEq, Eq)]
struct Options {
    draw: u64,
    sample: u64,
    /// Only the lines that are new since this commit get mutants.
    since: Option<String>,
    rest: Vec<String>,
}

impl Options {
    fn parse(arguments: &[String]) -> Result<Self, String> {
        let (mut draw, mut sample, mut since, mut rest) = (None, DEFAULT_SAMPLE, None, Vec::new());

        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            let (flag, inline) =
                argument.split_once('=').map_or((&**argument, None), |(flag, it)| (flag, Some(it)));
            let mut value = || inline.or_else(|| arguments.next().map(String::as_str)).unwrap_or_default();
            let number = |value: &str| {
                value.parse::<u64>().map_err(|_| format!("{flag} is {value:?}: it must be a whole number"))
            };
            match flag {
                "--draw" => draw = Some(number(value())?),
                "--sample" => sample = number(value())?,
                "--since" => since = Some(value().to_owned()),
                _ => rest.push(argument.clone()),
            }
        }

        let draw = draw.ok_or("--draw is missing: give a number that has not been used before")?;
        if !(1..=10_000).contains(&sample) {
            return Err(format!("--sample is {sample}: it must be from 1 to 10000"));
        }
        Ok(Self { draw, sample, since, rest })
    }
}

/// Builds a sample, and returns the command that scores it, or that runs the simulator's command in `arguments`.
pub(crate) fn prepare(places: &Places, arguments: &[String]) -> Result<Command, String> {
    let options = Options::parse(arguments)?;
    let mut candidates = all(&places.root)?;
    if let Some(commit) = &options.since {
        let changes = Changes::since(&places.root, commit)?;
        candidates.retain(|it| changes.contains(&it.file, it.site.line));
        if candidates.is_empty() {
            return Err(format!(
                "--since is {commit:?}: no line of the core that is new since then has a mutant"
            ));
        }
    }

    shuffle(&mut candidates, options.draw);
    let count = candidates.len().min(options.sample as usize);
    eprintln!("drawing {count} of {} possible mutants, and building them", candidates.len());

    let mut command = Command::new(build(places, candidates, count)?);
    if options.rest.first().is_none_or(|first| first.starts_with('-')) {
        command.arg("mutants");
    }
    command.args(options.rest);
    Ok(command)
}

fn all(root: &Path) -> Result<Vec<Mutant>, String> {
    let mut files = Vec::new();
    for folder in FOLDERS {
        copy::list(root, Path::new(folder), &mut files).map_err(|error| format!("{folder}: {error}"))?;
    }
    files.retain(|file| {
        let is_skipped = file.with_extension("").iter().any(|part| SKIPPED.iter().any(|it| part == *it));
        !is_skipped && file.extension().is_some_and(|extension| extension == "rs")
    });
    files.sort();

    let mut mutants = Vec::new();
    for path in files {
        let file = path.to_string_lossy().into_owned();
        let source = fs::read_to_string(root.join(&path)).map_err(|error| format!("{file}: {error}"))?;

        for site in sites::find(&source).map_err(|error| format!("{file}: {error}"))? {
            mutants.push(Mutant { file: file.clone(), old: source[site.range.clone()].to_owned(), site });
        }
    }
    Ok(mutants)
}

/// The order depends on the code of the mutants and not on their lines, so that most of a sample survives an edit.
fn shuffle(mutants: &mut [Mutant], draw: u64) {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    mutants.sort_by_cached_key(|it| hasher.hash_one((draw, &it.file, &it.site.function, &it.site.new)));
}

/// The first candidates that do not overlap.
fn choose(candidates: &[Mutant], count: usize) -> Vec<Mutant> {
    let mut sample: Vec<Mutant> = Vec::new();
    for candidate in candidates {
        if sample.len() < count && !sample.iter().any(|chosen| chosen.overlaps(candidate)) {
            sample.push(candidate.clone());
        }
    }
    sample
}

fn mutated_files(root: &Path, sample: &[Mutant]) -> Result<BTreeMap<PathBuf, String>, String> {
    // From the end of each file, so that the positions of the other changes stay valid.
    let mut numbered = Vec::from_iter(sample.iter().enumerate());
    numbered.sort_by_key(|(_, mutant)| std::cmp::Reverse(mutant.site.range.start));

    let mut files = BTreeMap::new();
    for (number, Mutant { file, site, .. }) in numbered {
        let mut source = match files.remove(Path::new(file)) {
            Some(source) => source,
            None => copy::read(root, Path::new(file))?,
        };
        let new = site.new.replace("BUG", &copy::switch(file, number));
        source.replace_range(site.range.clone(), &new.replace("$REACHED", &copy::probe(file, number)));
        files.insert(PathBuf::from(file), source);
    }
    Ok(files)
}

/// Returns the path of the simulator. Syntax alone cannot tell whether every change compiles: a dropped
/// assignment may leave a variable without a value.
fn build(places: &Places, mut candidates: Vec<Mutant>, count: usize) -> Result<PathBuf, String> {
    for _ in 0..BUILDS {
        let sample = choose(&candidates, count);
        let bugs = Vec::from_iter(sample.iter().map(Mutant::as_bug));
        copy::make(&places.root, &places.copy, mutated_files(&places.root, &sample)?, &bugs)?;

        let (mut cargo, program) = simulator(places, "sim").expect("`sim` names a simulator");
        let built = cargo.args(["--message-format=short", "--color=never", "--keep-going"]).output();
        let built = built.map_err(|error| format!("cargo: {error}"))?;
        if built.status.success() {
            return Ok(program);
        }

        let messages = String::from_utf8_lossy(&built.stderr);
        let broken = Vec::from_iter(sample.iter().filter(|it| has_error(it, &messages)).map(Mutant::name));
        if broken.is_empty() {
            return Err(format!("the build fails, and no mutant is the cause:\n{messages}"));
        }
        eprintln!("replacing mutants in functions that do not compile: {}", broken.join(" "));
        candidates.retain(|candidate| !broken.contains(&candidate.name()));
    }
    Err(format!("the sample still does not compile after {BUILDS} builds: use another --draw"))
}

/// Whether the compiler's short messages have an error in the function of a mutant.
fn has_error(mutant: &Mutant, messages: &str) -> bool {
    messages.lines().filter(|message| message.contains(": error")).any(|message| {
        let line = message.strip_prefix(&mutant.file).and_then(|rest| rest.split(':').nth(1)?.parse().ok());
        line.is_some_and(|line| mutant.site.function_lines.contains(&line))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        Options::parse(&Vec::from_iter(line.split(' ').map(str::to_owned)))
    }

    #[test]
    fn options_are_divided_between_this_program_and_the_simulator() {
        let rest = vec!["--seeds".to_owned(), "0..9".to_owned()];
        let expected = Options { draw: 7, sample: 3, since: Some("main".to_owned()), rest };
        assert_eq!(parse("--seeds 0..9 --draw=7 --since main --sample 3"), Ok(expected));

        for (line, flag) in
            [("--sample 3", "--draw"), ("--draw x", "--draw"), ("--draw 1 --sample 0", "--sample")]
        {
            assert!(parse(line).unwrap_err().starts_with(flag), "{line}");
        }
    }

    #[test]
    fn a_draw_decides_the_sample_and_its_files_stay_valid_rust() {
        let root = Places::find().root;
        let mut candidates = all(&root).unwrap();
        assert!(candidates.len() > 5_000, "{} mutants", candidates.len());

        let mut draw = |number| {
            shuffle(&mut candidates, number);
            choose(&candidates, 100)
        };
        let (first, other, again) = (draw(1), draw(2), draw(1));
        assert!(first.iter().map(|it| &it.site.new).eq(again.iter().map(|it| &it.site.new)));
        assert!(first.iter().filter(|one| other.iter().any(|two| one.name() == two.name())).count() < 10);

        for (file, source) in mutated_files(&root, &first).unwrap() {
            assert!(syn::parse_file(&source).is_ok(), "{}", file.display());
        }
    }

    #[test]
    fn an_error_is_blamed_on_the_mutants_of_its_function() {
        let site = sites::find("\nfn f() {\n    a();\n}").unwrap().remove(0);
        let mutant = Mutant { file: "core/a.rs".to_owned(), site, old: String::new() };

        assert!(has_error(&mutant, "core/a.rs:4:9: error[E0381]: used binding"));
        for other in
            ["core/a.rs:5:9: error: later", "core/b.rs:3:9: error: other", "core/a.rs:3:9: warning: no"]
        {
            assert!(!has_error(&mutant, other), "{other}");
        }
    }
}
