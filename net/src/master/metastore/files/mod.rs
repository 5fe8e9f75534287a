//! Files as keys of an etcd. Below the master's prefix:
//!
//! | key | value |
//! |---|---|
//! | `written` | the format, and how many transactions were applied |
//! | `files/NAME` | the file's number: that of the transaction that created it |
//! | `data/NUMBER/OFFSET` | a piece: the file from this offset on, up to the next piece |
//!
//! A sync writes only what is new, so the etcd's history grows with the log and no faster. Each transaction compares and
//! increments `written`, so a transaction that is sent again, or arrives late, does nothing.

mod limits;

use crate::{
    shared::limits::{METASTORE_PAGE_KEYS, METASTORE_PIECE_BYTES, METASTORE_VALUE_PIECES},
    storage::values,
};
use bytes::Bytes;
use quorate_proto::etcd::{
    Compare, DeleteRangeRequest, KeyValue, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest,
    TxnResponse,
    compare::{CompareResult, TargetUnion},
    prefix_end,
    response_op::Response,
};
use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
};

const FORMAT: &str = "quorate-1";

/// An etcd in which nobody else writes these keys.
pub trait Store: Send + Sync + 'static {
    /// Runs a transaction if this process still owns the keys. It may be delivered several times, also later. An error is final.
    fn guarded(&self, transaction: TxnRequest) -> impl Future<Output = Result<TxnResponse, String>> + Send;
}

/// The size limits of one transaction.
#[derive(Clone, Copy, Debug)]
pub struct FileSizes {
    /// The most bytes of a file in one key.
    pub piece_bytes: usize,
    /// The most keys in one page of a listing.
    pub page_keys: i64,
}

impl Default for FileSizes {
    fn default() -> Self {
        Self { piece_bytes: METASTORE_PIECE_BYTES, page_keys: METASTORE_PAGE_KEYS }
    }
}

impl FileSizes {
    /// Where the pieces of one transaction with so many bytes begin. Without any byte there is still one, which cuts its file.
    fn starts(self, length: usize, pieces: usize) -> impl Iterator<Item = usize> + Clone {
        (0..length.max(1)).step_by(self.piece_bytes.div_ceil(pieces))
    }
}

#[derive(Clone, Default)]
struct File {
    /// Names the file in the keys of its pieces, so that a rename moves no data.
    number: u64,
    /// The offsets of its pieces, in order.
    pieces: Vec<u64>,
    /// The etcd has the file's bytes up to this offset.
    stored: u64,
    /// The bytes after `stored`; `None` after a sync. Empty after a truncation that the etcd has yet to see.
    unsynced: Option<Vec<u8>>,
    /// Whether it is written in smaller pieces, because it is read in small parts and at random.
    has_values: bool,
}

impl File {
    fn size(&self) -> u64 {
        self.stored + self.unsynced.as_ref().map_or(0, Vec::len) as u64
    }
}

/// Reads and writes the keys below one master's prefix.
struct Keys<S> {
    store: S,
    root: String,
    sizes: FileSizes,
    /// How many pieces of a value file one transaction has at most.
    value_pieces: usize,
    /// How many transactions were applied.
    written: u64,
    /// Why a transaction has failed. All later ones fail for the same reason, without being sent.
    failed: Option<String>,
}

/// The files of one master in an etcd. The methods do what those of [`Disk`](crate::storage::Disk) do, and fail as those do.
pub struct EtcdFiles<S> {
    keys: Keys<S>,
    files: BTreeMap<String, File>,
}

/// The value of the key `written` after so many transactions.
fn count(written: u64) -> Bytes {
    format!("{FORMAT} {written}").into()
}

impl<S: Store> Keys<S> {
    fn key(&self, rest: &str) -> Bytes {
        format!("{}/{rest}", self.root).into()
    }

    /// The key of the piece that begins at `offset`.
    fn piece(&self, file: u64, offset: u64) -> Bytes {
        self.key(&format!("data/{file:016x}/{offset:016x}"))
    }

