//! The owner of a directory, final errors, and real files.

use super::*;
use crate::storage::{Disk, StorageError, own};

#[test]
fn an_empty_directory_takes_the_identity_of_its_node() {
    let disk = Arc::new(MemoryDisk::new());
    let (storage, recovered) = open(&disk).unwrap();
    assert_eq!(storage.identity(), IDENTITY);
    assert!(recovered.entries.is_empty() && recovered.snapshot.is_none());
    let other = Identity { storage: StorageId(9), ..IDENTITY };
    let (storage, _) = Storage::open(disk, other, StorageOptions::default()).unwrap();
    assert_eq!(storage.identity().storage, IDENTITY.storage, "a directory keeps its storage id");
}

#[test]
fn a_start_on_a_full_disk_uses_the_ballast_or_says_what_to_do() {
    use crate::storage::{directory, values::purge::BALLAST};

    for (has_ballast, free) in [(true, 0), (true, 1), (true, 60), (false, 0)] {
        let disk = Arc::new(MemoryDisk::new());
        let start =
            || directory::open(Arc::clone(&disk) as _, IDENTITY, StorageOptions { segment_bytes: 4_096 });
        disk.set_capacity(Some(1 << 30));
        start().unwrap().0.write(&[entries(1, 1, 1, 10)]).unwrap();
        if has_ballast {
            disk.create(BALLAST).unwrap();
            disk.allocate(BALLAST, 3_000).unwrap();
        }

        let space = disk.space().unwrap().unwrap();
        disk.set_capacity(Some(space.total - space.free + free));
        match start() {
            Ok((_, recovered)) => assert!(has_ballast && recovered.entries.len() == 1),
            Err(error) => assert!(!has_ballast && error.to_string().contains("make room"), "{error}"),
        }
    }
}

#[test]
fn a_crash_at_any_step_of_the_first_two_openings_does_no_harm() {
    for (first, second) in (0..18).flat_map(|first| (0..18).map(move |second| (first, second))) {
        for seed in 0..12 {
            let disk = Arc::new(MemoryDisk::new());
            for steps in [first, second] {
                disk.halt_after(steps);
                let _ = open(&disk);
                disk.crash();
            }
            disk.power_loss(&mut quorate_core::random::Rng::new(seed, first * 18 + second));
            let (mut storage, _) = open(&disk).unwrap();
            storage.write(&[entries(1, 1, 1, 10)]).unwrap();
        }
    }
}

#[test]
pub(super) fn another_nodes_directory_is_refused() {
    let disk = Arc::new(MemoryDisk::new());
    open(&disk).unwrap();
    let others = [
        ("node is 3, expected 4", Identity { node: NodeId(4), ..IDENTITY }),
        ("cluster is 77, expected 78", Identity { cluster: ClusterId(78), ..IDENTITY }),
    ];
    for (text, identity) in others {
        let before = disk.operations();
        let error =
            Storage::open(Arc::<MemoryDisk>::clone(&disk), identity, StorageOptions::default()).unwrap_err();
        assert!(error.to_string().contains(text) && error.to_string().contains("(memory)"), "{error}");
        assert_eq!(disk.operations(), before, "nothing was changed");
    }
}

#[test]
fn a_start_removes_only_temporary_files_of_a_master() {
    const OWN: [&str; 7] = [
        "identity.tmp",
        "differs.tmp",
        "joined.tmp",
        "founded.tmp",
        "heir-wal.tmp",
        "snapshot-0000000000000001-0000000000000009.save.tmp",
        "snapshot-0000000000000001-0000000000000009.received.tmp",
    ];
    const OTHERS: [&str; 10] = [
        "spare-00000000000000ff",
        "notes.tmp",
        "snapshot-of-my-thesis",
        "snapshot-of-my-thesis.tmp",
        "snapshot-1-9.save.tmp",
        "spare-keys",
        "spare-1",
        "wal-mart.txt",
        "wal-1",
        ".tmp",
    ];
    let disk = Arc::new(MemoryDisk::new());
    open(&disk).unwrap();
    for name in OWN.into_iter().chain(OTHERS) {
        disk.create(name).unwrap();
        disk.append(name, b"mine").unwrap();
    }
    open(&disk).unwrap();
    let left = disk.list().unwrap();
    assert!(OTHERS.iter().all(|name| disk.read(name, 0, 9).unwrap() == b"mine"), "{left:?}");
    assert!(OWN.iter().all(|name| !left.iter().any(|other| other == name)), "{left:?}");
}

