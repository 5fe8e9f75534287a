//! Events of clients: they make requests, wait, retry at other masters, and give up.

use super::{World, describe};
use crate::{
    common::{
        endpoint::Endpoint,
        event::{Busy, Event, Origin},
        random::{Purpose, again, chance, draw, within},
        time::MILLISECOND,
        wire::{self, Answer},
    },
    metrics::marks::SimMark,
    oracle::{
        Invariant, answers,
        definitions::{needs_identity, needs_job_actions, needs_v2},
        reading::{brief, refusal, request_id},
    },
    plan::{MessageKind, Settings},
    workloads::{
        actions::ActionRequest,
        invalid_requests, stateful_jobs,
        vector_store::{Turn, needs_reconciler},
    },
};
use bytes::Bytes;
use quorate_core::{
    level::{
        APPLICATION_LEVEL, ENROLLMENT_LEVEL, IDENTITY_LEVEL, JOB_ACTIONS_LEVEL, RECONCILER_LEVEL, V2_LEVEL,
    },
    types::{Index, Time},
};
use quorate_models::Observation;
use quorate_proto::{
    v1::{self as pb, RefusalCode, client_reply::Body, client_request::Body as Ask},
    v2::{self, request::Body as AskV2},
};

/// A reader's timeout may be shorter than an fsync, so that its last write could never succeed. From so long after the faults,
/// every client waits at least [`PATIENT_TIMEOUT_MS`].
const PATIENT_AFTER_MS: u64 = 30_000;
const PATIENT_TIMEOUT_MS: u64 = 1_000;

impl World {
    pub(super) fn client_next(&mut self, place: u8) {
        let now_ms = self.time / MILLISECOND;
        let floor = self.oracles.as_ref().map_or(Index(0), |oracles| oracles.answers.floor());
        let client = &mut self.clients[usize::from(place)];
        if client.busy.is_some() {
            return;
        }
        if client.stalls > 0 {
            self.marks.hit(SimMark::ClientStood);
            return client.stood.push(Event::ClientNext { client: place });
        }
        if self.plan.masters.founders > 0 {
            self.skip_changes(place, now_ms);
        }
        self.rows.migration().advance(&mut self.ledger);
        self.rows.election().advance(&mut self.ledger);
        self.run_store_process(place);
        self.take_application_turn(place);
        let client = &mut self.clients[usize::from(place)];
        match client.take(now_ms) {
            Ok(request) => {
                client.sends(&mut self.ledger, &request);
                if let Some(order) = client.order() {
                    self.rows.migration().orders.sent(order);
                }
                let until = self.time + client.plan.give_up_ms * MILLISECOND;
                client.busy =
                    Some(Busy { request: Box::new(request), floor, call: self.time, until, attempts: 0 });
                if let Some(oracles) = &mut self.oracles {
                    oracles.answers.asks(place);
                }
                self.roam(place);
                self.asked_first(place);
                self.client_asks(place);
            }
            Err(Some(at_ms)) => self.queue.push(at_ms * MILLISECOND, Event::ClientNext { client: place }),
            Err(None) => {}
        }
    }

    /// Lets the process of the vector store go on that runs on a client, if it has one and nothing else to do.
    fn run_store_process(&mut self, place: u8) {
        let client = &mut self.clients[usize::from(place)];
        if !client.action_requests.is_empty() || !client.urgent.is_empty() {
            return;
        }

        match self.store.turn(&mut self.ledger, place) {
            Some(Turn::Ask(run, request)) => {
                client.action_requests.push_back((ActionRequest::of_store(run, *request), client.target));
            }
            Some(Turn::Wait(until)) => self.queue.push(until, Event::ClientNext { client: place }),
            None => {}
        }
    }

    /// Chooses the master that a client asks first, if the plan says so.
    fn roam(&mut self, place: u8) {
        if self.settings.clients_roam && !self.settling {
            let client = &mut self.clients[usize::from(place)];
            let luck = draw(self.plan.seed, Purpose::Client, &[u64::from(place), client.attempt, 2]);
            client.target = (luck % self.plan.masters.founding() as u64) as u8;
        }
    }

