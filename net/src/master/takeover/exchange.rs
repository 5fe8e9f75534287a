//! Offers a member's data on its peer port, and fetches that of another member.

use super::{
    Candidate, TakeoverError,
    choice::{Choice, choose},
    cluster_id, position,
};
use crate::{
    Credentials,
    client::ask_peer,
    master::{driver::NodeHandle, services::BoxStream},
    shared::{
        limits::{BACKUP_STALL, CALL_TIMEOUT, STREAM_QUEUE, TAKEOVER_POLL, VALUE_FILE_BYTES},
        rt::{self, lock, mpsc},
    },
    storage::{
        Disk, Identity,
        disk::remove_if_there,
        frames::{FrameWriter, SnapshotHeader},
        saved::read_saved_in_place,
    },
};
use futures::{StreamExt as _, future::join_all};
use pb::{takeover_client::TakeoverClient, takeover_server::Takeover};
use quorate_core::{limits::SNAPSHOT_CHUNK_BYTES, state::State, types::NodeId};
use quorate_proto::v1 as pb;
use std::sync::{Arc, Mutex};
use tonic::{Code, Request, Response, Status};

/// Where fetched data is kept until it is installed.
const FETCHED: &str = "taken-over-state.tmp";

/// Removes that file when no state reads from it any more.
struct Fetched(Arc<dyn Disk>);

impl Drop for Fetched {
    fn drop(&mut self) {
        if let Err(error) = remove_if_there(&*self.0, FETCHED) {
            tracing::warn!(%error, "the fetched data of another member stays on the disk");
        }
    }
}

/// The service on the peer port. It has nothing to offer unless the master waits to found a cluster of etcd's data.
#[derive(Clone, Debug)]
pub(crate) struct TakeoverService {
    node: NodeHandle,
    offer: Arc<Mutex<Option<pb::TakeoverOffer>>>,
}

impl TakeoverService {
    pub(crate) fn new(node: NodeHandle) -> Self {
        Self { node, offer: Arc::default() }
    }

    pub(crate) fn set(&self, offer: Option<pb::TakeoverOffer>) {
        *lock(&self.offer) = offer;
    }

    fn offer(&self) -> Result<pb::TakeoverOffer, Status> {
        let none =
            || Status::failed_precondition("its master does not wait to begin with the data of an etcd");
        lock(&self.offer).clone().ok_or_else(none)
    }
}

/// Sends a state as the bytes of a snapshot file, until the receiver leaves or stalls. Blocks its thread while it reads values.
async fn send(header: SnapshotHeader, state: State, parts: mpsc::Sender<Result<pb::SnapshotPart, Status>>) {
    let is_sent = async |part: Result<Vec<u8>, Status>| {
        let is_data = part.is_ok();
        let part = part.map(|data| pb::SnapshotPart { data: data.into() });
        matches!(rt::timeout(BACKUP_STALL, parts.send(part)).await, Some(Ok(()))) && is_data
    };

    let (mut writer, begin) = FrameWriter::begin(&header);
    if !is_sent(Ok(begin)).await {
        return;
    }
    for chunk in state.try_encode_in(SNAPSHOT_CHUNK_BYTES) {
        let framed = chunk.map(|chunk| writer.chunk(&chunk).expect("a chunk is within its limit"));
        if !is_sent(framed.map_err(|error| Status::data_loss(error.to_string()))).await {
            return;
        }
    }
    is_sent(Ok(writer.finish())).await;
}

#[tonic::async_trait]
impl Takeover for TakeoverService {
    type FetchStream = BoxStream<pb::SnapshotPart>;

    async fn get_offer(
        &self,
        _: Request<pb::GetTakeoverOfferRequest>,
    ) -> Result<Response<pb::TakeoverOffer>, Status> {
        Ok(Response::new(self.offer()?))
    }

