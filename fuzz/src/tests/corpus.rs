//! What the corpus as a whole must hold.

use super::{REPLAYED, kept};
use crate::{corpus, reach};
use std::{collections::BTreeSet, env, fs};

/// Most files of one corpus, and most bytes of one file.
const FILES: usize = 40;
const FILE_BYTES: usize = 8 * 1024;

fn assert_applies_every_command(target: &str, applied: fn(&[u8]) -> BTreeSet<String>) {
    let all = reach::all();
    assert!(
        ["tag 160", "tag 256", "EngineChange.put"].iter().all(|kind| all.contains(*kind)),
        "they are found wrongly: {all:?}"
    );

    let applied: BTreeSet<String> = kept(target).iter().flat_map(|(_, bytes)| applied(bytes)).collect();
    let missed = Vec::from_iter(all.difference(&applied));
    assert!(missed.is_empty(), "the corpus of {target} never applies {missed:?}: see fuzz/README.md");
}

#[test]
fn the_corpus_of_command_applies_every_command() {
    assert_applies_every_command("command", reach::of_command);
}

#[test]
fn the_corpus_of_cluster_commits_every_command() {
    assert_applies_every_command("cluster", reach::of_cluster);
}

#[test]
fn the_corpus_of_each_target_is_small_and_is_replayed() {
    assert_eq!(REPLAYED, crate::TARGETS.map(|(name, _)| name));
    assert_eq!(REPLAYED.len(), fs::read_dir(corpus::folder("")).unwrap().count(), "a folder has no target");

    for target in REPLAYED {
        let files = kept(target);
        assert!(files.len() <= FILES, "{target}: {} files, at most {FILES} are kept", files.len());
        let large = files.iter().find(|(_, bytes)| bytes.len() > FILE_BYTES);
        assert!(large.is_none(), "{target}: {large:?} is over {FILE_BYTES} bytes");
    }
}

#[test]
fn the_corpus_holds_every_seed_as_it_is_made() {
    assert!(corpus::all() == corpus::all(), "seeds are the same each time");
    for (target, seeds) in corpus::all() {
        if env::var_os("QUORATE_GOLDEN").is_some_and(|value| value == "write") {
            for (name, bytes) in &seeds {
                fs::write(corpus::folder(target).join(name), bytes).unwrap();
            }
        }

        let files = kept(target);
        // A seed of an older format is refused at its first bytes, and tries nothing.
        let stale = seeds.iter().find(|seed| !files.contains(seed)).map(|(name, _)| name);
        assert!(stale.is_none(), "{target}: {stale:?} is not as it is made: see fuzz/README.md");
    }
}
