//! What drivers, the leader and oracles read of the state. The getters are grouped by feature.

use super::{State, level};
use crate::{
    key_error::KeyError,
    state::{
        JobFacts, RecordId, TaskFacts,
        access::{Access, enrollment::Enrollment},
        keys::KeyStatus,
        rights::{Mode, Rights},
        shared::members::Members,
        store::{Pages, Space, Span, Store, ValueError, range::Budget},
    },
    types::{
        AttemptId, ClusterTime, ExecutorId, Index, JobId, LeaseId, NodeId, ParticipantId, Revision,
        SessionId, TaskKey, Timestamp,
    },
};
use quorate_proto::{etcd::RangeRequest, v1 as pb, v2};

/// The log, the feature level, and sizes.
impl State {
    /// The last applied index.
    #[must_use]
    pub const fn index(&self) -> Index {
        self.contents.index
    }

    /// Cluster time as of the last applied entry.
    #[must_use]
    pub const fn time(&self) -> ClusterTime {
        self.contents.time
    }

    /// The feature level that the cluster uses: the programs of all members support it. See [`level`](crate::level).
    #[must_use]
    pub const fn feature_level(&self) -> u32 {
        self.contents.level
    }

    /// The newest level at which a leader writes. If an operator wants a lower level than the current one, the entry that
    /// lowers it may come at any time, and nothing after that entry may need the higher level.
    #[must_use]
    pub fn write_level(&self) -> u32 {
        self.view().write_level()
    }

    /// Whether a key or its history needs [`LARGE_REQUESTS_LEVEL`](crate::level::LARGE_REQUESTS_LEVEL). Reads all versions.
    #[must_use]
    pub fn has_large_keys(&self) -> bool {
        self.view().user_keys.first_large_key().is_some()
    }

    /// Whether [`LogCommand::SetLevel`](crate::command::LogCommand::SetLevel) would raise or lower the level.
    #[must_use]
    pub const fn takes_level(&self, level: u32) -> bool {
        level::is_taken(self.contents.level, self.level_record().most, level)
    }

    /// The operator's bound on the feature level, and when the level was last lowered.
    #[must_use]
    pub const fn level_record(&self) -> pb::FeatureLevel {
        self.tables.shared.level
    }

    /// Number of sessions and tasks.
    #[must_use]
    pub fn sessions_and_tasks(&self) -> (usize, usize) {
        (self.contents.sessions.iter().count(), self.tables.jobs.jobs.sizes().1)
    }

    /// Number of executors, jobs and keys.
    #[must_use]
    pub fn sizes(&self) -> (usize, usize, usize) {
        let tables = &self.tables.jobs;
        (tables.fleet.len(), tables.jobs.sizes().0, self.contents.user_keys.len())
    }
}

/// The cluster: masters, alarms, leases, sessions and users.
impl State {
    /// The masters of the cluster; `None` until its first leader has written them down.
    #[must_use]
    pub fn members(&self) -> Option<&Members> {
        self.tables.shared.members.get()
    }

    /// All alarms, in order of the nodes.
    pub fn alarms(&self) -> impl Iterator<Item = &pb::Alarm> {
        self.tables.shared.alarms.iter()
    }

    /// The refusal of commands that [make the state larger](crate::command::LogCommand::grows), while the
    /// cluster lacks disk space.
    #[must_use]
    pub fn out_of_space(&self) -> Option<pb::Refusal> {
        self.view().out_of_space()
    }

    /// The former name of [`out_of_space`](Self::out_of_space).
    #[must_use]
    pub fn no_room(&self) -> Option<pb::Refusal> {
        self.out_of_space()
    }

    /// How long an entry has taken that has touched these records, in the unit of [`TURN_RECORDS`](crate::limits::TURN_RECORDS).
    pub(crate) fn effort(&self, touched: &[RecordId]) -> usize {
        /// So many records of an application take as long to write as that of a task.
        const APPLICATION_RECORDS: usize = 8;

        let of_application = self.application().map_or(0, |_| touched.len() / APPLICATION_RECORDS);
        self.tables.jobs.effort(touched) + of_application
    }

