//! A proxy: it obtains a reservation and a timestamp, and appends its rows after a delay.

use super::{
    process::{Context, Member, Next, Reply},
    world::CHANNELS,
};
use crate::common::wire::Request;
use pb::{ParticipantRole, client_request::Body as Ask};
use quorate_core::ticker::Hold;
use quorate_proto::{message, v1 as pb, v2};

/// A segment has room for 65.
const MOST_ROWS: u64 = 30;

/// Rows that have room.
#[derive(Debug)]
struct Write {
    channel: u32,
    rooms: Vec<pb::AssignedRoom>,
    expires: u64,
    hold: Option<Hold>,
    /// Their timestamp, and when they reach the row log.
    stamped: Option<(u64, u64)>,
}

#[derive(Debug, Default)]
pub(super) struct Proxy {
    member: Member,
    write: Option<Write>,
    /// When it begins its next write, in nanoseconds.
    write_at: u64,
    /// It sends no heartbeat during a write, and so hears nothing of its removal.
    blocks: bool,
}

impl Proxy {
    pub(super) fn blocking() -> Self {
        Self { blocks: true, ..Self::default() }
    }

    pub(super) fn next(&mut self, context: &mut Context<'_>) -> Next {
        self.append_if_due(context);
        if let Some(Write { stamped: Some((_, due)), .. }) = self.write
            && self.blocks
        {
            return Next::Wait(due);
        }

        let Some((participant, ticker)) = &mut self.member.joined else {
            self.write = None;
            let mut request = Member::request(context, ParticipantRole::Proxy);
            if !context.world.is_plain && !context.one_in(3) {
                request.collections.push(super::world::COLLECTION.to_owned());
            }
            return Next::v2(request);
        };
        if context.now() >= self.member.beat_at {
            let tick = ticker.request().tick;
            return Next::v2(message!(v2::ParticipantHeartbeatRequest {
                participant: *participant,
                tick: tick
            }));
        }

        match (&mut self.write, context.world.collection) {
            (Some(Write { stamped: Some((_, due)), .. }), _) => Next::Wait(self.member.beat_at.min(*due)),
            (Some(write), _) => {
                write.hold.get_or_insert_with(|| ticker.hold());
                Next::released(pb::AllocateTimestampsRequest { count: 1 })
            }
            (None, Some(collection)) if context.now() >= self.write_at => {
                let channel = context.draws.range(0, u64::from(CHANNELS) - 1) as u32;
                let demand = pb::SegmentDemand {
                    collection,
                    channel,
                    rows: context.draws.range(1, MOST_ROWS),
                    partition: 0,
                };
                Next::released(pb::AssignSegmentsRequest { demands: vec![demand] })
            }
            (None, Some(_)) => Next::Wait(self.member.beat_at.min(self.write_at)),
            (None, None) => Next::Wait(self.member.beat_at),
        }
    }

    /// A proxy that was frozen appends its rows however late it is. But it acknowledges them only if it still holds its lease.
    fn append_if_due(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        let Some(write) = self.write.take_if(|write| write.stamped.is_some_and(|(_, due)| due <= now)) else {
            return;
        };

        if let Some((timestamp, _)) = write.stamped.filter(|(timestamp, _)| *timestamp < write.expires) {
            let acknowledged = self.member.is_leased(now).then_some(now);
            for room in &write.rooms {
                context.world.append(write.channel, (room.segment, room.rows), timestamp, acknowledged);
            }
        }

        if let Some(((_, ticker), hold)) = self.member.joined.as_mut().zip(write.hold) {
            ticker.release(hold);
        }
        self.write_at = context.later(0, 120);
    }

    pub(super) fn answered(&mut self, context: &mut Context<'_>, asked: &Request, reply: &Reply) {
        self.member.answered(context, asked, reply);

        match asked {
            Request::V1(Ask::AssignSegments(ask)) => {
                let Some(mut assigned) = reply.to_released::<pb::AssignSegmentsRequest>() else { return };
                let rooms = assigned.assignments.swap_remove(0).rooms;
                let channel = ask.demands[0].channel;
                self.write =
                    Some(Write { channel, rooms, expires: assigned.expires, hold: None, stamped: None });
            }
            Request::V1(Ask::AllocateTimestamps(_)) => {
                let is_slow = context.one_in(6);
                let due = context.later(0, if is_slow { 700 } else { 20 });
                if is_slow && self.blocks {
                    context.world.exposed = self.member.id();
                }

                if let Some((write, given)) =
                    self.write.as_mut().zip(reply.to_released::<pb::AllocateTimestampsRequest>())
                {
                    write.stamped = Some((given.first, due));
                }
            }
            Request::V1(_) | Request::V2(_) => {}
        }
    }
}
