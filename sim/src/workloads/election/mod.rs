//! The election workload: candidates that use the simulated cluster as their etcd.
//!
//! Each process runs the real [`LeaderWatcher`] on its own clock. While it leads, it runs work that writes
//! keys and is slow to stop. Its due timers fire before each client event, and its client only transports its
//! requests. Watch events are derived from the responses to other candidates, and may be delayed, replaced by
//! a compaction, or lost.

mod oracle;

use crate::{
    common::{
        fixtures::{ELECTION_KEY, ELECTION_WORK},
        random::{again, within},
        time::MILLISECOND,
    },
    oracle::{Invariant, Ledger},
    plan::ElectionStep,
};
use core::time::Duration;
use oracle::CandidateOracle;
use quorate_core::{
    election::{
        Answer, Config, DRIFT_PPM, Input, LeaderWatcher, LeadershipChecker, Member, NoPreference, Output,
        Preferred, Request,
    },
    types::Time,
};
use quorate_proto::{
    etcd::{
        DeleteRangeRequest, KeyValue, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
        PutRequest, ResponseHeader, TxnRequest, TxnResponse,
    },
    v1::{self as pb, client_reply::Body, client_request::Body as Ask, keys_reply::Answer as Said},
};
use std::collections::{BTreeMap, BTreeSet};

/// Some work is slower to stop than its lease allows.
const STOP_MS: [u64; 6] = [0, 20, 100, 200, 280, 2_500];

/// After one of so many claims, a process stands still for most of its lease.
const FREEZES_ONE_IN: u32 = 10;
const FROZEN_MS: u64 = 2_000;

/// Enough for the slowest clock of a member beside the fastest one of a master.
const LEAST_DRIFT_PPM: u32 = 100_000;

/// A clock that is a little fast or slow, and has stood still for a while.
#[derive(Clone, Copy, Debug)]
struct Clock {
    per_mille: u64,
    stood: u64,
}

impl Clock {
    const fn local(self, true_time: u64) -> Time {
        Time(true_time.saturating_sub(self.stood) * self.per_mille / 1_000)
    }

    const fn true_time(self, local: Time) -> u64 {
        (local.0 * 1_000).div_ceil(self.per_mille) + self.stood
    }
}

#[derive(Clone, Debug)]
struct Process {
    watcher: LeaderWatcher,
    clock: Clock,
    paused_until: u64,
    inbox: Vec<(u64, Input)>,
    /// The request that its client has not taken yet, and the number of the one that it has.
    outbox: Option<(u64, Request)>,
    carried: Option<u64>,
    /// That request claims the key, and the process will stand still when the answer comes.
    freezes: bool,
    /// Its work has decided on this write, and not sent it yet.
    write: Option<TxnRequest>,
    /// A reset that is still in the network, and arrives once more.
    stray: Option<TxnRequest>,
    /// The first revision of its watch, and the key before that.
    watch: Option<(i64, Option<KeyValue>)>,
    oracle: CandidateOracle,
}

impl Process {
    /// When something happens next, and which input it is.
    fn next(&self) -> Option<(u64, Option<usize>)> {
        let inputs = self.inbox.iter().enumerate().map(|(place, (at, _))| (*at, Some(place)));
        let (at, place) =
            inputs.chain(self.watcher.next_deadline().map(|at| (self.clock.true_time(at), None))).min()?;
        Some((at.max(self.paused_until), place))
    }
}

/// All processes, by their clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct Election {
    now: u64,
    luck: u64,
    processes: BTreeMap<u8, Process>,
    /// `None`: anybody may lead.
    preferred: Option<Preferred>,
    /// The newest revision that an answer has shown, with the key.
    newest: (i64, Option<KeyValue>),
    /// Of all reigns; and of those that somebody wanted to end.
    tokens: BTreeSet<i64>,
    judged: BTreeSet<i64>,
    /// The key may go before its lease: only guarded writes are safe from then on.
    is_tampered: bool,
}

fn keys(request: impl Into<pb::KeysRequest>) -> Option<Ask> {
    Some(request.into().into())
}

