//! Checks the answers to clients and executors against the committed log, in one pass without a search.

pub use super::reading::{brief, request_id};

use super::{
    Consensus, Invariant, Ledger, Reference,
    fleet::Fleet,
    pages,
    reading::{RequestView, is_denial, refusal},
};
use crate::{common::fixtures::UNREACHED, metrics::situation::Situation};
use bytes::Bytes;
use quorate_core::{
    command::LogCommand,
    contract::LeaseTimes,
    key_error::KeyError,
    level, limits,
    state::Members,
    types::{ExecutorId, Index, NodeId},
};
use quorate_proto::v1::{self as pb, client_reply::Body, client_request::Body as Ask};
use quorate_proto::v2::request::Body as AskV2;
use std::collections::{BTreeMap, BTreeSet};

/// The prefix of the keys of Quorate's own records.
const FRAME_PREFIX: &[u8] = b"/_frame/";

/// The state of these rules.
#[derive(Default)]
pub struct Answers {
    /// The highest index of any answer so far.
    floor: Index,
    /// The same without the reads that a follower may have answered.
    leaders_floor: Index,
    /// For each client, what that was when it began its request.
    leaders_floors: BTreeMap<u8, Index>,
}

/// Whether a request reads Quorate's own records.
#[must_use]
pub fn of_records(request: &pb::ClientRequest) -> bool {
    match &request.body {
        Some(Ask::Get(ask)) => ask.key.starts_with(FRAME_PREFIX),
        Some(Ask::List(ask)) => ask.prefix.starts_with(FRAME_PREFIX),
        _ => false,
    }
}

/// Whether a correct answer requires a leader whose leadership a quorum has confirmed.
#[must_use]
pub fn confirmed(request: &pb::ClientRequest) -> bool {
    match &request.body {
        Some(Ask::Get(ask)) => !ask.stale,
        Some(Ask::List(ask)) => !ask.stale,
        Some(Ask::GetJob(ask)) => !ask.stale,
        Some(Ask::ListMembers(ask)) => !ask.stale,
        Some(Ask::Keys(ask)) => ask.only_reads() && !is_stale_read(request),
        Some(
            Ask::KeepSession(_)
            | Ask::Heartbeat(_)
            | Ask::WorkerHeartbeat(_)
            | Ask::ListExecutors(_)
            | Ask::GetExecutor(_)
            | Ask::ListJobs(_)
            | Ask::PlanJob(_)
            | Ask::AllocateTimestamps(_)
            | Ask::GetCollection(_)
            | Ask::ListCollections(_)
            | Ask::ListPartitions(_)
            | Ask::GetPartition(_)
            | Ask::ReadFeed(_)
            | Ask::GetParticipant(_)
            | Ask::ListParticipants(_)
            | Ask::GetStatistics(_)
            | Ask::GetTenant(_)
            | Ask::ListTenants(_)
            | Ask::GetConfiguration(_)
            | Ask::DescribeJob(_)
            | Ask::LocateAttempt(_)
            | Ask::GetRegistry(_)
            | Ask::ListEndpoints(_)
            | Ask::ListPolicies(_)
            | Ask::ListSources(_)
            | Ask::ListWorkers(_)
            | Ask::ListSegments(_),
        ) => true,
        _ => false,
    }
}

/// Like [`confirmed`], for a request of either package.
pub(crate) fn needs_confirmation(request: RequestView<'_>) -> bool {
    confirmed(request.v1)
        || matches!(
            request.v2_body(),
            Some(
                AskV2::ListChannels(_)
                    | AskV2::GetVersion(_)
                    | AskV2::ListVolumes(_)
                    | AskV2::GetTicks(_)
                    | AskV2::Describe(_)
                    | AskV2::GetSegment(_)
                    | AskV2::ListQueryNodes(_)
                    | AskV2::GetRoutes(_)
                    | AskV2::ListGarbage(_)
                    | AskV2::QueryApplication(_)
            )
        )
}

