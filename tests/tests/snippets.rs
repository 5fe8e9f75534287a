//! The Rust snippets of the library guides are excerpts of sources that are compiled and tested.

use std::{fs, path::Path};

const PAGES: [&str; 3] = ["README.md", "docs/guides/applications.md", "docs/guides/libraries.md"];
const SOURCES: [&str; 10] = [
    "bin/examples/counters.rs",
    "bin/examples/shard-manager/src/lib.rs",
    "bin/examples/shard-manager/src/main.rs",
    "bin/examples/shard-manager/tests/cluster.rs",
    "bin/examples/shard-manager/tests/simulation.rs",
    "net/client/src/client/connect.rs",
    "net/client/src/client/query_node.rs",
    "net/client/src/lib.rs",
    "net/src/test_cluster/mod.rs",
    "net/tests/cluster/application.rs",
];
/// Stands for lines that a snippet leaves out.
const GAP: &str = "// ...";

fn read(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)).expect(file)
}

/// The text without white space, and without the marks of documentation comments, which hold tested examples too.
fn normalized(text: &str) -> String {
    text.split_whitespace().filter(|word| !["///", "//!"].contains(word)).collect()
}

fn is_excerpt(snippet: &str, source: &str) -> bool {
    let rest = |rest: &str, part: &str| rest.split_once(&normalized(part)).map(|(_, rest)| rest.to_owned());
    snippet.split(GAP).try_fold(normalized(source), |source, part| rest(&source, part)).is_some()
}

#[test]
fn every_rust_snippet_is_compiled() {
    let sources = SOURCES.map(read);

    for page in PAGES {
        let text = read(page);
        let snippets =
            Vec::from_iter(text.split("```rust\n").skip(1).filter_map(|it| it.split("```").next()));
        assert!(!snippets.is_empty(), "{page} has no snippet");

        for snippet in snippets {
            let is_found = sources.iter().any(|source| is_excerpt(snippet, source));
            assert!(is_found, "no compiled source has this snippet of {page}:\n{snippet}");
        }
    }
}
