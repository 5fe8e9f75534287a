//! The routes of DM's OpenAPI for sources, migration tasks, masters and migration workers, as in `dm/openapi/spec/dm.yaml` of
//! TiFlow (6.0.0).

pub(crate) mod shapes;

use super::{Caller, object};
use crate::shared::{
    limits::{TASK_BEGINNING, WATCH_PERIOD},
    rt::{self, Instant, lock},
    serving::pages::{JSON, page},
};
use hyper::{Response, StatusCode};
use pb::{StageAction, change_sources_request::Change};
use quorate_core::{limits::PAGE_ITEMS, types::NodeId};
use quorate_proto::{v1 as pb, v2};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tonic::{Code, Status, body::Body};

/// The calls of DM's API.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MigrationCall {
    Source(SourceCall),
    Task(TaskCall),
    Cluster(ClusterCall),
    Unknown,
}

/// The calls below `sources`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SourceCall {
    List,
    Create,
    Get,
    Update,
    Delete,
    Status,
    Enable,
    Disable,
    Transfer,
    EnableRelay,
    DisableRelay,
}

/// The calls below `tasks`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TaskCall {
    List,
    Create,
    Get,
    Update,
    Delete,
    Status,
    Start,
    Stop,
}

/// The calls below `cluster`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ClusterCall {
    Info,
    ListMasters,
    RemoveMaster,
    ListWorkers,
    RemoveWorker,
}

type Answer<T = (StatusCode, Option<Value>)> = Result<T, Status>;

/// Sources, from all pages of their list.
#[derive(Default)]
struct Listed {
    sources: Vec<pb::SourceStatus>,
    tail: v2::ReplyTail,
}

const DONE: Answer = Ok((StatusCode::OK, None));
const DELETED: Answer = Ok((StatusCode::NO_CONTENT, None));

const fn shown(value: Value) -> Answer {
    Ok((StatusCode::OK, Some(value)))
}

fn listed(items: impl Iterator<Item = Value>) -> Answer {
    let data: Vec<_> = items.collect();
    shown(json!({ "total": data.len(), "data": data }))
}

/// A task with what its check has found, if anything.
fn checked(task: Option<Value>, check_result: String) -> Option<Value> {
    let mut task = task?;
    if !check_result.is_empty() {
        task["check_result"] = check_result.into();
    }
    Some(task)
}

impl Caller {
    /// Answers a call, or refuses it in DM's shape.
    pub(super) async fn migration(
        &self,
        call: MigrationCall,
        method: &str,
        path: &[&str],
        body: Body,
    ) -> Response<Body> {
        let answered = async {
            let is_bare = !["POST", "PUT"].contains(&method);
            let body = if is_bare {
                json!({})
            } else {
                object(body).await.map_err(|it| Status::invalid_argument(it.message))?
            };

            let segment = |at: usize| path.get(at).copied().unwrap_or_default();
            match call {
                MigrationCall::Source(call) => self.source_route(call, segment(1), &body).await,
                MigrationCall::Task(call) => self.task_route(call, segment(1), &body).await,
                MigrationCall::Cluster(call) => self.cluster_route(call, segment(2)).await,
                MigrationCall::Unknown => Err(no_route(method, path[0], &path[1..])),
            }
        };

        let (code, answer) = answered.await.unwrap_or_else(|status| {
            let code = match status.code() {
                Code::NotFound if method == "GET" && path.len() == 2 => StatusCode::NOT_FOUND,
                Code::Unimplemented => StatusCode::NOT_FOUND,
                Code::Unauthenticated => StatusCode::UNAUTHORIZED,
                Code::PermissionDenied => StatusCode::FORBIDDEN,
                Code::Unavailable | Code::Aborted => StatusCode::SERVICE_UNAVAILABLE,
                _ => StatusCode::BAD_REQUEST,
            };
            (code, Some(json!({ "error_code": status.code() as i32, "error_msg": status.message() })))
        });
        page(code, JSON, answer.map(|answer| answer.to_string()).unwrap_or_default())
    }

    async fn operate(&self, change: Change) -> Answer<()> {
        self.change(|request_id| pb::ChangeSourcesRequest { request_id, change: Some(change.clone()) })
            .await
            .map(drop)
    }

    /// Lists the sources, through all pages. A `name` or a `task` that is not empty narrows the list.
    async fn sources(&self, name: &str, task: &str) -> Answer<Listed> {
        let mut all = Listed::default();
        loop {
            let after =
                all.sources.last().and_then(|it| it.source.as_ref()).map_or("", pb::Source::name).to_owned();
            let name = name.to_owned();
            let task = task.to_owned();
            let (page, tail) = self
                .ask_with_tail(pb::ListSourcesRequest { name, task, after, limit: PAGE_ITEMS as u32 })
                .await?;
            all.sources.extend(page.sources);
            all.tail.progress.extend(tail.progress);
            if !page.more {
                return Ok(all);
            }
        }
    }

