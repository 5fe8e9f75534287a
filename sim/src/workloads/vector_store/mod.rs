//! A small vector store that follows the manual, and checks of the guarantees that it gives its users.
//!
//! Each process runs on one client, and knows only what the masters and the other processes tell it. A
//! process loses its memory when it restarts, and freezes while its client is paused. The invariants in
//! [`world`] depend only on the row logs, the storage and the results of reads.

mod auditor;
mod compactor;
mod importer;
mod keeper;
mod process;
mod proxy;
mod query_node;
mod reader;
mod world;
mod writer;

use crate::{
    common::wire::{Answer, Request},
    oracle::Ledger,
    plan::{Plan, StorePart},
};
use auditor::Auditor;
use keeper::Keeper;
use process::{Context, Next, Reply};
use proxy::Proxy;
use query_node::QueryNode;
use quorate_core::{level::RECONCILER_LEVEL, random::Rng};
use quorate_proto::v2::{self, request::Body as AskV2};
use reader::{Reader, Servers};
use std::collections::BTreeMap;
use world::{Temper, World};
use writer::Writer;

/// The streams of random numbers of the store as a whole, and of its processes.
const PART_TEMPER: u64 = 1;
const PART_PROCESS: u64 = 2;

#[derive(Debug)]
enum Process {
    Keeper(Keeper),
    Proxy(Proxy),
    Writer(Writer),
    /// The query nodes of one machine. The first has made the last request.
    QueryNodes(Vec<QueryNode>),
    Reader(Reader),
    Auditor(Auditor),
}

/// One run of a process.
#[derive(Debug)]
struct Run {
    number: u64,
    process: Process,
    draws: Rng,
    /// Its request that has no answer yet.
    asked: Option<Request>,
    /// When that was made, in nanoseconds.
    asked_at: u64,
}

/// Whether a request has an option of feature level 11.
pub(crate) fn needs_reconciler(request: &v2::Request) -> bool {
    match &request.body {
        Some(AskV2::Join(it)) => !it.labels.is_empty() || !it.collections.is_empty(),
        Some(AskV2::Load(it)) => it.load_timeout_ms != 0,
        Some(AskV2::ReportCopies(it)) => !it.failed.is_empty() || !it.cached.is_empty(),
        other => matches!(other, Some(AskV2::RegisterSegment(_))),
    }
}

/// Lets the query nodes of a machine take turns.
fn next_of(nodes: &mut [QueryNode], context: &mut Context<'_>) -> Next {
    let mut earliest = u64::MAX;
    for _ in 0..nodes.len() {
        nodes.rotate_left(1);
        match nodes[0].next(context) {
            Next::Wait(until) => earliest = earliest.min(until),
            ask @ Next::Ask(_) => return ask,
        }
    }
    Next::Wait(earliest)
}

/// What a client is to do for its process.
pub(crate) enum Turn {
    /// Send this request of the run with this number.
    Ask(u64, Box<Request>),
    /// Come back at this time, in nanoseconds.
    Wait(u64),
}

#[derive(Debug)]
pub(crate) struct Store {
    world: World,
    /// By client.
    runs: BTreeMap<u8, Run>,
    /// What each client has run last.
    parts: BTreeMap<u8, StorePart>,
    started: u64,
}

impl Store {
    pub(crate) fn new(plan: &Plan) -> Self {
        let mut temper = Temper::drawn(&mut Rng::new(plan.seed, PART_TEMPER));
        // Older masters ignore the size of nodes, and could give a tenant only the small ones that are meant for imports.
        temper.imports &= !temper.has_tenant || plan.masters.program(0) >= RECONCILER_LEVEL;

        let world = World::new(temper);
        Self { world, runs: BTreeMap::new(), parts: BTreeMap::new(), started: 0 }
    }

    /// Starts a process on a client, in the place of the one that runs there.
    pub(crate) fn start(&mut self, client: u8, part: StorePart, luck: u32) {
        self.parts.insert(client, part);
        self.started += 1;
        let mut draws = Rng::new(luck.into(), PART_PROCESS);

        // The first query node has room for everything, so that every read can be answered in the end.
        let is_first =
            self.parts.iter().find(|(_, it)| **it == part).is_some_and(|(first, _)| *first == client);
        let process = match part {
            StorePart::Keeper => Process::Keeper(Keeper::default()),
            StorePart::Proxy => Process::Proxy(Proxy::default()),
            StorePart::Writer => Process::Writer(Writer::new(&mut draws)),
            StorePart::QueryNode => {
                let is_small = self.world.temper.is_tight && !is_first;
                let mut nodes = vec![QueryNode::new(0, if is_small { 2 } else { 10_000 })];
                if self.world.temper.imports {
                    nodes.push(QueryNode::new(1, [1, 3, 8][usize::from(client % 3)]));
                }
                Process::QueryNodes(nodes)
            }
            StorePart::Reader => Process::Reader(Reader::default()),
            StorePart::DrowsyWriter => Process::Writer(Writer::drowsy(&mut draws)),
            StorePart::BlockingProxy => Process::Proxy(Proxy::blocking()),
            StorePart::Auditor => {
                self.world.temper.releases = true;
                Process::Auditor(Auditor::default())
            }
        };
        self.runs.insert(client, Run { number: self.started, process, draws, asked: None, asked_at: 0 });
    }

