//! A bucket in any store that speaks S3: `PutObject`, `GetObject`, `ListObjectsV2` and `DeleteObject`, with the bucket in the path.

use crate::{
    executor::agent::machine,
    shared::{
        limits::{OBJECT_BACKOFF, OBJECT_TIMEOUT, OBJECT_TRIES, RESOURCE_FILE_BYTES},
        rt,
    },
};
use rusty_s3::{
    Bucket, Credentials, S3Action as _, UrlStyle,
    actions::{CreateMultipartUpload, ListObjectsV2},
};
use std::{
    io,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};
use ureq::{
    Agent, Body,
    http::{Response, StatusCode},
    tls::{Certificate, RootCerts, TlsConfig},
};
use url::Url;

/// The environment variables that hold the store's credentials.
pub(super) const KEYS: &[&str] = &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
/// How long a signature holds; it also covers clocks that differ.
const SIGNED: Duration = Duration::from_secs(900);

/// The errors with the status 400 that AWS's own libraries try again.
const TRANSIENT_CODES: [&str; 4] =
    ["RequestTimeout", "RequestTimeoutException", "Throttling", "ThrottlingException"];

/// Why one try of a request has failed.
struct Failed {
    error: io::Error,
    /// Whether another try may succeed.
    is_transient: bool,
}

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

impl machine::Bucket for ObjectStore {
    fn put(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let url = self.bucket.put_object(self.credentials.as_ref(), &self.key(name)).sign(SIGNED);
        self.request(|| self.agent.put(url.as_str()).send(content)).map(drop)
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        let url = self.bucket.get_object(self.credentials.as_ref(), &self.key(name)).sign(SIGNED);
        self.request(|| self.agent.get(url.as_str()).call())
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let url = self.bucket.delete_object(self.credentials.as_ref(), &self.key(name)).sign(SIGNED);
        self.request(|| self.agent.delete(url.as_str()).call()).map(drop)
    }

    fn list(&self, folder: &str, limit: usize) -> io::Result<Vec<String>> {
        let prefix = self.key(folder);
        let mut names = Vec::new();
        let mut list = self.bucket.list_objects_v2(self.credentials.as_ref());
        list.with_prefix(&prefix);
        // Names have no control characters, and stores differ in how they encode the others.
        list.query_mut().remove("encoding-type");

        for _ in 0..=limit {
            let text = self.request(|| self.agent.get(list.sign(SIGNED).as_str()).call())?;
            let page =
                ListObjectsV2::parse_response(&String::from_utf8_lossy(&text)).map_err(io::Error::other)?;
            names.extend(
                page.contents.iter().filter_map(|it| it.key.strip_prefix(&prefix)).map(str::to_owned),
            );

            let Some(token) = page.next_continuation_token.filter(|_| names.len() <= limit) else {
                return Ok(names);
            };
            list.with_continuation_token(token);
        }
        Err(io::Error::other(format!("{} lists without an end", self.url)))
    }
}

impl ObjectStore {
    /// `url`: `https://HOST/BUCKET[/PREFIX]`. The credentials come from `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and
    /// `AWS_SESSION_TOKEN`, and from nowhere else.
    ///
    /// # Errors
    /// The URL has another form, or it is `https` and this machine has no root certificates.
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
        if roots.is_empty() && whole.scheme() == "https" {
            return Err(
                "this machine has no root certificates: install ca-certificates, or set SSL_CERT_FILE"
                    .to_owned(),
            );
        }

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

    /// Writes a large object in parts of at least 5 MiB, except for the last one. Nothing is left of a failed upload.
    #[doc(hidden)]
    pub fn put_parts(
        &self,
        name: &str,
        parts: &mut dyn Iterator<Item = io::Result<Vec<u8>>>,
    ) -> io::Result<()> {
        let (key, credentials) = (self.key(name), self.credentials.as_ref());
        let url = self.bucket.create_multipart_upload(credentials, &key).sign(SIGNED);
        let begun = self.request(|| self.agent.post(url.as_str()).send_empty())?;
        let begun = CreateMultipartUpload::parse_response(&String::from_utf8_lossy(&begun))
            .map_err(io::Error::other)?;
        let id = begun.upload_id();

        let upload = |(number, part): (u16, io::Result<Vec<u8>>)| {
            let (part, url) = (part?, self.bucket.upload_part(credentials, &key, number, id).sign(SIGNED));
            let response = self.exchange(|| self.agent.put(url.as_str()).send(&part))?;
            Ok(response.headers().get("etag").and_then(|it| it.to_str().ok()).unwrap_or_default().to_owned())
        };
        let completed =
            (1..=u16::MAX).zip(parts).map(upload).collect::<io::Result<Vec<_>>>().and_then(|tags| {
                let action = self.bucket.complete_multipart_upload(
                    credentials,
                    &key,
                    id,
                    tags.iter().map(String::as_str),
                );
                let (url, body) = (action.sign(SIGNED), action.body().map_err(io::Error::other)?);
                self.request(|| self.agent.post(url.as_str()).send(&body)).map(drop)
            });

        let abort = self.bucket.abort_multipart_upload(credentials, &key, id).sign(SIGNED);
        completed.inspect_err(|_| drop(self.request(|| self.agent.delete(abort.as_str()).call())))
    }

