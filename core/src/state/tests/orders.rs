//! Orders for subtasks that an error has paused. One leaves data out, so it is taken only for the pause that its operator has seen.

use super::{users::caller, *};
use crate::{
    command::AddedCommand,
    level::V2_LEVEL,
    limits::{ORDER_STATEMENTS, SOURCE_SUBTASK_BYTES},
    state::{Area, RestoreParams},
    trace::{AddedEvent, TraceEvent},
};
use pb::change_sources_request::Change;
use quorate_proto::{etcd::permission::Type, v2};

const DATABASE: &str = r#"{"migration":{}}"#;

/// An operator's request, with what the leader has heard from the worker.
#[derive(Clone)]
struct Skip {
    request: v2::SkipRequest,
    report: Option<pb::UnitReport>,
    progress: Option<v2::Progress>,
}

impl Skip {
    fn command(&self) -> FullCommand {
        let (_, mut command) = AddedCommand::from_request(&self.request.clone().into()).unwrap().unwrap();
        command.set_report(self.report.clone(), self.progress.clone());
        command.into()
    }
}

fn task(name: &str, config: &str) -> pb::PutTask {
    let sources = vec![pb::TaskSource { name: "a".into(), ..Default::default() }];
    pb::PutTask { name: name.into(), sources, config: config.into(), ..Default::default() }
}

fn control(action: pb::StageAction) -> Change {
    Change::ControlTask(pb::ControlTask { action: action.into(), task: "t".into(), ..Default::default() })
}

impl World {
    /// The task t on the source a, which the worker w has.
    fn with_a_subtask(config: &str) -> Self {
        let mut world = Self::at_level_10();
        world.add_worker("w");
        world.add_sources(&["a"]);
        assert_eq!(world.operate(Change::StartTask(task("t", config))), None);
        world
    }

    fn assignment(&self) -> pb::WorkerAssignment {
        let beat = pb::WorkerHeartbeatRequest { name: "w".into(), incarnation: 1, ..Default::default() };
        self.state.hear_worker(&beat).unwrap().1
    }

    fn assigned(&self, task: &str) -> pb::Subtask {
        self.assignment().subtasks.into_iter().filter_map(|it| it.subtask).find(|it| it.task == task).unwrap()
    }

    /// The orders that the worker gets with its assignment.
    fn orders(&self) -> Vec<v2::Order> {
        let body = Some(Body::WorkerAssignment(self.assignment()));
        self.state.tail_of(&pb::ClientReply { index: 0, body }).orders
    }

    /// The skip of the transaction at which an error has just paused a task.
    fn skip_in(&self, task: &str) -> Skip {
        let subtask = self.assigned(task);
        let observed =
            pb::Observed { stage: pb::Stage::Paused.into(), error: "no".into(), position: String::new() };
        let report = pb::UnitReport {
            serial: subtask.serial,
            epoch: self.assignment().bound.unwrap().epoch,
            observed: Some(observed),
            ..Default::default()
        };

        let mut progress = v2::Progress::default();
        progress.position = "log:4".into();
        progress.can_be_skipped = true;
        progress.takes_orders = true;
        progress.resumed = subtask.resumed;

        let mut request = v2::SkipRequest::default();
        request.request_id = Some(any_id());
        request.task = task.into();
        request.source = "a".into();
        request.at = "log:4".into();
        Skip { request, report: Some(report), progress: Some(progress) }
    }

    fn order(&mut self, skip: &Skip) -> Applied {
        self.client_full(skip.command()).released
    }
}

#[test]
fn one_entry_stores_the_order_and_resumes_only_its_subtask() {
    let mut world = World::with_a_subtask(DATABASE);
    world.operate(Change::StartTask(task("other", DATABASE)));
    let other = world.assigned("other");
    let mut skip = world.skip_in("t");
    skip.request.replace.push("SELECT 1".into());

    let applied = world.client_full(skip.command());
    let notes = vec!["task t on a replaces the transaction at log:4".to_owned()];
    assert_eq!(
        applied.released.reply.body,
        Some(Body::ChangeSources(pb::ChangeSourcesReply { changed: true, notes }))
    );

    let [order] = &world.orders()[..] else { panic!("{:?}", world.orders()) };
    assert_eq!((order.id, &order.at, &order.replace), (world.index, &skip.request.at, &skip.request.replace));
    assert_eq!(applied.events, [AddedEvent::OrderGiven(Box::new(order.clone()))]);
    assert_eq!((world.assigned("t").resumed, world.assigned("other")), (world.index, other));
}

