//! A client with a session. It runs operations sequentially, and retries each operation on any master with
//! the same request id.

pub use crate::common::event::Busy;

use crate::{
    common::{
        event::Event,
        fixtures::caller,
        v1_form,
        wire::{Answer, Request},
    },
    oracle::{
        Ledger,
        reading::{RequestView, is_denial},
        register::Recorded,
    },
    plan::{ClientPlan, InvalidRequest, Look, MigrationStep, Operation},
    workloads::{
        actions::ActionRequest,
        invalid_requests,
        requests::{RequestBuilder, member_changes},
        segments::SharedRows,
        users,
    },
};
use bytes::Bytes;
use quorate_core::{state::ROOT, types::Time};
use quorate_proto::{
    v1::{self as pb, client_reply::Body, client_request::Body as Ask},
    v2,
};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

/// The keys under which the pages of executors and jobs are remembered. No prefix of keys begins like this.
const PAGE_OF_EXECUTORS: &str = "\0executors";
const PAGE_OF_JOBS: &str = "\0jobs";

/// One client.
pub struct Client {
    /// The client's number, from 0 on.
    pub place: u8,
    /// The client's plan.
    pub plan: ClientPlan,
    /// The next planned operation.
    pub next: usize,
    /// Operations that are made before the planned ones.
    pub urgent: VecDeque<Operation>,
    /// The operation in progress, if there is one.
    pub busy: Option<Busy>,
    /// The number of the present try. Answers to earlier ones are ignored.
    pub attempt: u64,
    /// The master that it asks.
    pub target: u8,
    /// All its operations on keys, for the oracle.
    pub history: Vec<Recorded>,
    /// How many faults make it stand still.
    pub stalls: u32,
    /// Events to handle as soon as it continues.
    pub stood: Vec<Event>,
    /// Faults that send a request to two masters, with the chance of each in parts per million.
    pub doubles: Vec<(usize, u64)>,
    /// A deliberate error in its requests.
    pub wrong: Option<InvalidRequest>,
    /// How many operations had each outcome.
    pub outcomes: BTreeMap<&'static str, u64>,
    /// The requests of actions, each with the master that is asked first. They are made before the planned operations.
    pub(crate) action_requests: VecDeque<(ActionRequest, u8)>,
    /// The random numbers for its next turns in the workload of an application.
    pub(crate) application_turns: VecDeque<u32>,
    /// The action request in progress, if there is one.
    action_request: Option<ActionRequest>,
    /// The request in progress, if it is of `quorate.v2`. [`busy`](Self::busy) then holds its form in `quorate.v1`.
    pub(crate) v2_request: Option<v2::Request>,
    /// When the latest try was sent.
    pub(crate) asked_at: Time,
    /// Who it has logged in as, by the last try before that.
    callers: BTreeMap<u64, Arc<pb::Caller>>,
    session: Option<u64>,
    sequence: u64,
    request_builder: RequestBuilder,
    executors: Vec<u64>,
    /// The executors that it saw last, even if it has chosen one since.
    known: Vec<u64>,
    /// The last key of the last page for each prefix. Removed after the last page.
    pages: BTreeMap<String, Bytes>,
    /// The highest index of an answer so far.
    index: u64,
}

impl Client {
    /// A client that has done nothing yet.
    #[must_use]
    pub fn new(place: u8, plan: &ClientPlan, masters: u8, rows: SharedRows) -> Self {
        Self {
            place,
            plan: plan.clone(),
            next: 0,
            urgent: VecDeque::new(),
            busy: None,
            attempt: 0,
            target: place % masters.max(1),
            history: Vec::new(),
            stalls: 0,
            stood: Vec::new(),
            doubles: Vec::new(),
            wrong: None,
            outcomes: BTreeMap::new(),
            action_requests: VecDeque::new(),
            application_turns: VecDeque::new(),
            action_request: None,
            v2_request: None,
            asked_at: Time(0),
            callers: BTreeMap::new(),
            session: None,
            sequence: 0,
            request_builder: RequestBuilder::new(format!("c{place}"), rows),
            executors: Vec::new(),
            known: Vec::new(),
            pages: BTreeMap::new(),
            index: 0,
        }
    }