    fn client_asks(&mut self, place: u8) {
        let watched = self.watched();
        let client = &mut self.clients[usize::from(place)];
        let Some(busy) = &mut client.busy else { return };
        client.attempt += 1;
        busy.attempts += 1;
        client.asked_at = Time(self.time);
        let attempt = client.attempt;
        let to = client.target;
        let bytes = wire::encode(&*busy.request, client.v2_request.as_ref());
        let text = watched
            .then(|| client.v2_request.as_ref().map_or_else(|| brief(&busy.request), describe::v2_request));
        let is_patient = self.time > (self.plan.duration_ms + PATIENT_AFTER_MS) * MILLISECOND;
        let timeout_ms = client.plan.timeout_ms.max(if is_patient { PATIENT_TIMEOUT_MS } else { 0 });
        let limit = self.time + timeout_ms * MILLISECOND;
        self.mark(40, place, attempt, &bytes);
        self.line(Endpoint::Client(place), "ask", || format!("-> {} {}", to + 1, text.unwrap_or_default()));
        let origin = Origin::Client { client: place, attempt };
        if let Some(other) = self.doubled(place, attempt, to) {
            self.marks.hit(SimMark::RequestDoubled);
            self.client_sends(place, other, Event::Request { to: other, origin, bytes: bytes.clone() });
        }
        self.client_sends(place, to, Event::Request { to, origin, bytes });
        self.queue.push(limit, Event::ClientTimeout { client: place, attempt });
    }

    pub(super) fn client_sends(&mut self, place: u8, to: u8, event: Event) {
        let from = Endpoint::Client(place);
        let to = Endpoint::Master(to);
        if let Some(time) = self.network.send(self.time, from, to, 1, MessageKind::Other)[0] {
            self.queue.push(time, event);
        }
    }

    /// The second master to which the request is sent, if a fault causes that.
    fn doubled(&self, place: u8, attempt: u64, to: u8) -> Option<u8> {
        let ppm = self.clients[usize::from(place)].doubles.iter().map(|(_, ppm)| *ppm).max()?;
        let luck = draw(self.plan.seed, Purpose::Double, &[u64::from(place), attempt]);
        let masters = self.masters.len() as u64;
        let other = (u64::from(to) + within(again(luck, 1), 1, masters - 1)) % masters;
        (chance(luck, ppm) && other != u64::from(to)).then_some(other as u8)
    }

    /// Continues a stopped client.
    pub(super) fn client_goes_on(&mut self, place: u8) {
        let client = &mut self.clients[usize::from(place)];
        client.stalls = client.stalls.saturating_sub(1);
        if client.stalls == 0 {
            for event in core::mem::take(&mut client.stood) {
                self.queue.push(self.time, event);
            }
        }
    }

    pub(super) fn client_timeout(&mut self, place: u8, attempt: u64) {
        let client = &self.clients[usize::from(place)];
        if client.attempt != attempt || client.busy.is_none() {
            return;
        }
        let to = client.target;
        let origin = Origin::Client { client: place, attempt };
        self.observe(Observation::RequestFailed { client: place, sent: client.asked_at, refusal: None });
        self.client_sends(place, to, Event::RequestGone { to, origin });
        self.client_failed(place, None);
    }

    pub(super) fn client_retry(&mut self, place: u8, attempt: u64) {
        let client = &mut self.clients[usize::from(place)];
        if client.attempt != attempt {
            return;
        }
        if client.stalls > 0 {
            self.marks.hit(SimMark::ClientStood);
            return client.stood.push(Event::ClientRetry { client: place, attempt });
        }
        self.client_asks(place);
    }

