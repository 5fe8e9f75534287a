//! Tracks when leases expire, by the leader's clock. Renewals are not replicated; only the end of a lease is.

use crate::{
    fingerprint::Fingerprint,
    limits,
    mark::{self, CodePath},
    types::{LeaseId, Time},
};
use core::time::Duration;
use quorate_proto::v1 as pb;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug)]
struct Running {
    /// Time to live and grace.
    span: Duration,
    ends: Time,
    /// The lease's end is proposed: a later heartbeat cannot revive it, or two executors could run the same tasks.
    ending: bool,
    /// Whether a client's session holds the lease.
    session: bool,
}

impl Running {
    /// The moment at which the holder has been silent for half of the lease's span.
    const fn quiet_from(&self) -> Time {
        Time(self.ends.0.saturating_sub(self.span.as_nanos() as u64 / 2))
    }
}

/// All leases, as one leader tracks them.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    running: BTreeMap<LeaseId, Running>,
    /// The leases whose end is not proposed, by when they expire.
    by_end: BTreeSet<(Time, LeaseId)>,
    /// The leases of sessions, by when they count as idle.
    sessions: BTreeSet<(Time, LeaseId)>,
    /// The sum of all extensions; the times above are behind the leader's clock by it. One offset moves all leases at once:
    /// moving each would stall a leader with many leases once more.
    forgiven: Duration,
}

impl Leases {
    /// Starts a lease with its full time, unless it is known already.
    pub fn grant(&mut self, now: Time, lease: &pb::Lease) {
        let id = LeaseId(lease.id);
        let now = self.counted(now);
        if self.running.contains_key(&id) {
            return;
        }

        let span = Duration::from_millis(lease.ttl_ms.saturating_add(lease.grace_ms));
        let session = matches!(lease.holder, Some(pb::lease::Holder::Session(_)));
        let lease = Running { span, ends: now + span, ending: false, session };
        self.running.insert(id, lease);
        self.list(id, lease);
    }

    /// Whether these are the leases, and the indexes by time have each one once, unless its end is proposed.
    pub(super) fn are(&self, ids: impl Iterator<Item = LeaseId>) -> bool {
        let listed = || self.running.values().filter(|lease| !lease.ending);
        let sessions = listed().filter(|lease| lease.session);

        self.running.keys().copied().eq(ids)
            && self.by_end.len() == listed().count()
            && self.sessions.len() == sessions.count()
    }

    /// Adds a lease to the indexes by time.
    fn list(&mut self, id: LeaseId, lease: Running) {
        self.by_end.insert((lease.ends, id));
        if lease.session {
            self.sessions.insert((lease.quiet_from(), id));
        }
    }

    fn unlist(&mut self, id: LeaseId, lease: Running) {
        self.by_end.remove(&(lease.ends, id));
        if lease.session {
            self.sessions.remove(&(lease.quiet_from(), id));
        }
    }

    /// Forgets a lease that has ended.
    pub fn forget(&mut self, id: LeaseId) {
        if let Some(lease) = self.running.remove(&id) {
            self.unlist(id, lease);
        }
    }

    /// For how long a lease has not been renewed.
    pub(crate) fn silence(&self, id: LeaseId, now: Time) -> Duration {
        self.running
            .get(&id)
            .map_or(Duration::ZERO, |lease| (self.counted(now) + lease.span).since(lease.ends))
    }

    /// Renews a lease as of `heard`. Returns false if there is no such lease, or its end is proposed.
    pub fn renew(&mut self, id: LeaseId, heard: Time) -> bool {
        let heard = self.counted(heard);
        let Some(lease) = self.running.get_mut(&id).filter(|lease| !lease.ending) else {
            return false;
        };

        let ends = heard + lease.span;
        mark::reach_if(ends < lease.ends, CodePath::RenewedLate);
        if ends > lease.ends {
            let before = *lease;
            lease.ends = ends;
            self.unlist(id, before);
            self.list(id, Running { ends, ..before });
        }
        true
    }

    /// Extends all leases by this time.
    pub fn extend_all(&mut self, by: Duration) {
        mark::reach_if(!self.running.is_empty(), CodePath::LeasesForgiven);
        self.forgiven += by;
    }

    /// Converts a time of the leader's clock to the time of the leases, which leaves out the extensions.
    fn counted(&self, time: Time) -> Time {
        Time(time.0.saturating_sub((Time(0) + self.forgiven).0))
    }