/// Whether any master may answer from its own state.
#[must_use]
pub fn is_stale_read(request: &pb::ClientRequest) -> bool {
    if let Some(Ask::Keys(ask)) = &request.body {
        return ask.is_serializable();
    }
    matches!(
        &request.body,
        Some(
            Ask::Get(pb::GetRequest { stale: true, .. })
                | Ask::List(pb::ListRequest { stale: true, .. })
                | Ask::GetJob(pb::GetJobRequest { stale: true, .. })
                | Ask::ListMembers(pb::ListMembersRequest { stale: true })
                | Ask::Status(_)
                | Ask::GetLeader(_)
        )
    )
}

/// Whether a follower may answer a linearizable read from its own state.
fn may_follower_answer(request: &pb::ClientRequest) -> bool {
    let Some(Ask::Keys(ask)) = &request.body else { return false };
    matches!(ask.call, Some(pb::keys_request::Call::Txn(_))) && ask.only_reads()
}

/// Whether keys and ids in a request are valid. Everything else is valid in planned requests, except for deliberate errors.
fn well_named(request: &pb::ClientRequest) -> bool {
    let key = |key: &Bytes| (1..=limits::KEY_BYTES).contains(&key.len());
    match &request.body {
        Some(Ask::Put(ask)) => key(&ask.key),
        Some(Ask::Delete(ask)) => key(&ask.key),
        Some(Ask::CompareAndSet(ask)) => key(&ask.key),
        Some(Ask::Get(ask)) => key(&ask.key),
        Some(Ask::Tick(ask)) => ask.tick != UNREACHED,
        _ => true,
    }
}

/// Whether a request applies a job with a field that only the cluster may set.
fn is_forged(request: &pb::ClientRequest) -> bool {
    let Some(Ask::ApplyJob(pb::ApplyJobRequest { specification: Some(job), .. })) = &request.body else {
        return false;
    };
    let options = job.options();

    options.secrets.iter().any(|secret| secret.value.is_some())
        || options.engine.as_ref().is_some_and(|engine| !engine.worker.is_empty() || !engine.opens.is_empty())
}

/// The feature level that a request needs. For a change, the core's own check names it; one that it refuses needs none.
pub(crate) fn level_needed(request: &pb::ClientRequest) -> u32 {
    match (LogCommand::from_v1(request, &LeaseTimes::default()), &request.body) {
        (Ok(Some((_, command))), _) => command.level(),
        (Ok(None), Some(Ask::AllocateTimestamps(_))) => level::TIMESTAMPS_LEVEL,
        (Ok(None), Some(Ask::ReadFeed(_))) => level::TICKS_LEVEL,
        (Ok(None), Some(Ask::Keys(_))) => level::KEYS_LEVEL,
        (Ok(None), Some(Ask::ListEndpoints(_))) => level::EXTENDED_LEVEL,
        (Ok(None), Some(Ask::PlanJob(plan))) => {
            let is_extended =
                plan.specification.as_ref().is_some_and(|it| it.options().extension_file().is_some());
            if is_extended { level::EXTENDED_LEVEL } else { level::JOBS_LEVEL }
        }
        _ => level::FIRST_LEVEL,
    }
}

/// Checks that a valid request is not refused as invalid, unless a cluster can be below the feature level that it needs.
pub fn taken(ledger: &mut Ledger, request: &pb::ClientRequest, reply: &pb::ClientReply) {
    taken_unless(ledger, request.into(), reply, || level_needed(request) > level::FIRST_LEVEL);
}

