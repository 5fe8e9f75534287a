//! One task for each attempt: starts the guard, forwards orders, and reports what happened.

use super::{
    broker::{Broker, Pass},
    event::Event,
    logs::LogStore,
    machine::{Guard as _, Machine, Order, Output, TaskAttempt},
    roster::Roster,
};
use crate::shared::{
    limits::{LAST_OUTPUT, START_ALONE},
    rt::{Instant, Notify, OwnedSemaphorePermit, Semaphore, mpsc, select, sleep_until, timeout, watch},
};
use futures::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use quorate_core::{
    agent::{AgentInput, ExecutorInput, ProcessEvent},
    types::Time,
};
use std::sync::Arc;

/// What the supervisors of an executor share.
pub(super) struct Shared<H> {
    pub(super) machine: Arc<H>,
    pub(super) broker: Arc<Broker>,
    pub(super) logs: LogStore,
    pub(super) events: mpsc::Sender<Event>,
    /// Limits how many attempts start at the same time, so that the executor itself can keep its lease meanwhile.
    pub(super) starts: Arc<Semaphore>,
    pub(super) roster: Roster,
}

/// The supervisor of one attempt.
pub(super) struct Supervisor<H> {
    pub(super) shared: Arc<Shared<H>>,
    pub(super) attempt: TaskAttempt,
    /// The end of the executor's lease.
    pub(super) deadline: watch::Receiver<Time>,
    /// The attempt has run before, and its output goes on.
    pub(super) has_output: bool,
    /// Its guard is from the executor's last program.
    pub(super) is_adopted: bool,
    pub(super) orders: mpsc::Receiver<Order>,
    pub(super) checks: Arc<CheckRequests>,
}

/// Asks a supervisor for checks.
#[derive(Default)]
pub(super) struct CheckRequests {
    pub(super) health: Notify,
    pub(super) readiness: Notify,
}

impl<H: Machine> Supervisor<H> {
    /// Runs the attempt to its end. Dropping the future closes the guard's pipe, which kills the attempt.
    pub(super) async fn supervise(mut self) {
        let logs = self.shared.logs.clone();
        let limit = self.attempt.definition.output_limit_bytes;
        let has_output = self.has_output || self.is_adopted;
        logs.run_blocking(&self.attempt.id, move |logs, it| {
            if !(has_output && logs.reopen(it)) {
                logs.open(it, limit);
            }
        })
        .await;

        let event =
            if self.is_adopted { self.go_on().await } else { self.run().await.unwrap_or_else(|event| event) };

        timeout(LAST_OUTPUT, logs.run_blocking(&self.attempt.id, |logs, it| logs.ended(it))).await;
        self.say(event).await;
    }

    /// Reports an event of the attempt to the agent.
    async fn say(&self, event: ProcessEvent) {
        self.send(AgentInput::Process { attempt: self.attempt.id.clone(), event }.into()).await;
    }

    async fn send(&self, input: ExecutorInput) {
        // If the receiving loop has ended, the agent has ended, too.
        let _ = self.shared.events.send(Event::Input(input)).await;
    }

    /// Starts the attempt, and returns how it ended. The error says why it could not start.
    async fn run(&mut self) -> Result<ProcessEvent, ProcessEvent> {
        let machine = Arc::clone(&self.shared.machine);
        let pass = self.admit().await?;
        self.attempt.set_broker(pass.as_ref().map(Pass::access));

        // Done before taking a permit: the directory may be on a disk that hangs, and must not delay other starts.
        let workplace = machine.prepare_full(&self.attempt).await?;
        let ends = || ProcessEvent::Unable { message: "it was told to end before it began".to_owned() };
        select! {
            biased;
            fetched = machine.fetch(&workplace) => fetched?,
            _end = self.orders.recv() => return Err(ends()),
        }
        if let Some(digest) =
            self.attempt.definition.container.as_ref().and_then(|it| machine.digest(&it.image))
        {
            let fetched =
                ExecutorInput::Fetched { attempt: self.attempt.id.clone(), order: 0, digest: Ok(digest) };
            self.send(fetched).await;
        }

        let permit = self.permit().await.ok_or_else(ends)?;
        self.shared.roster.enter(&self.attempt.id).await;

        let deadline = *self.deadline.borrow_and_update();
        let mut guard = machine.start(&self.attempt, &workplace, deadline, self.output())?;
        let reported = self.watch(&mut guard, Some(permit), &workplace).await;
        Ok(machine.finish(guard, &workplace, reported).await)
    }