    /// Deletes the file's pieces that begin at `offset` or later.
    fn delete_from(&self, file: u64, offset: u64) -> RequestOp {
        DeleteRangeRequest {
            range_end: self.piece(file, u64::MAX),
            ..DeleteRangeRequest::of(self.piece(file, offset))
        }
        .into()
    }

    fn put_name(&self, name: &str, file: u64) -> RequestOp {
        PutRequest::of(self.key(&format!("files/{name}")), format!("{file:016x}")).into()
    }

    fn delete_name(&self, name: &str) -> RequestOp {
        DeleteRangeRequest::of(self.key(&format!("files/{name}"))).into()
    }

    async fn range(&self, range: RangeRequest) -> io::Result<RangeResponse> {
        let mut answer = self.store.guarded(TxnRequest::of(range)).await.map_err(io::Error::other)?;
        match answer.responses.pop().and_then(|it| it.response) {
            Some(Response::ResponseRange(found)) => Ok(found),
            _ => Err(io::Error::other("the metastore has not answered the read")),
        }
    }

    async fn value(&self, key: Bytes) -> io::Result<Bytes> {
        Ok(self.range(RangeRequest::of(key)).await?.kvs.pop().unwrap_or_default().value)
    }

    /// The value of a key below the root, as text.
    async fn text(&self, rest: &str) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&self.value(self.key(rest)).await?).into_owned())
    }

    /// Applies the operations at most once, in a transaction that increments `written`.
    async fn commit(&mut self, mut success: Vec<RequestOp>) -> io::Result<()> {
        let key = self.key("written");
        let next = count(self.written + 1);
        let compare = match self.written {
            0 => Compare::created(key.clone(), 0),
            written => Compare::of(key.clone(), CompareResult::Equal, TargetUnion::Value(count(written))),
        };

        success.push(PutRequest::of(key.clone(), next.clone()).into());
        let transaction =
            TxnRequest { compare: vec![compare], success, failure: vec![RangeRequest::of(key).into()] };

        let failed = match self.failed.take() {
            Some(why) => Some(why),
            None => match self.store.guarded(transaction).await {
                // If `written` has the next value already, an earlier delivery of this transaction was applied.
                Ok(answer) if answer.succeeded || answer.found().is_some_and(|it| it.value == next) => None,
                Ok(_) => Some("somebody else has changed this master's keys".to_owned()),
                Err(why) => Some(why),
            },
        };

        self.written += 1;
        self.failed.clone_from(&failed);
        failed.map_or(Ok(()), |why| Err(io::Error::other(why)))
    }

    /// Stores unsynced bytes, until fewer than `keep` are left. Each piece replaces all that follows its offset.
    async fn flush(&mut self, file: &mut File, keep: usize) -> io::Result<()> {
        while let Some(unsynced) = file.unsynced.as_mut().filter(|it| it.len() >= keep) {
            let offset = file.stored;
            let length = unsynced.len().min(self.sizes.piece_bytes);
            let starts = self.sizes.starts(length, if file.has_values { self.value_pieces } else { 1 });
            let puts = starts.clone().zip(starts.clone().skip(1).chain([length])).map(|(start, end)| {
                PutRequest::of(self.piece(file.number, offset + start as u64), unsynced[start..end].to_vec())
                    .into()
            });
            let replaced = file
                .pieces
                .last()
                .filter(|last| **last > offset)
                .map(|_| self.delete_from(file.number, offset + 1));
            self.commit(replaced.into_iter().chain(puts).collect()).await?;

            file.pieces.truncate(file.pieces.partition_point(|it| *it < offset));
            file.pieces.extend(starts.map(|start| offset + start as u64));
            file.stored += length as u64;
            unsynced.drain(..length);
            file.unsynced.take_if(|it| it.is_empty());
        }
        Ok(())
    }

    /// Reads the stored part of the range from the etcd, and the rest from the unsynced bytes.
    async fn read(&self, file: &File, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let end = file.size().min(offset.saturating_add(length as u64));
        let mut bytes = Vec::new();

        let stored = end.min(file.stored);
        let first = file.pieces.partition_point(|it| *it <= offset).saturating_sub(1);
        let pieces = &file.pieces[first..file.pieces.partition_point(|it| *it < stored).max(first)];
        if let Some(&start) = pieces.first().filter(|_| offset < stored) {
            let range = RangeRequest {
                range_end: self.piece(file.number, stored),
                ..RangeRequest::of(self.piece(file.number, start))
            };
            let found: BTreeMap<_, _> =
                self.range(range).await?.kvs.into_iter().map(|it| (it.key, it.value)).collect();
            for (&from, &to) in pieces.iter().zip(pieces[1..].iter().chain([&stored])) {
                let part = offset.saturating_sub(from) as usize..(to - from) as usize;
                bytes.extend(
                    found.get(&self.piece(file.number, from)).and_then(|it| it.get(part)).unwrap_or_default(),
                );
            }
        }

        if bytes.len() as u64 != stored.saturating_sub(offset) {
            return Err(io::Error::new(
                ErrorKind::InvalidData,
                format!("a key of it is missing, after byte {offset}"),
            ));
        }

        let unsynced = offset.saturating_sub(file.stored) as usize..end.saturating_sub(file.stored) as usize;
        bytes.extend(file.unsynced.as_ref().and_then(|it| it.get(unsynced)).unwrap_or_default());
        Ok(bytes)
    }

    /// Buffers a write, and stores the pieces that are full. Stored bytes that it overwrites are read back into the buffer.
    async fn write(&mut self, file: &mut File, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if offset < file.stored {
            // A longer overwrite would take several transactions, and a crash between them would lose what was synced.
            if (file.size() - offset).max(bytes.len() as u64) >= self.sizes.piece_bytes as u64 {
                return Err(io::Error::new(
                    ErrorKind::Unsupported,
                    "only the end of a file can be overwritten",
                ));
            }
            (file.unsynced, file.stored) = (Some(self.read(file, offset, usize::MAX).await?), offset);
        }

        let from = (offset - file.stored) as usize;
        let unsynced = file.unsynced.get_or_insert_default();
        unsynced.resize(unsynced.len().max(from + bytes.len()), 0);
        unsynced[from..from + bytes.len()].copy_from_slice(bytes);
        self.flush(file, self.sizes.piece_bytes).await
    }

    /// The names of all keys below the root.
    async fn all(&self) -> io::Result<Vec<String>> {
        let start = self.key("");
        let mut all = Vec::new();
        let mut key = start.clone();
        let range_end = prefix_end(&start);

        loop {
            let page = RangeRequest {
                range_end: range_end.clone(),
                keys_only: true,
                limit: self.sizes.page_keys,
                ..RangeRequest::of(key)
            };

            let page = self.range(page).await?;
            all.extend(
                page.kvs.iter().map(|it| String::from_utf8_lossy(&it.key[start.len()..]).into_owned()),
            );
            match page.kvs.last().filter(|_| page.more) {
                Some(KeyValue { key: last, .. }) => key = [&last[..], b"\0"].concat().into(),
                None => return Ok(all),
            }
        }
    }

    /// Reads the list of files and `written`. Fails on a key that no master of this version wrote.
    async fn load(&mut self) -> io::Result<BTreeMap<String, File>> {
        let root = self.root.clone();
        let hex = |text: &str| u64::from_str_radix(text, 16).ok();
        let foreign = |key: &str| {
            io::Error::other(format!(
                "the key {:?} is not of a master of this version: choose another prefix",
                format!("{root}/{key}")
            ))
        };

        let mut pieces = BTreeMap::<u64, Vec<u64>>::new();
        let mut files = BTreeMap::new();
        let all = self.all().await?;
        let is_begun = all.iter().any(|key| key == "written");

        // In the order of the keys, the pieces come before the names.
        for key in &all {
            match key.split('/').collect::<Vec<_>>()[..] {
                ["members", "leader"] => {}
                ["data", file, offset] if is_begun => {
                    let (file, offset) = hex(file).zip(hex(offset)).ok_or_else(|| foreign(key))?;
                    pieces.entry(file).or_default().push(offset);
                }
                ["files", name] if is_begun => {
                    let number = hex(&self.text(key).await?).ok_or_else(|| foreign(key))?;
                    let pieces = pieces.remove(&number).unwrap_or_default();
                    let stored = match pieces.last() {
                        Some(&last) => {
                            last.saturating_add(self.value(self.piece(number, last)).await?.len() as u64)
                        }
                        None => 0,
                    };
                    files.insert(name.to_owned(), File { number, pieces, stored, ..File::default() });
                }
                ["written"] => {
                    self.written = self
                        .text(key)
                        .await?
                        .strip_prefix(FORMAT)
                        .and_then(|it| it.trim().parse().ok())
                        .ok_or_else(|| foreign(key))?;
                }
                _ => return Err(foreign(key)),
            }
        }
        Ok(files)
    }
}