    /// The next planned operation, if it is due.
    #[must_use]
    pub fn next_planned(&self, now_ms: u64) -> Option<&Operation> {
        let planned = self.plan.operations.get(self.next).filter(|planned| planned.at_ms <= now_ms)?;
        self.urgent.is_empty().then_some(&planned.operation)
    }

    /// Who has made a try, if it has logged in.
    #[must_use]
    pub fn caller(&self, attempt: u64) -> Option<&Arc<pb::Caller>> {
        self.callers.range(..attempt).next_back().map(|(_, caller)| caller)
    }

    /// Skips the next planned operation.
    pub const fn skip(&mut self) {
        self.next += 1;
    }

    /// The next request, if one is due.
    ///
    /// # Errors
    /// The time at which to ask again, in milliseconds; `None` = never.
    pub fn take(&mut self, now_ms: u64) -> Result<pb::ClientRequest, Option<u64>> {
        if let Some(request) = self.take_action_request() {
            return Ok(request);
        }

        loop {
            let operation = if let Some(operation) = self.urgent.front() {
                operation.clone()
            } else {
                let planned = self.plan.operations.get(self.next).ok_or(None)?;
                if planned.at_ms > now_ms {
                    return Err(Some(planned.at_ms));
                }
                planned.operation.clone()
            };
            if self.session.is_none() && changes(&operation) {
                return Ok(self.open_session());
            }
            if self.urgent.pop_front().is_none() {
                self.next += 1;
            }
            self.wrong = None;
            if let Operation::Invalid { which } = operation
                && let Some(id) = self.id()
            {
                self.wrong = Some(which);
                return Ok(invalid_requests::request(which, id));
            }
            if let Some(request) = self.request(&operation) {
                let request = self.prepare(request);
                if let Some(ask) = &request.body {
                    self.request_builder.asks(ask);
                }
                return Ok(request);
            }
        }
    }

    fn open_session(&mut self) -> pb::ClientRequest {
        self.wrong = None;
        wrap(Ask::OpenSession(pb::OpenSessionRequest { ttl_ms: self.plan.session_ttl_ms }))
    }

    fn take_action_request(&mut self) -> Option<pb::ClientRequest> {
        let (next, _) = self.action_requests.front().filter(|_| self.urgent.is_empty())?;
        if self.session.is_none() && next.is_change() {
            return Some(self.open_session());
        }

        let (action_request, target) = self.action_requests.pop_front()?;
        let request = self.prepare(action_request.request.clone());
        self.wrong = None;
        self.target = target;
        self.action_request = Some(action_request);
        Some(request)
    }

    /// Gives a change its request id. A request of `quorate.v2` is kept for sending, and its form in
    /// `quorate.v1` is returned.
    fn prepare(&mut self, mut request: Request) -> pb::ClientRequest {
        let id_field = match &mut request {
            Request::V1(ask) => ask.id_field_mut(),
            Request::V2(request) => request.id_field_mut(),
        };
        if let Some(id) = id_field {
            *id = self.id();
        }

        match request {
            Request::V1(ask) => wrap(ask),
            Request::V2(request) => v1_form::of_request(self.v2_request.insert(request)),
        }
    }

    /// The request of the operation in progress.
    pub(crate) fn view<'a>(&'a self, busy: &'a Busy) -> RequestView<'a> {
        RequestView { v1: &busy.request, v2: self.v2_request.as_ref() }
    }

    /// Queues the action's follow-up request, if the response calls for one, for the next master.
    pub(crate) fn continue_action(&mut self, answer: &Answer, masters: u8) {
        if let Some(next) = self.action_request.as_ref().and_then(|current| current.next(answer)) {
            self.action_requests.push_front((next, (self.target + 1) % masters));
        }
    }

