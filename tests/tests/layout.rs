//! Checks the dependencies between crates and modules, and what the core must not use. Reads `cargo tree` and the sources.

use quorate_tests::sources as root;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// A file with more lines of code probably has more than one subject. Blank lines and comments are free.
const LINES: usize = 600;
/// The folders with Quorate's own sources.
const FOLDERS: [&str; 7] = ["core", "proto", "net", "sim", "bin", "tests", "fuzz"];
/// The sources of the core, and of the crates below it. `core/clippy.toml` holds for all of them.
const PURE_SOURCES: [&str; 6] = [
    "core/application/src",
    "core/base/src",
    "core/raft/src",
    "core/election/src",
    "core/migration/src",
    "core/src",
];

/// The names of all crates that a package depends on in a normal build.
fn crates(package: &str) -> BTreeSet<String> {
    let words = ["tree", "--package", package, "--edges", "normal", "--prefix", "none", "--format", "{p}"];
    let output =
        Command::new(env!("CARGO")).args(words).current_dir(root()).output().expect("cargo can be started");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    let names: BTreeSet<String> =
        text.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect();
    assert!(names.contains(package), "{names:?}");
    names
}

fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let Ok(items) = fs::read_dir(folder) else { return found };
    for item in items {
        let path = item.expect("a folder can be read").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() && !name.starts_with("target") && !name.starts_with('.') {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|end| end == "rs" || end == "proto") {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// The text without whole-line comments, which may name forbidden things.
fn code(path: &Path) -> String {
    let text = fs::read_to_string(path).expect("a source can be read");
    text.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

#[test]
fn the_core_depends_on_no_runtime() {
    for name in crates("quorate-core").union(&crates("quorate-migration")) {
        // The persistent maps depend on `rand_core` and a generator that is seeded explicitly; `rand` could seed itself.
        let runtimes =
            ["tokio", "tonic", "tracing", "madsim", "hyper", "async", "mio", "rustix", "getrandom"];
        let runtime = name.split(['-', '_']).next().is_some_and(|word| runtimes.contains(&word));
        assert!(!runtime && name != "rand", "the core depends on {name}");
    }
}

#[test]
fn the_binary_links_no_simulator() {
    for name in crates("quorate") {
        assert!(!name.starts_with("madsim") && name != "quorate-sim", "quorate depends on {name}");
    }
}

#[test]
fn crates_depend_only_on_lower_ones() {
    let base = ["quorate-proto", "quorate-base"];
    let core = [&base[..], &["quorate-raft", "quorate-election-core", "quorate-core"]].concat();
    let net = [
        &core[..],
        &["quorate-application"],
        &["quorate-client", "quorate-election", "quorate-etcd-files", "quorate-migration", "quorate-net"],
    ]
    .concat();

    let allowed = [
        ("quorate-proto", &[][..]),
        ("quorate-application", &base),
        ("quorate-base", &base),
        ("quorate-raft", &base),
        ("quorate-election-core", &base),
        ("quorate-migration", &base),
        ("quorate-core", &core),
        ("quorate-client", &base),
        ("quorate-election", &["quorate-proto", "quorate-base", "quorate-election-core"]),
        ("quorate-etcd-files", &core),
        ("quorate-net", &net),
        ("quorate-scenario", &core),
        ("quorate-models", &core),
        (
            "quorate-sim",
            &[
                &core[..],
                &[
                    "quorate-application",
                    "quorate-client",
                    "quorate-models",
                    "quorate-net",
                    "quorate-scenario",
                ],
            ]
            .concat(),
        ),
        ("quorate-migration-sim", &["quorate-proto", "quorate-base", "quorate-migration"]),
        ("quorate-maintenance", &net),
        ("quorate-worker", &net),
        ("quorate", &[&net[..], &["quorate-maintenance", "quorate-worker", "quorate-scenario"]].concat()),
    ];
    for (package, allowed) in allowed {
        let ours = crates(package).into_iter().filter(|name| name.starts_with("quorate") && name != package);
        let wrong: Vec<String> = ours.filter(|name| !allowed.contains(&name.as_str())).collect();
        assert!(wrong.is_empty(), "{package} must not depend on {wrong:?}");
    }
}

/// `serde_json` gives numbers further comparisons, with which a released program stops compiling where a type is inferred.
#[test]
fn the_core_links_no_json_library() {
    assert!(!crates("quorate-core").contains("serde_json"));
}

#[test]
fn callers_build_neither_the_core_nor_a_server() {
    // axum routes the calls of tonic's servers.
    let unwanted = ["quorate-core", "quorate-raft", "quorate-net", "axum", "rustls", "serde"];

    for package in ["quorate-client", "quorate-election"] {
        let crates = crates(package);
        let found = Vec::from_iter(unwanted.into_iter().filter(|name| crates.contains(*name)));
        assert!(found.is_empty(), "{package} must not depend on {found:?}");
    }
}

/// The modules of `quorate-base`. Each may use only those before it.
const BASE_MODULES: [&str; 15] = [
    "host",
    "types",
    "lease",
    "limits",
    "random",
    "mark",
    "key_error",
    "fingerprint",
    "point",
    "entry",
    "level",
    "config",
    "trace",
    "ticker",
    "routes",
];

/// The modules of the core. Each may use only those before it, and the crates below the core.
const MODULES: [&str; 20] = [
    "refuse", "backoff", "calendar", "offer", "query", "command", "selector", "codec", "state", "watch",
    "identity", "doctor", "lead", "agent", "throttle", "contract", "survivor", "node", "tape", "released",
];

#[test]
fn no_module_of_the_core_uses_one_above_it() {
    check_layers("core/base/src", &BASE_MODULES);
    check_layers("core/src", &MODULES);
}

fn check_layers(folder: &str, modules: &[&str]) {
    let place = |module: &str| modules.iter().position(|known| *known == module);
    let core = root().join(folder);
    for path in sources(&core) {
        let inside = path.strip_prefix(&core).expect("it is there").with_extension("");
        let module = inside.iter().next().unwrap_or_default().to_string_lossy().into_owned();
        if module == "lib" || inside.iter().any(|part| part == "tests") {
            continue;
        }
        let own = place(&module).unwrap_or_else(|| panic!("{module} has no place among the modules"));
        // Re-exports for other crates do not count as uses. Tests are at the end of a file.
        let code = code(&path).replace("pub use crate::", "");
        let code = code.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
        for used in modules_used(code) {
            let above = place(&used).is_some_and(|other| other > own);
            assert!(!above, "{} uses {used}, which is above {module}", path.display());
        }
    }
}

/// The modules after `crate::`, single ones or in a list.
fn modules_used(code: &str) -> BTreeSet<String> {
    let word = |text: &str| -> String {
        text.trim_start()
            .chars()
            .take_while(|letter| letter.is_ascii_alphanumeric() || *letter == '_')
            .collect()
    };
    let mut used = BTreeSet::new();
    for (_, rest) in code.match_indices("crate::").map(|(at, found)| (at, &code[at + found.len()..])) {
        let Some(list) = rest.strip_prefix('{') else {
            used.insert(word(rest));
            continue;
        };
        let (mut depth, mut begins) = (0, true);
        for (at, letter) in list.char_indices() {
            match letter {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                ',' if depth == 0 => begins = true,
                _ if begins && !letter.is_whitespace() => {
                    used.insert(word(&list[at..]));
                    begins = false;
                }
                _ => {}
            }
        }
    }
    used
}

#[test]
fn the_core_touches_no_clock_thread_file_or_hashed_map() {
    let mut files = Vec::from_iter(PURE_SOURCES.iter().flat_map(|folder| sources(&root().join(folder))));
    files.retain(|path| !path.iter().any(|part| part == "tests" || part == "tests.rs"));
    assert!(files.len() > 10, "{files:?}");
    let forbidden = [
        "Instant",
        "SystemTime",
        "std::thread",
        "std::fs",
        "std::net",
        "std::env",
        "std::io",
        "HashMap",
        "HashSet",
        "RandomState",
        "thread_local",
        "println!",
        "f32",
        "f64",
    ];
    for path in files {
        let code = code(&path);
        // Tests are at the end of a file.
        let code = code.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        // Marks are counted, and pieces are shrunk, per thread. That only happens with features that no shipped build has.
        let counts =
            ["core/base/src/mark.rs", "core/base/src/limits/pieces.rs"].iter().any(|it| path.ends_with(it));
        for word in forbidden.into_iter().filter(|word| !(counts && *word == "thread_local")) {
            let name = |letter: char| letter.is_alphanumeric() || letter == '_';
            let alone = |at: usize| {
                let (before, after) = (&code[..at], &code[at + word.len()..]);
                !before.ends_with(name) && !after.starts_with(name)
            };
            let found = code.match_indices(word).any(|(at, _)| alone(at));
            assert!(!found, "{} names {word}", path.display());
        }
    }
}

#[test]
fn the_models_see_the_replicated_state_only_through_its_status() {
    let is_edge = |path: &PathBuf| {
        path.ancestors()
            .take(2)
            .any(|it| ["lib.rs", "status.rs", "tests"].iter().any(|name| it.ends_with(name)))
    };
    let models =
        Vec::from_iter(sources(&root().join("sim/models/src")).into_iter().filter(|it| !is_edge(it)));
    assert!(models.len() > 4, "the models are not found");

    for path in models {
        // The model of the API compares requests with records, so it must see both.
        let is_api = path.parent().is_some_and(|folder| folder.ends_with("api"));
        for inside in if is_api { &["ClusterTime"][..] } else { &["state::", "command::", "ClusterTime"] } {
            assert!(!code(&path).contains(inside), "{} uses {inside}", path.display());
        }
    }
}

#[test]
fn no_bug_is_planted_in_the_sources() {
    for path in PURE_SOURCES
        .iter()
        .chain(&["net/src", "net/client/src"])
        .flat_map(|folder| sources(&root().join(folder)))
    {
        let text = fs::read_to_string(&path).expect("a source can be read");
        assert!(!text.contains("planted"), "{}: bugs are in sim/planted/bugs", path.display());
    }
}

#[test]
fn no_file_is_too_long() {
    for folder in FOLDERS {
        for path in sources(&root().join(folder)) {
            let lines = code(&path).lines().filter(|line| !line.is_empty()).count();
            assert!(
                lines <= LINES,
                "{} has {lines} lines of code, at most {LINES} are allowed",
                path.display()
            );
        }
    }
}

#[test]
fn an_ignored_test_says_what_it_needs_and_which_stage_runs_it() {
    let word = ["ign", "ore"].concat();
    let marks = [format!("#[{word}"), format!(", {word})"), format!("{word} = ")];
    let with_reason = format!("{word} = \"needs ");

    for path in FOLDERS.iter().flat_map(|folder| sources(&root().join(folder))) {
        for line in code(&path).lines().filter(|line| marks.iter().any(|mark| line.contains(mark))) {
            let explains = line.contains(&with_reason) && line.contains(": cargo xtask ");
            assert!(
                explains,
                "{}: {line}: the reason must be `needs WHAT: cargo xtask STAGE`",
                path.display()
            );
        }
    }
}

#[test]
fn the_newest_release_in_the_changelog_has_the_version_of_the_program() {
    let changelog = fs::read_to_string(root().join("CHANGELOG.md")).expect("the changelog can be read");
    let mut versions = changelog.lines().filter_map(|line| line.strip_prefix("## ")?.split_once(':'));

    let newest = versions.find(|(version, _)| *version != "Unreleased");
    assert_eq!(newest.map(|(version, _)| version), Some(env!("CARGO_PKG_VERSION")));
}

/// The texts between backticks in the tables of a page.
fn quoted(page: &str) -> Vec<&str> {
    let lines = page.lines().filter(|line| line.starts_with('|'));
    lines.flat_map(|line| line.split('`').skip(1).step_by(2)).collect()
}

#[test]
fn every_test_that_the_page_of_regressions_names_exists() {
    let page =
        fs::read_to_string(root().join("docs/internals/regressions.md")).expect("the page can be read");
    let all: Vec<String> =
        FOLDERS.iter().flat_map(|folder| sources(&root().join(folder))).map(|path| code(&path)).collect();
    let (mut files, mut tests) = (0, 0);
    for name in quoted(&page) {
        if name.ends_with(".txt") {
            assert!(
                root().join(name).is_file(),
                "docs/internals/regressions.md names {name}, which is no file"
            );
            files += 1;
        } else if name.starts_with("test_") {
            let folders = ["security", "etcd"].map(|folder| root().join("tests/python").join(folder));
            let scripts =
                folders.iter().flat_map(|folder| fs::read_dir(folder).expect("the folder is there"));
            let mut texts = scripts.flatten().flat_map(|file| fs::read_to_string(file.path()));
            assert!(texts.any(|text| text.contains(&format!("def {name}("))), "{name} is no test");
        } else if name.contains('_')
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
        {
            let function = format!("fn {name}(");
            let tested = |code: &String| {
                code.split_once(&function)
                    .is_some_and(|(before, _)| before.lines().rev().take(3).any(|line| line.contains("test")))
            };
            assert!(all.iter().any(tested), "docs/internals/regressions.md names {name}, which is no test");
            tests += 1;
        }
    }
    assert!(files > 8 && tests > 40, "{files} files and {tests} tests: the page is read wrongly");
    let stories =
        fs::read_dir(root().join("core/raft/tests/scenarios/data/peers")).expect("the stories are there");
    for story in stories {
        let name = story.expect("a folder can be read").file_name().to_string_lossy().into_owned();
        assert!(page.contains(&name), "docs/internals/regressions.md does not name {name}");
    }
}

/// The code and name of each rule of the simulator, in the order of their list.
fn rules() -> Vec<(String, String)> {
    let table = root().join("sim/src/oracle/invariants/table.rs");
    let source = fs::read_to_string(table).expect("the rules are there");
    let list = source.split_once("\ninvariants! {").and_then(|(_, rest)| rest.split_once("\n}"));
    let rule = |line: &str| {
        let (name, text) = line.trim().split_once(" = \"")?;
        let (code, _) = text.split_once(' ')?;
        let coded = code.chars().all(|letter| letter.is_ascii_uppercase() || letter.is_ascii_digit());
        Some((if coded { code } else { "–" }.to_owned(), name.to_owned()))
    };
    list.expect("there is a list of rules").0.lines().filter_map(rule).collect()
}

#[test]
fn the_page_of_rules_names_each_of_them() {
    let page = fs::read_to_string(root().join("docs/internals/invariants.md")).expect("the page can be read");
    let mut named = Vec::new();
    for line in page.lines() {
        let cells: Vec<&str> = line.split('|').map(|cell| cell.trim().trim_matches('`')).collect();
        let [_, code, rule, holds, file, _, _] = cells[..] else { continue };
        let Ok(source) = fs::read_to_string(root().join("sim/src").join(file)) else { continue };
        assert!(
            ["Invariant", "Promise"].iter().any(|table| source.contains(&format!("{table}::{rule}"))),
            "docs/internals/invariants.md: {file} does not check {rule}"
        );
        assert!(holds.ends_with('.'), "docs/internals/invariants.md: {rule} has no sentence");
        named.push((code.to_owned(), rule.to_owned()));
    }
    let rules = rules();
    assert!(rules.len() > 100, "{} rules: the list is read wrongly", rules.len());
    for rule in &rules {
        assert!(named.contains(rule), "docs/internals/invariants.md has no row for {rule:?}");
    }
    assert_eq!(rules.len(), named.len(), "docs/internals/invariants.md has a duplicate or unknown row");
}
