//! The payloads of the commands from feature level 10 on: the header, the caller if there is one, and the command's fields.

use super::{Blob, CodecError, Header, message, pack, parse_message, unpack, unpack_front};
use crate::command::{AddedCommand, FullCommand, keys};
use bytes::Bytes;
use prost::Message;
use quorate_proto::v1 as pb;

/// The tags below this one are those of released commands.
pub(super) const FIRST_TAG: u16 = 256;
/// Not a command: the payload is the digest of a request, followed by the tag and the payload of its command.
pub(super) const WITH_DIGEST: u16 = 0x8000;

/// A number is never reused.
mod tag {
    pub(super) const APPLY_JOB: u16 = 256;
    pub(super) const KNOW_EXECUTOR: u16 = 257;
    pub(super) const REPORT_IMAGES: u16 = 258;
    pub(super) const SKIP: u16 = 272;
    pub(super) const CATALOG: u16 = 288;
    pub(super) const PUBLISH_TICKS: u16 = 289;
    pub(super) const TEND_CATALOG: u16 = 290;
    pub(super) const PLACE_SEGMENTS: u16 = 291;

    pub(super) const NOTE_BACKUP: u16 = 304;
    pub(super) const END_LOGIN: u16 = 305;
    pub(super) const PUT_BATCH: u16 = 320;
    pub(super) const FREE_COMPACTED: u16 = 321;
    pub(super) const RENEW_KEY_LEASES: u16 = 322;
}

/// Returns the tag and the payload of a command.
pub(super) fn encode(header: &Header, caller: Option<&pb::Caller>, command: &AddedCommand) -> (u16, Vec<u8>) {
    let front = (header, caller.map(message));

    match command {
        AddedCommand::ApplyJob { request, tail } => {
            (tag::APPLY_JOB, pack(&(front, message(request), tail.as_ref().map(message))))
        }
        AddedCommand::KnowExecutor { executor, incarnation, level } => {
            (tag::KNOW_EXECUTOR, pack(&(front, executor, incarnation, level)))
        }
        AddedCommand::ReportImages { executor, reports } => {
            (tag::REPORT_IMAGES, pack(&(front, executor, Vec::from_iter(reports.iter().map(message)))))
        }
        AddedCommand::Skip { request, report, progress } => {
            let heard = (report.as_ref().map(message), progress.as_ref().map(message));
            (tag::SKIP, pack(&(front, message(request), heard)))
        }
        AddedCommand::Catalog { request, at } => (tag::CATALOG, pack(&(front, message(request), at))),
        AddedCommand::PublishTicks { proxies, writers } => {
            (tag::PUBLISH_TICKS, pack(&(front, proxies, writers)))
        }
        AddedCommand::TendCatalog => (tag::TEND_CATALOG, pack(&front)),
        AddedCommand::PlaceSegments => (tag::PLACE_SEGMENTS, pack(&front)),
        AddedCommand::NoteBackup => (tag::NOTE_BACKUP, pack(&front)),
        AddedCommand::EndLogin(request) => (tag::END_LOGIN, pack(&(front, message(request)))),
        AddedCommand::FreeCompacted => (tag::FREE_COMPACTED, pack(&front)),
        AddedCommand::RenewKeyLeases { ids, early } => (tag::RENEW_KEY_LEASES, pack(&(front, ids, early))),
        AddedCommand::PutBatch(batch) => (tag::PUT_BATCH, pack(&(front, message(batch)))),
    }
}

pub(super) fn decode(tag: u16, payload: &Bytes) -> Result<(Header, FullCommand), CodecError> {
    type Decode = fn(&Bytes) -> Result<AddedCommand, CodecError>;

    // An unknown tag is named as such, whatever its payload is.
    let decode_fields: Decode = match tag {
        tag::APPLY_JOB => |fields| {
            let (request, tail) = unpack(fields)?;
            Ok(AddedCommand::ApplyJob { request: parse_message(request)?, tail: optional(tail)? })
        },
        tag::KNOW_EXECUTOR => |fields| {
            let (executor, incarnation, level) = unpack(fields)?;
            Ok(AddedCommand::KnowExecutor { executor, incarnation, level })
        },
        tag::REPORT_IMAGES => |fields| {
            let (executor, reports): (_, Vec<_>) = unpack(fields)?;
            let reports = reports.into_iter().map(parse_message).collect::<Result<_, _>>()?;
            Ok(AddedCommand::ReportImages { executor, reports })
        },
        tag::SKIP => |fields| {
            let (request, (report, progress)) = unpack(fields)?;
            let request = parse_message(request)?;
            Ok(AddedCommand::Skip { request, report: optional(report)?, progress: optional(progress)? })
        },
        tag::CATALOG => |fields| {
            let (request, at) = unpack(fields)?;
            Ok(AddedCommand::Catalog { request: parse_message(request)?, at })
        },
        tag::PUBLISH_TICKS => |fields| {
            let (proxies, writers) = unpack(fields)?;
            Ok(AddedCommand::PublishTicks { proxies, writers })
        },
        tag::TEND_CATALOG => |fields| unpack(fields).map(|()| AddedCommand::TendCatalog),
        tag::PLACE_SEGMENTS => |fields| unpack(fields).map(|()| AddedCommand::PlaceSegments),
        tag::NOTE_BACKUP => |fields| unpack(fields).map(|()| AddedCommand::NoteBackup),
        tag::END_LOGIN => |fields| parse_message(unpack(fields)?).map(AddedCommand::EndLogin),
        tag::FREE_COMPACTED => |fields| unpack(fields).map(|()| AddedCommand::FreeCompacted),
        tag::RENEW_KEY_LEASES => {
            |fields| unpack(fields).map(|(ids, early)| AddedCommand::RenewKeyLeases { ids, early })
        }
        tag::PUT_BATCH => |fields| {
            // The values stay parts of the entry, so that memory holds each once.
            let batch = parse_message(Blob(fields.slice_ref(unpack(fields)?)))?;
            keys::check_batch(&batch)
                .map_err(|why| CodecError(format!("a batch of puts: {}", why.message)))?;
            Ok(AddedCommand::PutBatch(batch))
        },
        _ => return Err(super::unknown(tag)),
    };

    let ((header, caller), used) = unpack_front(payload)?;
    let caller = optional::<pb::Caller>(caller)?.map(Into::into);
    Ok((header, FullCommand::Added(Box::new(decode_fields(&payload.slice(used..))?), caller)))
}

fn optional<M: Message + Default>(blob: Option<Blob>) -> Result<Option<M>, CodecError> {
    blob.map(parse_message).transpose()
}
