//! Checks the layers of the state machine and of the runtime, and that no modules import each other in a circle, but for a module
//! and its children.

pub(crate) mod graph;
mod released;
mod source;

use graph::{Graph, Nodes};
use quorate_tests::sources as root;
use std::{collections::BTreeMap, path::Path};

/// The folders whose crates are checked.
const FOLDERS: [&str; 5] = ["core", "net", "bin", "sim", "fuzz"];

#[test]
fn no_modules_import_each_other_in_a_circle() {
    let mut circles = Vec::new();

    for folder in FOLDERS {
        let graph = graph::read(root(), folder, Nodes::Modules);
        assert!(graph.len() > 10, "{folder} is read wrongly: {graph:?}");

        circles.extend(graph::circles(&graph).iter().map(graph::describe));
    }

    assert!(circles.is_empty(), "these modules import each other in a circle:\n\n{}", circles.join("\n"));
}

/// The modules of `core/src/state` that features build on, the lowest first. Every other module there is a feature, but for `machine`.
const STATE_LAYERS: [&str; 9] =
    ["boxed", "hash", "store", "records", "page", "rights", "shared", "txn", "feature"];

/// The modules of the feature `jobs`, the lowest first. All others are its interface, and stand above them.
const JOB_LAYERS: [&str; 15] = [
    "facts",
    "compat",
    "states",
    "slots",
    "legacy",
    "tables",
    "lifecycle",
    "placement",
    "preemption",
    "job_types",
    "controller",
    "fleet",
    "engine",
    "service_room",
    "reconcile",
];

/// The imports between the modules directly in a folder: the importing module, the imported one, and a text for people.
fn imports_within(graph: &Graph, folder: &str) -> Vec<(String, String, String)> {
    let module = |file: &Path| {
        let first = file.strip_prefix(folder).ok()?.iter().next()?;
        Some(Path::new(first).file_stem()?.to_string_lossy().into_owned())
    };

    let mut imports = Vec::new();
    for (file, targets) in graph {
        for (target, names) in targets {
            if let Some((from, to)) = module(file).zip(module(target)).filter(|(from, to)| from != to) {
                imports.push((
                    from,
                    to,
                    format!("{} imports {names:?} from {}", file.display(), target.display()),
                ));
            }
        }
    }

    assert!(imports.len() > 50, "{folder} is read wrongly: {imports:?}");
    imports
}

#[test]
fn a_feature_of_the_state_uses_only_the_layers_below_all_features() {
    let height = |module: &str| match STATE_LAYERS.iter().position(|layer| *layer == module) {
        Some(layer) => layer,
        None if module == "machine" => STATE_LAYERS.len() + 1,
        None => STATE_LAYERS.len(),
    };

    for (from, to, text) in imports_within(&graph::read(root(), "core", Nodes::Files), "core/src/state") {
        assert!(height(&to) < height(&from), "{text}: see the layers in core/src/state/mod.rs");
    }
}

#[test]
fn a_module_of_jobs_uses_only_lower_ones() {
    let height =
        |module: &str| JOB_LAYERS.iter().position(|layer| *layer == module).unwrap_or(JOB_LAYERS.len());

    for (from, to, text) in imports_within(&graph::read(root(), "core", Nodes::Files), "core/src/state/jobs")
    {
        assert!(height(&to) <= height(&from), "{text}: see the layers in core/src/state/jobs/mod.rs");
    }
}

#[test]
fn the_programs_of_the_runtime_use_only_storage_and_what_they_share() {
    let height = |module: &str| match module {
        "shared" => 0,
        "storage" => 1,
        "master" | "executor" | "worker" | "tools" => 2,
        "released" | "released_paths" | "fuzzing" | "test_cluster" => 3,
        _ => panic!("{module} belongs into one of the folders of net/src"),
    };

    for (from, to, text) in imports_within(&graph::read(root(), "net", Nodes::Files), "net/src") {
        assert!(height(&to) < height(&from), "{text}: see the layers in net/src/lib.rs");
    }
}

/// The folders of `sim/src`, the lowest first. `released` is last, so that no folder uses its re-exports.
const SIMULATOR_LAYERS: [&str; 15] = [
    "common",
    "metrics",
    "plan",
    "machines",
    "oracle",
    "workloads",
    "record",
    "bugs",
    "world",
    "stack",
    "runner",
    "reports",
    "application",
    "cli",
    "released",
];

#[test]
fn a_folder_of_the_simulator_uses_only_lower_ones() {
    let height = |module: &str| {
        let layer = SIMULATOR_LAYERS.iter().position(|layer| *layer == module);
        layer.unwrap_or_else(|| panic!("{module} belongs in one of the folders of sim/src"))
    };

    for (from, to, text) in imports_within(&graph::read(root(), "sim", Nodes::Modules), "sim/src") {
        assert!(height(&to) < height(&from), "{text}: see the layers in sim/src/lib.rs");
    }
}