    /// A try failed and may be repeated: at the leader if it is known, otherwise at the next master.
    fn client_failed(&mut self, place: u8, leader: Option<u64>) {
        let masters = self.plan.masters.clocks.len() as u64;
        let client = &mut self.clients[usize::from(place)];
        let Some(busy) = &client.busy else { return };
        let next =
            leader.filter(|leader| *leader > 0).map_or(u64::from(client.target) + 1, |leader| leader - 1);
        let target = (next % masters) as u8;
        self.marks.hit_if(client.target != target, SimMark::RetriedElsewhere);
        client.target = target;
        client.attempt += 1;
        let attempt = client.attempt;
        let luck = draw(self.plan.seed, Purpose::Client, &[u64::from(place), attempt]);
        if self.time >= busy.until {
            self.line(Endpoint::Client(place), "gives up", String::new);
            self.marks.hit(SimMark::GaveUp);
            self.mark_outcome(place, None);
            self.wrong_refused(place, None);
            self.client_finishes(place, None);
            self.client_rests(place, luck);
        } else {
            // Eager clients meet a new leader in its first moments. Yet more tries would only make a run slow.
            let share = self.settings.client_rest_us.max(Settings::LONGEST_REST_US / 4);
            let wait = within(luck, 5, 120) * MILLISECOND * share / Settings::LONGEST_REST_US;
            self.queue.push(self.time + wait, Event::ClientRetry { client: place, attempt });
        }
    }

    /// Checks that an invalid request is refused correctly, and has no effect.
    fn wrong_refused(&mut self, place: u8, reply: Option<&pb::ClientReply>) {
        let client = &self.clients[usize::from(place)];
        let (Some(which), Some(busy), Some(oracles)) = (client.wrong, &client.busy, &self.oracles) else {
            return;
        };
        let id = request_id(&busy.request);
        let done = id.and_then(|id| oracles.reference.requests.get(&(id.session, id.sequence)));
        let code = reply.map(|reply| refusal(reply).map(pb::Refusal::code));
        let right = code.is_none_or(|code| code == Some(invalid_requests::code(which)));
        self.ledger.check(Invariant::WrongRefused, right && done.is_none(), || {
            format!(
                "client {place} asked for what is wrong ({which:?}), and got {code:?}; the log says {done:?}"
            )
        });
    }

    /// Ends the operation in progress, and tells the operator about it.
    fn client_finishes(&mut self, place: u8, reply: Option<&pb::ClientReply>) {
        self.application_request_ends(place, reply);
        let client = &mut self.clients[usize::from(place)];
        let request = client.busy.as_ref().map(|busy| &busy.request);
        let change = request.filter(|request| matches!(request.body, Some(Ask::ChangeMembers(_)))).cloned();
        client.finish(self.time, reply);
        if let Some(change) = change {
            self.members_changed(&change, reply);
        }
    }

    fn client_rests(&mut self, place: u8, luck: u64) {
        let longest = self.settings.client_rest_us * MILLISECOND / 1_000;
        self.queue.push(self.time + within(luck, 1, 10) * longest / 10, Event::ClientNext { client: place });
    }

    pub(super) fn answer_arrives(&mut self, origin: Origin, from: u8, reply: Option<Bytes>) {
        if !self.network.open(Endpoint::Master(from), origin.endpoint()) {
            return;
        }
        match origin {
            Origin::Agent { executor, run, key } => self.agent_answered(executor, run, key, reply),
            Origin::Client { client, attempt } => self.client_answered(client, attempt, reply),
        }
    }