impl Election {
    /// The request of a client's step, if it makes one.
    pub(crate) fn request(&mut self, client: u8, step: ElectionStep, luck: u32) -> Option<Ask> {
        self.luck ^= u64::from(luck);
        let now = self.now;
        let some_client = (self.draw(3) + u64::from(client)).saturating_sub(1);
        if !self.processes.contains_key(&client) {
            self.start(client);
        }
        let process = self.processes.get_mut(&client).filter(|it| it.paused_until <= now)?;
        process.carried = None;
        match step {
            ElectionStep::Work => {
                let Some((number, request)) = process.outbox.take() else {
                    if let Some(stray) = process.stray.take_if(|_| luck.is_multiple_of(16)) {
                        return keys(stray);
                    }
                    let reign =
                        process.watcher.reign().filter(|reign| process.clock.local(now) < reign.until);
                    let next = reign.map(|it| it.fenced(work(it.token, luck)));
                    return core::mem::replace(&mut process.write, next).and_then(keys);
                };
                process.carried = Some(number);
                process.freezes = luck.is_multiple_of(FREEZES_ONE_IN)
                    && matches!(&request, Request::Txn(txn) if !txn.compare.is_empty() && !oracle::deposes(txn));

                return match request {
                    Request::Txn(txn) if oracle::deposes(&txn) => keys(process.stray.insert(txn).clone()),
                    Request::Txn(txn) => keys(txn),
                    Request::Grant(ttl) => keys(LeaseGrantRequest { ttl, id: 0 }),
                    Request::KeepAlive(id) => keys(LeaseKeepAliveRequest { id }),
                    Request::Revoke(id) => keys(LeaseRevokeRequest { id }),
                };
            }
            ElectionStep::Pause { ms, stops_clock } => {
                process.paused_until = now + ms * MILLISECOND;
                if stops_clock {
                    process.clock.stood += ms * MILLISECOND;
                    process.oracle.has_stood = true;
                }
            }
            ElectionStep::Crash => drop(self.processes.remove(&client)),
            ElectionStep::Resign => {
                process.inbox.extend(process.watcher.reign().map(|_| (now, Input::Released)));
            }
            ElectionStep::Stop => process.inbox.push((now, Input::Stop)),
            ElectionStep::Prefer => {
                self.preferred = [None, Some(Preferred(None)), Some(Preferred(Some(some_client)))]
                    [2.min(luck % 6) as usize];
            }
            ElectionStep::Delete => {
                self.is_tampered = true;
                return match self.newest.1.as_ref().filter(|_| luck.is_multiple_of(2)) {
                    Some(key) => keys(LeaseRevokeRequest { id: key.lease }),
                    None => keys(TxnRequest::of(DeleteRangeRequest::of(ELECTION_KEY))),
                };
            }
        }
        None
    }

    fn start(&mut self, client: u8) {
        // Those that keep the default name cannot be told apart.
        let is_named = self.draw(2) > 0;
        let member = if is_named {
            Member { id: client.into(), ..Member::new(format!("c{client}"), format!("c{client}:1")) }
        } else {
            Member::new("twin", "")
        };

        let ttl = 2 + self.draw(1) as u32;
        let config = Config {
            grace: Duration::from_millis(300 + 100 * self.draw(1)),
            drift_ppm: [DRIFT_PPM, LEAST_DRIFT_PPM][self.draw(1) as usize],
            reclaims: is_named && self.draw(1) == 0,
            ..Config::new("election", member).with_ttl(ttl)
        };
        crate::metrics::option_coverage::note_settings("candidate", &config);
        let clock = Clock { per_mille: 960 + self.draw(80), stood: 0 };
        let Ok(watcher) = LeaderWatcher::new(config.clone(), clock.local(self.now)) else { return };
        self.processes.insert(
            client,
            Process {
                watcher,
                clock,
                paused_until: 0,
                inbox: Vec::new(),
                outbox: None,
                carried: None,
                freezes: false,
                write: None,
                stray: None,
                watch: None,
                oracle: CandidateOracle::new(config),
            },
        );
    }

