//! Answers the ticks and the heartbeats of participants, and adds the ticks that only the leader knows to what readers are told.

use super::{Node, refuse::refused, waiting::Requester};
use crate::{
    command::LogCommand,
    lead::ticks::Ticks,
    level::{RECONCILER_LEVEL, V2_LEVEL},
    mark::{self, CodePath},
    query::Response,
    refuse::{invalid, precondition},
    state::{State, participant_removed},
    types::{CollectionId, LeaseId, ParticipantId, Time, Timestamp},
};
use pb::{Feed, ParticipantRole as Role, client_reply::Body as Reply, client_request::Body as Request};
use quorate_proto::{
    message, v1 as pb,
    v2::{self, catalog_answer::Answer, request::Body as RequestV2},
};
use std::collections::BTreeSet;

/// A query node has no tick, so it sends a heartbeat so many times in its lease.
const HEARTBEATS_OF_QUERY_NODE: u64 = 10;
/// A query node is listed as silent when it has missed so many of them.
const MISSED_HEARTBEATS: u64 = 3;

/// The participant that has sent a command, if the command is a tick.
pub(super) fn sender(command: &LogCommand) -> Option<ParticipantId> {
    let LogCommand::Catalog { request, .. } = command else { return None };
    let Some(Request::Tick(tick)) = &request.body else { return None };
    Some(ParticipantId(tick.participant))
}

/// The timestamp of a command, if the command registers a participant.
pub(super) fn registration(command: &LogCommand) -> Option<Timestamp> {
    match command {
        LogCommand::Catalog { request, at } => {
            matches!(request.body, Some(Request::RegisterParticipant(_))).then_some(*at)
        }
        LogCommand::CatalogV2 { request, at } => {
            matches!(request.body, Some(RequestV2::Join(_))).then_some(*at)
        }
        _ => None,
    }
}

impl Node {
    /// Answers a participant's heartbeat. Its lease is renewed as of `heard`, the moment when the heartbeat arrived.
    pub(super) fn participant_heartbeat(
        &mut self,
        requester: Requester,
        beat: &v2::ParticipantHeartbeatRequest,
        heard: Time,
    ) -> Result<(), pb::Refusal> {
        let state = &self.state;
        let Some(lead) = self.lead.as_mut().filter(|it| it.is_active() && state.write_level() >= V2_LEVEL)
        else {
            return Err(self.unavailable("the leader or the feature level has just changed"));
        };

        let catalog = state.catalog();
        let participant = catalog.participants.heard(beat.participant)?;
        let id = ParticipantId(participant.id);
        let now = lead.timestamps.floor(self.now.wall_ms, state.timestamp_bound());
        check_heartbeat(beat, participant, catalog.channels.writer(id).is_some(), now)?;
        if !lead.renew(LeaseId(participant.lease), heard) {
            return Err(participant_removed(id.0));
        }

        if participant.role() == Role::Proxy {
            lead.ticks.hear_proxy(state, id, beat.tick);
        }
        let proxies_tick = lead.ticks.of_proxies(state, now);
        let often_enough = participant.ttl_ms / HEARTBEATS_OF_QUERY_NODE;
        let interval_ms = match participant.role() {
            Role::QueryNode => often_enough,
            Role::Proxy | Role::Writer | Role::Unspecified => {
                catalog.tick_settings().interval_ms.min(2 * often_enough)
            }
        };

        let mut answer = message!(v2::ParticipantHeartbeatReply {
            proxies_tick: proxies_tick,
            now: now.0,
            interval_ms: interval_ms
        });
        if participant.role() == Role::Writer {
            answer.ticks = collection_ticks(&lead.ticks, state, &beat.channels, now);
            let channels = catalog.writer_duties(id, &beat.channels, &mut answer);
            answer.take.iter_mut().for_each(|assignment| assignment.version = state.index().0);
            lead.ticks.hear_writer(id, state.index(), channels);
        } else {
            catalog.query_node_duties(id, state.write_level(), &mut answer);
        }

        let tick =
            pb::TickReply { proxies_tick, writers_tick: catalog.published(Feed::WriterTicks), now: now.0 };
        let reply = pb::ClientReply { index: state.index().0, body: Some(Reply::Tick(tick)) };
        if let Some((kind, command)) = lead.ticks_due(state, proxies_tick) {
            self.propose_tracked(kind, command);
        }
        self.respond(requester, Response::new(reply, Answer::ParticipantHeartbeat(answer).into()));
        Ok(())
    }

    /// Adds its collection's tick to a writer's report, so that another collection's proxy cannot hold up a flush.
    pub(super) fn add_collection_tick(&self, request: &mut v2::Request, now: Timestamp) {
        if let Some(RequestV2::ReportChannel(report)) = &mut request.body
            && let Some(lead) = self.lead.as_ref().filter(|lead| lead.is_active())
            && self.state.write_level() >= RECONCILER_LEVEL
        {
            let collection = CollectionId(report.ownership.unwrap_or_default().collection);
            report.written_below = lead.ticks.of_collection(&self.state, collection, now).unwrap_or(0);
        }
    }

