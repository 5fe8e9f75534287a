//! Reads the number of replicas of a StatefulSet, as <https://kubernetes.io/docs/tasks/run-application/access-api-from-pod/>
//! describes.

use super::scaling::{self, Scale};
use crate::{
    Credentials,
    master::{driver::NodeHandle, services::Etcd},
    shared::{
        limits::{CLIENT_CONNECT, SCALE_BYTES, SCALE_PERIOD},
        rt::timeout,
    },
    tls::{Tls, TlsFiles},
};
use http_body_util::{BodyExt as _, Limited};
use quorate_core::contract::MemberAddress;
use serde_json::Value;
use std::{path::PathBuf, sync::Arc};
use tonic::{
    body::Body,
    codegen::{Service as _, StdError},
    transport::Channel,
};

/// The StatefulSet of this pod.
#[derive(Clone, Debug)]
pub struct StatefulSet {
    name: String,
    pattern: MemberAddress,
    account: PathBuf,
    server: Channel,
}

impl StatefulSet {
    /// `account` is the directory of the pod's service account, and `server` the `host:port` of Kubernetes' API.
    ///
    /// # Errors
    /// The account's `ca.crt` cannot be used, or `server` is no valid address.
    pub fn new(name: String, pattern: MemberAddress, account: PathBuf, server: &str) -> Result<Self, String> {
        let tls = Tls::load(TlsFiles { ca: Some(account.join("ca.crt")), ..Default::default() });
        let tls = tls.and_then(|tls| tls.connector(None)).map_err(|error| error.to_string())?;
        Ok(Self {
            name,
            pattern,
            account,
            server: Credentials::from(Some(tls)).channel(server, CLIENT_CONNECT)?,
        })
    }

    /// Asks Kubernetes for the number of replicas.
    async fn ask(&self) -> Result<u64, StdError> {
        // Read for each request, because Kubernetes renews the token.
        let read = |file| tokio::fs::read_to_string(self.account.join(file));
        let namespace = read("namespace").await?;
        let token = read("token").await?;

        let mut server = self.server.clone();
        let request = hyper::Request::get(format!(
            "/apis/apps/v1/namespaces/{}/statefulsets/{}/scale",
            namespace.trim(),
            self.name
        ));
        let request =
            request.header("authorization", format!("Bearer {}", token.trim())).body(Body::empty())?;

        std::future::poll_fn(|context| server.poll_ready(context)).await?;
        let answer: Value = serde_json::from_slice(
            &Limited::new(server.call(request).await?, SCALE_BYTES).collect().await?.to_bytes(),
        )?;

        if answer["kind"] == "Scale" {
            Ok(answer["spec"]["replicas"].as_u64().unwrap_or(0))
        } else {
            Err(answer["message"].as_str().unwrap_or("its answer is no Scale").into())
        }
    }

    /// Adjusts the members to the StatefulSet whenever this master leads. Runs until the node has stopped.
    pub async fn follow(self, node: NodeHandle, cluster: Arc<Etcd>) {
        scaling::follow(&self, &self.pattern, &node, &cluster).await;
    }

    /// Delays the shutdown of a master whose pod is scaled away, until it is removed from the members: before that, the remaining
    /// masters may be no majority.
    pub async fn leave(&self, node: &NodeHandle) {
        scaling::leave(self, node).await;
    }
}

impl Scale for StatefulSet {
    async fn replicas(&self) -> Option<u64> {
        let asked =
            timeout(4 * SCALE_PERIOD, self.ask()).await.unwrap_or_else(|| Err("no answer in time".into()));
        asked
            .inspect_err(|why| {
                tracing::warn!(
                    ?why,
                    "Kubernetes does not say the number of replicas: the members stay as they are"
                );
            })
            .ok()
    }
}