    /// The same for the end of a lease, before it is applied.
    pub(crate) fn effort_of_expiry(&self, id: LeaseId) -> usize {
        let Some(pb::lease::Holder::Executor(executor)) = self.lease(id).and_then(|lease| lease.holder)
        else {
            return 0;
        };
        self.tables.jobs.effort_of_loss(ExecutorId(executor))
    }

    /// One lease.
    #[must_use]
    pub fn lease(&self, id: LeaseId) -> Option<&pb::Lease> {
        self.tables.shared.leases.get(id)
    }

    /// All leases but those of keys, in order of their ids.
    pub fn leases(&self) -> impl Iterator<Item = &pb::Lease> {
        self.tables.shared.leases.iter()
    }

    /// The lease of a session.
    #[must_use]
    pub fn session_lease(&self, session: SessionId) -> Option<LeaseId> {
        self.contents.sessions.lease(session)
    }

    /// Whether a request was applied, and its answer is still kept.
    #[must_use]
    pub fn has_answered(&self, request: &crate::command::RequestId) -> bool {
        self.contents.sessions.has_answered(request)
    }

    /// The answer to a request that was applied, as long as it is kept.
    #[must_use]
    pub fn answer_to(&self, request: &crate::command::RequestId) -> Option<pb::ClientReply> {
        self.contents.sessions.answer_to(request)
    }

    /// Refuses a request with this digest if its id has the answer to a different one.
    pub(crate) fn check_retry(
        &self,
        request: &crate::command::RequestId,
        digest: Option<u64>,
    ) -> Result<(), pb::Refusal> {
        self.contents.sessions.check_retry(request, digest)
    }

    /// Users, roles and limits.
    #[must_use]
    pub const fn access(&self) -> &Access {
        &self.tables.access
    }
}

/// The users' keys, and their leases.
impl State {
    /// The user store, or the system store.
    pub(crate) const fn store(&self, space: Space) -> &Store {
        self.view().store(space)
    }

    /// The revision of the last change of the users' keys.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.contents.user_keys.revision()
    }

    /// See [`KeyStatus`].
    #[must_use]
    pub fn key_status(&self) -> KeyStatus {
        let history = self.contents.user_keys.history();
        let bytes_in_use = self.contents.user_keys.bytes_in_use();
        KeyStatus {
            compacted: history.compacted,
            unfreed: history.ends().map(|(oldest, _)| oldest),
            bytes_in_use,
        }
    }

    /// The quota and the other limits that an operator has set for the users' keys.
    #[must_use]
    pub const fn key_limits(&self) -> pb::KeyLimits {
        self.tables.shared.key_limits
    }

    /// A hash of the users' keys at a revision (0 = the newest), equal on all masters. Takes time for an old one.
    ///
    /// # Errors
    /// The revision cannot be read.
    pub fn hash_of_keys(&self, revision: i64) -> Result<u32, KeyError> {
        let store = &self.contents.user_keys;
        let revision = self.contents.user_keys.readable(revision)?;
        let sum = if revision == store.revision() { store.sum() } else { store.sum_at(revision) };

        // Inverted, because clients take 0 for "no hash", and a store without keys has the sum 0.
        Ok(!(sum.0 as u32))
    }

    /// The answer to a range of any size. Takes time if the keys are to be sorted.
    ///
    /// # Errors
    /// The revision that the request asks for cannot be read.
    pub fn pages(&self, request: RangeRequest) -> Result<Pages, KeyError> {
        Pages::new(self.store(Span::of(&request.key, &request.range_end).space).clone(), request)
    }

    /// The whole answer in the place of one that was cut. This state must not be older than that answer. A read is repeated; so
    /// is a change, on a copy of the keys as they were before it. Takes time.
    ///
    /// # Errors
    /// The error of the repeated read; or a timeout, if the history of the change is gone.
    pub fn complete(
        &self,
        request: &pb::KeysRequest,
        cut: &pb::KeysReply,
    ) -> Result<pb::KeysReply, pb::Refusal> {
        self.tables.keys.complete(&self.view(), request, cut, Budget::unlimited())
    }

    /// The leases of keys, in order of their ids.
    pub fn key_leases(&self) -> impl Iterator<Item = &pb::KeyLease> {
        self.tables.keys.leases.iter()
    }

    /// The leases whose keys a caller may read.
    pub fn key_leases_for<'a>(&'a self, rights: &'a Rights<'_>) -> impl Iterator<Item = i64> {
        let may_read = |id: &i64| rights.lease(Mode::Read, &self.contents.user_keys, *id).is_ok();
        self.key_leases().map(|lease| lease.id).filter(may_read)
    }

    pub(crate) fn key_lease(&self, id: i64) -> Option<&pb::KeyLease> {
        self.tables.keys.leases.get(id)
    }

    /// Whether a leader may have acknowledged keep-alives that are not in the log.
    pub(crate) const fn has_early_renewals(&self) -> bool {
        self.tables.keys.early_renewals.is_some()
    }

    /// When the next lease of keys ends.
    pub(crate) fn next_key_lease_end(&self) -> Option<ClusterTime> {
        self.tables.keys.leases.next().map(|(ends, _)| ends)
    }

    /// What etcd's tools are told about a member.
    #[must_use]
    pub fn member_name(&self, node: NodeId) -> Option<&pb::MemberName> {
        self.tables.keys.names.get(&node)
    }
}

