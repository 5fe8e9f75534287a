//! The values that the events of a response still lack, because they are in files.

use crate::{
    limits::COLD_ANSWER_BYTES,
    state::{KeyVersion, Reach, ValueError, Values},
};
use bytes::Bytes;
use quorate_proto::etcd::WatchResponse;

/// One of the two versions of an event.
#[derive(Clone, Copy, Debug)]
pub(super) enum Side {
    New,
    Previous,
}

/// The values that are missing in one response. Reading them needs neither the watches nor the node.
#[derive(Debug)]
pub struct UnreadValues {
    pub(super) values: Values,
    /// The place of each event in the response, with the version whose value it lacks.
    pub(super) missing: Vec<(usize, Side, KeyVersion)>,
    bytes: usize,
}

impl UnreadValues {
    pub(super) const fn new(values: Values) -> Self {
        Self { values, missing: Vec::new(), bytes: 0 }
    }

    /// The value of a version if it is in memory. Otherwise notes that the event at this place lacks it.
    pub(super) fn value_or_note(&mut self, version: &KeyVersion, place: usize, side: Side) -> Bytes {
        self.values.in_memory(version).unwrap_or_else(|| {
            self.missing.push((place, side, version.clone()));
            self.bytes += version.value_bytes();
            Bytes::new()
        })
    }

    /// The length of all values that were noted.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Puts the values into their response. After an error, another call goes on with those that are left.
    ///
    /// # Errors
    /// A value is beyond this reach, or cannot be read. The response must not be sent then.
    pub fn fill(&mut self, response: &mut WatchResponse, reach: Reach) -> Result<(), ValueError> {
        if self.bytes > COLD_ANSWER_BYTES {
            return Err(ValueError::TooMuch);
        }

        self.values.reach = reach;
        while let Some((place, side, version)) = self.missing.last() {
            let value = self.values.get(version)?;
            let item = response.events.get_mut(*place).and_then(|event| match side {
                Side::New => event.kv.as_mut(),
                Side::Previous => event.prev_kv.as_mut(),
            });

            item.expect("the response is the one that the values were noted for").value = value;
            self.missing.pop();
        }
        Ok(())
    }
}