/// Like [`taken`]. `lacks_level`: whether the master that has decided was below the feature level that the request needs.
pub(crate) fn taken_unless(
    ledger: &mut Ledger,
    request: RequestView<'_>,
    reply: &pb::ClientReply,
    lacks_level: impl FnOnce() -> bool,
) {
    let invalid = refusal(reply).filter(|refusal| refusal.code() == pb::RefusalCode::Invalid);
    if is_forged(request.v1) {
        ledger.check(Invariant::WrongRefused, invalid.is_some(), || {
            format!("{} is answered {reply:?}", request.brief())
        });
        return;
    }

    // A recovered cluster may not have come to a timestamp that the lost one gave.
    let is_lost = matches!(request.body(), Some(Ask::Define(_))) && reply.index > limits::INHERITED_INDEXES;
    let is_run = matches!(request.body(), Some(Ask::RunJob(_)))
        || matches!(request.v2.and_then(|it| it.body.as_ref()), Some(AskV2::RunJob(_)));
    // In etcd's API, the text of an error is its name. The model of the keys checks these two.
    let is_modeled = |refusal: &pb::Refusal| {
        matches!(KeyError::of(&refusal.message), Some(KeyError::KeyNotFound | KeyError::TooManyOperations))
            // Which parameters are valid depends on the job.
            || (is_run && refusal.message.starts_with("parameters has"))
    };

    let is_right = invalid.is_none_or(|refusal| is_lost || is_modeled(refusal) || lacks_level());
    ledger.check(Invariant::ValidTaken, is_right || !well_named(request.v1), || {
        format!("{} is refused as invalid: {invalid:?}", request.brief())
    });
}

/// Whether an answer may have this `index`, if `floor` was the highest index of an answer before the request. Entries up to
/// `inherited` come from a cluster that was given up. Some of its answers may be lost, and a repeated change may have an older
/// index than these; but reads must be answered from the new cluster.
fn in_real_time(index: Index, floor: Index, changes: bool, inherited: Index) -> bool {
    index > floor || (index == floor && !changes) || (changes && index.max(floor) <= inherited)
}

impl Answers {
    /// The highest index of an answer so far, which every later operation must reflect.
    #[must_use]
    pub const fn floor(&self) -> Index {
        self.floor
    }

    /// A client begins a request.
    pub(crate) fn asks(&mut self, client: u8) {
        self.leaders_floors.insert(client, self.leaders_floor);
    }

