//! The list of all calls, with their paths in gRPC and in the JSON gateway.

use super::{Answer, Etcd, error};
use crate::{
    master::services::BoxStream,
    shared::{limits::ETCD_LEADERLESS, rt::Instant},
};
use bytes::{BufMut as _, Bytes};
use futures::{FutureExt as _, Stream, StreamExt as _, future::BoxFuture, stream};
use quorate_core::key_error::KeyError;
use quorate_proto::wire::Wire;
use std::{sync::Arc, task::Poll};
use tonic::Status;

/// The size of the prefix of each gRPC message: a flag for compression, and the length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// The messages of an answer, each behind its prefix.
pub(crate) enum Reply {
    One(Bytes),
    /// Each item is a message, or a piece of one. The first piece has the whole prefix.
    Many(BoxStream<Bytes>),
}

/// The gRPC prefix of a message of `length` bytes, in a buffer with capacity for `room` more bytes.
pub(crate) fn prefix(length: usize, room: usize) -> Answer<Vec<u8>> {
    let too_large = |_| {
        Status::resource_exhausted(format!(
            "the answer has {length} bytes, and a message less than 2 GiB: set a limit"
        ))
    };
    let length = i32::try_from(length).map_err(too_large)?;

    let mut bytes = Vec::with_capacity(PREFIX_BYTES + room);
    bytes.put_u8(0);
    bytes.put_i32(length);
    Ok(bytes)
}

/// Encodes a message behind its gRPC prefix.
pub(crate) fn framed(message: &impl Wire) -> Answer<Bytes> {
    let length = message.encoded_len();
    let mut bytes = prefix(length, length)?;
    message.append_to(&mut bytes);
    Ok(bytes.into())
}

fn decode<M: Wire>(bytes: Answer<Bytes>) -> Answer<M> {
    M::decode(bytes?).map_err(|error| Status::invalid_argument(format!("the request: {error}")))
}

/// Returns the only request of a call. Reads the stream to its end: a stream that is dropped earlier is reset, which some clients
/// take for a failure.
async fn only(mut requests: BoxStream<Bytes>) -> Answer<Bytes> {
    let first = requests.next().await.transpose()?;
    match (first, requests.next().await.transpose()?) {
        (Some(request), None) => Ok(request),
        _ => Err(Status::invalid_argument("this call takes exactly one request")),
    }
}

fn many<M: Wire>(messages: impl Stream<Item = Answer<M>> + Send + 'static) -> Reply {
    Reply::Many(messages.map(|message| framed(&message?)).boxed())
}

pub(crate) struct Method {
    pub(crate) service: &'static str,
    pub(crate) name: &'static str,
    /// The paths in the JSON gateway, below `/v3/`.
    pub(crate) routes: &'static [&'static str],
    handler: fn(Arc<Etcd>, BoxStream<Bytes>) -> BoxFuture<'static, Answer<Reply>>,
}

macro_rules! methods {
    ($($service:literal { $($kind:ident $name:ident $($route:literal)* => $handler:ident,)* })*) => {
        pub(crate) static METHODS: &[Method] = &[$($(Method {
            service: $service,
            name: stringify!($name),
            routes: &[$($route),*],
            handler: |etcd, requests| async move { methods!(@$kind etcd.$handler(requests)) }.boxed(),
        },)*)*];
    };
    (@pieces $etcd:ident.$handler:ident($requests:ident)) => { $etcd.$handler(decode(only($requests).await)?).await };
    (@unary $($call:tt)*) => { framed(&methods!(@pieces $($call)*)?).map(Reply::One) };
    (@server_stream $($call:tt)*) => { methods!(@pieces $($call)*).map(many) };
    (@bidi_pieces $etcd:ident.$handler:ident($requests:ident)) => { $etcd.$handler($requests.map(decode).boxed()).await };
    (@bidi_stream $($call:tt)*) => { methods!(@bidi_pieces $($call)*).map(many) };
}

