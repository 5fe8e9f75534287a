//! Named objects exist from their creation to their deletion, and requests find them exactly then.

use super::{body, collections, job, partitions, records};
use Object::{Collection, Job, JobType, MigrationTask, Partition, Project, Source, Tenant, Worker};
use quorate_core::{command::LogCommand, state::State};
use quorate_proto::{
    v1::{
        self as pb, JobAction, RefusalCode, change_registry_request::Change as Registry,
        change_sources_request::Change as Sources, client_request::Body as Request,
        define_request::Definition,
    },
    v2::request::Body as RequestV2,
};

#[derive(Clone, Copy)]
enum Object<'a> {
    Job(&'a str),
    Project(&'a str),
    JobType(&'a str),
    Tenant(&'a str),
    Collection(&'a str),
    /// With the name of its collection first.
    Partition(&'a str, &'a str),
    Source(&'a str),
    Worker(&'a str),
    MigrationTask(&'a str),
}

/// All objects that a request names.
#[derive(Default)]
struct Named<'a> {
    /// These exist afterwards.
    written: Vec<Object<'a>>,
    /// These must exist before, and are gone afterwards.
    deleted: Vec<Object<'a>>,
    /// These must exist before.
    needed: Vec<Object<'a>>,
}

/// Whether an accepted request has created and deleted its objects. `None`: it names none.
pub(super) fn has_effect(state: &State, command: &LogCommand) -> Option<bool> {
    let Named { written, deleted, .. } = Named::by(command)?;
    Some(written.iter().all(|it| it.exists(state)) && !deleted.iter().any(|it| it.exists(state)))
}

/// Whether an object explains a rejection. `None`: the rejection is not about the existence of objects.
pub(super) fn has_cause(state: &State, command: &LogCommand, code: RefusalCode) -> Option<bool> {
    let Named { written, deleted, needed } = Named::by(command)?;
    match code {
        RefusalCode::NotFound => Some(deleted.iter().chain(&needed).any(|it| !it.exists(state))),
        RefusalCode::AlreadyExists => Some(written.iter().any(|it| it.is_taken(state))),
        _ => None,
    }
}

impl Object<'_> {
    fn exists(self, state: &State) -> bool {
        let collection = |name| collections(state).find(|it| it.name == name);

        match self {
            Job(id) => job(state, id).is_some(),
            // The default project has no record.
            Project(name) => {
                name.is_empty() || records(state, "projects/").any(|it: pb::Project| it.name == name)
            }
            JobType(name) => records(state, "job-types/").any(|it: pb::RegisteredType| it.name == name),
            Tenant(name) => records(state, "tenants/").any(|it: pb::Tenant| it.name == name),
            Collection(name) => collection(name).is_some(),
            Partition(of, name) => {
                collection(of).is_some_and(|of| partitions(state, of.id).any(|it| it.name == name))
            }
            Source(name) => {
                records(state, "sources/").any(|it: pb::Source| it.config.is_some_and(|it| it.name == name))
            }
            Worker(name) => records(state, "workers/").any(|it: pb::Worker| it.name == name),
            MigrationTask(name) => records(state, "subtasks/").any(|it: pb::Subtask| it.task == name),
        }
    }

    fn is_taken(self, state: &State) -> bool {
        match self {
            // The IDs of a job's steps and runs begin with its own.
            Job(id) => state.jobs().any(|(other, _)| other.as_str().starts_with(id)),
            _ => self.exists(state),
        }
    }
}

impl<'a> Named<'a> {
    fn writes(object: Object<'a>) -> Self {
        Self { written: vec![object], ..Self::default() }
    }

    fn deletes(object: Object<'a>) -> Self {
        Self { deleted: vec![object], ..Self::default() }
    }

    fn needs(object: Object<'a>) -> Self {
        Self::default().and_needs([object])
    }

    fn and_needs(mut self, objects: impl IntoIterator<Item = Object<'a>>) -> Self {
        self.needed.extend(objects);
        self
    }

    /// `None` unless every object that the request depends on is listed here.
    fn by(command: &'a LogCommand) -> Option<Self> {
        Some(match command {
            LogCommand::SubmitJob { id, specification } => Self::of_job(id.as_ref()?.as_str(), specification),
            LogCommand::ApplyJob { request, .. } => {
                Self::of_job(&request.id, request.specification.as_ref()?)
            }
            LogCommand::CancelJob { id, .. } => Self::needs(Job(id.as_str())),
            LogCommand::DeleteJob { id } => Self::deletes(Job(id.as_str())),
            LogCommand::CatalogV2 { request, .. } => match request.body.as_ref()? {
                RequestV2::Load(it) => {
                    let tenant = (!it.tenant.is_empty()).then_some(Tenant(&it.tenant));
                    Self::needs(Collection(&it.collection)).and_needs(tenant)
                }
                RequestV2::Release(it) => Self::needs(Collection(&it.collection)),
                _ => return None,
            },
            _ => return Self::by_request(body(command)?),
        })
    }

    fn by_request(request: &'a Request) -> Option<Self> {
        let create_partition = |it: &'a pb::CreatePartitionRequest| {
            Self::writes(Partition(&it.collection, &it.name)).and_needs([Collection(&it.collection)])
        };

        Some(match request {
            Request::ApplyJob(it) => Self::of_job(&it.id, it.specification.as_ref()?),
            Request::ControlJob(it) if !matches!(it.action(), JobAction::RollBack | JobAction::Run) => {
                Self::needs(Job(&it.id))
            }
            Request::ChangeRegistry(it) => match it.change.as_ref()? {
                Registry::SetProject(it) => Self::writes(Project(&it.name)),
                Registry::DeleteProject(name) if !name.is_empty() => Self::deletes(Project(name)),
                Registry::SetPolicy(it) => Self::needs(Project(&it.project)),
                Registry::SetType(it) => Self::writes(JobType(&it.name)),
                Registry::DeleteType(name) => Self::deletes(JobType(name)),
                Registry::DeleteProject(_) => return None,
            },

            Request::CreateTenant(it) => Self::writes(Tenant(&it.name)),
            Request::DropTenant(it) => Self::deletes(Tenant(&it.name)),
            Request::CreateCollection(it) => Self::writes(Collection(&it.name)),
            Request::DropCollection(it) => Self::deletes(Collection(&it.name)),
            Request::CreatePartition(it) => create_partition(it),
            Request::DropPartition(it) => Self::deletes(Partition(&it.collection, &it.name)),
            Request::Define(it) => match it.definition.as_ref()? {
                Definition::CreateCollection(it) => Self::writes(Collection(&it.name)),
                Definition::DropCollection(it) => Self::deletes(Collection(&it.name)),
                Definition::CreatePartition(it) => create_partition(it),
                Definition::DropPartition(it) => Self::deletes(Partition(&it.collection, &it.name)),
            },

            Request::ChangeSources(it) => return Self::of_migration(it.change.as_ref()?),
            _ => return None,
        })
    }

    fn of_job(id: &'a str, specification: &'a pb::JobSpecification) -> Self {
        let options = specification.options();
        Self::writes(Job(id))
            .and_needs([Project(&options.placement().project)])
            .and_needs(options.engine.iter().map(|engine| JobType(&engine.r#type)))
            .and_needs(options.after.iter().map(|other| Job(other)))
    }

    fn of_migration(change: &'a Sources) -> Option<Self> {
        Some(match change {
            Sources::Create(it) => {
                let configs = it.sources.iter().filter_map(|source| source.config.as_ref());
                let workers = it.sources.iter().map(|source| &source.worker).filter(|name| !name.is_empty());
                Self { written: configs.map(|config| Source(&config.name)).collect(), ..Self::default() }
                    .and_needs(workers.map(|name| Worker(name)))
            }
            Sources::Delete(it) => Self::deletes(Source(&it.name)),
            Sources::Enable(it) => Self::needs(Source(&it.name)),
            Sources::RemoveWorker(name) => Self::deletes(Worker(name)),
            Sources::StartTask(it) => {
                Self::writes(MigrationTask(&it.name)).and_needs(it.sources.iter().map(|it| Source(&it.name)))
            }
            Sources::ControlTask(it) if it.sources.is_empty() && it.workers.is_empty() => {
                Self::needs(MigrationTask(&it.task))
            }
            _ => return None,
        })
    }
}
