//! The owners of channels, and what changes for the writers of `quorate.v1` at feature level 10.

use super::{
    World, any_id,
    catalog::{WALL, at, photos, refused},
    code,
};
use crate::{
    command::{AddedCommand, Command, FullProposal, LogProposal, Purpose},
    level::V2_LEVEL,
    limits::{MOVED_CHANNELS, REPORTED_SEGMENTS, TIMESTAMP_WINDOW_MS},
    state::{RestoreParams, Timers},
    types::{ClusterTime, ParticipantId, Timestamp},
};
use pb::{
    Feed,
    ParticipantRole::{self, Proxy, QueryNode, Writer},
    RefusalCode::{Invalid, NotFound, Precondition, Stale},
    SegmentState,
    client_reply::Body,
};
use quorate_proto::{calls::AddedCall, message, v1 as pb, v2};
use std::collections::BTreeMap;

/// Later than all room that these tests give out.
pub(super) const LATE: Timestamp = at(100_000);

impl World {
    pub(super) fn at_level(level: u32) -> Self {
        let mut world = Self::new();
        world.internal(Command::SetLevel { level });
        world
    }

    /// Answers a request of `quorate.v2` as a leader would, without what that then does by itself.
    pub(super) fn ask_only(&mut self, request: impl Into<v2::Request>) -> v2::Reply {
        let mut request = request.into();
        if let Some(id) = request.id_field_mut() {
            *id = Some(any_id());
        }

        match AddedCommand::from_request(&request) {
            Err(refusal) => pb::ClientReply { index: 0, body: Some(Body::Refusal(refusal)) }.into(),
            Ok(None) => {
                let (reply, tail) = self.state.query_added(&request);
                v2::Reply::new(reply, tail)
            }
            Ok(Some((_, mut command))) => {
                command.stamp(|| LATE);
                self.client_full(command.into()).released.reply.into()
            }
        }
    }

    /// The same for a request that must not be refused, and then with all that the leader does.
    #[track_caller]
    pub(super) fn added<C: AddedCall>(&mut self, request: C) -> C::Reply {
        let reply = self.ask_only(request);
        self.tend();
        C::reply(reply.clone()).unwrap_or_else(|| panic!("{reply:?}"))
    }

    #[track_caller]
    pub(super) fn refuses(&mut self, request: impl Into<v2::Request>, code: pb::RefusalCode, says: &str) {
        let reply = self.ask_only(request).released.unwrap();
        refused(reply.body.unwrap_or_else(|| panic!("{says}: it is answered")), code, says);
    }

    /// Applies what is due about the catalog, until nothing is. Returns how many entries that took.
    pub(super) fn tend(&mut self) -> usize {
        let is_ours =
            |kind| [Purpose::TendCatalog, Purpose::PlaceSegments, Purpose::CleanCatalog].contains(&kind);

        for entries in 0..1_000 {
            let mut due = Vec::new();
            self.state.poll_timers(&mut Timers {
                time: ClusterTime(self.time),
                wall_ms: 0,
                is_free: &is_ours,
                due: &mut due,
            });
            let Some((_, command)) = due.pop() else {
                self.state.check().unwrap();
                return entries;
            };
            let command = FullProposal::from(LogProposal::new(ClusterTime(0), 0, command)).command;
            assert!(self.apply_full(None, command).has_touched(), "what is due has an effect");
        }
        panic!("the leader does not come to rest");
    }

    pub(super) fn join(&mut self, role: ParticipantRole, memory_bytes: u64) -> u64 {
        self.added(message!(v2::JoinRequest {
            role: role.into(),
            name: "p".into(),
            memory_bytes: memory_bytes
        }))
        .id
    }

    pub(super) fn dies(&mut self, id: u64) {
        self.falls_silent(id);
        self.tend();
    }

    pub(super) fn channels(&mut self) -> Vec<v2::ChannelStatus> {
        let mut all: Vec<v2::ChannelStatus> = Vec::new();
        loop {
            let after = all.last().map_or(0, |last| last.ownership.unwrap().collection);
            let page = self.added(message!(v2::ListChannelsRequest { after: after }));
            all.extend(page.channels);
            if !page.more {
                return all;
            }
        }
    }