    /// The run of a process of the vector store whose request is in progress.
    pub(crate) fn store_run(&self) -> Option<u64> {
        self.action_request.as_ref()?.store_run
    }

    /// The order in progress, if the request is one.
    pub(crate) fn order(&self) -> Option<&v2::SkipRequest> {
        if let v2::request::Body::Skip(skip) = self.v2_request.as_ref()?.body.as_ref()? {
            Some(skip)
        } else {
            None
        }
    }

    /// Drops the remaining plan, and adds a few operations that show whether the client is still served.
    pub fn queue_final_operations(&mut self) {
        self.next = self.plan.operations.len();
        if !self.callers.is_empty() {
            self.urgent.push_back(Operation::LogIn {
                user: ROOT.into(),
                password: false,
                keeps_session: true,
            });
        }
        let key = || format!("last-{}", self.place);
        self.urgent.push_back(Operation::Put { key: key() });
        self.urgent.push_back(Operation::Get { key: key(), stale: false });

        // A cluster that was recovered must not give a number again.
        let allocates = |operation: &&Operation| matches!(operation, Operation::AllocateIds { .. });
        let last = self.plan.operations.iter().map(|planned| &planned.operation).rfind(allocates);
        self.urgent.extend(last.cloned());
    }

    fn id(&mut self) -> Option<pb::RequestId> {
        self.sequence += 1;
        let session = self.session?;
        let lowest_open = if self.plan.hoards { 1 } else { self.sequence };
        Some(pb::RequestId { session, sequence: self.sequence, lowest_open })
    }

    fn request(&mut self, operation: &Operation) -> Option<Request> {
        if let Operation::Migrate { step, luck } = operation {
            return self.request_builder.migration().request(self.place, *step, *luck);
        }

        Some(match self.ask(operation)? {
            Ask::Keys(call) if let Some(batch) = v1_form::put_batch(&call) => Request::V2(batch.into()),
            ask => Request::V1(ask),
        })
    }

    fn ask(&mut self, operation: &Operation) -> Option<Ask> {
        let request_id = None;
        Some(match operation {
            Operation::List { stale } => {
                Ask::List(pb::ListRequest { stale: *stale, ..pb::ListRequest::default() })
            }
            Operation::SubmitAhead { entries, job } => {
                let id = format!("job-{}", self.index.saturating_add(*entries));
                let specification = Some(job.specification());
                Ask::SubmitJob(pb::SubmitJobRequest { request_id, id, specification })
            }
            Operation::ListPage { prefix, limit } => Ask::List(pb::ListRequest {
                prefix: prefix.clone().into(),
                after: self.pages.get(prefix).cloned().unwrap_or_default(),
                limit: *limit,
                ..pb::ListRequest::default()
            }),
            Operation::Declare { step, luck } => crate::workloads::jobs::request(*step, *luck),
            Operation::Elect { step, luck } => {
                self.request_builder.election().request(self.place, *step, *luck)?
            }
            Operation::ChangeUsers { step, luck } => users::change(*step, *luck).into(),
            Operation::LogIn { user, password, keeps_session } => {
                self.callers.insert(self.attempt, caller(user, self.index * u64::from(*password)));
                self.session = self.session.filter(|_| *keeps_session);
                return None;
            }
            Operation::Look { at } => self.look(at),
            Operation::ChangeMembers { steps } => {
                Ask::ChangeMembers(pb::ChangeMembersRequest { request_id, changes: member_changes(steps) })
            }
            Operation::TransferLeader { to } => Ask::TransferLeader(pb::TransferLeaderRequest {
                to: to.map_or(0, |place| u64::from(place) + 1),
                // Some clients request a transfer only while the present leader leads.
                from: u64::from(to.is_none() && self.place % 2 == 1),
            }),
            Operation::RaiseAlarm { master } => {
                let alarm = pb::Alarm {
                    node: u64::from(*master) + 1,
                    kind: pb::AlarmKind::Space.into(),
                    message: format!("c{}", self.place),
                    ..Default::default()
                };
                Ask::RaiseAlarm(pb::RaiseAlarmRequest { alarm: Some(alarm) })
            }
            Operation::ClearAlarm { master } => {
                Ask::ClearAlarm(pb::ClearAlarmRequest { node: u64::from(*master) + 1 })
            }
            Operation::DisarmAlarm { master } => Ask::DisarmAlarm(pb::DisarmAlarmRequest {
                request_id,
                node: master.map_or(0, |master| u64::from(master) + 1),
            }),
            Operation::RemoveExecutor { which } => {
                if self.executors.is_empty() {
                    self.urgent.push_front(Operation::RemoveExecutor { which: *which });
                    return Some(Ask::ListExecutors(pb::ListExecutorsRequest::default()));
                }
                let executor = self.executors[usize::from(*which) % self.executors.len()];
                self.executors.clear();
                Ask::RemoveExecutor(pb::RemoveExecutorRequest { request_id, executor })
            }
            Operation::DrainExecutor { which, drain, deadline_ms } => {
                let Some(&executor) = self.known.get(usize::from(*which) % self.known.len().max(1)) else {
                    return Some(Ask::ListExecutors(pb::ListExecutorsRequest::default()));
                };
                Ask::DrainExecutor(pb::DrainExecutorRequest {
                    request_id,
                    executor,
                    drain: i32::from(*drain),
                    deadline_ms: *deadline_ms,
                })
            }
            Operation::OpenExecutor { executor } => Ask::DrainExecutor(pb::DrainExecutorRequest {
                request_id,
                executor: *executor,
                ..Default::default()
            }),
            Operation::KeepSession {} => Ask::KeepSession(pb::KeepSessionRequest { session: self.session? }),
            Operation::CloseSession {} => {
                Ask::CloseSession(pb::CloseSessionRequest { session: self.session.take()? })
            }
            _ => self.request_builder.request(operation)?,
        })
    }

