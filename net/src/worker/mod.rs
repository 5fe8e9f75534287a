//! Migration workers. Implement [`Migration`]; [`run`] then registers the worker, sends its heartbeats, and
//! starts and stops the relay and the subtasks as the masters decide. `examples/line_counter.rs` is a whole
//! worker. One that obeys `quorate task skip` implements [`SkippableMigration`] in its place, for
//! [`run_skippable`].

mod error;
mod files;
mod migration;
mod record;
mod target;

pub use crate::shared::table_rules::rule_for_tables;
pub use error::{UnitError, WorkerError};
pub use migration::{Migration, SkippableMigration};

// Former names.
#[doc(no_inline)]
pub use self::{
    SkippableMigration as FullMigration, UnitError as FullWorkerError, WorkerError as Trouble,
    run_skippable as run_full,
};

// For the worker of the program `quorate`, and for the simulator. They may change in any release.
#[doc(hidden)]
pub use {
    files::Files,
    record::{Position, Record},
    target::Target,
};

use crate::{
    Client, ClientError,
    errors::refusal,
    shared::{
        limits::{WORKER_EVENTS, WORKER_LOOK},
        rt::{self, Tasks, mpsc, watch},
    },
};
use futures::FutureExt as _;
use pb::client_reply::Body as Reply;
use quorate_client::clock::time;
pub use quorate_core::{agent::worker::Work, state::TargetKind};
use quorate_core::{
    agent::worker::{
        MigrationWorkerInput, MigrationWorkerOutput, UnitEnd, UnitId, Worker, WorkerInput, WorkerOutput,
    },
    types::Time,
};
use quorate_proto::{v1 as pb, v2};
use std::{collections::BTreeMap, panic::AssertUnwindSafe, pin::pin, sync::Arc};

/// `EX_SOFTWARE` of `sysexits.h`.
const ABORTED: i32 = 70;

/// One run of a relay or a subtask.
#[derive(Clone, Debug)]
pub struct Unit {
    /// What the unit is to do.
    pub work: Arc<Work>,
    order: Option<Arc<v2::Order>>,
    id: UnitId,
    stop: watch::Receiver<bool>,
    leased_until: watch::Receiver<Option<Time>>,
    events: mpsc::Sender<MigrationWorkerInput>,
}

impl Unit {
    /// Resolves when the unit is to stop.
    pub async fn stopped(&self) {
        // An error means that the driver is gone, which stops the unit as well.
        let _gone = self.stop.clone().wait_for(|stop| *stop).await.is_err();
    }

    /// Whether the worker holds its lease at this instant. Ask before each write; and since a process can stand still right
    /// after that, have the target refuse a lower [`Work::epoch`] than it has seen.
    #[must_use]
    pub fn may_write(&self) -> bool {
        self.leased_until.borrow().is_some_and(|until| time() < until)
    }

    /// Reports the unit's position. The first report also says that the unit has claimed its target. `loaded` says that the load
    /// is done, so that the source may move to other workers.
    pub async fn progress(&self, position: impl Into<String>, loaded: bool) {
        let progress = WorkerInput::Progress { unit: self.id, position: position.into(), loaded };
        let _gone = self.events.send(progress.into()).await;
    }

    /// Like [`progress`](Self::progress), for a [`SkippableMigration`]. Of `measured`, the masters get
    /// `position`, `gtids`, `lag_seconds` and `load`. `text` says the same to people and to older programs.
    pub async fn report(&self, measured: v2::Progress, text: String, loaded: bool) {
        let progress =
            MigrationWorkerInput::Progress { unit: self.id, measured: Box::new(measured), text, loaded };
        let _gone = self.events.send(progress).await;
    }

    /// An operator's last order for this subtask. Only the units of a [`SkippableMigration`] get one.
    ///
    /// It counts only if its `at` is the target's position, as the unit reports that. Later runs get it again, on any worker: so the
    /// target must note its `id` in the same write that carries it out.
    #[must_use]
    pub fn order(&self) -> Option<&v2::Order> {
        self.order.as_deref()
    }
}

