//! Contenders for a lock, through the services `Lock` and `Election`. They give up, try again at other masters, and unlock.

use super::{
    connection::Connections,
    queue::{LOCK, holder},
};
use crate::{
    oracle::Invariant,
    stack::{SimulatedClient, Simulation},
};
use bytes::Bytes;
use quorate_core::random::Rng;
use quorate_net::rt::{Duration, Tasks, sleep};
use quorate_proto::{
    etcd::{
        CampaignRequest, LeaderKey, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
        LockRequest, ProclaimRequest, ResignRequest, UnlockRequest, election_client::ElectionClient,
        lease_client::LeaseClient, lock_client::LockClient,
    },
    v1 as pb,
};
use tonic::{Code, Status};

/// How long a contender waits for the lock, in milliseconds. The short times end a call while it joins the queue.
const PATIENCE_MS: [u64; 6] = [2, 10, 40, 300, 1_500, 3_000];
const TRIES: usize = 3;
const RENEW: Duration = Duration::from_millis(500);
/// How long the other calls may take.
const CALL: Duration = Duration::from_secs(2);
/// In a healthy cluster the lock passes on within this time.
const PASSES_WITHIN: Duration = Duration::from_secs(20);
/// The leases of that check, in seconds: none ends during it.
const PASSING_TTL: i64 = 200;

/// One client with one lease.
struct Contender {
    simulation: Simulation,
    name: String,
    connections: Connections,
    lease: i64,
}

impl Contender {
    async fn with_lease(client: &SimulatedClient, ttl: i64) -> Result<Self, Status> {
        let mut connections = client.connections.clone();
        let mut leases = LeaseClient::new(connections.connection());
        let lease = connections.answer(CALL, leases.lease_grant(LeaseGrantRequest { ttl, id: 0 })).await?.id;

        Ok(Self { simulation: client.simulation.clone(), name: client.name.clone(), connections, lease })
    }

    /// Waits for the lock with `Lock`. Returns its key.
    async fn lock(&mut self, patience: Duration) -> Result<Bytes, Status> {
        let mut locks = LockClient::new(self.connections.connection());
        let request = LockRequest { name: LOCK.into(), lease: self.lease };

        let won = self.connections.answer(patience, locks.lock(request)).await;
        self.tell(won.as_ref().map(|won| (&won.key, won.header.unwrap_or_default().revision)));
        Ok(won?.key)
    }

    /// Waits for the lock with `Campaign`.
    async fn campaign(&mut self, patience: Duration) -> Result<LeaderKey, Status> {
        let mut election = ElectionClient::new(self.connections.connection());
        let request =
            CampaignRequest { name: LOCK.into(), lease: self.lease, value: self.name.clone().into() };

        let won = self.connections.answer(patience, election.campaign(request)).await;
        let won = won.map(|won| (won.leader.unwrap_or_default(), won.header.unwrap_or_default().revision));
        self.tell(won.as_ref().map(|(leader, revision)| (&leader.key, *revision)));
        Ok(won?.0)
    }

    /// Shows the end of a wait to the oracle: the key that has won and the revision of the answer, or the error.
    fn tell(&self, outcome: Result<(&Bytes, i64), &Status>) {
        let mut world = self.simulation.world();
        let world = &mut *world;
        world.event(&self.name, "lock", || {
            format!("{:x}: {:?}", self.lease, outcome.map_err(Status::message))
        });

        let Ok((key, revision)) = outcome else { return world.count("a wait for a lock failed") };
        world.count("a lock was given");
        world.commits.queue.granted(
            &mut world.ledger,
            &world.commits.reference.etcd,
            self.lease,
            key,
            revision,
        );
    }

    async fn unlock(&mut self, key: Bytes) -> Result<(), Status> {
        let mut locks = LockClient::new(self.connections.connection());
        self.connections.answer(CALL, locks.unlock(UnlockRequest { key })).await.map(drop)
    }

    /// Takes the lock and holds it for a while. Sometimes it asks for it again meanwhile, and gives that call up.
    async fn take_turn(&mut self, draws: &mut Rng) -> Result<(), Status> {
        let mut patience = || Duration::from_millis(PATIENCE_MS[draws.range(0, 5) as usize]);
        let key = self.lock(patience()).await?;

        let again = patience();
        if again < RENEW {
            let _same_key = self.lock(again).await;
        }
        sleep(Duration::from_millis(draws.range(0, 300))).await;
        self.unlock(key).await
    }

