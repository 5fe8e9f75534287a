//! Turns a committed log entry into what a user can know about it: the request that was accepted, and the new
//! status of each object that has changed.
//!
//! Apart from `api`, this is the only module that reads the replicated state. It leaves out the deadlines that the product has
//! computed for jobs, tasks and executors, so that no model can rely on them.

use crate::job_file::{JobFile, job_ids, version_of};
use core::time::Duration;
use quorate_core::{
    command::LogCommand,
    offer,
    state::{ApplyOutcome, RecordId, State},
    types::{CollectionId, Epoch, ExecutorId, Index, JobId, ParticipantId, SegmentId, TaskKey},
};
use quorate_proto::{
    v1::{
        self as pb, ExecutorDrain, JobAction, JobState, TaskState, change_registry_request::Change,
        client_reply::Body as Reply, client_request::Body as Request,
    },
    v2::{self, RolloutKind, request::Body as RequestV2},
    wire::Wire,
};
use std::sync::Arc;

/// The task, the directory id and the name of a volume.
pub(crate) type VolumeId = (TaskKey, u64, String);

/// One committed log entry. A status of `None` means that the object was deleted.
pub(crate) struct Commit<'a> {
    pub(crate) index: Index,
    /// Earlier feature levels promise less.
    pub(crate) level: u32,
    pub(crate) request: Option<Accepted<'a>>,
    /// The members, if this entry changes them.
    pub(crate) members: Option<Vec<pb::MemberRecord>>,
    pub(crate) executors: Vec<(ExecutorId, Option<ExecutorStatus<'a>>)>,
    pub(crate) jobs: Vec<(&'a JobId, Option<JobStatus>)>,
    pub(crate) tasks: Vec<(&'a TaskKey, Option<TaskStatus>)>,
    /// Whether the ports of a task are offered to service discovery.
    pub(crate) ports: Vec<(&'a TaskKey, bool)>,
    /// The service that this entry applies, and the keys of its definition that make up a version.
    pub(crate) applied: Option<(JobId, v2::JobDefinition)>,
    /// Local resources are listed too while their executor is away.
    pub(crate) resources: Vec<(Index, Option<pb::Resource>)>,
    pub(crate) volumes: Vec<(&'a VolumeId, Option<VolumeStatus>)>,
    pub(crate) catalog: Vec<CatalogChange>,
}

/// An accepted request that gives the cluster a reason to act.
#[derive(Clone, Copy)]
pub(crate) enum Accepted<'a> {
    /// The permitted feature level changes.
    HoldLevel,
    ChangeMembers,
    RaiseAlarm,
    /// An executor ends one of its own registrations.
    Leave {
        executor: ExecutorId,
    },
    Drain {
        executor: ExecutorId,
        mode: ExecutorDrain,
        deadline: Option<Duration>,
    },
    Apply {
        job: &'a str,
    },
    Control {
        job: &'a str,
        action: JobAction,
        /// 0 unless a rollback names its version.
        version: u32,
    },
    Retry {
        job: &'a JobId,
    },
    Promote {
        job: &'a JobId,
    },
    Cancel {
        job: &'a JobId,
        timeout: Duration,
    },
    Delete {
        job: &'a JobId,
    },
    DeleteVolume(&'a v2::DeleteVolumeRequest),
    SetPriority {
        project: &'a str,
        priority: i32,
    },
    SetPreemptible {
        project: &'a str,
        is_preemptible: bool,
    },
    /// A key is written. `None`: any keys may be.
    Write {
        key: Option<&'a [u8]>,
    },
    /// A proxy has reserved rows.
    Reserve(&'a pb::AssignSegmentsReply),
    /// A writer has read its channel up to a timestamp.
    Report {
        channel: (CollectionId, u32),
        read_below: u64,
    },
    /// A user seals segments, or a query node reports their memory.
    Seal,
    /// The masters assign segments.
    PlaceSegments,
    /// A query node reports on its replicas.
    ReportCopies(&'a v2::ReportCopiesRequest),
    /// An operator removes or drains a participant, or a process joins, which may take over an identity.
    Dismiss,
}

pub(crate) struct ExecutorStatus<'a> {
    pub(crate) name: &'a str,
    /// Its slots and its resources.
    pub(crate) capacity: Vec<(String, u64)>,
    /// Whether it takes the jobs of `job apply` that have no project.
    pub(crate) runs_applied_jobs: bool,
    pub(crate) delays_stops: bool,
    pub(crate) directory: u64,
    pub(crate) has_identity: bool,
    pub(crate) has_joined: bool,
    pub(crate) is_set_aside: bool,
    pub(crate) drain: ExecutorDrain,
    pub(crate) is_rejected: bool,
}

#[derive(Clone)]
pub(crate) struct JobStatus {
    /// Tells apart jobs that have had the same id.
    pub(crate) created: Index,
    pub(crate) state: JobState,
    pub(crate) version: u32,
    pub(crate) parent: Option<JobId>,
    pub(crate) is_paused: bool,
    /// The dependencies that are not ready yet.
    pub(crate) awaits: Vec<JobId>,
    pub(crate) rollout: RolloutKind,
    pub(crate) has_rollout_failed: bool,
    pub(crate) hold: Option<Hold>,
    pub(crate) file: Arc<JobFile>,
}

/// A rolling update that leaves tasks on the previous version.
#[derive(Clone, PartialEq)]
pub(crate) struct Hold {
    pub(crate) previous: u32,
    pub(crate) awaits: Vec<JobId>,
    pub(crate) canaries: Vec<u32>,
    pub(crate) are_healthy: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct TaskStatus {
    pub(crate) state: TaskState,
    pub(crate) epoch: Epoch,
    pub(crate) executor: ExecutorId,
    pub(crate) version: u32,
    pub(crate) is_stopping: bool,
    pub(crate) is_ready: bool,
    /// Whether the last attempt that has ended was lost with its executor.
    pub(crate) was_lost: bool,
    pub(crate) failures: u32,
    pub(crate) failures_total: u32,
    pub(crate) outlives_lease: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct VolumeStatus {
    pub(crate) state: v2::VolumeState,
    /// An executor must not create the volume again, empty.
    pub(crate) has_data: bool,
}

pub(crate) struct ParticipantStatus {
    pub(crate) host: String,
    pub(crate) lease: Duration,
    pub(crate) is_being_removed: bool,
}

pub(crate) enum CatalogChange {
    Collection(CollectionId, Option<pb::Collection>),
    Load(CollectionId, Option<v2::CollectionLoad>),
    Channel((CollectionId, u32), Option<v2::Channel>),
    Segment(SegmentId, Option<pb::Segment>),
    Replicas(SegmentId, Option<v2::Place>),
    Participant(ParticipantId, Option<ParticipantStatus>),
    /// The number of query nodes that a tenant may use.
    Tenant(String, Option<u32>),
    TenantNodes(String, Option<v2::TenantNodes>),
    Writer(ParticipantId, Option<v2::Writer>),
    QueryNode(ParticipantId, Option<v2::QueryNode>),
    Profile(ParticipantId, Option<v2::ParticipantProfile>),
}

impl<'a> Commit<'a> {
    pub(crate) fn read(state: &'a State, command: &'a LogCommand, outcome: &'a ApplyOutcome) -> Self {
        // A retry gets the response of an earlier log entry.
        let reply = &outcome.reply;
        let is_accepted = reply.index == state.index().0
            && match &reply.body {
                // Canceling a deleted job still hurries its remaining tasks.
                Some(Reply::Refusal(refusal)) => {
                    matches!(command, LogCommand::CancelJob { .. })
                        && refusal.code() == pb::RefusalCode::NotFound
                }
                _ => true,
            };

        let mut commit = Self {
            index: state.index(),
            level: state.feature_level(),
            request: Accepted::of(command, reply).filter(|_| is_accepted),
            members: None,
            executors: Vec::new(),
            jobs: Vec::new(),
            tasks: Vec::new(),
            ports: Vec::new(),
            applied: None,
            resources: Vec::new(),
            volumes: Vec::new(),
            catalog: Vec::new(),
        };

        for key in &outcome.touched {
            match key {
                RecordId::Membership => commit.members = state.members().map(|it| it.record().members),
                RecordId::ExecutorIdentity(id) if outcome.touched.contains(&RecordId::Executor(*id)) => {}
                RecordId::Executor(id) | RecordId::ExecutorIdentity(id) => {
                    commit.executors.push((*id, ExecutorStatus::of(state, *id)));
                }
                RecordId::Job(id) => commit.jobs.push((id, JobStatus::of(state, id))),
                RecordId::Task(task) => commit.tasks.push((task, TaskStatus::of(state, task))),
                RecordId::Ports(task) => {
                    commit.ports.push((task, get(state, key).is_some_and(|it: pb::TaskPorts| !it.stopping)));
                }
                RecordId::Resource(serial) | RecordId::StrandedResource(serial) => {
                    let stranded =
                        || get::<v2::StrandedResource>(state, &RecordId::StrandedResource(*serial))?.resource;
                    commit
                        .resources
                        .push((*serial, get(state, &RecordId::Resource(*serial)).or_else(stranded)));
                }
                RecordId::Volume(id) => {
                    commit.volumes.push((id, get(state, key).as_ref().map(VolumeStatus::of)));
                }
                _ => commit.catalog.extend(CatalogChange::of(state, key)),
            }
        }

        if let Some(Accepted::Apply { job }) = commit.request
            && let Some(id) = JobId::parse(job)
            && let Some(job) = state.job(&id).filter(|it| it.specification().r#type() == pb::JobType::Service)
        {
            let version = version_of(job.specification(), state.job_tail(&id, job.progress().version));
            commit.applied = Some((id, version));
        }
        commit
    }
}

impl Commit<'_> {
    pub(crate) const fn removes_executor(&self) -> bool {
        matches!(self.request, Some(Accepted::Drain { mode: ExecutorDrain::Leaving, .. }))
    }
}

impl<'a> Accepted<'a> {
    fn of(command: &'a LogCommand, reply: &'a pb::ClientReply) -> Option<Self> {
        Some(match command {
            LogCommand::HoldLevel { .. } => Self::HoldLevel,
            LogCommand::ChangeMembers { .. } => Self::ChangeMembers,
            LogCommand::RaiseAlarm { .. } => Self::RaiseAlarm,

            LogCommand::DeregisterExecutor { executor, .. } => Self::Leave { executor: *executor },
            LogCommand::RegisterExecutor { request, .. } => {
                Self::Leave { executor: ExecutorId(request.ended_executor) }
            }
            LogCommand::JoinExecutor { request, .. } => {
                Self::Leave { executor: ExecutorId(request.released.as_ref()?.ended_executor) }
            }
            LogCommand::DeleteVolume { request } => Self::DeleteVolume(request),
            LogCommand::RemoveExecutor { executor } => {
                Self::Drain { executor: *executor, mode: ExecutorDrain::Leaving, deadline: None }
            }
            LogCommand::DrainExecutor { executor, drain, deadline_ms } => {
                let deadline = Some(Duration::from_millis(*deadline_ms));
                Self::Drain { executor: *executor, mode: *drain, deadline }
            }

            LogCommand::CancelJob { id, timeout_ms } => {
                Self::Cancel { job: id, timeout: Duration::from_millis(*timeout_ms) }
            }
            LogCommand::DeleteJob { id } => Self::Delete { job: id },
            LogCommand::RetryJob { id } => Self::Retry { job: id },
            LogCommand::PromoteJob { id } => Self::Promote { job: id },
            LogCommand::ApplyJob { request, .. } => Self::Apply { job: &request.id },
            LogCommand::Jobs { request } | LogCommand::Catalog { request, .. } => {
                return Self::of_request(request.body.as_ref()?, reply);
            }
            LogCommand::CatalogV2 { request, .. } => match request.body.as_ref()? {
                RequestV2::ReportChannel(report) => {
                    let owned = report.ownership?;
                    Self::Report {
                        channel: (CollectionId(owned.collection), owned.channel),
                        read_below: report.tick,
                    }
                }
                RequestV2::ReportCopies(report) => Self::ReportCopies(report),
                RequestV2::Join(_) | RequestV2::DrainQueryNode(_) => Self::Dismiss,
                _ => return None,
            },
            LogCommand::PlaceSegments => Self::PlaceSegments,

            LogCommand::Put { key, .. } | LogCommand::CompareAndSet { key, .. } => {
                Self::Write { key: Some(key) }
            }
            LogCommand::Keys { .. } | LogCommand::PutBatch { .. } => Self::Write { key: None },
            _ => return None,
        })
    }

    fn of_request(request: &'a Request, reply: &'a pb::ClientReply) -> Option<Self> {
        Some(match (request, reply.body.as_ref()?) {
            (Request::ApplyJob(apply), _) => Self::Apply { job: &apply.id },
            (Request::ControlJob(control), _) => {
                Self::Control { job: &control.id, action: control.action(), version: control.version }
            }
            (Request::ChangeRegistry(registry), _) => match registry.change.as_ref()? {
                Change::SetProject(it) => Self::SetPriority { project: &it.name, priority: it.priority },
                Change::SetPolicy(it) => {
                    Self::SetPreemptible { project: &it.project, is_preemptible: it.preemptible }
                }
                Change::DeleteProject(project) => Self::SetPreemptible { project, is_preemptible: false },
                _ => return None,
            },

            (_, Reply::AssignSegments(reservation)) => Self::Reserve(reservation),
            (Request::ReportRows(report), _) => Self::Report {
                channel: (CollectionId(report.collection), report.channel),
                read_below: report.read_below,
            },
            (Request::RemoveParticipant(remove), _) if !remove.stopped => Self::Dismiss,
            (Request::SealSegments(_) | Request::ReportStatistics(_), _) => Self::Seal,
            _ => return None,
        })
    }
}

impl<'a> ExecutorStatus<'a> {
    fn of(state: &'a State, id: ExecutorId) -> Option<Self> {
        let executor = state.executor(id)?;
        let drain = if executor.removing { ExecutorDrain::Leaving } else { executor.drain() };
        let amounts = offer::amounts(executor).chain([(offer::SLOTS, executor.slots.into())]);

        Some(Self {
            name: &executor.name,
            capacity: amounts.map(|(name, amount)| (name.to_owned(), amount)).collect(),
            runs_applied_jobs: executor.label(offer::OPTIONS).is_some()
                && offer::projects(&executor.labels).next().is_none(),
            delays_stops: executor.label(offer::DELAYS_STOPS).is_some(),
            directory: executor.directory,
            has_identity: state.executor_identity(id).is_some(),
            has_joined: state.executor_identity(id).is_some_and(|it| it.requested_ns != 0),
            is_set_aside: executor.aside_until_ms != 0,
            drain,
            is_rejected: executor.removing,
        })
    }
}

impl JobStatus {
    fn of(state: &State, id: &JobId) -> Option<Self> {
        let job = state.job(id)?;
        let progress = job.progress();

        Some(Self {
            created: Index(job.created_index),
            state: job.state(),
            // A submitted job gets the number 1 for its only version when it is first changed.
            version: progress.version.max(1),
            parent: JobId::parse(&progress.parent),
            is_paused: progress.paused,
            awaits: job_ids(&progress.awaits),
            rollout: progress.rollout_kind(),
            has_rollout_failed: progress.rollout.as_ref().is_some_and(|it| !it.failure.is_empty()),
            hold: state.update_hold(id).map(|hold| Hold {
                previous: progress.change().map_or(0, |change| change.fallback),
                awaits: job_ids(&hold.awaits),
                canaries: hold.canaries.clone(),
                are_healthy: hold.healthy_since_ms != 0,
            }),
            file: Arc::new(JobFile::of(job.specification(), state.job_tail(id, progress.version))),
        })
    }
}

impl TaskStatus {
    fn of(state: &State, key: &TaskKey) -> Option<Self> {
        let task = state.task(key)?;
        Some(Self {
            state: task.state(),
            epoch: Epoch(task.epoch),
            executor: ExecutorId(task.executor),
            version: task.version.max(1),
            is_stopping: !task.stopping.is_empty(),
            was_lost: task.last_end() == pb::AttemptEnd::Lost,
            is_ready: state.readiness_failure(task).is_none(),
            failures: task.failures,
            failures_total: task.failures_total,
            outlives_lease: state.job_tail(&key.job, task.version).is_some_and(|it| it.disconnect.is_some()),
        })
    }
}

impl VolumeStatus {
    fn of(volume: &v2::Volume) -> Self {
        Self { state: volume.state(), has_data: volume.has_data }
    }
}

impl ParticipantStatus {
    fn of(participant: &pb::Participant) -> Self {
        let address = &*participant.address;
        Self {
            host: address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned(),
            lease: Duration::from_millis(participant.ttl_ms),
            is_being_removed: participant.removing,
        }
    }
}

impl CatalogChange {
    fn of(state: &State, key: &RecordId) -> Option<Self> {
        Some(match *key {
            RecordId::Collection(id) => Self::Collection(id, get(state, key)),
            RecordId::Load(id) => Self::Load(id, get(state, key)),
            RecordId::Channel(channel) => Self::Channel(channel, get(state, key)),
            RecordId::Segment(id) => Self::Segment(id, get(state, key)),
            RecordId::Place(id) => Self::Replicas(id, get(state, key)),
            RecordId::Participant(id) => {
                Self::Participant(id, state.participant(id).map(ParticipantStatus::of))
            }
            RecordId::Tenant(ref name) => {
                Self::Tenant(name.clone(), get(state, key).map(|it: pb::Tenant| it.query_nodes))
            }
            RecordId::TenantNodes(ref tenant) => Self::TenantNodes(tenant.clone(), get(state, key)),
            RecordId::Writer(id) => Self::Writer(id, get(state, key)),
            RecordId::ParticipantProfile(id) => Self::Profile(id, get(state, key)),
            RecordId::QueryNode(id) => Self::QueryNode(id, get(state, key)),
            _ => return None,
        })
    }
}

/// Whether labels satisfy all selectors. The jobs' checks cover how one selector is matched.
pub(crate) fn satisfies(labels: &[pb::Pair], selectors: &[v2::Selector]) -> bool {
    quorate_core::state::label_filter(selectors).is_ok_and(|matches| matches(labels))
}

/// Reads an object with the request that a user would send.
fn get<M: Wire>(state: &State, key: &RecordId) -> Option<M> {
    let request = pb::GetRequest { key: key.public_key(), stale: true };
    let Reply::Get(reply) = state.query(&pb::ClientRequest { body: Some(request.into()) }).body? else {
        return None;
    };
    M::decode(reply.item?.value).ok()
}
