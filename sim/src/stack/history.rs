//! Checks the answers to clients and executors against the committed log: each one when it arrives, and at the end all
//! operations on a key together, by a search for a possible order.

use super::commits::Commits;
use crate::oracle::{
    Invariant, Ledger, Timestamps,
    answers::of_records,
    linearizability::{Action, Operation, Verdict, check},
    reading::{brief, job_ended},
};
use prost::bytes::Bytes;
use quorate_core::types::{ExecutorId, Index};
use quorate_net::ClientError;
use quorate_proto::v1::{
    self as pb, RefusalCode, client_reply::Body, client_request::Body as Ask,
    compare_and_set_request::Expected,
};
use std::collections::BTreeMap;

/// The most steps of the search for one key.
const BUDGET: u64 = 2_000_000;

/// A request of a client.
#[derive(Clone, Debug)]
pub(super) struct Asked {
    pub(super) request: pb::ClientRequest,
    /// When it was made, in nanoseconds.
    pub(super) call: u64,
    /// The highest index of any answer before it.
    floor: Index,
}

/// The result of a request.
pub(super) type Ended = Result<Body, ClientError>;

struct Recorded {
    asked: Asked,
    /// When it was answered, and the answer. `None`: the outcome is unknown.
    answer: Option<(u64, Body)>,
}

/// The state of these rules.
#[derive(Default)]
pub(super) struct History {
    floor: Index,
    keys: BTreeMap<Bytes, Vec<Recorded>>,
    timestamps: Timestamps,
}

/// An answer, and the data to check it.
struct Judge<'a> {
    ledger: &'a mut Ledger,
    commits: &'a Commits,
    asked: &'a Asked,
    /// The log index at which the answer is valid.
    as_of: Index,
}

impl History {
    /// Notes the beginning of a request.
    pub(super) const fn asks(&self, call: u64, ask: Ask) -> Asked {
        self.begins(call, pb::ClientRequest { body: Some(ask) })
    }

    /// The same for a request that may have no counterpart in `quorate.v1`, and so no body.
    pub(super) const fn begins(&self, call: u64, request: pb::ClientRequest) -> Asked {
        Asked { request, call, floor: self.floor }
    }

    /// Checks the result of a request.
    pub(super) fn ended(&mut self, ledger: &mut Ledger, commits: &Commits, asked: Asked, ended: &Ended) {
        let time = ledger.time;
        if let Ok(body) = ended {
            self.timestamps.check_entries(ledger, &commits.reference, asked.call, body, Index(0));
            self.timestamps.answered(ledger, &commits.reference.state, asked.call, body);
        }
        let mut judge = Judge { ledger, commits, asked: &asked, as_of: Index(0) };
        judge.ended(ended);
        if !is_stale(&asked.request) {
            self.floor = self.floor.max(judge.as_of);
        }
        let Some(key) = key_of(&asked.request) else { return };
        let answer = match ended {
            Ok(body) => Some((time, body.clone())),
            // The request was refused for good, so it never took effect.
            Err(ClientError::Refused { code, .. }) if *code != RefusalCode::Unavailable => return,
            Err(_) => None,
        };
        self.keys.entry(key).or_default().push(Recorded { asked, answer });
    }

    /// Checks an answer to an executor.
    pub(super) fn executor(
        &self,
        ledger: &mut Ledger,
        commits: &Commits,
        request: &pb::ClientRequest,
        reply: &pb::ClientReply,
    ) {
        let index = match &reply.body {
            Some(Body::Heartbeat(beat)) => Index(beat.index),
            _ => Index(reply.index),
        };
        ledger.check(Invariant::AnswerCommitted, index <= commits.frontier(), || {
            format!("{} is answered as of {index}; committed is {}", brief(request), commits.frontier())
        });
        if let (Some(Ask::Heartbeat(ask)), Some(Body::Heartbeat(_))) = (&request.body, &reply.body) {
            let known = commits.reference.jobs.executor_at(ExecutorId(ask.executor), index);
            ledger.check(Invariant::ExecutorFresh, known, || {
                format!(
                    "a heartbeat of executor {} is acknowledged as of {index}, where it is not",
                    ask.executor
                )
            });
        }
    }

