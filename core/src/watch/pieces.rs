//! Cuts a large response into pieces. Protobuf reads their bytes, one after the other, as the whole response.
//!
//! One revision is one response, however many keys it changes. In pieces, a watch holds only the values that it is about to send.

use super::unread::{Side, UnreadValues};
use crate::limits::WATCH_REPLY_BYTES;
use prost::{Message as _, length_delimiter_len};
use quorate_proto::etcd::{Event, WatchResponse};

/// A smaller response is sent at once.
const LARGE_BYTES: usize = 8 * WATCH_REPLY_BYTES;

/// The events of a large response.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct EventPieces {
    /// Their encoded length, once all values are read.
    pub bytes: usize,
    /// Responses with nothing but events, and the values that each lacks.
    pub pieces: Vec<(WatchResponse, Option<UnreadValues>)>,
}

/// The length of a field with so many bytes. All of those here have a tag of one byte.
fn field_bytes(bytes: usize) -> usize {
    1 + length_delimiter_len(bytes) + bytes
}

/// The length of an event in its response, with the values of these lengths that it lacks.
fn event_bytes(event: &Event, lacking: impl Iterator<Item = (Side, usize)>) -> usize {
    let growth = lacking.map(|(side, value_bytes)| {
        let item = match side {
            Side::New => &event.kv,
            Side::Previous => &event.prev_kv,
        };
        let without = item.as_ref().map_or(0, prost::Message::encoded_len);
        field_bytes(without + field_bytes(value_bytes)) - field_bytes(without)
    });
    field_bytes(event.encoded_len() + growth.sum::<usize>())
}

impl EventPieces {
    /// Takes the events and their unread values out of a response, if it is large.
    pub fn take_from(response: &mut WatchResponse, unread: &mut Option<UnreadValues>) -> Option<Self> {
        let unread_bytes = unread.as_ref().map_or(0, UnreadValues::bytes);
        if response.events.len() < 2 || response.encoded_len() + unread_bytes < LARGE_BYTES {
            return None;
        }

        let unread = unread.take();
        let mut missing = unread.as_ref().map_or(&[][..], |unread| &unread.missing);
        let mut all = Self::default();
        let mut piece_ends = 0;

        for (place, event) in core::mem::take(&mut response.events).into_iter().enumerate() {
            if all.bytes >= piece_ends {
                let none_yet = unread.as_ref().map(|unread| UnreadValues::new(unread.values.clone()));
                all.pieces.push((WatchResponse::default(), none_yet));
                piece_ends = all.bytes + WATCH_REPLY_BYTES;
            }

            let (own, later) = missing.split_at(missing.partition_point(|(of, ..)| *of <= place));
            missing = later;
            all.bytes +=
                event_bytes(&event, own.iter().map(|(_, side, version)| (*side, version.value_bytes())));

            let (piece, lacks) = all.pieces.last_mut().expect("the first event has begun a piece");
            if let Some(lacks) = lacks {
                for (_, side, version) in own {
                    lacks.value_or_note(version, piece.events.len(), *side);
                }
            }
            piece.events.push(event);
        }
        Some(all)
    }
}
