//! `quorate etcd --check`: takes the steps of a start up to the first write, while etcd still runs, and says what it finds.

mod certificates;
mod running;

use super::{
    flags::Given,
    member::Member,
    settings_of_member,
    takeover::{self, Files, Start},
};
use crate::{
    cli::block,
    cluster::storage::{Disk as _, FileDisk},
    config::{layer::Layer, values::parse_bool},
    failure::Failure,
    output,
};
use quorate_core::{state::State, types::NodeId};
use quorate_etcd_files::{Error, Problem};
use quorate_net::takeover::{Progress, rehearse_offer};
use running::Etcd;
use rustix::fs::{Access, access};

const MIB: u64 = 1 << 20;
/// What a master takes of memory before it has any data.
const BASE_MEMORY: u64 = 64 * MIB;
/// What the first start takes of the disk for its log, and how many copies of the data it may hold there at once.
const BASE_DISK: u64 = 256 * MIB;
const COPIES_ON_DISK: u64 = 3;
/// A member that fetches newer data compares it with its own, and each side takes about twice its size.
const COPIES_IN_MEMORY: u64 = 4;
/// Values beyond this stay in their files.
const DATA_IN_MEMORY: u64 = 64 * MIB;
/// What both sides together take for each version of a key, beside its bytes.
const MEMORY_PER_VERSION: u64 = 512;

fn report(subject: &str, text: &str) -> Result<(), Failure> {
    output::line(&format!("{:<14}{}", format!("{subject}:"), output::harmless(text)))
}

/// Fails as the start would. The flags are checked by now, and their warnings are logged.
pub(super) fn run(given: &Given, layer: Layer, files: &Files, member: &Member) -> Result<(), Failure> {
    match &given.ignored()[..] {
        [] => report("flags", "all have their effect")?,
        ignored => report("flags", &format!("without effect: {}", ignored.join(", ")))?,
    }
    certificates::check(given, member)?;

    let alone = given.parse("force-new-cluster", parse_bool)?;
    let fingerprint = match files.etcd.fingerprint() {
        Err(Error { problem: Problem::InUse, .. }) => Ok(None),
        read => read.map(Some),
    };
    let is_running = matches!(fingerprint, Ok(None));
    let progress = || Ok(Progress::as_it_is(&FileDisk::unlocked(&files.directory))?);

    let start = files.survey(|| Ok(fingerprint?), progress, alone)?;
    match start {
        Start::Convert | Start::Resume { is_open: true, .. } => {}
        Start::TakenOver | Start::Resume { .. } => return report("data", "this member is swapped already"),
        Start::WithoutEtcd if files.has_member() => {
            return report("data", "this member runs Quorate already");
        }
        Start::WithoutEtcd => {
            return Err(Failure::refused(format!("{} has no files of etcd", files.directory.display()))
                .with_next(
                    "use the same flags, ETCD_ variables and working directory as the member's etcd service",
                ));
        }
    }

    let rehearse = async {
        let etcd = if is_running { Some(Etcd::connect(given).await?) } else { None };
        let content = match &etcd {
            Some(etcd) => etcd.content(&files.etcd).await?,
            None => files.etcd.read()?,
        };

        let node = NodeId(content.member);
        let state = content.state.clone();
        let offer = takeover::candidate(content, alone)?.offer;
        let founders = takeover::founders(&offer);
        let others = founders.members.len() - 1;
        let settings = settings_of_member(layer, node, founders)?;

        report_data(&state, member)?;
        match etcd {
            _ if others == 0 => report("members", "this is the only one")?,
            Some(etcd) => report(
                "members",
                &format!("the data agrees with that of {}", etcd.compare(&state).await?.join(", ")),
            )?,
            None => {
                if matches!(start, Start::Convert) {
                    rehearse_offer(node, &offer, &member.security.to_peers.clone().into()).await?;
                }
                report("members", "NOT COMPARED, because etcd does not run here; the start compares them")?;
            }
        }

        check_room(files, &state, settings.space.reserve)?;
        report_for_clients(&state)?;
        output::line("This member can be swapped. Check each of the others too.")
    };
    block(rehearse, false)
}

fn report_data(state: &State, member: &Member) -> Result<(), Failure> {
    let keys = state.sizes().2;
    let leases = state.key_leases().count();
    let users = state.access().users().count();
    report("data", &format!("{keys} keys at revision {}, {leases} leases, {users} users", state.revision()))?;

    let mut largest = 0;
    for version in state.key_versions() {
        let version = version.map_err(|error| Failure::refused(error.to_string()))?;
        largest = largest.max(version.key.len() + version.value.len());
    }
    let remark =
        if largest > member.request_bytes { ": it is kept, but cannot be written again" } else { "" };
    report(
        "values",
        &format!("the largest has {largest} bytes, and a request may have {}{remark}", member.request_bytes),
    )?;

    let used = state.key_status().bytes_in_use;
    let quota = member.limits.quota_bytes;
    if quota > 0 && used >= quota {
        return Err(Failure::refused(format!(
            "the keys and their history take {used} bytes, and the quota is {quota}: no put would succeed"
        ))
        .with_next("compact the etcd, or raise --quota-backend-bytes"));
    }
    Ok(())
}

/// `reserve`: with less free disk than this, a master refuses writes.
fn check_room(files: &Files, state: &State, reserve: u64) -> Result<(), Failure> {
    let data = state.key_status().bytes_in_use;
    let memory = BASE_MEMORY
        + COPIES_IN_MEMORY * data.min(DATA_IN_MEMORY)
        + MEMORY_PER_VERSION * state.key_versions().count() as u64;
    report("memory", &format!("about {} MiB for the first start", memory.div_ceil(MIB)))?;

    for folder in [files.directory.clone(), files.directory.join("member")] {
        access(&folder, Access::WRITE_OK).map_err(|error| {
            Failure::refused(format!("cannot write {}: {error}", folder.display()))
                .with_next("run this command as the user that runs the etcd service")
        })?;
    }

    let needed = (BASE_DISK.max(reserve) + COPIES_ON_DISK * data).div_ceil(MIB);
    let space =
        FileDisk::unlocked(&files.directory).space().map_err(|error| Failure::refused(error.to_string()))?;
    match space.map(|space| space.free / MIB) {
        Some(free) if free < needed => Err(Failure::refused(format!(
            "{} has {free} MiB free, and the first start needs {needed} MiB",
            files.directory.display()
        ))),
        Some(free) => report("disk", &format!("{needed} MiB are needed, and {free} MiB are free")),
        None => report("disk", &format!("{needed} MiB are needed")),
    }
}

fn report_for_clients(state: &State) -> Result<(), Failure> {
    report(
        "clients",
        "the id of the cluster changes, and alarms are gone; watches go on from their revisions",
    )?;
    if state.key_leases().next().is_some() {
        report("clients", "each lease gets its full time again")?;
    }

    if state.access().settings().enabled {
        report("clients", "tokens end, so users log in again; a compaction needs the role root")?;
        report("clients", "the list of members needs a login, which Patroni 4.1.0 does not send")?;
    }
    Ok(())
}
