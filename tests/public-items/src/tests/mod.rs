mod samples;

use crate::{files::Files, list::List, read, rules, workspace};
use std::fs;

/// The list of the last release.
const LIST: &str = "tests/released/items-0.4.0.txt";
/// What a release leaves behind is never edited. These are the checksums of its files.
const FROZEN: [(&str, u32); 3] = [
    (LIST, 0xaf82f1f9),
    ("tests/released/program_0_3_0.rs", 0x81b3e8b4),
    ("tests/released/program_0_4_0.rs", 0x956cf30c),
];

fn file(path: &str) -> String {
    fs::read_to_string(workspace::root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

#[test]
fn the_libraries_keep_all_released_items_and_add_only_such_as_can_grow() {
    let released = List::parse(&file(LIST));
    let libraries = workspace::libraries().unwrap();
    let current = read(&libraries, &Files::on_disk(), &released).unwrap_or_else(|error| panic!("{error:#}"));

    let breaks = rules::breaks(&released, &current);
    assert!(
        breaks.is_empty(),
        "tests/released/README.md has the rules that these break:\n\n{}\n",
        breaks.join("\n")
    );
}

#[test]
fn what_the_release_has_left_is_not_edited() {
    for (path, checksum) in FROZEN {
        let found = crc32c::crc32c(file(path).as_bytes());
        assert!(
            found == checksum,
            "{path} has the checksum {found:#010x}. It stands for programs that nobody can change: restore it, and mend the library"
        );
    }
}

#[test]
fn the_list_has_generated_types_and_those_of_macros_features_and_madsim() {
    let released = List::parse(&file(LIST));

    for (item, member, builds) in [
        ("enum quorate_proto::v1::source_config::Upstream", "variant MysqlTls", 4),
        ("trait quorate_proto::etcd::kv_server::Kv", "required fn put", 4),
        ("struct quorate_base::types::Index", "path quorate_core::types::Index", 4),
        ("enum quorate_sim::oracle::Rule", "order", 3),
        ("enum quorate_base::point::Failpoint", "fn named", 2),
        ("mod quorate_sim::stack", "", 1),
    ] {
        let having = released
            .builds
            .values()
            .filter(|items| items.get(item).is_some_and(|it| it.contains_key(member)));
        assert_eq!(having.count(), builds, "{item}: {member}");
    }
}
