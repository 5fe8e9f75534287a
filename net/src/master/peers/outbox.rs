//! The queue for one peer: three lanes of bounded size that drop their oldest messages first.

use crate::{
    master::messages::PeerMessage,
    shared::{
        limits::{BATCH_MESSAGES, JOINED_BATCH_BYTES, OUTBOX_BYTES, OUTBOX_MESSAGES},
        rt::{Notify, lock},
    },
};
use quorate_core::{contract::Lane, limits::PEER_MESSAGE_BYTES};
use quorate_proto::v2;
use std::{
    collections::VecDeque,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

/// Bytes that an envelope needs in a batch besides its own: tag and length.
const FRAME: usize = 8;

/// The messages that wait for one peer.
#[derive(Debug)]
pub(crate) struct Outbox {
    lanes: Mutex<[Queue; 3]>,
    filled: Notify,
    kicked: Notify,
    /// Whether a stream is open, so that messages are sent at once.
    flows: AtomicBool,
    /// The most messages in each lane.
    messages: usize,
    /// The most bytes in each lane.
    bytes: usize,
}

#[derive(Debug, Default)]
struct Queue {
    /// The messages with their encoded sizes, the oldest first.
    waiting: VecDeque<(PeerMessage, usize)>,
    bytes: usize,
}

impl Default for Outbox {
    fn default() -> Self {
        Self::with_limits(OUTBOX_MESSAGES, OUTBOX_BYTES)
    }
}

impl Outbox {
    fn with_limits(messages: usize, bytes: usize) -> Self {
        let filled = Notify::new();
        let kicked = Notify::new();
        let flows = AtomicBool::new(false);
        Self { lanes: Mutex::default(), filled, kicked, flows, messages, bytes }
    }

    /// Queues a message. If its lane is full, the oldest messages are dropped.
    pub(crate) fn push(&self, lane: Lane, message: PeerMessage) {
        let size = message.encoded_len();
        if size > PEER_MESSAGE_BYTES {
            tracing::error!(
                size,
                limit = PEER_MESSAGE_BYTES,
                "a message over PEER_MESSAGE_BYTES is not sent"
            );
            return;
        }

        {
            let mut lanes = lock(&self.lanes);
            let queue = &mut lanes[index(lane)];
            while queue.waiting.len() >= self.messages || queue.bytes + size > self.bytes {
                let Some((_, dropped)) = queue.waiting.pop_front() else { break };
                queue.bytes -= dropped;
            }
            queue.bytes += size;
            queue.waiting.push_back((message, size));
        }

        self.filled.notify_one();
    }

    /// Waits for messages and takes as many as fit into a batch: control before data before bulk.
    pub(crate) async fn next_batch(&self) -> v2::PeerBatch {
        loop {
            let batch = self.take_batch();
            if count(&batch) > 0 {
                return batch;
            }
            self.filled.notified().await;
        }
    }

    fn take_batch(&self) -> v2::PeerBatch {
        let mut lanes = lock(&self.lanes);
        let mut batch = v2::PeerBatch::default();
        let mut total = 0;

        for queue in lanes.iter_mut() {
            while let Some((_, size)) = queue.waiting.front() {
                let size = *size;
                let full = count(&batch) >= BATCH_MESSAGES || total + size + FRAME > JOINED_BATCH_BYTES;
                if full && count(&batch) > 0 {
                    return batch;
                }

                total += size + FRAME;
                queue.bytes -= size;
                if let Some((message, _)) = queue.waiting.pop_front() {
                    message.add_to(&mut batch);
                }
            }
            debug_assert_eq!(queue.bytes, 0, "a lane counts only the bytes of the messages that wait in it");
        }
        batch
    }

    /// Drops all messages: after a failed connection they are out of date.
    pub(crate) fn clear(&self) {
        for queue in lock(&self.lanes).iter_mut() {
            *queue = Queue::default();
        }
    }

    /// Sets whether a stream is open.
    pub(crate) fn set_flows(&self, flows: bool) {
        self.flows.store(flows, Ordering::Relaxed);
    }

    /// Whether a stream is open.
    pub(crate) fn flows(&self) -> bool {
        self.flows.load(Ordering::Relaxed)
    }

    /// The peer has sent something, so connecting to it is worth trying at once.
    pub(crate) fn kick(&self) {
        self.kicked.notify_one();
    }

    /// Waits for a kick.
    pub(crate) async fn kicked(&self) {
        self.kicked.notified().await;
    }
}

/// How many messages a batch has.
pub(super) fn count(batch: &v2::PeerBatch) -> usize {
    batch.envelopes.len() + batch.added.len()
}

const fn index(lane: Lane) -> usize {
    match lane {
        Lane::Control => 0,
        Lane::Data => 1,
        Lane::Bulk => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::limits::BATCH_BYTES;
    use bytes::Bytes;
    use prost::Message as _;
    use quorate_proto::v1::{self as pb, envelope::Body};

    fn vote(term: u64) -> PeerMessage {
        pb::Envelope { term, body: Some(Body::Vote(pb::VoteRequest::default())), ..Default::default() }.into()
    }

    fn append(term: u64, bytes: usize) -> PeerMessage {
        let entry = pb::LogEntry { data: Bytes::from(vec![1; bytes]), ..Default::default() };
        let append = pb::AppendRequest { entries: vec![entry], ..Default::default() };
        pb::Envelope { term, body: Some(Body::Append(append)), ..Default::default() }.into()
    }

    fn terms(batch: &v2::PeerBatch) -> Vec<u64> {
        batch.envelopes.iter().map(|envelope| envelope.term).collect()
    }

    #[test]
    fn control_goes_before_data_before_bulk() {
        let outbox = Outbox::default();
        outbox.push(Lane::Bulk, append(1, 10));
        outbox.push(Lane::Data, append(2, 10));
        outbox.push(Lane::Control, vote(3));
        outbox.push(Lane::Data, append(4, 10));
        outbox.push(Lane::Control, vote(5));
        assert_eq!(terms(&outbox.take_batch()), [3, 5, 2, 4, 1]);
        assert!(outbox.take_batch().envelopes.is_empty());
    }

    #[test]
    fn a_vote_does_not_queue_behind_a_pile_of_appends() {
        let outbox = Outbox::default();
        for term in 0..8 {
            outbox.push(Lane::Data, append(term, 1024 * 1024));
        }
        let first = outbox.take_batch();
        outbox.push(Lane::Control, vote(100));
        assert_eq!(terms(&outbox.take_batch())[0], 100);
        assert!(first.encoded_len() <= BATCH_BYTES);
    }

    #[test]
    fn a_full_lane_drops_its_oldest_and_leaves_the_others() {
        let outbox = Outbox::with_limits(2, 1_000_000);
        outbox.push(Lane::Control, vote(1));
        for term in 2..6 {
            outbox.push(Lane::Data, append(term, 10));
        }
        assert_eq!(terms(&outbox.take_batch()), [1, 4, 5]);
        let outbox = Outbox::with_limits(100, 250);
        for term in 1..5 {
            outbox.push(Lane::Data, append(term, 100));
        }
        assert_eq!(terms(&outbox.take_batch()), [3, 4]);
    }

    #[test]
    fn a_batch_is_never_larger_than_its_receiver_decodes() {
        let outbox = Outbox::with_limits(OUTBOX_MESSAGES, 4 * PEER_MESSAGE_BYTES);
        for term in 0..3 {
            outbox.push(Lane::Data, append(term, PEER_MESSAGE_BYTES - 64));
            outbox.push(Lane::Control, vote(term));
        }
        outbox.push(Lane::Data, append(9, PEER_MESSAGE_BYTES));
        let mut seen = Vec::new();
        loop {
            let batch = outbox.take_batch();
            if batch.envelopes.is_empty() {
                break;
            }
            assert!(batch.encoded_len() <= BATCH_BYTES, "{}", batch.encoded_len());
            seen.extend(terms(&batch));
        }
        assert_eq!(seen, [0, 1, 2, 0, 1, 2], "what is over the limit is not sent");
    }

    #[test]
    fn v2_messages_count_against_the_limits_of_a_lane_and_of_a_batch() {
        let added = |term, bytes| {
            let mut envelope = Box::<v2::Envelope>::default();
            envelope.head = append(term, bytes).head().cloned();
            PeerMessage::V2(envelope)
        };

        let outbox = Outbox::with_limits(100, 250);
        outbox.push(Lane::Data, append(1, 100));
        outbox.push(Lane::Data, added(2, 100));
        outbox.push(Lane::Data, added(3, 100));
        let batch = outbox.take_batch();
        assert_eq!((batch.envelopes.len(), batch.added.len()), (0, 2));

        let outbox = Outbox::with_limits(2 * BATCH_MESSAGES, OUTBOX_BYTES);
        for term in 0..=BATCH_MESSAGES {
            outbox.push(Lane::Data, added(term as u64, 1));
        }
        assert_eq!([(); 2].map(|()| outbox.take_batch().added.len()), [BATCH_MESSAGES, 1]);
    }

    #[test]
    fn a_cleared_outbox_is_empty_and_usable() {
        let outbox = Outbox::default();
        outbox.push(Lane::Data, append(1, 10));
        outbox.clear();
        outbox.push(Lane::Data, append(2, 10));
        assert_eq!(terms(&outbox.take_batch()), [2]);
    }
}
