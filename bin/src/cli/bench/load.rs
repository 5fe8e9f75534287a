//! The requests of the clients, and their rate.

use super::{Api, Kind, LoadArgs, etcd};
use crate::{cli::application::accepted, cluster::Client, failure::Failure};
use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use quorate_core::random::mix;
use quorate_net::rt::Tasks;
use quorate_proto::{
    etcd::{PutRequest, RangeRequest},
    message, v1 as pb, v2,
};
use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep_until};

/// Concurrent requests while keys are prepared and deleted.
const AT_ONCE: usize = 256;
/// The keys on a page of a list, as Kubernetes asks for them.
const PAGE_KEYS: i64 = 500;
/// Stands for the number of a key in an application's command.
pub(super) const KEY: &str = "$KEY";

/// The requests of one run, and what they leave in the cluster.
pub(super) struct Load {
    kind: Kind,
    clusters: Vec<Client>,
    value: Bytes,
    /// The JSON of an application's command.
    command: String,
    key_space: u64,
    stale: bool,
    in_order: bool,
    /// What all keys begin with.
    prefix: String,
    /// Whether reads use the keys that an earlier run has written.
    has_keys: bool,
    /// Distinguishes the keys and jobs of different runs.
    run: u32,
    /// The ids of the submitted jobs, for the clean-up.
    jobs: Mutex<Vec<String>>,
    /// Which keys were written over Quorate's own API, for the clean-up.
    used: Mutex<Vec<bool>>,
    /// The number of requests so far, from which the next key or job id is derived.
    asked: AtomicU64,
    /// The id of the collection in which `bench assign` asks for room.
    collection: AtomicU64,
    api: Api,
    leases: Vec<i64>,
    /// One for each lease, if they are renewed.
    renewals: Vec<tokio::sync::Mutex<etcd::Renewals>>,
    /// The last known revision of each key, for transactions.
    revisions: Vec<AtomicI64>,
    /// The number of events that all watchers together have received.
    pub(super) events: Arc<AtomicU64>,
}

impl Load {
    pub(super) fn new(kind: Kind, clusters: Vec<Client>, args: &LoadArgs) -> Self {
        let &LoadArgs { value_size, key_space, stale, in_order, api, .. } = args;
        let run = std::process::id();
        // Different bytes, so that no layer can compress them.
        let value: Vec<u8> = (0..value_size as u64).map(|at| mix(at) as u8).collect();
        let keys = usize::try_from(key_space).unwrap_or(usize::MAX);
        let used = if kind == Kind::Submit { Vec::new() } else { vec![false; keys] };

        Self {
            kind,
            clusters,
            value: value.into(),
            command: args.command.clone(),
            key_space,
            stale,
            in_order,
            prefix: args.prefix.clone().unwrap_or_else(|| format!("bench/{run}/")),
            has_keys: args.prefix.is_some(),
            run,
            jobs: Mutex::default(),
            used: Mutex::new(used),
            asked: AtomicU64::new(0),
            collection: AtomicU64::new(0),
            api,
            leases: Vec::new(),
            renewals: Vec::new(),
            revisions: (0..if kind == Kind::Txn { keys } else { 0 }).map(|_| AtomicI64::new(0)).collect(),
            events: Arc::default(),
        }
    }

    /// The connection that a client uses.
    pub(super) fn cluster(&self, client: u32) -> &Client {
        let place = usize::try_from(client).unwrap_or_default() % self.clusters.len().max(1);
        &self.clusters[place]
    }

    fn key(&self, number: u64) -> Bytes {
        Bytes::from(format!("{}{number:08}", self.prefix))
    }

    fn prefix(&self) -> Bytes {
        self.prefix.clone().into()
    }

    fn put_request(&self, number: u64) -> PutRequest {
        let lease = (number as usize).checked_rem(self.leases.len()).map_or(0, |place| self.leases[place]);
        PutRequest { lease, ..PutRequest::of(self.key(number), self.value.clone()) }
    }

    async fn put(&self, cluster: &Client, number: u64) -> Result<(), Failure> {
        if self.api == Api::Etcd {
            return etcd::put(cluster, self.put_request(number)).await;
        }

        self.mark_used(number);
        cluster.put(self.key(number), self.value.clone()).await?;
        Ok(())
    }