/// Jobs, tasks and executors.
impl State {
    /// One job.
    #[must_use]
    pub fn job(&self, id: &JobId) -> Option<&pb::Job> {
        self.tables.jobs.jobs.job(id).map(|job| &job.released)
    }

    /// What the cluster knows of a job beyond the fields of its record.
    #[must_use]
    pub fn job_facts(&self, id: &JobId) -> Option<&JobFacts> {
        self.tables.jobs.jobs.job(id).map(|job| &job.facts)
    }

    /// What the specification of a job's version cannot say; `None` if it says everything, or if there is no such version.
    #[must_use]
    pub fn job_tail(&self, id: &JobId, version: u32) -> Option<&v2::JobDefinition> {
        self.tables.jobs.version_tail(id, version)
    }

    /// The hold on a job's rolling update, if that leaves tasks on the previous version.
    #[must_use]
    pub fn update_hold(&self, id: &JobId) -> Option<&v2::UpdateHold> {
        self.tables.jobs.jobs.job(id)?.hold()
    }

    /// The tail with which a task's current attempt starts.
    pub(crate) fn attempt_tail(&self, attempt: &pb::AttemptKey) -> Option<v2::JobDefinition> {
        self.tables.jobs.attempt_tail(attempt)
    }

    /// All jobs, in order of their ids.
    pub fn jobs(&self) -> impl Iterator<Item = (&JobId, &pb::Job)> {
        self.tables.jobs.jobs.jobs().map(|(id, job)| (id, &job.released))
    }

    /// One task.
    #[must_use]
    pub fn task(&self, key: &TaskKey) -> Option<&pb::Task> {
        self.tables.jobs.jobs.task(key).map(|task| &task.released)
    }

    /// What the cluster knows of a task beyond the fields of its record. A task that does not exist has the default.
    #[must_use]
    pub fn task_facts(&self, key: &TaskKey) -> TaskFacts {
        self.tables.jobs.jobs.task(key).map(|task| task.facts).unwrap_or_default()
    }

    /// The tasks of a job, in order of their numbers.
    pub fn tasks(&self, job: &JobId) -> impl Iterator<Item = (&TaskKey, &pb::Task)> {
        self.tables.jobs.jobs.tasks(job, 0).map(|(key, task)| (key, &task.released))
    }

    /// One executor.
    #[must_use]
    pub fn executor(&self, id: ExecutorId) -> Option<&pb::Executor> {
        self.tables.jobs.fleet.get(id)
    }

    /// The newest feature level whose options of jobs an executor knows, if it has said so.
    #[must_use]
    pub fn executor_level(&self, id: ExecutorId) -> Option<u32> {
        self.tables.jobs.executor_level(id)
    }

    /// Whether an executor's lease has ended, and it is kept for the tasks that may run on there.
    #[must_use]
    pub fn is_cut_off(&self, id: ExecutorId) -> bool {
        self.tables.jobs.fleet.absences.contains_key(&id)
    }

    /// The executors that were lost of late and have not come back, in order of their last ids.
    pub fn lost_executors(&self) -> impl Iterator<Item = &v2::LostExecutor> {
        self.tables.jobs.fleet.lost.values().map(AsRef::as_ref)
    }