#[test]
fn a_directory_with_a_file_of_somebody_else_under_a_masters_name_is_refused_by_that_name() {
    for name in ["identity", "lineage", "heir", "begun", "differs"] {
        let disk = MemoryDisk::new();
        own::check(&disk).unwrap();
        disk.create("thesis.txt").unwrap();
        own::check(&disk).unwrap();
        disk.create(name).unwrap();
        disk.append(name, b"-----BEGIN OPENSSH PRIVATE KEY-----").unwrap();
        let error = own::check(&disk).unwrap_err();
        assert!(matches!(&error, OpenError::Occupied { file, .. } if file == name), "{error}");
    }
    let disk = Arc::new(MemoryDisk::new());
    open(&disk).unwrap();
    own::check(&*disk).unwrap();
}

#[test]
fn a_segment_of_another_directory_is_refused() {
    let ours = Arc::new(MemoryDisk::new());
    let theirs = Arc::new(MemoryDisk::new());
    open(&ours).unwrap();
    let other = Identity { storage: StorageId(9), ..IDENTITY };
    Storage::open(Arc::<MemoryDisk>::clone(&theirs), other, StorageOptions::default()).unwrap();
    let file = "wal-0000000000000001";
    ours.remove(file).unwrap();
    ours.create(file).unwrap();
    ours.append(file, &theirs.read(file, 0, 1 << 20).unwrap()).unwrap();
    let error = open(&ours).unwrap_err();
    assert!(matches!(error, OpenError::Foreign { field: "storage", found: 9, .. }), "{error}");
}

#[test]
fn another_format_is_refused() {
    for (file, bits, format, hint) in [
        ("identity", 0b01, 3, "or a newer one"),
        ("wal-0000000000000001", 0b01, 3, "or a newer one"),
        ("identity", 0b11, 1, "replace the member"),
        ("wal-0000000000000001", 0b11, 1, "replace the member"),
    ] {
        let disk = Arc::new(MemoryDisk::new());
        open(&disk).unwrap();
        (0..2).filter(|bit| bits >> bit & 1 == 1).for_each(|bit| assert!(disk.flip_bit(file, 8 * 8 + bit)));
        let error = open(&disk).unwrap_err();
        assert!(
            matches!(error, OpenError::OtherFormat { found, known: 2, .. } if found == format),
            "{error}"
        );
        assert!(error.to_string().contains(hint), "{error}");
    }
}

#[test]
pub(super) fn a_failed_sync_is_final() {
    let disk = Arc::new(MemoryDisk::new());
    let (mut storage, _) = open(&disk).unwrap();
    storage.write(&[entries(1, 1, 2, 10)]).unwrap();
    disk.fail_next_sync();
    let first = storage.write(&[entries(1, 3, 3, 10)]).unwrap_err();
    assert!(first.to_string().contains("sync wal-"), "{first}");
    let before = disk.operations();
    assert_eq!(storage.write(&[entries(1, 4, 4, 10)]).unwrap_err(), first);
    assert_eq!(disk.operations(), before, "nothing more is tried");
}

#[test]
fn entries_read_after_a_failed_sync_survive_a_power_loss() {
    for seed in 0..64 {
        let disk = Arc::new(MemoryDisk::new());
        let (mut storage, _) = open(&disk).unwrap();
        storage.write(&[entries(1, 1, 2, 10)]).unwrap();
        disk.fail_next_sync();
        storage.write(&[entries(1, 3, 4, 10)]).unwrap_err();
        disk.crash();
        let (_, read) = open(&disk).unwrap();
        assert_eq!(read.entries.len(), 4, "the system still shows them");
        disk.power_loss(&mut quorate_core::random::Rng::new(seed, 0));
        assert_eq!(open(&disk).unwrap().1.entries, read.entries, "seed {seed}");
    }
}

