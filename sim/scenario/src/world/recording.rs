//! Follows a story, and makes its outcome.

use super::{Cluster, is_running_service};
use crate::outcome::{Gauge, Note, Outcome, Placement, Point, Preemption, Waiting};
use prost::Message;
use quorate_core::types::{ExecutorId, JobId, TaskKey, Time};
use quorate_proto::{calls::Call as _, v1 as pb, v2};
use std::{collections::BTreeSet, mem, time::Duration};

impl Cluster {
    /// The records whose keys begin with a prefix.
    pub(super) fn records<Record: Message + Default>(&self, prefix: &str) -> Vec<Record> {
        self.state()
            .records(prefix)
            .map(|(_, value)| Record::decode(value).expect("the state has read it"))
            .collect()
    }

    /// The time of the story, or before it that of the cluster.
    pub(super) fn elapsed(&self) -> Duration {
        self.story_time(self.now.time)
    }

    pub(super) fn story_time(&self, time: Time) -> Duration {
        time.since(self.begun.unwrap_or(Time(0)))
    }

    pub(super) fn begin_recording(&mut self) {
        self.begun = Some(self.now.time);
        self.noted = self.state().index().0;
        // The preemptions of the warm-up are not part of the story.
        self.outcome.preempted.clear();
        self.note_early_failures();

        self.touched = self.state().jobs().map(|(id, _)| id.clone()).collect();
        self.holdings = self.count_holdings();
        self.holdings_changed = true;
        self.sample();
        for gauge in self.gauges.values_mut() {
            gauge.is_new = false;
        }
    }

    pub(super) fn note(&mut self, text: String) {
        self.outcome.notes.push(Note { at: self.elapsed(), job: None, text });
    }

    pub(super) fn note_preemption(&mut self, victim: &TaskKey, by: &TaskKey) {
        self.outcome.preempted.push(Preemption {
            at: self.elapsed(),
            job: victim.job.to_string(),
            task: victim.number,
            by: by.job.to_string(),
        });
    }

    /// A change that finds no room goes back at its deadline. Nothing waits after that, so the reason is kept now.
    pub(super) fn note_held_up_changes(&mut self) {
        let changing = self.state().jobs().filter(|(_, job)| job.progress().change().is_some());

        for waiting in Vec::from_iter(changing.flat_map(|(id, _)| self.waiting(id))) {
            self.note_wait(waiting);
        }
    }

    /// A task that waits for its volumes explains a long outage, even if the wait is over when the story ends.
    fn note_waits_for_volumes(&mut self, id: &JobId) {
        let state = self.state();
        let tail = state.job(id).and_then(|job| state.job_tail(id, job.progress().version));
        if tail.is_none_or(|tail| tail.volumes.is_empty())
            || state.tasks(id).all(|(_, task)| task.state() != pb::TaskState::Pending)
        {
            return;
        }

        for waiting in self.waiting(id).into_iter().filter(|waiting| waiting.reason.contains("its volume")) {
            self.note_wait(waiting);
        }
    }

    /// Notes each reason of a job once.
    fn note_wait(&mut self, waiting: Waiting) {
        let text = format!("a task waits: {}", waiting.reason);
        let note = Note { at: self.elapsed(), job: Some(waiting.job), text };

        if !self.outcome.notes.iter().any(|known| known.job == note.job && known.text == note.text) {
            self.outcome.notes.push(note);
        }
    }

    /// Brings the gauges up to date.
    pub(super) fn sample(&mut self) {
        let touched = mem::take(&mut self.touched);
        let holdings_changed = mem::take(&mut self.holdings_changed);
        if holdings_changed || !touched.is_empty() {
            self.busy_for(Duration::ZERO);
        }
        if self.begun.is_none() {
            return;
        }

        for id in &touched {
            self.sample_job(id);
            self.sample_batch(id);
            self.note_waits_for_volumes(id);
        }
        if holdings_changed {
            self.sample_holdings();
        }
        self.noted = self.state().index().0;
    }

    fn sample_job(&mut self, id: &JobId) {
        let at = self.elapsed();
        let state = self.master.node().state();
        let Some(job) = state.job(id) else { return };

        for event in job.events.iter().filter(|event| event.index > self.noted) {
            self.outcome.notes.push(Note {
                at,
                job: Some(id.to_string()),
                text: self.with_machine_names(&event.text),
            });
        }

        if is_running_service(job) || self.gauges.contains_key(id.as_str()) {
            let view = self.client_view(id);
            self.set_gauge(id.as_str(), view.serving, self.wanted(id, job));
            self.set_dead_entries(id, view.dead_entries);
        }
    }

    /// A system job wants no task on a machine that is lost, isolated or drained, although the masters may still list one.
    fn wanted(&self, id: &JobId, job: &pb::Job) -> usize {
        if !job.specification().is_system() {
            return job.specification().tasks as usize;
        }

        let is_in_service = |executor: &ExecutorId| {
            self.by_executor.get(executor).is_some_and(|&at| {
                let host = &self.hosts[at];
                self.reaches_clients(at) && host.drains == 0 && host.executor.id == Some(*executor)
            })
        };
        self.state()
            .tasks(id)
            .map(|(key, _)| ExecutorId(key.number.into()))
            .filter(is_in_service)
            .count()
            .max(1)
    }

