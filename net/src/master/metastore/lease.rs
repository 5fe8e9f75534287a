//! The lease by which one process owns a master's files, and the transactions that it guards.

use super::{
    config::{EtcdAccess, MetastoreConfig},
    files::{EtcdFiles, FileSizes, Store},
};
use crate::{
    master::driver::Tenure,
    shared::{
        limits::METASTORE_RETRY,
        rt::{self, mpsc, oneshot, select},
    },
};
// Not tokio's: a thread that blocks inside one of its runtimes could use up its budget there, and would never get the answer.
use futures::channel::oneshot as answers;
use quorate_client::clock::time;
use quorate_core::key_error::KeyError;
use quorate_election::{Config, Election, Leadership, Member, WriteError};
use quorate_proto::etcd::{TxnRequest, TxnResponse};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::SeqCst},
};

/// Why a process stops that has lost its lease.
pub const OUSTED: &str = "its lease in the metastore has ended, and another process may have its log";
/// Why a process stops whose etcd takes no more writes.
pub const ETCD_FULL: &str = "the etcd is full: run `etcdctl compact`, `etcdctl defrag` and `etcdctl alarm disarm`, or raise its --quota-backend-bytes";

/// A transaction, and where its answer goes.
type Asked = (TxnRequest, answers::Sender<Result<TxnResponse, String>>);

/// Hands transactions to the thread that holds the leadership.
#[derive(Debug)]
pub struct GuardedStore(mpsc::Sender<Asked>);

impl GuardedStore {
    /// A store for a process without the lease. It only reads, and tries nothing again.
    pub(super) fn reading(access: EtcdAccess) -> std::io::Result<Self> {
        let (asks, mut asked) = mpsc::channel::<Asked>(1);

        rt::isolated("quorate-etcd", async move {
            let etcd = access.client();
            while let Some((transaction, reply)) = asked.recv().await {
                let answer = match &etcd {
                    // Each change of the files compares their count of transactions.
                    Ok(_) if !transaction.compare.is_empty() => Err(OUSTED.to_owned()),
                    Ok(etcd) => etcd.txn(&transaction).await.map_err(|status| status.message().to_owned()),
                    Err(why) => Err(why.clone()),
                };
                _ = reply.send(answer);
            }
        })?;
        Ok(Self(asks))
    }
}

impl Store for GuardedStore {
    async fn guarded(&self, transaction: TxnRequest) -> Result<TxnResponse, String> {
        let (reply, answer) = answers::channel();
        // The channel is never full: the files have one transaction open at a time.
        _ = self.0.try_send((transaction, reply));
        answer.await.unwrap_or_else(|_| Err(OUSTED.to_owned()))
    }
}

/// This process's right to the files of one master. Dropping it releases them.
#[derive(Debug)]
pub struct Lease {
    token: i64,
    /// The end of the lease, on the clock of [`time`].
    until: Arc<AtomicU64>,
    /// Dropped to make the holder give up the lease.
    stop: oneshot::Sender<()>,
    /// The holder's outcome, once it has ended.
    ended: oneshot::Receiver<Result<(), String>>,
}

impl Lease {
    /// Waits until the etcd answers and no other process has the files, and lists them. Returns `None` if `interrupt` ends
    /// first; a lease that it has won by then is given up.
    ///
    /// # Errors
    /// A setting is wrong, or the prefix has keys that no master wrote.
    pub async fn acquire(
        config: MetastoreConfig,
        sizes: FileSizes,
        interrupt: impl Future<Output = ()>,
    ) -> Result<Option<(Self, EtcdFiles<GuardedStore>)>, String> {
        let root = config.root();
        let location = config.location();
        let election = Config::new(&root, Member::new(config.process, "")).with_ttl(config.ttl);

        let (asks, asked) = mpsc::channel(1);
        let until = Arc::new(AtomicU64::new(0));
        let (stop, stopped) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let (tell, elected) = oneshot::channel();
        let holder = Holder { asked, until: Arc::clone(&until), tell: Some(tell) };

        // Isolated, so that the lease is renewed however busy the master is.
        let hold = async move { drop(end.send(holder.run(&config.access, election, stopped).await)) };
        rt::isolated("quorate-etcd", hold).map_err(|it| it.to_string())?;

        let opening = async {
            let token = elected.await.ok()?;
            Some((token, EtcdFiles::open(GuardedStore(asks), &root, sizes).await))
        };
        let opened = select! {
            opened = opening => Some(opened),
            () = interrupt => None,
        };
        if let Some(Some((token, Ok(files)))) = opened {
            return Ok(Some((Self { token, until, stop, ended }, files)));
        }

        // Wait until the holder has revoked the lease. If this process ended first, the next would wait for it to expire.
        drop(stop);
        let failure = ended.await.ok().and_then(Result::err);
        match opened {
            None => Ok(None),
            Some(Some((_, Err(why)))) => Err(format!("{location}: {why}")),
            Some(_) => Err(failure.unwrap_or_else(|| OUSTED.to_owned())),
        }
    }