methods! {
    "etcdserverpb.KV" {
        pieces Range "kv/range" => range,
        unary Txn "kv/txn" => txn,
        unary Put "kv/put" => put,
        unary DeleteRange "kv/deleterange" => delete_range,
        unary Compact "kv/compaction" => compact,
        server_stream RangeStream => range_stream,
    }
    "etcdserverpb.Watch" {
        bidi_pieces Watch "watch" => watch_for_client,
    }
    "etcdserverpb.Lease" {
        unary LeaseGrant "lease/grant" => grant,
        unary LeaseRevoke "lease/revoke" "kv/lease/revoke" => revoke,
        bidi_stream LeaseKeepAlive "lease/keepalive" => keep_alive,
        unary LeaseTimeToLive "lease/timetolive" "kv/lease/timetolive" => time_to_live,
        unary LeaseLeases "lease/leases" "kv/lease/leases" => leases,
    }
    "etcdserverpb.Cluster" {
        unary MemberList "cluster/member/list" => member_list,
        unary MemberAdd "cluster/member/add" => member_add,
        unary MemberRemove "cluster/member/remove" => member_remove,
        unary MemberUpdate "cluster/member/update" => member_update,
        unary MemberPromote "cluster/member/promote" => member_promote,
    }
    "etcdserverpb.Maintenance" {
        unary Status "maintenance/status" => status,
        unary Alarm "maintenance/alarm" => alarm,
        unary Defragment "maintenance/defragment" => defragment,
        unary Hash "maintenance/hash" => hash,
        unary HashKV "maintenance/hashkv" => hash_kv,
        server_stream Snapshot "maintenance/snapshot" => snapshot,
        unary MoveLeader "maintenance/transfer-leadership" => move_leader,
    }
    "etcdserverpb.Auth" {
        unary AuthStatus "auth/status" => auth_status,
        unary Authenticate "auth/authenticate" => authenticate,
        unary AuthEnable "auth/enable" => auth_enable,
        unary AuthDisable "auth/disable" => auth_disable,
        unary UserAdd "auth/user/add" => user_add,
        unary UserGet "auth/user/get" => user_get,
        unary UserList "auth/user/list" => user_list,
        unary UserDelete "auth/user/delete" => user_delete,
        unary UserChangePassword "auth/user/changepw" => user_change_password,
        unary UserGrantRole "auth/user/grant" => user_grant_role,
        unary UserRevokeRole "auth/user/revoke" => user_revoke_role,
        unary RoleAdd "auth/role/add" => role_add,
        unary RoleGet "auth/role/get" => role_get,
        unary RoleList "auth/role/list" => role_list,
        unary RoleDelete "auth/role/delete" => role_delete,
        unary RoleGrantPermission "auth/role/grant" => role_grant_permission,
        unary RoleRevokePermission "auth/role/revoke" => role_revoke_permission,
    }
    "v3lockpb.Lock" {
        unary Lock "lock/lock" => lock,
        unary Unlock "lock/unlock" => unlock,
    }
    "v3electionpb.Election" {
        unary Campaign "election/campaign" => campaign,
        unary Proclaim "election/proclaim" => proclaim,
        unary Leader "election/leader" => leader,
        server_stream Observe "election/observe" => observe,
        unary Resign "election/resign" => resign,
    }
}

impl Method {
    /// Calls the method. `needs_leader`: the client would rather fail than wait at a master that has no leader.
    pub(crate) async fn call(
        &'static self,
        etcd: Arc<Etcd>,
        requests: BoxStream<Bytes>,
        needs_leader: bool,
    ) -> Answer<Reply> {
        let is_cut_off = needs_leader
            && etcd.standing().leaderless.is_some_and(|since| since + ETCD_LEADERLESS <= Instant::now());
        let reply = if is_cut_off {
            Err(error(KeyError::NoLeader))
        } else {
            (self.handler)(Arc::clone(&etcd), requests).await
        };

        let Ok(Reply::Many(mut messages)) = reply else { return reply };
        let mut end = async move { etcd.interrupted(needs_leader).await }.boxed().fuse();
        let until_interrupted = stream::poll_fn(move |context| match end.poll_unpin(context) {
            Poll::Ready(status) => Poll::Ready(Some(Err(status))),
            Poll::Pending => messages.poll_next_unpin(context),
        });
        Ok(Reply::Many(until_interrupted.boxed()))
    }
}