    /// Searches an order for the operations on each key.
    pub(super) fn linearizable(&self, ledger: &mut Ledger, commits: &Commits) {
        let mut numbers = Numbers::new(commits);
        for (key, records) in &self.keys {
            let operations: Vec<Operation> =
                records.iter().filter_map(|recorded| numbers.operation(commits, recorded)).collect();
            let verdict = check(&operations, BUDGET);
            ledger.check(Invariant::Linearizable, verdict == Verdict::Linearizable, || {
                format!("key {key:?} with {} operations: {verdict:?}", operations.len())
            });
        }
    }
}

fn is_stale(request: &pb::ClientRequest) -> bool {
    match &request.body {
        Some(Ask::Get(ask)) => ask.stale,
        Some(Ask::List(ask)) => ask.stale,
        Some(Ask::GetJob(ask)) => ask.stale,
        _ => false,
    }
}

/// The search knows no transactions, no leases, and not what the cluster publishes of services. Reads of those keys are held against
/// the log alone.
fn is_searched(key: &[u8]) -> bool {
    let is_published = key.starts_with(b"/_services/") || key.starts_with(b"proxy/");
    !is_published && !crate::workloads::etcd_client::writes(key)
}

fn key_of(request: &pb::ClientRequest) -> Option<Bytes> {
    if of_records(request) {
        return None;
    }
    match request.body.as_ref()? {
        Ask::Put(ask) => Some(ask.key.clone()),
        Ask::Get(ask) if !ask.stale && is_searched(&ask.key) => Some(ask.key.clone()),
        Ask::Delete(ask) => Some(ask.key.clone()),
        Ask::CompareAndSet(ask) => Some(ask.key.clone()),
        _ => None,
    }
}

