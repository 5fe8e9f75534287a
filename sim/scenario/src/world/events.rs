//! Plays the events of a story.

use super::{Cluster, rest::LOOK};
use crate::{
    outcome::Outcome,
    setup::Job,
    story::{Action, Event, Story},
};
use quorate_core::{
    limits::WORKER_STOP_MS,
    types::{JobId, Time},
};
use quorate_proto::{
    calls::Call as _,
    message,
    v1::{self as pb, ExecutorDrain, JobEffect},
    v2,
};
use std::{collections::BTreeMap, time::Duration};

/// After how long an operator tries again who has found no master.
const RETRY: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    Begin,
    End,
}

impl Edge {
    /// How it changes the number of events that are in effect.
    const fn step(self) -> i32 {
        match self {
            Self::Begin => 1,
            Self::End => -1,
        }
    }
}

impl Cluster {
    /// Plays a story on a clone of this cluster. `progress` learns the story's time.
    ///
    /// # Errors
    /// The cluster refuses an event.
    pub fn play(&self, story: &Story, progress: impl Fn(Duration)) -> Result<Outcome, String> {
        let mut cluster = self.clone();
        cluster.begin_recording();
        cluster.begin_batch_work();
        cluster.apply_changes()?;

        let end = story.duration.map(|duration| self.now.time + duration);
        cluster.play_events(story, end.unwrap_or(Time::FAR), &progress)?;

        let mut is_at_rest = if let Some(end) = end {
            cluster.run_until(end, &progress);
            cluster.run_to_rest(end, &progress)
        } else {
            cluster.run_out(&progress)
        };
        cluster.outcome.settled_after = cluster.elapsed();

        if end.is_none() && cluster.await_batch_jobs(&story.awaited, &progress) {
            is_at_rest = cluster.run_to_rest(cluster.now.time + Story::PATIENCE, &progress);
        }
        Ok(cluster.into_outcome(is_at_rest))
    }

    fn play_events(&mut self, story: &Story, end: Time, progress: &impl Fn(Duration)) -> Result<(), String> {
        // Steps that are put off keep their order, because their keys have their first times too.
        let events = story.events.iter().enumerate();
        let mut steps = BTreeMap::from_iter(
            events.map(|(at, event)| ((self.now.time + event.at, (event.at, at), Edge::Begin), event)),
        );

        while let Some(((time, order, edge), event)) =
            steps.pop_first().filter(|((time, ..), _)| *time <= end)
        {
            self.run_until(time, progress);

            let needs_masters =
                matches!(event.action, Action::Drain | Action::Apply | Action::ApplyFailing | Action::Run);
            if needs_masters && !self.has_leader() {
                steps.insert((time + RETRY, order, edge), event);
                continue;
            }

            self.note(if edge == Edge::Begin { event.beginning() } else { event.ending() });
            self.happen(event, edge).map_err(|why| format!("{}: {why}", event.place))?;
            self.busy_for(Duration::ZERO);
            self.exchange();
            self.sample();

            if let Some(lasts) = event.lasts.filter(|_| edge == Edge::Begin) {
                steps.insert((time + lasts, order, Edge::End), event);
            }
        }
        Ok(())
    }

    fn run_until(&mut self, end: Time, progress: &impl Fn(Duration)) {
        while self.now.time < end {
            self.pass(end.since(self.now.time).min(LOOK));
            progress(self.elapsed());
        }
    }

    fn happen(&mut self, event: &Event, edge: Edge) -> Result<(), String> {
        match (event.action, edge) {
            (Action::MastersAway, Edge::Begin) if event.lasts.is_none() => {
                return Err("the masters must come back: say for how long they are away".to_owned());
            }
            (Action::MastersAway, Edge::Begin) => self.masters_leave(),
            (Action::MastersAway, Edge::End) => {
                self.masters_return();
                (0..self.hosts.len()).for_each(|host| self.await_leases(host));
            }
            (Action::Apply | Action::ApplyFailing, Edge::Begin) => self.deploy(event)?,
            (Action::Run, Edge::Begin) => {
                let id = event.subject.clone();
                let request =
                    pb::ControlJobRequest { id, action: pb::JobAction::Run.into(), ..Default::default() };
                self.call(request)
                    .map_err(|refusal| format!("run {}: {}", event.subject, refusal.message))?;
            }
            (Action::Unready, _) => {
                let id = JobId::parse(&event.subject).ok_or_else(|| {
                    format!("unready is `{}`: it must be the id of a service", event.subject)
                })?;
                self.change_readiness(&id, edge.step());
            }
            (Action::RestartExecutor, Edge::Begin) => {
                event.machines.iter().for_each(|&host| self.restart_executor(host));
            }
            (Action::Lose | Action::Cut | Action::Isolate | Action::Drain | Action::CrashExecutor, _)
            | (Action::Add, Edge::Begin) => {
                for &host in &event.machines {
                    self.befall(host, event, edge)
                        .map_err(|why| format!("{}: {why}", self.machines()[host].name))?;
                }
            }
            (
                Action::Add | Action::Apply | Action::ApplyFailing | Action::Run | Action::RestartExecutor,
                Edge::End,
            ) => {
                return Err(format!("{}: that cannot be undone", event.beginning()));
            }
        }
        Ok(())
    }

