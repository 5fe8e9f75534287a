//! Checks requests about the processes and the tenants of a vector database.

use super::{
    LogCommand,
    catalog::{command, name},
    field::{Checked, address, at_most, number, pairs, require},
};
use crate::{
    limits::{
        CHANNELS, CHANNELS_OF_WRITER, HEARTBEAT_INTERVAL_MS, INDEXES, NAME_BYTES, PARTICIPANT_TTL_MS,
        POSITION_BYTES, PROXY_COLLECTIONS, QUERY_NODE_LABELS, REPORTED_SEGMENTS, RESERVATION_MS,
        RESTART_GRACE_MS, RESULT_CHANNELS,
    },
    refuse::invalid,
};
use quorate_proto::{v1 as pb, v2};

pub(super) fn register(request: &pb::RegisterParticipantRequest) -> Checked<LogCommand> {
    let ttl_ms = registration(request)?;
    Ok(command(pb::RegisterParticipantRequest { ttl_ms, ..request.clone() }))
}

pub(super) fn join(request: &v2::JoinRequest) -> Checked<v2::JoinRequest> {
    let bytes = request.memory_bytes;
    if (request.role() == pb::ParticipantRole::QueryNode) != (bytes > 0) {
        return Err(invalid(format!(
            "memory_bytes is {bytes}: it must be above 0 for a query node, and 0 for others"
        )));
    }

    let mut request = request.clone();
    request.ttl_ms = registration(&request.registration())?;

    let is_described = !request.labels.is_empty() || !request.identity.is_empty();
    require(bytes > 0 || !is_described, "labels or identity is set: only a query node has those")?;
    at_most("labels", &request.labels, QUERY_NODE_LABELS)?;
    request.labels = pairs("labels", &request.labels)?;
    if let Some(label) = request.labels.iter().find(|label| label.value.len() > NAME_BYTES) {
        let (name, bytes) = (&label.name, label.value.len());
        return Err(invalid(format!("labels: {name} has {bytes} bytes: {NAME_BYTES} is the limit")));
    }

    if request.identity.is_empty() {
        let is_unset = (request.restart_grace_ms, request.previous) == (0, 0);
        require(is_unset, "identity is missing: restart_grace_ms and previous need one")?;
    } else {
        text("identity", &request.identity)?;
        let (most, default) = RESTART_GRACE_MS;
        request.restart_grace_ms = number("restart_grace_ms", request.restart_grace_ms, 1, most, default)?;
    }

    let is_proxy = request.role() == pb::ParticipantRole::Proxy;
    require(is_proxy || request.collections.is_empty(), "collections is set: only a proxy names those")?;
    at_most("collections", &request.collections, PROXY_COLLECTIONS)?;
    request.collections.iter().try_for_each(|collection| name("collections: a name", collection))?;
    Ok(request)
}

/// Checks a registration, and returns its time to live.
fn registration(request: &pb::RegisterParticipantRequest) -> Checked<u64> {
    if request.role() == pb::ParticipantRole::Unspecified {
        let role = request.role;
        return Err(invalid(format!("role is {role}: it must be 1 (proxy), 2 (writer) or 3 (query node)")));
    }
    text("name", &request.name)?;
    if !request.address.is_empty() {
        address("address", &request.address)?;
    }
    channels("result_channels", &request.result_channels, RESULT_CHANNELS)?;

    let (least, most, default) = PARTICIPANT_TTL_MS;
    number("ttl_ms", request.ttl_ms, least, most, default)
}

pub(super) fn heartbeat(request: &v2::ParticipantHeartbeatRequest) -> Checked<()> {
    // A writer also names the channels that it has yet to give up.
    at_most("channels", &request.channels, 2 * CHANNELS_OF_WRITER as usize)?;
    require(request.channels.iter().all(|it| it.ownership.is_some()), "channels: an ownership is missing")
}

pub(super) fn report_channel(request: &v2::ReportChannelRequest) -> Checked<v2::ReportChannelRequest> {
    require(request.ownership.is_some(), "ownership is missing: it must be that of the assignment")?;
    at_most("segments", &request.segments, REPORTED_SEGMENTS)?;
    at_most("stored", &request.stored, REPORTED_SEGMENTS)?;

    require(
        request.written_below == 0,
        "written_below is set: leave it at 0, because the leader fills it in",
    )?;

    let bytes = request.position.len();
    if bytes > POSITION_BYTES {
        return Err(invalid(format!("position has {bytes} bytes: {POSITION_BYTES} is the limit")));
    }
    request.stored.iter().try_for_each(|it| text("stored: a location", &it.location))?;
    Ok(request.clone())
}

pub(super) fn configure_ticks(request: &v2::ConfigureTicksRequest) -> Checked<v2::ConfigureTicksRequest> {
    let settings = request.settings.unwrap_or_default();
    require(settings != v2::TickSettings::default(), "settings is empty: it must have a field above 0")?;

    let (least, most, _) = HEARTBEAT_INTERVAL_MS;
    let fields = [
        ("interval_ms", settings.interval_ms, (least, most)),
        ("reservation_ms", settings.reservation_ms, RESERVATION_MS),
    ];
    for (field, value, (least, most)) in fields {
        if value != 0 && !(least..=most).contains(&value) {
            return Err(invalid(format!(
                "{field} is {value}: it must be {least} to {most}, or 0 to leave it"
            )));
        }
    }
    Ok(*request)
}

pub(super) fn statistics(request: &pb::ReportStatisticsRequest) -> Checked<LogCommand> {
    at_most("segments", &request.segments, REPORTED_SEGMENTS)?;
    at_most("indexes", &request.indexes, INDEXES)?;

    let mut request = request.clone();
    for index in &mut request.indexes {
        name("indexes: a field", &index.field)?;
        text("indexes: parameters", &index.parameters)?;
        index.collection = request.collection;
    }
    Ok(command(request))
}

pub(super) fn create_tenant(request: &pb::CreateTenantRequest) -> Checked<LogCommand> {
    name("name", &request.name)?;
    channels("insert_channels", &request.insert_channels, CHANNELS.0 as usize)?;
    if !request.query_channel.is_empty() {
        text("query_channel", &request.query_channel)?;
    }
    Ok(command(request.clone()))
}

pub(super) fn drop_tenant(request: &pb::DropTenantRequest) -> Checked<LogCommand> {
    name("name", &request.name)?;
    Ok(command(request.clone()))
}

fn channels(field: &str, names: &[String], most: usize) -> Checked<()> {
    at_most(field, names, most)?;
    names.iter().try_for_each(|name| text(&format!("{field}: a name"), name))
}

pub(super) fn text(field: &str, text: &str) -> Checked<()> {
    if (1..=NAME_BYTES).contains(&text.len()) {
        return Ok(());
    }
    Err(invalid(format!("{field} has {} bytes: it must have 1 to {NAME_BYTES}", text.len())))
}