    /// The leases that have expired, up to the limit of one entry.
    #[must_use]
    pub fn expired(&self, now: Time) -> Vec<LeaseId> {
        let now = self.counted(now);
        self.by_end
            .iter()
            .take_while(|(ends, _)| *ends <= now)
            .take(limits::piece(limits::EXPIRIES))
            .map(|(_, id)| *id)
            .collect()
    }

    /// Notes that the end of these leases is proposed: they can neither be renewed nor expire again.
    pub fn end_proposed(&mut self, ids: &[LeaseId]) {
        for id in ids {
            if let Some(lease) = self.running.get_mut(id) {
                lease.ending = true;
                let lease = *lease;
                self.unlist(*id, lease);
            }
        }
    }

    /// Whether a session holds this lease.
    #[must_use]
    pub fn is_session(&self, id: LeaseId) -> bool {
        self.running.get(&id).is_some_and(|lease| lease.session)
    }

    /// How many sessions there are whose end is not proposed.
    #[must_use]
    pub fn sessions(&self) -> usize {
        self.sessions.len()
    }

    /// The session that has been idle for longest, if its client was silent for at least half of its time to live.
    #[must_use]
    pub fn quietest_session(&self, now: Time) -> Option<LeaseId> {
        self.sessions.first().filter(|(quiet, _)| *quiet <= self.counted(now)).map(|(_, id)| *id)
    }

    pub(crate) fn fingerprint(&self, print: &mut Fingerprint) {
        for (id, lease) in &self.running {
            print.add((id, lease.span, lease.ending)).add_time(lease.ends + self.forgiven);
        }
    }

    /// When the next lease expires.
    #[must_use]
    pub fn next_end(&self) -> Option<Time> {
        self.by_end.first().map(|(ends, _)| *ends + self.forgiven)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Time {
        Time(seconds * 1_000_000_000)
    }

    fn leases() -> Leases {
        let mut leases = Leases::default();
        for id in 1..=3 {
            leases.grant(at(0), &pb::Lease { id, ttl_ms: 5_000, grace_ms: 2_000, holder: None });
        }
        leases
    }

    #[test]
    fn leases_that_are_not_renewed_expire_together() {
        let mut leases = leases();
        assert!(leases.renew(LeaseId(2), at(1)));
        assert_eq!(leases.expired(at(6)), []);
        assert_eq!(leases.expired(at(7)), [LeaseId(1), LeaseId(3)]);
        assert_eq!(leases.next_end(), Some(at(7)));
    }

    #[test]
    fn a_keep_alive_after_the_proposal_of_the_end_is_refused() {
        let mut leases = leases();
        leases.end_proposed(&[LeaseId(1)]);
        assert!(!leases.renew(LeaseId(1), at(7)));
        assert!(leases.renew(LeaseId(2), at(7)));
        assert!(!leases.renew(LeaseId(9), at(7)));
    }

    #[test]
    fn a_late_keep_alive_never_shortens_a_lease() {
        let mut leases = leases();
        assert!(leases.renew(LeaseId(1), at(3)));
        assert!(leases.renew(LeaseId(1), at(2)));
        assert_eq!(leases.expired(at(9)), [LeaseId(2), LeaseId(3)]);
    }

    #[test]
    fn the_quietest_session_is_one_that_was_silent_for_half_its_time() {
        let mut leases = leases();
        for (id, ttl_ms) in [(7, 60_000), (8, 20_000)] {
            let holder = Some(pb::lease::Holder::Session(id));
            leases.grant(at(0), &pb::Lease { id, ttl_ms, grace_ms: 0, holder });
        }
        assert_eq!((leases.sessions(), leases.quietest_session(at(9))), (2, None), "others are no sessions");
        assert_eq!(leases.quietest_session(at(10)), Some(LeaseId(8)));
        assert!(leases.renew(LeaseId(8), at(25)));
        assert_eq!(leases.quietest_session(at(29)), None);
        assert_eq!(leases.quietest_session(at(40)), Some(LeaseId(7)));
        leases.extend_all(Duration::from_secs(20));
        assert_eq!(leases.quietest_session(at(40)), None);
        assert_eq!(leases.quietest_session(at(60)), Some(LeaseId(7)));
        leases.end_proposed(&[LeaseId(7)]);
        leases.forget(LeaseId(8));
        assert_eq!((leases.sessions(), leases.quietest_session(at(99))), (0, None));
    }

    #[test]
    fn extending_all_leases_delays_their_expiry() {
        let mut leases = leases();
        leases.extend_all(Duration::from_secs(4));
        assert_eq!(leases.expired(at(10)), []);
        assert_eq!(leases.expired(at(11)).len(), 3);
    }
}