    /// The report of the first channel's owner, who has read all rows up to a position.
    pub(super) fn report_of(
        &mut self,
        position: &'static str,
        rows: &[(u64, u64)],
        stored: &[u64],
    ) -> v2::ReportChannelRequest {
        let status = self.channels().remove(0);
        let stored = stored
            .iter()
            .map(|id| message!(v2::StoredSegment { segment: *id, location: format!("file-{id}") }));

        message!(v2::ReportChannelRequest {
            participant: status.writer,
            ownership: status.ownership,
            tick: LATE.0,
            position: position.into(),
            segments: rows.iter().map(|&(segment, rows)| pb::SegmentRows { segment, rows }).collect(),
            stored: stored.collect(),
        })
    }

    pub(super) fn reports(
        &mut self,
        position: &'static str,
        rows: &[(u64, u64)],
        stored: &[u64],
    ) -> v2::ReportChannelReply {
        let report = self.report_of(position, rows, stored);
        self.added(report)
    }

    fn create_with_channels(&mut self, name: &str, channels: u32) {
        self.call(pb::CreateCollectionRequest { name: name.into(), channels, ..photos() }, at(0));
        self.tend();
    }

    /// How many channels each owner has; 0 stands for nobody.
    fn spread(&mut self) -> BTreeMap<u64, usize> {
        let mut owned = BTreeMap::new();
        for status in self.channels() {
            *owned.entry(status.writer).or_default() += 1;
        }
        owned
    }

    /// What a writer is told that names these channels.
    fn duties(&self, writer: u64, named: &[v2::ChannelProgress]) -> v2::ParticipantHeartbeatReply {
        let mut answer = message!(v2::ParticipantHeartbeatReply { proxies_tick: LATE.0 });
        self.state.catalog().writer_duties(ParticipantId(writer), named, &mut answer);
        answer
    }

    pub(super) fn holds_level_9(&mut self) -> Body {
        let reply = self.client(Command::HoldLevel { most: V2_LEVEL - 1 }).reply.body.unwrap();
        if matches!(reply, Body::HoldLevel(_)) {
            self.internal(Command::SetLevel { level: V2_LEVEL - 1 });
        }
        reply
    }

    pub(super) fn restores(&mut self) {
        self.state = self.state.clone().inherited(&RestoreParams::default()).unwrap();
        self.index = self.state.index().0;
        self.open(60_000);
    }
}

#[test]
fn channels_are_spread_evenly_and_only_as_many_move_as_that_takes() {
    let mut world = World::at_level(V2_LEVEL);
    world.create_with_channels("a", 6);
    assert_eq!(world.spread(), [(0, 6)].into());

    let first = world.join(Writer, 0);
    world.create_with_channels("b", 6);
    let before = world.channels();
    let others = [(); 2].map(|()| world.join(Writer, 0));
    assert_eq!(world.spread(), [(first, 4), (others[0], 4), (others[1], 4)].into());

    let after = world.channels();
    assert_eq!(
        before.iter().zip(&after).filter(|(old, new)| old == new).count(),
        4,
        "those of the first stay as they are"
    );
    assert_eq!(
        after[..6].iter().filter(|it| it.writer == others[1]).count(),
        2,
        "each collection is spread too"
    );

    world.dies(first);
    assert_eq!(world.spread(), [(others[0], 6), (others[1], 6)].into());
    others.into_iter().for_each(|id| world.dies(id));
    assert_eq!(world.spread(), [(0, 12)].into());
}

#[test]
fn many_channels_move_in_pieces_and_are_listed_in_pages() {
    let mut world = World::at_level(V2_LEVEL);
    (0..5).for_each(|number| world.create_with_channels(&format!("c{number}"), 256));

    world.ask_only(message!(v2::JoinRequest { role: Writer.into(), name: "w".into() }));
    assert_eq!(world.tend(), 5 * 256 / MOVED_CHANNELS);
    assert_eq!(Vec::from_iter(world.spread().into_values()), [5 * 256]);

    world.call(pb::DropCollectionRequest { request_id: None, name: "c0".into() }, at(0));
    world.tend();
    assert_eq!(Vec::from_iter(world.spread().into_values()), [4 * 256]);
}