    /// Starts `watchers` watches of this run's keys. They end when the result is dropped.
    pub(super) async fn watch(&self, watchers: u32) -> Result<Tasks, Failure> {
        let mut tasks = Tasks::default();
        for watcher in 0..watchers {
            tasks.spawn(etcd::watch(self.cluster(watcher), self.prefix(), Arc::clone(&self.events)).await?);
        }
        Ok(tasks)
    }

    /// Opens the sessions, grants the leases, and creates the collection or the keys that the requests need.
    pub(super) async fn prepare(&mut self, leases: u32) -> Result<(), Failure> {
        try_join_all(self.clusters.iter().map(|cluster| self.put(cluster, 0))).await?;
        self.leases = try_join_all((0..leases).map(|lease| etcd::grant(self.cluster(lease)))).await?;

        if self.kind == Kind::Assign {
            let key = pb::Field {
                name: "id".into(),
                r#type: pb::FieldType::Int64.into(),
                primary_key: true,
                ..Default::default()
            };
            let request = pb::CreateCollectionRequest {
                name: self.collection_name(),
                fields: vec![key],
                ..Default::default()
            };
            self.collection.store(self.cluster(0).call(request).await?.id, Ordering::Relaxed);
        }

        if self.kind == Kind::KeepAlive {
            let streams =
                (0..).zip(&self.leases).map(|(client, id)| etcd::Renewals::open(self.cluster(client), *id));
            self.renewals = try_join_all(streams).await?.into_iter().map(Into::into).collect();
        }

        if matches!(self.kind, Kind::Get | Kind::List) && !self.has_keys {
            self.for_all((0..self.key_space).collect(), async |cluster, number| {
                self.put(cluster, number).await
            })
            .await?;
        }
        Ok(())
    }

    fn collection_name(&self) -> String {
        format!("bench_{}", self.run)
    }

    /// Notes that a key was written, so that the clean-up deletes it.
    fn mark_used(&self, number: u64) {
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(place) = usize::try_from(number).ok().and_then(|number| used.get_mut(number)) {
            *place = true;
        }
    }

    /// Calls `each` for all items, [`AT_ONCE`] at a time, spread over the connections.
    async fn for_all<T: Clone>(
        &self,
        items: Vec<T>,
        each: impl AsyncFn(&Client, T) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        for batch in items.chunks(AT_ONCE) {
            let done = batch.iter().zip(0..).map(|(item, client)| each(self.cluster(client), item.clone()));
            join_all(done).await.into_iter().collect::<Result<Vec<()>, Failure>>()?;
        }
        Ok(())
    }

    /// Makes one request for one client.
    pub(super) async fn ask(&self, client: u32) -> Result<(), Failure> {
        let cluster = self.cluster(client);
        let number = self.asked.fetch_add(1, Ordering::Relaxed);
        let key = if self.in_order { number } else { mix(number) } % self.key_space;

        match self.kind {
            Kind::Put => self.put(cluster, key).await?,
            Kind::Txn => {
                let known = &self.revisions[key as usize];
                let revision =
                    etcd::update(cluster, self.put_request(key), known.load(Ordering::Relaxed)).await?;
                known.fetch_max(revision, Ordering::Relaxed);
            }
            Kind::Get if self.api == Api::Etcd => {
                etcd::get(
                    cluster,
                    RangeRequest { serializable: self.stale, ..RangeRequest::of(self.key(key)) },
                )
                .await?;
            }
            Kind::Get => {
                cluster.call(pb::GetRequest { key: self.key(key), stale: self.stale }).await?;
            }
            Kind::List => {
                let all = RangeRequest { serializable: self.stale, ..RangeRequest::prefix(self.prefix()) };
                etcd::get(cluster, RangeRequest { key: self.key(key), limit: PAGE_KEYS, ..all }).await?;
            }
            Kind::KeepAlive => self.renewals[client as usize].lock().await.renew().await?,
            Kind::Timestamp => _ = cluster.timestamp().await?,
            Kind::Assign => {
                let collection = self.collection.load(Ordering::Relaxed);
                let demands = vec![pb::SegmentDemand { collection, rows: 1, ..Default::default() }];
                cluster.call(pb::AssignSegmentsRequest { demands }).await?;
            }
            Kind::Call => {
                let command = self.command.replace(KEY, &key.to_string());
                accepted(cluster.call_v2(message!(v2::CallApplicationRequest { command: command })).await?)?;
            }
            Kind::Submit => {
                let id = format!("bench-{}-{number}", self.run);
                self.jobs.lock().unwrap_or_else(PoisonError::into_inner).push(id.clone());
                cluster.submit_job(&id, specification()).await?;
            }
        }
        Ok(())
    }

