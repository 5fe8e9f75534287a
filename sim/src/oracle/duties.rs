//! Upper bounds on what a leader does by itself: it expires leases, places tasks, forces cancels and forgets jobs soon after their
//! time, unless something hinders it. What is due is computed from the records of its state, independently of the core's indexes.

use super::{Invariant, Ledger, contact::LATE_HEARTBEATS, pages, reading::job_ended};
use crate::{common::wire, machines::master::Master};
use quorate_core::{
    Input, Node,
    command::LogCommand,
    contract::{Flow, Timing},
    level::{IDENTITY_LEVEL, OPERATED_LEVEL},
    point::FaultPoint,
    raft::{Raft, Role},
    state::{State, StopCause},
    types::{ExecutorId, Index, JobId, TaskKey, Term, Time},
};
use quorate_proto::v1::{
    self as pb, JobState, TaskState, client_request::Body as Ask, envelope::Body as Peer,
};
use std::collections::{BTreeMap, BTreeSet};

/// With a smaller limit of uncommitted bytes, a leader postpones its own proposals while clients write.
const CROWDED_BYTES: usize = 1024 * 1024;

/// Something that a leader is to propose.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Duty {
    /// An executor was silent for longer than its lease and its grace.
    Expire(ExecutorId),
    /// A task may run, and there is room for it.
    Place(TaskKey),
    /// The time of a cancel is over.
    Force(JobId),
    /// An ended job is not kept any longer.
    Forget(JobId),
    /// A schedule is due.
    Run(JobId),
    /// The joint configuration is to be left.
    LeaveJoint,
}

impl Duty {
    /// Whether this command does it, or does the same for others first.
    const fn is_done_by(&self, command: &LogCommand) -> bool {
        matches!(
            (self, command),
            (Self::Expire(_), LogCommand::ExpireLeases { .. })
                | (Self::Place(_), LogCommand::Place)
                | (Self::Force(_), LogCommand::ForceCancel { .. })
                | (Self::Forget(_), LogCommand::ForgetJobs { .. })
                | (Self::Run(_), LogCommand::StartRuns { .. })
                | (Self::LeaveJoint, _)
        )
    }
}

/// One leadership of one run of a master, by its own clock.
#[derive(Debug, Default)]
struct Leadership {
    run: u64,
    term: Term,
    stepped: Time,
    looked: Time,
    /// The newest entry that it carried out, and when.
    applied: (Index, Time),
    /// When each executor was last heard.
    heard: BTreeMap<ExecutorId, Time>,
    cut_off: BTreeSet<ExecutorId>,
    /// The lease of each executor. One that takes over its registration after a restart gets another.
    leases: BTreeMap<ExecutorId, u64>,
    /// Since when each duty waits.
    due: BTreeMap<Duty, Time>,
}

/// The rules' memory.
#[derive(Debug, Default)]
pub struct Duties {
    leaderships: Vec<Leadership>,
}

impl Duties {
    /// A node takes an input.
    pub fn takes(&mut self, master: &Master, now: Time, input: &Input) {
        let request = match input {
            Input::Request { request, .. } | Input::RequestAs { request, .. } => request.body.as_ref(),
            Input::Peer(envelope) => match &envelope.body {
                Some(Peer::Forward(forward)) => forward.request.as_ref().and_then(|it| it.body.as_ref()),
                _ => None,
            },
            _ => None,
        };
        if let (Some(Ask::Heartbeat(beat)), Some(leadership)) =
            (request, self.leaderships.get_mut(usize::from(master.place)))
        {
            leadership.heard.insert(ExecutorId(beat.executor), now);
        }
    }

    /// After each step of a node.
    pub fn stepped(
        &mut self,
        ledger: &mut Ledger,
        master: &Master,
        now: Time,
        (timing, flow): (&Timing, &Flow),
    ) {
        let at = usize::from(master.place);
        if self.leaderships.len() <= at {
            self.leaderships.resize_with(at + 1, Leadership::default);
        }
        let leadership = &mut self.leaderships[at];
        let Some(node) = &master.node else { return };
        let (raft, index) = (node.raft(), node.state().index());
        let slept = now.since(core::mem::replace(&mut leadership.stepped, now)) > timing.heartbeat * 9 / 8;
        let slow = !master.steps.is_empty() || master.busy_until > ledger.time;
        let leads = raft.role() == Role::Leader && raft.first_of_term().is_some_and(|first| first <= index);
        let same = (leadership.run, leadership.term) == (master.run, raft.term());
        if !leads || !same || slept || slow || is_hindered(master, raft, flow) {
            // All times are counted from here on.
            *leadership =
                Leadership { run: master.run, term: raft.term(), stepped: now, ..Leadership::default() };
            return;
        }
        if leadership.applied.0 != index {
            leadership.applied = (index, now);
        }
        if master.batch.is_some() || now.since(leadership.looked) < timing.heartbeat {
            return;
        }
        leadership.looked = now;
        let duties = due(node, leadership, now, master.clock.now(ledger.time).wall_ms);
        leadership.due.retain(|duty, _| duties.contains(duty));
        let late = timing.heartbeat * LATE_HEARTBEATS;
        for duty in duties {
            let since = *leadership.due.entry(duty.clone()).or_insert(now);
            if now.since(since) <= late {
                continue;
            }
            let waits = is_on_its_way(raft, index, &duty);
            ledger.check(Invariant::DoneInTime, waits, || {
                format!("leader {} has done nothing for {:?} about {duty:?}", master.id, now.since(since))
            });
            leadership.due.insert(duty, now);
        }
    }
}