/// Runs a migration worker until `leave` resolves; then stops all units, and gives the source up. An incarnation of 0 is replaced
/// by a random one.
///
/// # Errors
/// The masters refuse the registration for good: a field is wrong, or a right is missing.
pub async fn run<M: Migration>(
    client: &Client,
    registration: pb::RegisterWorkerRequest,
    migration: M,
    leave: impl Future<Output = ()>,
) -> Result<(), ClientError> {
    let worker = Worker::new(with_incarnation(registration), time());
    drive(client, worker, migration::WithoutOrders(migration), leave).await
}

/// Like [`run`], for a worker that obeys orders.
///
/// # Errors
/// As [`run`].
pub async fn run_skippable<M: SkippableMigration>(
    client: &Client,
    registration: pb::RegisterWorkerRequest,
    migration: M,
    leave: impl Future<Output = ()>,
) -> Result<(), ClientError> {
    let worker = Worker::start(with_incarnation(registration), time());
    drive(client, worker, migration, leave).await
}

fn with_incarnation(mut registration: pb::RegisterWorkerRequest) -> pb::RegisterWorkerRequest {
    if registration.incarnation == 0 {
        registration.incarnation = rt::random().max(1);
    }
    registration
}

async fn drive<M: SkippableMigration>(
    client: &Client,
    mut worker: Worker,
    migration: M,
    leave: impl Future<Output = ()>,
) -> Result<(), ClientError> {
    let (events, mut inputs) = mpsc::channel(WORKER_EVENTS);
    let mut driver = Driver {
        client: client.clone(),
        migration: Arc::new(migration),
        events,
        leased_until: watch::Sender::new(None),
        units: BTreeMap::new(),
        request: Tasks::default(),
        last_reply: None,
    };

    let mut leave = pin!(leave.fuse());
    let mut members = pin!(client.follow_members());
    while let Some(deadline) = worker.next_deadline() {
        // The sleep is capped, because the runtime's clock stands still while the machine is suspended.
        let input = rt::select! {
            Some(input) = inputs.recv() => input,
            never = &mut members => match never {},
            () = &mut leave => WorkerInput::Leave.into(),
            () = rt::sleep(deadline.since(time()).min(WORKER_LOOK)) => WorkerInput::Deadline.into(),
        };

        driver.note(&input);
        worker.process(time(), input);
        if driver.leased_until.send_replace(worker.leased_until()).is_some()
            && worker.leased_until().is_none()
        {
            tracing::info!("the lease has ended: nothing runs until the masters say so");
        }

        while let Some(output) = worker.next_output() {
            driver.carry_out(output)?;
        }
    }
    Ok(())
}

/// Carries out what the pure [`Worker`] decides.
struct Driver<M> {
    client: Client,
    migration: Arc<M>,
    events: mpsc::Sender<MigrationWorkerInput>,
    leased_until: watch::Sender<Option<Time>>,
    /// The running units, each with its stop signal and its task.
    units: BTreeMap<UnitId, (watch::Sender<bool>, Tasks)>,
    /// The request to the masters that is in progress. Replacing it cancels it.
    request: Tasks,
    /// The last reply of the masters. A reply that repeats it is not handled again.
    last_reply: Option<Reply>,
}

impl<M: SkippableMigration> Driver<M> {
    /// Sees an input before the worker does: forgets ended units, and logs or passes on a reply that is new.
    fn note(&mut self, input: &MigrationWorkerInput) {
        if let MigrationWorkerInput::Released(WorkerInput::Ended(unit, _))
        | MigrationWorkerInput::FailedAtTransaction(unit, _) = input
        {
            self.units.remove(unit);
        }

        if let MigrationWorkerInput::Answer(_, Some(answer)) = input
            && let Some(reply) = answer.released.as_ref().and_then(|it| it.body.as_ref())
            && self.last_reply.as_ref() != Some(reply)
        {
            match self.last_reply.insert(reply.clone()) {
                Reply::Worker(worker) => tracing::info!(name = worker.name, "registered"),
                Reply::WorkerAssignment(assignment) => self.migration.assigned(assignment),
                Reply::Refusal(refusal) => tracing::warn!("{}", refusal.message),
                _ => {}
            }
        }
    }