    /// The index that the answer to a client's request must reflect. A leader whose log waits for a value renews leases as of what
    /// it has applied, which a follower may have passed. So a renewal must reflect every answer but a follower's read.
    pub(crate) fn floor_of(
        &self,
        ledger: &mut Ledger,
        client: u8,
        (request, floor): (RequestView<'_>, Index),
        reply: &pb::ClientReply,
    ) -> Index {
        let is_renewal =
            matches!(
                request.v1.body,
                Some(Ask::Heartbeat(_) | Ask::WorkerHeartbeat(_) | Ask::KeepSession(_))
            ) || request.v2.is_some_and(|it| matches!(it.body, Some(AskV2::ParticipantHeartbeat(_))));
        if !is_renewal {
            return floor;
        }

        if (1..floor.0).contains(&reply.index) {
            ledger.reach(Situation::RenewalBehindRead);
        }
        self.leaders_floors[&client]
    }

    /// Checks an answer and the reason that came with it. `floor`: the value of [`floor`](Self::floor) at the
    /// first try of the request.
    pub(crate) fn check_answer(
        &mut self,
        ledger: &mut Ledger,
        consensus: &Consensus,
        reference: &Reference,
        request: RequestView<'_>,
        floor: Index,
        (reply, reason): (&pb::ClientReply, pb::RefusalReason),
    ) {
        let index = Index(reply.index);
        if index == Index(0) {
            let code = refusal(reply).map(pb::Refusal::code);
            let kept = request.id().is_some_and(|id| id.session != 0);
            // A refusal that is not in the log may not be final, so it must have a code that tells the client so.
            let passes = matches!(
                code,
                None | Some(
                    pb::RefusalCode::Unavailable | pb::RefusalCode::Exhausted | pb::RefusalCode::Invalid
                )
            );
            ledger.check(Invariant::AnswerCommitted, !kept || passes, || {
                format!("{} is refused for ever as of no entry: {code:?}", request.brief())
            });
            if let Some(Body::TransferLeader(pb::TransferLeaderReply { leader })) = reply.body {
                ledger.check(
                    Invariant::AnswerValue,
                    consensus.may_have_led_since(NodeId(leader), floor),
                    || format!("a transfer to node {leader} succeeds, which has not led since entry {floor}"),
                );
            }
            return reference.alarms.refused_unlogged(ledger, request, floor, reason);
        }
        let told = || format!("{} is answered as of {index}", request.brief());
        ledger.check(Invariant::AnswerCommitted, index <= consensus.frontier(), || {
            format!("{}; committed is {}", told(), consensus.frontier())
        });
        // A denial need not be an entry of the log.
        let id = if is_denial(reply) { None } else { request.id() };
        if !is_stale_read(request.v1) {
            let holds = in_real_time(index, floor, id.is_some(), consensus.inherited());
            ledger.check(Invariant::RealTime, holds, || {
                format!("{}; when it was asked, {floor} had been answered", told())
            });
            self.floor = self.floor.max(index);
            if !may_follower_answer(request.v1) {
                self.leaders_floor = self.leaders_floor.max(index);
            }
        }
        if let Some(id) = id.filter(|id| id.session != 0) {
            let effect = reference.requests.get(&(id.session, id.sequence));
            let expired =
                refusal(reply).is_some_and(|refusal| refusal.code() == pb::RefusalCode::SessionExpired);
            let holds = expired
                || effect.is_some_and(|effect| effect.reply.body == reply.body && effect.index == index);
            ledger.check(Invariant::AnswerCommitted, holds, || {
                format!("{}: {:?}; the log says {effect:?}", told(), reply.body)
            });
        }
        if !is_denial(reply) {
            self.value(ledger, reference, request.v1, reply);
        }
    }

    #[allow(clippy::unused_self, reason = "it belongs to the rules of answers")]
    fn value(
        &self,
        ledger: &mut Ledger,
        reference: &Reference,
        request: &pb::ClientRequest,
        reply: &pb::ClientReply,
    ) {
        let index = Index(reply.index);
        let told = || format!("{} is answered {:?}", brief(request), reply);
        if of_records(request) {
            // Only a state knows its own records, so this is checked only if the reference is at the same index.
            if reference.index() == index {
                let known = reference.state.query(request);
                ledger.check(Invariant::AnswerValue, known == *reply, || {
                    format!("{}; the log says {known:?}", told())
                });
            }
            return;
        }
        if reference.index() == index {
            let is_filtered =
                matches!(request.body, Some(Ask::ListJobs(_))) && reference.rights.are_enabled(index);
            if !is_filtered {
                pages::check(ledger, &reference.state, request, reply);
                super::listings::check(ledger, &reference.state, request, reply);
            }
        }
        match (&request.body, &reply.body) {
            (Some(Ask::Get(ask)), Some(Body::Get(got))) => {
                let known = reference.item_at(&ask.key, index);
                let current = reference.index() != index || got.revision == reference.revision();
                ledger.check(Invariant::AnswerValue, got.item == known && current, || {
                    format!("{}; the log says {known:?}, at revision {}", told(), reference.revision())
                });
            }
            (Some(Ask::List(ask)), Some(Body::List(list))) => {
                let said = &list.items;
                let at = |key: &Bytes| {
                    let mut item = reference.item_at(key, index)?;
                    if ask.keys_only {
                        item.value.clear();
                    }
                    Some(item)
                };
                let behind = |key: &&Bytes| {
                    key.starts_with(&ask.prefix) && (ask.after.is_empty() || **key > ask.after)
                };
                let all: Vec<_> = reference.keys.keys().filter(behind).filter_map(at).collect();
                let whole = all.len();
                let (known, more) = pages::page(all, ask.limit);
                ledger.check(Invariant::AnswerValue, *said == known && list.more == more, || {
                    format!("{}; the log says {known:?} of {whole} keys", told())
                });
            }
            (Some(Ask::GetJob(_)), Some(Body::Job(status))) => self.job(ledger, reference, status, index),
            (Some(Ask::GetJob(ask)), Some(Body::Refusal(refusal)))
                if refusal.code() == pb::RefusalCode::NotFound =>
            {
                let known = reference.jobs.job_at(&ask.id, index);
                ledger.check(Invariant::JobKept, known.is_none(), || {
                    format!("{}; the log says {known:?}", told())
                });
            }
            (Some(Ask::ListJobs(ask)), Some(Body::ListJobs(list))) => {
                for status in &list.jobs {
                    self.job(ledger, reference, status, index);
                }
                let all = ask.after.is_empty() && ask.state == 0 && ask.r#type == 0 && !list.more;
                if !all || reference.rights.are_enabled(index) {
                    return;
                }
                let said: BTreeSet<&str> =
                    list.jobs.iter().filter_map(|status| Some(status.job.as_ref()?.id.as_str())).collect();
                let there = |id: &&str| reference.jobs.job_at(id, index).is_some();
                let known: BTreeSet<&str> =
                    reference.jobs.history.keys().map(String::as_str).filter(there).collect();
                ledger.check(Invariant::JobKept, said == known, || {
                    format!("{}; the log says {known:?}", told())
                });
            }
            (Some(Ask::ListSegments(_)), Some(Body::ListSegments(_))) if reference.index() == index => {
                let known = reference.state.query(request);
                ledger.check(Invariant::AnswerValue, known == *reply, || {
                    format!("{}; the log says {known:?}", told())
                });
            }
            (Some(Ask::ListMembers(_)), Some(Body::ListMembers(list))) if reference.index() == index => {
                let known = reference.state.members().map(Members::record).unwrap_or_default();
                let said: Vec<_> = list.members.iter().map(|it| (it.id, it.part, it.storage)).collect();
                let members: Vec<_> = known.members.iter().map(|it| (it.id, it.part, it.storage)).collect();
                let begun = known.index > 0;
                ledger.check(Invariant::AnswerValue, !begun || said == members, || {
                    format!("{}; the log says {members:?}", told())
                });
            }
            (Some(Ask::Heartbeat(ask)), Some(Body::Heartbeat(beat))) => {
                let known = reference.jobs.executor_at(ExecutorId(ask.executor), Index(beat.index));
                ledger.check(Invariant::ExecutorFresh, known, || {
                    format!(
                        "a heartbeat of executor {} is acknowledged as of {}, where it is not",
                        ask.executor, beat.index
                    )
                });
                if reference.index() == Index(beat.index) {
                    Fleet::told(ledger, &reference.state, ExecutorId(ask.executor), beat);
                }
                let brought = beat.desired.iter().filter(|it| it.specification.is_some()).count();
                ledger.check(
                    Invariant::SetBounded,
                    brought <= limits::piece(limits::HEARTBEAT_SPECIFICATIONS),
                    || format!("executor {} is brought {brought} specifications at once", ask.executor),
                );
            }
            _ => {}
        }
    }

    #[allow(clippy::unused_self, reason = "it belongs to the rules of answers")]
    fn job(&self, ledger: &mut Ledger, reference: &Reference, status: &pb::JobStatus, index: Index) {
        let Some(job) = &status.job else { return };
        let known = reference.jobs.job_at(&job.id, index);
        ledger.check(Invariant::AnswerValue, known == Some(job.state()), || {
            format!("job {} is said to be {:?} as of {index}; the log says {known:?}", job.id, job.state())
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_behind_what_was_known_but_for_what_an_heir_lost() {
        let holds = |index, floor, changes, inherited| {
            in_real_time(Index(index), Index(floor), changes, Index(inherited))
        };
        assert!(holds(133, 132, true, 0) && holds(132, 132, false, 0));
        assert!(!holds(132, 132, true, 0) && !holds(130, 132, true, 0) && !holds(131, 132, false, 0));
        // A retry of a change that the surviving directory had, while the lost majority did not.
        assert!(holds(130, 132, true, 1000));
        assert!(!holds(130, 1001, true, 1000), "it was asked for of the heir, and is new there");
        assert!(!holds(1001, 1002, true, 1000));
        assert!(!holds(130, 132, false, 1000), "a master of the old cluster");
    }
}
