//! The commands for a vector database: what their pages say.

use quorate_tests::{Cluster, Options, binary, sources};
use std::{fs, process::Command};

/// Runs the first block under "Try it" of a page in a shell, and looks for words in what it prints.
pub(super) fn tour(page: &str, says: &[&str]) {
    let page = fs::read_to_string(sources().join(page)).expect("the page is there");
    let tour = page.split("## Try it").nth(1).and_then(|rest| rest.split("```").nth(1)?.strip_prefix("sh"));
    let cluster = Cluster::start(Options::default());
    cluster.wait_level();
    let script = format!("quorate() {{ timeout 60 \"$0\" \"$@\"; }}{}", tour.expect("a block of commands"));
    let done = Command::new("sh")
        .args(["-ec", &script])
        .arg(binary())
        .env("QUORATE_ENDPOINTS", cluster.endpoints().join(","))
        .env_remove("QUORATE_OUTPUT")
        .current_dir(cluster.directory().path())
        .output()
        .expect("there is a shell");
    assert!(done.status.success(), "{done:?}");
    let shown = String::from_utf8_lossy(&done.stdout);
    for says in says {
        assert!(shown.contains(says), "{says:?} is missing in: {shown}");
    }
}

#[test]
fn the_commands_of_the_page_of_collections_work_as_they_stand_there() {
    tour(
        "docs/guides/collections.md",
        &[
            "photos is created",
            "id:int64:key",
            "title:string:200",
            "float_vector:128",
            "photos is dropped",
            "_default",
            "segments: 0; rows: 0",
            "summer is dropped",
            "partition summer of collection",
            "rows-0,rows-1",
            "acme is dropped",
        ],
    );
}

#[test]
fn the_commands_of_the_page_of_configuration_work_as_they_stand_there() {
    tour(
        "docs/guides/shared-configuration.md",
        &[
            "3 changed",
            "/proxy/timeout keeps the value",
            "\n5s\n",
            "[a b]",
            "/proxy/timeout = 5s",
            "3 deleted",
        ],
    );
}

#[test]
fn wrong_collections_are_refused_by_what_is_wrong() {
    let cluster = Cluster::start(Options::default());
    let cli = cluster.cli();
    let key = ["--field", "id:int64:key"];
    cluster.wait_level();
    cli.run(&["collection", "create", "there", key[0], key[1]]).ok();
    cli.run(&["collection", "create", "there", key[0], key[1]]).refused(1, &["there", "choose another"]);
    cli.run(&["collection", "create", "a-b", key[0], key[1]]).refused(1, &["name", "a-b"]);
    cli.run(&["partition", "create", "there", "2020"]).ok();
    cli.run(&["collection", "create", "c", "--field", "v:float_vector:4"])
        .refused(1, &["0 are primary keys"]);
    cli.run(&["collection", "create", "c", "--field", "id:int65"]).refused(2, &["int65", "int64"]);
    cli.run(&["collection", "show", "nothing"]).refused(1, &["nothing", "there is none"]);
    cli.run(&["collection", "drop", "nothing"]).refused(1, &["nothing"]);
    cli.run(&["segment", "list", "nothing"]).refused(1, &["nothing"]);
    cli.run(&["level", "hold", "2"]).refused(1, &["collections", "drop them first"]);
}
