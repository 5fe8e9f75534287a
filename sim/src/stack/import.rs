//! `quorate import etcd`, with the simulated cluster as the etcd. The target is a cluster of one master, on the importer's machine.

use super::{
    Simulation,
    clients::connect,
    etcd::logins::{password_of, usual_login},
    programs,
};
use crate::{
    oracle::{Invariant, reading::short},
    workloads::users,
};
use futures::TryStreamExt as _;
use quorate_core::{
    contract::{Config, FlowControl, MemberAddress},
    random::Rng,
    types::{ClusterId, NodeId},
};
use quorate_net::{
    Client, ClientError, ClientOptions, Credentials, NodeParts, RunningNode,
    import::{Batch, Import, ImportError, Imported, SourceConnector},
    rt::{Duration, Listener, Notify, random, timeout},
    start_node,
    storage::{Identity, MemoryDisk, Storage, StorageOptions},
};
use quorate_proto::{
    etcd::{
        AuthenticateRequest, CompactionRequest, KeyValue, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
        RangeRequest, TxnRequest,
    },
    v1::{KeysRequest, RefusalCode},
};
use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering::Relaxed},
};

const TARGET: &str = "127.0.0.1:7002";
const TARGET_PEER: &str = "127.0.0.1:7001";
/// The time to live of a lease that is revoked at the source after its key was copied.
const LEASE_SECONDS: i64 = 8;
/// A key that only the target has.
const CLIENTS_KEY: &str = "of a client";

async fn keys_of(target: &Client) -> Result<Vec<KeyValue>, ClientError> {
    target.range(RangeRequest::prefix("")).await?.map_ok(|page| page.kvs).try_concat().await
}

impl Simulation {
    /// Runs one import, and checks what it has copied.
    pub(super) async fn import(self, place: usize, luck: u32, leave: Arc<Notify>) {
        let draws = &mut Rng::new(luck.into(), 0);
        let master = self.start_target().await;
        let target =
            Client::with_credentials(&[TARGET.to_owned()], ClientOptions::default(), Credentials::default());
        let target = target.expect("the address is valid");

        let acknowledged = AtomicI64::new(0);
        let follows_for = Duration::from_millis(draws.range(0, 4_000));
        let cut_over = async {
            timeout(follows_for, leave.notified()).await;
            acknowledged.store(self.overwrite().await, Relaxed);
        };
        let batch = Batch {
            keys: draws.range(1, 12) as usize,
            bytes: [40, 300, 100_000][draws.range(0, 2) as usize],
        };

        let cut_over = (draws.range(0, 3) > 0).then_some(cut_over);
        let is_used = draws.range(0, 2) == 0 && self.interrupt_an_import(&target, batch, draws).await;

        let imported = self.copy(target.clone(), batch, cut_over).await;
        self.world().event(&programs::name(place), "imported", || format!("{imported:?}"));

        if is_used && let Ok(found) = keys_of(&target).await {
            let is_kept = found.iter().any(|item| item.key == CLIENTS_KEY);
            self.world()
                .ledger
                .check(Invariant::ImportWhole, is_kept, || "an import has deleted a client's key".to_owned());
        }

        match imported {
            Ok(imported) => _ = self.check_target(&target, imported, acknowledged.load(Relaxed)).await,
            // Faults make a request fail, but none makes it invalid.
            Err(
                error @ (ImportError::CountsDiffer { .. }
                | ImportError::Client(ClientError::Refused { code: RefusalCode::Invalid, .. })),
            ) => {
                self.world().fail(Invariant::ImportWhole, error.to_string());
            }
            Err(_) => self.world().count("an import has failed"),
        }
        master.shutdown().await;
    }

    async fn start_target(&self) -> RunningNode {
        let address = MemberAddress { peer: TARGET_PEER.to_owned(), client: TARGET.to_owned() };
        let config = Config {
            cluster: ClusterId(u64::MAX),
            members: [(NodeId(1), address)].into(),
            joins: false,
            flow: FlowControl::default(),
            ..self.world().config(0)
        };

        let identity = Identity::new(config.cluster, config.node, config.storage);
        let opened =
            Storage::open(Arc::new(MemoryDisk::new()), identity, StorageOptions { segment_bytes: 64 << 10 });
        let (mut log, recovered) = opened.expect("the disk is empty");

        let parts = NodeParts {
            config,
            recovered,
            seed: random(),
            helper: log.helper(),
            snapshots: log.snapshots(),
            log,
            peer_listener: Listener::bind(TARGET_PEER).await.expect("the machine has just started"),
            client_listener: Listener::bind(TARGET).await.expect("the machine has just started"),
            tape: None,
        };
        start_node(parts).expect("the settings are those of the other masters")
    }

