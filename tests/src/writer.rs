//! A client that writes continuously and remembers all acknowledged writes.

use crate::{cluster::Cluster, network::Network, wait::wait_until};
use quorate_net::client::{Client, ClientError, ClientOptions};
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The time limit for a put, with all its tries.
const PUT_WITHIN: Duration = Duration::from_secs(30);
/// The time limit for one try. It is short, so that a frozen master costs little time.
const TRY_WITHIN: Duration = Duration::from_millis(1_500);
/// The pause between two puts. Throughput does not matter here, and without a pause each test would keep a CPU busy.
const PAUSE: Duration = Duration::from_millis(15);

/// Puts one key after the other until it is stopped.
#[derive(Debug)]
pub struct Writer {
    stop: Arc<AtomicBool>,
    written: Arc<Mutex<Acknowledged>>,
    thread: Option<JoinHandle<()>>,
}

/// The acknowledged writes.
#[derive(Clone, Debug, Default)]
pub struct Acknowledged {
    prefix: String,
    /// The keys with their values.
    pub keys: BTreeMap<String, String>,
    /// The longest time between two acknowledgements.
    pub longest_gap: Duration,
    /// Puts without an acknowledgement, with their errors.
    pub failed: Vec<String>,
}

impl Writer {
    /// Starts to write keys with this prefix and a slash, through all masters.
    #[must_use]
    pub fn start(cluster: &Cluster, prefix: &str) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let written =
            Arc::new(Mutex::new(Acknowledged { prefix: prefix.to_owned(), ..Acknowledged::default() }));
        let work = Work {
            endpoints: cluster.endpoints(),
            space: cluster.client_space(),
            prefix: prefix.to_owned(),
            stop: Arc::clone(&stop),
            written: Arc::clone(&written),
        };
        Self { stop, written, thread: Some(thread::spawn(move || work.run())) }
    }

    /// How many puts were acknowledged so far.
    #[must_use]
    pub fn count(&self) -> usize {
        self.written.lock().unwrap_or_else(PoisonError::into_inner).keys.len()
    }

    /// The acknowledged writes so far.
    #[must_use]
    pub fn so_far(&self) -> Acknowledged {
        self.written.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Waits until this many more puts are acknowledged. The time limit is for each hundred, so that it bounds a stall and not the
    /// speed of the machine.
    pub fn wait_more(&self, puts: usize, within: Duration) {
        let goal = self.count() + puts;

        while self.count() < goal {
            let next = goal.min(self.count() + 100);
            wait_until(within, &format!("{puts} more acknowledged puts"), || match self.count() {
                count if count >= next => Ok(()),
                count => Err(format!("{count} of {goal}")),
            });
        }
    }

    /// Stops writing, and returns the acknowledged writes.
    ///
    /// # Panics
    /// If the writer panicked.
    #[must_use]
    pub fn stop(mut self) -> Acknowledged {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().map(JoinHandle::join).transpose().expect("the writer does not panic");
        self.written.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

impl Acknowledged {
    /// Checks with a linearizable read that all acknowledged writes are there.
    ///
    /// # Panics
    /// If a key is missing, or has another value.
    #[track_caller]
    pub fn assert_all_there(&self, cluster: &Cluster) {
        let there = cluster.keys(&format!("{}/", self.prefix));
        let missing: Vec<_> =
            self.keys.iter().filter(|(key, value)| there.get(*key) != Some(value)).collect();
        let (lost, all) = (missing.len(), self.keys.len());
        assert!(
            missing.is_empty(),
            "{lost} of {all} acknowledged puts are lost: {:?}",
            &missing[..lost.min(10)]
        );
    }
}

struct Work {
    endpoints: Vec<String>,
    space: Option<PathBuf>,
    prefix: String,
    stop: Arc<AtomicBool>,
    written: Arc<Mutex<Acknowledged>>,
}

impl Work {
    fn run(&self) {
        if let Some(space) = &self.space {
            Network::enter(space);
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime can be built").block_on(self.write());
    }

    async fn write(&self) {
        let options =
            ClientOptions { deadline: PUT_WITHIN, request_timeout: TRY_WITHIN, ..ClientOptions::default() };
        let client = Client::new(&self.endpoints, options).expect("the endpoints are well formed");
        let mut last = Instant::now();
        for number in 0_u64.. {
            if self.stop.load(Ordering::Relaxed) {
                return;
            }
            let (key, value) = (format!("{}/{number:06}", self.prefix), format!("value {number}"));
            let result = client.put(key.clone(), value.clone()).await;
            last = self.note(key, value, result.map(drop), last);
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Records the result of a put. Returns the time of the newest acknowledgement.
    fn note(&self, key: String, value: String, result: Result<(), ClientError>, last: Instant) -> Instant {
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        if let Err(error) = result {
            written.failed.push(format!("{key}: {error}"));
            return last;
        }
        written.keys.insert(key, value);
        written.longest_gap = written.longest_gap.max(last.elapsed());
        Instant::now()
    }
}