impl Judge<'_> {
    fn ended(&mut self, ended: &Ended) {
        // Not checked here: the revisions of these records are those of the log. The core level checks their content.
        if of_records(&self.asked.request) {
            return;
        }
        let request = self.asked.request.body.clone();
        match (request, ended) {
            (Some(Ask::Put(ask)), Ok(Body::Put(put))) => {
                self.changed(put.revision, &ask.key, Some((&ask.value, put.revision)));
            }
            (Some(Ask::Delete(ask)), Ok(Body::Delete(delete))) => {
                if delete.deleted {
                    self.changed(delete.revision, &ask.key, None);
                } else {
                    self.saw(delete.revision, &ask.key, None);
                }
            }
            (Some(Ask::CompareAndSet(ask)), Ok(Body::CompareAndSet(set))) => {
                if set.succeeded {
                    self.changed(set.revision, &ask.key, Some((&ask.new_value, set.revision)));
                } else {
                    let current = set.current.as_ref().map(|item| (&item.value, item.mod_revision));
                    self.saw(set.revision, &ask.key, current);
                }
            }
            (Some(Ask::Get(ask)), Ok(Body::Get(got))) => {
                let item = got.item.as_ref().map(|item| (&item.value, item.mod_revision));
                self.saw(got.revision, &ask.key, item);
            }
            (Some(Ask::List(ask)), Ok(Body::List(list))) => self.listed(&ask, list),
            (Some(Ask::SubmitJob(_) | Ask::CancelJob(_)), Ok(Body::Job(status))) => self.job(status, true),
            (Some(Ask::GetJob(_)), Ok(Body::Job(status))) => self.job(status, false),
            (Some(Ask::ListJobs(_)), Ok(Body::ListJobs(list))) => {
                list.jobs.iter().for_each(|status| self.job(status, false));
            }
            // A stale read may come from a master that has not applied the job yet.
            (Some(Ask::GetJob(ask)), Err(ClientError::Refused { code: RefusalCode::NotFound, .. }))
                if !ask.stale =>
            {
                self.missing(&ask.id);
            }
            _ => {}
        }
    }

    fn told(&self) -> String {
        brief(&self.asked.request)
    }

    /// The range of indexes at which the keys had the revision of an answer.
    fn revision(&mut self, revision: u64) -> Option<(Index, Index)> {
        let known = self.commits.at_revision(revision);
        let told = self.told();
        self.ledger.check(Invariant::AnswerCommitted, known.is_some(), || {
            format!("{told} is answered as of revision {revision}, which no committed entry made")
        });
        self.as_of = known.map_or(self.as_of, |(first, _)| self.as_of.max(first));
        known
    }

    fn value(&mut self, key: &Bytes, at: Index, said: Option<(&Bytes, u64)>) {
        let known = self.commits.reference.key_at(key, at).map(|(value, revision)| (value, *revision));
        let told = self.told();
        self.ledger.check(Invariant::AnswerValue, said == known, || {
            format!("{told} is answered {said:?} as of {at}; the log says {known:?}")
        });
    }

    /// Checks the answer to a change that took effect: `now` is what the key has since.
    fn changed(&mut self, revision: u64, key: &Bytes, now: Option<(&Bytes, u64)>) {
        let Some((first, _)) = self.revision(revision) else { return };
        let told = self.told();
        let floor = self.asked.floor;
        self.ledger.check(Invariant::RealTime, first > floor, || {
            format!("{told} took effect at {first}; when it was asked, {floor} had been answered")
        });
        self.value(key, first, now);
    }

    /// Checks the answer to a read of a key.
    fn saw(&mut self, revision: u64, key: &Bytes, said: Option<(&Bytes, u64)>) {
        let Some((first, last)) = self.revision(revision) else { return };
        self.not_older(last);
        self.value(key, first, said);
    }

    fn not_older(&mut self, last: Index) {
        let told = self.told();
        let floor = self.asked.floor;
        let fresh = is_stale(&self.asked.request) || last >= floor;
        self.ledger.check(Invariant::RealTime, fresh, || {
            format!("{told} is answered as of at most {last}; when it was asked, {floor} had been answered")
        });
    }

    fn listed(&mut self, ask: &pb::ListRequest, list: &pb::ListReply) {
        let Some((first, last)) = self.revision(list.revision) else { return };
        self.not_older(last);
        let said: Vec<(&Bytes, &Bytes)> = list.items.iter().map(|item| (&item.key, &item.value)).collect();
        let reference = &self.commits.reference;
        let keys = reference.keys.keys().filter(|key| key.starts_with(&ask.prefix) && **key > ask.after);
        let mut known: Vec<(&Bytes, &Bytes)> =
            keys.filter_map(|key| Some((key, &reference.key_at(key, first)?.0))).collect();
        let ends = list.more == (known.len() > said.len());
        if list.more {
            known.truncate(said.len().max(1));
        }
        self.ledger.check(Invariant::AnswerValue, said == known && ends, || {
            format!("list is answered {said:?} as of {first}; the log says {known:?}")
        });
    }

    fn job(&mut self, status: &pb::JobStatus, change: bool) {
        let Some(job) = &status.job else { return };
        let index = Index(status.index);
        let floor = self.asked.floor;
        let told = self.told();
        let frontier = self.commits.frontier();
        self.ledger.check(Invariant::AnswerCommitted, index <= frontier, || {
            format!("{told} is answered as of {index}; committed is {frontier}")
        });

        let is_fresh = index > floor || (index == floor && !change);
        self.ledger.check(Invariant::RealTime, is_fresh || is_stale(&self.asked.request), || {
            format!("{told} is answered as of {index}; when it was asked, {floor} had been answered")
        });
        let known = self.commits.reference.jobs.job_at(&job.id, index);
        self.ledger.check(Invariant::AnswerValue, known == Some(job.state()), || {
            format!("{told} is answered {:?} as of {index}; the log says {known:?}", job.state())
        });
        self.as_of = self.as_of.max(index);
    }

    /// Checks the answer that a job does not exist: it must have been missing at some time since the request.
    fn missing(&mut self, id: &str) {
        let floor = self.asked.floor;
        let told = self.told();
        let jobs = &self.commits.reference.jobs;
        let history = jobs.history.get(id).map_or(&[][..], Vec::as_slice);
        let deleted = history.iter().any(|(index, state)| *index > floor && state.is_none());
        self.ledger.check(Invariant::JobKept, jobs.job_at(id, floor).is_none() || deleted, || {
            format!(
                "{told} is answered that there is none; the log says {history:?}, {floor} had been answered"
            )
        });
    }
}