    /// An earlier executor on another machine, of whose data directory this one has a copy.
    #[must_use]
    pub fn original_of(&self, executor: &pb::Executor) -> Option<&pb::Executor> {
        self.tables.jobs.fleet.original_of(executor)
    }

    /// The identity of an executor, if it has a durable one.
    #[must_use]
    pub fn executor_identity(&self, id: ExecutorId) -> Option<&v2::ExecutorIdentity> {
        self.tables.jobs.fleet.identities.get(&id).map(AsRef::as_ref)
    }

    /// The attempts that have lost their tasks and may still run on an executor.
    pub fn holdovers(&self, id: ExecutorId) -> impl Iterator<Item = (&TaskKey, &v2::Holdover)> {
        self.tables.jobs.holdovers.on(id)
    }

    /// All volumes, in order of their tasks.
    pub fn volumes(&self) -> impl Iterator<Item = &v2::Volume> {
        self.tables.jobs.volumes.all.values().map(AsRef::as_ref)
    }

    /// Why a task's attempt fails its readiness check, if it does.
    #[must_use]
    pub fn readiness_failure(&self, task: &pb::Task) -> Option<&str> {
        self.tables.jobs.readiness.failure(task)
    }

    pub(crate) fn executor_news(
        &self,
        id: ExecutorId,
        report: &v2::ExecutorReport,
    ) -> Option<v2::ExecutorReport> {
        self.tables.jobs.executor_news(id, report)
    }

    pub(crate) fn executor_orders(&self, id: ExecutorId, asks_for_files: bool) -> Option<v2::ExecutorOrders> {
        self.tables.jobs.executor_orders(id, asks_for_files)
    }

    /// When a master last sent a whole backup, in Unix milliseconds.
    #[must_use]
    pub fn last_backup_ms(&self) -> Option<u64> {
        self.tables.cluster.last_backup.map(|it| it.wall_ms)
    }

    pub(crate) fn may_outlive_lease(&self, id: ExecutorId) -> bool {
        self.tables.jobs.may_outlive_lease(id)
    }

    pub(crate) fn unheard_order(&self, id: ExecutorId, reports: &[pb::AttemptReport]) -> Option<AttemptId> {
        self.tables.jobs.unheard_order(id, reports)
    }

    pub(crate) fn image_news(&self, id: ExecutorId, reports: &[v2::ImageReport]) -> Vec<v2::ImageReport> {
        self.tables.jobs.image_news(id, reports)
    }

    /// What the executors offer and what tasks have reserved: slots first, and then each resource.
    #[must_use]
    pub fn capacity(&self) -> Vec<v2::Capacity> {
        self.tables.jobs.capacity()
    }