    /// The services that do not run in the version that was applied last.
    fn not_rolled_out(&self) -> Vec<String> {
        let is_behind = |job: &&pb::Job| {
            let progress = job.progress();
            progress.rollout.is_some()
                || self.applied.get(&job.id).is_some_and(|version| *version != progress.version)
        };
        self.state().jobs().map(|(_, job)| job).filter(is_behind).map(|job| job.id.clone()).collect()
    }

    /// Counts what processes hold that have a lease and can be reached.
    fn sample_holdings(&mut self) {
        let leased = self
            .participants
            .iter()
            .filter(|it| it.leased_until > self.now.time && self.reaches_clients(it.host));
        let channels =
            leased.clone().flat_map(|writer| &writer.channels).map(|owned| (owned.collection, owned.channel));
        let served = [
            BTreeSet::from_iter(channels).len(),
            BTreeSet::from_iter(leased.flat_map(|node| &node.segments)).len(),
            self.workers.iter().filter(|it| it.source.is_some() && self.reaches_clients(it.host)).count(),
        ];

        for ((name, wanted), healthy) in
            self.holdings.into_iter().zip(served).filter(|((_, wanted), _)| *wanted > 0)
        {
            self.set_gauge(name, healthy, wanted);
        }
    }

    fn count_holdings(&self) -> [(&'static str, usize); 3] {
        let channels =
            self.state().collections().filter(|it| !it.dropped).map(|it| it.channels as usize).sum();
        let places = self.records::<v2::Place>("places/");
        let segments = places
            .iter()
            .filter(|place| place.stage() != v2::PlaceStage::Ended && place.replicas > 0)
            .count();

        [
            ("@channels", channels),
            ("@segments", segments),
            ("@sources", self.state().records("sources/").count()),
        ]
    }

    fn set_gauge(&mut self, name: &str, healthy: usize, wanted: usize) {
        let point = Point { at: self.elapsed(), healthy: healthy as u32, wanted: wanted as u32 };

        match self.gauges.get_mut(name) {
            Some(gauge) if (Point { at: point.at, ..gauge.last() }) == point => {}
            Some(gauge) => gauge.points.push(point),
            None => {
                let gauge = Gauge {
                    name: name.to_owned(),
                    points: vec![point],
                    is_new: true,
                    dead_entries: Vec::new(),
                };
                self.gauges.insert(name.to_owned(), gauge);
            }
        }
    }

    pub(super) fn into_outcome(mut self, is_at_rest: bool) -> Outcome {
        self.close_dead_entries();
        self.close_batch();

        let mut placed = Vec::new();
        for (host, machine) in self.hosts.iter().zip(self.machines()) {
            for task in host.executor.processes.keys().map(|attempt| &attempt.task) {
                placed.push(Placement {
                    job: task.job.to_string(),
                    task: task.number,
                    machine: machine.name.clone(),
                });
            }
        }
        placed.sort();

        let open =
            self.state().jobs().filter(|(_, job)| !job.state().is_terminal() && !job.progress().paused);
        let waiting = open.flat_map(|(id, _)| self.waiting(id)).collect();
        Outcome {
            length: self.elapsed(),
            is_at_rest,
            not_rolled_out: self.not_rolled_out(),
            drain_deadline: self.drain_deadlines(|_| true).min().map(|left| self.elapsed() + left),
            gauges: self.gauges.into_values().collect(),
            waiting,
            placed,
            ..self.outcome
        }
    }

    /// The masters' sentences have the ids of executors, which nobody can look up in a simulation.
    pub(super) fn with_machine_names(&self, text: &str) -> String {
        const WORD: &str = "executor ";
        // A volume is on an executor that has a name already, which may begin with digits.
        const BEFORE_NAMES: [&str; 2] = [" is on ", " its volumes on "];
        let mut parts = text.split(WORD);
        let mut named = String::from_iter(parts.next());

        for part in parts {
            let rest = part.trim_start_matches(|letter: char| letter.is_ascii_digit());
            let id = part[..part.len() - rest.len()].parse().ok().map(ExecutorId);
            let is_name = BEFORE_NAMES.iter().any(|words| named.ends_with(words));
            match id.filter(|_| !is_name).and_then(|id| self.by_executor.get(&id)) {
                Some(&host) => named.extend([&self.machines()[host].name, rest]),
                None => named.extend([WORD, part]),
            }
        }
        named
    }

    /// Asks the state why tasks of a job wait, page by page.
    fn waiting(&self, id: &JobId) -> Vec<Waiting> {
        let mut all = Vec::<Waiting>::new();
        let mut next = Some(0);

        while let Some(from_task) = next {
            let request =
                pb::GetJobRequest { id: id.to_string(), tasks: true, from_task, ..Default::default() };
            let reply = self.state().query(&pb::ClientRequest { body: Some(request.into()) });
            let page = reply.body.and_then(pb::GetJobRequest::reply).expect("the job exists");

            for pb::WaitingTasks { tasks, reason, .. } in page.waiting {
                let reason = self.with_machine_names(&reason);
                match all.iter_mut().find(|waiting| waiting.reason == reason) {
                    Some(same) => same.tasks.extend(tasks),
                    None => all.push(Waiting { job: id.to_string(), tasks, reason }),
                }
            }
            next = page.tasks.last().filter(|_| page.more_tasks).map(|last| last.number + 1);
        }
        all
    }
}
