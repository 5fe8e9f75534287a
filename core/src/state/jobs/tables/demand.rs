//! What a task of an applied job asks of an executor.

use crate::{
    offer::SLOTS,
    selector::Condition,
    state::jobs::{
        facts::{Job, SpecificationRef},
        states::{is_closed, is_emptied, own_executor},
    },
    types::{ExecutorId, JobId, TaskKey},
};
use core::cmp::Ordering;
use prost::Message;
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// Everything that decides whether a task fits somewhere. So if one task finds no room, neither does any with an equal demand;
/// except for the port that follows from `first_port`, the executor of a system job and volumes, which are each task's own.
#[derive(Debug)]
pub(crate) struct Demand {
    pub(crate) rules: pb::PlacementRules,
    pub(crate) slots: u32,
    /// The only executor that will do, because it has the job's local resources.
    pub(crate) pinned: Option<ExecutorId>,
    /// Executors on which tasks of the job keep failing.
    pub(crate) shunned: Vec<ExecutorId>,
    pub(crate) required: Vec<Condition>,
    pub(crate) preferred: Vec<Condition>,
    /// Jobs with whose tasks the task must not share an executor.
    pub(crate) apart: Vec<JobId>,
    /// The named ports; the number 0 stands for one that the cluster chooses.
    pub(crate) ports: Vec<pb::Port>,
    /// Whether the executor must know `stop_delay`.
    pub(crate) delays_stop: bool,
    /// Whether the executor must run containers.
    pub(crate) has_image: bool,
    /// Whether each task belongs to one executor.
    pub(crate) is_system: bool,
    /// The part of the job's tail that concerns executors. With one, the executor must read tails.
    pub(crate) tail: Option<v2::JobDefinition>,
    /// Whether the tail has options that only an executor with a durable identity knows.
    pub(crate) needs_identity: bool,
    /// The job, while a hold leaves some of its tasks on the previous version. They have that version's demand, and so
    /// the job shares its queue with no other.
    pub(crate) mixed: Option<JobId>,
    /// The encoded rules, ports and tail, by which demands are compared.
    encoded: Vec<u8>,
}

impl Demand {
    /// The demand of a specification's tasks. `pinned` is an executor's id; 0 = none.
    pub(crate) fn new(specification: SpecificationRef<'_>, pinned: u64) -> Arc<Self> {
        let rules = specification.options().placement().clone();
        let extension = specification.extension();

        let mut encoded = rules.encode_to_vec();
        encoded.extend(extension.ports.iter().flat_map(Message::encode_length_delimited_to_vec));
        let tail = specification.executor_tail();
        encoded.extend(tail.iter().flat_map(Message::encode_length_delimited_to_vec));

        let [required, preferred] = specification.selectors();
        Arc::new(Self {
            slots: specification.slots_per_task.max(1),
            pinned: (pinned != 0).then_some(ExecutorId(pinned)),
            shunned: Vec::new(),
            required: required.into_iter().map(Condition::new).collect(),
            preferred: preferred.into_iter().map(Condition::new).collect(),
            apart: rules.apart.iter().filter_map(|id| JobId::parse(id)).collect(),
            ports: extension.ports.clone(),
            delays_stop: extension.stop_delay_ms != 0,
            has_image: extension.container.is_some(),
            is_system: extension.system,
            tail,
            mixed: None,
            needs_identity: specification.needs_identity(),
            encoded,
            rules,
        })
    }

    /// The demand of a job's next task.
    pub(crate) fn of(job: &Job) -> Arc<Self> {
        let mut demand = Self::new(job.specification(), job.progress().executor);
        let own = Arc::get_mut(&mut demand).expect("the demand is new");
        own.shunned.clone_from(&job.facts.shunned);
        own.mixed = job.hold().and_then(|_| JobId::parse(&job.id));
        demand
    }

    /// Whether this is the job's demand. Cheaper than [`Self::new`], which compiles regular expressions.
    pub(crate) fn is_of(&self, job: &Job) -> bool {
        let extension = job.extension();
        self.slots == job.specification().slots_per_task
            && self.ports == extension.ports
            && self.delays_stop == (extension.stop_delay_ms != 0)
            && self.has_image == extension.container.is_some()
            && self.is_system == extension.system
            && self.pinned.map_or(0, |id| id.0) == job.progress().executor
            && self.shunned == job.facts.shunned
            && self.rules == *job.options().placement()
            && self.mixed.is_some() == job.hold().is_some()
            && self.tail == job.specification().executor_tail()
    }

    pub(crate) fn volumes(&self) -> &[v2::VolumeMount] {
        self.tail.as_ref().map_or(&[], |tail| &tail.volumes)
    }

    /// How long a task waits for its volumes; 0 = indefinitely.
    pub(crate) fn abandons_volumes_after_ms(&self) -> u64 {
        self.tail.as_ref().map_or(0, |tail| tail.abandon_volumes_after_ms)
    }

    /// Like [`Tables::only_executor`](super::Tables::only_executor), without regard to volumes.
    pub(super) fn only_executor(&self, task: &TaskKey) -> Option<ExecutorId> {
        if self.is_system { Some(own_executor(task)) } else { self.pinned }
    }

    /// Whether an executor starts no such task now. One that is closed but keeps its tasks still needs its system tasks.
    pub(crate) fn is_shut_out(&self, executor: &pb::Executor) -> bool {
        if self.is_system {
            is_emptied(executor) || executor.removing || executor.aside_until_ms != 0
        } else {
            is_closed(executor)
        }
    }

    /// The named ports whose numbers the job gives.
    pub(crate) fn fixed_ports(&self) -> impl Iterator<Item = u32> {
        self.ports.iter().map(|port| port.number).filter(|number| *number != 0)
    }

    /// How much a task takes of one resource, or of slots.
    pub(crate) fn amount(&self, name: &str) -> u64 {
        self.amounts().find(|(own, _)| *own == name).map_or(0, |(_, amount)| amount)
    }

    /// The resources that a task takes, and its slots, each by name.
    pub(crate) fn amounts(&self) -> impl Iterator<Item = (&str, u64)> {
        self.rules
            .resources
            .iter()
            .map(|it| (it.name.as_str(), it.amount))
            .chain([(SLOTS, self.slots.into())])
    }
}

impl Ord for Demand {
    fn cmp(&self, other: &Self) -> Ordering {
        let plain = |it: &Self| {
            (
                it.slots,
                it.pinned,
                it.ports.len(),
                it.delays_stop,
                it.has_image,
                it.is_system,
                it.tail.is_some(),
                it.needs_identity,
            )
        };
        (plain(self), &self.encoded, &self.shunned, &self.mixed).cmp(&(
            plain(other),
            &other.encoded,
            &other.shunned,
            &other.mixed,
        ))
    }
}

impl PartialOrd for Demand {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Demand {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Demand {}
