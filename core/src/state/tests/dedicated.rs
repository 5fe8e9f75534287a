//! Executors that take only the jobs of some projects, and users who may be only such executors.

use super::{declared::service, users::caller, *};
use crate::{
    level::{DEDICATED_LEVEL, JOBS_LEVEL},
    offer,
    state::Area,
};
use pb::change_registry_request::Change;
use quorate_proto::etcd::permission::Type;

fn register(pool: &str, projects: &[&str]) -> Command {
    let mut labels = offer::labels(&[]);
    labels.push(pb::Pair { name: "pool".into(), value: pool.into() });
    labels.extend(projects.iter().map(|project| offer::dedication(project)));

    let request = pb::RegisterExecutorRequest {
        request_id: Some(any_id()),
        name: "a".into(),
        address: "a:1".into(),
        slots: 4,
        incarnation: 7,
        labels,
        ..Default::default()
    };
    let request = pb::ClientRequest { body: Some(request.into()) };
    Command::from_request(&request, &LeaseTimes::default()).unwrap().unwrap().1
}

#[test]
fn a_dedicated_executor_gets_only_the_jobs_of_its_projects() {
    let mut world = World::new();
    world.internal(Command::SetLevel { level: DEDICATED_LEVEL });
    world.client(register("edge", &["shop", "web"]));

    for project in ["web", "payroll"] {
        let change = Some(Change::SetProject(pb::Project { name: project.into(), ..Default::default() }));
        world.requested(pb::ChangeRegistryRequest { request_id: Some(any_id()), change });

        let mut job = service("serve", 1);
        job.options.as_mut().unwrap().placement.get_or_insert_default().project = project.into();
        world.declare(project, job);
    }
    world.declare("none", service("serve", 1));
    world.submit("submitted", |_| {});
    let places =
        |world: &World| ["web", "payroll", "none", "submitted"].map(|job| world.task(job, 0).executor);
    assert_eq!(places(&world), [1, 0, 0, 0]);

    world.client(register("shared", &[]));
    assert_eq!(places(&world), [1, 2, 2, 2]);
}

#[test]
fn masters_that_would_ignore_a_dedication_never_see_one() {
    let mut world = World::declaring();
    assert_eq!(register("edge", &["web"]).level(), DEDICATED_LEVEL);
    assert!(code(&world.client(register("edge", &["web"]))).is_some());

    world.internal(Command::SetLevel { level: DEDICATED_LEVEL });
    assert_eq!(code(&world.client(register("edge", &["web"]))), None);
    assert_eq!(code(&world.client(Command::HoldLevel { most: JOBS_LEVEL })), Some(RefusalCode::Precondition));
}

#[test]
fn an_executor_claims_only_the_labels_and_projects_of_its_user() {
    let mut world = World::with_users();
    world.internal(Command::SetLevel { level: DEDICATED_LEVEL });
    for claim in ["label:pool=edge", "project:web"] {
        world.permit("ann", Type::Write, Area::Agents.key(claim));
    }

    for (pool, projects, lacking) in [
        ("vault", &["web"][..], "label:pool=vault"),
        ("edge", &["web", "payroll"], "project:payroll"),
        ("edge", &[], "for all jobs"),
    ] {
        let reply = world.by(caller("ann"), register(pool, projects)).reply.body;
        assert!(matches!(&reply, Some(Body::Refusal(it)) if it.message.contains(lacking)), "{reply:?}");
    }

    assert_eq!(code(&world.by(caller("ann"), register("edge", &["web"]))), None);
    assert!(world.may("ann", pb::HeartbeatRequest { executor: 1, ..Default::default() }));

    world.permit("ann", Type::Read, Area::Agents.key("label:pool=edge"));
    assert!(!world.may("ann", pb::HeartbeatRequest { executor: 1, ..Default::default() }));
}

#[test]
fn a_downgrade_locks_out_no_executor_whose_role_is_limited() {
    let mut world = World::with_users();
    world.internal(Command::SetLevel { level: DEDICATED_LEVEL });
    world.permit("ann", Type::Write, Area::Agents.key("project:"));

    let hold = world.by(caller(crate::state::ROOT), Command::HoldLevel { most: JOBS_LEVEL });
    assert_eq!(code(&hold), Some(RefusalCode::Precondition));
}