    /// Takes over the guard of the attempt, and returns how that ended.
    async fn go_on(&mut self) -> ProcessEvent {
        let machine = Arc::clone(&self.shared.machine);
        let (mut guard, workplace) =
            machine.adopt(&self.attempt, self.output()).expect("its guard was handed over with it");

        // The last program may not have passed on all that it had heard.
        self.deadline.mark_changed();
        self.say(ProcessEvent::Started).await;

        let reported = self.watch(&mut guard, None, &workplace).await;
        machine.finish(guard, &workplace, reported).await
    }

    /// Gives a JobMaster or a job worker its access to the broker.
    async fn admit(&self) -> Result<Option<Pass>, ProcessEvent> {
        let Some(job) = self.attempt.specification.options().engine.clone() else { return Ok(None) };

        let pass = self.shared.broker.admit(self.attempt.executor, &self.attempt.id, job).await;
        pass.map(Some).map_err(|error| ProcessEvent::Unable { message: format!("its broker: {error}") })
    }

    /// Waits for a permit to start. `None`: the attempt was told to end.
    async fn permit(&mut self) -> Option<OwnedSemaphorePermit> {
        select! {
            biased;
            _end = self.orders.recv() => None,
            permit = Arc::clone(&self.shared.starts).acquire_owned() => permit.ok(),
        }
    }

    fn output(&self) -> Output {
        let logs = self.shared.logs.clone();
        let attempt = self.attempt.id.clone();
        Box::new(move |data| logs.run_blocking(&attempt, move |logs, it| logs.append(it, &data)).boxed())
    }

    /// Forwards orders until the guard has reported how the attempt ended. `None`: the guard has died.
    async fn watch(
        &mut self,
        guard: &mut H::Guard,
        mut permit: Option<OwnedSemaphorePermit>,
        workplace: &H::Workplace,
    ) -> Option<ProcessEvent> {
        let mut checks = FuturesUnordered::new();
        let mut readiness_checks = FuturesUnordered::new();
        let mut turns = self.shared.roster.turns();
        let permit_ends = Instant::now() + START_ALONE;

        loop {
            let is_lent =
                self.shared.roster.offer(&self.attempt.id, || self.shared.machine.lend(guard, workplace));

            select! {
                _ = turns.changed() => {}
                Some(order) = self.orders.recv() => guard.order(order).await,
                Ok(()) = self.deadline.changed() => {
                    let deadline = *self.deadline.borrow_and_update();
                    guard.order(Order::Deadline(deadline)).await;
                }
                () = self.checks.health.notified() => checks.push(self.shared.machine.check(&self.attempt, workplace)),
                Some(failure) = checks.next() => self.say(ProcessEvent::Checked { failure }).await,
                () = self.checks.readiness.notified() => {
                    readiness_checks.push(self.shared.machine.check_readiness(workplace));
                }
                Some(failure) = readiness_checks.next() => {
                    self.send(ExecutorInput::ReadinessChecked { attempt: self.attempt.id.clone(), failure }).await;
                }
                () = sleep_until(permit_ends), if permit.is_some() => drop(permit.take()),
                report = guard.report(), if !is_lent => {
                    drop(permit.take());
                    if report != Some(ProcessEvent::Started) {
                        return report;
                    }
                    // The agent may exit for a restart as soon as it knows of the start.
                    if self.shared.machine.allow_survival(guard, workplace).await {
                        self.say(ProcessEvent::Started).await;
                    }
                }
            }
        }
    }
}