#[test]
fn writes_that_would_break_the_log_are_refused() {
    let large = Write { entries: vec![entry(2, 4, 33 << 20)], ..nothing() };
    let start = |at| Write { start: Some(at), ..nothing() };
    let commit = |index| {
        let hard_state = Some(HardState { term: Term(2), vote: None, commit: Index(index) });
        Write { hard_state, ..nothing() }
    };
    let shorter = Write { entries: vec![entry(2, 2, 1)], ..nothing() };
    let cases = [
        (vec![commit(4)], "commit is 4, but the log ends at 3"),
        (vec![commit(3), shorter], "commit is 3, but the log ends at 2"),
        (vec![entries(2, 5, 5, 1)], "entry 5 does not follow the log's last entry 3"),
        (vec![entries(1, 4, 4, 1)], "of term 1 follows one of term 2"),
        (vec![start(position(2, 2)), entries(2, 2, 2, 1)], "below the log's start 2"),
        (vec![start(position(2, 2)), start(position(2, 1))], "goes back"),
        (vec![large], "an entry has 34603008 bytes: at most 34078720"),
        (vec![entries(3, 4, 4, 1), entries(2, 4, 4, 1)], "the term goes back from 3 to 2"),
    ];
    for (batch, text) in cases {
        let disk = Arc::new(MemoryDisk::new());
        let (mut storage, _) = open(&disk).unwrap();
        storage.write(&[entries(2, 1, 3, 10)]).unwrap();
        let error = storage.write(&batch).unwrap_err();
        assert!(error.to_string().contains(text), "{error}");
        assert_eq!(open(&disk).unwrap().1.entries.len(), 3, "nothing of it was written");
        assert!(!matches!(error, StorageError::Disk(_)));
    }
}

#[test]
fn segments_below_the_start_are_removed() {
    let disk = Arc::new(MemoryDisk::new());
    let (mut storage, _) = open_sized(&disk, 1000).unwrap();
    for index in 1..=100 {
        storage.write(&[entries(1, index, index, 200)]).unwrap();
    }
    let count = || disk.list().unwrap().iter().filter(|name| name.starts_with("wal-")).count();
    assert!(count() > 20);
    let at = position(1, 98);
    storage.snapshots().save_chunks(at, chunks(at).into_iter()).unwrap();
    storage.write(&[Write { start: Some(at), ..nothing() }]).unwrap();
    assert!(count() <= 2, "{:?}", disk.list());
    for _ in 0..20 {
        let (_, recovered) = open(&disk).unwrap();
        assert_eq!(recovered.entries.len(), 2);
    }
    assert!(count() <= 4, "opening again and again piles nothing up: {:?}", disk.list());
}

#[test]
pub(super) fn frequent_restarts_do_not_fill_the_disk_with_segments() {
    const SEGMENT: u64 = 100_000;
    let disk = Arc::new(MemoryDisk::new());
    let room = || {
        let names = disk.list().unwrap();
        let files = names.iter().filter(|name| name.starts_with("wal-") || name.starts_with("spare-"));
        files.map(|name| disk.size(name).unwrap()).sum::<u64>()
    };
    for run in 1..=30 {
        let (mut storage, recovered) = open_sized(&disk, SEGMENT).unwrap();
        assert_eq!(recovered.entries.len() as u64, 2 * (run - 1));
        // The second write confirms the first one.
        storage.write(&[entries(1, 2 * run - 1, 2 * run - 1, 10)]).unwrap();
        storage.write(&[entries(1, 2 * run, 2 * run, 10)]).unwrap();
        assert!(room() < 3 * SEGMENT, "after {run} runs the log takes {} bytes", room());
    }
}

#[cfg(not(madsim))]
pub(super) mod files {
    use super::*;
    use crate::storage::{FileDisk, others_may_read};
    use std::path::PathBuf;

    struct Directory(PathBuf);

