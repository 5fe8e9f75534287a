//! The HTTP routes of the server master of TiFlow's dataflow engine, with its JSON and its errors, for tools that were written
//! for it. Each route makes one or two ordinary requests in the caller's name, and needs the rights for those.

pub(super) mod migration;
pub(super) mod shapes;

pub(super) use shapes::Error;

use super::Port;
use crate::{
    errors::status_of,
    master::{
        messages::Asked,
        quotas::CallerQuota,
        services::{Api, Etcd},
    },
    shared::{
        limits::GATEWAY_STALL,
        rt::timeout,
        serving::pages::{JSON, TEXT, page},
    },
};
use http_body_util::{BodyExt as _, Limited};
use hyper::{Request, Response, StatusCode, Uri};
use migration::MigrationCall;
use quorate_core::limits::{PAGE_ITEMS, REQUEST_BYTES};
use quorate_proto::{calls::Call, v1 as pb, v2};
use serde_json::{Value, json};
use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
};
use tonic::{Code, Status, body::Body};

const ROOT: &str = "/api/v1/";

type Answer<T = Value> = Result<T, Error>;

/// The calls of the engine's API.
#[derive(Clone, Copy, Debug)]
pub(super) enum EngineCall {
    ListExecutors,
    RegisterExecutor,
    ListMasters,
    GetLeader,
    Resign,
    ListJobs,
    CreateJob,
    GetJob,
    DeleteJob,
    CancelJob,
    GetJobDetail,
    Unknown,
}

/// The services for the caller of one HTTP request, and the request's query parameters.
struct Caller {
    api: Api,
    etcd: Arc<Etcd>,
    query: HashMap<String, String>,
}

impl Port {
    /// Answers a call of the engine's API.
    pub(super) async fn engine(
        &self,
        call: EngineCall,
        quota: &Arc<CallerQuota>,
        request: Request<Body>,
    ) -> Response<Body> {
        let (head, body) = request.into_parts();
        let caller = self.caller(quota, &head.uri);

        caller
            .engine(call, head.method.as_str(), &segments(&head.uri), body)
            .await
            .unwrap_or_else(Error::page)
    }

    /// Answers a call of DM's API.
    pub(super) async fn migration(
        &self,
        call: MigrationCall,
        quota: &Arc<CallerQuota>,
        request: Request<Body>,
    ) -> Response<Body> {
        let (head, body) = request.into_parts();
        let caller = self.caller(quota, &head.uri);

        caller.migration(call, head.method.as_str(), &segments(&head.uri), body).await
    }

    fn caller(&self, quota: &Arc<CallerQuota>, uri: &Uri) -> Caller {
        let mut query = HashMap::<String, String>::new();
        // A list is sent as a repeated parameter, and kept with commas between its values.
        for (name, value) in url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()) {
            query
                .entry(name.into())
                .and_modify(|list| *list = format!("{list},{value}"))
                .or_insert_with(|| value.to_string());
        }

        Caller { api: self.api.as_caller(quota), etcd: self.etcd.as_caller(quota), query }
    }
}

/// The path as its route is looked up: a root that is repeated counts once.
pub(super) fn with_one_root(mut path: &str) -> &str {
    while let Some(rest) = path.strip_prefix(ROOT).filter(|rest| rest.starts_with(ROOT)) {
        path = rest;
    }
    path
}

/// The segments of a path below the root; at least one.
fn segments(uri: &Uri) -> Vec<&str> {
    uri.path().trim_start_matches(ROOT).split('/').collect()
}

/// Reads a body as a JSON object. An empty body counts as `{}`.
async fn object(body: Body) -> Answer {
    let read = timeout(GATEWAY_STALL, Limited::new(body, REQUEST_BYTES).collect()).await.and_then(Result::ok);
    let bytes = read
        .ok_or_else(|| {
            Error::invalid(format!("the body must come within {GATEWAY_STALL:?}, in {REQUEST_BYTES} bytes"))
        })?
        .to_bytes();

    parse_object(&bytes)
}

pub(super) fn parse_object(bytes: &[u8]) -> Answer {
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    serde_json::from_slice(if text.is_empty() { b"{}" } else { text })
        .map(Value::Object)
        .map_err(|error| Error::invalid(format!("the body is no JSON object: {error}")))
}

fn random() -> u64 {
    RandomState::new().hash_one(0)
}

