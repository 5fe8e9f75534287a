//! Checks requests about the places of segments, and about their end.

use super::{
    catalog::name,
    definition::check_selectors,
    field::{Checked, above_zero, at_most, number, require},
    options::is_variable,
    participants::text,
};
use crate::{
    limits::{LOAD_TIMEOUT_MS, NAME_BYTES, REPLACED_SEGMENTS, REPLICAS, REPORTED_SEGMENTS},
    refuse::invalid,
};
use quorate_proto::v2;
use std::collections::BTreeSet;

pub(super) fn load(request: &v2::LoadRequest) -> Checked<v2::LoadRequest> {
    name("collection", &request.collection)?;
    if !request.tenant.is_empty() {
        name("tenant", &request.tenant)?;
    }

    check_selectors("required", &request.required)?;
    require(
        request.required.is_empty() || request.tenant.is_empty(),
        "required and tenant are both set: only one of them may choose the query nodes",
    )?;
    if !request.spread.is_empty() && !is_variable(&request.spread) {
        return Err(invalid(format!(
            "spread is \"{:.80}\": it must be a label of 1 to {NAME_BYTES} bytes, without =",
            request.spread
        )));
    }
    // 0 stays, because feature level 10 has no timeout.
    let (least, most, default) = LOAD_TIMEOUT_MS;
    number("load_timeout_ms", request.load_timeout_ms, least, most, default)?;

    let (most, default) = REPLICAS;
    let mut request = request.clone();
    request.replicas = number("replicas", request.replicas, 1, most, default)?;
    Ok(request)
}

pub(super) fn release(request: &v2::ReleaseRequest) -> Checked<v2::ReleaseRequest> {
    name("collection", &request.collection)?;
    Ok(request.clone())
}

pub(super) fn report_copies(request: &v2::ReportCopiesRequest) -> Checked<v2::ReportCopiesRequest> {
    at_most("loaded", &request.loaded, REPORTED_SEGMENTS)?;
    at_most("released", &request.released, REPORTED_SEGMENTS)?;
    at_most("failed", &request.failed, REPORTED_SEGMENTS)?;
    at_most("cached", &request.cached, REPORTED_SEGMENTS)?;
    for failed in &request.failed {
        require(failed.copy.is_some(), "failed: a copy is missing: it must be that of the assignment")?;
        text("failed: a reason", &failed.reason)?;
    }
    require(
        request.loaded.iter().all(|it| it.copy.is_some()),
        "loaded: a copy is missing: it must be that of the assignment",
    )?;
    Ok(request.clone())
}

pub(super) fn replace(request: &v2::ReplaceSegmentsRequest) -> Checked<v2::ReplaceSegmentsRequest> {
    let count = request.segments.len();
    if !(1..=REPLACED_SEGMENTS).contains(&count) {
        return Err(invalid(format!("segments has {count} items: it must have 1 to {REPLACED_SEGMENTS}")));
    }

    let mut seen = BTreeSet::new();
    if let Some(id) = request.segments.iter().find(|id| !seen.insert(**id)) {
        return Err(invalid(format!("segments: {id} is there twice: each may be there once")));
    }

    above_zero("rows", request.rows)?;
    text("location", &request.location)?;
    Ok(request.clone())
}

pub(super) fn register(request: &v2::RegisterSegmentRequest) -> Checked<v2::RegisterSegmentRequest> {
    name("collection", &request.collection)?;
    if !request.partition.is_empty() {
        name("partition", &request.partition)?;
    }
    above_zero("rows", request.rows)?;
    text("location", &request.location)?;
    Ok(request.clone())
}

pub(super) fn forget_garbage(request: &v2::ForgetGarbageRequest) -> Checked<v2::ForgetGarbageRequest> {
    at_most("segments", &request.segments, REPORTED_SEGMENTS)?;
    Ok(request.clone())
}
