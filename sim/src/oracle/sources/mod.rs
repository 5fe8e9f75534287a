//! Checks the scheduler of a migration along the committed log, from the stored records alone and without an index.

mod bounds;
mod orders;
mod stages;

use super::{Invariant, Ledger};
use pb::{change_sources_request::Change, client_reply::Body, client_request::Body as Ask};
use quorate_core::{
    command::LogCommand,
    limits::PAGE_ITEMS,
    state::{ApplyOutcome, RecordId, State},
};
use quorate_proto::{v1 as pb, v2, wire::Wire};
use std::collections::BTreeMap;

/// All records, by what follows their folders.
#[derive(Clone, Debug, Default, PartialEq)]
struct Picture {
    sources: BTreeMap<String, pb::Source>,
    workers: BTreeMap<String, pb::Worker>,
    bounds: BTreeMap<String, pb::Bound>,
    by_worker: BTreeMap<String, pb::WorkerBound>,
    subtasks: BTreeMap<String, pb::Subtask>,
    orders: BTreeMap<String, v2::Order>,
    is_fenced: bool,
}

fn records<M: Wire>(state: &State, folder: &str) -> BTreeMap<String, M> {
    let prefix = format!("/_frame/{folder}");
    let list =
        pb::ListRequest { prefix: prefix.clone().into(), limit: PAGE_ITEMS as u32, ..Default::default() };
    let Some(Body::List(list)) = state.query(&pb::ClientRequest { body: Some(list.into()) }).body else {
        return BTreeMap::new();
    };
    let record = |it: pb::KeyValue| {
        Some((String::from_utf8_lossy(&it.key[prefix.len()..]).into_owned(), M::decode(it.value).ok()?))
    };
    list.items.into_iter().filter_map(record).collect()
}

impl Picture {
    fn of(state: &State) -> Self {
        Self {
            sources: records(state, "sources/"),
            workers: records(state, "workers/"),
            bounds: records(state, "bounds/"),
            by_worker: records(state, "bounds-by-worker/"),
            subtasks: records(state, "subtasks/"),
            orders: records(state, "orders/"),
            is_fenced: !records::<pb::SourceFence>(state, "source-fence").is_empty(),
        }
    }
}

/// One entry that has taken effect.
struct Step<'a> {
    before: &'a Picture,
    after: &'a Picture,
    command: &'a LogCommand,
    ask: Option<&'a Ask>,
    skip: Option<&'a v2::SkipRequest>,
    index: u64,
    /// The feature level after it.
    level: u32,
}

impl Step<'_> {
    const fn change(&self) -> Option<&Change> {
        if let Some(Ask::ChangeSources(request)) = self.ask { request.change.as_ref() } else { None }
    }

    /// The heartbeat, if it is one of the process that has this bound.
    fn heartbeat_of(&self, bound: &pb::Bound) -> Option<&pb::WorkerHeartbeatRequest> {
        let Some(Ask::WorkerHeartbeat(beat)) = self.ask else { return None };
        (beat.name == bound.worker && self.before.workers.get(&beat.name)?.incarnation == beat.incarnation)
            .then_some(beat)
    }

    fn check(&self, ledger: &mut Ledger, rule: Invariant, holds: bool, what: &dyn core::fmt::Debug) {
        ledger.check(rule, holds, || self.says(what));
    }

    fn says(&self, what: &dyn core::fmt::Debug) -> String {
        format!(
            "entry {}, {:?}: {what:?}; before {:?}; after {:?}",
            self.index, self.command, self.before, self.after
        )
    }
}

/// The state of these rules.
#[derive(Default)]
pub struct Sources(Picture);

impl Sources {
    /// A new cluster takes over this state.
    pub fn inherit(&mut self, state: &State) {
        self.0 = Picture::of(state);
    }