    fn look(&self, at: &Look) -> Ask {
        let behind = |kind: &str| self.pages.get(kind).cloned().unwrap_or_default();
        let text = |kind: &str| String::from_utf8_lossy(&behind(kind)).into_owned();
        match at {
            Look::Executor { which } => {
                let executor = self.known.get(usize::from(*which)).copied().unwrap_or(u64::MAX);
                Ask::GetExecutor(pb::GetExecutorRequest { executor })
            }
            Look::Executors { limit } => {
                let after = text(PAGE_OF_EXECUTORS).parse().unwrap_or(0);
                Ask::ListExecutors(pb::ListExecutorsRequest { after, limit: *limit })
            }
            Look::Jobs { state, kind, limit } => Ask::ListJobs(pb::ListJobsRequest {
                after: text(PAGE_OF_JOBS),
                limit: *limit,
                state: *state,
                r#type: *kind,
            }),
            Look::Tasks { id, from, limit } => Ask::GetJob(pb::GetJobRequest {
                id: id.clone(),
                tasks: true,
                from_task: *from,
                limit: *limit,
                stale: false,
            }),
            Look::Members {} => Ask::ListMembers(pb::ListMembersRequest::default()),
            Look::Keys { prefix, limit } => Ask::List(pb::ListRequest {
                prefix: prefix.clone().into(),
                after: behind(prefix),
                limit: *limit,
                keys_only: true,
                stale: false,
            }),
        }
    }

    /// It sends a request for the first time.
    pub fn sends(&self, ledger: &mut Ledger, request: &pb::ClientRequest) {
        self.request_builder.sends(ledger, request);
    }

    /// It got an answer about rows or timestamps.
    pub fn answered(&self, ledger: &mut Ledger, answer: &Body) {
        self.request_builder.answered(ledger, answer);
    }

