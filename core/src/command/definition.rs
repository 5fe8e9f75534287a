//! Checks a job's definition of `quorate.v2`. The check of an option that only a tail can hold belongs here.

use super::{
    field::{Checked, require},
    options::{is_variable, selectors, with_tail},
};
use crate::limits::{NAME_BYTES, REPLACE_AFTER_MS};
use quorate_proto::{v1 as pb, v2, wire::Wire as _};

/// The specification and the tail as the cluster keeps them for a definition.
///
/// # Errors
/// The first field that is wrong, with its value and what would be right.
pub fn applied_definition(
    id: &str,
    given: Option<v2::JobDefinition>,
) -> Result<(pb::JobSpecification, Option<v2::JobDefinition>), pb::Refusal> {
    let given = v2::JobDefinition::required(given)?;
    if let Some(placement) = &given.placement {
        check_placement(placement, given.r#type())?;
    }

    check_service_options(&given)?;

    let (specification, tail) = given.split()?;
    let tail_bytes = tail.as_ref().map_or(0, v2::JobDefinition::encoded_len);
    let applied = with_tail(id, Some(&specification), tail_bytes)?;

    // The check of a specification has taken 0 tasks for the default.
    Ok((pb::JobSpecification { tasks: specification.tasks, ..applied }, tail))
}

fn check_service_options(given: &v2::JobDefinition) -> Checked<()> {
    if let Some(v2::DisconnectPolicy { replace_after_ms, .. }) = given.disconnect {
        require(
            given.r#type() != v2::JobType::Batch,
            "disconnect is set: only a service or a system job can run on",
        )?;
        require(
            (1..=REPLACE_AFTER_MS).contains(&replace_after_ms),
            &format!(
                "disconnect.replace_after_ms is {replace_after_ms}: it must be 1 to {REPLACE_AFTER_MS}, which is 30 days"
            ),
        )?;
    }

    if given.starts_first() {
        require(
            given.r#type() == v2::JobType::Service,
            "update.order is start-first: only a service can have a further task for a while",
        )?;
        require(
            given.first_port == 0,
            "update.order is start-first: a further task would be outside of the ports from first_port on; use `ports`",
        )?;
    }
    Ok(())
}

/// Checks the selectors before they are divided, so that a refusal names the place that one has in its list.
fn check_placement(placement: &v2::Placement, kind: v2::JobType) -> Checked<()> {
    require(
        kind != v2::JobType::System || placement.preferred.is_empty(),
        "placement.preferred is set for a system job: it has one task on each executor that `placement.required` allows",
    )?;

    check_selectors("placement.required", &placement.required)?;
    check_selectors("placement.preferred", &placement.preferred)
}

fn check_selectors(field: &str, given: &[v2::Selector]) -> Checked<()> {
    let mut released = Vec::new();

    for (at, selector) in given.iter().enumerate() {
        require(
            is_variable(&selector.label),
            &format!(
                "{field}[{at}] is \"{:.80}\": its label must have 1 to {NAME_BYTES} bytes, without =",
                selector.to_string()
            ),
        )?;

        // A selector of an absent label has nothing else to check, and a valid one keeps its place.
        released.push(selector.to_released().unwrap_or_else(|| pb::Selector {
            label: selector.label.clone(),
            comparison: pb::Comparison::NotIn.into(),
            values: vec![String::new()],
        }));
    }
    selectors(field, &released)
}
