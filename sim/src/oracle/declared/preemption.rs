//! Who is preempted for whom, by trying every executor with and without its tasks.

use super::{
    Step, is_active,
    placement::{Contender, held, reserved, waiting},
};
use crate::{
    metrics::situation::Situation,
    oracle::{
        Invariant, Ledger,
        pages::{holdover_room, records, reservations, service_claims},
        reading::record,
    },
};
use pb::{change_registry_request::Change, client_request::Body as Ask};
use quorate_core::{
    offer,
    state::{RecordId, State, StopCause},
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// The state of these rules.
#[derive(Default)]
pub(super) struct Preemption {
    /// The projects that users have made preemptible, by their requests.
    preemptible: BTreeSet<String>,
    /// The tasks during whose claims another reservation has ended. Claims grow early in an entry, so that room may have stayed free.
    passed_by: BTreeSet<TaskKey>,
}

/// When a leader is to propose the next round.
pub(super) fn next_round(state: &State) -> Option<u64> {
    record::<pb::PreemptionRound>(state, &RecordId::Preemption).map(|round| round.due_ms)
}

/// Whether a task's attempt is asked to end for a task of higher priority.
pub(super) fn is_preempted(state: &State, key: &TaskKey) -> bool {
    state.task_facts(key).stop == Some(StopCause::Preempted)
}

fn key_of(reservation: &pb::Reservation) -> Option<TaskKey> {
    Some(TaskKey { job: JobId::parse(&reservation.job)?, number: reservation.number })
}

impl Preemption {
    /// A new cluster takes over this state.
    pub(super) fn inherit(&mut self, state: &State) {
        let policies = records::<pb::ProjectPolicy>(state, b"/_frame/project-policies/");
        self.preemptible = policies.into_iter().map(|policy| policy.project).collect();
    }

    pub(super) fn check(&mut self, ledger: &mut Ledger, step: &Step<'_>, took_effect: bool) {
        if let Some(Ask::ChangeRegistry(request)) = step.request().filter(|_| took_effect) {
            match &request.change {
                Some(Change::SetPolicy(policy)) if policy.preemptible => {
                    self.preemptible.insert(policy.project.clone());
                }
                Some(
                    Change::SetPolicy(pb::ProjectPolicy { project, .. }) | Change::DeleteProject(project),
                ) => {
                    self.preemptible.remove(project);
                }
                _ => {}
            }
        }

        let is_victim = |key: &RecordId| matches!(key, RecordId::Task(key) if is_preempted(step.after, key));
        if self.preemptible.is_empty() && !step.touched.iter().any(is_victim) {
            return;
        }

        let (claims, mut others): (Vec<_>, Vec<_>) =
            reservations(step.after).into_iter().partition(pb::Reservation::is_claim);
        others.extend(holdover_room(step.after));
        let held = held(step.after, &others);
        self.check_victims(ledger, step, &held, &claims, &others);
        self.check_claims(ledger, step, &held, &claims);
        if step.has_tended && claims.is_empty() && next_round(step.after).is_none() {
            self.check_none_is_left(
                ledger,
                step,
                &held,
                &[others.clone(), service_claims(step.after)].concat(),
            );
        }
    }

    fn outranks(&self, state: &State, task: &Contender<'_>, victim: &Contender<'_>) -> bool {
        let rules = victim.job.options().placement();
        let is_higher = if task.rules().project == rules.project {
            task.rules().priority > rules.priority
        } else {
            task.priority(state).0 > victim.priority(state).0
        };
        is_higher
            && is_active(victim.job)
            && victim.rules().project == rules.project
            && self.preemptible.contains(&rules.project)
    }

    /// Checks that each new victim has a claimant that outranks it, fits without the victims, and would not beside this one.
    fn check_victims(
        &self,
        ledger: &mut Ledger,
        step: &Step<'_>,
        held: &[Contender<'_>],
        claims: &[pb::Reservation],
        others: &[pb::Reservation],
    ) {
        let state = step.after;
        let staying = Vec::from_iter(held.iter().filter(|it| it.task.stopping.is_empty()));
        let is_new = |it: &&Contender<'_>| is_preempted(state, it.key) && !is_preempted(step.before, it.key);

        for victim in held.iter().filter(is_new) {
            let Some(executor) = state.executor(ExecutorId(victim.task.executor)) else { continue };
            let keys = claims.iter().filter(|it| it.executor == executor.id).filter_map(key_of);
            let claimants = Vec::from_iter(keys.filter_map(|key| Contender::waiting(state, &key, others)));
            // The entry may have given a claimant other room at once.
            let placed = Vec::from_iter(held.iter().filter(|it| step.is_placed(it.key, it.task)));
            let says =
                |what| step.says(format_args!("task {} is preempted {what}; claims: {claims:?}", victim.key));

            let is_outranked =
                claimants.iter().chain(placed.iter().copied()).any(|it| self.outranks(state, it, victim));
            ledger.check(Invariant::PreemptsFairly, is_outranked, || says("without a right"));

            if let ([claimant], []) = (&claimants[..], &placed[..]) {
                let can_start =
                    claimant.fits(executor, &staying) && claimant.is_within_quota(state, &staying);
                ledger.check(Invariant::PreemptsFairly, can_start, || {
                    says("for a task that cannot start there")
                });

                let spared = Vec::from_iter(
                    held.iter().filter(|it| it.key == victim.key || !is_preempted(state, it.key)),
                );
                let is_claimed = service_claims(step.before).iter().any(|it| it.executor == executor.id);
                // Backoffs end after the round, and the new claim may keep such a task out of its own room.
                let is_over = |it: &pb::Reservation| {
                    it.is_backoff() && it.until_ms <= state.time().0 && !others.contains(it)
                };
                let mut taken = others.to_vec();
                taken.extend(reservations(step.before).into_iter().filter(is_over));
                let had_room = Contender::waiting(state, claimant.key, &taken)
                    .is_some_and(|it| it.has_room(executor, &spared));
                ledger.check(Invariant::PreemptsFairly, is_claimed || !had_room, || says("needlessly"));
            }
        }
    }

    /// Checks that preemption, which has come to rest, could not make room for any task that waits.
    fn check_none_is_left(
        &self,
        ledger: &mut Ledger,
        step: &Step<'_>,
        held: &[Contender<'_>],
        others: &[pb::Reservation],
    ) {
        let state = step.after;
        let all = Vec::from_iter(held);

        for task in waiting(state, others, state.time().0)
            .filter(|it| it.is_within_quota(state, &all) && !it.would_starve_workers(&all))
        {
            let safe = Vec::from_iter(held.iter().filter(|it| !self.outranks(state, &task, it)));
            let chance = state.executors().find(|it| task.may_join(it, &all) && task.has_room(it, &safe));
            ledger.check(Invariant::PreemptsSoon, chance.is_none(), || {
                let executor = chance.map_or(0, |it| it.id);
                let there = held.iter().filter(|it| it.task.executor == executor);
                let there = Vec::from_iter(there.map(|it| (it.key.to_string(), it.rules())));
                step.says(format_args!(
                    "task {} with {:?} could preempt on executor {executor}, which has {there:?} and {others:?}",
                    task.key,
                    task.rules()
                ))
            });
        }
    }

    /// Checks that each claim has something to wait for, and that the entry has given nothing that it lacks to a task from the queue.
    fn check_claims(
        &mut self,
        ledger: &mut Ledger,
        step: &Step<'_>,
        held: &[Contender<'_>],
        claims: &[pb::Reservation],
    ) {
        let has_ended_reservation = step.touched.iter().any(|key| {
            matches!(key, RecordId::Reservation(_)) && record::<pb::Reservation>(step.after, key).is_none()
        });
        let has_ended_reservation =
            has_ended_reservation || service_claims(step.before) != service_claims(step.after);
        let claimants = claims.iter().filter_map(key_of);
        self.passed_by =
            claimants.filter(|key| has_ended_reservation || self.passed_by.contains(key)).collect();

        for claim in claims {
            let there = || held.iter().filter(|it| it.task.executor == claim.executor);
            let stopping = || there().filter(|it| !it.task.stopping.is_empty());
            let claimant = key_of(claim).and_then(|key| Contender::waiting(step.after, &key, &[]));
            let claimant = claimant.filter(|it| is_active(it.job) && !it.job.progress().paused);
            let has_hope = claimant.is_some() && stopping().next().is_some();
            ledger.check(Invariant::ClaimKept, has_hope, || {
                step.says(format_args!("{claim:?} waits for nothing"))
            });

            // A claim takes no more than its quota allows, and not the room of reservations that end later in the entry.
            let Some(claimant) = claimant else { continue };
            if has_ended_reservation || !claimant.project(step.after).quota.is_empty() {
                continue;
            }

            for name in [offer::SLOTS, offer::CPU] {
                let lacking = claimant.takes(name).saturating_sub(reserved([claim].into_iter(), name));
                if lacking == 0 {
                    continue;
                }

                let thief = there().find(|it| step.is_placed(it.key, it.task) && it.takes(name) > 0);
                let coming: u64 = stopping().map(|it| it.takes(name)).sum();
                if thief.is_some() && self.passed_by.contains(claimant.key) && coming >= lacking {
                    ledger.reach(Situation::SpareRoomBesideClaim);
                    continue;
                }
                ledger.check(Invariant::ClaimKept, thief.is_none(), || {
                    step.says(format_args!("{:?} takes the {name} of {claim:?}", thief.map(|it| it.key)))
                });
            }
        }
    }
}