    fn carry_out(&mut self, output: MigrationWorkerOutput) -> Result<(), ClientError> {
        match output {
            MigrationWorkerOutput::Released(output) => return self.carry_out_released(output),
            MigrationWorkerOutput::Ask(number, request) => {
                let client = self.client.clone();
                self.ask(number, async move { client.call_with_tail(*request).await });
            }
            MigrationWorkerOutput::Start { unit, work, order, .. } => {
                self.start(unit, work.into(), Some(order.into()));
            }
            other => unreachable!("the worker's driver does not carry out {other:?}"),
        }
        Ok(())
    }

    fn carry_out_released(&mut self, output: WorkerOutput) -> Result<(), ClientError> {
        match output {
            WorkerOutput::Ask(number, request) => {
                let client = self.client.clone();
                self.ask(number, async move { client.call_any(*request).await.map(without_tail) });
            }
            WorkerOutput::Start(id, work) => self.start(id, work.into(), None),
            WorkerOutput::Stop(id) => {
                if let Some((stop, _)) = self.units.get(&id) {
                    stop.send_replace(true);
                }
            }
            WorkerOutput::Abort(why) => {
                tracing::error!("{why}: the process ends, so that its source has one writer");
                rt::exit(ABORTED);
            }
            WorkerOutput::Done(None) => {}
            WorkerOutput::Done(Some(refused)) => {
                return Err(ClientError::Refused { code: refused.code(), message: refused.message });
            }
        }
        Ok(())
    }

    /// Waits for the answer to a request in the background, and gives up the request before it.
    fn ask(
        &mut self,
        number: u64,
        answer: impl Future<Output = Result<v2::Reply, ClientError>> + Send + 'static,
    ) {
        let events = self.events.clone();
        self.request = Tasks::default();

        self.request.spawn(async move {
            let reply = match answer.await {
                Ok(reply) => reply,
                Err(ClientError::Refused { code, message }) => {
                    without_tail(Reply::Refusal(refusal(code, message)))
                }
                Err(other) => {
                    without_tail(Reply::Refusal(refusal(pb::RefusalCode::Unavailable, other.to_string())))
                }
            };
            let _gone = events.send(MigrationWorkerInput::Answer(number, Some(Box::new(reply)))).await;
        });
    }

    fn start(&mut self, id: UnitId, work: Arc<Work>, order: Option<Arc<v2::Order>>) {
        let (stop, stopping) = watch::channel(false);
        let mut task = Tasks::default();
        let migration = Arc::clone(&self.migration);
        let events = self.events.clone();
        let leased_until = self.leased_until.subscribe();
        let unit = Unit { work, order, id, stop: stopping, leased_until, events };

        task.spawn(async move {
            tracing::info!(epoch = unit.work.epoch, "{} begins", unit.work);
            let outcome = AssertUnwindSafe(migration.run(unit.clone())).catch_unwind().await;
            let end = match outcome {
                Ok(Ok(())) if *unit.stop.borrow() => UnitEnd::Stopped,
                Ok(Ok(())) => UnitEnd::Finished,
                Ok(Err(UnitError::Released(WorkerError::Passing(why)))) => UnitEnd::Interrupted(why),
                Ok(Err(UnitError::Released(WorkerError::Lasting(why)))) => UnitEnd::Failed(why),
                Ok(Err(UnitError::AtTransaction(why))) => {
                    tracing::info!("{} ends: failed at a transaction: {why}", unit.work);
                    let _gone = unit.events.send(MigrationWorkerInput::FailedAtTransaction(id, why)).await;
                    return;
                }
                Err(_) => UnitEnd::Failed("it has panicked".to_owned()),
            };

            tracing::info!("{} ends: {end:?}", unit.work);
            let _gone = unit.events.send(WorkerInput::Ended(id, end).into()).await;
        });

        self.units.insert(id, (stop, task));
    }
}

fn without_tail(reply: Reply) -> v2::Reply {
    pb::ClientReply { index: 0, body: Some(reply) }.into()
}
