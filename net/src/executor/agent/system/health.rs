//! One health check. When checks are made, and what follows from them, is decided in the core.

use super::guard::Report;
use futures::future::BoxFuture;
use quorate_proto::v2;
use std::{net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, copy, sink},
    net::TcpStream,
    process::Command,
};

/// How many bytes of a failed command's output are quoted as the reason.
const QUOTED_BYTES: u64 = 200;

/// The run of a check's command. The error says why it has failed.
pub(super) type Verdict = BoxFuture<'static, Result<(), String>>;

/// Runs one check, and returns why it has failed; `None` if it has passed. `command` is that of the check, if it has one.
pub(super) async fn check(
    address: SocketAddr,
    check: v2::HealthCheck,
    command: Option<Verdict>,
) -> Option<String> {
    let limit = Duration::from_millis(check.timeout_ms);

    let passed = async {
        match command {
            Some(command) => command.await,
            None if check.http.is_empty() => TcpStream::connect(address)
                .await
                .map(drop)
                .map_err(|error| format!("port {} of {}: {error}", address.port(), address.ip())),
            None => {
                let url = format!("http://{address}{}", check.http);
                let asked = tokio::task::spawn_blocking(move || {
                    get(&url, limit).map_err(|error| format!("GET {url}: {error}"))
                });
                asked.await.map_err(|error| error.to_string())?
            }
        }
    };

    tokio::time::timeout(limit, passed)
        .await
        .map_or_else(|_| Some(format!("no answer within {limit:?}")), Result::err)
}

fn get(url: &str, limit: Duration) -> Result<(), ureq::Error> {
    let config = ureq::Agent::config_builder().proxy(None).max_redirects(0).timeout_global(Some(limit));
    config.build().new_agent().get(url).call().map(drop)
}

/// Runs a check's command. Dropping the future closes the guard's stdin, which kills the command.
///
/// The reason goes into the job's events. So the output of a command that has secrets is left out: it may quote them in any form.
pub(super) async fn run(mut guard: Command, has_secrets: bool) -> Result<(), String> {
    let mut child = guard.spawn().map_err(|error| error.to_string())?;
    let _orders = child.stdin.take();

    let mut quoted = Vec::new();
    if let Some(mut output) = child.stderr.take() {
        _ = (&mut output).take(QUOTED_BYTES).read_to_end(&mut quoted).await;
        // Drain the rest, so that the command does not block on a full pipe.
        _ = copy(&mut output, &mut sink()).await;
    }

    let reports = child.wait_with_output().await.map_err(|error| error.to_string())?.stdout;
    match String::from_utf8_lossy(&reports).lines().last().and_then(Report::parse) {
        Some(Report::Exited { code: 0 }) => Ok(()),
        Some(Report::Exited { code }) if has_secrets && !quoted.is_empty() => {
            Err(format!("exit code {code} (its output is not shown, because the job has secrets)"))
        }
        Some(Report::Exited { code }) => {
            Err(format!("exit code {code} {}", String::from_utf8_lossy(&quoted)).trim_end().to_owned())
        }
        Some(Report::NotStarted { message } | Report::Unable { message }) => Err(message),
        _ => Err("its command was killed".to_owned()),
    }
}