/// The graph of a crate with these files, of which `lib.rs` is the root.
fn graph_of(nodes: Nodes, files: &[(&str, &str)]) -> Graph {
    let files: BTreeMap<&Path, &str> = files.iter().map(|&(path, text)| (Path::new(path), text)).collect();

    graph::of_crate(Path::new("lib.rs"), &|path| files.get(path).map(|text| (*text).to_owned()), nodes)
}

#[test]
fn a_circle_is_found_through_a_parent_an_alias_a_glob_and_an_inline_path() {
    let graph = graph_of(
        Nodes::Files,
        &[
            ("lib.rs", "mod a; mod b; mod c; mod outside; pub use b::B as Renamed;"),
            ("a.rs", "use super::Renamed; pub struct A(Renamed);"),
            ("b.rs", "use crate::{c::{self}}; pub struct B([u8; c::SIZE]);"),
            ("c/mod.rs", "mod sizes; pub use sizes::*;"),
            ("c/sizes.rs", "pub const SIZE: usize = 1; fn f<'a>(_: &'a crate::a::A) {}"),
            ("outside.rs", "use crate::a::A;"),
        ],
    );

    let circles: Vec<String> = graph::circles(&graph).iter().map(graph::describe).collect();
    assert_eq!(circles, ["a.rs -> b.rs: B\nb.rs -> c/sizes.rs: SIZE\nc/sizes.rs -> a.rs: A\n"]);
}

#[test]
fn a_circle_is_found_between_a_folder_and_a_module_that_takes_its_re_export() {
    let files = [
        ("lib.rs", "mod driver; mod peers;"),
        ("driver/mod.rs", "mod lanes; pub use lanes::Lanes; use crate::peers::Links;"),
        ("driver/lanes.rs", "pub struct Lanes;"),
        ("peers.rs", "use crate::driver::Lanes; pub struct Links;"),
    ];
    assert!(graph::circles(&graph_of(Nodes::Files, &files)).is_empty());

    let circles =
        Vec::from_iter(graph::circles(&graph_of(Nodes::Modules, &files)).iter().map(graph::describe));
    assert_eq!(circles, ["driver -> peers: Links in driver/mod.rs\npeers -> driver: Lanes in peers.rs\n"]);
}

#[test]
fn a_circle_is_found_through_the_re_export_of_a_third_module() {
    for re_export in ["pub use crate::c::C;", "pub use crate::c::*;"] {
        let graph = graph_of(
            Nodes::Modules,
            &[
                ("lib.rs", "mod a; mod b; mod c;"),
                ("a.rs", &format!("{re_export} use crate::b::B;")),
                ("b.rs", "pub struct B(crate::a::C);"),
                ("c.rs", "pub struct C;"),
            ],
        );

        let circles = Vec::from_iter(graph::circles(&graph).iter().map(graph::describe));
        assert_eq!(circles, ["a -> b: B in a.rs\nb -> a: C in b.rs\n"]);
    }
}

#[test]
fn a_circle_is_found_through_the_re_export_of_another_crate() {
    for (re_export, used) in [("pub use other::C;", "C"), ("pub use other::c::{self};", "c::C")] {
        let graph = graph_of(
            Nodes::Modules,
            &[
                ("lib.rs", "mod a; mod b;"),
                ("a.rs", &format!("{re_export} use crate::b::B;")),
                ("b.rs", &format!("pub struct B(crate::a::{used});")),
            ],
        );

        assert_eq!(graph::circles(&graph).len(), 1, "{re_export}");
    }
}

#[test]
fn relatives_tests_texts_and_bare_re_exports_are_no_imports() {
    let ignored = r##"
        pub use crate::b::B;
        // crate::b::B
        /* crate::b::B /* nested */ crate::b::B */
        const TEXTS: (char, &str, &str) = ('"', "\" crate::b::B", r#"" crate::b::B"#);
        mod child;
        use child::Child;
        #[cfg(test)]
        fn helper<X, Y>() -> crate::b::B {}
        #[cfg(all(test, unix))]
        mod tests;
        pub struct A { #[cfg(test)] b: crate::b::B, c: crate::c::C }
    "##;
    let graph = graph_of(
        Nodes::Files,
        &[
            ("lib.rs", "mod a; mod b; mod c;"),
            ("a.rs", ignored),
            ("a/child.rs", "use super::A; pub struct Child;"),
            ("b.rs", "pub struct B;"),
            ("c.rs", "pub struct C;"),
        ],
    );

    assert_eq!(graph::describe(&graph), "a.rs -> c.rs: C\n");
}