/// Maps values to numbers for the search.
struct Numbers {
    values: BTreeMap<Bytes, u64>,
    revisions: BTreeMap<u64, Bytes>,
}

impl Numbers {
    fn new(commits: &Commits) -> Self {
        let items = commits.reference.keys.values().flatten().filter_map(|(_, item)| item.as_ref());
        let revisions = items.map(|(value, revision)| (*revision, value.clone())).collect();
        Self { values: BTreeMap::new(), revisions }
    }

    fn number(&mut self, value: &Bytes) -> u64 {
        let next = self.values.len() as u64 + 1;
        *self.values.entry(value.clone()).or_insert(next)
    }

    /// An operation for the search. `None`: it never took effect.
    fn operation(&mut self, commits: &Commits, recorded: &Recorded) -> Option<Operation> {
        let answer = recorded.answer.as_ref();
        let happened = |value: &Bytes| answer.is_some() || commits.values.contains_key(value);
        let action = match (recorded.asked.request.body.as_ref()?, answer.map(|(_, body)| body)) {
            (Ask::Put(ask), _) if happened(&ask.value) => Action::Write(self.number(&ask.value)),
            (Ask::Get(_), Some(Body::Get(got))) => {
                Action::Read(got.item.as_ref().map(|item| self.number(&item.value)))
            }
            (Ask::Delete(_), Some(Body::Delete(delete))) => Action::Delete { was: Some(delete.deleted) },
            // If it never took effect, that is equivalent to taking effect after everything else.
            (Ask::Delete(_), None) => Action::Delete { was: None },
            (Ask::CompareAndSet(ask), body) if happened(&ask.new_value) => {
                let done = if let Some(Body::CompareAndSet(set)) = body { set.succeeded } else { true };
                let expected = match ask.expected.as_ref()? {
                    Expected::Absent(_) => None,
                    Expected::Value(value) => Some(value.clone()),
                    Expected::ModRevision(revision) => Some(self.revisions.get(revision)?.clone()),
                };
                let expected = expected.map(|value| self.number(&value));
                Action::CompareAndSet { expected, new: self.number(&ask.new_value), done: Some(done) }
            }
            _ => return None,
        };
        Some(Operation {
            call: recorded.asked.call,
            answer: answer.map_or(u64::MAX, |(time, _)| *time),
            action,
        })
    }
}

/// The jobs that have not ended according to the committed log, each with whether it must be canceled, because it may never end.
pub(super) fn open_jobs(commits: &Commits) -> Vec<(String, pb::JobState, bool)> {
    let jobs = commits.reference.state.jobs();
    let open = jobs.filter(|(_, job)| !job_ended(job.state()));
    let service = |job: &pb::Job| {
        let kind = job.specification.as_ref().map(pb::JobSpecification::r#type);
        (kind == Some(pb::JobType::Service) || job.progress.is_some())
            && job.state() != pb::JobState::Canceling
    };
    open.map(|(id, job)| (id.as_str().to_owned(), job.state(), service(job))).collect()
}