    fn client_answered(&mut self, place: u8, attempt: u64, reply: Option<Bytes>) {
        if self.child_answered(place, attempt, reply.as_ref()) {
            return;
        }

        let client = &self.clients[usize::from(place)];
        if client.attempt != attempt {
            self.marks.hit_if(reply.is_some(), SimMark::AnswerAfterTimeout);
            return;
        }
        if client.busy.is_none() {
            return;
        }
        self.mark_visible(Endpoint::Client(place), || reply.clone().unwrap_or_default());
        let Ok(answer) = reply.map(Answer::decode).transpose() else {
            return self.ledger.report(Invariant::Contract, "an answer does not decode".to_owned());
        };
        let Some(answer) = answer else { return self.client_failed(place, None) };
        let reply = &answer.reply;

        self.check_answer(place, &answer);
        let client = &self.clients[usize::from(place)];
        if let (Some(body), None) = (&reply.body, client.store_run()) {
            client.answered(&mut self.ledger, body);
        }
        self.mark(41, place, attempt, &[]);
        self.line(Endpoint::Client(place), "answered", || describe::answer(&answer));
        if let Some(Body::Refusal(refusal)) = &reply.body {
            self.refused(refusal.code());
        }
        let wrong = self.clients[usize::from(place)].wrong;
        if let Some(Body::Refusal(refusal)) = &reply.body {
            let code = refusal.code();
            // A refusal in the log is final.
            let later = code == RefusalCode::Exhausted && wrong.is_none() && reply.index == 0;
            if code == RefusalCode::Unavailable {
                let sent = self.clients[usize::from(place)].asked_at;
                self.observe(Observation::RequestFailed {
                    client: place,
                    sent,
                    refusal: Some(refusal.message.clone()),
                });
            }
            if code == RefusalCode::Unavailable || later {
                return self.client_failed(place, Some(refusal.leader));
            }
        }
        self.take_final_answer(place, &answer);
        let luck = draw(self.plan.seed, Purpose::Client, &[u64::from(place), attempt, 1]);
        self.client_rests(place, luck);
    }

    /// Hands the answer to a client's present try to the oracles.
    fn check_answer(&mut self, place: u8, answer: &Answer) {
        let client = &self.clients[usize::from(place)];
        let (Some(busy), Some(oracles)) = (&client.busy, &mut self.oracles) else { return };
        let ledger = &mut self.ledger;
        let reply = &answer.reply;

        let request = client.view(busy);
        let floor = oracles.answers.floor_of(ledger, place, (request, busy.floor), reply);
        oracles.answers.check_answer(
            ledger,
            &oracles.consensus,
            &oracles.reference,
            request,
            floor,
            (reply, answer.reason),
        );
        if let Some(caller) = client.caller(client.attempt).or(self.root.as_ref()) {
            oracles.reference.check_caller(ledger, caller, request, reply);
        }
        oracles.reference.definitions.answered(ledger, request, answer);

        let Some(body) = &reply.body else { return };
        oracles.timestamps.check_entries(ledger, &oracles.reference, busy.call, body, Index(reply.index));
        if reply.index == oracles.reference.index().0 {
            oracles.reference.sources.assigned(ledger, body);
            // An older worker, which asks in `quorate.v1`, is told no orders.
            if let Some(tail) = &answer.tail
                && client.v2_request.is_some()
            {
                oracles.reference.sources.ordered(ledger, body, tail);
            }
        }
        oracles.timestamps.answered(ledger, &oracles.reference.state, busy.call, body);
        oracles.reference.feeds.answered(ledger, &busy.request, body);
        oracles.reference.etcd.answered(ledger, busy.call, &busy.request, reply);
    }

    /// Checks that a valid request is refused as invalid only by a master that was below the feature level that it needs.
    fn check_taken(&mut self, place: u8, reply: &pb::ClientReply) {
        let client = &self.clients[usize::from(place)];
        let (Some(busy), Some(oracles), None) = (&client.busy, &self.oracles, client.wrong) else { return };
        if client.v2_request.as_ref().is_some_and(|request| self.store.is_wrong(request)) {
            return;
        }
        if client.v2_request.as_ref().is_some_and(stateful_jobs::is_forged) {
            self.ledger.check(Invariant::WrongRefused, refusal(reply).is_some(), || {
                format!("a volume that claims to have data is answered {reply:?}")
            });
            return;
        }

        let lacks_level = || {
            let needs_v2 = client.v2_request.as_ref().is_some_and(needs_v2_request);
            let needed = match &client.v2_request {
                Some(request) if is_job_action(request) => JOB_ACTIONS_LEVEL,
                Some(request) if needs_identity_request(request) => IDENTITY_LEVEL,
                Some(request) if needs_reconciler(request) => RECONCILER_LEVEL,
                Some(request) if is_for_application(request) => APPLICATION_LEVEL,
                Some(v2::Request { body: Some(AskV2::ChangeEnrollment(_)), .. }) => ENROLLMENT_LEVEL,
                _ if needs_v2 => V2_LEVEL,
                _ => answers::level_needed(&busy.request),
            };
            match reply.index {
                0 => {
                    let by_any_node = needs_v2 || answers::is_stale_read(&busy.request);
                    self.levels_in_use.lowest_since(busy.call, by_any_node) < needed
                }
                index => oracles.reference.write_level_at(Index(index)) < needed,
            }
        };
        answers::taken_unless(&mut self.ledger, client.view(busy), reply, lacks_level);
    }

