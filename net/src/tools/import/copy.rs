//! Makes the target's keys those of one revision of the source. Only keys that differ are read with their values, so a pass
//! that a compaction or a restart has cut short leaves less to do for the next.

use super::{
    Import, hopeless, shown,
    source::{PageSize, range},
};
use crate::ClientError;
use bytes::Bytes;
use quorate_proto::etcd::{KeyValue, RangeRequest, UNBOUNDED};
use std::collections::BTreeMap;

/// The first key that sorts after this one.
fn after(key: &[u8]) -> Bytes {
    [key, b"\0"].concat().into()
}

impl Import {
    /// One pass over all keys, as they are at the revision `copied`.
    pub(super) async fn pass(&mut self) -> Result<(), ClientError> {
        let mut names = PageSize::up_to(self.batch.keys);
        let mut values = PageSize::up_to(self.batch.keys);
        let mut start = UNBOUNDED;

        loop {
            let rest = RangeRequest { key: start.clone(), keys_only: true, ..RangeRequest::prefix("") };
            let page =
                self.source.page(&RangeRequest { revision: self.copied, ..rest.clone() }, &mut names).await?;
            let end = page.kvs.last().filter(|_| page.more).map(|last| after(&last.key));

            let window = RangeRequest { range_end: end.clone().unwrap_or(UNBOUNDED), ..rest };
            let differing = self.compare(window, &page.kvs).await?;
            self.copy_values(&page.kvs, &differing, &mut values).await?;

            // Even a pass that has found nothing to write brings the target to its revision.
            let Some(end) = end else { return self.write(Vec::new()).await };
            start = end;
        }
    }

    /// Reads both sides with their values, and returns the number of keys. A watch does not notice that its etcd was restored, and
    /// revisions do not tell two histories apart.
    pub(super) async fn verify(&self) -> Result<i64, ClientError> {
        let mut size = PageSize::up_to(self.batch.keys);
        let mut rest = RangeRequest::prefix("");
        let mut count = 0;

        loop {
            let page =
                self.source.page(&RangeRequest { revision: self.copied, ..rest.clone() }, &mut size).await?;
            let end = page.kvs.last().filter(|_| page.more).map(|last| after(&last.key));
            let wanted = page.kvs;
            count += wanted.len() as i64;

            let window = RangeRequest {
                range_end: end.clone().unwrap_or(UNBOUNDED),
                limit: wanted.len() as i64 + 1,
                ..rest.clone()
            };
            let found = range(&self.target, window).await?.kvs;
            let same = wanted.iter().zip(&found).take_while(|(one, other)| one == other).count();
            if let Some(key) = wanted.get(same).into_iter().chain(found.get(same)).map(|item| &item.key).min()
            {
                return Err(hopeless(format!(
                    "the key `{}` is not as the etcd has it at revision {}: the etcd was restored, its members differ, or somebody \
                     writes to this cluster; begin again with a new one",
                    shown(key),
                    self.copied
                )));
            }

            let Some(end) = end else { return Ok(count) };
            rest.key = end;
        }
    }

    /// Deletes the target's keys in a window that are not `wanted`. Returns the positions of wanted keys that it lacks or that
    /// differ.
    async fn compare(
        &mut self,
        mut window: RangeRequest,
        wanted: &[KeyValue],
    ) -> Result<Vec<usize>, ClientError> {
        self.leases.extend(wanted.iter().map(|item| item.lease).filter(|lease| *lease != 0));
        let positions = BTreeMap::from_iter(wanted.iter().enumerate().map(|(at, item)| (&item.key, at)));
        let mut is_copied = vec![false; wanted.len()];

        window.limit = self.batch.keys as i64;
        loop {
            let found = range(&self.target, window.clone()).await?;
            let mut gone = Vec::new();
            for item in &found.kvs {
                match positions.get(&item.key) {
                    Some(&at) => is_copied[at] = wanted[at] == *item,
                    None => gone.push(KeyValue {
                        key: item.key.clone(),
                        mod_revision: self.copied,
                        ..Default::default()
                    }),
                }
            }
            if !gone.is_empty() {
                self.write(gone).await?;
            }

            let Some(last) = found.kvs.last().filter(|_| found.more) else { break };
            window.key = after(&last.key);
        }
        Ok((0..wanted.len()).filter(|at| !is_copied[*at]).collect())
    }

    /// Copies the keys at the positions `differing` of a page.
    async fn copy_values(
        &mut self,
        page: &[KeyValue],
        differing: &[usize],
        size: &mut PageSize,
    ) -> Result<(), ClientError> {
        let (Some(&first), Some(&last)) = (differing.first(), differing.last()) else { return Ok(()) };

        // With a filter, etcd reads the whole range for each page. So there is one only if it leaves keys out.
        let has_gaps = differing.len() <= last - first;
        let oldest = differing.iter().map(|at| page[*at].mod_revision).min().filter(|_| has_gaps);
        let mut request = RangeRequest {
            key: page[first].key.clone(),
            range_end: after(&page[last].key),
            revision: self.copied,
            min_mod_revision: oldest.unwrap_or(0),
            ..Default::default()
        };

        loop {
            let read = self.source.page(&request, size).await?;
            let next = read.kvs.last().filter(|_| read.more).map(|last| after(&last.key));
            self.write(read.kvs).await?;

            let Some(next) = next else { return Ok(()) };
            request.key = next;
        }
    }
}
