//! The log and the snapshots of a simulated machine. Accesses take time, and the oracles see what becomes durable. If a
//! disk is halted because its process is about to be killed, the process never learns the result of its last write.

use super::{Simulation, metastore::disk::Mirror};
use crate::common::random::{Purpose, again, within};
use prost::bytes::Bytes;
use quorate_core::{
    contract::{LogPosition, Snapshot, Write},
    limits::piece,
    state::{State, StoredValues},
};
use quorate_net::{
    LoadError, LogWriter, SnapshotFiles,
    rt::{Duration, sleep},
    storage::{SnapshotStore, Storage},
};
use std::{future::pending, sync::Arc};

/// The error of an unreadable disk.
pub(super) const UNREADABLE: &str = "simulated: nothing can be read";

/// A part of a machine's storage that is owned by one thread of its runtime.
#[derive(Clone)]
pub(super) struct Watched<T> {
    pub(super) inner: T,
    pub(super) place: usize,
    pub(super) simulation: Simulation,
    /// The disk below it, in external mode.
    pub(super) mirror: Option<Arc<Mirror>>,
}

impl<T> Watched<T> {
    /// How long the next access takes, before and after it has its effect.
    fn latency(&self) -> (Duration, Duration) {
        let mut world = self.simulation.world();
        world.masters[self.place].accesses += 1;
        let luck = world.draw(Purpose::DiskLatency, &[self.place as u64, world.masters[self.place].accesses]);

        let slow = world.masters[self.place].slow_us();
        let whole = within(luck, world.plan.disk.sync_min_us, world.plan.disk.sync_max_us).max(slow);
        let before = within(again(luck, 1), 0, whole);
        (Duration::from_micros(before), Duration::from_micros(whole - before))
    }

    /// Waits until an access has its effect. Returns how long it takes after that.
    async fn begins(&self) -> Duration {
        let (before, after) = self.latency();
        sleep(before).await;
        self.simulation.disk_moves(self.place).await;
        after
    }

    /// In external mode, waits until the etcd has all that was written.
    async fn flush(&self) -> Result<(), String> {
        match &self.mirror {
            Some(mirror) => mirror.flush().await,
            None => Ok(()),
        }
    }

    /// Whether the disk is unreadable.
    fn is_unreadable(&self) -> bool {
        let mut world = self.simulation.world();
        let unreadable = !world.masters[self.place].troubles.unreadable.is_empty();
        if unreadable {
            world.count("a snapshot could not be read");
        }
        unreadable
    }

    /// Returns the result of an access. Never returns if the access failed because the disk was halted.
    async fn told<R, E>(&self, result: Result<R, E>) -> Result<R, E> {
        let halted = self.simulation.world().masters[self.place].halted;
        if result.is_err() && halted {
            return pending().await;
        }
        result
    }
}

impl LogWriter for Watched<Storage> {
    async fn write(&mut self, batch: &[Write]) -> Result<(), String> {
        let after = self.begins().await;
        self.simulation.world().commits.begins(self.place, batch);
        let result = Storage::write(&mut self.inner, batch);
        self.flush().await?;
        if result.is_ok() {
            self.simulation.durable(self.place, batch);
        }
        sleep(after).await;
        self.told(result).await.map_err(|error| error.to_string())
    }

    fn is_tail_uncertain(&self) -> bool {
        self.inner.is_tail_uncertain()
    }
}

impl SnapshotFiles for Watched<SnapshotStore> {
    fn are_damaged(&self) -> bool {
        SnapshotFiles::are_damaged(&self.inner)
    }

    async fn save(
        &mut self,
        snapshot: &Snapshot,
        chunk_bytes: usize,
        wanted: impl Fn() -> bool + Send,
    ) -> Result<bool, String> {
        let after = self.begins().await;
        let result = SnapshotFiles::save(&mut self.inner, snapshot, chunk_bytes, wanted).await;
        self.flush().await?;
        sleep(after).await;
        match &result {
            Ok(true) => self.simulation.world().count("snapshot saved"),
            Ok(false) => self.simulation.world().count("no room for a snapshot"),
            Err(_) => {}
        }
        self.told(result).await
    }

    async fn store_chunk(
        &mut self,
        at: LogPosition,
        number: u64,
        data: Bytes,
        last: bool,
    ) -> Result<bool, LoadError> {
        let after = self.begins().await;
        let result = SnapshotFiles::store_chunk(&mut self.inner, at, number, data, last).await;
        self.flush().await.map_err(LoadError::Unreadable)?;
        sleep(after).await;
        if last && result.is_ok() {
            self.simulation.world().count("snapshot received");
        }
        self.told(result).await
    }

    async fn read_chunk(&mut self, at: LogPosition, number: u64) -> Result<Option<(Bytes, bool)>, String> {
        let after = self.begins().await;
        sleep(after).await;
        if self.is_unreadable() {
            return Err(UNREADABLE.to_owned());
        }
        SnapshotFiles::read_chunk(&mut self.inner, at, number).await
    }

    async fn load(&mut self, at: LogPosition) -> Result<Option<State>, LoadError> {
        let after = self.begins().await;
        sleep(after).await;
        if self.is_unreadable() {
            return Err(LoadError::Unreadable(UNREADABLE.to_owned()));
        }
        SnapshotFiles::load(&mut self.inner, at).await
    }

    fn checkpoint_bytes(&self) -> Option<u64> {
        self.inner.checkpoint_bytes()
    }

    fn take_stored(&mut self) -> Option<StoredValues> {
        self.inner.take_stored().inspect(|_| self.simulation.world().count("checkpoint saved"))
    }

    fn sweep(&mut self) -> Result<bool, String> {
        SnapshotFiles::sweep(&mut self.inner)
    }
}

impl Simulation {
    fn durable(&self, place: usize, batch: &[Write]) {
        let mut world = self.world();
        let world = &mut *world;
        world.commits.durable(&mut world.ledger, place, batch);
        let now_holds = world.commits.image(place).brief();
        world.event(&format!("m{}", place + 1), "write", || now_holds);

        world.rehearse_power_loss(place, batch);
        world.check_claims();
        world.check_lock_holders();
        world.follow_members();

        world.count_forgotten_names();
        if batch.len() > piece(usize::MAX) {
            world.count("disk: a backlog shares a sync although pieces are smaller");
        }
    }
}