    /// The cluster's own CA, its join tokens, and the nodes that have joined with them.
    #[must_use]
    pub fn enrollment(&self) -> Enrollment<'_> {
        Enrollment::new(self.access(), self.members())
    }

    /// Whether a master votes, or an executor or a worker is registered under the node's name.
    #[must_use]
    pub fn is_working(&self, node: &v2::EnrolledNode) -> bool {
        let name = node.id.split_once(':').map_or("", |(_, name)| name);
        let member = self.members().and_then(|all| all.get(NodeId(node.member)));

        match node.role() {
            v2::NodeRole::Master => member.is_some_and(|it| it.part() == pb::MemberPart::Voter),
            v2::NodeRole::Executor => self.executors().any(|it| it.name == name),
            v2::NodeRole::Worker => self.worker_lease(name).is_some(),
            _ => true,
        }
    }

    /// `None`: the job is no service, or is not meant to run now.
    pub(crate) fn service_health(&self, id: &JobId) -> Option<v2::ServiceHealth> {
        self.tables.jobs.health(id)
    }

    /// Whether a task of a service serves.
    pub(crate) fn is_serving(&self, key: &TaskKey) -> bool {
        self.tables.jobs.is_serving(key)
    }

    /// Whether the attempt of a task has passed its readiness check, and has failed it later.
    pub(crate) fn has_lost_readiness(&self, task: &pb::Task) -> bool {
        self.tables.jobs.has_lost_readiness(task)
    }

    /// Why no executor could take a pending task even if it were idle. `None`: one could, or the job is not meant to run now.
    pub(crate) fn why_unplaceable(&self, key: &TaskKey) -> Option<String> {
        self.tables.jobs.why_unplaceable(key)
    }

    /// The health of each service that is meant to run. This reads all their tasks.
    pub fn services(&self) -> impl Iterator<Item = v2::ServiceHealth> {
        self.jobs().filter_map(|(id, _)| self.tables.jobs.health(id))
    }

    pub(crate) fn asked_by(&self, attempt: &pb::AttemptKey) -> Option<v2::Usage> {
        self.tables.jobs.asked(attempt)
    }

    /// Whether a service has claimed room on an executor that has not named its level.
    pub(crate) fn awaits_level(&self, id: ExecutorId) -> bool {
        self.executor_level(id).is_none() && self.tables.jobs.service_claims.on(id).next().is_some()
    }

    /// All executors, in order of their ids.
    pub fn executors(&self) -> impl Iterator<Item = &pb::Executor> {
        self.tables.jobs.fleet.iter()
    }

    /// Executors that are away, and must be drained or kept out when they come back.
    pub fn drained(&self) -> impl Iterator<Item = &pb::DrainedExecutor> {
        self.tables.jobs.fleet.all_drained()
    }

    /// The tasks whose attempts an executor holds (assigned or online), in order.
    pub fn held(&self, executor: ExecutorId) -> impl Iterator<Item = &TaskKey> {
        self.tables.jobs.jobs.slots.held(executor)
    }

    /// All attempts that an executor is to run. Job specifications are included for attempts that `reports` does not show as
    /// known, up to a limit. A specification with a tail is left out.
    #[must_use]
    pub fn desired(&self, executor: ExecutorId, reports: &[pb::AttemptReport]) -> Vec<pb::DesiredAttempt> {
        self.desired_noting(executor, reports, false, &mut None)
    }

    /// Like [`desired`](Self::desired). If a specification is left out because a secret cannot be read, `failure` says why.
    /// `reads_tails`: the answer gets to the executor with its tail.
    pub(crate) fn desired_noting(
        &self,
        executor: ExecutorId,
        reports: &[pb::AttemptReport],
        reads_tails: bool,
        failure: &mut Option<ValueError>,
    ) -> Vec<pb::DesiredAttempt> {
        let mut desired = self.tables.jobs.desired(&self.view(), executor, reports, failure);
        if reads_tails {
            return desired;
        }

        // The executor would start the attempt without the options in its tail.
        for one in desired.iter_mut().filter(|it| it.specification.is_some()) {
            if one.attempt.as_ref().is_some_and(|attempt| self.attempt_tail(attempt).is_some()) {
                one.specification = None;
            }
        }
        desired
    }

    /// Those of an executor's reports that would change the state, and so are worth an entry.
    #[must_use]
    pub fn news(&self, executor: ExecutorId, reports: &[pb::AttemptReport]) -> Vec<pb::AttemptReport> {
        self.tables.jobs.news(executor, reports)
    }

    /// What the executor of a task starts: the version of its attempt, with the values of its secrets. `None` also if one of
    /// those is not in memory: the answer to the executor's next heartbeat then brings the attempt.
    pub(crate) fn launch(&self, key: &TaskKey) -> Option<pb::JobSpecification> {
        self.tables.jobs.launch(&self.view(), key).ok()?
    }

    /// Whether `Place` would place a task at this time.
    #[must_use]
    pub fn can_place(&self, time: ClusterTime) -> bool {
        self.tables.jobs.can_place(&self.view(), time)
    }

    /// The next end of a backoff, among the tasks for which there are free slots. Other tasks wait for slots, not for a time.
    #[must_use]
    pub fn next_backoff(&self) -> Option<ClusterTime> {
        self.tables.jobs.next_backoff(&self.view())
    }

    /// Schedules that are to be moved on at this time of the wall clock: as many as one entry takes.
    #[must_use]
    pub fn due_runs(&self, wall_ms: u64) -> Vec<pb::DueRun> {
        self.tables.jobs.due_runs(wall_ms)
    }

    /// Ended jobs that are to be deleted at this time: as many as one entry deletes.
    #[must_use]
    pub fn forgettable_jobs(&self, time: ClusterTime) -> Vec<JobId> {
        self.tables.jobs.forgettable_jobs(&self.view(), time)
    }

    /// When the next ended job is to be deleted.
    #[must_use]
    pub fn next_forgettable(&self) -> Option<ClusterTime> {
        self.tables.jobs.next_forgettable(&self.view())
    }

    /// The default timeout for cancelling a job: longer than any of its tasks may take to stop.
    pub(crate) fn cancel_timeout_ms(&self, id: &JobId) -> u64 {
        self.tables.jobs.cancel_timeout_ms(id)
    }

    /// Jobs whose cancel is to be forced at this time: as many as one entry takes, the most overdue first.
    #[must_use]
    pub fn overdue_cancels(&self, time: ClusterTime) -> Vec<JobId> {
        self.tables.jobs.overdue_cancels(time)
    }

    /// When the next cancel is to be forced.
    #[must_use]
    pub fn next_cancel_deadline(&self) -> Option<ClusterTime> {
        self.tables.jobs.next_cancel_deadline()
    }
}

