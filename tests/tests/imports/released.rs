//! Checks that each crate uses the types and functions of earlier releases only in its module `released`.

use super::{
    graph::{self, Nodes},
    source::Source,
};
use quorate_tests::sources as root;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The folders of the crates that are checked.
const CRATES: [&str; 17] = [
    "core",
    "core/base",
    "core/election",
    "core/migration",
    "core/raft",
    "proto",
    "net",
    "net/client",
    "net/election",
    "net/etcd-files",
    "net/worker",
    "bin",
    "fuzz",
    "sim",
    "sim/migration",
    "sim/models",
    "sim/scenario",
];

/// The released names that no import leads to `released`: aliases, methods, and the items of another crate.
/// A name that has other meanings too is listed with the segment before it.
const NAMES: &str = "\
    command::Command AddedCommand FullCommand command::Proposal FullProposal ProposalKind \
    state::Applied FullApplied RecordKey AddedEvent TraceEvent \
    FullInput FullOutput FullAgentInput FullAgentOutput FullWorkerInput FullWorkerOutput \
    codec::encode codec::decode encode_at encode_full decode_known decode_full \
    apply_full apply_offline check_applied check_touched query_added \
    Node::full Agent::full Worker::full step_full feed_full poll_full poll_output \
    AddedRequest FullReply FullRequest NumberedAddedRequest added_request full_request \
    AddedCall call_added call_full request_full \
    FullAttempt FullMigration FullWorkerError run_full record_full \
    FullStep begin_full next_full_step take_full \
    CoverageMark Failpoint mark::hit mark::hit_if mark::hit_when \
    AddedRule FullRule FullViolation FullOutcome FullPlan hold_added full_violation full_plan check_full";

/// The files and folders that may use one of the [`NAMES`].
const EXCEPTIONS: [(&str, &str); 11] = [
    // These tables generate the released enum along with the open one.
    ("core/base/src/mark.rs", "CoverageMark"),
    ("core/base/src/point.rs", "Failpoint"),
    // Released variants, fields and parameters have these types.
    ("core/raft", "TraceEvent"),
    ("core/src/contract.rs", "TraceEvent"),
    ("core/src/contract.rs", "Failpoint"),
    ("sim/src/machines/master.rs", "Failpoint"),
    ("sim/src/metrics/latency.rs", "TraceEvent"),
    ("sim/src/oracle/reference.rs", "TraceEvent"),
    // The election library has a method of this name, which is current.
    ("core/election", "poll_output"),
    ("net/election/src/driver.rs", "poll_output"),
    ("sim/src/workloads/election/mod.rs", "poll_output"),
];

/// Whether a file belongs to its crate's module `released`. In `core/base`, each table has its own such module,
/// because the adapters use the table's private items.
fn is_adapter(file: &Path) -> bool {
    let module = file.with_extension("");
    CRATES.iter().any(|folder| module.starts_with(format!("{folder}/src/released")))
        || (module.starts_with("core/base") && module.ends_with("released"))
}

fn is_test(file: &Path) -> bool {
    file.with_extension("").iter().any(|part| part.to_string_lossy().ends_with("tests"))
}

/// The Rust files in the `src` of a crate, relative to the root.
fn files_of(folder: &str) -> Vec<PathBuf> {
    let mut pending = vec![root().join(folder).join("src")];
    let mut files = Vec::new();

    while let Some(path) = pending.pop() {
        if path.is_dir() {
            let items = fs::read_dir(path).expect("a folder can be listed");
            pending.extend(items.map(|item| item.expect("a folder can be read").path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path.strip_prefix(root()).expect("it was found below the root").to_owned());
        }
    }

    assert!(!files.is_empty(), "{folder} is read wrongly");
    files
}

fn released_names(source: &Source) -> Vec<&'static str> {
    let is_used = |name: &&str| {
        let segments = Vec::from_iter(name.split("::"));
        source.used.iter().any(|path| path.windows(segments.len()).any(|part| part == segments))
    };

    let inline = source.children.iter().filter_map(|(_, child)| child.as_ref());
    NAMES.split(' ').filter(is_used).chain(inline.flat_map(released_names)).collect()
}

#[test]
fn no_module_imports_a_released_item() {
    let mut reads_adapters = false;

    // The graph of a folder includes the crates below it.
    for folder in
        CRATES.into_iter().filter(|folder| !CRATES.iter().any(|top| folder.starts_with(&format!("{top}/"))))
    {
        let graph = graph::read(root(), folder, Nodes::Files);
        reads_adapters |= graph.keys().any(|file| is_adapter(file));

        for (file, targets) in graph.iter().filter(|(file, _)| !is_adapter(file)) {
            for (target, names) in targets {
                assert!(
                    !is_adapter(target),
                    "{} imports {names:?} from {}",
                    file.display(),
                    target.display()
                );
            }
        }
    }
    assert!(reads_adapters, "the crates are read wrongly");
}

#[test]
fn no_module_uses_a_released_name() {
    let mut found = Vec::new();

    for file in CRATES.into_iter().flat_map(files_of).filter(|file| !is_adapter(file) && !is_test(file)) {
        let source = Source::of(&fs::read_to_string(root().join(&file)).expect("a source can be read"));
        let mut names = released_names(&source);

        names.retain(|name| {
            !EXCEPTIONS.iter().any(|(path, allowed)| file.starts_with(path) && name == allowed)
        });
        if !names.is_empty() {
            found.push(format!("{} uses {names:?}", file.display()));
        }
    }

    assert!(found.is_empty(), "docs/internals/formats.md lists the current names:\n{}", found.join("\n"));
}

#[test]
fn no_file_is_named_after_the_time_at_which_it_was_written() {
    for file in CRATES.into_iter().flat_map(files_of) {
        let mut parts = file.iter().map(|part| part.to_string_lossy());
        let is_dated = parts.any(|part| part.starts_with("added") || part.starts_with("full"));
        assert!(!is_dated, "{}: name the file after its subject", file.display());
    }
}

#[test]
fn a_released_name_is_found_in_code_but_not_in_a_re_export() {
    let source = Source::of(
        "pub use io::NodeInput as FullInput; use a::AddedEvent; mod b { fn f() { node.poll_full(); } }",
    );
    assert_eq!(released_names(&source), ["AddedEvent", "poll_full"]);
}

#[test]
fn an_ambiguous_name_is_found_only_with_its_module() {
    assert!(released_names(&Source::of("use std::process::Command;")).is_empty());
    assert_eq!(released_names(&Source::of("use a::{command::{Command}};")), ["command::Command"]);
}
