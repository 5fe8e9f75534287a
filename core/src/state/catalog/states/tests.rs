//! The transition tables of segments, replicas and routes.

use super::{replica, route, segment};
use crate::{
    state::tests::transitions::Machine,
    types::{Index, ParticipantId},
};
use quorate_proto::{v1 as pb, v2};

#[test]
fn a_segment_follows_its_table_and_diagram() {
    use pb::SegmentState::{Dropped, Flushed, Flushing, Growing, Sealed};
    use segment::{Effect::*, Event::*};

    let states = &[Growing, Sealed, Flushing, Flushed, Dropped];
    let machine = Machine {
        source: include_str!("segment.rs"),
        initial: segment::initial().state(),
        states,
        transition: segment::transition,
        is_possible: segment::is_possible,
        ignore: Ignore,
        delete: Some(Delete),
    };
    machine.check(&[
        ("full or old or idle", SealDue, &[Growing], Sealed, Update),
        ("requested", SealRequested, &[Growing], Sealed, Update),
        ("memory exceeded", MemoryExceeded, &[Growing], Sealed, Update),
        ("restored", Restored, &[Growing], Sealed, Update),
        ("reservations expired", ReservationsExpired, &[Sealed], Flushing, Close),
        ("writer caught up", WriterCaughtUp, &[Flushing], Flushing, RequestFlush),
        ("stored", Stored { rows: 1 }, &[Flushing], Flushed, Publish),
        ("empty", Stored { rows: 0 }, &[Flushing], Flushing, Delete),
        ("dropped", ParentDropped, states, Dropped, Update),
    ]);
}

#[test]
fn a_replica_follows_its_table_and_diagram() {
    use replica::{Effect::*, Event::*};
    use v2::CopyState::{Away, Failed, Leaving, Loaded, Loading, Overdue, Queued, Releasing};

    let states = &[Queued, Loading, Overdue, Failed, Loaded, Leaving, Releasing, Away];
    let machine = Machine {
        source: include_str!("replica.rs"),
        initial: replica::initial(ParticipantId(1), Index(1)).state(),
        states,
        transition: replica::transition,
        is_possible: replica::is_possible,
        ignore: Ignore,
        delete: Some(Delete),
    };
    let mut rows: Vec<(_, _, &[_], _, _)> = vec![
        ("admitted", Admitted, &[Queued], Loading, Update),
        ("load reported", LoadReported, &[Loading, Overdue, Failed], Loaded, Update),
        ("failure reported", FailureReported, &[Loading, Overdue], Failed, Update),
        ("deadline", DeadlineMissed, &[Loading], Overdue, Update),
        ("evicted", Evicted, &[Queued], Queued, Delete),
        ("evicted", Evicted, &[Away], Away, Delete),
        ("evicted", Evicted, &[Loading, Overdue], Releasing, Update),
        ("evicted", Evicted, &[Loaded], Leaving, Update),
        ("reinstated", Reinstated, &[Leaving], Loaded, Update),
        ("surplus", Surplus, &[Loading, Overdue, Loaded, Leaving], Releasing, Update),
        ("release reported", ReleaseReported, &[Releasing], Releasing, Delete),
        ("node away", NodeAway, &[Queued, Loading, Loaded, Away], Away, Update),
        ("node returned", NodeReturned, &[Away], Queued, Update),
    ];
    for (label, event, from) in [
        ("surplus", Surplus, &[Queued, Failed, Away][..]),
        ("node away", NodeAway, &[Overdue, Failed, Leaving, Releasing]),
        ("node gone", NodeGone, states),
    ] {
        rows.extend(from.chunks(1).map(|state| (label, event, state, state[0], Delete)));
    }
    machine.check(&rows);
}

#[test]
fn a_route_follows_its_table_and_diagram() {
    use route::{Effect::*, Event::*};
    use v2::PlaceStage::{Ended, Replaced, Routed, Standby};

    let machine = Machine {
        source: include_str!("route.rs"),
        initial: route::initial(true),
        states: &[Standby, Routed, Replaced, Ended],
        transition: route::transition,
        is_possible: route::is_possible,
        ignore: Ignore,
        delete: None,
    };
    machine.check(&[
        ("ready", Ready, &[Standby], Routed, TakeOver),
        ("compacted", Compacted, &[Routed], Replaced, Update),
        ("retired", Retired, &[Standby], Ended, TakeOver),
        ("retired", Retired, &[Routed, Replaced], Ended, Update),
    ]);
}
