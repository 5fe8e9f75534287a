//! A bucket in any store that speaks S3: `PutObject`, `GetObject`, `ListObjectsV2` and `DeleteObject`, with the bucket in the path.

use crate::limits::{OBJECT_TIMEOUT, RESOURCE_FILE_BYTES};
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle, actions::ListObjectsV2};
use std::{io, sync::Arc, time::Duration};
use ureq::{
    Agent, Body,
    http::{Response, StatusCode},
    tls::{Certificate, RootCerts, TlsConfig},
};
use url::Url;

/// The variables with its keys.
pub(super) const KEYS: &[&str] = &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
/// How long a signature holds; it also covers clocks that differ.
const SIGNED: Duration = Duration::from_secs(900);

/// Where an executor keeps the resources `/s3/...`.
#[derive(Clone, Debug)]
pub struct ObjectStore {
    url: String,
    bucket: Bucket,
    /// Empty, or with a slash at its end.
    prefix: String,
    credentials: Option<Credentials>,
    agent: Agent,
}

impl ObjectStore {
    /// `url`: `https://HOST/BUCKET[/PREFIX]`. The keys are those in `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and
    /// `AWS_SESSION_TOKEN`; nothing else is asked for any.
    ///
    /// # Errors
    /// What the URL should be.
    pub fn new(url: &str, region: &str) -> Result<Self, String> {
        let wrong = || {
            "it must be https://HOST/BUCKET or https://HOST/BUCKET/PREFIX, without a login or special characters".to_owned()
        };
        let is_plain = |it: &Url| !it.as_str().contains(['@', '?', '#', '%']);
        let whole = Url::parse(&format!("{}/", url.trim().trim_end_matches('/')))
            .ok()
            .filter(is_plain)
            .ok_or_else(wrong)?;
        let (name, prefix) = whole.path().trim_start_matches('/').split_once('/').ok_or_else(wrong)?;
        let bucket = whole
            .join("/")
            .ok()
            .and_then(|host| Bucket::new(host, UrlStyle::Path, name.to_owned(), region.to_owned()).ok());
        let roots: Vec<_> = rustls_native_certs::load_native_certs()
            .certs
            .iter()
            .map(|it| Certificate::from_der(it).to_owned())
            .collect();
        #[allow(deprecated, reason = "it has no post-quantum key exchange, but builds in seconds")]
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .timeout_global(Some(OBJECT_TIMEOUT));
        Ok(Self {
            bucket: bucket.ok_or_else(wrong)?,
            prefix: prefix.to_owned(),
            url: whole.into(),
            credentials: Credentials::from_env(),
            agent: config
                .tls_config(tls.root_certs(RootCerts::new_with_certs(&roots)).build())
                .build()
                .new_agent(),
        })
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    pub(super) fn put(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let url = self.bucket.put_object(self.credentials.as_ref(), &self.key(name)).sign(SIGNED);
        self.body(self.agent.put(url.as_str()).send(content)).map(drop)
    }

    pub(super) fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        let url = self.bucket.get_object(self.credentials.as_ref(), &self.key(name)).sign(SIGNED);
        self.body(self.agent.get(url.as_str()).call())
    }

    pub(super) fn delete(&self, name: &str) -> io::Result<()> {
        let url = self.bucket.delete_object(self.credentials.as_ref(), &self.key(name)).sign(SIGNED);
        self.body(self.agent.delete(url.as_str()).call()).map(drop)
    }

    /// The names below a folder; if there are more than `most`, not all of them.
    pub(super) fn list(&self, folder: &str, most: usize) -> io::Result<Vec<String>> {
        let (prefix, mut names) = (self.key(folder), Vec::new());
        let mut list = self.bucket.list_objects_v2(self.credentials.as_ref());
        list.with_prefix(&prefix);
        // Names have no control characters, and stores differ in how they encode the others.
        list.query_mut().remove("encoding-type");
        for _ in 0..=most {
            let text = self.body(self.agent.get(list.sign(SIGNED).as_str()).call())?;
            let page =
                ListObjectsV2::parse_response(&String::from_utf8_lossy(&text)).map_err(io::Error::other)?;
            names.extend(
                page.contents.iter().filter_map(|it| it.key.strip_prefix(&prefix)).map(str::to_owned),
            );
            let Some(token) = page.next_continuation_token.filter(|_| names.len() <= most) else {
                return Ok(names);
            };
            list.with_continuation_token(token);
        }
        Err(io::Error::other(format!("{} lists without an end", self.url)))
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn body(&self, response: Result<Response<Body>, ureq::Error>) -> io::Result<Vec<u8>> {
        let failed = |error| io::Error::other(format!("{}: {error}", self.url));
        let mut response = response.map_err(failed)?;
        let body = response
            .body_mut()
            .with_config()
            .limit(RESOURCE_FILE_BYTES as u64 + 1)
            .read_to_vec()
            .map_err(failed)?;
        if response.status().is_success() {
            return Ok(body);
        }
        // Only the code: the rest may repeat the signed request.
        let text = String::from_utf8_lossy(&body);
        let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split('<').next()).unwrap_or_default();
        let kind = if response.status() == StatusCode::NOT_FOUND {
            io::ErrorKind::NotFound
        } else {
            io::ErrorKind::Other
        };
        Err(io::Error::new(kind, format!("{} answers {} {code:.80}", self.url, response.status())))
    }
}
