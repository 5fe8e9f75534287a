use super::*;
use bytes::BufMut as _;

/// The bytes of a file that is being written.
struct File {
    bytes: Vec<u8>,
    checksum: u32,
}

impl File {
    fn after(checksum: u32) -> Self {
        Self { bytes: Vec::new(), checksum }.record(kind::CHECKSUM, &())
    }

    fn record(mut self, kind: i64, message: &impl Message) -> Self {
        let data = message.encode_to_vec();
        self.checksum = crc32c::crc32c_append(self.checksum, &data);
        let record = Record { kind, checksum: self.checksum, data: data.into() }.encode_to_vec();

        let padding = record.len().next_multiple_of(8) - record.len();
        let mark = if padding == 0 { 0 } else { 0x80 | padding as u64 };
        self.bytes.put_u64_le(mark << 56 | record.len() as u64);
        self.bytes.put_slice(&record);
        self.bytes.put_bytes(0, padding);
        self
    }

    fn entries(self, term: u64, indexes: impl IntoIterator<Item = u64>) -> Self {
        let entry = |index| Entry { kind: Entry::REQUEST, term, index, data: vec![1; 1_500].into() };
        indexes.into_iter().fold(self, |file, index| file.record(kind::ENTRY, &entry(index)))
    }

    fn commit(self, commit: u64) -> Self {
        self.record(kind::HARD_STATE, &HardState { commit })
    }

    fn snapshot(self, term: u64, index: u64) -> Self {
        self.record(kind::SNAPSHOT, &Position { index, term })
    }
}

/// The index of the snapshot, and the term and index of each entry after it.
fn read(files: &[&Vec<u8>]) -> Result<(u64, Vec<(u64, u64)>), String> {
    let mut log = Log::default();
    let read_all = files
        .iter()
        .zip(1..)
        .try_for_each(|(file, number)| log.read_file(*file, number == files.len(), |_| ()));
    read_all.and_then(|()| log.check()).map_err(|problem| problem.to_string())?;
    Ok((log.snapshot.index, log.entries.iter().map(|entry| (entry.term, entry.index)).collect()))
}

#[test]
fn a_later_leader_replaces_entries_across_files() {
    let first = File::after(0).entries(1, 1..=3);
    let second = File::after(first.checksum).entries(2, [2]);
    assert_eq!(read(&[&first.bytes, &second.bytes]), Ok((0, vec![(1, 1), (2, 2)])));

    let stranger = File::after(first.checksum + 1).entries(2, [2]);
    assert!(read(&[&first.bytes, &stranger.bytes]).unwrap_err().contains("checksum"));
}

#[test]
fn only_the_last_file_may_end_in_an_interrupted_write() {
    let file = File::after(0).entries(1, 1..=2);
    let next = File::after(file.checksum).bytes;
    let cut = file.bytes[..file.bytes.len() - 100].to_vec();
    let mut holed = file.bytes.clone();
    holed[2_048..2_560].fill(0);

    for torn in [cut, holed] {
        assert_eq!(read(&[&torn]), Ok((0, vec![(1, 1)])));
        read(&[&torn, &next]).unwrap_err();
    }

    let mut changed = file.bytes;
    changed[2_048] ^= 2;
    assert!(read(&[&changed]).unwrap_err().contains("does not match its checksum"));
}

#[test]
fn a_huge_length_takes_no_memory() {
    let mut file = File::after(0).entries(1, [1]);
    file.bytes.put_u64_le(u64::MAX);

    let next = File::after(file.checksum).bytes;
    assert!(read(&[&file.bytes, &next]).unwrap_err().contains("is cut short"));
}

#[test]
fn a_snapshot_counts_once_it_is_committed_and_ends_a_log_that_it_contradicts() {
    let log = || File::after(0).entries(1, 1..=3).commit(1);

    assert_eq!(read(&[&log().snapshot(2, 2).bytes]), Ok((0, vec![(1, 1), (1, 2), (1, 3)])));
    assert_eq!(read(&[&log().snapshot(1, 2).commit(2).bytes]), Ok((2, vec![(1, 3)])));
    assert_eq!(read(&[&log().snapshot(2, 2).commit(2).bytes]), Ok((2, vec![])));
    assert_eq!(read(&[&log().snapshot(2, 9).entries(2, [10]).commit(9).bytes]), Ok((9, vec![(2, 10)])));
}

#[test]
fn a_log_that_lacks_entries_is_refused() {
    for (file, cause) in [
        (File::after(0).entries(1, [1, 3]), "entry 3 follows entry 1"),
        (File::after(0).entries(1, [5]), "its entries begin at 5"),
        (File::after(0).entries(1, [1]).commit(2), "entry 2 was committed"),
    ] {
        assert!(read(&[&file.bytes]).unwrap_err().contains(cause), "{cause}");
    }
}
