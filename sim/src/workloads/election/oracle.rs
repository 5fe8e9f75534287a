//! Checks the invariants of one candidate from its inputs and outputs. All times are on the candidate's
//! clock.

use crate::oracle::{Invariant, Ledger};
use core::time::Duration;
use prost::Message as _;
use quorate_core::{
    election::{
        Answer, Config, Error, FLAP_LEASES, FLAP_REIGNS, Input, LeaderWatcher, LeadershipChecker, Member,
        Output, PATIENCE, RETRY, Request,
    },
    types::Time,
};
use quorate_proto::etcd::{KeyValue, TxnRequest, request_op};

pub(super) fn deposes(txn: &TxnRequest) -> bool {
    txn.has(&|it| matches!(it, request_op::Request::RequestPut(put) if put.lease == 0))
}

#[derive(Clone, Debug)]
pub(super) struct CandidateOracle {
    config: Config,
    now: Time,
    /// Its clock has stood still since it last asked for a lease.
    pub(super) has_stood: bool,
    is_stopping: bool,
    /// Its open request: number, what, and when it was made.
    open: Option<(u64, Request, Time)>,
    /// The answer of this step, if that has a read.
    fresh: Option<i64>,
    /// The last read, and whether anything has put it in doubt.
    read: (i64, Option<KeyValue>),
    is_current: bool,
    /// Its last lease; until when etcd has promised it, and until when that was followed by a read of its unchanged key.
    lease: i64,
    promised: Time,
    confirmed: Time,
    /// The token of its reign, whether it was told to stop, and whether it knows that the key is not its own any more.
    reign: Option<i64>,
    is_told: bool,
    has_lost: bool,
    /// It has to make a request by then; it need not campaign before then.
    asks_by: Time,
    rests_until: Time,
    began: Vec<Time>,
}

impl CandidateOracle {
    pub(super) fn new(config: Config) -> Self {
        Self {
            config,
            now: Time(0),
            has_stood: false,
            is_stopping: false,
            open: None,
            fresh: None,
            read: (0, None),
            is_current: false,
            lease: 0,
            promised: Time(0),
            confirmed: Time(0),
            reign: None,
            is_told: false,
            has_lost: false,
            asks_by: Time(0),
            rests_until: Time(0),
            began: Vec::new(),
        }
    }

    /// The key as it was last read.
    pub(super) const fn key(&self) -> Option<&KeyValue> {
        self.read.1.as_ref()
    }

    fn holder(&self) -> Option<(&KeyValue, Member)> {
        if !self.is_current {
            return None;
        }

        let key = self.key()?;
        Some((key, Member::decode(key.value.clone()).ok()?))
    }

    fn wants(&self, checker: &dyn LeadershipChecker) -> bool {
        !self.is_stopping && checker.should_campaign(&self.config.member)
    }

    /// What a second of a lease lasts at least, on a clock that is slow by all that the settings allow.
    fn sure_second(&self) -> Duration {
        Duration::from_micros((1_000_000 - self.config.drift_ppm).into())
    }

    fn has_time(&self) -> bool {
        self.now + self.config.grace < self.confirmed
    }

    fn has_key(&self) -> bool {
        self.holder().is_some_and(|(key, _)| key.lease == self.lease && key.version == 1)
    }

    /// The earliest time of another reign.
    fn calm(&self) -> Time {
        let first = self.began.iter().rev().nth(FLAP_REIGNS - 1);
        first.map_or(Time(0), |at| *at + Duration::from_secs((self.config.ttl * FLAP_LEASES).into()))
    }

    pub(super) fn before(
        &mut self,
        ledger: &mut Ledger,
        now: Time,
        watcher: &LeaderWatcher,
        checker: &dyn LeadershipChecker,
        input: &Input,
    ) {
        self.now = now;
        // It may be asked at any time, also right after a pause.
        self.knows_leader(ledger, watcher);
        self.is_stopping |= *input == Input::Stop;
        // A leader that has to stop does so before it looks at any answer.
        if self.reign.is_some() && !(self.has_time() && self.wants(checker)) {
            self.open = None;
        }
        match input {
            Input::Answer(number, answer) => {
                if let Some((_, request, sent)) = self.open.take_if(|open| open.0 == *number) {
                    self.answered(&request, sent, answer);
                }
            }
            Input::Changed { revision, deleted } if *revision > self.read.0 => {
                self.is_current = false;
                self.has_lost = true;
                self.asks_by = now;
                self.open.take_if(|open| matches!(&open.1, Request::Txn(txn) if txn.compare.is_empty()));
                if *deleted && self.reign.is_some() {
                    self.confirmed = self.confirmed.min(now);
                }
            }
            Input::Doubt => (self.is_current, self.asks_by) = (false, self.asks_by.min(now + RETRY)),
            Input::Released if self.reign.take().is_some() => {
                self.is_told = false;
                self.open = None;
                self.asks_by = now;
                self.rests_until = now + RETRY;
            }
            _ => {}
        }
    }

    fn answered(&mut self, request: &Request, sent: Time, answer: &Result<Answer, String>) {
        self.asks_by = self.now;
        match (request, answer) {
            (_, Ok(Answer::Lease { id, ttl: ttl @ 1.. })) => {
                self.lease = *id;
                self.promised = sent + self.sure_second() * *ttl as u32;
            }
            (_, Ok(Answer::Lease { .. })) => self.confirmed = self.confirmed.min(self.now),
            (_, Ok(Answer::Txn(txn))) => {
                let revision = txn.header.unwrap_or_default().revision;
                self.read = (revision, txn.found().cloned());
                self.is_current = true;
                self.fresh = Some(revision);
                self.asks_by = self.now + (self.sure_second() * self.config.ttl - self.config.grace) / 3;
                if self.has_key() {
                    self.confirmed = self.promised;
                } else if self.reign.is_some() {
                    self.has_lost = true;
                    if self.key().is_none_or(|key| key.lease != self.lease) {
                        self.confirmed = self.confirmed.min(self.now);
                    }
                }
            }
            _ => {}
        }
    }

