//! The executor's end of a guard: its orders, its reports and its task's output.

use crate::executor::agent::{
    launch::protocol::event_of,
    machine::{Guard, Order, Output},
    system::{
        container::Container,
        fault::not_started,
        guard::{Adoption, Report, Survive, groups_in_session},
    },
};
use futures::future::{BoxFuture, Shared};
use quorate_core::{agent::ProcessEvent, limits, offer::GUARD_KILLED};
use quorate_proto::v1 as pb;
use rustix::process::{Pid, Signal, kill_process_group};
use std::{io, os::fd::OwnedFd, sync::Arc};
use tokio::{
    io::{AsyncWriteExt as _, BufReader, Lines},
    net::unix::pipe,
    process::Child,
    sync::RwLock,
    task::JoinHandle,
};

/// A running guard. Dropping it closes the guard's stdin, which kills the attempt unless it survives its executor.
pub(in crate::executor::agent) struct RunningGuard {
    pub(super) id: Pid,
    /// `None`: the executor's last program has started it.
    pub(super) child: Option<Child>,
    pub(super) orders: pipe::Sender,
    pub(super) reports: Lines<BufReader<pipe::Receiver>>,
    pub(super) printed: Arc<pipe::Receiver>,
    /// The task's first process, once the guard has reported it.
    pub(super) process: Option<i32>,
    /// The tokio task that stores the attempt's output, and returns the beginning of it.
    pub(super) output: JoinHandle<Vec<u8>>,
    pub(super) container: Option<Arc<Container>>,
    /// Resolves when the container runs; `None` once that was reported. It is shared so that it keeps its result.
    pub(super) container_start: Option<Shared<BoxFuture<'static, Result<Pid, String>>>>,
    /// A container that is asked to end before it is known to run gets its signal then.
    pub(super) is_asked_to_end: bool,
    /// Whether the guard was told to outlive the executor.
    pub(super) survives: bool,
    /// The guard has not yet confirmed that order, which it does by reporting its start again.
    pub(super) awaits_confirmation: bool,
}

/// The ends of a guard's stdin, stdout and stderr.
pub(super) struct Pipes {
    pub(super) orders: pipe::Sender,
    pub(super) reports: pipe::Receiver,
    pub(super) printed: pipe::Receiver,
}

impl Pipes {
    pub(super) fn new([orders, reports, printed]: [OwnedFd; 3]) -> io::Result<Self> {
        Ok(Self {
            orders: pipe::Sender::from_owned_fd(orders)?,
            reports: pipe::Receiver::from_owned_fd(reports)?,
            printed: pipe::Receiver::from_owned_fd(printed)?,
        })
    }

    /// Takes those of a guard that was just started, and returns them with its id.
    pub(super) fn of(child: &mut Child) -> io::Result<(Pid, Self)> {
        let id = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let (Some(id), Some(orders), Some(reports), Some(printed)) =
            (id, child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return Err(io::ErrorKind::NotFound.into());
        };
        Ok((id, Self::new([orders.into_owned_fd()?, reports.into_owned_fd()?, printed.into_owned_fd()?])?))
    }
}

impl Guard for RunningGuard {
    async fn order(&mut self, order: Order) {
        self.is_asked_to_end |= !matches!(order, Order::Deadline(_));
        if let (Order::Terminate, Some(container)) = (order, &self.container) {
            if self.survives {
                let _dead = self.orders.write_all(&Survive::Cancel.encode()).await;
            }
            return container.terminate();
        }
        let _dead = self.orders.write_all(&order.encode()).await;
    }

    async fn report(&mut self) -> Option<ProcessEvent> {
        while let Some(start) = self.container_start.clone() {
            tokio::select! {
                // The guard's report of a start is only about the engine's command.
                report = self.own_report() => if !matches!(report, Some(ProcessEvent::Started)) {
                    return report;
                },
                started = start => return Some(self.announce(started).await),
            }
        }
        self.own_report().await
    }
}

impl RunningGuard {
    /// Tells the guard the first process of its container, and returns the event of the start.
    async fn announce(&mut self, started: Result<Pid, String>) -> ProcessEvent {
        match started {
            Ok(first) => _ = self.orders.write_all(&Adoption(first).encode()).await,
            Err(why) => return not_started(true, why),
        }

        if let Some(container) = self.container.as_ref().filter(|_| self.is_asked_to_end) {
            container.terminate();
        }

        self.container_start = None;
        ProcessEvent::Started
    }

    async fn own_report(&mut self) -> Option<ProcessEvent> {
        let line = self.reports.next_line().await.ok()??;
        let report = Report::parse(&line)?;

        if let Report::Started { process } = report {
            self.process = Some(process);
            self.awaits_confirmation = false;
        }
        Some(event_of(report))
    }
}

/// The guard died without reporting an end: kills the task's process group.
///
/// A guard can die between starting its task and reporting it. The task is then found in the guard's session, whose id is not
/// reused before the guard is reaped.
pub(super) async fn orphaned(reported: Option<i32>, guard: Pid) -> ProcessEvent {
    let session = guard.as_raw_pid().cast_unsigned();
    let groups = match reported.and_then(Pid::from_raw) {
        Some(group) => vec![group],
        None => tokio::task::spawn_blocking(move || groups_in_session(session)).await.unwrap_or_default(),
    };
    if groups.is_empty() {
        return not_started(true, "its guard ended before it started anything".to_owned());
    }

    for group in groups {
        let _ = kill_process_group(group, Signal::KILL);
    }
    let message = GUARD_KILLED.to_owned();
    ProcessEvent::Ended { end: pb::AttemptEnd::Signaled, code: Signal::KILL.as_raw(), message }
}

/// Stores what the task writes until both its outputs are closed. Returns the beginning, where an engine says why it has failed.
pub(super) async fn keep(pipe: Arc<pipe::Receiver>, outputs: Arc<RwLock<()>>, output: Output) -> Vec<u8> {
    let mut beginning = Vec::new();
    let mut buffer = vec![0; limits::OUTPUT_CHUNK_BYTES];

    while pipe.readable().await.is_ok() {
        let _storing = outputs.read().await;
        let length = match pipe.try_read(&mut buffer) {
            Ok(length @ 1..) => length,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Ok(0) | Err(_) => break,
        };

        beginning.extend(buffer[..length].iter().take(limits::GUARD_REPORT_BYTES - beginning.len()));
        output(buffer[..length].to_vec()).await;
    }
    beginning
}