    /// Leads the election for a while, with a few values.
    async fn lead(&mut self, draws: &mut Rng) -> Result<(), Status> {
        let leader = self.campaign(Duration::from_millis(PATIENCE_MS[draws.range(0, 5) as usize])).await?;
        let mut election = ElectionClient::new(self.connections.connection());

        for number in 0..draws.range(0, 3) {
            let value = format!("{} {number}", self.name).into();
            let proclaim = ProclaimRequest { leader: Some(leader.clone()), value };
            self.connections.answer(CALL, election.proclaim(proclaim)).await?;
        }

        let resign = election.resign(ResignRequest { leader: Some(leader) });
        self.connections.answer(CALL, resign).await.map(drop)
    }
}

impl SimulatedClient {
    /// Takes a lease, and tries a few times to hold the lock with it. Then the lease is left to expire.
    pub(in crate::stack) async fn contend(&mut self, draws: &mut Rng) {
        let Ok(mut contender) = Contender::with_lease(self, 2).await else {
            return self.connections.place += 1;
        };

        let client = self.client.clone();
        let renewal = pb::KeysRequest::from(LeaseKeepAliveRequest { id: contender.lease });
        let revocation = pb::KeysRequest::from(LeaseRevokeRequest { id: contender.lease });
        // Some lose their lease early, while they wait for the lock or hold it.
        let revokes_after = (draws.range(0, 3) == 0).then(|| Duration::from_millis(draws.range(0, 300)));

        let mut keeper = Tasks::default();
        keeper.spawn(async move {
            if let Some(time) = revokes_after {
                sleep(time).await;
                let _revoked = client.call(revocation).await;
            }
            loop {
                sleep(RENEW).await;
                let _renewed = client.call(renewal.clone()).await;
            }
        });

        let as_election = draws.range(0, 1) == 0;
        for _ in 0..TRIES {
            let done =
                if as_election { contender.lead(draws).await } else { contender.take_turn(draws).await };
            if done.is_ok() {
                break;
            }
        }
    }

    /// If the lock was used, checks that it passes on, at the first master of the core that serves all calls for that.
    pub(in crate::stack) async fn check_lock(&mut self) {
        if !self.simulation.world().commits.queue.is_used() {
            return;
        }

        let core = self.simulation.world().core();
        for place in core.masters {
            self.connections.place = place.into();
            // Only a first call that fails leaves no key in the queue.
            if let Ok(first) = Contender::with_lease(self, PASSING_TTL).await {
                let is_checked = self.pass_lock(first).await.is_ok();
                return self.simulation.world().count(if is_checked {
                    "a lock passed on"
                } else {
                    "a lock was not checked"
                });
            }
        }
        self.simulation.world().count("a lock was not checked");
    }

    /// Checks that the lock passes over a contender that has given up, to the next that waits. Fails if any other call does, so
    /// that nothing can be said.
    async fn pass_lock(&self, mut first: Contender) -> Result<(), Status> {
        let mut impatient = Contender::with_lease(self, PASSING_TTL).await?;
        let mut last = Contender::with_lease(self, PASSING_TTL).await?;

        let key = first.lock(PASSES_WITHIN).await?;
        let give_up = impatient.lock(CALL);
        let wait = async {
            sleep(CALL / 2).await;
            last.lock(PASSES_WITHIN).await
        };
        let unlock = async {
            sleep(CALL + RENEW).await;
            first.unlock(key).await
        };
        let (_, waited, unlocked) = futures::join!(give_up, wait, unlock);
        unlocked?;
        let is_stuck = match waited {
            Ok(_) => false,
            Err(status) if status.code() == Code::DeadlineExceeded => true,
            Err(status) => return Err(status),
        };

        // A key that was put twice, through a change of leader, may belong to an earlier call, and is left to its lease.
        let mut world = self.simulation.world();
        let keys = &world.commits.reference.etcd;
        let holder = holder(keys, keys.revision().cast_signed());

        world.ledger.check(
            Invariant::LockPasses,
            !is_stuck || holder.as_ref().is_some_and(|it| it.version > 1),
            || {
                format!(
                    "lease {:x} waits in vain; {:x} has given up, and first is {holder:?}",
                    last.lease, impatient.lease
                )
            },
        );
        Ok(())
    }
}