#[test]
fn the_second_operator_of_one_pause_is_refused_and_the_next_pause_takes_an_order() {
    let mut world = World::with_a_subtask(DATABASE);
    let first = world.skip_in("t");
    let mut second = first.clone();
    second.request.to = "log:99".into();

    assert_eq!(code(&world.order(&first)), None);
    let given = world.orders();
    assert!(why(&world.order(&second)).contains("was resumed or changed since it paused"));
    assert_eq!(world.orders(), given);

    assert_eq!(code(&world.order(&world.skip_in("t"))), None);
    assert_eq!(Vec::from_iter(world.orders().iter().map(|it| it.id)), [world.index]);
}

#[test]
fn an_order_for_anything_but_the_present_pause_changes_nothing() {
    type Spoil = fn(&mut Skip);
    let cases: [(Spoil, &str); 10] = [
        (|it| it.request.task = "u".into(), "there is none"),
        (|it| it.request.at = "log:3".into(), r#"has paused at "log:4", not at "log:3""#),
        (|it| it.request.replace.push("SELECT 1".into()), "writes to no database"),
        (|it| it.report = None, "is not paused by an error"),
        (
            |it| it.report.as_mut().unwrap().observed = Some(pb::Observed::default()),
            "is not paused by an error",
        ),
        (|it| it.report.as_mut().unwrap().epoch -= 1, "is not paused by an error"),
        (|it| it.report.as_mut().unwrap().serial -= 1, "is not paused by an error"),
        (|it| it.progress = None, "takes no orders"),
        (|it| it.progress.as_mut().unwrap().takes_orders = false, "takes no orders"),
        (|it| it.progress.as_mut().unwrap().can_be_skipped = false, "has not paused at a transaction"),
    ];

    let mut world = World::with_a_subtask("own");
    for (spoil, expected) in cases {
        let mut skip = world.skip_in("t");
        spoil(&mut skip);

        let applied = world.order(&skip);
        assert!(why(&applied).contains(expected), "{applied:?}");
        assert_eq!((applied.touched, world.orders()), (vec![], vec![]));
    }

    let mut onwards = world.skip_in("t");
    onwards.progress.as_mut().unwrap().can_be_skipped = false;
    onwards.request.to = "log:99".into();
    assert_eq!(code(&world.order(&onwards)), None, "after any error, it can go on elsewhere");
}

#[test]
fn a_wrong_request_is_refused_by_its_field() {
    type Spoil = fn(&mut v2::SkipRequest);
    let cases: [(Spoil, &str); 6] = [
        (|it| it.request_id = None, "request_id"),
        (|it| it.source.clear(), "source"),
        (|it| it.at.clear(), "at is empty"),
        (|it| it.replace = vec![" ".into()], "replace[0] is empty"),
        (|it| it.replace = vec!["DO 1".into(); ORDER_STATEMENTS + 1], "replace has"),
        (|it| (it.to, it.replace) = ("log:9".into(), vec!["DO 1".into()]), "replace and to"),
    ];

    let world = World::with_a_subtask(DATABASE);
    for (spoil, field) in cases {
        let mut request = world.skip_in("t").request;
        spoil(&mut request);

        let refusal = AddedCommand::from_request(&request.into()).unwrap_err();
        assert!(refusal.message.starts_with(field), "{refusal:?}");
    }
}

#[test]
fn the_orders_of_a_source_have_a_limit_together() {
    let mut world = World::with_a_subtask(DATABASE);
    world.operate(Change::StartTask(task("other", DATABASE)));

    for (task, refusal) in [("t", None), ("t", None), ("other", Some(RefusalCode::Exhausted))] {
        let mut skip = world.skip_in(task);
        skip.request.replace.push("x".repeat(SOURCE_SUBTASK_BYTES / 2));
        assert_eq!(code(&world.order(&skip)), refusal, "{task}");
    }
}

#[test]
fn an_order_outlasts_its_worker_and_a_restore() {
    let mut world = World::with_a_subtask(DATABASE);
    world.order(&world.skip_in("t"));
    let given = world.orders();
    assert_eq!(given.len(), 1);

    world.lose_workers(&["w"]);
    world.add_worker("w");
    assert_eq!(world.orders(), given);

    let state =
        world.state.clone().inherited(&RestoreParams { sessions: true, ..Default::default() }).unwrap();
    world.state = State::decode(state.encode()).unwrap();
    world.index = world.state.index().0;
    let fence = crate::types::LeaseId(world.state.leases().last().unwrap().id);
    world.internal(Command::ExpireLeases { leases: vec![fence] });
    world.add_worker("w");
    assert_eq!(world.orders(), given);
}

#[test]
fn an_order_ends_with_its_subtask_or_with_an_update() {
    let delete = Change::Delete(pb::DeleteSource { name: "a".into(), force: true });
    for changes in [
        vec![control(pb::StageAction::Stop)],
        vec![control(pb::StageAction::Pause), Change::UpdateTask(task("t", DATABASE))],
        vec![delete],
    ] {
        let mut world = World::with_a_subtask(DATABASE);
        let has_order = |world: &World| world.state.store(Space::System).get(b"orders/a/t").is_some();
        world.order(&world.skip_in("t"));
        assert!(has_order(&world));

        for change in changes.clone() {
            assert_eq!(world.operate(change), None);
        }
        assert!(!has_order(&world), "{changes:?}");
    }
}

#[test]
fn a_downgrade_takes_no_further_order_and_withdraws_the_others() {
    let mut world = World::with_a_subtask(DATABASE);
    world.order(&world.skip_in("t"));
    assert_eq!(code(&world.hold_at_9()), None);
    assert!(why(&world.order(&world.skip_in("t"))).contains("this needs 10"));
    assert_eq!(world.orders().len(), 1);

    world.internal(Command::SetLevel { level: V2_LEVEL - 1 });
    assert_eq!(world.orders(), []);
}

#[test]
fn an_order_needs_the_right_to_change_sources_and_is_audited_without_its_statements() {
    let mut world = World::with_a_subtask(DATABASE).add_users();

    for (mode, to, replace, line, refusal) in [
        (Type::Read, "", None, r#"skip at "log:4" in task t on a"#, Some(RefusalCode::Denied)),
        (Type::Write, "log:9", None, r#"skip at "log:4" to "log:9" in task t on a"#, None),
        (Type::Write, "", Some("DO 'secret'"), r#"replace at "log:4" in task t on a"#, None),
    ] {
        world.permit("ann", mode, Area::Sources.key(""));
        let mut skip = world.skip_in("t");
        skip.request.to = to.into();
        skip.request.replace.extend(replace.map(str::to_owned));

        let applied = world.client_full(skip.command().asked_by(caller("ann").into())).released;
        assert_eq!(code(&applied), refusal);
        let Some(TraceEvent::Audit { action, .. }) = applied.trace.last() else { panic!("{applied:?}") };
        assert_eq!(action, line);
    }
}

#[test]
fn statements_need_the_password_of_the_target_and_a_skip_does_not() {
    let mut world = World::with_a_subtask(DATABASE);
    world.operate(Change::StartTask(pb::PutTask { password: "right".into(), ..task("locked", DATABASE) }));

    for (statements, password, is_taken) in
        [(1, "", false), (1, "wrong", false), (1, "right", true), (0, "", true)]
    {
        let mut skip = world.skip_in("locked");
        skip.request.replace = vec!["DO 1".into(); statements];
        skip.request.password = password.into();

        let answer = world.order(&skip).reply.body;
        assert_eq!(matches!(answer, Some(Body::ChangeSources(_))), is_taken, "{password:?}: {answer:?}");
    }
}