    /// The ticks of proxies and writers, and whom they wait for. Only a leader knows them.
    #[must_use]
    pub fn ticks(&self) -> Option<v2::TickStatus> {
        let lead = self.lead.as_ref().filter(|lead| lead.is_active())?;
        Some(lead.ticks.status(&self.state, lead.timestamps.present(self.now.wall_ms)))
    }

    /// Fills the newest ticks into a list of channels or into routes, and marks silent query nodes. Other tails stay as they are.
    pub(super) fn add_channel_ticks(&self, tail: &mut v2::ReplyTail) {
        let answer = tail.catalog.as_mut().and_then(|catalog| catalog.answer.as_mut());
        let (Some(answer), Some(lead)) = (answer, &self.lead) else { return };
        let channels: Vec<&mut v2::ChannelStatus> = match answer {
            Answer::ListChannels(list) => list.channels.iter_mut().collect(),
            Answer::GetRoutes(routes) => {
                routes.channels.iter_mut().filter_map(|it| it.status.as_mut()).collect()
            }
            Answer::ListQueryNodes(list) => {
                for node in &mut list.nodes {
                    node.silent = self.state.participant(ParticipantId(node.participant)).is_some_and(|it| {
                        let silence = lead.silence(LeaseId(it.lease), self.now.time);
                        silence.as_millis() as u64 > it.ttl_ms * MISSED_HEARTBEATS / HEARTBEATS_OF_QUERY_NODE
                    });
                }
                return;
            }
            _ => return,
        };

        for status in channels {
            status.tick =
                lead.ticks.of_channel(ParticipantId(status.writer), status.ownership.unwrap_or_default());
        }
    }

    /// Fills the newest ticks into a participant that was read, or a list of them. Other replies are returned unchanged.
    pub(super) fn with_ticks(&self, mut reply: pb::ClientReply) -> pb::ClientReply {
        let Some(lead) = self.lead.as_ref().filter(|lead| lead.is_active()) else { return reply };
        let participants = match &mut reply.body {
            Some(Reply::Participant(one)) => core::slice::from_mut(one),
            Some(Reply::ListParticipants(list)) => &mut list.participants,
            _ => return reply,
        };

        let proxies = self.state.catalog().published(Feed::ProxyTicks);
        for participant in participants {
            participant.tick = lead.ticks.of_participant(&self.state, participant, proxies);
        }
        reply
    }

    /// Renews the lease for an applied tick, and returns the answer. An acknowledgement promises a lease, so the tick is refused
    /// if the end of the lease is in the log already, behind the tick.
    pub(super) fn renew_participant(&mut self, id: ParticipantId, reply: pb::ClientReply) -> pb::ClientReply {
        if let Some(Reply::Tick(_)) = reply.body
            && let Some(participant) = self.state.participant(id)
            && let Some(lead) = self.lead.as_mut().filter(|lead| lead.is_active())
            && !lead.renew(LeaseId(participant.lease), self.now.time)
        {
            mark::reach(CodePath::TickBehindExpiry);
            return refused(participant_removed(id.0));
        }
        reply
    }
}

/// The ticks of a writer's collections that are ahead of the tick of all proxies, in the order of the collections.
fn collection_ticks(
    ticks: &Ticks,
    state: &State,
    channels: &[v2::ChannelProgress],
    now: Timestamp,
) -> Vec<v2::CollectionTick> {
    if !state.catalog().profiles.has_limited_proxies() {
        return Vec::new();
    }

    let mut collections = BTreeSet::new();
    collections.extend(channels.iter().filter_map(|it| Some(it.ownership?.collection)));
    let ahead = collections.into_iter().filter_map(|collection| {
        let tick = ticks.of_collection(state, CollectionId(collection), now)?;
        mark::reach(CodePath::CollectionTickAhead);
        Some(message!(v2::CollectionTick { collection: collection, tick: tick }))
    });
    ahead.collect()
}

/// Refuses what a participant cannot say in its role. `has_joined`: it is a writer that takes channels.
fn check_heartbeat(
    beat: &v2::ParticipantHeartbeatRequest,
    participant: &pb::Participant,
    has_joined: bool,
    now: Timestamp,
) -> Result<(), pb::Refusal> {
    let id = participant.id;
    if participant.role() == Role::Writer && !has_joined {
        return Err(precondition(format!(
            "writer {id} has registered in quorate.v1: it must send ticks there"
        )));
    }
    if !beat.channels.is_empty() && !has_joined {
        return Err(invalid(format!("channels is not empty: participant {id} is no writer")));
    }

    // A tick that nobody can have reached would stay in the barrier for ever.
    let (most, why) = match participant.role() {
        Role::Proxy => (now.0, "no higher timestamp was given yet"),
        Role::Writer => (0, "a writer has a tick for each channel"),
        Role::QueryNode | Role::Unspecified => (0, "a query node has no tick"),
    };
    if beat.tick > most {
        return Err(invalid(format!("tick is {}: it must be at most {most}, because {why}", beat.tick)));
    }
    Ok(())
}
