//! Checks requests about the places of segments, and about their end.

use super::{
    catalog::name,
    field::{Checked, above_zero, at_most, number, require},
    participants::text,
};
use crate::{
    limits::{REPLACED_SEGMENTS, REPLICAS, REPORTED_SEGMENTS},
    refuse::invalid,
};
use quorate_proto::v2;
use std::collections::BTreeSet;

pub(super) fn load(request: &v2::LoadRequest) -> Checked<v2::LoadRequest> {
    name("collection", &request.collection)?;
    if !request.tenant.is_empty() {
        name("tenant", &request.tenant)?;
    }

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

pub(super) fn forget_garbage(request: &v2::ForgetGarbageRequest) -> Checked<v2::ForgetGarbageRequest> {
    at_most("segments", &request.segments, REPORTED_SEGMENTS)?;
    Ok(request.clone())
}