#[test]
fn a_former_owner_is_fenced_and_its_successor_resumes_before_the_unflushed_rows() {
    let mut world = World::at_level(V2_LEVEL);
    let photos = world.photos();
    let first = world.join(Writer, 0);
    let old = world.room(photos, 90, 0).0[0].0;
    assert_eq!(world.reports("90", &[(old, 90)], &[]).store, [old]);
    assert_eq!(world.channels()[0].checkpoint, "");

    let new = world.room(photos, 10, 0).0[0].0;
    assert_eq!(world.reports("100", &[(old, 90), (new, 10)], &[old]).forget, [old]);
    let late = world.report_of("100", &[(new, 10)], &[]);

    let second = world.join(Writer, 0);
    world.call(pb::RemoveParticipantRequest { request_id: None, id: first, stopped: false }, LATE);
    world.tend();
    let taken = world.duties(second, &[]).take;
    assert_eq!(taken[0].checkpoint, "90");
    assert!(taken[0].ownership.unwrap().epoch > late.ownership.unwrap().epoch);

    world.refuses(late.clone(), NotFound, "was removed");
    let mut of_old_epoch = late;
    of_old_epoch.participant = second;
    world.refuses(of_old_epoch.clone(), Stale, "does not own channel 0");

    let named = message!(v2::ChannelProgress { ownership: of_old_epoch.ownership });
    let answer = world.duties(second, &[named]);
    assert_eq!((answer.give_up, answer.take), (vec![of_old_epoch.ownership.unwrap()], taken));
}

#[test]
fn a_report_that_cannot_be_true_is_refused_and_changes_nothing() {
    let mut world = World::at_level(V2_LEVEL);
    let photos = world.photos();
    world.join(Writer, 0);
    let segment = world.room(photos, 40, 0).0[0].0;
    world.reports("", &[(segment, 30)], &[]);

    for (rows, stored, code, says) in [
        (41, &[][..], Invalid, "room was given out for 40"),
        (29, &[], Precondition, "30 were reported before"),
        (30, &[segment], Precondition, "may get more rows"),
    ] {
        let report = world.report_of("", &[(segment, rows)], stored);
        world.refuses(report, code, says);
    }
    assert_eq!(world.segments(photos), [(segment, SegmentState::Growing, 30)]);

    let of_v1 = pb::ReportRowsRequest { collection: photos, ..Default::default() };
    refused(world.ask(of_v1, LATE), Precondition, "belongs to writer");
}

#[test]
fn a_restored_segment_may_have_rows_for_which_the_lost_cluster_gave_out_room() {
    let mut world = World::at_level(V2_LEVEL);
    let photos = world.photos();
    let old = world.join(Writer, 0);
    let segment = world.room(photos, 40, 0).0[0].0;

    world.restores();
    let new = world.join(Writer, 0);
    assert_eq!(world.spread(), [(new, 1)].into(), "writer {old} is of the old cluster");
    assert_eq!(world.reports("", &[(segment, 70)], &[]).store, [segment]);
}

#[test]
fn a_full_report_says_nothing_of_later_segments() {
    let mut world = World::at_level(V2_LEVEL);
    let photos = world.photos();
    world.join(Writer, 0);
    let segment = world.room(photos, 5, 0).0[0].0;
    world.call(pb::SealSegmentsRequest { collection: "photos".into(), ..Default::default() }, at(1));

    // The first owner of a channel reads all that was ever written to it.
    let earlier = Vec::from_iter((1..=REPORTED_SEGMENTS as u64).map(|id| (id, 1)));
    assert_eq!(world.reports("", &earlier, &[]).forget.len(), REPORTED_SEGMENTS);
    assert_eq!(world.segments(photos), [(segment, SegmentState::Sealed, 0)]);
    assert_eq!(world.reports("", &[(segment, 5)], &[]).store, [segment]);
}

