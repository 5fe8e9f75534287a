//! Checks the changes of applied jobs, of projects and of job types, as far as that needs no state.

use super::{
    LogCommand, applied_specification,
    field::{Checked, job_id, pairs, require},
    options::{amounts, name, priority},
    specification::check_argv,
};
use crate::limits::{ARGUMENT_BYTES, PATH_BYTES};
use pb::{change_registry_request::Change, client_request::Body};
use quorate_proto::{v1 as pb, v2, wire::Wire};

/// The start of the year 9999, in Unix seconds.
const LAST_RUN_TIME: u64 = 253_370_764_800;

pub(crate) fn command(request: impl Into<Body>) -> LogCommand {
    LogCommand::Jobs { request: Box::new(pb::ClientRequest { body: Some(request.into()) }) }
}

pub(super) fn apply(request: &pb::ApplyJobRequest) -> Checked<LogCommand> {
    let specification = Some(applied_specification(&request.id, request.specification.as_ref())?);
    Ok(command(pb::ApplyJobRequest {
        request_id: None,
        id: request.id.clone(),
        specification,
        only_new: request.only_new,
    }))
}

pub(super) fn control(request: &pb::ControlJobRequest) -> Checked<LogCommand> {
    job_id(&request.id)?;
    let right = "it must be 1 (pause), 2 (resume), 3 (roll back), 4 (run) or 5 (restart)";
    require(
        request.action() != pb::JobAction::Unspecified,
        &format!("action is {}: {right}", request.action),
    )?;
    Ok(command(pb::ControlJobRequest { request_id: None, ..request.clone() }))
}

pub(super) fn run(request: &pb::RunJobRequest) -> Checked<LogCommand> {
    job_id(&request.id)?;
    let parameters = parameters(&request.parameters)?;
    Ok(command(pb::RunJobRequest { request_id: None, id: request.id.clone(), parameters }))
}

pub(super) fn run_at(request: &v2::RunJobRequest) -> Checked<LogCommand> {
    job_id(&request.id)?;
    let time = request.time.unwrap_or(0);
    require(
        time <= LAST_RUN_TIME,
        &format!("time is {time}: it must be in Unix seconds, and at most {LAST_RUN_TIME}"),
    )?;

    let mut checked = request.clone();
    (checked.request_id, checked.parameters) = (None, parameters(&request.parameters)?);
    Ok(LogCommand::RunJob { request: Box::new(checked) })
}

fn parameters(given: &[pb::Pair]) -> Checked<Vec<pb::Pair>> {
    let parameters = pairs("parameters", given)?;
    let bytes: usize = parameters.iter().map(|pair| pair.name.len() + pair.value.len()).sum();
    require(
        bytes <= ARGUMENT_BYTES,
        &format!("parameters has {bytes} bytes: {ARGUMENT_BYTES} is the limit"),
    )?;
    Ok(parameters)
}

pub(super) fn registry(request: &pb::ChangeRegistryRequest) -> Checked<LogCommand> {
    let mut change = request.change.clone();
    match &mut change {
        None => require(false, "change is missing: there is nothing asked"),
        Some(Change::SetProject(it)) => {
            name("name", &it.name).and(priority("priority", it.priority)).and(amounts("quota", &mut it.quota))
        }
        Some(Change::SetPolicy(it)) => name("project", &it.project),
        Some(Change::SetType(it)) => {
            name("name", &it.name).and(check_argv("argv", &it.argv))?;
            let is_built_in = ["batch", "service"].iter().any(|own| own.eq_ignore_ascii_case(&it.name));
            require(!is_built_in, &format!("name is {:?}: that type is built in; choose another", it.name))?;
            require(
                it.encoded_len() <= PATH_BYTES,
                &format!("argv has {} bytes: {PATH_BYTES} is the limit", it.encoded_len()),
            )
        }
        Some(Change::DeleteProject(it) | Change::DeleteType(it)) => name("name", it),
    }?;

    Ok(command(pb::ChangeRegistryRequest { request_id: None, change }))
}
