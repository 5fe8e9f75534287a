use super::{Bucket, Reader, Writer};
use crate::Problem;
use proptest::{collection, prelude::*, test_runner::RngSeed};
use std::collections::BTreeMap;

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

const NAMES: [&str; 2] = ["one", "other"];

fn written(buckets: &[Pairs; 2]) -> Vec<u8> {
    let bucket = |(name, pairs): (_, &Pairs)| (name, Box::new(pairs.clone().into_iter()) as _);
    let writer = Writer::new(|| NAMES.into_iter().zip(buckets).map(bucket).collect::<Vec<Bucket<'_>>>());

    let announced = writer.bytes();
    let file = Vec::from_iter(writer.flatten());
    assert_eq!(file.len() as u64, announced);
    file
}

fn read(file: &Vec<u8>) -> Result<Vec<Pairs>, Problem> {
    let reader = Reader::open(file)?;
    let pairs =
        |name| Ok(reader.all(name)?.into_iter().map(|(key, value)| (key.into(), value.into())).collect());
    NAMES.into_iter().map(pairs).collect()
}

/// So many values of 9,000 bytes, of which each fills a leaf.
fn leaves(count: u32) -> [Pairs; 2] {
    [(0..count).map(|number| (number.to_be_bytes().to_vec(), vec![7; 9_000])).collect(), Pairs::new()]
}

fn any_pairs() -> impl Strategy<Value = Pairs> {
    let value =
        prop_oneof![8 => 0..100_usize, 1 => 4_000..40_000_usize].prop_map(|size| vec![size as u8; size]);
    collection::btree_map(collection::vec(any::<u8>(), 1..20), value, 0..60)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn what_is_written_is_read(buckets in [any_pairs(), any_pairs()]) {
        prop_assert_eq!(read(&written(&buckets)).unwrap(), buckets);
    }
}

#[test]
fn no_branch_has_an_only_child_at_any_number_of_leaves() {
    for count in [1, 2, 100, 101, 201] {
        assert_eq!(read(&written(&leaves(count))).unwrap(), leaves(count), "{count}");
    }
}

#[test]
fn a_torn_meta_page_gives_way_to_the_other_one() {
    for torn in [0, 1] {
        let mut file = written(&leaves(2));
        file[torn * 4096 + 40] ^= 1;
        assert_eq!(read(&file).unwrap(), leaves(2));

        file[(1 - torn) * 4096 + 40] ^= 1;
        assert!(matches!(read(&file), Err(Problem::Damaged(_))));
    }
}

#[test]
fn a_file_that_is_cut_anywhere_is_refused_as_such() {
    let file = written(&leaves(2));
    for length in (0..file.len()).step_by(1_000) {
        assert!(matches!(read(&file[..length].to_vec()), Err(Problem::Cut { .. })), "{length}");
    }
}

#[test]
fn a_branch_that_is_its_own_child_is_refused() {
    let mut file = written(&leaves(2));
    // Two leaves of three pages each follow the first three pages.
    let branch = 9;
    file[branch * 4096 + 24] = branch as u8;

    let problem = read(&file).unwrap_err().to_string();
    assert!(problem.contains("page 9: its tree leads in a circle"), "{problem}");
}
