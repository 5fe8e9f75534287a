//! Answers the heartbeats of migration workers. The position of a relay or a subtask changes all the time, so only the leader
//! keeps it, in memory, and adds it to the lists of sources.

use super::Node;
use crate::{
    command::{Purpose, sources},
    limits::PAGE_BYTES,
    state::worker_offline,
    types::{LeaseId, Time},
};
use quorate_proto::{
    v1::{self as pb, client_reply::Body},
    v2,
    wire::Wire,
};

/// A subtask's last report, and its progress.
type LastReport = (Option<Box<pb::UnitReport>>, Option<Box<v2::Progress>>);

impl Node {
    /// Answers a migration worker's heartbeat. Its lease is renewed as of `heard`, the moment when the heartbeat arrived.
    pub(super) fn worker_heartbeat(
        &mut self,
        beat: &pb::WorkerHeartbeatRequest,
        progress: &[v2::Progress],
        heard: Time,
    ) -> Result<pb::ClientReply, pb::Refusal> {
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.is_active()) else {
            return Err(self.unavailable("this node has just been deposed"));
        };

        let (lease, assignment, has_news) = self.state.hear_worker(beat)?;
        if !lead.renew(lease, heard) {
            return Err(worker_offline(&beat.name));
        }

        lead.worker_reports.insert(lease, beat.reports.clone());
        lead.worker_progress.insert(lease, progress.to_vec());
        if has_news && lead.can_propose(Purpose::Worker(lease)) {
            self.propose_tracked(Purpose::Worker(lease), sources::command(beat.clone()));
        }

        Ok(pb::ClientReply { index: self.state.index().0, body: Some(Body::WorkerAssignment(assignment)) })
    }

    /// What migration workers have last reported of their relays and subtasks. Only a leader knows it.
    pub fn worker_reports(&self) -> impl Iterator<Item = &pb::UnitReport> {
        self.lead.iter().flat_map(|lead| lead.worker_reports.values().flatten())
    }

    /// Each of those reports with how far its unit is, if its worker has said that.
    pub fn worker_progress(&self) -> impl Iterator<Item = (&pb::UnitReport, Option<&v2::Progress>)> {
        let by_lease = self.lead.iter().flat_map(|lead| &lead.worker_reports);
        by_lease.flat_map(|(lease, reports)| {
            reports.iter().map(|report| (report, self.progress_of(*lease, &report.source, &report.task)))
        })
    }

    fn progress_of(&self, lease: LeaseId, source: &str, task: &str) -> Option<&v2::Progress> {
        self.lead
            .as_ref()?
            .worker_progress
            .get(&lease)?
            .iter()
            .find(|it| it.source == source && it.task == task)
    }

    /// How far the subtasks in a list of sources are. Other replies have none.
    pub(super) fn progress_in(&self, reply: &pb::ClientReply) -> Vec<v2::Progress> {
        let Some(Body::ListSources(list)) = &reply.body else { return Vec::new() };

        list.sources.iter().flat_map(|status| self.progress_on(status)).cloned().collect()
    }

    /// How far the subtasks in the status of one source are.
    fn progress_on(&self, status: &pb::SourceStatus) -> impl Iterator<Item = &v2::Progress> {
        let subtasks = status.subtasks.iter();
        subtasks
            .filter_map(|it| self.progress_of(self.state.lease_of_source(&it.source)?, &it.source, &it.task))
    }

    /// What the worker of a skip's subtask has last reported. It goes into the log with the skip, so that a
    /// retry gets the same answer.
    ///
    /// # Errors
    /// This leader is so new that it has not heard from that worker.
    pub(super) fn last_report(&self, request: &v2::SkipRequest) -> Result<LastReport, pb::Refusal> {
        let Some(lease) = self.state.lease_of_source(&request.source) else { return Ok((None, None)) };
        let Some(reports) = self.lead.as_ref().and_then(|lead| lead.worker_reports.get(&lease)) else {
            return Err(self.unavailable("this node has not heard from the source's worker yet"));
        };

        let report =
            reports.iter().find(|it| it.source == request.source && it.task == request.task).cloned();
        let progress = self.progress_of(lease, &request.source, &request.task).cloned();
        Ok((report.map(Box::new), progress.map(Box::new)))
    }

    /// Fills the newest reported positions into a list of sources. Other replies are returned unchanged.
    pub(super) fn with_positions(&self, mut reply: pb::ClientReply) -> pb::ClientReply {
        let (Some(Body::ListSources(list)), Some(lead)) = (&mut reply.body, &self.lead) else { return reply };

        let fill = |observed: &mut Option<pb::Observed>, lease: LeaseId, task: &str| {
            let report = lead.worker_reports.get(&lease).into_iter().flatten().find(|it| it.task == task);
            if let Some((observed, newest)) =
                observed.as_mut().zip(report.and_then(|it| it.observed.as_ref()))
            {
                observed.position.clone_from(&newest.position);
            }
        };

        for status in &mut list.sources {
            status.relays.iter_mut().for_each(|it| fill(&mut it.relay_observed, LeaseId(it.lease), ""));
            if let Some(lease) = status.bound.as_ref().and_then(|it| self.state.worker_lease(&it.worker)) {
                status.subtasks.iter_mut().for_each(|it| fill(&mut it.observed, lease, &it.task));
            }
        }

        self.fit_page(list);
        reply
    }

    /// Ends a page of sources early if positions and progress, which the state has not counted, make it too large.
    fn fit_page(&self, list: &mut pb::ListSourcesReply) {
        let mut bytes = 0;
        let first_over = list.sources.iter().position(|status| {
            bytes += status.encoded_len() + self.progress_on(status).map(Wire::encoded_len).sum::<usize>();
            bytes > PAGE_BYTES
        });

        // Every page has one source at least.
        if let Some(kept) = first_over.map(|at| at.max(1)).filter(|kept| *kept < list.sources.len()) {
            list.sources.truncate(kept);
            list.more = true;
        }
    }
}