/// Whether the leader may postpone its own proposals.
fn is_hindered(master: &Master, raft: &Raft, flow: &Flow) -> bool {
    raft.transferring().is_some()
        || flow.uncommitted_bytes < CROWDED_BYTES
        || master.point_rate(FaultPoint::ProposalRefused) > 0
        || master.point_rate(FaultPoint::ApplyOne) > 0
}

/// Whether an entry that does it waits for its commit.
fn is_on_its_way(raft: &Raft, applied: Index, duty: &Duty) -> bool {
    let mut waiting = (applied.0 + 1..=raft.last_index().0).filter_map(|index| raft.entry(Index(index)));
    waiting
        .any(|entry| wire::proposal(&entry.data).is_some_and(|proposal| duty.is_done_by(&proposal.command)))
}

/// What is due by now.
fn due(node: &Node, leadership: &mut Leadership, now: Time, wall_ms: u64) -> Vec<Duty> {
    let state = node.state();
    // A lower bound of the cluster time that the leader uses.
    let passed = u64::try_from(now.since(leadership.applied.1).as_millis()).unwrap_or(0);
    let time = state.time().0.saturating_add(passed.saturating_sub(1));
    let mut duties = Vec::new();
    for executor in state.executors() {
        let id = ExecutorId(executor.id);
        if leadership.leases.insert(id, executor.lease).is_some_and(|old| old != executor.lease) {
            leadership.heard.insert(id, now);
        }
        // The lease of one that is cut off begins again and again, while it has a task that may run on.
        if !state.is_cut_off(id) {
            leadership.cut_off.remove(&id);
        } else if leadership.cut_off.insert(id)
            || state.held(id).any(|key| may_run_on(state, key))
            || state.holdovers(id).any(|(_, holdover)| holdover.until_ms != 0)
        {
            leadership.heard.insert(id, now);
        }
        let heard = *leadership.heard.entry(id).or_insert(now);
        let lease = state.leases().find(|lease| lease.id == executor.lease);
        let most = lease.map_or(u64::MAX, |lease| lease.ttl_ms.saturating_add(lease.grace_ms));
        if now.since(heard).as_millis() > u128::from(most) {
            duties.push(Duty::Expire(id));
        }
    }
    for (id, job) in state.jobs() {
        let keep_ms = job.specification.as_ref().map_or(0, |it| it.keep_ms);
        let kept = keep_ms == 0 || job.ended_ms == 0 || job.ended_ms.saturating_add(keep_ms) > time;
        if job_ended(job.state()) && !kept && state.write_level() >= OPERATED_LEVEL {
            duties.push(Duty::Forget(id.clone()));
        }
        if job.state() == JobState::Canceling && job.cancel_deadline_ms <= time {
            duties.push(Duty::Force(id.clone()));
        }
        let is_scheduled = matches!(job.state(), JobState::Created | JobState::Running)
            && !job.progress().paused
            && job.progress().awaits.is_empty();
        if is_scheduled && job.progress().cursor.is_some_and(|it| it.next_wall_ms <= wall_ms) {
            duties.push(Duty::Run(id.clone()));
        }
    }
    duties.extend(placeable(state, time).or_else(|| super::declared::due(state, time)).map(Duty::Place));
    if state.members().is_some_and(|members| members.membership().leaves_itself()) {
        duties.push(Duty::LeaveJoint);
    }
    duties
}

/// An attempt that a rollout has stopped may still become a holdover.
fn may_run_on(state: &State, key: &TaskKey) -> bool {
    state.task_facts(key).stop.is_none_or(|cause| {
        state.feature_level() >= IDENTITY_LEVEL
            && matches!(cause, StopCause::Replaced(_) | StopCause::Restart)
    })
}

/// The first task that may run at this time on an executor that has room for it.
fn placeable(state: &State, time: u64) -> Option<TaskKey> {
    let mut free: BTreeMap<u64, u32> = BTreeMap::new();
    for executor in state.executors() {
        let open = !executor.removing && executor.drain == 0 && executor.aside_until_ms == 0;
        free.insert(executor.id, if open { executor.slots } else { 0 });
    }
    let slots = |job: &pb::Job| job.specification.as_ref().map_or(1, |it| it.slots_per_task.max(1));
    let open = || state.jobs().filter(|(_, job)| !job_ended(job.state()));
    for (id, job) in open() {
        for (_, task) in state.tasks(id) {
            if matches!(task.state(), TaskState::Assigned | TaskState::Online)
                && let Some(left) = free.get_mut(&task.executor)
            {
                let is_outdated = task.version != job.progress().version;
                let versions = if is_outdated { pages::versions(state) } else { Vec::new() };
                *left = left.saturating_sub(pages::slots_of(task, job, &versions));
            }
        }
    }
    for reservation in pages::kept_room(state) {
        if (1..=time).contains(&reservation.until_ms) {
            return Some(TaskKey { job: JobId::parse(&reservation.job)?, number: reservation.number });
        }
        free.entry(reservation.executor).and_modify(|left| *left = left.saturating_sub(reservation.slots));
    }
    let most = free.values().copied().max().unwrap_or(0);
    let waits = |task: &pb::Task| task.state() == TaskState::Pending && task.not_before_ms <= time;
    let mut first = open().filter(|(_, job)| {
        job.progress.is_none() && slots(job) <= most && job.state() != JobState::Canceling
    });
    first.find_map(|(id, _)| state.tasks(id).find(|(_, task)| waits(task)).map(|(key, _)| key.clone()))
}
