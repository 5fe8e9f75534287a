//! A proxy, writer or query node that has fallen silent is removed, so that others can take over its work.

use crate::judge::{Judge, Promise};
use core::time::Duration;
use quorate_core::{
    limits::PARTICIPANT_GRACE_SHARE,
    types::{ParticipantId, Time},
};
use std::collections::BTreeMap;

/// For each listed participant, when a master last heard of it, and the duration of its lease.
#[derive(Clone, Default)]
pub(crate) struct Leases(BTreeMap<ParticipantId, (Time, Duration)>);

impl Leases {
    pub(super) fn set(&mut self, now: Time, id: ParticipantId, lease: Option<Duration>) {
        super::set(&mut self.0, id, lease.map(|lease| (now, lease)));
    }

    pub(crate) fn heard(&mut self, now: Time, id: ParticipantId) {
        self.0.entry(id).and_modify(|(heard_at, _)| *heard_at = now);
    }

    pub(super) fn check_deadlines(&self, judge: &mut Judge<'_>) {
        if !judge.settings.hears_participants {
            return;
        }
        for (id, &(heard_at, lease)) in &self.0 {
            judge.check_deadline(
                Promise::ExpiryPrompt,
                judge.calm.of_masters(),
                (heard_at, lease + lease / PARTICIPANT_GRACE_SHARE as u32),
                || format!("participant {id} sends no heartbeats, and is not removed"),
            );
        }
    }
}
