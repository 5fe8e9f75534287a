//! The part of an agent that outlives its registrations: results, surviving processes, volumes and files.
//!
//! An agent has a durable identity only if its driver has called [`Agent::recover`]. Only then does it emit the outputs
//! that such a driver must carry out, and get the tasks of jobs with the options of feature level 11.

use super::{Agent, ExecutorOutput, Stage, attempts::Launch, readiness::report_text, session::Joining};
use crate::{
    level::SHIPPED_LEVEL,
    limits::REPORTED_VOLUMES,
    types::{AttemptId, Now, Time},
};
use quorate_proto::{message, v1 as pb, v2};
use std::collections::{BTreeMap, BTreeSet};

/// What an executor finds on its machine when it starts.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Inventory {
    /// The version of the executor's binary.
    pub version: String,
    /// Those of the last [`ExecutorOutput::StoreResults`], and those of batch attempts that have ended while no
    /// executor ran.
    pub results: Vec<pb::AttemptReport>,
    /// The attempts with `disconnect` that have survived the executor's last process.
    pub survivors: Vec<Survivor>,
    /// The volumes in the data directory.
    pub volumes: Vec<v2::VolumeName>,
    /// Whether the data directory has local resources of jobs.
    pub has_files: bool,
}

/// An attempt that still runs, and that had not been asked to stop.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Survivor {
    /// The attempt.
    pub attempt: AttemptId,
    /// As in its [`ExecutorOutput::Start`].
    pub specification: pb::JobSpecification,
    /// Likewise.
    pub tail: v2::JobDefinition,
}

impl Survivor {
    /// The attempt with what it was started with.
    #[must_use]
    pub fn new(attempt: AttemptId, specification: pb::JobSpecification, tail: v2::JobDefinition) -> Self {
        Self { attempt, specification, tail }
    }
}

/// The job, the task number and the name of a volume.
type VolumeKey = (String, u32, String);

fn key_of(name: &v2::VolumeName) -> VolumeKey {
    (name.job.clone(), name.task, name.name.clone())
}

fn name_of((job, task, name): &VolumeKey) -> v2::VolumeName {
    message!(v2::VolumeName { job: job.clone(), task: *task, name: name.clone() })
}

#[derive(Clone, Debug, Default)]
pub(super) struct Identity {
    version: String,
    volumes: BTreeSet<VolumeKey>,
    has_files: bool,
    deletions: BTreeMap<VolumeKey, Deletion>,
    /// The masters know the identity of the present registration.
    pub(super) is_known: bool,
    rival: u64,
    asks_for_files: bool,
}

#[derive(Clone, Debug)]
struct Deletion {
    order: u64,
    /// `None`: it is under way. Otherwise why it has failed, or an empty text.
    failure: Option<String>,
}

impl Agent {
    /// Gives the agent a durable identity: [`AgentConfig::directory`](super::AgentConfig::directory), with what the
    /// machine still has. Call this after [`start`](Self::start) or [`resume`](Self::resume), before any other call.
    ///
    /// The executor's last process must have ended, and must have been the only one to use the data directory.
    pub fn recover(&mut self, now: Now, inventory: Inventory) {
        debug_assert!(self.takes_tails && self.config.directory != 0, "an identity needs a data directory");
        let Inventory { version, results, survivors, volumes, has_files } = inventory;
        let volumes = volumes.iter().map(key_of).collect();
        self.identity =
            Some(Identity { version, volumes, has_files, asks_for_files: true, ..Identity::default() });

        // After a restart in place, the attempts have their results.
        let is_joining = matches!(self.stage, Stage::Joining(_));
        self.attempts.keep_results(if is_joining { results } else { Vec::new() });
        if !is_joining || survivors.is_empty() {
            return;
        }

        // A takeover tells the masters that all other attempts have ended, so their guards get the time to kill them.
        let lease = self.config.lease;
        self.outputs.clear();
        self.stage =
            Stage::Joining(Joining::new(&mut self.incarnations, now.time + lease.check + lease.kill));
        for Survivor { attempt, specification, tail } in survivors {
            let launch = Launch::new(specification, Some(tail));
            self.attempts.adopt_survivor(attempt, launch, now.time, &mut self.outputs);
        }
    }

