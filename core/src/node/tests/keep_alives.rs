//! Keep-alives that are acknowledged before their commit.

use super::*;
use crate::limits::{RENEWED_LEASES, SLOW_COMMIT_MEMORY};
use quorate_proto::etcd::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseTimeToLiveRequest};

const SECOND: Duration = Duration::from_secs(1);

impl Cluster {
    fn with_lease(ttl: i64) -> Self {
        let mut cluster = Self::new(3);
        cluster.run(5 * SECOND);
        cluster.ttl(LeaseGrantRequest { id: 1, ttl });
        cluster
    }

    /// The TTL in the leader's answer; `None` if the request has to wait.
    fn ttl(&mut self, request: impl Into<pb::KeysRequest>) -> Option<i64> {
        match self.ask(self.leader(), Request::Keys(request.into()))? {
            Reply::Keys(reply) => Some(reply.into_lease().ttl),
            other => panic!("{other:?}"),
        }
    }

    fn keep_alive(&mut self) -> Option<i64> {
        self.ttl(LeaseKeepAliveRequest { id: 1 })
    }

    fn remaining(&mut self, id: i64) -> i64 {
        self.ttl(LeaseTimeToLiveRequest { id, keys: false }).unwrap()
    }

    fn hold_writes(&mut self) {
        self.hung.extend(self.nodes.keys().map(|id| (*id, Vec::new())));
    }

    fn release_writes(&mut self) {
        for (id, writes) in core::mem::take(&mut self.hung) {
            for write in writes {
                self.nodes.get_mut(&id).unwrap().step(self.now, Input::WriteDone { io: write.io });
            }
        }
        self.settle();
    }

    fn commit_slowly(&mut self) {
        self.hold_writes();
        self.ask(self.leader(), Request::OpenSession(pb::OpenSessionRequest::default()));
        self.run(SECOND);
        self.release_writes();
    }

    fn fail_over(&mut self) {
        self.cut = vec![self.leader()];
        self.run(SECOND);
    }
}

#[test]
fn a_long_lease_waits_for_its_commit_only_while_commits_are_fast() {
    for (ttl, slow_commit_ago, is_early) in [
        (2, None, true),
        (3, None, true),
        (4, None, false),
        (4, Some(SECOND), true),
        (3_600, Some(SECOND), true),
        (3_600, Some(SLOW_COMMIT_MEMORY + SECOND), false),
    ] {
        let mut cluster = Cluster::with_lease(ttl);
        if let Some(ago) = slow_commit_ago {
            cluster.commit_slowly();
            cluster.run(ago);
        }

        cluster.run(SECOND);
        cluster.hold_writes();
        assert_eq!(cluster.keep_alive(), is_early.then_some(ttl), "{ttl} s, {slow_commit_ago:?}");
        assert_eq!(cluster.remaining(1) == ttl, is_early, "{ttl} s, {slow_commit_ago:?}");
    }
}

#[test]
fn a_new_leader_renews_all_leases_once_after_slow_commits() {
    let last = RENEWED_LEASES as i64 + 1;
    let mut cluster = Cluster::with_lease(100);
    for id in 2..=last {
        cluster.ttl(LeaseGrantRequest { id, ttl: 100 });
    }
    cluster.commit_slowly();

    for expected in [99..=100, 88..=95] {
        cluster.run(10 * SECOND);
        cluster.fail_over();
        for id in [1, last] {
            let remaining = cluster.remaining(id);
            assert!(expected.contains(&remaining), "lease {id} has {remaining} s");
        }
        cluster.cut.clear();
    }
}

#[test]
fn a_keep_alive_behind_an_expiry_is_not_acknowledged() {
    let mut cluster = Cluster::with_lease(2);
    cluster.hold_writes();
    cluster.run(SECOND * 5 / 2);
    assert_eq!(cluster.keep_alive(), None);

    cluster.release_writes();
    assert_eq!(cluster.remaining(1), -1);
}

#[test]
fn a_slow_grant_counts_from_its_answer() {
    let mut cluster = Cluster::with_lease(100);
    cluster.hold_writes();
    cluster.ttl(LeaseGrantRequest { id: 2, ttl: 2 });
    cluster.run(2 * SECOND);
    cluster.release_writes();
    assert_eq!(cluster.remaining(2), 2);

    cluster.run(SECOND * 21 / 10);
    assert_eq!(cluster.remaining(2), -1);
}

#[test]
fn the_expiry_of_another_lease_spares_a_lease_whose_grant_is_still_being_committed() {
    let mut cluster = Cluster::with_lease(3);
    cluster.run(SECOND / 2);
    cluster.hold_writes();
    cluster.ttl(LeaseGrantRequest { id: 2, ttl: 2 });
    cluster.run(SECOND * 27 / 10);
    cluster.release_writes();

    assert_eq!([cluster.remaining(1), cluster.remaining(2)], [-1, 2]);
}

#[test]
fn a_downgrade_keeps_acknowledged_renewals() {
    let mut cluster = Cluster::with_lease(100);
    let leader = cluster.leader();
    cluster.commit_slowly();
    cluster.run(10 * SECOND);
    let request_id = Some(pb::RequestId { session: cluster.session(leader), sequence: 1, lowest_open: 1 });

    cluster.hold_writes();
    cluster.ask(leader, Request::HoldLevel(pb::HoldLevelRequest { request_id, most: V2_LEVEL }));
    assert_eq!(cluster.keep_alive(), Some(100));
    cluster.release_writes();
    cluster.run(SECOND);

    let state = cluster.nodes[&leader].state();
    assert_eq!((state.feature_level(), state.has_early_renewals()), (V2_LEVEL, false));
    assert_eq!(cluster.remaining(1), 99);
}

#[test]
fn early_renewals_share_one_entry_in_each_heartbeat_interval() {
    let mut cluster = Cluster::with_lease(3);
    let leader = cluster.leader();
    let before = cluster.nodes[&leader].raft().last_index().0;

    for _ in 0..100 {
        assert_eq!(cluster.keep_alive(), Some(3));
        cluster.run(Timing::default().heartbeat / 10);
    }
    let entries = cluster.nodes[&leader].raft().last_index().0 - before;
    assert!((10..=11).contains(&entries), "{entries} entries");
}

#[test]
fn continuous_renewals_do_not_keep_another_lease_from_expiring() {
    let mut cluster = Cluster::with_lease(3);
    cluster.ttl(LeaseGrantRequest { id: 2, ttl: 2 });

    for _ in 0..310 {
        assert_eq!(cluster.keep_alive(), Some(3));
        cluster.run(Duration::from_millis(7));
    }
    assert_eq!(cluster.remaining(2), -1);
}