/// The catalog of a vector database.
impl State {
    /// Every timestamp that a leader has given is below this one.
    #[must_use]
    pub const fn timestamp_bound(&self) -> Timestamp {
        Timestamp::at_ms(self.tables.catalog.timestamps.released.until_ms)
    }

    /// How many segments have fewer replicas than they should, and how many are garbage. A replica of a segment in the
    /// routes counts only when it is loaded.
    #[must_use]
    pub fn unsettled_segments(&self) -> (usize, usize) {
        let places = &self.tables.catalog.places;
        (places.unsettled(), places.counts()[2])
    }

    /// How many segments of loaded collections neither a writer nor a query node serves. Reads wait for them.
    #[must_use]
    pub fn unserved_segments(&self) -> u64 {
        self.tables.catalog.places.unserved()
    }

    /// The query nodes, as `QueryNodes.List` returns them.
    #[must_use]
    pub fn query_nodes(&self) -> v2::ListQueryNodesReply {
        self.tables.catalog.list_query_nodes()
    }

    /// The loaded collections that have segments whose replicas all share one failure domain.
    pub fn colocated_collections(&self) -> impl Iterator<Item = v2::Description> {
        self.tables.catalog.colocated_collections()
    }

    /// The tables of the catalog, for what a leader adds to them from its memory.
    pub(crate) const fn catalog(&self) -> &crate::state::catalog::Tables {
        &self.tables.catalog
    }

    /// All collections, dropped ones included until they are cleaned up, in order of their ids.
    pub fn collections(&self) -> impl Iterator<Item = &pb::Collection> {
        self.tables.catalog.catalog.all()
    }

    /// All partitions, dropped ones included until they are cleaned up, in order of their ids.
    pub fn partitions(&self) -> impl Iterator<Item = &pb::Partition> {
        self.tables.catalog.catalog.all_partitions()
    }

    /// Whether records of dropped collections or partitions are left.
    #[must_use]
    pub fn has_dropped_collections(&self) -> bool {
        self.tables.catalog.catalog.has_dropped()
    }

    /// One proxy, writer or query node.
    #[must_use]
    pub fn participant(&self, id: ParticipantId) -> Option<&pb::Participant> {
        self.tables.catalog.participant(id)
    }

    /// All proxies, writers and query nodes, in order of their ids.
    pub fn participants(&self) -> impl Iterator<Item = &pb::Participant> {
        self.tables.catalog.participants()
    }
}

/// Data migration.
impl State {
    /// Looks at a migration worker's heartbeat. Returns the worker's lease, its assignment, and whether its reports are worth an
    /// entry.
    pub(crate) fn hear_worker(
        &self,
        beat: &pb::WorkerHeartbeatRequest,
    ) -> Result<(LeaseId, pb::WorkerAssignment, bool), pb::Refusal> {
        self.tables.migration.hear_worker(&self.view(), beat)
    }

    /// The lease of the migration worker that a source is bound to.
    pub(crate) fn lease_of_source(&self, source: &str) -> Option<LeaseId> {
        self.tables.migration.lease_of_source(source)
    }

    /// The lease of a migration worker that is online.
    pub(crate) fn worker_lease(&self, name: &str) -> Option<LeaseId> {
        self.tables.migration.worker_lease(name)
    }
}
