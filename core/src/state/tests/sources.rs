//! Sources and workers. The simulator tries them under faults; here is what it does not reach.

use super::*;
use crate::{
    level::{DATABASES_LEVEL, SOURCE_TLS_LEVEL, SOURCES_LEVEL, V2_LEVEL},
    limits::SOURCE_SUBTASKS,
    state::{RestoreParams, TargetKind},
    types::LeaseId,
};
use pb::{change_sources_request::Change, client_request::Body as Ask, source_config::Upstream};

impl World {
    fn migrating() -> Self {
        let mut world = Self::new();
        world.internal(Command::SetLevel { level: SOURCES_LEVEL });
        world
    }

    fn says(&mut self, request: impl Into<Ask>) -> Option<RefusalCode> {
        let request = pb::ClientRequest { body: Some(request.into()) };
        let (_, command) = Command::from_request(&request, &LeaseTimes::default()).unwrap().unwrap();
        code(&self.client(command))
    }

    pub(super) fn operate(&mut self, change: Change) -> Option<RefusalCode> {
        self.says(pb::ChangeSourcesRequest { request_id: Some(any_id()), change: Some(change) })
    }

    pub(super) fn add_worker(&mut self, name: &str) {
        let request = pb::RegisterWorkerRequest {
            name: name.into(),
            incarnation: 1,
            relay_ttl_ms: 60_000,
            ..Default::default()
        };
        assert_eq!(self.says(request), None);
    }

    pub(super) fn add_sources(&mut self, names: &[&str]) -> Option<RefusalCode> {
        let source = |name: &&str| {
            let upstream = Some(Upstream::File(pb::FileUpstream { path: "lines".into() }));
            pb::PutSource {
                config: Some(pb::SourceConfig { name: (*name).into(), upstream }),
                ..Default::default()
            }
        };
        self.operate(Change::Create(pb::PutSources { sources: names.iter().map(source).collect() }))
    }

    fn relay_on(&mut self, source: &str, worker: &str) {
        let relay = pb::ControlRelay {
            action: pb::StageAction::Start.into(),
            source: source.into(),
            workers: vec![worker.into()],
        };
        assert_eq!(self.operate(Change::Relay(relay)), None);
    }

    pub(super) fn lose_workers(&mut self, names: &[&str]) {
        let leases = names.iter().filter_map(|name| self.state.worker_lease(name)).collect();
        self.internal(Command::ExpireLeases { leases });
    }

    /// The worker of each source, in the order of their names.
    pub(super) fn bound_to(&self) -> Vec<String> {
        let request = pb::ClientRequest { body: Some(pb::ListSourcesRequest::default().into()) };
        let Some(Body::ListSources(list)) = self.state.query(&request).body else { panic!("no list") };
        list.sources.into_iter().map(|it| it.bound.unwrap_or_default().worker).collect()
    }
}

#[test]
fn a_source_leaves_the_free_worker_to_one_that_has_no_other() {
    let mut world = World::migrating();
    ["w1", "w2", "w3", "w4"].into_iter().for_each(|name| world.add_worker(name));
    world.add_sources(&["a", "b"]);
    world.relay_on("a", "w4");
    world.lose_workers(&["w1", "w2"]);
    assert_eq!(world.bound_to(), ["w4", "w3"]);
    world.state.check().unwrap();
}

#[test]
fn a_worker_that_comes_back_gets_the_source_that_it_had() {
    let mut world = World::migrating();
    ["w1", "w2"].into_iter().for_each(|name| world.add_worker(name));
    world.add_sources(&["a", "b"]);
    world.lose_workers(&["w1", "w2"]);
    world.add_worker("w2");
    assert_eq!(world.bound_to(), ["", "w2"]);
}

#[test]
fn one_source_that_exists_refuses_all_that_come_with_it() {
    let mut world = World::migrating();
    world.add_sources(&["b"]);
    assert_eq!(world.add_sources(&["a", "b"]), Some(RefusalCode::AlreadyExists));
    assert_eq!(world.bound_to().len(), 1);
}

#[test]
fn a_relay_lengthens_the_lease_and_the_end_of_the_old_one_moves_nothing() {
    let mut world = World::migrating();
    world.add_worker("w");
    world.add_sources(&["a"]);
    let old = world.state.worker_lease("w").unwrap();
    world.relay_on("a", "w");
    world.internal(Command::ExpireLeases { leases: vec![old] });
    let new = world.state.lease(world.state.worker_lease("w").unwrap()).unwrap();
    assert_eq!((new.ttl_ms, world.bound_to()), (60_000, vec!["w".to_owned()]));
}

#[test]
fn a_restored_cluster_binds_nothing_before_the_longest_lease_has_passed() {
    let mut world = World::migrating();
    world.add_worker("old");
    world.add_sources(&["a"]);
    let state =
        world.state.clone().inherited(&RestoreParams { sessions: true, ..Default::default() }).unwrap();
    world.state = State::decode(state.encode()).unwrap();
    world.index = world.state.index().0;
    let fence = *world.state.leases().last().unwrap();
    assert_eq!((fence.ttl_ms, world.state.worker_lease("old")), (60_000, None));
    world.add_worker("new");
    let transfer = Change::Transfer(pb::TransferSource { name: "a".into(), worker: "new".into() });
    assert_eq!(
        (world.operate(transfer), world.bound_to()),
        (Some(RefusalCode::Precondition), vec![String::new()])
    );
    world.internal(Command::ExpireLeases { leases: vec![LeaseId(fence.id)] });
    assert_eq!(world.bound_to(), ["new"]);
    world.state.check().unwrap();
}