    /// Ends the operation in progress with an answer after which its client does not try again.
    fn take_final_answer(&mut self, place: u8, answer: &Answer) {
        let reply = &answer.reply;
        self.observe(Observation::Answered);
        self.wrong_refused(place, Some(reply));
        self.check_taken(place, reply);
        self.check_key_lease_kept(place, reply);
        self.mark_outcome(place, Some(reply));

        let client = &mut self.clients[usize::from(place)];
        match (client.busy.as_ref().and_then(|busy| busy.request.body.as_ref()), &reply.body) {
            (Some(Ask::RegisterWorker(_) | Ask::WorkerHeartbeat(_) | Ask::LeaveWorker(_)), Some(_)) => {
                self.rows.migration().answered(&mut self.ledger, place, answer);
            }
            (Some(Ask::Keys(_)), Some(body)) => self.rows.election().answered(&mut self.ledger, place, body),
            _ => {}
        }
        if let Some(run) = client.store_run() {
            self.store.answered(&mut self.ledger, place, run, answer);
        }
        if !self.settling {
            client.continue_action(answer, self.masters.len() as u8);
        }

        if let Some(order) = client.order() {
            self.rows.migration().orders.answered(&mut self.ledger, order, reply);
            self.count(if refusal(reply).is_some() { "skip refused" } else { "skip acknowledged" });
        }
        self.maybe_fork(place, reply);
        self.client_finishes(place, Some(reply));
    }
}

const fn is_for_application(request: &v2::Request) -> bool {
    matches!(
        request.body,
        Some(AskV2::CallApplication(_) | AskV2::QueryApplication(_) | AskV2::ApplicationStatus(_))
    )
}

/// Whether a request is a job action, or has an option that came with those.
fn is_job_action(request: &v2::Request) -> bool {
    match &request.body {
        Some(
            AskV2::ApplyJob(v2::ApplyJobRequest { definition: Some(job), .. })
            | AskV2::PlanJob(v2::PlanJobRequest { definition: Some(job), .. }),
        ) => needs_job_actions(job),
        body => matches!(body, Some(AskV2::RetryJob(_) | AskV2::PromoteJob(_) | AskV2::RunJob(_))),
    }
}

/// Whether a request is about something that only executors with a durable identity have.
fn needs_identity_request(request: &v2::Request) -> bool {
    match &request.body {
        Some(
            AskV2::ApplyJob(v2::ApplyJobRequest { definition: Some(job), .. })
            | AskV2::PlanJob(v2::PlanJobRequest { definition: Some(job), .. }),
        ) => needs_identity(job.r#type() == v2::JobType::Batch, job),
        body => matches!(body, Some(AskV2::ListVolumes(_) | AskV2::DeleteVolume(_))),
    }
}

/// Whether no request of `quorate.v1` can stand for this one.
fn needs_v2_request(request: &v2::Request) -> bool {
    match &request.body {
        Some(AskV2::PlanJob(plan)) if plan.only_new => true,
        Some(
            AskV2::ApplyJob(v2::ApplyJobRequest { definition, .. })
            | AskV2::PlanJob(v2::PlanJobRequest { definition, .. }),
        ) => definition.as_ref().is_some_and(needs_v2),
        _ => matches!(request.to_released(), Ok(None)),
    }
}