impl<S: Store> EtcdFiles<S> {
    pub(super) async fn open(store: S, root: &str, sizes: FileSizes) -> io::Result<Self> {
        let mut keys = Keys {
            store,
            root: root.to_owned(),
            sizes,
            value_pieces: METASTORE_VALUE_PIECES,
            written: 0,
            failed: None,
        };
        let files = keys.load().await?;
        Ok(Self { keys, files })
    }

    fn file(&self, name: &str) -> io::Result<&File> {
        Ok(self.files.get(name).ok_or(ErrorKind::NotFound)?)
    }

    /// The names of all files.
    pub fn names(&self) -> Vec<String> {
        self.files.keys().cloned().collect()
    }

    pub(super) fn size(&self, name: &str) -> io::Result<u64> {
        self.file(name).map(File::size)
    }

    /// Reads at most `length` bytes.
    pub async fn read(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.keys.read(self.file(name)?, offset, length).await
    }

    /// Creates an empty file, durably.
    pub async fn create(&mut self, name: &str) -> io::Result<()> {
        if self.files.contains_key(name) {
            return Err(ErrorKind::AlreadyExists.into());
        }

        let number = self.keys.written;
        let has_values = values::parse_file_name(name).is_some();
        self.keys.commit(vec![self.keys.put_name(name, number)]).await?;
        self.files.insert(name.to_owned(), File { number, has_values, ..File::default() });
        Ok(())
    }