impl Caller {
    async fn engine(
        &self,
        call: EngineCall,
        method: &str,
        path: &[&str],
        body: Body,
    ) -> Answer<Response<Body>> {
        let id = path.get(1).copied().unwrap_or_default();

        let answer = match call {
            EngineCall::ListExecutors => self.executors().await?,
            EngineCall::RegisterExecutor => self.register(&object(body).await?).await?,
            EngineCall::ListMasters => {
                let members = self.ask(pb::ListMembersRequest { stale: true }).await?.members;
                json!({ "masters": members.iter().map(shapes::master).collect::<Value>() })
            }
            EngineCall::GetLeader => match self.ask(pb::GetLeaderRequest {}).await? {
                pb::GetLeaderReply { leader: 0, .. } => {
                    return Err(Error::new(StatusCode::NOT_FOUND, "MasterNoLeader", "no leader".to_owned()));
                }
                leader => json!({ "advertise_addr": leader.client_address }),
            },
            EngineCall::Resign => self.resign().await?,
            EngineCall::ListJobs => self.jobs().await?,
            EngineCall::CreateJob => self.create(&object(body).await?).await?,
            EngineCall::GetJob => {
                let (status, tail) = self.job(id).await?;
                self.shown(status, &tail)
            }
            EngineCall::CancelJob => self.cancel(id).await?,
            EngineCall::DeleteJob => {
                let deleted =
                    self.change(|request_id| pb::DeleteJobRequest { request_id, id: id.to_owned() }).await;
                deleted
                    .map(|_| json!({}))
                    .map_err(|status| Error::renamed(status, Code::FailedPrecondition, "JobNotTerminated"))?
            }
            EngineCall::GetJobDetail => return self.detail(id).await,
            EngineCall::Unknown => {
                return Err(Error::new(
                    StatusCode::NOT_FOUND,
                    "Unknown",
                    format!("there is no route {method} {ROOT}{}", path.join("/")),
                ));
            }
        };
        Ok(page(StatusCode::OK, JSON, answer.to_string()))
    }

    async fn ask<C: Call>(&self, request: C) -> Result<C::Reply, Status> {
        Ok(self.api.ask(request).await?.1)
    }

    async fn ask_with_tail<C: Call>(&self, request: C) -> Result<(C::Reply, Box<v2::ReplyTail>), Status> {
        let (_, reply, tail) = self.api.ask_with_tail::<C>(Asked::v1(request)).await?;
        Ok((reply, tail.unwrap_or_default()))
    }

    async fn change<C: Call>(
        &self,
        request: impl FnOnce(Option<pb::RequestId>) -> C,
    ) -> Result<C::Reply, Status> {
        self.etcd
            .in_session(|id| self.ask(request(Some(id))))
            .await
            .map_err(|refused| status_of(&refused.refusal))?
    }

    fn parameter(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }

    fn flag(&self, name: &str) -> bool {
        ["true", "t", "1"].contains(&self.parameter(name).to_lowercase().as_str())
    }

    fn shown(&self, status: pb::JobStatus, tail: &v2::ReplyTail) -> Value {
        shapes::job(&status.job.unwrap_or_default(), tail, self.flag("include_config"))
    }

    async fn job(&self, id: &str) -> Result<(pb::JobStatus, Box<v2::ReplyTail>), Status> {
        self.ask_with_tail(pb::GetJobRequest { id: id.to_owned(), ..Default::default() }).await
    }

    async fn cancel(&self, id: &str) -> Answer {
        // The answer to a change has no tail, and afterwards the job may be gone.
        let (_, tail) = self.job(id).await?;

        let cancel = |request_id| pb::CancelJobRequest { request_id, id: id.to_owned(), timeout_ms: 0 };
        Ok(self.shown(self.change(cancel).await?, &tail))
    }

    /// Answers with what the JobMaster last reported. The JobMaster is not asked, so one that hangs blocks no caller.
    async fn detail(&self, id: &str) -> Answer<Response<Body>> {
        let (status, _) = self.job(id).await?;

        if status.counts.unwrap_or_default().online == 0 {
            return Err(Error::new(
                StatusCode::BAD_REQUEST,
                "JobNotRunning",
                format!("job {id} is not running"),
            ));
        }
        Ok(page(StatusCode::OK, TEXT, status.job.unwrap_or_default().progress().detail.clone()))
    }

