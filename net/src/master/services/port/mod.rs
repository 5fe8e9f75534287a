//! The path of every call to the client port: identify the caller, admit it within its limits, and answer with
//! gRPC, JSON or a page.

mod bodies;
mod browsers;
mod data;
mod drain;
mod embedded_json;
mod engine;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod gateway;
mod grpc;
mod gzip;
mod openapi;
mod routes;
mod targets;

use super::{
    Api, Etcd, Link, OverviewService, enrollment::EnrollmentService, etcd, logins::Logins, metrics::Metrics,
    route::Route,
};
use crate::{
    errors::{refusal, status_of},
    master::{
        quotas::{CallerQuota, Held, QuotaRegistry},
        security::Security,
    },
    shared::{
        limits::{CALL_BYTES, METRICS_STATE_WAIT},
        rt::{self, Duration},
        serving::pages::{self, OPEN_METRICS, is_grpc, page, turned_away},
    },
};
use bodies::{Arriving, Leaving};
use drain::Drain;
use hyper::{
    HeaderMap, Method, Request, Response, StatusCode, Version,
    body::{Body as _, Incoming},
    header::{AUTHORIZATION, CONNECTION, HeaderName, HeaderValue},
};
use quorate_core::{key_error::KeyError, node::Refused, state::State, throttle::Traffic};
use quorate_proto::{
    v1 as pb,
    v2::{enrollment_server::EnrollmentServer, logins_server::LoginsServer},
};
use routes::Target;
use std::sync::Arc;
use tonic::{Status, body::Body, service::Routes};

/// Where etcd's clients put their tokens.
const TOKEN: HeaderName = HeaderName::from_static("token");

/// What the client ports of one master have in common.
#[derive(Debug)]
pub(crate) struct Port {
    api: Api,
    pub(crate) etcd: Arc<Etcd>,
    /// All that tonic serves.
    services: Routes,
    pub(crate) quotas: Arc<QuotaRegistry>,
    logins: Arc<Logins>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) security: Arc<Security>,
    request_timeout: Duration,
    pub(crate) drain: Drain,
}

impl Port {
    pub(crate) fn new(
        OverviewService { api, peers, security }: OverviewService,
        services: Routes,
        request_timeout: Duration,
    ) -> Self {
        let quotas = Arc::new(QuotaRegistry::new(Arc::clone(api.node.view())));
        let logins = Arc::new(Logins::new(api.clone(), security.tokens.clone()));
        let services = services.add_service(LoginsServer::from_arc(Arc::clone(&logins)));
        let has_tls =
            etcd::PortsWithTls { peers: security.peers.is_some(), clients: security.clients.is_some() };
        let etcd = Arc::new(Etcd::new(&api, Arc::clone(&logins), has_tls));
        let enrollment = EnrollmentService { api: api.clone(), etcd: Arc::clone(&etcd) };
        let services = services.add_service(EnrollmentServer::new(enrollment));
        let metrics = Arc::new(Metrics::new(api.node.clone(), peers));

        Self {
            api,
            etcd,
            services: routes::with_reflection(services).prepare(),
            quotas,
            logins,
            metrics,
            security,
            request_timeout,
            drain: Drain::default(),
        }
    }