#[test]
fn a_load_into_a_database_moves_before_its_first_report_and_one_from_a_dump_stays() {
    for (target, config, next) in [("", r#"{"migration":{}}"#, "w2"), ("lines", "", "")] {
        let mut world = World::migrating();
        world.internal(Command::SetLevel { level: DATABASES_LEVEL });
        ["w1", "w2"].into_iter().for_each(|name| world.add_worker(name));
        world.add_sources(&["a"]);

        let task = pb::PutTask {
            name: "t".into(),
            mode: pb::TaskMode::All.into(),
            sources: vec![pb::TaskSource { name: "a".into(), ..Default::default() }],
            target: target.into(),
            config: config.into(),
            ..Default::default()
        };
        assert_eq!(world.operate(Change::StartTask(task)), None);
        world.lose_workers(&["w1"]);
        assert_eq!(world.bound_to(), [next]);
    }
}

/// A cluster at this level, in which a load from DM's OpenAPI has lost its worker.
fn with_a_lost_load_of_dm(level: u32) -> World {
    let mut world = World::new();
    world.internal(Command::SetLevel { level });
    world.add_worker("w1");
    world.add_worker("w2");
    world.add_sources(&["a"]);

    let task = pb::PutTask {
        name: "t".into(),
        mode: pb::TaskMode::All.into(),
        sources: vec![pb::TaskSource { name: "a".into(), ..Default::default() }],
        config: r#"{"name":"t","target_config":{"host":"db"}}"#.into(),
        ..Default::default()
    };
    assert_eq!(world.operate(Change::StartTask(task)), None);
    world.lose_workers(&["w1"]);
    world
}

#[test]
fn a_load_of_dm_moves_from_level_10_on_and_the_upgrade_frees_one_that_waits() {
    assert_eq!(with_a_lost_load_of_dm(V2_LEVEL).bound_to(), ["w2"]);

    let mut world = with_a_lost_load_of_dm(V2_LEVEL - 1);
    assert_eq!(world.bound_to(), [""], "as version 0.3.0 decides");
    world.internal(Command::SetLevel { level: V2_LEVEL });
    assert_eq!(world.bound_to(), ["w2"]);
}

#[test]
fn only_a_key_of_the_config_itself_names_a_database() {
    for (target, config, kind) in [
        ("", r#"{"migration":{}}"#, TargetKind::Database),
        ("", r#" {"name":"t", "target_config":{}}"#, TargetKind::Database),
        ("lines", r#"{"migration":{}}"#, TargetKind::Directory),
        ("", r#"{"own":{"target_config":{}}}"#, TargetKind::Custom),
        ("", r#"{"target_config":null}"#, TargetKind::Custom),
        ("", r#"{"a":"}\"{\\", "b":[{"é":1}], "target_config" : {}}"#, TargetKind::Database),
        ("", r#"{"name":"migration","note":"\"migration\":{}"}"#, TargetKind::Custom),
        ("", r#"{"migrations":{}}}]\"#, TargetKind::Custom),
        ("", "[{}, {}]", TargetKind::Custom),
        ("", "target_config = 1", TargetKind::Custom),
        ("", "", TargetKind::Custom),
    ] {
        let subtask = pb::Subtask { target: target.into(), config: config.into(), ..Default::default() };
        assert_eq!(TargetKind::of(&subtask), kind, "{config}");
    }
}

#[test]
fn a_source_has_only_so_many_subtasks() {
    let mut world = World::migrating();
    world.add_sources(&["a"]);
    let mut start = |number: usize| {
        let (name, sources) =
            (number.to_string(), vec![pb::TaskSource { name: "a".into(), from: String::new() }]);
        world.operate(Change::StartTask(pb::PutTask {
            target: name.clone(),
            name,
            sources,
            ..Default::default()
        }))
    };
    assert_eq!((0..SOURCE_SUBTASKS).find_map(&mut start), None);
    assert_eq!(start(SOURCE_SUBTASKS), Some(RefusalCode::Exhausted));
}

#[test]
fn a_source_behind_tls_needs_its_level_and_keeps_its_password_only_with_its_authority() {
    let source = |ca: Option<&str>, password: &str| {
        let server = pb::MysqlUpstream { host: "db".into(), user: "dm".into(), ..Default::default() };
        let upstream = match ca {
            Some(ca) => Upstream::MysqlTls(Box::new(pb::TlsUpstream {
                server: Some(server),
                ca: ca.into(),
                ..Default::default()
            })),
            None => Upstream::Mysql(server),
        };
        let config = Some(pb::SourceConfig { name: "a".into(), upstream: Some(upstream) });
        pb::PutSource { config, password: password.into(), ..Default::default() }
    };
    let create = || Change::Create(pb::PutSources { sources: vec![source(Some("ca.pem"), "secret")] });
    let mut world = World::migrating();
    assert!(world.operate(create()).is_some());

    world.internal(Command::SetLevel { level: SOURCE_TLS_LEVEL });
    assert_eq!(world.operate(create()), None);
    let hold = world.client(Command::HoldLevel { most: SOURCE_TLS_LEVEL - 1 });
    assert_eq!(code(&hold), Some(RefusalCode::Precondition));

    world.add_worker("w");
    for (ca, kept) in [(Some("ca.pem"), "secret"), (None, "")] {
        assert_eq!(world.operate(Change::Update(source(ca, ""))), None);
        let beat = pb::WorkerHeartbeatRequest { name: "w".into(), incarnation: 1, ..Default::default() };
        assert_eq!(world.state.hear_worker(&beat).unwrap().1.password, kept);
    }
}