#[test]
fn a_writer_is_asked_to_report_only_when_that_has_an_effect() {
    let mut world = World::at_level(V2_LEVEL);
    let photos = world.photos();
    let writer = world.join(Writer, 0);
    let ownership = world.channels()[0].ownership;
    let is_asked = |world: &World, tick: Timestamp, segments, storing| {
        let named = message!(v2::ChannelProgress {
            ownership: ownership,
            tick: tick.0,
            segments: segments,
            storing: storing
        });
        !world.duties(writer, &[named]).report.is_empty()
    };
    assert!(!is_asked(&world, LATE, 0, 0), "the channel is idle");

    let segment = world.room(photos, 40, 0).0[0].0;
    assert!(!is_asked(&world, at(1), 0, 0) && is_asked(&world, at(1), 1, 0) && is_asked(&world, LATE, 0, 0));
    world.reports("", &[(segment, 40)], &[]);
    assert!(!is_asked(&world, LATE, 1, 0), "it is idle again");

    world.call(pb::SealSegmentsRequest { collection: "photos".into(), ..Default::default() }, LATE);
    assert!(is_asked(&world, LATE, 1, 0));
    world.reports("", &[(segment, 40)], &[]);
    assert!(
        is_asked(&world, LATE, 1, 0) && !is_asked(&world, LATE, 1, 1),
        "it is asked until it has heard the answer"
    );
}

#[test]
fn a_successor_of_quorate_v1_is_told_to_flush_only_when_it_has_all_rows() {
    for (level, is_mended) in [(V2_LEVEL - 1, false), (V2_LEVEL, true)] {
        let mut world = World::at_level(level);
        let photos = world.photos();
        let (rooms, expires) = world.room(photos, 100, 0);
        let segment = rooms[0].0;
        assert_eq!(world.read(photos, expires, &[(segment, 100)], &[]), [segment]);

        assert_eq!(world.read(photos, expires - 1, &[(segment, 100)], &[]).is_empty(), is_mended);
        assert_eq!(world.read(photos, expires, &[(segment, 40)], &[]).is_empty(), is_mended);
        assert_eq!(world.read(photos, expires, &[(segment, 100)], &[]), [segment]);

        let segments = vec![pb::SegmentRows { segment, rows: 40 }];
        let report = pb::ReportRowsRequest {
            collection: photos,
            segments,
            flushed: vec![segment],
            ..Default::default()
        };
        assert_eq!(matches!(world.ask(report, LATE), Body::Refusal(_)), is_mended);
    }
}

#[test]
fn the_writers_tick_waits_for_a_report_on_the_channel_of_a_lost_writer() {
    let mut world = World::at_level(V2_LEVEL);
    let photos = world.photos();
    let [proxy, lost, other] = [Proxy, Writer, Writer].map(|role| world.joins(role));
    world.room(photos, 50, 0);
    world.ticks(proxy, 900);
    world.falls_silent(lost);

    world.ticks(other, 100);
    assert_eq!(world.state.catalog().published(Feed::WriterTicks), 0);
    world.read(photos, 1, &[], &[]);
    world.ticks(other, 100);
    assert!(world.state.catalog().published(Feed::WriterTicks) > 0);
}

#[test]
fn a_repeated_seal_names_what_is_not_flushed_yet() {
    for (level, names_it) in [(V2_LEVEL - 1, false), (V2_LEVEL, true)] {
        let mut world = World::at_level(level);
        let photos = world.photos();
        let segment = world.room(photos, 5, 0).0[0].0;
        let seal = pb::SealSegmentsRequest { collection: "photos".into(), ..Default::default() };

        assert_eq!(world.call(seal.clone(), at(1)).sealed, [segment]);
        assert_eq!(world.call(seal, at(1)).sealed.contains(&segment), names_it);
    }
}

#[test]
fn settings_of_ticks_have_their_effect_or_are_refused() {
    let mut world = World::at_level(V2_LEVEL);
    let photos = world.photos();
    let configure = |interval_ms, reservation_ms| {
        let settings =
            message!(v2::TickSettings { interval_ms: interval_ms, reservation_ms: reservation_ms });
        message!(v2::ConfigureTicksRequest { settings: Some(settings) })
    };
    world.refuses(configure(0, 0), Invalid, "settings is empty");
    world.refuses(configure(9, 0), Invalid, "interval_ms is 9: it must be 10 to 1000");
    world.refuses(configure(0, 60_001), Invalid, "reservation_ms is 60001");

    world.added(configure(0, 7_000));
    world.added(configure(10, 0));
    assert_eq!(world.room(photos, 1, 0).1, at(7_000).0);
    for (ms, published) in [(1_000, 1_000), (1_099, 1_000), (1_100, 1_100)] {
        world.apply_full(None, AddedCommand::publish_ticks(at(ms).0, 0).into());
        assert_eq!(world.state.catalog().published(Feed::ProxyTicks), at(published).0);
    }

    refused(world.holds_level_9(), Precondition, "settings of ticks");
    world.added(configure(50, 2_000));
    assert!(matches!(world.holds_level_9(), Body::HoldLevel(_)));
}