    /// The fencing token: each later holder has a higher one.
    #[must_use]
    pub const fn token(&self) -> i64 {
        self.token
    }

    /// Whether no other process can have the files at this instant.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.tenure()().is_none()
    }

    /// Returns the check by which the driver learns that the lease has ended.
    pub(crate) fn tenure(&self) -> Tenure {
        let until = Arc::clone(&self.until);
        Box::new(move || (time().0 >= until.load(SeqCst)).then_some(OUSTED))
    }

    /// Releases the files, so that a waiting process takes over at once.
    ///
    /// # Errors
    /// The lease could not be revoked: the waiting process takes over when it expires.
    pub async fn release(self) -> Result<(), String> {
        drop(self.stop);
        self.ended.await.unwrap_or(Ok(()))
    }
}

/// Holds the lease and sends the disk's transactions, on a thread of its own.
struct Holder {
    asked: mpsc::Receiver<Asked>,
    /// The end of the lease, on the clock of [`time`].
    until: Arc<AtomicU64>,
    /// Tells [`Lease::acquire`] that this process is elected, and its token.
    tell: Option<oneshot::Sender<i64>>,
}

impl Holder {
    /// Campaigns, serves while it leads, and then leaves the election.
    async fn run(
        mut self,
        access: &EtcdAccess,
        config: Config,
        stop: oneshot::Receiver<()>,
    ) -> Result<(), String> {
        let mut election = Election::join(access.client()?, config).map_err(|it| it.to_string())?;
        let mut leadership = None;
        select! {
            _ = stop => {}
            () = async { self.hold(leadership.insert(standby(&mut election).await)).await } => {}
        }

        self.until.store(0, SeqCst);
        drop((self, leadership));
        election.stop().await.map_or(Ok(()), |error| Err(error.to_string()))
    }

    /// Publishes each renewal of the lease and sends transactions, until the leadership ends.
    async fn hold(&mut self, leadership: &Leadership) {
        let mut until = leadership.until();
        self.until.store(until.0, SeqCst);
        self.tell.take().map(|tell| tell.send(leadership.token()));

        let follow = async {
            loop {
                until = leadership.renewed(until).await;
                self.until.store(until.0, SeqCst);
            }
        };
        let serve = async {
            while let Some((transaction, reply)) = self.asked.recv().await {
                _ = reply.send(commit(leadership, transaction).await);
            }
        };

        select! {
            () = leadership.ending() => {}
            () = follow => {}
            () = serve => {}
        }
    }
}

/// Campaigns until this process is elected, and logs which process it waits for.
async fn standby(election: &mut Election) -> Leadership {
    let leaders = election.leaders();
    let tell = futures::StreamExt::for_each(leaders, async |leader| {
        if let Some(leader) = leader.filter(|it| !it.is_local) {
            tracing::info!(
                process = leader.member.name,
                "another process is this master: this one waits to take over"
            );
        }
    });

    select! {
        leadership = election.elected() => leadership,
        never = async { tell.await; std::future::pending().await } => never,
    }
}

/// Retries a transaction until its outcome is known, or the leadership ends. The disk's transactions may safely arrive twice.
async fn commit(leadership: &Leadership, transaction: TxnRequest) -> Result<TxnResponse, String> {
    loop {
        match leadership.guarded_repeatable(transaction.clone()).await {
            Ok(answer) => return Ok(answer),
            Err(WriteError::NotLeader) => return Err(OUSTED.to_owned()),
            Err(WriteError::Unknown(status)) if KeyError::of(status.message()) == Some(KeyError::NoSpace) => {
                return Err(ETCD_FULL.to_owned());
            }
            Err(WriteError::Refused(status))
                if KeyError::of(status.message()) != Some(KeyError::TooManyRequests) =>
            {
                return Err(status.message().to_owned());
            }
            Err(error) => tracing::warn!(%error, "the metastore is asked again"),
        }
        rt::sleep(METASTORE_RETRY).await;
    }
}
