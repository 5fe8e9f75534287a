//! The right that each request about the catalog needs, and its line in the audit log.

use crate::{
    command::LogCommand,
    query::Query,
    state::{
        Area,
        rights::{
            Mode::{Read, Write},
            Rights, Verdict,
        },
    },
};
use pb::{client_request::Body as Request, define_request::Definition};
use quorate_proto::{v1 as pb, v2::request::Body as RequestV2};

pub(crate) fn authorize_command(rights: &Rights<'_>, command: &LogCommand) -> Option<Verdict> {
    let area = match command {
        LogCommand::Catalog { request, .. } => match request.body {
            Some(Request::Configure(_)) => Area::Configuration,
            Some(Request::AllocateIds(_)) => Area::Timestamps,
            _ => Area::Collections,
        },
        LogCommand::CatalogV2 { .. } => Area::Collections,
        _ => return None,
    };
    Some(rights.area(Write, area))
}

pub(crate) fn authorize_query(rights: &Rights<'_>, query: Query<'_>) -> Option<Verdict> {
    Some(match query {
        Query::AllocateTimestamps(_) => rights.area(Write, Area::Timestamps),
        Query::ParticipantHeartbeat(_) => rights.area(Write, Area::Collections),
        Query::GetConfiguration(_) => rights.area(Read, Area::Configuration),
        Query::ReadFeed(it) if it.feed() == pb::Feed::Configuration => rights.area(Read, Area::Configuration),
        Query::ReadFeed(_)
        | Query::GetCollection(_)
        | Query::ListCollections(_)
        | Query::GetPartition(_)
        | Query::ListPartitions(_)
        | Query::ListSegments(_)
        | Query::GetParticipant(_)
        | Query::ListParticipants(_)
        | Query::GetStatistics(_)
        | Query::GetTenant(_)
        | Query::ListTenants(_)
        | Query::ListChannels(_)
        | Query::GetTicks(_)
        | Query::Describe(_)
        | Query::GetSegment(_)
        | Query::ListQueryNodes(_)
        | Query::GetRoutes(_)
        | Query::ListGarbage(_) => rights.area(Read, Area::Collections),
        _ => return None,
    })
}

pub(crate) fn audit(command: &LogCommand) -> Option<String> {
    match command {
        LogCommand::Catalog { request, .. } => audit_request(request.body.as_ref()?),
        LogCommand::CatalogV2 { request, .. } => audit_request_v2(request.body.as_ref()?),
        _ => None,
    }
}

fn audit_request_v2(request: &RequestV2) -> Option<String> {
    Some(match request {
        RequestV2::Join(it) => format!("register participant {}", it.name),
        RequestV2::ConfigureTicks(_) => "configure ticks".to_owned(),
        RequestV2::Load(it) => format!("load collection {}", it.collection),
        RequestV2::Release(it) => format!("release collection {}", it.collection),
        RequestV2::DrainQueryNode(it) => {
            format!("{} query node {}", if it.undo { "open" } else { "drain" }, it.participant)
        }
        RequestV2::ReplaceSegments(it) => format!("replace segments {:?}", it.segments),
        RequestV2::RegisterSegment(it) => {
            format!("register {:?} as a segment of {}", it.location, it.collection)
        }
        RequestV2::DeleteSegment(it) => format!("delete segment {}", it.id),
        _ => return None,
    })
}

/// The audit line for a request, if it gets one.
fn audit_request(request: &Request) -> Option<String> {
    Some(match request {
        Request::CreateCollection(it) => format!("create collection {}", it.name),
        Request::DropCollection(it) => format!("drop collection {}", it.name),
        Request::CreatePartition(it) => format!("create partition {} of {}", it.name, it.collection),
        Request::DropPartition(it) => format!("drop partition {} of {}", it.name, it.collection),
        Request::Define(it) => audit_request(&match it.definition.clone()? {
            Definition::CreateCollection(it) => it.into(),
            Definition::DropCollection(it) => it.into(),
            Definition::CreatePartition(it) => it.into(),
            Definition::DropPartition(it) => it.into(),
        })?,
        Request::SealSegments(it) => format!("seal segments of {}", it.collection),
        Request::RegisterParticipant(it) => format!("register participant {}", it.name),
        Request::RemoveParticipant(it) => format!("remove participant {}", it.id),
        Request::CreateTenant(it) => format!("create tenant {}", it.name),
        Request::DropTenant(it) => format!("drop tenant {}", it.name),
        Request::Configure(it) => {
            let set: Vec<_> = it.set.iter().map(|setting| setting.name.as_str()).collect();
            format!(
                "configure: set [{}], delete [{}]",
                set.join(", "),
                [&it.delete_keys[..], &it.delete_prefixes].concat().join(", ")
            )
        }
        _ => return None,
    })
}
