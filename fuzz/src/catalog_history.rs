//! A history with every kind of record of a vector database, for the seeds of commands and snapshots.

use quorate_core::{
    command::LogCommand,
    level::TICKS_LEVEL,
    types::{LeaseId, Timestamp},
};
use quorate_proto::v1::{
    self as pb, ParticipantRole as Role, client_request::Body as Ask, define_request::Definition,
};

/// How many commands come before anything is removed.
pub(crate) const BUILT: usize = 12;

/// Ids follow from the numbers of the entries, which begin with 1.
pub(crate) fn commands() -> Vec<LogCommand> {
    let (proxy, writer, participant, collection, segment) = (3, 4, 5, 6_000, 7_001);
    let at = |entry: u64| Timestamp::at_ms(entry * 1_000);
    let register =
        |role: Role| Ask::from(pb::RegisterParticipantRequest { role: role.into(), ..Default::default() });
    let fields = vec![pb::Field { name: "f".into(), ..Default::default() }];
    let create = pb::CreateCollectionRequest { fields, channels: 1, segment_bytes: 9, ..Default::default() };
    let demands = vec![pb::SegmentDemand { collection, rows: 1, ..Default::default() }];
    let segments = vec![pb::SegmentUsage { segment, memory_bytes: 8, rows: 1, recently_modified: true }];
    let indexes =
        vec![pb::IndexStatistics { collection, field: "f".into(), parameters: "p".into(), segments: 1 }];
    let set = vec![pb::Pair { name: "/a/b".into(), value: "v".into() }];
    let asks = [
        register(Role::Proxy),
        register(Role::Writer),
        register(Role::QueryNode),
        pb::DefineRequest {
            request_id: None,
            timestamp: at(5).0,
            definition: Some(Definition::CreateCollection(create)),
        }
        .into(),
        pb::AssignSegmentsRequest { demands }.into(),
        pb::ReportStatisticsRequest { participant, collection, segments, indexes }.into(),
        pb::TickRequest { participant: proxy, tick: at(9).0 }.into(),
        pb::TickRequest { participant: writer, tick: at(9).0 }.into(),
        pb::CreateTenantRequest { name: "t".into(), ..Default::default() }.into(),
        pb::ConfigureRequest { set, ..Default::default() }.into(),
        pb::ReportRowsRequest { collection, read_below: at(9).0, ..Default::default() }.into(),
        pb::RemoveParticipantRequest { request_id: None, id: proxy, stopped: true }.into(),
        pb::DropCollectionRequest::default().into(),
    ];
    let command = |(entry, ask)| LogCommand::Catalog {
        request: Box::new(pb::ClientRequest { body: Some(ask) }),
        at: at(entry),
    };
    let mut all =
        vec![LogCommand::OpenSession { ttl_ms: 60_000 }, LogCommand::SetLevel { level: TICKS_LEVEL }];
    all.extend((3..).zip(asks).map(command));
    all.extend([LogCommand::CleanCatalog, LogCommand::ExpireLeases { leases: vec![LeaseId(3), LeaseId(4)] }]);
    all
}