    async fn source(&self, name: &str) -> Answer<pb::SourceStatus> {
        let found = self.sources(name, "").await?.sources.pop().filter(|_| !name.is_empty());
        found.ok_or_else(|| Status::not_found("the name of the source is empty"))
    }

    async fn source_route(&self, call: SourceCall, name: &str, body: &Value) -> Answer {
        let name = name.to_owned();
        let with_status = self.flag("with_status");
        match call {
            SourceCall::List => {
                let is_wanted = |it: &&pb::SourceStatus| {
                    !self.flag("enable_relay") || it.source.as_ref().is_some_and(|source| source.relay != 0)
                };
                listed(
                    self.sources("", "")
                        .await?
                        .sources
                        .iter()
                        .filter(is_wanted)
                        .map(|it| shapes::source(it, with_status)),
                )
            }
            SourceCall::Create => {
                let new = shapes::new_source(body)?;
                let name = new.config.as_ref().map(|it| it.name.clone()).unwrap_or_default();
                self.operate(Change::Create(pb::PutSources { sources: vec![new] })).await?;
                Ok((StatusCode::CREATED, Some(shapes::source(&self.source(&name).await?, false))))
            }
            SourceCall::Get => shown(shapes::source(&self.source(&name).await?, with_status)),
            SourceCall::Update => {
                shapes::same_name("source.source_name", &body["source"]["source_name"], &name)?;
                self.operate(Change::Update(shapes::new_source(body)?)).await?;
                shown(shapes::source(&self.source(&name).await?, false))
            }
            SourceCall::Delete => self
                .operate(Change::Delete(pb::DeleteSource { name, force: self.flag("force") }))
                .await
                .and(DELETED),
            SourceCall::Status => listed(shapes::source_statuses(&self.source(&name).await?).into_iter()),
            SourceCall::Enable | SourceCall::Disable => self
                .operate(Change::Enable(pb::EnableSource {
                    name,
                    enabled: matches!(call, SourceCall::Enable),
                }))
                .await
                .and(DONE),
            SourceCall::Transfer => {
                let worker = shapes::text(body, "worker_name")?;
                self.operate(Change::Transfer(pb::TransferSource { name, worker })).await.and(DONE)
            }
            SourceCall::EnableRelay | SourceCall::DisableRelay => {
                shapes::absent(body, &["relay_binlog_name", "relay_binlog_gtid"])?;
                let action = if matches!(call, SourceCall::EnableRelay) {
                    StageAction::Start
                } else {
                    StageAction::Stop
                }
                .into();
                let workers = shapes::texts(body, "worker_name_list")?;
                self.operate(Change::Relay(pb::ControlRelay { action, source: name, workers }))
                    .await
                    .and(DONE)
            }
        }
    }

    /// The sources of a migration task, each with only that task's subtask.
    async fn task(&self, name: &str) -> Answer<Listed> {
        if name.is_empty() {
            return Err(Status::not_found("the name of the task is empty"));
        }
        self.sources("", name).await
    }

    /// A filter for the subtasks of the sources in the parameter `source_name_list`. Without that parameter, all pass.
    fn named_sources(&self) -> impl Fn(&pb::Subtask) -> bool {
        let named: BTreeSet<_> =
            self.parameter("source_name_list").split(',').filter(|it| !it.is_empty()).collect();
        move |subtask| named.is_empty() || named.contains(subtask.source.as_str())
    }