    /// A client got an answer.
    pub(crate) fn answered(&mut self, ledger: &mut Ledger, client: u8, body: &Body) {
        self.advance(ledger);
        let Some(number) = self.processes.get_mut(&client).and_then(|it| it.carried.take()) else { return };
        let answer = match body {
            Body::Keys(pb::KeysReply { revision, answer: Some(Said::Txn(txn)), .. }) => {
                self.shown(ledger, *revision, txn.found());
                Ok(Answer::Txn(TxnResponse { header: ResponseHeader::at(*revision), ..txn.clone() }))
            }
            Body::Keys(pb::KeysReply { answer: Some(Said::Lease(lease)), .. }) => {
                Ok(Answer::Lease { id: lease.id, ttl: lease.ttl })
            }
            Body::Keys(_) => Ok(Answer::Revoked),
            refusal => Err(format!("{refusal:?}")),
        };
        if let Some(process) = self.processes.get_mut(&client).filter(|it| it.freezes) {
            process.paused_until = self.now + FROZEN_MS * MILLISECOND;
        }

        let late = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 300, 900][self.draw(11) as usize];
        if self.draw(40) > 0 {
            self.deliver(client, late, Input::Answer(number, answer));
        }
        self.advance(ledger);
    }

    fn deliver(&mut self, client: u8, after_ms: u64, input: Input) {
        let at = self.now + after_ms * MILLISECOND;
        self.processes.entry(client).and_modify(|it| it.inbox.push((at, input)));
    }

    fn shown(&mut self, ledger: &mut Ledger, revision: i64, key: Option<&KeyValue>) {
        let deposed = key.filter(|it| it.version > 1 && !self.judged.contains(&it.create_revision));
        ledger.check(Invariant::LeaderKeyKept, deposed.is_none(), || {
            format!("{deposed:?} is deposed, and nobody has read it before")
        });
        if revision > self.newest.0 {
            self.newest = (revision, key.cloned());
            self.notify();
        }
    }

    /// Ends the watches that have an event.
    fn notify(&mut self) {
        let (revision, key) = self.newest.clone();
        let fires = |(from, had): &mut (i64, Option<KeyValue>)| *from <= revision && *had != key;
        let fired: Vec<_> = self
            .processes
            .iter_mut()
            .filter_map(|(client, it)| Some((*client, it.watch.take_if(&fires)?.1)))
            .collect();
        for (client, had) in fired {
            let deleted = had
                .is_some_and(|had| key.as_ref().is_none_or(|it| it.create_revision != had.create_revision));
            let revision = key.as_ref().map_or(revision, |it| it.mod_revision);
            let late = [1, 5, 20, 400][self.draw(3) as usize];
            match self.draw(5) {
                0 => {}
                1 => self.deliver(client, late, Input::Doubt),
                _ => self.deliver(client, late, Input::Changed { revision, deleted }),
            }
        }
    }

    /// Lets everything happen that is due by now, in the order of time.
    pub(crate) fn advance(&mut self, ledger: &mut Ledger) {
        while let Some(((at, place), client)) =
            self.processes.iter().filter_map(|(client, it)| Some((it.next()?, *client))).min()
            && at <= ledger.time
            && ledger.violation.is_none()
            && let Some(mut process) = self.processes.remove(&client)
        {
            self.now = self.now.max(at);
            let input = place.map_or(Input::Deadline, |place| process.inbox.remove(place).1);
            if self.step(ledger, &mut process, input) {
                self.processes.insert(client, process);
                self.notify();
            }
        }
        self.now = ledger.time;
    }

    fn draw(&mut self, most: u64) -> u64 {
        self.luck = again(self.luck, 1);
        within(self.luck, 0, most)
    }

    /// Returns whether the process goes on.
    fn step(&mut self, ledger: &mut Ledger, process: &mut Process, input: Input) -> bool {
        let now = process.clock.local(self.now);
        let preferred = self.preferred;
        let checker: &dyn LeadershipChecker = preferred.as_ref().map_or(&NoPreference, |it| it);
        if input == Input::Released {
            process.inbox.retain(|(_, other)| *other != Input::Released);
        }
        process.oracle.before(ledger, now, &process.watcher, checker, &input);
        process.watcher.step(now, checker, input);
        while let Some(output) = process.watcher.poll_output() {
            process.oracle.output(ledger, checker, &output);
            match output {
                Output::Ask(number, request) => {
                    self.asks(ledger, process, &request);
                    process.outbox = Some((number, request));
                }
                Output::Watch(from) => process.watch = Some((from, process.oracle.key().cloned())),
                Output::AfterElected(reign) => {
                    let is_new = self.tokens.insert(reign.token);
                    ledger.check(Invariant::ReignFenced, is_new, || {
                        format!("{reign:?} has the token of another")
                    });
                    let rival = self.acting().find(|_| !process.oracle.has_stood && !self.is_tampered);
                    ledger.check(Invariant::ActsAlone, rival.is_none(), || {
                        format!("{reign:?} begins at {now:?}, beside {rival:?}")
                    });
                }
                Output::BeforeTransfer => {
                    let stops = STOP_MS[self.draw(STOP_MS.len() as u64 - 1) as usize];
                    process.inbox.push((self.now + stops * MILLISECOND, Input::Released));
                }
                Output::Failed(_) => {}
                Output::Done => return false,
            }
        }
        process.oracle.after(ledger, &process.watcher, checker);
        true
    }

    /// The reigns of other processes that may work now, by clocks that have not stood still.
    fn acting(&self) -> impl Iterator<Item = &quorate_core::election::Leadership> {
        let timely = self.processes.values().filter(|it| !it.oracle.has_stood);
        timely.filter_map(|it| it.watcher.reign().filter(|reign| it.clock.local(self.now) < reign.until))
    }

    fn asks(&mut self, ledger: &mut Ledger, process: &Process, request: &Request) {
        match request {
            Request::Revoke(lease) => {
                let robbed = self.acting().find(|it| it.lease == *lease);
                ledger.check(Invariant::LeaderKeyKept, robbed.is_none(), || {
                    format!("another process revokes the lease of {robbed:?}")
                });
            }
            Request::Txn(txn) if oracle::deposes(txn) => {
                self.judged.extend(process.oracle.key().map(|it| it.create_revision));
            }
            _ => {}
        }
    }
}

/// The write of a leader, in either branch of its transaction.
fn work(token: i64, luck: u32) -> TxnRequest {
    let put = PutRequest::of(ELECTION_WORK, token.to_string());
    if luck.is_multiple_of(2) {
        return TxnRequest::of(put);
    }

    let never = quorate_proto::etcd::Compare::created(ELECTION_WORK, -1);
    TxnRequest { compare: vec![never], success: Vec::new(), failure: vec![put.into()] }
}