    /// Checks an answer to a worker that was made from the newest state: it has the worker's source and subtasks as they are stored.
    pub fn assigned(&self, ledger: &mut Ledger, answer: &Body) {
        let Body::WorkerAssignment(told) = answer else { return };
        let Some(bound) = told.bound.as_ref().filter(|it| !it.releasing) else { return };

        let stored = self
            .0
            .subtasks
            .values()
            .filter(|it| it.source == bound.source && it.stage() != pb::Stage::Finished);
        let is_true = told.source.as_deref() == self.0.sources.get(&bound.source)
            && stored.eq(told.subtasks.iter().flat_map(|it| &it.subtask));
        ledger.check(Invariant::WorkerObeys, is_true, || {
            format!("a worker is told {told:?}; stored is {:?}", self.0)
        });
    }

    /// Checks the tail of such an answer: it has the orders for the subtasks in it, and no others.
    pub(crate) fn ordered(&self, ledger: &mut Ledger, answer: &Body, tail: &v2::ReplyTail) {
        let Body::WorkerAssignment(told) = answer else { return };
        let subtasks = told.subtasks.iter().flat_map(|it| &it.subtask);
        let stored = Vec::from_iter(
            subtasks.filter_map(|it| self.0.orders.get(&format!("{}/{}", it.source, it.task))),
        );

        ledger.check(Invariant::OrderKept, tail.orders.iter().eq(stored.iter().copied()), || {
            format!("a worker gets {:?}; stored is {stored:?}", tail.orders)
        });
    }

    /// `took_effect`: it was neither refused nor a repetition.
    pub(crate) fn check_entry(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        command: &LogCommand,
        applied: &ApplyOutcome,
        took_effect: bool,
    ) {
        let skip = if let LogCommand::Skip { request, .. } = command { Some(&**request) } else { None };
        let ask = if let LogCommand::Sources { request } = command { request.body.as_ref() } else { None };
        let matters =
            |key: &RecordId| matches!(key, RecordId::Worker(_) | RecordId::Bound(_) | RecordId::SourceFence);
        let is_asked = ask.is_some() || skip.is_some();
        if !is_asked
            && !matches!(command, LogCommand::SetLevel { .. })
            && !applied.touched.iter().any(matters)
        {
            return;
        }
        let before = core::mem::replace(&mut self.0, Picture::of(state));
        let step = Step {
            before: &before,
            after: &self.0,
            command,
            ask,
            skip,
            index: state.index().0,
            level: state.feature_level(),
        };
        let says_nothing = matches!(&applied.reply.body, Some(Body::ChangeSources(reply)) if !reply.changed);
        let is_whole = (took_effect && !says_nothing) || before == self.0;
        ledger.check_at_stake(Invariant::SourcesWhole, is_asked, is_whole, || step.says(&applied.reply));

        if took_effect {
            orders::check(ledger, &step);
            bounds::check(ledger, &step);
            stages::check(ledger, &step);
            stored_as_sent(ledger, &step);
        }
    }
}

/// Checks that the sources and subtasks of an accepted request are stored with what it says.
fn stored_as_sent(ledger: &mut Ledger, step: &Step<'_>) {
    let has_source = |sent: &pb::PutSource| step.after.sources.values().any(|it| it.config == sent.config);
    let has_subtask = |task: &pb::PutTask, source: &pb::TaskSource| {
        let sent = (&source.name, &source.from, &task.name, task.mode, &task.target, &task.config);
        step.after
            .subtasks
            .values()
            .any(|it| (&it.source, &it.from, &it.task, it.mode, &it.target, &it.config) == sent)
    };

    let is_stored = match step.change() {
        Some(Change::Create(all)) => all.sources.iter().all(has_source),
        Some(Change::Update(source)) => has_source(source),
        Some(Change::StartTask(task) | Change::UpdateTask(task)) => {
            task.sources.iter().all(|it| has_subtask(task, it))
        }
        _ => return,
    };
    step.check(ledger, Invariant::SourcesWhole, is_stored, &"it is stored as something else");
}
