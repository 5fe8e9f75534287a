//! The disk against plain files in memory, on an etcd that applies transactions twice, and late.

use super::{
    disk::EtcdDisk,
    files::{EtcdFiles, FileSizes, Store},
};
use crate::{
    shared::{limits::METASTORE_PIECE_BYTES, rt::lock},
    storage::{Disk, disk::read_all},
};
use bytes::Bytes;
use quorate_core::random::Rng;
use quorate_proto::etcd::{
    KeyValue, RangeResponse, ResponseOp, TxnRequest, TxnResponse, compare::TargetUnion, request_op::Request,
    response_op::Response,
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

/// Fewer than the disk asks for, so that it has to go on.
const PAGE: usize = 3;

#[derive(Default)]
struct Model {
    keys: BTreeMap<Bytes, Bytes>,
    sent: Vec<TxnRequest>,
    is_down: bool,
}

impl Model {
    fn apply(&mut self, transaction: &TxnRequest) -> TxnResponse {
        let succeeded = transaction.compare.iter().all(|it| match &it.target_union {
            Some(TargetUnion::Value(value)) => self.keys.get(&it.key) == Some(value),
            _ => !self.keys.contains_key(&it.key),
        });
        let within = |key: &Bytes, from: &Bytes, end: &Bytes| key == from || (from < key && key < end);
        let mut responses = Vec::new();
        for operation in if succeeded { &transaction.success } else { &transaction.failure } {
            match operation.request.clone().unwrap() {
                Request::RequestPut(put) => drop(self.keys.insert(put.key, put.value)),
                Request::RequestDeleteRange(it) => {
                    self.keys.retain(|key, _| !within(key, &it.key, &it.range_end));
                }
                Request::RequestRange(it) => {
                    let found = self.keys.iter().filter(|(key, _)| within(key, &it.key, &it.range_end));
                    let mut kvs: Vec<_> = found
                        .map(|(key, value)| KeyValue {
                            key: key.clone(),
                            value: value.clone(),
                            ..Default::default()
                        })
                        .collect();
                    let more = it.limit > 0 && kvs.len() > PAGE;
                    kvs.truncate(if more { PAGE } else { usize::MAX });
                    responses.push(ResponseOp {
                        response: Some(Response::ResponseRange(RangeResponse {
                            kvs,
                            more,
                            ..Default::default()
                        })),
                    });
                }
                Request::RequestTxn(_) => unreachable!(),
            }
        }
        TxnResponse { header: None, succeeded, responses }
    }
}

#[derive(Clone, Default)]
struct Flaky(Arc<Mutex<Model>>);

impl Store for Flaky {
    async fn guarded(&self, transaction: TxnRequest) -> Result<TxnResponse, String> {
        let mut model = lock(&self.0);
        if model.is_down {
            return Err("down".to_owned());
        }
        model.sent.push(transaction.clone());
        // Any earlier one arrives once more, or this one: then its first answer was lost.
        let count = model.sent.len();
        let again = model.sent
            [count - 1 - Rng::new(count as u64, 0).range(0, count.min(6) as u64 - 1) as usize]
            .clone();
        model.apply(&again);
        Ok(model.apply(&transaction))
    }
}

impl Flaky {
    fn open(&self) -> Result<EtcdDisk<Self>, String> {
        let files = futures::executor::block_on(EtcdFiles::open(self.clone(), "/q/1", FileSizes::default()));
        Ok(EtcdDisk::new(files.map_err(|error| error.to_string())?, "etcd://here".to_owned()))
    }
}

#[test]
fn files_read_as_they_were_written_also_after_a_takeover() {
    for seed in 0..60 {
        let etcd = Flaky::default();
        let draws = &mut Rng::new(seed, 0);
        let mut files = BTreeMap::<&str, Vec<u8>>::new();
        let mut disk = etcd.open().unwrap();
        for step in 0..120_u8 {
            let [name, other] = [(); 2].map(|()| ["a", "b", "c"][draws.range(0, 2) as usize]);
            let Some(file) = files.get_mut(name) else {
                assert!(disk.sync(name).unwrap_err().is_missing());
                disk.create(name).unwrap();
                files.insert(name, Vec::new());
                continue;
            };
            let length = if draws.range(0, 150) == 0 {
                2 * METASTORE_PIECE_BYTES + 1
            } else {
                draws.range(1, 40) as usize
            };
            let near_end = (file.len() + 5).saturating_sub(draws.range(0, 60) as usize);
            match draws.range(0, 15) {
                0 => disk.remove(name).map(|()| drop(files.remove(name))),
                1 => disk
                    .rename(name, other)
                    .map(|()| drop(files.remove(name).and_then(|it| files.insert(other, it)))),
                2 => disk.truncate(name, near_end as u64).map(|()| file.truncate(near_end)),
                3..6 => disk.write_at(name, near_end as u64, &[step; 9]).map(|()| {
                    file.resize(file.len().max(near_end + 9), 0);
                    file[near_end..near_end + 9].fill(step);
                }),
                6..10 => {
                    disk.append(name, &vec![step; length]).map(|()| file.resize(file.len() + length, step))
                }
                10..15 => disk.sync(name),
                _ => files.keys().try_for_each(|name| disk.sync(name)).map(|()| disk = etcd.open().unwrap()),
            }
            .unwrap();
            assert_eq!(disk.list().unwrap(), Vec::from_iter(files.keys().copied()));
            for (name, file) in &files {
                let part: Vec<u8> = file.iter().skip(near_end).take(20).copied().collect();
                assert_eq!(disk.read(name, near_end as u64, 20).unwrap(), part, "seed {seed}, step {step}");
                assert!(read_all(&disk, name).unwrap() == *file, "seed {seed}, step {step}");
            }
        }
        files.keys().for_each(|name| disk.remove(name).unwrap());
        assert_eq!(Vec::from_iter(lock(&etcd.0).keys.keys()), ["/q/1/written"]);
    }
}

#[test]
fn nothing_is_written_after_a_failure_or_beside_a_stranger() {
    let etcd = Flaky::default();
    let disk = etcd.open().unwrap();
    disk.create("a").unwrap();
    lock(&etcd.0).is_down = true;
    disk.create("b").unwrap_err();
    lock(&etcd.0).is_down = false;
    assert_eq!(disk.create("c").unwrap_err().message, "down");
    let disk = etcd.open().unwrap();
    lock(&etcd.0).keys.insert("/q/1/written".into(), "quorate-1 77".into());
    assert!(disk.create("c").unwrap_err().message.contains("somebody else"));
    for (key, value) in [("/q/1/written", "quorate-2 1"), ("/q/1/color", "red"), ("/q/1/files/a", "1")] {
        let etcd = Flaky::default();
        lock(&etcd.0).keys.insert(key.into(), value.into());
        assert!(etcd.open().is_err_and(|why| why.contains(key)), "{key}");
    }
}

#[test]
fn a_piece_that_somebody_deleted_is_damage() {
    for lost in 0..2 {
        let etcd = Flaky::default();
        let disk = etcd.open().unwrap();
        disk.create("a").unwrap();
        (0..3).for_each(|_| disk.append("a", b"x").and_then(|()| disk.sync("a")).unwrap());
        lock(&etcd.0).keys.remove(format!("/q/1/data/{:016x}/{lost:016x}", 0).as_bytes()).unwrap();
        for disk in [disk, etcd.open().unwrap()] {
            assert!(read_all(&disk, "a").unwrap_err().is_unreadable());
        }
    }
}

#[test]
fn a_value_file_is_stored_in_keys_that_are_cheap_to_read() {
    let etcd = Flaky::default();
    let name = crate::storage::values::file_name(1);
    let bytes = Vec::from_iter((0..METASTORE_PIECE_BYTES * 3 / 2).map(|place| (place % 251) as u8));

    let disk = etcd.open().unwrap();
    disk.create(&name).unwrap();
    disk.append(&name, &bytes).unwrap();
    disk.sync(&name).unwrap();
    assert_eq!(lock(&etcd.0).keys.values().map(Bytes::len).max(), Some(16 * 1024));

    for disk in [disk, etcd.open().unwrap()] {
        assert_eq!(read_all(&disk, &name).unwrap(), bytes);
        assert_eq!(disk.read(&name, 16_000, 2_000).unwrap(), bytes[16_000..18_000]);
    }
}