    async fn task_route(&self, call: TaskCall, name: &str, body: &Value) -> Answer {
        let with_status = self.flag("with_status");
        let control = |action: StageAction, sources| {
            self.operate(Change::ControlTask(pb::ControlTask {
                action: action.into(),
                task: name.to_owned(),
                sources,
                workers: Vec::new(),
            }))
        };
        let whole = |Listed { sources, tail }: &Listed| {
            shapes::tasks(sources).values().map(|it| shapes::task(it, tail, with_status)).next()
        };

        match call {
            TaskCall::List => {
                let Listed { sources, tail } = self.sources("", "").await?;
                let is_named = self.named_sources();
                let stage = self.parameter("stage");
                let is_wanted = |parts: &&Vec<shapes::Part<'_>>| {
                    parts
                        .iter()
                        .any(|(it, _)| is_named(it) && (stage.is_empty() || shapes::stage(it) == stage))
                };
                listed(
                    shapes::tasks(&sources)
                        .values()
                        .filter(is_wanted)
                        .map(|it| shapes::task(it, &tail, with_status)),
                )
            }
            TaskCall::Create => {
                let new = shapes::new_task(body)?;
                let name = new.name.clone();
                let check_result = shapes::check_result(&new);
                self.operate(Change::StartTask(new)).await?;
                Ok((StatusCode::CREATED, checked(whole(&self.task(&name).await?), check_result)))
            }
            TaskCall::Get => Ok((StatusCode::OK, whole(&self.task(name).await?))),
            TaskCall::Update => {
                shapes::same_name("task.name", &body["task"]["name"], name)?;
                let new = shapes::new_task(body)?;
                let check_result = shapes::check_result(&new);
                self.operate(Change::UpdateTask(new)).await?;
                Ok((StatusCode::OK, checked(whole(&self.task(name).await?), check_result)))
            }
            TaskCall::Delete => {
                let sources = self.task(name).await?.sources;
                let runs = |it: &pb::Subtask| {
                    it.expected() == pb::Stage::Running && it.stage() != pb::Stage::Finished
                };
                if sources.iter().flat_map(|it| &it.subtasks).any(runs) && !self.flag("force") {
                    return Err(Status::failed_precondition(format!(
                        "task {name} is Running: stop it first, or use force"
                    )));
                }

                control(StageAction::Stop, Vec::new()).await.and(DELETED)
            }
            TaskCall::Status => {
                let Listed { sources, tail } = self.task(name).await?;
                let is_named = self.named_sources();
                listed(
                    shapes::tasks(&sources)
                        .values()
                        .flatten()
                        .filter(|(it, _)| is_named(it))
                        .map(|part| shapes::subtask_status(part, &tail)),
                )
            }
            TaskCall::Start | TaskCall::Stop => {
                shapes::absent(body, &["start_time"])?;
                shapes::absent(body, &["remove_meta"]).map_err(|refusal| {
                    let advice =
                        "delete the task's rows from quorate_records in the target's meta schema instead";
                    Status::invalid_argument(format!("{}; {advice}", refusal.message()))
                })?;

                let action =
                    if matches!(call, TaskCall::Start) { StageAction::Resume } else { StageAction::Pause };

                control(action, shapes::texts(body, "source_name_list")?).await?;
                if action == StageAction::Resume { self.begun(name).await } else { DONE }
            }
        }
    }

    /// Waits until the workers have fixed the migration task's start position at each source. Otherwise the answer has a warning.
    async fn begun(&self, task: &str) -> Answer {
        let until = Instant::now() + TASK_BEGINNING;
        loop {
            let sources = self.task(task).await?.sources;
            let is_open =
                |status: &&pb::SourceStatus| status.subtasks.iter().any(|it| status.lacks_beginning(it));
            let open = Vec::from_iter(sources.iter().filter(is_open));

            if open.is_empty() {
                return DONE;
            }
            if Instant::now() >= until || open.iter().all(|it| it.bound.is_none()) {
                let names = Vec::from_iter(open.iter().flat_map(|it| &it.source).map(pb::Source::name));
                let warning =
                    "it has not begun on these sources: what they commit until it does is not copied";
                return shown(json!({ "warning": warning, "source_name_list": names }));
            }
            rt::sleep(WATCH_PERIOD).await;
        }
    }

    async fn cluster_route(&self, call: ClusterCall, name: &str) -> Answer {
        match call {
            ClusterCall::Info => shown(
                json!({ "cluster_id": self.ask(pb::ListMembersRequest { stale: true }).await?.cluster }),
            ),
            ClusterCall::ListMasters => {
                let members = self.ask(pb::ListMembersRequest { stale: true }).await?.members;
                let own = self.api.node.identity().node;
                let peers = lock(&self.api.node.work().peers).clone();
                let is_alive = |id| id == own || peers.get(&id).is_some_and(|peer| peer.connected);
                listed(members.iter().map(|it| shapes::master(it, is_alive(NodeId(it.id)))))
            }
            ClusterCall::RemoveMaster => {
                let wrong =
                    |_| Status::invalid_argument(format!("master {name:.80}: its name is its number"));
                let remove = pb::MemberChange {
                    change: Some(pb::member_change::Change::Remove(name.parse().map_err(wrong)?)),
                };
                self.change(|request_id| pb::ChangeMembersRequest {
                    request_id,
                    changes: vec![remove.clone()],
                })
                .await
                .and(DELETED)
            }
            ClusterCall::ListWorkers => {
                let mut all = Vec::<pb::WorkerStatus>::new();
                loop {
                    let after = all
                        .last()
                        .and_then(|it| it.worker.as_ref())
                        .map(|it| it.name.clone())
                        .unwrap_or_default();
                    let page = self.ask(pb::ListWorkersRequest { after, limit: PAGE_ITEMS as u32 }).await?;
                    all.extend(page.workers);
                    if !page.more {
                        return listed(all.into_iter().map(shapes::worker));
                    }
                }
            }
            ClusterCall::RemoveWorker => {
                self.operate(Change::RemoveWorker(name.to_owned())).await.and(DELETED)
            }
        }
    }
}

fn no_route(method: &str, root: &str, rest: &[&str]) -> Status {
    Status::unimplemented(format!("there is no route {method} {}{root}/{}", super::ROOT, rest.join("/")))
}
