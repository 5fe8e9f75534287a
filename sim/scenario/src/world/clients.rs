//! What the clients of a service see: the tasks that serve them, and the entries of service discovery that lead nowhere.
//!
//! A task serves if its process is [healthy](Cluster::update_serving), if clients [reach](Cluster::reaches_clients) its machine,
//! and if they [find](Cluster::is_found) it.

use super::{Cluster, processes::Process};
use crate::outcome::DeadEntries;
use quorate_core::types::{AttemptId, JobId, TaskKey};
use quorate_proto::v1::{self as pb, AttemptPhase};
use std::{collections::BTreeSet, str};

/// A service as its clients see it at one moment.
pub(super) struct ClientView {
    /// The tasks that serve. One that runs twice counts once.
    pub(super) serving: usize,
    /// The tasks that discovery lists, although a request to that address would fail.
    pub(super) dead_entries: u32,
}

impl Cluster {
    /// Whether clients send requests to a process. Without named ports, they know its address in some other way.
    const fn is_found(process: &Process, is_listed: bool) -> bool {
        is_listed || !process.has_named_ports
    }

    /// Whether clients can connect to a machine. Neither a cut nor an absence of the masters affects them.
    pub(super) fn reaches_clients(&self, host: usize) -> bool {
        self.hosts[host].losses == 0 && self.hosts[host].isolations == 0
    }

    pub(super) fn client_view(&self, id: &JobId) -> ClientView {
        let listed = self.listed_tasks(id);
        let mut serving = BTreeSet::new();
        let mut live_entries = 0;

        for (attempt, &host) in self.healthy.of_job(id) {
            let process = self.hosts[host].executor.processes.get(attempt);
            let Some(process) = process.filter(|_| self.reaches_clients(host)) else { continue };

            // An entry has the address of the task's current attempt, not that of a holdover, even if its executor is back.
            let is_listed = listed.binary_search(&attempt.task.number).is_ok() && self.is_current(attempt);
            live_entries += usize::from(is_listed);
            if Self::is_found(process, is_listed) {
                serving.insert(attempt.task.number);
            }
        }
        ClientView { serving: serving.len(), dead_entries: (listed.len() - live_entries) as u32 }
    }

    fn is_current(&self, attempt: &AttemptId) -> bool {
        self.state().task(&attempt.task).is_some_and(|task| task.epoch == attempt.epoch.0)
    }

    /// The numbers of the tasks that have discovery keys, in order. A copy of a real cluster has these records, but no keys.
    fn listed_tasks(&self, id: &JobId) -> Vec<u32> {
        let prefix = format!("published/{id}/");
        let number = |key: &[u8]| str::from_utf8(&key[prefix.len()..]).ok()?.parse().ok();
        self.state().records(&prefix).filter_map(|(key, _)| number(key)).collect()
    }

    /// Whether the version that a task runs has named ports. Its executor gets only their numbers.
    pub(super) fn has_named_ports(&self, task: &TaskKey, version: u32) -> bool {
        let has_ports = |it: &pb::JobSpecification| !it.options().extension().ports.is_empty();

        match self.state().job(&task.job) {
            Some(job) if job.progress().version == version => has_ports(job.specification()),
            _ => self
                .records::<pb::JobVersion>(&format!("job-versions/{}/", task.job))
                .iter()
                .any(|kept| kept.version == version && kept.specification.as_ref().is_some_and(has_ports)),
        }
    }

    /// An executor's report of a stopping task removes that task from discovery, but the master announces no change of the job.
    pub(super) fn touch_stopping_jobs(&mut self, host: usize) {
        let attempts = self.hosts[host].executor.agent.iter().flat_map(|agent| agent.attempts());
        let stopping = attempts.filter(|(_, phase)| *phase == AttemptPhase::Stopping);
        self.touched.extend(stopping.map(|(attempt, _)| attempt.task.job));
    }

    /// Clients have lost or regained a machine whose processes run on.
    pub(super) fn touch_machine(&mut self, host: usize) {
        let attempts = self.hosts[host].executor.processes.keys();
        self.touched.extend(attempts.map(|attempt| attempt.task.job.clone()));
        self.holdings_changed = true;
    }

    /// Records that discovery lists so many dead tasks of a service from now on.
    pub(super) fn set_dead_entries(&mut self, id: &JobId, tasks: u32) {
        let now = self.elapsed();
        let open = self.dead_entries.get(id).copied();
        if open.map_or(0, |(_, open)| open) == tasks {
            return;
        }

        // No client sees a state that lasts for no time.
        if let Some((from, tasks)) = open.filter(|(from, _)| *from < now)
            && let Some(gauge) = self.gauges.get_mut(id.as_str())
        {
            gauge.dead_entries.push(DeadEntries { from, until: now, tasks });
        }

        if tasks == 0 {
            self.dead_entries.remove(id);
        } else {
            self.dead_entries.insert(id.clone(), (now, tasks));
        }
    }

    /// Ends the periods that last until the end of the story.
    pub(super) fn close_dead_entries(&mut self) {
        for id in Vec::from_iter(self.dead_entries.keys().cloned()) {
            self.set_dead_entries(&id, 0);
        }
    }
}
