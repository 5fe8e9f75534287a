//! Checks that the core uses the types and functions of earlier releases only in `core/src/released`.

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

fn released_names(source: &Source) -> Vec<&str> {
    let used = source.used.iter().flatten().map(String::as_str);
    let inline = source.children.iter().filter_map(|(_, child)| child.as_ref());
    used.filter(|name| NAMES.split(' ').any(|it| it == *name))
        .chain(inline.flat_map(released_names))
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
    let mut pending = vec![root().join("core/src")];
    let mut files = 0;

    while let Some(path) = pending.pop() {
        if path.ends_with(RELEASED) || path.with_extension("").ends_with("tests") {
            continue;
        }

        if path.is_dir() {
            pending.extend(fs::read_dir(path).unwrap().map(|item| item.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            check_names(&path);
            files += 1;
        }
    }
    assert!(files > 100, "the core is read wrongly");
}

fn check_names(path: &Path) {
    let source = Source::of(&fs::read_to_string(path).expect("a source can be read"));
    let mut names = released_names(&source);

    // The released `Output::Trace` holds one.
    names.retain(|name| !(*name == "TraceEvent" && path.ends_with("src/contract.rs")));
    assert!(names.is_empty(), "{} uses {names:?}: see {RELEASED}/mod.rs", path.display());
}

#[test]
fn a_released_name_is_found_in_code_but_not_in_a_re_export() {
    let source = Source::of(
        "pub use io::NodeInput as FullInput; use a::AddedEvent; mod b { fn f() { node.poll_full(); } }",
    );
    assert_eq!(released_names(&source), ["AddedEvent", "poll_full"]);
}