    pub(crate) async fn answer(
        self: Arc<Self>,
        link: Arc<Link>,
        request: Request<Incoming>,
    ) -> Response<Body> {
        let has_body = request.version() <= Version::HTTP_11 && !request.body().is_end_stream();
        // hyper closes an HTTP/1 connection whose request body is not read. A client that is not told so loses its next request.
        let closing = |mut response: Response<Body>, is_unread: bool| {
            if has_body && is_unread {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            response
        };

        let (mut head, body) = request.into_parts();
        let is_grpc = is_grpc(&head.headers);
        let target = Target::of(head.method.as_str(), head.uri.path(), is_grpc)
            .filter(|it| !link.only_probes || matches!(it, Target::Metrics | Target::Probe(_)));
        let route = target.and_then(Target::route);
        let mut count = self.metrics.begin(route, &head.headers);

        let is_open = match target {
            Some(Target::Metrics) => link.only_probes || self.security.open_metrics,
            Some(Target::Engine(_) | Target::Migration(_) | Target::Data(_) | Target::Discovery) => false,
            _ => route.is_none_or(|route| self.is_open(route)),
        };
        let checked = browsers::check(&head, target, link.has_tls, &self.api.node);
        let admitted = match checked.and_then(|()| self.check_gateway(&link, target)) {
            Ok(()) => self.admit(&link, &head.headers, is_open, route).await,
            Err(refusal) => Err(refusal.into()),
        };
        let (quota, memory) = match admitted {
            Ok(memory) => (Arc::clone(&memory.guest), Arc::new(memory)),
            Err(refused) => {
                let status = Route::status(route, refused);
                count.code = status.code();
                let is_engine = matches!(target, Some(Target::Engine(_) | Target::Migration(_)));
                let response = if is_engine {
                    engine::Error::from(status).page()
                } else {
                    turned_away(&head.headers, status)
                };
                return closing(response, true);
            }
        };

        let is_gzip = is_grpc && gzip::take_header(&mut head.headers);
        let arriving =
            Arriving::new(body, Arc::clone(&memory), Arc::clone(&self.metrics), route, is_grpc, is_open)
                .with_messages_of(self.etcd.message_bytes(), is_gzip);
        let is_unread =
            (route.is_none() && !matches!(target, Some(Target::Data(_)))) || head.method != Method::POST;
        let request = Request::from_parts(head, Body::new(arriving));

        let answered = match target {
            Some(Target::Grpc(route)) => self.grpc(route, &quota, request).await,
            _ => Box::pin(self.http(target, &quota, request)).await,
        };
        let response = answered.unwrap_or_else(|status| pages::failed(is_grpc, status));
        Leaving::wrap(closing(response, is_unread), memory, count, route, is_grpc)
    }

    fn is_open(&self, route: &Route) -> bool {
        route.is_open && !(self.etcd.keeps_etcd_rights() && route.method.name() == "AuthStatus")
    }

    /// Once users are enabled, etcd's gateway refuses a certificate that names one.
    fn check_gateway(&self, link: &Link, target: Option<Target>) -> Result<(), pb::Refusal> {
        let is_refused = matches!(target, Some(Target::Json(route)) if route.etcd.is_some())
            && self.etcd.keeps_etcd_rights()
            && !link.quota.caller.user.is_empty()
            && self.api.access().settings().enabled;

        if is_refused {
            let why = "CommonName of client sending a request against gateway will be ignored and not used as expected";
            return Err(refusal(pb::RefusalCode::Invalid, why));
        }
        Ok(())
    }

    async fn http(
        &self,
        target: Option<Target>,
        quota: &Arc<CallerQuota>,
        request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        let path = request.uri().path();
        Ok(match target {
            Some(Target::Json(route)) => return self.gateway(route, quota, request).await,
            Some(Target::Engine(call)) => self.engine(call, quota, request).await,
            Some(Target::Migration(call)) => self.migration(call, quota, request).await,
            Some(Target::Data(call)) => return self.data(call, quota, request).await,
            Some(Target::Discovery) => {
                let query = request.uri().query().unwrap_or_default().to_owned();
                return self.targets(quota, &query).await;
            }
            Some(Target::Probe(probe)) => self.etcd.probe(probe, &request.uri().clone()).await,
            Some(Target::Metrics) => page(
                StatusCode::OK,
                OPEN_METRICS,
                self.metrics.text(
                    self.state().await.as_ref(),
                    self.etcd.operations(),
                    &self.quotas,
                    &self.logins,
                    &self.security,
                ),
            ),
            Some(Target::OpenApi) => page(
                StatusCode::OK,
                pages::JSON,
                self.etcd.run_blocking(|| openapi::DESCRIPTION.as_str()).await?,
            ),
            Some(Target::File(kind, text)) => page(StatusCode::OK, kind, text),
            _ if is_grpc(request.headers()) => {
                return Err(Status::unimplemented(format!("unknown method {path}")));
            }
            _ if ["/v1/", "/v2/jobs/", "/v2/sources/"].iter().any(|root| path.starts_with(root)) => {
                return Err(Status::not_found("Not Found: /v1/openapi.json lists the routes"));
            }
            _ if path.starts_with("/v3") => return Err(Status::not_found("Not Found")),
            _ => page(
                StatusCode::NOT_FOUND,
                pages::TEXT,
                "404 page not found: there are /health, /livez, /readyz, /version and /metrics\n",
            ),
        })
    }

    /// Metrics matter most when the loop hangs, so they do not wait long for its state.
    async fn state(&self) -> Option<State> {
        rt::timeout(METRICS_STATE_WAIT, self.etcd.state()).await?.ok()
    }

    /// Identifies the caller, applies its limits, and checks that it is let in, all before the body is read. Returns the memory
    /// that is charged for the call. `is_open`: the call needs no login.
    async fn admit(
        &self,
        link: &Link,
        headers: &HeaderMap,
        is_open: bool,
        route: Option<&Route>,
    ) -> Result<Held, Refused> {
        let header =
            headers.get(TOKEN).or_else(|| headers.get(AUTHORIZATION)).filter(|it| !is_open && !it.is_empty());
        let claims = match header.map(|header| header.to_str().unwrap_or_default()) {
            Some(header) => self.logins.identify(link, header).await?,
            None => None,
        };
        let quota = match (claims, &link.node_key) {
            (Some(claims), _) => link.quota.as_user(claims.user, claims.password_since),
            (None, Some(key_hash)) if !is_open && !link.may_be_master => {
                let user = &link.quota.caller.user;
                link.quota
                    .as_user(user.clone(), self.api.decide(|access| access.node_login(user, key_hash)).await?)
            }
            (None, _) => Arc::clone(&link.quota),
        };

        let traffic = route.map_or(Traffic::Request, |it| it.traffic);
        quota.may_call(traffic)?;
        let memory = quota.hold(CALL_BYTES.0);
        quota.pace(traffic).await?;

        if !is_open && quota.caller.user.is_empty() {
            self.api.decide(|access| access.rights(&quota.caller).map(drop)).await?;
            if link.needs_password {
                return Err(KeyError::NoUser.about(
                    "this cluster needs a client certificate; passwords count after `quorate auth enable`",
                ).into());
            }
        } else if !is_open && quota.caller.password_since == 0 && !link.may_be_master {
            // A certificate stays valid after its user is deleted, so the user must be checked.
            self.api.decide(|access| access.rights(&quota.caller)?.user()).await?;
        }
        Ok(memory)
    }
}

impl Route {
    /// A refusal in the words of the route's API.
    fn status(route: Option<&Self>, refused: Refused) -> Status {
        if route.is_some_and(|route| route.etcd.is_some()) {
            etcd::status(refused)
        } else {
            status_of(&refused.refusal)
        }
    }
}
