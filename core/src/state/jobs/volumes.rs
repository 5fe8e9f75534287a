//! Lists volumes for clients.

use super::{
    lifecycle::volumes::is_in_use,
    states::missing,
    tables::{Tables, reservations::keys_of, volumes::VolumeId},
};
use crate::{
    refuse::{invalid, not_found},
    state::{
        page::Page,
        records::Name,
        rights::{Mode, Rights},
    },
    types::{ExecutorId, JobId},
};
use core::ops::Bound::{Excluded, Included, Unbounded};
use quorate_proto::{message, v1 as pb, v2};

/// A page of the volumes whose jobs the caller may read.
pub(super) fn list(
    tables: &Tables,
    rights: &Rights<'_>,
    request: &v2::ListVolumesRequest,
) -> Result<v2::ListVolumesReply, pb::Refusal> {
    let mut page = Page::new(request.limit)?;
    let job = match request.job.as_str() {
        "" => None,
        id => Some(JobId::parse(id).ok_or_else(|| missing(format_args!("{id:.80}")))?),
    };
    let from = match request.after.as_str() {
        "" => job.as_ref().map_or(Unbounded, |id| Included((keys_of(id).start().clone(), 0, String::new()))),
        after => Excluded(<VolumeId as Name>::parse(after).ok_or_else(|| {
            invalid(format!("after is \"{after:.80}\": it must be `next` of the page before"))
        })?),
    };

    let candidates: Box<dyn Iterator<Item = (&VolumeId, &v2::Volume)>> = match request.executor {
        0 => Box::new(tables.volumes.all.range((from, Unbounded)).map(|(id, volume)| (id, volume.as_ref()))),
        id => {
            let executor = tables.fleet.get(ExecutorId(id));
            let executor = executor.ok_or_else(|| not_found(format!("executor {id} is not registered")))?;
            let rest = (from, Unbounded);
            let there = tables.volumes.in_directory(executor.directory);
            Box::new(there.filter(move |(id, _)| core::ops::RangeBounds::contains(&rest, *id)))
        }
    };

    let mut reply = v2::ListVolumesReply::default();
    let mut last: Option<&VolumeId> = None;
    let wanted = candidates.take_while(|((task, ..), _)| job.as_ref().is_none_or(|job| *job == task.job));
    for (id, volume) in wanted.filter(|((task, ..), _)| rights.job(Mode::Read, task.job.as_str()).is_ok()) {
        let status = message!(v2::VolumeStatus {
            volume: Some(volume.clone()),
            executor: tables.fleet.owner(volume.directory).map_or(0, |owner| owner.id),
            in_use: is_in_use(tables, id),
        });
        if !page.takes(&status) {
            // Writing to a string never fails.
            _ = last.map(|last| last.write(&mut reply.next));
            break;
        }
        reply.volumes.push(status);
        last = Some(id);
    }
    Ok(reply)
}