    /// Deletes the keys and jobs of this run.
    pub(super) async fn clean_up(&self) -> Result<(), Failure> {
        if self.api == Api::Etcd {
            etcd::delete_all(self.cluster(0), self.prefix()).await?;
            return self.for_all(self.leases.clone(), etcd::revoke).await;
        }

        if self.kind == Kind::Call {
            return Ok(());
        }

        let jobs = std::mem::take(&mut *self.jobs.lock().unwrap_or_else(PoisonError::into_inner));
        let used = std::mem::take(&mut *self.used.lock().unwrap_or_else(PoisonError::into_inner));
        let keys: Vec<u64> = (0..).zip(used).filter_map(|(number, used)| used.then_some(number)).collect();
        crate::output::note(&format!("deleting {} key(s) and {} job(s)", keys.len(), jobs.len()));

        self.for_all(keys, async |cluster, number| {
            cluster.delete(self.key(number)).await?;
            Ok(())
        })
        .await?;
        self.for_all(jobs, async |cluster, id| {
            cluster.cancel_job(&id, Some(Duration::from_secs(1))).await?;
            Ok(cluster.delete_job(&id).await?)
        })
        .await?;

        if self.kind == Kind::Assign {
            let request = pb::DropCollectionRequest { request_id: None, name: self.collection_name() };
            self.cluster(0).call(request).await?;
        }

        // The key that was written only to open the sessions.
        self.cluster(0).delete(self.key(0)).await?;
        Ok(())
    }
}

/// A job that needs more slots than any executor is expected to have, so that it waits.
fn specification() -> pb::JobSpecification {
    pb::JobSpecification {
        r#type: pb::JobType::Batch.into(),
        argv: vec!["true".to_owned()],
        slots_per_task: quorate_core::limits::EXECUTOR_SLOTS,
        ..Default::default()
    }
}

/// Decides when the next request is due.
#[derive(Debug)]
pub(super) struct Pace {
    /// The time between two requests, over all clients.
    gap: Option<Duration>,
    count: Option<u64>,
    issued: Mutex<Issued>,
}

/// The requests that were handed out.
#[derive(Debug)]
struct Issued {
    number: u64,
    since: Instant,
    /// Whether the measurement has begun, so that requests count towards the limit.
    is_measuring: bool,
}

impl Pace {
    /// `rate`: requests per second; `count`: requests in total; `None`: no limit.
    pub(super) fn new(rate: Option<u64>, count: Option<u64>) -> Self {
        let gap = rate.map(|rate| Duration::from_nanos(1_000_000_000 / rate.max(1)));
        Self {
            gap,
            count,
            issued: Mutex::new(Issued { number: 0, since: Instant::now(), is_measuring: false }),
        }
    }

    /// Begins the measurement: restarts the count and the schedule.
    pub(super) fn begin(&self) {
        let mut issued = self.issued.lock().unwrap_or_else(PoisonError::into_inner);
        *issued = Issued { number: 0, since: Instant::now(), is_measuring: true };
    }

    /// Waits until a request is due, and returns the time at which it became due. `None`: there are no more.
    pub(super) async fn next(&self) -> Option<Instant> {
        let (number, since) = {
            let mut issued = self.issued.lock().unwrap_or_else(PoisonError::into_inner);
            if issued.is_measuring && self.count.is_some_and(|count| issued.number >= count) {
                return None;
            }
            issued.number += 1;
            (issued.number - 1, issued.since)
        };

        let Some(gap) = self.gap else { return Some(Instant::now()) };
        let nanos = u64::try_from(gap.as_nanos()).unwrap_or(u64::MAX).saturating_mul(number);
        let due = since + Duration::from_nanos(nanos);
        sleep_until(due).await;
        Some(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn requests_at_a_fixed_rate_do_not_wait_for_answers() {
        let pace = Pace::new(Some(1_000), Some(3));
        for _ in 0..5 {
            assert!(pace.next().await.is_some(), "it warms up");
        }
        let start = Instant::now();
        pace.begin();
        let mut due = Vec::new();
        while let Some(at) = pace.next().await {
            due.push((at - start).as_millis());
        }
        assert_eq!(due, [0, 1, 2]);
    }
}