    impl Directory {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("quorate-storage-{}-{name}", std::process::id()));
            Self(path.join("data"))
        }
    }

    impl Drop for Directory {
        fn drop(&mut self) {
            let _ = std::fs::remove_dir_all(self.0.parent().unwrap());
        }
    }

    #[test]
    fn a_second_opener_is_refused() {
        let directory = Directory::new("lock");
        let first = FileDisk::open(&directory.0).unwrap();
        let error = FileDisk::open(&directory.0).unwrap_err();
        assert!(matches!(&error, OpenError::Locked { directory: name } if name.contains("lock")), "{error}");
        drop(first);
        FileDisk::open(&directory.0).unwrap();
    }

    fn mode(path: &std::path::Path) -> u32 {
        std::os::unix::fs::MetadataExt::mode(&std::fs::metadata(path).unwrap()) & 0o777
    }

    #[test]
    fn only_their_owner_may_read_the_files() {
        let directory = Directory::new("modes");
        let disk: Arc<dyn Disk> = Arc::new(FileDisk::open(&directory.0).unwrap());
        let (storage, _) = Storage::open(disk, IDENTITY, StorageOptions::default()).unwrap();
        storage.snapshots().save_chunks(position(1, 1), chunks(position(1, 1)).into_iter()).unwrap();
        assert_eq!(mode(&directory.0), 0o700);
        assert!(!others_may_read(&directory.0));
        for file in std::fs::read_dir(&directory.0).unwrap() {
            let path = file.unwrap().path();
            assert_eq!(mode(&path), 0o600, "{}", path.display());
        }
        // An existing directory keeps its mode.
        let open = Directory::new("open");
        std::fs::create_dir_all(&open.0).unwrap();
        std::fs::set_permissions(&open.0, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        FileDisk::open(&open.0).unwrap();
        assert!(mode(&open.0) == 0o755 && others_may_read(&open.0));
    }

    #[test]
    fn a_lock_is_not_emptied_and_links_are_not_followed() {
        let directory = Directory::new("links");
        std::fs::create_dir_all(&directory.0).unwrap();
        std::fs::write(directory.0.join("lock"), "somebody's").unwrap();
        let disk = FileDisk::open(&directory.0).unwrap();
        let other = directory.0.join("other");
        std::fs::write(&other, "somebody's").unwrap();
        std::os::unix::fs::symlink(&other, directory.0.join("begun")).unwrap();
        assert!(disk.write_at("begun", 0, b"mine").is_err());
        drop(disk);
        for file in ["lock", "other"] {
            assert_eq!(std::fs::read(directory.0.join(file)).unwrap(), b"somebody's");
        }
        std::fs::remove_file(directory.0.join("lock")).unwrap();
        std::os::unix::fs::symlink(&other, directory.0.join("lock")).unwrap();
        FileDisk::open(&directory.0).unwrap_err();
    }

    #[test]
    pub(in crate::storage::tests) fn real_files_hold_what_was_written() {
        let directory = Directory::new("files");
        let options = StorageOptions { segment_bytes: 1000 };
        for run in 0..4 {
            let disk: Arc<dyn Disk> = Arc::new(FileDisk::open(&directory.0).unwrap());
            let (mut storage, recovered) = Storage::open(disk, IDENTITY, options).unwrap();
            assert_eq!(recovered.entries.len(), run * 10);
            for index in 1..=10 {
                let index = run as u64 * 10 + index;
                storage.write(&[entries(1, index, index, 150)]).unwrap();
            }
            let store = storage.snapshots();
            for index in 1..=3 {
                store.save_chunks(position(1, index), chunks(position(1, index)).into_iter()).unwrap();
                assert_eq!(store.newest().unwrap(), Some(position(1, index)));
            }
            for index in 1..=3 {
                let file = format!("snapshot-{:016x}-{index:016x}", 1);
                store.check(position(1, index)).unwrap();
                assert_eq!(std::fs::exists(directory.0.join(&file)).unwrap(), index > 1);
                let _ = std::fs::remove_file(directory.0.join(file));
            }
        }
        let names = FileDisk::open(&directory.0).unwrap().list().unwrap();
        assert!(names.len() > 8 && !names.contains(&"lock".to_owned()), "{names:?}");
    }
}