    async fn fetch(
        &self,
        request: Request<pb::FetchTakeoverRequest>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        if request.get_ref().cluster != self.offer()?.cluster {
            return Err(Status::failed_precondition("it has taken newer data meanwhile"));
        }

        // The cluster has not begun, so the node's state is still the offered one. Its file may be a checkpoint by now.
        let snapshot = self.node.snapshot().await.map_err(|refused| Status::unavailable(refused.message))?;
        let own = self.node.identity();
        let header =
            SnapshotHeader { identity: Identity::new(own.cluster, own.node, own.storage), at: snapshot.at };

        let (sender, parts) = mpsc::channel(STREAM_QUEUE);
        rt::dedicated("quorate-offer", send(header, snapshot.state, sender))
            .map_err(|error| Status::resource_exhausted(format!("cannot start a thread: {error}")))?;
        Ok(Response::new(rt::stream_of(parts).boxed()))
    }
}

/// Asks the other members until all answer, and one has newer data than `own`. Returns the address and the offer of the newest.
///
/// # Errors
/// A member's data cannot be of the same history, or the others have begun without this data.
pub async fn newer_offer(
    node: NodeId,
    own: &pb::TakeoverOffer,
    credentials: &Credentials,
) -> Result<(String, pb::TakeoverOffer), TakeoverError> {
    let mut reported = Vec::new();

    loop {
        let missing = match ask_all(node, own, Some(own.cluster), credentials).await? {
            Round::Newer(address, offer) => return Ok((address, offer)),
            Round::Waits(missing) => missing,
        };

        if missing != reported && !missing.is_empty() {
            tracing::info!(
                missing = missing.join(", "),
                "waits until Quorate runs in the place of every member of the etcd"
            );
        }
        reported = missing;
        rt::sleep(TAKEOVER_POLL).await;
    }
}

/// Asks the other members once, for a member that has not made this offer yet.
///
/// # Errors
/// As [`newer_offer`].
pub async fn rehearse_offer(
    node: NodeId,
    own: &pb::TakeoverOffer,
    credentials: &Credentials,
) -> Result<(), TakeoverError> {
    ask_all(node, own, None, credentials).await.map(drop)
}

/// What one question to all other members has brought.
enum Round {
    /// An address, and its offer.
    Newer(String, pb::TakeoverOffer),
    /// The members without an offer, each with the reason.
    Waits(Vec<String>),
}

/// `founded`: the cluster that may have begun with this member.
async fn ask_all(
    node: NodeId,
    own: &pb::TakeoverOffer,
    founded: Option<u64>,
    credentials: &Credentials,
) -> Result<Round, TakeoverError> {
    let members = Vec::from_iter(own.members.iter().filter(|it| it.id != node.0));
    let others = Vec::from_iter(members.iter().map(|it| &it.peer_address));
    let answers = join_all(others.iter().map(|address| ask(address, credentials))).await;

    let mut missing = Vec::new();
    for (address, answer) in others.iter().zip(&answers) {
        match answer {
            Ok(_) => {}
            Err(_) if has_begun_another(founded, address, credentials).await => {
                return Err(TakeoverError::LeftBehind);
            }
            Err(why) => missing.push(format!("{address} ({why})")),
        }
    }

    let offers = Vec::from_iter(members.iter().copied().zip(answers.into_iter().map(Result::ok)));
    let offer = |place: usize| offers[place].1.clone().expect("a choice names a member that has answered");
    match choose(own, &offers) {
        Choice::Keep => Ok(Round::Waits(missing)),
        Choice::Take(place) => Ok(Round::Newer(others[place].clone(), offer(place))),
        Choice::Conflict(place) => Err(conflict(own, others[place], &offer(place))),
        Choice::RestoredAlone(place) => Err(restored_alone(own, others[place], &offer(place))),
    }
}

/// Whether the master at this address is in a cluster that has begun, other than `founded`.
async fn has_begun_another(founded: Option<u64>, address: &str, credentials: &Credentials) -> bool {
    let members = ask_peer(address, credentials, pb::ListMembersRequest { stale: true }).await;
    members.is_ok_and(|members| members.index > 0 && Some(members.cluster) != founded)
}

