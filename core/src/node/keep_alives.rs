//! Answers the keep-alives of key leases before they are committed. `lead/early_renewals.rs` says when that is safe.

use super::Node;
use crate::{
    command::LogCommand,
    limits::{KEY_LEASE_TTL, PENDING_READS},
    state::RecordId,
};
use core::{slice, time::Duration};
use quorate_proto::{
    etcd::LeaseTimeToLiveResponse,
    v1::{self as pb, client_reply::Body, keys_reply::Answer, keys_request::Call},
};

/// The entries of renewals that one step proposes at most.
const ENTRIES_PER_STEP: usize = 16;

/// The call and its leases, if the command is a keep-alive. One with a request id needs an entry for its session.
fn keep_alive(command: &LogCommand) -> Option<(&Call, &[i64])> {
    let LogCommand::Keys { request, once: false } = command else { return None };
    match request.call.as_ref()? {
        call @ Call::KeepAlive(one) => Some((call, slice::from_ref(&one.id))),
        call @ Call::Renew(many) => Some((call, &many.ids)),
        _ => None,
    }
}

/// The TTL in milliseconds, if the command grants a lease.
pub(super) fn granted_ms(command: &LogCommand) -> Option<u64> {
    let LogCommand::Keys { request, .. } = command else { return None };
    let Some(Call::Grant(grant)) = &request.call else { return None };
    Some(grant.ttl.max(KEY_LEASE_TTL.0).unsigned_abs().saturating_mul(1_000))
}

impl Node {
    fn can_renew_early(&self, ids: &[i64]) -> bool {
        self.lead.as_ref().is_some_and(|lead| {
            ids.iter().all(|id| lead.early_renewals.can_answer(&self.state, *id))
                && lead.allows_early_renewals(&self.state)
        })
    }

    /// Whether a command is a keep-alive that should wait for a quorum's confirmation instead of being proposed.
    /// At a new leader it waits in any case, which is faster than a retry.
    pub(super) fn tries_early_renewal(&self, command: &LogCommand) -> bool {
        keep_alive(command).is_some_and(|(_, ids)| {
            // Under an overload of reads, the log still has capacity for keep-alives.
            self.waiting.count() < PENDING_READS && (self.can_renew_early(ids) || self.may_omit_digests())
        })
    }

    /// The answer to a keep-alive that a quorum has confirmed. `None`: the command must go through the log.
    pub(super) fn renew_early(&mut self, command: &LogCommand) -> Option<pb::ClientReply> {
        let (call, ids) = keep_alive(command).filter(|(_, ids)| self.can_renew_early(ids))?;
        let lead = self.lead.as_mut()?;
        let time = lead.time(self.now.time);
        let ttls = Vec::from_iter(ids.iter().map(|id| lead.early_renewals.renew(time, &self.state, *id)));

        let answer = Some(match (call, &ttls[..]) {
            (Call::KeepAlive(one), &[ttl]) => Answer::Lease(LeaseTimeToLiveResponse {
                id: one.id,
                ttl,
                granted_ttl: ttl,
                ..Default::default()
            }),
            _ => Answer::Renewed(pb::RenewedLeases { ttls }),
        });
        let reply = pb::KeysReply { revision: self.state.revision().signed(), answer, ..Default::default() };
        Some(pb::ClientReply { index: self.state.index().0, body: Some(Body::Keys(reply)) })
    }

    /// Makes the remaining time of a lease reflect the keep-alives that were acknowledged.
    pub(super) fn with_early_renewals(&self, mut reply: pb::ClientReply) -> pb::ClientReply {
        if let Some(Body::Keys(pb::KeysReply { answer: Some(Answer::Lease(lease)), .. })) = &mut reply.body
            && let Some(lead) = &self.lead
            && let Some(ttl) = lead.early_renewals.remaining(lead.time(self.now.time), &self.state, lease.id)
        {
            lease.ttl = ttl;
        }
        reply
    }

    /// Measures the commit of the entry that was just applied. A slow grant or keep-alive has used up much of its
    /// TTL before the holder hears of it, so its lease starts again now.
    pub(super) fn measure_commit(&mut self, touched: &[RecordId], reply: &pb::ClientReply) {
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.is_active()) else { return };
        let time = lead.time(self.now.time);
        let latency = Duration::from_millis(time.0.saturating_sub(self.state.time().0));

        let is_slow = lead.early_renewals.measure_commit(self.now.time, latency);
        if is_slow && matches!(reply.body, Some(Body::Keys(_))) && lead.allows_early_renewals(&self.state) {
            for key in touched {
                if let RecordId::KeyLease(id) = key {
                    lead.early_renewals.renew(time, &self.state, *id);
                }
            }
        }
    }

    /// Writes the acknowledged renewals to the log.
    pub(super) fn propose_renewals(&mut self) {
        let now = self.now.time;
        for _ in 0..ENTRIES_PER_STEP {
            let Some(lead) = self.lead.as_ref().filter(|lead| lead.is_ready(now)) else { return };
            let is_allowed = lead.allows_early_renewals(&self.state);
            let Some((ids, early)) = lead.early_renewals.due(now, &self.state, is_allowed) else { return };

            let proposed = self.propose(LogCommand::RenewKeyLeases { ids: ids.clone(), early });
            let Some(lead) = &mut self.lead else { return };
            match proposed {
                Ok(index) => {
                    lead.early_renewals.proposed(&ids, early, index, now + self.config.timing.heartbeat);
                }
                Err(_) => lead.not_taken(now),
            }
        }
    }
}