    /// A client of the source, beside the import.
    fn source_client(&self) -> Client {
        let login = usual_login(&self.world().plan);
        connect(self, &ClientOptions::default(), login)
    }

    /// Writes a key of the source under a new lease. Returns the lease, unless that has failed.
    async fn write_leased(&self) -> Result<i64, ClientError> {
        let client = self.source_client();
        let id = (random() >> 2).cast_signed() + 1;
        client.call(KeysRequest::from(LeaseGrantRequest { id, ttl: LEASE_SECONDS }).once()).await?;

        let put = PutRequest { lease: id, ..PutRequest::of("import/leased", id.to_string()) };
        client.call(KeysRequest::from(TxnRequest::of(put)).once()).await?;
        Ok(id)
    }

    /// Gives one key of the source a new value. Returns the revision; 0 if the write is not acknowledged.
    async fn overwrite(&self) -> i64 {
        let written = self.source_client().put("etcd/last", random().to_string()).await;
        written.map_or(0, |it| it.revision.cast_signed())
    }

    fn source_connector(&self) -> SourceConnector {
        let world = self.world();
        let root = users::root(&world.plan).map(|root| root.user.clone());
        SourceConnector {
            endpoints: world.endpoints(),
            options: ClientOptions::default(),
            credentials: Credentials::default(),
            user: root.map(|name| AuthenticateRequest { password: password_of(&name), name }),
            patience: Duration::from_secs(3),
            on_outage: |_| (),
        }
    }

    /// Kills an import at any point of its copy. Returns whether a client has then written to the target.
    async fn interrupt_an_import(&self, target: &Client, batch: Batch, draws: &mut Rng) -> bool {
        self.overwrite().await;
        if let Ok((mut import, _)) = Import::begin(self.source_connector(), target.clone(), batch).await {
            timeout(Duration::from_millis(draws.range(0, 150)), import.copy()).await;
            self.world().count("an import was interrupted");
        }
        if draws.range(0, 2) == 0 {
            return false;
        }

        let Ok(written) = target.put(CLIENTS_KEY, "kept").await else { return false };
        if draws.range(0, 2) > 0 {
            let compaction = CompactionRequest { revision: written.revision.cast_signed(), physical: true };
            let _compacted = target.call(KeysRequest::from(compaction).once()).await;
        }
        true
    }

    async fn copy(
        &self,
        target: Client,
        batch: Batch,
        cut_over: Option<impl Future<Output = ()>>,
    ) -> Result<Imported, ImportError> {
        let lease = if random().is_multiple_of(2) { self.write_leased().await.ok() } else { None };

        // A key changes behind the revision that is copied, and before it is read.
        self.overwrite().await;
        let (mut import, _) = Import::begin(self.source_connector(), target, batch).await?;
        self.overwrite().await;

        import.copy().await?;
        if let Some(cut_over) = cut_over {
            import.follow(cut_over, || ()).await?;
        }

        // Over a slow link, leases of the copied keys may end before they are read.
        self.wait_ms([0, 0, 1_500][random() as usize % 3]).await;
        if let Some(id) = lease {
            let _revoked =
                self.source_client().call(KeysRequest::from(LeaseRevokeRequest { id }).once()).await;
        }
        import.finish().await
    }

    /// Compares the target with the model of the source. `acknowledged`: a revision that the import must have reached.
    async fn check_target(
        &self,
        target: &Client,
        imported: Imported,
        acknowledged: i64,
    ) -> Result<(), ClientError> {
        // Leases first: a key that is still there afterwards needed its lease then.
        let leases = target.leases().await?;
        let found = keys_of(target).await?;

        let mut world = self.world();
        world.count("an import was compared");
        let mut wanted = world.commits.reference.etcd.all_at(imported.revision);
        // A lease may have expired at the target since.
        wanted.retain(|key| key.lease == 0 || found.iter().any(|it| it.lease == key.lease));

        let without_lease = found.iter().find(|it| it.lease != 0 && !leases.contains(&it.lease));
        let is_whole = imported.revision >= acknowledged && found == wanted && without_lease.is_none();
        world.ledger.check(Invariant::ImportWhole, is_whole, || {
            let differs = wanted.iter().find(|it| !found.contains(it)).or(found.iter().find(|it| !wanted.contains(it)));
            format!(
                "{imported:?}, where revision {acknowledged} was acknowledged; different is {}, and without its lease {}",
                short(&differs),
                short(&without_lease)
            )
        });
        Ok(())
    }
}
