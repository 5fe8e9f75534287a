//! The service `Maintenance`.

use super::{Answer, ETCD_VERSION, Etcd, Repeat, error, status};
use crate::{
    master::services::{
        BoxStream,
        backup::{self, Format, Part},
    },
    storage::frames,
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use pb::{AlarmKind, MemberPart, RefusalCode, keys_request::Call};
use quorate_core::{
    level::MEMBER_QUOTA_ALARMS_LEVEL,
    state::{AlarmOrigin, Area, Mode, State, operator_alarm},
    types::NodeId,
};
use quorate_proto::{
    etcd::{
        AlarmMember, AlarmRequest, AlarmResponse, AlarmType, HashKvRequest, HashKvResponse, HashRequest,
        HashResponse, MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest, SnapshotResponse,
        StatusRequest, StatusResponse, alarm_request::AlarmAction,
    },
    v1 as pb,
};
use sha2::{Digest as _, Sha256};
use tonic::Status;

pub(super) fn alarm_type(alarm: &pb::Alarm) -> AlarmType {
    if alarm.kind() == AlarmKind::Differs { AlarmType::Corrupt } else { AlarmType::Nospace }
}

/// An alarm as etcd shows it.
/// The alarm of a full quota is attributed to the first member, because etcd always names one.
fn shown(state: &State, alarm: &pb::Alarm) -> AlarmMember {
    let first = state.members().and_then(|members| members.iter().next()).map_or(0, |(node, _)| node.0);
    AlarmMember {
        member_id: if alarm.node == 0 && AlarmOrigin::of(alarm) == AlarmOrigin::Masters {
            first
        } else {
            alarm.node
        },
        alarm: alarm_type(alarm).into(),
    }
}

impl Etcd {
    pub(super) fn is_learner(&self, state: &State) -> bool {
        state
            .members()
            .and_then(|all| all.get(self.api.node.identity().node))
            .is_some_and(|it| it.part() == MemberPart::Learner)
    }

    /// The alarm of this master's lost values. It is in no log, and ends with the loss.
    fn loss_alarm(&self) -> Option<AlarmMember> {
        let node = &self.api.node;
        let alarm = AlarmMember { member_id: node.identity().node.0, alarm: AlarmType::Corrupt.into() };
        (node.view().lost_values() > 0).then_some(alarm)
    }

    pub(super) async fn status(&self, _: StatusRequest) -> Answer<StatusResponse> {
        let state = self.state().await?;
        let (_, node) = self.api.ask(pb::StatusRequest {}).await?;

        let alarms = state.alarms().map(|it| shown(&state, it)).chain(self.loss_alarm());
        let alarms =
            alarms.map(|it| format!("memberID:{} alarm:{} ", it.member_id, it.alarm().as_str_name()));
        let leaderless = (node.leader == 0).then(|| super::KeyError::NoLeader.text().to_owned());

        Ok(StatusResponse {
            header: self.header(state.revision().signed()),
            version: ETCD_VERSION.to_owned(),
            storage_version: ETCD_VERSION.to_owned(),
            db_size: state.bytes().cast_signed(),
            db_size_in_use: state.key_status().bytes_in_use.cast_signed(),
            db_size_quota: state.key_limits().quota_bytes.cast_signed(),
            leader: node.leader,
            raft_index: node.commit_index,
            raft_term: node.term,
            raft_applied_index: node.applied_index,
            errors: leaderless.into_iter().chain(alarms).collect(),
            is_learner: self.is_learner(&state),
        })
    }

    pub(super) async fn alarm(&self, request: AlarmRequest) -> Answer<AlarmResponse> {
        if request.action() != AlarmAction::Get {
            self.permit(|rights| rights.area(Mode::Write, Area::Members)).await?;
        }

        if request.action() == AlarmAction::Activate {
            if request.alarm() != AlarmType::Nospace {
                return Err(Status::invalid_argument(
                    "only NOSPACE can be activated: the masters find out the rest",
                ));
            }
            self.stop_puts(request.member_id).await?;
        }

        let state = self.newest_state().await?;
        // The alarm of the whole cluster goes with any member that has none of its own.
        let is_own = request.member_id != 0 && state.alarms().any(|it| it.node == request.member_id);
        let mut alarms = Vec::new();
        for alarm in state.alarms().cloned().collect::<Vec<_>>() {
            let is_of_type = request.alarm() == alarm_type(&alarm);
            match (request.action(), alarm.node) {
                (AlarmAction::Deactivate, 0) if is_of_type && !is_own => self.quota_alarm(false).await?,
                (AlarmAction::Deactivate, node) if is_of_type && node == request.member_id => {
                    self.change(|request_id| pb::DisarmAlarmRequest { request_id, node })
                        .await
                        .map_err(status)?;
                }
                (AlarmAction::Get | AlarmAction::Activate, _)
                    if is_of_type || request.alarm() == AlarmType::None => {}
                _ => continue,
            }
            alarms.push(shown(&state, &alarm));
        }
        if request.action() == AlarmAction::Get && request.alarm() != AlarmType::Nospace {
            alarms.extend(self.loss_alarm());
        }

        Ok(AlarmResponse { header: self.header(state.revision().signed()), alarms })
    }

    async fn quota_alarm(&self, raised: bool) -> Answer<()> {
        self.call(pb::KeysRequest { call: Some(Call::QuotaAlarm(raised)) }, Repeat::Harmless).await.map(drop)
    }

    /// Raises the alarm NOSPACE for a member. If that is none, or has another alarm, it is raised for the whole cluster.
    async fn stop_puts(&self, node: u64) -> Answer<()> {
        if node != 0 && self.standing().level >= MEMBER_QUOTA_ALARMS_LEVEL {
            let request = pb::RaiseAlarmRequest { alarm: Some(operator_alarm(Some(NodeId(node)))) };
            self.as_master().ask(&request, Repeat::Harmless).await.map_err(status)?;

            if self.newest_state().await?.alarms().any(|it| it.node == node && it.kind() == AlarmKind::Quota)
            {
                return Ok(());
            }
        }
        self.quota_alarm(true).await
    }

    pub(super) async fn move_leader(&self, request: MoveLeaderRequest) -> Answer<MoveLeaderResponse> {
        match self.ask(&pb::TransferLeaderRequest { to: request.target_id, from: 0 }, Repeat::Harmless).await
        {
            Ok(_) => Ok(MoveLeaderResponse::default()),
            Err(refusal)
                if matches!(
                    refusal.refusal.code(),
                    RefusalCode::Unavailable | RefusalCode::Denied | RefusalCode::Unauthenticated
                ) =>
            {
                Err(status(refusal))
            }
            Err(_) => Err(Status::failed_precondition("etcdserver: bad leader transferee")),
        }
    }

    pub(super) async fn hash(&self, _: HashRequest) -> Answer<HashResponse> {
        self.hash_kv(HashKvRequest::default())
            .await
            .map(|it| HashResponse { header: it.header, hash: it.hash })
    }

    pub(super) async fn hash_kv(&self, HashKvRequest { revision }: HashKvRequest) -> Answer<HashKvResponse> {
        self.permit(|rights| rights.root()).await?;

        let state = self.state().await?;
        let newest = state.revision().signed();
        let compacted = state.key_status().compacted.signed();
        Ok(HashKvResponse {
            header: self.header(newest),
            hash: self.run_blocking(move || state.hash_of_keys(revision)).await?.map_err(error)?,
            compact_revision: if compacted == 0 { -1 } else { compacted },
            hash_revision: if revision > 0 { revision } else { newest },
        })
    }

    /// Streams a backup: a file of etcd's under `quorate etcd`, and otherwise one of Quorate's own.
    pub(super) async fn snapshot(&self, _: SnapshotRequest) -> Answer<BoxStream<SnapshotResponse>> {
        self.permit(|rights| rights.root()).await?;
        if !self.keeps_etcd_formats() {
            return self.own_snapshot().await;
        }

        self.has_level().await?;
        let parts = backup::start_as(&self.api, Format::Etcd).await?.map_ok(|Part { data, remaining }| {
            SnapshotResponse {
                blob: data.into(),
                remaining_bytes: remaining,
                version: ETCD_VERSION.to_owned(),
                header: None,
            }
        });
        Ok(parts.boxed())
    }

    /// Streams a snapshot, padded to whole blocks and followed by its SHA-256: `etcdctl` keeps no other file.
    async fn own_snapshot(&self) -> Answer<BoxStream<SnapshotResponse>> {
        let expected = self.newest_state().await?.bytes();

        let begun = (backup::start(&self.api, Format::Bare).await?, Sha256::new(), 0);
        let parts = stream::try_unfold(Some(begun), move |open| async move {
            let Some((mut parts, mut hash, mut sent)) = open else { return Ok(None) };
            let part = SnapshotResponse { version: ETCD_VERSION.to_owned(), ..Default::default() };
            let Some(pb::SnapshotPart { data: blob }) = parts.try_next().await? else {
                let mut blob = frames::padding(sent);
                blob.extend_from_slice(&hash.chain_update(&blob).finalize());
                return Ok(Some((SnapshotResponse { blob: blob.into(), ..part }, None)));
            };

            hash.update(&blob);
            sent += blob.len() as u64;
            let remaining_bytes = expected.saturating_sub(sent).max(1);
            Ok(Some((SnapshotResponse { blob, remaining_bytes, ..part }, Some((parts, hash, sent)))))
        });
        Ok(parts.boxed())
    }
}
