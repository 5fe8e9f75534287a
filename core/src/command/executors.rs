//! Checks the requests about the identity and the volumes of executors.

use super::{
    LogCommand,
    field::{Checked, above_zero, at_most, job_id, require, volume_name},
    validate,
};
use crate::{
    config::LeaseTimes,
    limits::{HEARTBEAT_REPORTS, REPORT_TEXT_BYTES, REPORTED_VOLUMES},
    refuse::invalid,
};
use quorate_proto::v2;

pub(super) fn join(given: &v2::RegisterExecutorRequest) -> Checked<LogCommand> {
    let released = given.released.as_ref().ok_or_else(|| invalid("released is missing".to_owned()))?;
    let released = validate::registration(released)?;
    above_zero("directory", released.directory)?;
    above_zero("requested_ns", given.requested_ns)?;

    let bytes = given.version.len();
    require(
        bytes <= REPORT_TEXT_BYTES,
        &format!("version has {bytes} bytes: {REPORT_TEXT_BYTES} is the limit"),
    )?;
    at_most("results", &given.results, HEARTBEAT_REPORTS)?;
    at_most("running", &given.running, HEARTBEAT_REPORTS)?;
    at_most("volumes", &given.volumes, REPORTED_VOLUMES)?;
    given.volumes.iter().try_for_each(check_volume)?;

    let mut request = Box::new(given.clone());
    request.request_id = None;
    request.released = Some(released);

    // The leader replaces these by its own.
    let lease = LeaseTimes::default();
    Ok(LogCommand::JoinExecutor {
        request,
        ttl_ms: lease.ttl.as_millis() as u64,
        grace_ms: lease.grace.as_millis() as u64,
    })
}

pub(super) fn delete_volume(given: &v2::DeleteVolumeRequest) -> Checked<LogCommand> {
    check_volume(given.id.as_ref().ok_or_else(|| invalid("id is missing: it names the volume".to_owned()))?)?;
    above_zero("directory", given.directory)?;

    let mut request = Box::new(given.clone());
    request.request_id = None;
    Ok(LogCommand::DeleteVolume { request })
}

fn check_volume(id: &v2::VolumeName) -> Checked<()> {
    job_id(&id.job)?;
    volume_name("the volume's name", &id.name)
}