    /// Ends the operation in progress, with its answer, or `None` if the client gave up.
    pub fn finish(&mut self, now: u64, reply: Option<&pb::ClientReply>) {
        let Some(busy) = self.busy.take() else { return };
        self.action_request = None;
        self.v2_request = None;
        self.attempt += 1;
        self.index = self.index.max(reply.map_or(0, |reply| reply.index));
        let outcome = match reply.and_then(|reply| reply.body.as_ref()) {
            None => "unknown",
            Some(Body::Refusal(refusal)) => {
                if refusal.code() == pb::RefusalCode::SessionExpired {
                    self.session = None;
                }
                refusal.code().as_str_name()
            }
            Some(body) => {
                self.learn(&busy.request, body);
                "done"
            }
        };
        // There is no executor to remove, so the removal is dropped.
        let removal = matches!(self.urgent.front(), Some(Operation::RemoveExecutor { .. }));
        if removal && self.executors.is_empty() && matches!(busy.request.body, Some(Ask::ListExecutors(_))) {
            self.urgent.pop_front();
        }
        *self.outcomes.entry(outcome).or_default() += 1;
        if reply.is_some_and(is_denial) && matches!(busy.request.body, Some(Ask::OpenSession(_))) {
            self.next = (self.next + 1).min(self.plan.operations.len());
            self.action_requests.pop_front();
        }
        if Recorded::is_wanted(&busy.request) {
            // Another try may have had the right.
            let answer = reply.filter(|reply| !is_denial(reply)).map(|reply| (now, reply.clone()));
            self.history.push(Recorded { request: *busy.request, call: busy.call, answer });
        }
    }

    fn turn_page(&mut self, kind: &str, last: Option<Bytes>) {
        match last {
            Some(last) => _ = self.pages.insert(kind.to_owned(), last),
            None => _ = self.pages.remove(kind),
        }
    }

    fn learn(&mut self, request: &pb::ClientRequest, body: &Body) {
        let key = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        match (&request.body, body) {
            (_, Body::OpenSession(open)) => {
                self.session = Some(open.session);
                self.sequence = 0;
            }
            (_, Body::ListExecutors(list)) => {
                let id = |status: &pb::ExecutorStatus| status.executor.as_ref().map(|it| it.id);
                self.executors = list.executors.iter().filter_map(id).collect();
                self.known.clone_from(&self.executors);
                let last = self.executors.last().filter(|_| list.more);
                self.turn_page(PAGE_OF_EXECUTORS, last.map(|last| Bytes::from(last.to_string())));
            }
            (_, Body::ListJobs(list)) => {
                let next = list.more.then(|| Bytes::from(list.next.clone()));
                self.turn_page(PAGE_OF_JOBS, next);
            }
            (Some(Ask::List(list)), Body::List(reply)) if list.limit > 0 => {
                let last = reply.items.last().filter(|_| reply.more);
                self.turn_page(&key(&list.prefix), last.map(|last| last.key.clone()));
            }
            _ => self.request_builder.learn(request, body),
        }
    }
}

const fn changes(operation: &Operation) -> bool {
    !matches!(
        operation,
        Operation::Get { .. }
            | Operation::List { .. }
            | Operation::ListPage { .. }
            | Operation::GetJob { .. }
            | Operation::ListJobs {}
            | Operation::AllocateTimestamps { .. }
            | Operation::AssignRows { .. }
            | Operation::ReportRows {}
            | Operation::SealSegments { .. }
            | Operation::AllocateIds { .. }
            | Operation::ListSegments {}
            | Operation::LogIn { .. }
            | Operation::Elect { .. }
            | Operation::Service { .. }
            | Operation::Migrate {
                step: MigrationStep::Work { .. } | MigrationStep::Crash | MigrationStep::Leave,
                ..
            }
            | Operation::Look { .. }
            | Operation::TransferLeader { .. }
            | Operation::RaiseAlarm { .. }
            | Operation::ClearAlarm { .. }
            | Operation::KeepSession {}
            | Operation::CloseSession {}
    )
}

const fn wrap(ask: Ask) -> pb::ClientRequest {
    pb::ClientRequest { body: Some(ask) }
}