    /// Writes at or near the end of a file.
    pub async fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let file = self.files.get_mut(name).ok_or(ErrorKind::NotFound)?;
        self.keys.write(file, offset, bytes).await
    }

    /// Cuts a file to at most this size.
    pub fn truncate(&mut self, name: &str, bytes: u64) -> io::Result<()> {
        let file = self.files.get_mut(name).ok_or(ErrorKind::NotFound)?;
        if bytes < file.size() {
            file.stored = file.stored.min(bytes);
            file.unsynced.get_or_insert_default().truncate((bytes - file.stored) as usize);
        }
        Ok(())
    }

    /// Makes the bytes of a file durable.
    pub async fn sync(&mut self, name: &str) -> io::Result<()> {
        let file = self.files.get_mut(name).ok_or(ErrorKind::NotFound)?;
        self.keys.flush(file, 0).await
    }

    /// Gives a file another name, durably, and deletes the file that had it.
    pub async fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let number = self.file(from)?.number;
        if from == to {
            return Ok(());
        }

        let mut operations = vec![self.keys.delete_name(from), self.keys.put_name(to, number)];
        operations.extend(self.files.get(to).map(|replaced| self.keys.delete_from(replaced.number, 0)));
        self.keys.commit(operations).await?;

        let file = self.files.remove(from);
        self.files.extend(file.map(|file| (to.to_owned(), file)));
        Ok(())
    }

    /// Deletes a file, durably.
    pub async fn remove(&mut self, name: &str) -> io::Result<()> {
        let number = self.file(name)?.number;
        self.keys.commit(vec![self.keys.delete_name(name), self.keys.delete_from(number, 0)]).await?;
        self.files.remove(name);
        Ok(())
    }
}