    /// Reads a range of an object that is not empty.
    #[doc(hidden)]
    pub fn get_part(&self, name: &str, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let url = self.bucket.get_object(self.credentials.as_ref(), &self.key(name)).sign(SIGNED);
        let range = format!("bytes={offset}-{}", offset + length - 1);
        self.request(|| self.agent.get(url.as_str()).header("range", &range).call())
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn request(&self, send: impl Fn() -> Result<Response<Body>, ureq::Error>) -> io::Result<Vec<u8>> {
        self.exchange(send).map(Response::into_body)
    }

    /// Sends a request, and returns its answer. All requests here may be repeated, so it tries again as
    /// <https://docs.aws.amazon.com/sdkref/latest/guide/feature-retry-behavior.html> says: after a random part of a pause that doubles.
    fn exchange(
        &self,
        send: impl Fn() -> Result<Response<Body>, ureq::Error>,
    ) -> io::Result<Response<Vec<u8>>> {
        let until = Instant::now() + OBJECT_TIMEOUT;
        let mut tries = 1;

        loop {
            let Failed { error, is_transient } = match self.body(send()) {
                Ok(body) => return Ok(body),
                Err(failed) => failed,
            };

            let pause = (OBJECT_BACKOFF * (1 << (tries - 1))).mul_f64(rt::random() as f64 / u64::MAX as f64);
            if !is_transient || tries == OBJECT_TRIES || Instant::now() + pause >= until {
                return Err(error);
            }

            tracing::debug!(%error, tries, "the object store is asked again");
            thread::sleep(pause);
            tries += 1;
        }
    }

    /// Reads the body of a successful response, or classifies the failure.
    fn body(&self, response: Result<Response<Body>, ureq::Error>) -> Result<Response<Vec<u8>>, Failed> {
        let unanswered = |error: ureq::Error| Failed {
            is_transient: match &error {
                // A certificate that is refused comes as invalid data.
                ureq::Error::Io(error) => error.kind() != io::ErrorKind::InvalidData,
                ureq::Error::Timeout(_) | ureq::Error::HostNotFound | ureq::Error::ConnectionFailed => true,
                _ => false,
            },
            error: io::Error::other(format!("{}: {error}", self.url)),
        };

        let mut response = response.map_err(unanswered)?;
        let status = response.status();
        let body = response.body_mut().with_config().limit(RESOURCE_FILE_BYTES as u64 + 1).read_to_vec();
        let body = body.map_err(unanswered)?;
        if status.is_success() {
            return Ok(response.map(|_| body));
        }

        // Quote only the error code: the rest of the body may repeat the signed request.
        let text = String::from_utf8_lossy(&body);
        let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split('<').next()).unwrap_or_default();
        let kind =
            if status == StatusCode::NOT_FOUND { io::ErrorKind::NotFound } else { io::ErrorKind::Other };

        Err(Failed {
            error: io::Error::new(kind, format!("{} answers {status} {code:.80}", self.url)),
            is_transient: matches!(status.as_u16(), 408 | 429 | 500 | 502 | 503 | 504)
                || TRANSIENT_CODES.contains(&code),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Bucket as _;
    use std::{
        io::{BufRead as _, BufReader, Write as _},
        net::TcpListener,
    };

    /// A store that gives these answers, one for each connection, and then goes away. The status 0 closes the connection instead.
    fn store(answers: &'static [(u16, &str)]) -> ObjectStore {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/bucket", listener.local_addr().unwrap());

        thread::spawn(move || {
            for (status, body) in answers {
                let mut stream = listener.accept().unwrap().0;
                BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                if *status != 0 {
                    let head =
                        format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}", body.len());
                    write!(stream, "{head}\r\n\r\n{body}").unwrap();
                }
            }
        });

        let agent = Agent::config_builder().http_status_as_error(false).proxy(None).build().new_agent();
        ObjectStore { agent, credentials: None, ..ObjectStore::new(&url, "here").unwrap() }
    }

    #[test]
    fn errors_that_pass_are_tried_again() {
        let store = store(&[
            (503, "<Code>SlowDown</Code>"),
            (0, ""),
            (400, "<Code>RequestTimeout</Code>"),
            (200, "file"),
        ]);
        assert_eq!(store.get("name").unwrap(), b"file");
    }

    #[test]
    fn other_errors_are_not() {
        let store = store(&[(403, "<Code>AccessDenied</Code>"), (404, ""), (200, "file")]);
        assert!(store.get("name").unwrap_err().to_string().ends_with("403 Forbidden AccessDenied"));
        assert_eq!(store.get("name").unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