    /// The request that registers this agent with all that it has, if it has an identity.
    pub(super) fn join_request(
        &mut self,
        now: Time,
        mut released: pb::RegisterExecutorRequest,
    ) -> Option<v2::RegisterExecutorRequest> {
        let identity = self.identity.as_ref()?;
        Some(message!(v2::RegisterExecutorRequest {
            request_id: released.request_id.take(),
            released: Some(released),
            version: identity.version.clone(),
            level: SHIPPED_LEVEL,
            running: self.attempts.survivors(&mut self.outputs),
            results: self.attempts.results(),
            requested_ns: now.0.max(1),
            volumes: identity.volumes.iter().take(REPORTED_VOLUMES).map(name_of).collect(),
            has_files: identity.has_files,
        }))
    }

    /// The agent is registered. `is_known` says whether its request has told the masters what it has.
    pub(super) fn identity_registered(&mut self, is_known: bool) {
        let Some(identity) = &mut self.identity else { return };
        identity.is_known = is_known;
        identity.asks_for_files = is_known;
        identity.rival = 0;

        self.attempts.forget_earlier_results();
        // Older masters have forgotten the files of earlier registrations.
        if !is_known {
            self.outputs.push_back(ExecutorOutput::KeepFiles { serials: Vec::new() });
        }
    }

    /// What the next heartbeat says beside the attempts' phases.
    pub(super) fn executor_report(&self) -> Option<v2::ExecutorReport> {
        let identity = self.identity.as_ref()?;
        let done =
            identity.deletions.iter().filter_map(|(key, it)| Some((key, it.order, it.failure.clone()?)));
        let deleted = done.map(|(key, order, failure)| {
            message!(v2::VolumeDeletion { id: Some(name_of(key)), order: order, failure: failure })
        });

        Some(message!(v2::ExecutorReport {
            directory: self.config.directory,
            version: identity.version.clone(),
            rival: identity.rival,
            shutdown: self.reported_shutdown().into(),
            readiness: self.attempts.readiness_reports(),
            deleted: deleted.collect(),
            asks_for_files: identity.asks_for_files,
            seen_index: if let Stage::Serving(serving) = &self.stage { serving.seen.0 } else { 0 },
            is_cut_off: self.is_cut_off(),
        }))
    }

    /// Carries out the orders that come with the newest desired set.
    pub(super) fn follow_executor_orders(&mut self, orders: &v2::ExecutorOrders) {
        let (Some(identity), Stage::Serving(serving)) = (&mut self.identity, &mut self.stage) else { return };
        identity.is_known = true;
        serving.changed |= orders.rival > identity.rival;
        identity.rival = orders.rival;
        if let Some(shutdown) = &mut self.shutdown {
            shutdown.is_open &= !orders.is_closed;
        }

        if orders.directory != 0 && orders.directory != self.config.directory {
            self.config.directory = orders.directory;
            self.outputs.push_back(ExecutorOutput::ChangeDirectory { directory: orders.directory });
        }
        if let Some(files) = orders.files.as_ref().filter(|_| identity.asks_for_files) {
            identity.asks_for_files = false;
            self.outputs.push_back(ExecutorOutput::KeepFiles { serials: files.serials.clone() });
        }

        let ordered = orders.deletions.iter().filter_map(|it| Some((key_of(it.id.as_ref()?), it.order)));
        let ordered = BTreeMap::from_iter(ordered);
        identity.deletions.retain(|key, it| it.failure.is_none() || ordered.get(key) == Some(&it.order));
        for (key, order) in ordered {
            // The masters may have given up an attempt whose processes are still being killed.
            if !identity.deletions.contains_key(&key) && !self.attempts.may_use_volumes_of(&key.0, key.1) {
                self.outputs.push_back(ExecutorOutput::DeleteVolume { volume: name_of(&key) });
                identity.deletions.insert(key, Deletion { order, failure: None });
            }
        }
    }

    pub(super) fn on_volume_deleted(&mut self, volume: &v2::VolumeName, outcome: Result<(), String>) {
        let Some(identity) = &mut self.identity else { return };
        let key = key_of(volume);
        let Some(deletion) = identity.deletions.get_mut(&key) else { return };

        deletion.failure = Some(match outcome {
            Ok(()) => {
                identity.volumes.remove(&key);
                String::new()
            }
            Err(why) => report_text(&why),
        });
        self.note_news(true);
    }

    /// Notes that an attempt has started, and has therefore got its volumes.
    pub(super) fn note_volumes(&mut self, attempt: &AttemptId) {
        let Some(identity) = &mut self.identity else { return };
        let volumes = self.attempts.volumes_of(attempt);
        identity
            .volumes
            .extend(volumes.map(|(task, name)| (attempt.task.job.to_string(), task, name.to_owned())));
    }
}