fn restored_alone(own: &pb::TakeoverOffer, address: &str, other: &pb::TakeoverOffer) -> TakeoverError {
    TakeoverError::Unfit(format!(
        "this member was restored from a backup of revision {}, and {address} is at revision {}: restore the same backup on every \
         member; or, if the others have gone on from it, start the etcd again until this one has caught up",
        own.revision, other.revision
    ))
}

fn conflict(own: &pb::TakeoverOffer, address: &str, other: &pb::TakeoverOffer) -> TakeoverError {
    let describe = |it: &pb::TakeoverOffer| {
        format!(
            "cluster {:x}, entry {} of term {}, revision {}",
            it.etcd_cluster, it.index, it.term, it.revision
        )
    };
    TakeoverError::Unfit(format!(
        "the data of the members is not of one history: {address} has {}, and this one has {}; nothing was begun, so start the etcd \
         again, and compare its members with `etcdctl endpoint hashkv --cluster`",
        describe(other),
        describe(own)
    ))
}

async fn ask(address: &str, credentials: &Credentials) -> Result<pb::TakeoverOffer, String> {
    let mut client = TakeoverClient::new(credentials.channel(address, CALL_TIMEOUT)?);
    match rt::timeout(CALL_TIMEOUT, client.get_offer(pb::GetTakeoverOfferRequest {})).await {
        Some(Ok(offer)) => Ok(offer.into_inner()),
        Some(Err(status)) if status.code() == Code::FailedPrecondition => Err(status.message().to_owned()),
        Some(Err(_)) | None => Err("no master answers there".to_owned()),
    }
}

/// Fetches the data of an offer through a temporary file on `disk`, and checks it.
///
/// # Errors
/// Why it did not arrive whole. Nothing else in the directory has changed.
pub async fn fetch(
    address: &str,
    credentials: &Credentials,
    offer: pb::TakeoverOffer,
    disk: &Arc<dyn Disk>,
) -> Result<Candidate, String> {
    let fetched = Arc::new(Fetched(Arc::clone(disk)));
    copy(address, credentials, offer.cluster, disk).await?;

    let beside = Arc::clone(disk);
    let read = move |offset, length| fetched.0.read(FETCHED, offset, length);
    let saved = on_disk(disk, move |_| {
        read_saved_in_place(FETCHED, read, beside, VALUE_FILE_BYTES).map_err(|error| error.to_string())
    });

    let saved = saved.await?;
    if cluster_id(&offer, &saved.state).0 != offer.cluster
        || saved.header.at != position(&offer, &saved.state)
    {
        return Err("the data is not what was offered".to_owned());
    }
    Ok(Candidate { offer, state: saved.state })
}

async fn copy(
    address: &str,
    credentials: &Credentials,
    cluster: u64,
    disk: &Arc<dyn Disk>,
) -> Result<(), String> {
    let stalled = || format!("nothing came within {BACKUP_STALL:?}");
    let failed = |status: Status| status.message().to_owned();

    let mut client = TakeoverClient::new(credentials.channel(address, CALL_TIMEOUT)?);
    let parts = rt::timeout(BACKUP_STALL, client.fetch(pb::FetchTakeoverRequest { cluster })).await;
    let mut parts = parts.ok_or_else(stalled)?.map_err(failed)?.into_inner();

    let create = |disk: &dyn Disk| remove_if_there(disk, FETCHED).and_then(|_| disk.create(FETCHED));
    on_disk(disk, move |disk| create(disk).map_err(|error| error.to_string())).await?;
    while let Some(part) =
        rt::timeout(BACKUP_STALL, parts.message()).await.ok_or_else(stalled)?.map_err(failed)?
    {
        on_disk(disk, move |disk| disk.append(FETCHED, &part.data).map_err(|error| error.to_string()))
            .await?;
    }
    Ok(())
}

async fn on_disk<T: Send + 'static>(
    disk: &Arc<dyn Disk>,
    work: impl FnOnce(&dyn Disk) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let disk = Arc::clone(disk);
    rt::blocking(move || work(&*disk)).await.ok_or("the master stops")?
}