#[test]
fn descriptions_have_sums_and_times_and_forget_a_departed_query_node() {
    let mut world = World::at_level(V2_LEVEL);
    let photos = world.photos();
    let (rooms, expires) = world.room(photos, 107, 0);
    let [full, growing] = [rooms[0].0, rooms[1].0];
    world.read(photos, expires, &[(full, 100), (growing, 7)], &[full]);

    let node = world.joins(QueryNode);
    let segments =
        vec![pb::SegmentUsage { segment: full, memory_bytes: 9, rows: 100, recently_modified: true }];
    let report =
        pb::ReportStatisticsRequest { participant: node, collection: photos, segments, indexes: Vec::new() };
    assert_eq!(world.call(report, LATE).refused, []);

    let describe = |name: &str| {
        message!(v2::DescribePartitionRequest { collection: "photos".into(), name: name.into() })
    };
    let sums = message!(v2::Statistics {
        rows: 107,
        stored_rows: 100,
        growing: 1,
        flushed: 1,
        memory_bytes: 9,
        oldest_unflushed: growing,
        newest_unflushed: growing,
    });
    assert_eq!(["", "_default"].map(|name| world.added(describe(name)).statistics), [Some(sums); 2]);
    world.refuses(describe("other"), NotFound, "partition photos/other");

    let found = world.added(message!(v2::GetSegmentRequest { id: full }));
    assert_eq!(
        (found.segment.unwrap().opened, found.closed, found.statistics_at),
        (at(0).0, expires, LATE.0)
    );

    world.dies(node);
    assert_eq!(world.added(describe("")).statistics.unwrap().memory_bytes, 0);
}

#[test]
fn a_downgrade_waits_for_the_writers_and_leaves_no_tail() {
    let mut world = World::at_level(V2_LEVEL);
    let photos = world.photos();
    let writer = world.join(Writer, 0);
    let segment = world.room(photos, 100, 0).0[0].0;
    world.reports("1", &[(segment, 100)], &[]);
    refused(world.holds_level_9(), Precondition, "writers that take channels");

    world.dies(writer);
    assert!(matches!(world.holds_level_9(), Body::HoldLevel(_)));
    assert_eq!(world.added(message!(v2::GetSegmentRequest { id: segment })).closed, 0);
    assert_eq!(
        world.read(photos, LATE.0, &[(segment, 100)], &[]),
        [segment],
        "a writer of quorate.v1 takes over"
    );

    let join =
        message!(v2::JoinRequest { request_id: Some(any_id()), role: Writer.into(), name: "w".into() });
    let (_, command) = AddedCommand::from_request(&join.into()).unwrap().unwrap();
    assert_eq!(code(&world.client_full(command.into()).released), Some(Invalid));
}

#[test]
fn a_restored_cluster_begins_as_far_ahead_of_its_clock_as_the_old_one_was() {
    /// The wall clock of every entry of these tests.
    const CLOCK: u64 = 1_700_000_000_000;

    for (bound, ahead) in [(WALL, WALL - CLOCK), (CLOCK + 1, TIMESTAMP_WINDOW_MS)] {
        let mut world = World::at_level(V2_LEVEL);
        world.internal(Command::RaiseTimestampBound { until_ms: bound });
        let first = |world: &World| world.state.catalog().timestamps_of_old_cluster(CLOCK + 60_000);
        assert_eq!(first(&world), None);

        world.restores();
        assert_eq!(first(&world), Some(Timestamp::at_ms(CLOCK + 60_000 + ahead)));
        world.internal(Command::RaiseTimestampBound { until_ms: 2 * WALL });
        assert_eq!(first(&world), None, "only the first leader skips");
    }
}