    /// Kills the process of a client.
    pub(crate) fn kill(&mut self, client: u8) {
        self.runs.remove(&client);
    }

    /// The faults are over: no more rows are written, every other process runs, and all that was written must be stored and read.
    pub(crate) fn settle(&mut self) {
        let count = |part| self.parts.values().filter(|it| **it == part).count();
        let parts = [StorePart::Keeper, StorePart::Writer, StorePart::QueryNode, StorePart::Reader];
        if parts.into_iter().any(|part| count(part) == 0) {
            return self.runs.clear();
        }

        self.world.writers = count(StorePart::Writer) + count(StorePart::DrowsyWriter);
        self.world.is_closing = true;
        self.world.mend();

        for (client, part) in self.parts.clone() {
            if matches!(part, StorePart::Proxy | StorePart::BlockingProxy | StorePart::Auditor) {
                self.kill(client);
            } else if !self.runs.contains_key(&client) {
                self.start(client, part, client.into());
            }
        }
    }

    pub(crate) fn give_up(&mut self) {
        self.runs.clear();
    }

    /// What is still to happen after the faults.
    pub(crate) fn unsettled(&self) -> Option<String> {
        (!self.runs.is_empty()).then(|| format!("the vector store waits for {}", self.world.awaited))
    }

    /// Whether a request is wrong on purpose: a forged tick, or a compaction into the file of its first segment.
    pub(crate) fn is_wrong(&self, request: &v2::Request) -> bool {
        matches!(&request.body, Some(AskV2::ReportChannel(report)) if report.written_below != 0)
            || matches!(&request.body, Some(AskV2::ReplaceSegments(ask))
            if ask.segments.first().and_then(|id| self.world.locations.get(id)) == Some(&ask.location))
    }

    /// Lets the process of an idle client go on. `None`: it has none.
    pub(crate) fn turn(&mut self, ledger: &mut Ledger, client: u8) -> Option<Turn> {
        if self.world.is_closed {
            self.runs.clear();
        }

        // The client has given up on the last request.
        if self.runs.get(&client)?.asked.is_some() {
            self.tell(ledger, client, &Reply::lost());
        }

        let next = self.with_process(ledger, client, |process, context, servers| match process {
            Process::Keeper(it) => it.next(context),
            Process::Proxy(it) => it.next(context),
            Process::Writer(it) => it.next(context),
            Process::QueryNodes(nodes) => next_of(nodes, context),
            Process::Reader(it) => it.next(context, servers),
            Process::Auditor(it) => it.next(context, servers),
        })?;

        let run = self.runs.get_mut(&client)?;
        Some(match next {
            Next::Wait(until) => Turn::Wait(until),
            Next::Ask(request) => {
                run.asked = Some((*request).clone());
                run.asked_at = ledger.time;
                Turn::Ask(run.number, request)
            }
        })
    }

    /// Hands a process the answer to its request, unless it was killed since.
    pub(crate) fn answered(&mut self, ledger: &mut Ledger, client: u8, run: u64, answer: &Answer) {
        if self.runs.get(&client).is_some_and(|it| it.number == run) {
            self.tell(ledger, client, &Reply::of(answer));
        }
    }

    fn tell(&mut self, ledger: &mut Ledger, client: u8, reply: &Reply) {
        let Some(asked) = self.runs.get_mut(&client).and_then(|run| run.asked.take()) else { return };
        self.world.is_plain |= reply.refusal().is_some_and(|it| it.message.contains("and this needs 11"));

        self.with_process(ledger, client, |process, context, _| match process {
            Process::Keeper(it) => it.answered(context, &asked, reply),
            Process::Proxy(it) => it.answered(context, &asked, reply),
            Process::Writer(it) => it.answered(context, &asked, reply),
            Process::QueryNodes(nodes) => nodes[0].answered(context, &asked, reply),
            Process::Reader(it) => it.answered(context, &asked, reply),
            Process::Auditor(it) => it.answered(context, reply),
        });
    }

    /// Runs a step of a client's process, which may ask the writers and query nodes of the others.
    fn with_process<T>(
        &mut self,
        ledger: &mut Ledger,
        client: u8,
        step: impl FnOnce(&mut Process, &mut Context<'_>, &Servers<'_>) -> T,
    ) -> Option<T> {
        let mut run = self.runs.remove(&client)?;
        let mut servers = Servers::default();
        for other in self.runs.values() {
            match &other.process {
                Process::Writer(writer) => servers.writers.push(writer),
                Process::QueryNodes(nodes) => servers.nodes.extend(nodes),
                Process::Keeper(_) | Process::Proxy(_) | Process::Reader(_) | Process::Auditor(_) => {}
            }
        }

        let mut context =
            Context { world: &mut self.world, ledger, draws: &mut run.draws, client, asked_at: run.asked_at };
        let result = step(&mut run.process, &mut context, &servers);
        self.runs.insert(client, run);
        Some(result)
    }
}
