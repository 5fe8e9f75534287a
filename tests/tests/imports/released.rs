//! Checks that the core uses the types and functions of earlier releases only in `core/src/released`, and
//! that Raft and `net` use only the open types of coverage marks and fault points.

use super::{
    graph::{self, Nodes},
    source::Source,
};
use quorate_tests::sources as root;
use std::{fs, path::Path};

const RELEASED: &str = "core/src/released";

/// The released names that no import leads to `released/`: aliases, methods, and a type of `quorate-base`.
const NAMES: &str = "AddedEvent TraceEvent FullInput FullOutput FullAgentInput FullAgentOutput \
    FullWorkerInput FullWorkerOutput apply_full apply_offline check_applied check_touched query_added \
    step_full feed_full poll_full poll_output";

/// The closed enums of marks and fault points, and the functions that take them. Raft and `net` avoid these too.
const MARK_NAMES: &str = "CoverageMark Failpoint hit_if hit_when";

fn released_names<'a>(source: &'a Source, names: &[&str]) -> Vec<&'a str> {
    let used = source.used.iter().flatten().map(String::as_str);
    let inline = source.children.iter().filter_map(|(_, child)| child.as_ref());
    used.filter(|name| names.iter().flat_map(|list| list.split(' ')).any(|it| it == *name))
        .chain(inline.flat_map(|child| released_names(child, names)))
        .collect()
}

#[test]
fn no_module_of_the_core_imports_a_released_item() {
    let graph = graph::read(root(), "core", Nodes::Files);
    assert!(graph.keys().any(|file| file.starts_with(RELEASED)), "the core is read wrongly");

    for (file, targets) in graph.iter().filter(|(file, _)| !file.starts_with(RELEASED)) {
        for (target, names) in targets {
            assert!(
                !target.starts_with(RELEASED),
                "{} imports {names:?}: see {RELEASED}/mod.rs",
                file.display()
            );
        }
    }
}

#[test]
fn no_module_of_the_core_uses_a_released_name() {
    assert!(check_folder("core/src", &[NAMES, MARK_NAMES]) > 100, "the core is read wrongly");
}

#[test]
fn raft_and_net_use_only_open_marks_and_fault_points() {
    for folder in ["core/raft/src", "net/src"] {
        assert!(check_folder(folder, &[MARK_NAMES]) > 10, "{folder} is read wrongly");
    }
}

/// Checks the files of a folder, except for adapters and tests. Returns how many it has checked.
fn check_folder(folder: &str, names: &[&str]) -> usize {
    let mut pending = vec![root().join(folder)];
    let mut files = 0;

    while let Some(path) = pending.pop() {
        if path.file_stem().is_some_and(|stem| stem == "released" || stem == "tests") {
            continue;
        }

        if path.is_dir() {
            pending.extend(fs::read_dir(path).unwrap().map(|item| item.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            check_names(&path, names);
            files += 1;
        }
    }
    files
}

fn check_names(path: &Path, names: &[&str]) {
    let source = Source::of(&fs::read_to_string(path).expect("a source can be read"));
    let mut names = released_names(&source, names);

    // The released `Output::Trace` and `Input::FaultPoint` hold these.
    names.retain(|name| !(matches!(*name, "TraceEvent" | "Failpoint") && path.ends_with("src/contract.rs")));
    assert!(names.is_empty(), "{} uses {names:?}: see {RELEASED}/mod.rs", path.display());
}

#[test]
fn a_released_name_is_found_in_code_but_not_in_a_re_export() {
    let source = Source::of(
        "pub use io::NodeInput as FullInput; use a::AddedEvent; mod b { fn f() { node.poll_full(); } }",
    );
    assert_eq!(released_names(&source, &[NAMES]), ["AddedEvent", "poll_full"]);
}