    /// Lets an event happen to one machine.
    fn befall(&mut self, at: usize, event: &Event, edge: Edge) -> Result<(), String> {
        let host = &mut self.hosts[at];
        let was_down = host.losses > 0 || host.crashes > 0;
        let step = edge.step();

        match event.action {
            Action::Lose => host.losses = host.losses.saturating_add_signed(step),
            Action::CrashExecutor => host.crashes = host.crashes.saturating_add_signed(step),
            Action::Cut => host.cuts = host.cuts.saturating_add_signed(step),
            Action::Isolate => host.isolations = host.isolations.saturating_add_signed(step),
            Action::Add => host.losses = 0,
            Action::Drain => {
                host.drains = host.drains.saturating_add_signed(step);
                return self.drain_executor(at, event.deadline);
            }
            other => unreachable!("{other:?} happens to no machine"),
        }

        if host.losses > 0 {
            self.kill_executor(at);
            self.kill_participants(at);
            self.kill_workers(at);
        } else if host.crashes > 0 {
            self.kill_executor(at);
        } else if was_down {
            self.start_executor(at);
            self.exchange();
        }
        if event.action == Action::Isolate {
            self.touch_machine(at);
        }
        self.await_leases(at);

        // The masters see the labels of a spare machine only now.
        let executor = &mut self.hosts[at].executor;
        executor.refusal.take().filter(|_| executor.id.is_none()).map_or(Ok(()), Err)
    }

    /// The masters learn what has happened to a machine when its leases end.
    pub(super) fn await_leases(&mut self, host: usize) {
        let participants = self.participants.iter().filter(|it| it.host == host).map(|it| it.join.ttl_ms);
        let workers = self
            .workers
            .iter()
            .filter(|it| it.host == host)
            .map(|it| it.registration.ttl_ms + WORKER_STOP_MS);
        let executor = self.hosts[host].executor.config.iter().map(|config| config.lease.ttl);

        let longest = participants.chain(workers).map(Duration::from_millis).chain(executor).max();
        self.busy_for(longest.unwrap_or(Duration::ZERO) + self.setup.lease.grace);
    }

    fn drain_executor(&mut self, host: usize, deadline: Option<Duration>) -> Result<(), String> {
        let Some(executor) = self.hosts[host].executor.id else { return Ok(()) };

        let mut request = pb::DrainExecutorRequest { executor: executor.0, ..Default::default() };
        if self.hosts[host].drains > 0 {
            request.set_drain(ExecutorDrain::Moving);
            request.deadline_ms = deadline.map_or(0, |deadline| deadline.as_millis() as u64);
        }

        match self.call(request) {
            Err(refusal) if refusal.code() == pb::RefusalCode::NotFound => {
                self.note(format!("{} is gone already, so that changes nothing", self.machines()[host].name));
                Ok(())
            }
            answer => answer.map(|_| ()).map_err(|refusal| refusal.message),
        }
    }

    fn deploy(&mut self, event: &Event) -> Result<(), String> {
        if event.action == Action::ApplyFailing {
            // The first task starts before the answer tells the version. So that is asked of a clone.
            let mut changes = self.clone().apply(&event.jobs)?;
            changes.retain(|change| matches!(change.effect(), JobEffect::Created | JobEffect::Rolling));
            if changes.is_empty() {
                return Err(format!(
                    "{} starts no new version, so nothing can fail: change its command",
                    event.subject
                ));
            }
            self.failing.extend(changes.into_iter().map(|change| (change.id, change.version)));
        }

        if self.apply(&event.jobs)?.iter().all(|change| change.effect() == JobEffect::Unspecified) {
            self.note(format!("{} changes nothing", event.subject));
        }
        Ok(())
    }

    pub(super) fn apply(&mut self, jobs: &[Job]) -> Result<Vec<pb::JobChange>, String> {
        self.awaited.extend(jobs.iter().flat_map(|job| job.definition.after.clone()));

        let mut changes = Vec::new();
        for job in jobs {
            if self.setup.redacted_jobs.contains(&job.id) {
                return Err(format!(
                    "{}: you may not read the job {} of the cluster, so this file cannot be compared with it",
                    job.place, job.id
                ));
            }

            let project = &job.definition.project;
            if !project.is_empty()
                && self.records::<pb::Project>("projects/").iter().all(|known| known.name != *project)
            {
                return Err(format!(
                    "{}: its project is unknown: add [projects.{project}] to the file of the fleet",
                    job.place
                ));
            }

            let request = message!(v2::ApplyJobRequest {
                id: job.id.clone(),
                definition: Some(job.definition.clone())
            });
            let reply = self
                .ask_v2(request.into())
                .map_err(|refusal| format!("{}: {}", job.place, refusal.message))?;
            let change = reply
                .into_parts()
                .0
                .body
                .and_then(pb::ApplyJobRequest::reply)
                .expect("a reply fits its request");

            self.applied.insert(job.id.clone(), change.version);
            changes.push(change);
        }
        Ok(changes)
    }
}
