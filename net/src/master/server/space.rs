//! Checks the free disk space. Raises the cluster's alarm when there is too little, and clears it after there has been enough for a
//! while.

use super::scrub;
use crate::{
    master::driver::NodeHandle,
    shared::{
        limits::{ROOM_AGAIN, SPACE_PERIOD},
        rt,
    },
    storage::{Disk, SpaceLimits, space::used_bytes},
};
use quorate_core::state::RecordId;
use quorate_proto::{
    v1::{self as pb, client_reply::Body as Reply, client_request::Body as Ask},
    wire::Wire as _,
};
use std::sync::Arc;

/// Checks the disk every [`SPACE_PERIOD`], until the node has stopped.
pub(super) async fn watch(disk: Arc<dyn Disk>, limits: SpaceLimits, node: NodeHandle) {
    let mut checks_with_room = 0;
    let mut raised = false;
    while scrub::wait(&node, SPACE_PERIOD).await {
        let disk = Arc::clone(&disk);
        let view = Arc::clone(node.view());
        let look = move || {
            if let (Ok(used), Ok(Some(space))) = (used_bytes(&*disk), disk.space()) {
                rt::lock(&view.gauges).disk_bytes = Some(crate::master::view::DiskBytes {
                    used,
                    free: space.free,
                    quota: limits.quota.unwrap_or(0),
                });
            }

            let value_bytes = rt::lock(&view.gauges).state.bytes;
            if let Some(Err(error)) =
                view.values().map(|values| values.keep_ballast(value_bytes, limits.reserve))
            {
                tracing::debug!(%error, "no disk space is set aside for a defragmentation");
            }
            limits.shortage(&*disk)
        };

        match rt::blocking(look).await {
            Some(Ok(Some(message))) => {
                checks_with_room = 0;
                raise(&node, message, &mut raised).await;
            }
            // This also clears an alarm from an earlier run of this master.
            Some(Ok(None)) => {
                checks_with_room += 1;
                if checks_with_room % ROOM_AGAIN == 0 {
                    clear(&node, &mut raised).await;
                }
            }
            Some(Err(error)) => tracing::warn!(%error, "it is not known how much room is left"),
            None => return,
        }
    }
}

/// Whether the state contains a disk space alarm of this node. `None`: a node whose state has diverged answers no read.
async fn is_raised(node: &NodeHandle) -> Option<bool> {
    let key = RecordId::Alarm(node.identity().node).public_key();
    let get = pb::GetRequest { key, stale: true };
    let known = node.request(pb::ClientRequest { body: Some(Ask::Get(get)) }).await;
    let Ok(Some(Reply::Get(reply))) = known.map(|reply| reply.body) else { return None };

    let alarm = reply.item.and_then(|item| pb::Alarm::decode(item.value).ok());
    Some(alarm.is_some_and(|alarm| alarm.kind() == pb::AlarmKind::Space))
}

/// Raises the alarm, unless the state already contains it. `raised`: this master has raised it since it started.
async fn raise(node: &NodeHandle, message: String, raised: &mut bool) {
    if is_raised(node).await.unwrap_or(*raised) {
        return;
    }

    tracing::warn!(%message, "there is no more room on this master's disk: delete what is not needed, or make room");
    let id = node.identity().node.0;
    let kind = pb::AlarmKind::Space.into();
    let alarm = pb::Alarm { node: id, kind, message, ..Default::default() };
    let ask = Ask::RaiseAlarm(pb::RaiseAlarmRequest { alarm: Some(alarm) });
    match node.request(pb::ClientRequest { body: Some(ask) }).await {
        Ok(_) => *raised = true,
        Err(refusal) => tracing::warn!(refusal = %refusal.message, "the alarm is not raised yet"),
    }
}

/// Clears the alarm, if the state contains it.
async fn clear(node: &NodeHandle, raised: &mut bool) {
    if !is_raised(node).await.unwrap_or(*raised) {
        return;
    }

    let ask = Ask::ClearAlarm(pb::ClearAlarmRequest { node: node.identity().node.0 });
    match node.request(pb::ClientRequest { body: Some(ask) }).await {
        Ok(_) => {
            *raised = false;
            tracing::info!("there is room again on this master's disk: its alarm is over");
        }
        // At feature level 1 only an operator can clear the alarm.
        Err(refusal) => tracing::debug!(refusal = %refusal.message, "the alarm stays"),
    }
}
