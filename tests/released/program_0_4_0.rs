//! A program that was written against version 0.4.0: a driver, a server and a client that use the types of that release.
//!
//! **Never edit this file.** It stands for programs that nobody can change: if it does not compile, fix the library.

use prost::Message as _;
use quorate_core::{
    Config, FullOutput, Input, Node, Output, codec,
    command::{AddedCommand, Command, FullCommand, FullProposal, RequestId},
    contract::{FlowControl, LeaseTimes, LogBytes, MemberAddress, Recovered, Timing},
    level::V2_LEVEL,
    state::{Applied, ApplyContext, State, TargetKind},
    types::{ClusterId, ClusterTime, Index, NodeId, Now, SessionId, StorageId, Time},
};
use quorate_net::{Client, ClientError};
use quorate_proto::{
    message,
    v1::{self, client_reply::Body},
    v2::{self, doctor_server::Doctor},
};
use tonic::{Request, Response, Status};

#[test]
fn a_driver_of_full_outputs_reaches_level_10() {
    let config = Config {
        cluster: ClusterId(7),
        node: NodeId(1),
        storage: StorageId(3),
        members: [(NodeId(1), MemberAddress { peer: "a:1".into(), client: "a:2".into() })].into(),
        timing: Timing::default(),
        executor_lease: LeaseTimes::default(),
        snapshot_entries: 100,
        trailing_entries: 10,
        log_bytes: LogBytes::default(),
        flow: FlowControl::default(),
        snapshot_rate: 0,
        joins: false,
        level: V2_LEVEL,
    };
    config.validate().unwrap();

    let mut now = Now { time: Time(0), wall_ms: 0 };
    let mut node = Node::full(config, Recovered::default(), 42, now, None);
    for _ in 0..200 {
        let mut input = Input::Deadline;
        while let Some(output) = node.poll_full() {
            match output {
                FullOutput::Released(Output::Write(write)) => input = Input::WriteDone { io: write.io },
                FullOutput::Released(Output::Stop(reason)) => panic!("{reason}"),
                FullOutput::Released(_) | FullOutput::Event(_) => {}
                FullOutput::Send { .. } | FullOutput::Reply { .. } | FullOutput::PreDispatch { .. } => {}
                unknown => panic!("this driver cannot carry out {unknown:?}"),
            }
        }

        if matches!(input, Input::Deadline) {
            now.time = now.time.max(node.next_deadline().unwrap().0);
        }
        node.step_full(now, input.into());
    }

    assert_eq!((node.raft().leader(), node.state().feature_level()), (Some(NodeId(1)), 10));
}

fn commit(state: &mut State, request: Option<RequestId>, command: FullCommand) -> Option<Body> {
    let entry = codec::encode_full(&FullProposal::new(ClusterTime(1), 2, request, command), V2_LEVEL);
    let context = ApplyContext { index: Index(state.index().0 + 1) };

    let applied = state.apply_full(&context, codec::decode_full(&entry, V2_LEVEL).unwrap());
    let Applied { reply, touched: _, trace: _ } = applied.released;
    reply.body
}

fn idle_service() -> v2::ApplyJobRequest {
    let definition = message!(v2::JobDefinition {
        r#type: v2::JobType::Service.into(),
        argv: vec!["serve".to_owned()],
        tasks: Some(0),
    });
    message!(v2::ApplyJobRequest { id: "web".to_owned(), definition: Some(definition) })
}

#[test]
fn a_replica_applies_an_added_command_once() {
    let mut state = State::default();
    commit(&mut state, None, Command::SetLevel { level: V2_LEVEL }.into());
    let Some(Body::OpenSession(v1::OpenSessionReply { session, ttl_ms: _ })) =
        commit(&mut state, None, Command::OpenSession { ttl_ms: 60_000 }.into())
    else {
        panic!("no session is opened")
    };

    let mut apply = idle_service();
    apply.request_id = Some(v1::RequestId { session, sequence: 1, lowest_open: 1 });
    let request = v2::AddedRequest::decode(&v2::AddedRequest::from(apply).encode_to_vec()[..]).unwrap();
    assert_eq!(request.to_released(), Ok(None));

    let (id, command) = AddedCommand::from_request(&request).unwrap().unwrap();
    assert_eq!(id, Some(RequestId { session: SessionId(session), sequence: 1, lowest_open: 1 }));
    assert!(matches!(command, AddedCommand::ApplyJob { tail: None, .. }));

    let first = commit(&mut state, id, command.clone().into());
    assert!(matches!(first, Some(Body::JobChange(_))), "{first:?}");
    assert_eq!(commit(&mut state, id, command.into()), first);

    let copy = State::of_records(V2_LEVEL, state.index(), state.time(), state.records("")).unwrap();
    assert_eq!(copy.jobs().count(), 1);
}

#[test]
fn a_worker_tells_the_kinds_of_targets_apart() {
    let subtask = v1::Subtask { config: r#"{"migration":{}}"#.to_owned(), ..Default::default() };
    assert_eq!(TargetKind::of(&subtask), TargetKind::Database);
}

/// Stands in for a master in the tests of a monitor.
struct Unwell;

#[tonic::async_trait]
impl Doctor for Unwell {
    async fn examine(&self, _: Request<v2::ExamineRequest>) -> Result<Response<v2::Examination>, Status> {
        let finding = message!(v2::Finding { kind: "disk".to_owned(), severity: v2::Severity::Warning.into() });
        Ok(Response::new(message!(v2::Examination { findings: vec![finding] })))
    }
}

#[test]
fn a_program_implements_a_service_of_the_second_package() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let response = runtime.block_on(Unwell.examine(Request::new(v2::ExamineRequest::default()))).unwrap();

    assert_eq!(response.get_ref().findings[0].severity(), v2::Severity::Warning);
    drop(v2::doctor_server::DoctorServer::new(Unwell));
}

/// Only compiled: these calls must also stay fit for `tokio::spawn`.
fn deploy(client: Client) -> impl Future<Output = Result<(), ClientError>> + Send + 'static {
    async move {
        let _: v2::FullReply = client.call_full(v2::AddedRequest::from(idle_service())).await?;
        let _: v2::TickStatus = client.call_added(v2::GetTicksRequest::default()).await?;
        let _: v2::Examination = client.examine(v2::ExamineRequest::default()).await?;
        client.save_stale_snapshot().await.map(drop)
    }
}
