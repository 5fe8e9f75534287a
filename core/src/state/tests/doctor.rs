//! `doctor` says nothing at any step of a planned change, and names each fault of a job that lasts.

use super::{
    declared::{HEALTHY_FOR_MS, service},
    *,
};
use crate::{
    doctor::{Evidence, MasterEvidence, Replication, examine},
    level::SHIPPED_LEVEL,
    random::Rng,
    state::NOBODY,
};
use quorate_proto::v2;

/// The wall clock of every entry of a [`World`].
const WALL_MS: u64 = 1_700_000_000_000;

impl World {
    /// The kinds of findings about jobs, so long after the last entry.
    fn findings(&self, after_ms: u64) -> Vec<String> {
        let status = Some(pb::StatusReply { role: pb::Role::Leader.into(), ..Default::default() });
        let master = MasterEvidence {
            member: pb::Member { part: pb::MemberPart::Voter.into(), ..Default::default() },
            report: pb::MasterReport { status, ..Default::default() },
            replication: Replication::Synced,
            ..Default::default()
        };
        let evidence = Evidence { wall_ms: WALL_MS + after_ms, masters: vec![master], ..Default::default() };

        let state = &self.state;
        let found = examine(&evidence, state.access(), Some(state), &NOBODY, &v2::ExamineRequest::default());
        found.findings.into_iter().filter(|it| it.subject.starts_with("jobs/")).map(|it| it.kind).collect()
    }

    /// Does one thing that an executor has been asked for. Returns false if there is nothing.
    fn obeys_once(&mut self, draws: &mut Rng) -> bool {
        let is_stopping = |key: &TaskKey| self.state.task_facts(key).stop.is_some();
        let web = id("web");
        let all = self.state.tasks(&web).map(|(key, task)| (key.number, is_stopping(key), task.state()));
        let open = Vec::from_iter(all.filter(|(_, stops, state)| *stops || *state == TaskState::Assigned));
        if open.is_empty() {
            return false;
        }

        match open[draws.range(0, open.len() as u64 - 1) as usize] {
            (number, true, _) => self.stopped("web", number),
            (number, ..) => _ = self.online("web", number),
        }
        true
    }
}

#[test]
fn no_step_of_a_deployment_restart_or_scaling_raises_a_finding() {
    for seed in 0..40 {
        let draws = &mut Rng::new(seed, 0);
        let mut world = World::at_level(SHIPPED_LEVEL);
        world.offering(8);

        let mut command = 0;
        for step in 0..6 {
            match draws.range(0, 2) {
                0 if step > 0 => assert_eq!(world.control("web", pb::JobAction::Restart), None),
                kind => {
                    command += kind % 2;
                    world.declare("web", service(&format!("version-{command}"), draws.range(1, 4) as u32));
                }
            }

            for _ in 0..8 {
                while {
                    assert_eq!(world.findings(1), [""; 0], "seed {seed}, step {step}");
                    world.obeys_once(draws)
                } {}
                world.later(HEALTHY_FOR_MS);
            }
            assert!(world.state.services().all(|it| it.healthy == it.wanted), "seed {seed}, step {step}");
        }
    }
}

#[test]
fn a_task_that_does_not_start_is_named_when_its_time_is_up() {
    let mut world = World::at_level(SHIPPED_LEVEL);
    world.offering(2);
    world.declare("web", service("one", 2));
    assert_eq!(world.findings(1_000), [""; 0]);
    assert_eq!(world.findings(1_001), ["service-down"]);

    world.online("web", 0);
    world.online("web", 1);
    world.declare("web", service("one", 3));
    assert_eq!(world.findings(5_000), [""; 0]);
    assert_eq!(world.findings(5_001), ["service-degraded"]);
}

#[test]
fn a_service_that_keeps_crashing_is_named_also_while_it_runs() {
    let mut world = World::at_level(SHIPPED_LEVEL);
    world.offering(2);
    world.declare("web", service("one", 1));

    for while_it_runs in [&[][..], &["service-crashing"], &["service-crashing"]] {
        world.online("web", 0);
        world.exits("web", 0, 1);
        assert_eq!(world.findings(0), ["service-down"]);

        world.later(10_000);
        assert_eq!(world.findings(0), ["service-down"]);
        world.online("web", 0);
        assert_eq!(world.findings(0), while_it_runs);
    }
    assert_eq!(world.findings(300_000), [""; 0]);
}

#[test]
fn a_batch_job_is_named_if_it_can_never_be_placed_and_not_if_it_queues() {
    for is_applied in [false, true] {
        for (slots, expected) in [(2, &[][..]), (3, &["job-unplaceable"])] {
            let mut world = World::at_level(SHIPPED_LEVEL);
            world.offering(2);

            let fill = |job: &mut pb::JobSpecification| (job.tasks, job.slots_per_task) = (3, slots);
            if is_applied {
                let argv = vec!["true".into()];
                let mut job =
                    pb::JobSpecification { r#type: JobType::Batch.into(), argv, ..Default::default() };
                fill(&mut job);
                world.declare("batch", job);
            } else {
                world.submit("batch", fill);
            }
            assert_eq!(world.findings(3_600_000), expected, "{is_applied}, {slots}");
        }
    }
}