    async fn executors(&self) -> Answer {
        let mut all = Vec::new();
        let mut after = 0;
        loop {
            let page = self.ask(pb::ListExecutorsRequest { after, limit: PAGE_ITEMS as u32 }).await?;
            for executor in page.executors.iter().flat_map(|it| &it.executor) {
                after = executor.id;
                all.push(shapes::executor(executor));
            }
            if !page.more {
                return Ok(json!({ "executors": all }));
            }
        }
    }

    /// Registers an executor. The answer also has the incarnation, which the executor's heartbeats must name.
    async fn register(&self, body: &Value) -> Answer {
        let new = pb::RegisterExecutorRequest { incarnation: random().max(1), ..shapes::registration(body)? };
        let id = self
            .change(|request_id| pb::RegisterExecutorRequest { request_id, ..new.clone() })
            .await?
            .executor;

        let mut shown = shapes::executor(&pb::Executor {
            id,
            name: new.name,
            address: new.address,
            labels: new.labels,
            ..Default::default()
        });
        shown["incarnation"] = new.incarnation.to_string().into();
        Ok(shown)
    }

    /// Passes the leadership on. A follower has nothing to give up, and the only voter keeps leading.
    async fn resign(&self) -> Answer {
        let members = self.ask(pb::ListMembersRequest { stale: true }).await?.members;
        let own = self.ask(pb::StatusRequest {}).await?.node;
        let is_alone = members.iter().filter(|it| it.part() == pb::MemberPart::Voter).count() == 1;
        self.ask(pb::TransferLeaderRequest { to: if is_alone { own } else { 0 }, from: own }).await?;
        Ok(json!({}))
    }

    async fn create(&self, body: &Value) -> Answer {
        let project = self.parameter("project_id");
        // In the engine a project need not be registered, so an unknown project is ignored instead of refused.
        let is_known = !project.is_empty()
            && self
                .ask(pb::GetRegistryRequest {})
                .await?
                .projects
                .iter()
                .flat_map(|it| &it.project)
                .any(|it| it.name == project);

        let (id, specification) = shapes::new_job(body, if is_known { project } else { "" })?;
        let id = if id.is_empty() { shapes::uuid([random(), random()]) } else { id };
        let job = pb::Job {
            id,
            specification: Some(specification),
            state: pb::JobState::Created.into(),
            ..Default::default()
        };

        let apply = |request_id| pb::ApplyJobRequest {
            request_id,
            id: job.id.clone(),
            specification: job.specification.clone(),
            only_new: true,
        };
        self.change(apply)
            .await
            .map_err(|status| Error::renamed(status, Code::NotFound, "InvalidArgument"))?;
        Ok(shapes::job(&job, &v2::ReplyTail::default(), true))
    }

    async fn jobs(&self) -> Answer {
        let size = match self.parameter("page_size") {
            "" => 0,
            text => text
                .parse::<i64>()
                .map_err(|_| Error::invalid(format!("page_size is {text:?}: it must be a number")))?,
        };
        let size = if size <= 0 { 100 } else { PAGE_ITEMS.min(size as usize) };

        let kind = shapes::type_name(self.parameter("type"));
        let state = shapes::state_of(self.parameter("state"))?.into();
        let is_wanted = |job: &pb::Job| {
            job.options().engine.as_ref().is_none_or(|it| it.worker.is_empty())
                && (kind.is_empty() || kind == shapes::type_of(job))
        };

        let mut jobs = Vec::new();
        let mut after = Some(self.parameter("page_token").to_owned());
        while let Some(from) = after.filter(|_| jobs.len() <= size) {
            let (page, tail) = self
                .ask_with_tail(pb::ListJobsRequest {
                    after: from,
                    limit: PAGE_ITEMS as u32,
                    state,
                    r#type: 0,
                })
                .await?;
            jobs.extend(
                page.jobs
                    .into_iter()
                    .filter(|it| it.job.as_ref().is_some_and(is_wanted))
                    .map(|it| self.shown(it, &tail)),
            );
            after = page.more.then_some(page.next);
        }

        let token = if jobs.len() > size { jobs[size - 1]["id"].clone() } else { "".into() };
        jobs.truncate(size);
        Ok(json!({ "jobs": jobs, "next_page_token": token }))
    }
}
