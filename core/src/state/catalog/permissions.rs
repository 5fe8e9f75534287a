//! The right that each request about the catalog needs, and its line in the audit log.

use crate::{
    command::{AddedCommand, Command},
    state::{
        Area,
        rights::{
            Mode::{Read, Write},
            Rights, Verdict,
        },
    },
};
use pb::{client_request::Body as Request, define_request::Definition};
use quorate_proto::{v1 as pb, v2::added_request::Body as Added};

pub(crate) fn authorize_command(rights: &Rights<'_>, command: &Command) -> Option<Verdict> {
    let Command::Catalog { request, .. } = command else { return None };

    Some(match request.body {
        Some(Request::Configure(_)) => rights.area(Write, Area::Configuration),
        Some(Request::AllocateIds(_)) => rights.area(Write, Area::Timestamps),
        _ => rights.area(Write, Area::Collections),
    })
}

pub(crate) fn authorize_request(rights: &Rights<'_>, request: &Request) -> Option<Verdict> {
    Some(match request {
        Request::AllocateTimestamps(_) => rights.area(Write, Area::Timestamps),
        Request::GetConfiguration(_) => rights.area(Read, Area::Configuration),
        Request::ReadFeed(it) if it.feed() == pb::Feed::Configuration => {
            rights.area(Read, Area::Configuration)
        }
        Request::ReadFeed(_)
        | Request::GetCollection(_)
        | Request::ListCollections(_)
        | Request::GetPartition(_)
        | Request::ListPartitions(_)
        | Request::ListSegments(_)
        | Request::GetParticipant(_)
        | Request::ListParticipants(_)
        | Request::GetStatistics(_)
        | Request::GetTenant(_)
        | Request::ListTenants(_) => rights.area(Read, Area::Collections),
        _ => return None,
    })
}

pub(crate) fn authorize_added_command(rights: &Rights<'_>, command: &AddedCommand) -> Option<Verdict> {
    matches!(command, AddedCommand::Catalog { .. }).then(|| rights.area(Write, Area::Collections))
}

pub(crate) fn authorize_added_request(rights: &Rights<'_>, request: &Added) -> Option<Verdict> {
    Some(match request {
        Added::ParticipantHeartbeat(_) => rights.area(Write, Area::Collections),
        Added::ListChannels(_)
        | Added::GetTicks(_)
        | Added::Describe(_)
        | Added::GetSegment(_)
        | Added::ListQueryNodes(_)
        | Added::GetRoutes(_)
        | Added::ListGarbage(_) => rights.area(Read, Area::Collections),
        _ => return None,
    })
}

/// Like [`audit_request`].
pub(crate) fn audit_added(request: &Added) -> Option<String> {
    Some(match request {
        Added::Join(it) => format!("register participant {}", it.name),
        Added::ConfigureTicks(_) => "configure ticks".to_owned(),
        Added::Load(it) => format!("load collection {}", it.collection),
        Added::Release(it) => format!("release collection {}", it.collection),
        Added::DrainQueryNode(it) => {
            format!("{} query node {}", if it.undo { "open" } else { "drain" }, it.participant)
        }
        Added::ReplaceSegments(it) => format!("replace segments {:?}", it.segments),
        Added::DeleteSegment(it) => format!("delete segment {}", it.id),
        _ => return None,
    })
}

/// The audit line for a request, if it gets one.
pub(crate) fn audit_request(request: &Request) -> Option<String> {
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
