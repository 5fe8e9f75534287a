//! A program that was written against version 0.3.0, with struct literals, full matches and its own implementations of traits.
//!
//! **Never edit this file.** It stands for programs that nobody can change: if it does not compile, mend the library.

use prost::Message as _;
use quorate_core::{
    entry::{Entry, HardState, LogPosition},
    raft::Role,
    state::Area,
    types::{Index, NodeId, Term},
};
use quorate_election::{Config, LeadershipChecker, Member, WriteError};
use quorate_etcd_files::Source;
use quorate_migration::{
    progress::{Load, Progress},
    subtask::Mode,
};
use quorate_net::{
    Client, ClientError, ClientOptions, Expected,
    api::{self, change_registry_request::Change, source_config::Upstream},
};
use std::{io, time::Duration};

/// What a migration worker of one's own does first.
fn address(upstream: &Upstream) -> String {
    match upstream {
        Upstream::File(api::FileUpstream { path }) => path.clone(),
        Upstream::Mysql(api::MysqlUpstream { host, port, user: _, flavor: _, enable_gtid: _ }) => {
            format!("{host}:{port}")
        }
        Upstream::MysqlTls(tls) => {
            let api::TlsUpstream { server, ca, certificate: _, key: _ } = &**tls;
            format!("{} by {ca}", address(&Upstream::Mysql(server.clone().unwrap())))
        }
    }
}

#[test]
fn a_worker_matches_every_upstream() {
    let server = api::MysqlUpstream {
        host: "db".to_owned(),
        port: 3306,
        user: "dm".to_owned(),
        flavor: String::new(),
        enable_gtid: true,
    };
    let tls = api::TlsUpstream {
        server: Some(server),
        ca: "ca.pem".to_owned(),
        certificate: String::new(),
        key: String::new(),
    };
    let source = api::SourceConfig { name: "shop".to_owned(), upstream: Some(Upstream::MysqlTls(Box::new(tls))) };

    let read = api::SourceConfig::decode(&source.encode_to_vec()[..]).unwrap();
    assert_eq!(address(&read.upstream.unwrap()), "db:3306 by ca.pem");
}

#[test]
fn a_worker_reads_modes_and_progress() {
    let loads = |mode| match mode {
        Mode::Full | Mode::All => true,
        Mode::Incremental => false,
    };
    assert!(loads(Mode::All) && Mode::All as u8 == 2);

    let Progress { position, gtids, lag, load } = Progress::parse("binlog.000001:4");
    assert_eq!((position.as_str(), gtids.as_str(), lag, load.is_some()), ("binlog.000001:4", "", None, false));
    assert_eq!(Load { rows: 10, total: 30, rate: 5 }.seconds_left(), Some(4));
}

#[test]
fn a_client_writes_its_requests_in_full() {
    let id = api::RequestId { session: 1, sequence: 2, lowest_open: 2 };
    let put = api::PutRequest { request_id: Some(id), key: "k".into(), value: "v".into() };
    assert_eq!(put.encode_to_vec(), b"\x0a\x06\x08\x01\x10\x02\x18\x02\x12\x01k\x1a\x01v");

    let job = api::JobSpecification {
        r#type: 0,
        argv: vec!["true".to_owned()],
        environment: Vec::new(),
        working_directory: String::new(),
        tasks: 3,
        slots_per_task: 1,
        retry: None,
        stop_timeout_ms: 0,
        output_limit_bytes: 0,
        keep_ms: 0,
        options: None,
    };
    assert_eq!(job.own_tasks(), 3);
}

#[test]
fn a_console_names_every_action_change_and_right() {
    let word = |action| match action {
        api::JobAction::Unspecified => "",
        api::JobAction::Pause => "pause",
        api::JobAction::Resume => "resume",
        api::JobAction::RollBack => "roll back",
        api::JobAction::Run => "run",
        api::JobAction::Restart => "restart",
    };
    assert_eq!(word(api::JobAction::try_from(5).unwrap()), "restart");

    let deletes = |change| match change {
        Change::SetProject(_) | Change::SetType(_) | Change::SetPolicy(_) => false,
        Change::DeleteProject(_) | Change::DeleteType(_) => true,
    };
    assert!(deletes(Change::DeleteType("old".to_owned())));

    const AREAS: [(&str, Area); 9] = Area::ALL;
    assert_eq!(AREAS[8], ("workers", Area::Workers));
}

#[test]
fn a_driver_stores_the_log_and_matches_every_role() {
    const SECOND: Index = Index(1).next();
    let entry = Entry { term: Term(3), index: SECOND, data: "command".into() };
    assert_eq!(entry.position(), LogPosition { term: Term(3), index: Index(2) });

    let state = HardState { term: Term(3), vote: Some(NodeId(1)), commit: SECOND };
    let leader = |role| match role {
        Role::Leader => state.vote,
        Role::Follower | Role::PreCandidate | Role::Candidate => None,
    };
    assert_eq!(leader(Role::Leader), Some(NodeId(1)));
}

struct OnlyFirst;

impl LeadershipChecker for OnlyFirst {
    fn should_campaign(&self, member: &Member) -> bool {
        member.name == "first"
    }
}

#[test]
fn a_service_sets_up_its_election() {
    let member = Member::new("first", "10.0.0.1:80");
    let config = Config {
        key: "shop/members/leader".into(),
        member: member.clone(),
        ttl: 10,
        grace: Duration::from_secs(2),
        drift_ppm: 10_000,
        reclaims: false,
    };
    assert_eq!(config.key, Config::new("shop", member).key);
    assert!(OnlyFirst.should_campaign(&config.member));

    let may_have_written = |error| match error {
        WriteError::NotLeader | WriteError::Refused(_) => false,
        WriteError::Unknown(_) => true,
    };
    assert!(!may_have_written(WriteError::NotLeader));
}

/// The compiler checks what follows. It would need a cluster, or etcd's files, to run.
async fn take_a_key(endpoint: &str) -> Result<api::CompareAndSetReply, ClientError> {
    let second = Duration::from_secs(1);
    let options = ClientOptions { deadline: second, request_timeout: second, session_ttl: second, seed: None };

    let client = Client::connect([endpoint], Some(options)).await?;
    let api::PutReply { revision } = client.call(api::PutRequest::default()).await?;
    client.compare_and_set("key", Expected::Revision(revision), "value").await
}

struct Zeros;

impl Source for Zeros {
    fn size(&self) -> io::Result<u64> {
        Ok(4096)
    }

    fn fill(&self, _: u64, buffer: &mut [u8]) -> io::Result<()> {
        buffer.fill(0);
        Ok(())
    }
}
