//! What all processes of the store have in common.

use super::world::World;
use crate::{
    common::{
        time::MILLISECOND,
        wire::{Answer, Request},
    },
    oracle::Ledger,
};
use pb::{ParticipantRole, RefusalCode, client_reply::Body, client_request::Body as Ask};
use quorate_core::{random::Rng, ticker::Ticker, types::Time};
use quorate_proto::{
    calls::{Call, CallV2},
    message, v1 as pb,
    v2::{self, request::Body as AskV2},
};

/// Short, so that many leases end in one run.
const LEASE_MS: u64 = 1_000;

/// What a step of a process may use.
pub(super) struct Context<'a> {
    pub(super) world: &'a mut World,
    pub(super) ledger: &'a mut Ledger,
    pub(super) draws: &'a mut Rng,
    pub(super) client: u8,
    /// When the process made its last request, in nanoseconds.
    pub(super) asked_at: u64,
}

impl Context<'_> {
    pub(super) const fn now(&self) -> u64 {
        self.ledger.time
    }

    /// A time between so many milliseconds from now.
    pub(super) fn later(&mut self, least_ms: u64, most_ms: u64) -> u64 {
        self.now() + self.draws.range(least_ms, most_ms) * MILLISECOND
    }

    pub(super) fn one_in(&mut self, cases: u64) -> bool {
        self.draws.range(1, cases) == 1
    }

    /// One of some items, if there is any.
    pub(super) fn any_of<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.draws.range(0, items.len().max(1) as u64 - 1) as usize)
    }
}

/// What a process does next.
#[derive(Debug)]
pub(super) enum Next {
    Ask(Box<Request>),
    /// Nothing until this time, in nanoseconds.
    Wait(u64),
}

impl Next {
    pub(super) fn released(request: impl Into<Ask>) -> Self {
        Self::Ask(Box::new(Request::V1(request.into())))
    }

    pub(super) fn v2(request: impl Into<v2::Request>) -> Self {
        Self::Ask(Box::new(Request::V2(request.into())))
    }
}

/// The request of `quorate.v2` in a request, if it is one.
pub(super) fn v2_body(request: &Request) -> Option<&AskV2> {
    if let Request::V2(request) = request { request.body.as_ref() } else { None }
}

/// An answer as the client library hands it over.
pub(super) struct Reply(v2::Reply);

impl Reply {
    pub(super) fn of(answer: &Answer) -> Self {
        Self(answer.clone().into_reply())
    }

    /// None came: the request may or may not have had its effect.
    pub(super) fn lost() -> Self {
        Self(v2::Reply::default())
    }

    pub(super) fn to<C: CallV2>(&self) -> Option<C::Reply> {
        C::reply(self.0.clone())
    }

    pub(super) fn to_released<C: Call>(&self) -> Option<C::Reply> {
        C::reply(self.0.released.as_ref()?.body.clone()?)
    }

    pub(super) fn refusal(&self) -> Option<&pb::Refusal> {
        if let Body::Refusal(refusal) = self.0.released.as_ref()?.body.as_ref()? {
            Some(refusal)
        } else {
            None
        }
    }

    pub(super) fn is_refused(&self, code: RefusalCode) -> bool {
        self.refusal().is_some_and(|refusal| refusal.code() == code)
    }
}

/// The membership of a proxy, a writer or a query node.
#[derive(Debug, Default)]
pub(super) struct Member {
    /// Its id and its lease, once it has joined.
    pub(super) joined: Option<(u64, Ticker)>,
    /// When its next heartbeat is due, in nanoseconds.
    pub(super) beat_at: u64,
}

impl Member {
    pub(super) fn id(&self) -> Option<u64> {
        self.joined.as_ref().map(|(id, _)| *id)
    }

    pub(super) fn is_leased(&self, now: u64) -> bool {
        self.joined.as_ref().is_some_and(|(_, ticker)| ticker.is_leased(Time(now)))
    }

    pub(super) fn request(context: &Context<'_>, role: ParticipantRole) -> v2::JoinRequest {
        let name = format!("c{}", context.client);
        message!(v2::JoinRequest {
            role: role.into(),
            address: format!("host-{}:{}", context.client / 2, context.client),
            name: name,
            ttl_ms: LEASE_MS,
        })
    }

    /// Follows the answer to a join or a heartbeat. Returns that of a heartbeat, if it was acknowledged.
    pub(super) fn answered(
        &mut self,
        context: &mut Context<'_>,
        asked: &Request,
        reply: &Reply,
    ) -> Option<v2::ParticipantHeartbeatReply> {
        let sent = Time(context.asked_at);

        match v2_body(asked)? {
            AskV2::Join(_) => {
                let participant = reply.to::<v2::JoinRequest>()?;
                context.world.participants.push(participant.id);
                self.joined = Some((participant.id, Ticker::new(&participant, sent)));
                None
            }
            AskV2::ParticipantHeartbeat(_) if reply.is_refused(RefusalCode::NotFound) => {
                self.joined = None;
                None
            }
            AskV2::ParticipantHeartbeat(_) => {
                let answer = reply.to::<v2::ParticipantHeartbeatRequest>()?;
                let tick =
                    pb::TickReply { proxies_tick: answer.proxies_tick, writers_tick: 0, now: answer.now };
                self.joined.as_mut()?.1.acknowledged(&tick, sent);

                // Late at times, as on a busy machine.
                self.beat_at = context.later(answer.interval_ms, answer.interval_ms + 80);
                Some(answer)
            }
            _ => None,
        }
    }
}
