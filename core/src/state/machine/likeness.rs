//! A state with the work of a cluster, but without its masters, users and keys. A simulation begins with it.

use super::{State, load_record};
use crate::{
    codec::CodecError,
    level::{FEATURE_LEVEL, KEYS_LEVEL},
    state::RecordId,
    types::{ClusterTime, Index},
};
use prost::Message as _;
use quorate_proto::v1::{self as pb, lease::Holder};

impl State {
    /// The keys and values of the records that a read below `/_frame/` and this prefix reaches, so none with a password.
    pub fn records<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let records = self.contents.records.from(prefix.as_bytes()).map(|item| (item.key(), item.record()));
        records.take_while(|(key, _)| key.starts_with(prefix.as_bytes()) && !key.starts_with(b"~"))
    }

    /// Builds a state of another one's [`records`](Self::records). Those about masters, callers and keys are left out. No
    /// real cluster may begin with it, because nothing fences the old one.
    ///
    /// # Errors
    /// This program does not know the feature level, or a record.
    pub fn of_records<'a>(
        level: u32,
        index: Index,
        time: ClusterTime,
        records: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
    ) -> Result<Self, CodecError> {
        if level > FEATURE_LEVEL {
            return Err(CodecError(format!(
                "feature level {level}: this program goes up to {FEATURE_LEVEL}"
            )));
        }

        let mut state = Self::default();
        state.contents.level = level;
        state.contents.index = index;
        state.contents.time = time;

        for (key, value) in records.into_iter().filter(|(key, value)| is_work(key, value)) {
            state.contents.records.put(key, value);
            load_record(&mut state.tables, state.contents.records.get(key).expect("it was just put"))?;
        }
        state.contents.user_keys.keep_history(level >= KEYS_LEVEL);
        state.contents.records.keep_history(level >= KEYS_LEVEL);

        // Records may still name leases that have ended.
        state.contents.counters.leases =
            state.leases().map(|lease| lease.id).max().unwrap_or(0).saturating_add(index.0);
        state.contents.counters.executors = state.last_named_executor();
        Ok(state)
    }

    fn last_named_executor(&self) -> u64 {
        let tasks = self.jobs().flat_map(|(id, _)| self.tasks(id)).map(|(_, task)| task.last_executor);
        let registered = self.executors().map(|executor| executor.id);
        let drained = self.drained().map(|drained| drained.executor);
        let lost = self.lost_executors().map(|lost| lost.executor);

        tasks.chain(registered).chain(drained).chain(lost).max().unwrap_or(0)
    }
}

pub(super) fn is_work(key: &[u8], value: &[u8]) -> bool {
    use RecordId::{Alarm, KeyLease, KeyLimits, Lease, Membership, Name, Owner, Role};

    match RecordId::parse(key) {
        Some(Membership | Name(_) | Alarm(_) | Role(_) | Owner(_) | KeyLease(_) | KeyLimits) => false,
        Some(
            RecordId::ApplicationRecord(_) | RecordId::ApplicationTimer(_) | RecordId::ApplicationVersion(()),
        ) => false,
        Some(Lease(_)) => {
            !matches!(pb::Lease::decode(value), Ok(pb::Lease { holder: Some(Holder::Session(_)), .. }))
        }
        // A key of no known kind is refused when it is loaded.
        Some(_) | None => true,
    }
}