    pub(super) fn output(&mut self, ledger: &mut Ledger, checker: &dyn LeadershipChecker, output: &Output) {
        let mut hold = |rule, holds, own: &Self| {
            _ = ledger.check(rule, holds, || format!("{output:?} comes from {own:?}"));
        };
        match output {
            Output::Ask(number, request) => {
                match request {
                    Request::Grant(_) => {
                        hold(
                            Invariant::ReignsCalm,
                            self.wants(checker) && self.rests_until <= self.now,
                            self,
                        );
                        self.has_stood = false;
                    }
                    Request::KeepAlive(_) => {
                        hold(Invariant::SomebodyLeads, self.reign.is_some() && !self.is_told, self);
                    }
                    Request::Revoke(lease) => {
                        hold(Invariant::CallbacksInOrder, self.reign.is_none(), self);
                        hold(Invariant::LeaderKeyKept, *lease == self.lease || self.wants(checker), self);
                        self.is_current = false;
                    }
                    Request::Txn(txn) if deposes(txn) => {
                        let is_invalid =
                            self.holder().is_some_and(|(_, member)| !checker.is_valid_leader(&member));
                        hold(Invariant::LeaderKeyKept, is_invalid && self.wants(checker), self);
                    }
                    Request::Txn(_) => {}
                }
                self.open = Some((*number, request.clone(), self.now));
            }
            Output::Watch(from) => hold(Invariant::WatcherWakes, self.fresh.take() == Some(from - 1), self),
            Output::AfterElected(reign) => {
                hold(Invariant::ActsAlone, self.has_key() && self.has_time(), self);
                hold(
                    Invariant::ReignFenced,
                    self.key().is_some_and(|key| key.mod_revision == reign.token),
                    self,
                );
                hold(Invariant::CallbacksInOrder, self.reign.is_none() && self.wants(checker), self);
                hold(Invariant::ReignsCalm, self.calm() <= self.now, self);
                self.reign = Some(reign.token);
                self.is_told = false;
                self.has_lost = false;
                self.began.push(self.now);
            }
            Output::BeforeTransfer => {
                // Its work may have stopped by itself in the same step.
                hold(Invariant::CallbacksInOrder, !self.is_told, self);
                hold(
                    Invariant::SomebodyLeads,
                    self.has_lost || !self.has_time() || !self.wants(checker),
                    self,
                );
                self.is_told = self.reign.is_some();
                self.open = None;
            }
            Output::Failed(Error::CloseLease(_)) => {}
            Output::Failed(error) => {
                self.open = None;
                self.is_current = false;
                self.asks_by = self.now + RETRY;
                if matches!(error, Error::TxnPutLeader(_)) {
                    self.rests_until = self.asks_by;
                }
            }
            Output::Done => hold(Invariant::CallbacksInOrder, self.is_stopping && self.reign.is_none(), self),
        }
    }

    pub(super) fn after(
        &mut self,
        ledger: &mut Ledger,
        watcher: &LeaderWatcher,
        checker: &dyn LeadershipChecker,
    ) {
        self.knows_leader(ledger, watcher);
        let mut hold =
            |rule, holds, what: &str| _ = ledger.check(rule, holds, || format!("{what}: {self:?}"));
        hold(Invariant::WatcherWakes, self.fresh.is_none(), "it has read, and does not watch");
        hold(
            Invariant::ActsAlone,
            watcher.reign().is_none_or(|it| it.until <= self.confirmed),
            "it relies on more than was confirmed",
        );
        if self.is_told {
            return;
        }
        let asks_by = self.open.as_ref().map_or(self.asks_by, |open| open.2 + *PATIENCE.start());
        if self.reign.is_some() {
            let is_woken = watcher.next_deadline().is_some_and(|at| at + self.config.grace <= self.confirmed);
            let may_lead = self.has_time() && !self.has_lost && self.wants(checker);
            hold(Invariant::CallbacksInOrder, is_woken && may_lead, "its work is not told to stop in time");
            return hold(Invariant::SomebodyLeads, self.now < asks_by, "it does not renew");
        }
        hold(Invariant::WatcherWakes, self.now < asks_by, "it does not read again");
        let campaigns = self.wants(checker) && self.rests_until.max(self.calm()) <= self.now;
        let has_to_act = match self.holder() {
            None => self.is_current && campaigns,
            Some((key, member)) => {
                key.lease == self.lease
                    || (self.config.reclaims && self.wants(checker) && member == self.config.member)
                    || (campaigns && key.version == 1 && !checker.is_valid_leader(&member))
            }
        };
        hold(
            Invariant::SomebodyLeads,
            !has_to_act || self.open.is_some(),
            "it waits, although it could make way for a leader",
        );
    }

    fn knows_leader(&self, ledger: &mut Ledger, watcher: &LeaderWatcher) {
        let known = match self.reign {
            Some(token) => (!self.is_told && self.has_time()).then_some((token, true)),
            None => (self.holder().filter(|(key, member)| key.version == 1 && *member != self.config.member))
                .map(|(key, _)| (key.create_revision, false)),
        };
        let said = watcher.leader(self.now);
        ledger.check(
            Invariant::LeaderNamed,
            said.as_ref().map(|it| (it.token, it.is_local)) == known,
            || format!("the leader is said to be {said:?}, and not {known:?}, by {self:?}"),
        );
    }
}
