//! Reports a node's certificates to its masters, and stores the new ones that they send.

use super::{
    CredentialsDirectory, Error,
    directory::{AUTHORITIES, CERTIFICATE},
};
use crate::{
    limits::{COMMAND_REPORT_PERIOD, RELOAD_WAIT, RENEWAL_RETRY, RENEWAL_RETRY_MAX, RENEWAL_ROUNDS},
    wall_ms,
};
use quorate_core::state::{State, enrollment::is_overdue};
use quorate_net::{
    Client, ClientError, ClientOptions, NodeHandle,
    issuing::{self, Applicant},
    tls::Tls,
};
use quorate_proto::{message, v1::RefusalCode, v2};
use std::{convert::Infallible, time::Duration};
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};

/// When a command should next report an admin's certificates, in Unix milliseconds.
const NEXT_REPORT: &str = "next-report";
/// How often a process looks whether its new files have been loaded.
const RELOAD_POLL: Duration = Duration::from_millis(100);

/// Whether an error may come from a TLS handshake that a master has rejected.
fn is_shut_out(error: &ClientError) -> bool {
    error.is_unreachable() || matches!(error, ClientError::Refused { code: RefusalCode::Unauthenticated, .. })
}

impl CredentialsDirectory {
    fn described(&self) -> Result<(String, v2::CertificatesInUse), Error> {
        self.describe()?.ok_or_else(|| Error::Local(format!("{} has no certificate", self.path().display())))
    }

    /// Whether the certificate in the files has expired.
    ///
    /// # Errors
    /// A file is damaged.
    pub fn has_expired(&self) -> Result<bool, Error> {
        Ok(self.described()?.1.ends_wall_ms <= wall_ms())
    }

    /// Whether a program that does not keep running should call [`renew`](Self::renew) now.
    #[must_use]
    pub fn is_report_due(&self) -> bool {
        let due_ms = self.read(NEXT_REPORT).ok().and_then(|text| text.parse::<u64>().ok());
        due_ms.is_none_or(|due_ms| due_ms <= wall_ms())
    }

    /// Brings the files up to date, for a program that has not loaded them yet. An expired certificate is renewed too.
    ///
    /// # Errors
    /// The masters do not respond, the node was removed, or a file cannot be written.
    pub async fn renew(&self, endpoints: &[String], options: ClientOptions) -> Result<(), Error> {
        for _ in 0..RENEWAL_ROUNDS {
            let (node, in_use) = self.described()?;

            // The certificate may have expired, or its CA may be gone, so it is shown only to masters that require one.
            let anonymous = self.anonymous_client(AUTHORITIES, endpoints, options)?;
            match self.report(&anonymous, node.clone(), in_use.clone()).await {
                Err(Error::Client(error)) if is_shut_out(&error) && !self.has_expired()? => {
                    let client =
                        Client::with_credentials(endpoints, options, Some(self.connector()?).into())?;
                    self.report(&client, node, in_use.clone()).await?
                }
                reported => reported?,
            };

            if self.described()?.1 == in_use {
                return self
                    .write(NEXT_REPORT, &(wall_ms() + COMMAND_REPORT_PERIOD.as_millis() as u64).to_string());
            }
        }
        Ok(())
    }

    /// Renews a master's certificate with the CA in its own state. Masters with expired certificates could not otherwise
    /// elect the leader that renews them.
    ///
    /// # Errors
    /// The state has no such master, or a file cannot be written.
    pub fn renew_from(&self, state: &State) -> Result<(), Error> {
        let (id, in_use) = self.described()?;
        let applicant = Applicant::of(&self.signing_request()?)?;

        let enrollment = state.enrollment();
        let node = enrollment.check_node(&id, &applicant.key_hash()).map_err(|it| it.message)?;
        let (all, _) = enrollment.require_authority().map_err(|it| it.message)?;
        let signer = enrollment.orders(&in_use, wall_ms()).map_err(|it| it.message)?.signer;

        let signer = signer.ok_or_else(|| "no CA can sign at this step of the rotation".to_owned())?;
        self.write(CERTIFICATE, &applicant.certify(node, signer, all.lifetime_ms)?)
    }

    /// Keeps the certificates of a running process up to date. `tls` follows the files of this directory, and `client` uses
    /// it. `master` is the process's own node, if it is a master.
    pub async fn keep_renewing(&self, client: &Client, tls: &Tls, master: Option<&NodeHandle>) -> Infallible {
        let mut retry = RENEWAL_RETRY;

        loop {
            let pause = match self.follow_orders(client, tls).await {
                Ok(pause) => {
                    retry = RENEWAL_RETRY;
                    pause
                }
                Err(error) => {
                    // Elections make single attempts fail, and a certificate has two thirds of its lifetime left.
                    if retry > RENEWAL_RETRY {
                        tracing::warn!(%error, "the certificate cannot be renewed for now");
                    }
                    if let Some(master) = master {
                        self.renew_if_overdue(master).await;
                    }
                    let pause = retry;
                    retry = RENEWAL_RETRY_MAX.min(retry * 2);
                    pause
                }
            };
            sleep(pause).await;
        }
    }

    /// Reports the certificates that are loaded, not those in the files, because a rotation relies on them. Returns the time
    /// until the next report.
    async fn follow_orders(&self, client: &Client, tls: &Tls) -> Result<Duration, Error> {
        let loaded = tls.certificates();
        let (node, in_use) = issuing::describe(&loaded.0, &loaded.1)?;

        let pause = if in_use.ends_wall_ms <= wall_ms() {
            let endpoints = [client.endpoints(), self.endpoints()?].concat();
            self.report(
                &self.anonymous_client(AUTHORITIES, &endpoints, ClientOptions::default())?,
                node,
                in_use,
            )
            .await?
        } else {
            self.report(client, node, in_use).await?
        };

        let stored = self.certificates()?;
        let deadline = Instant::now() + RELOAD_WAIT;
        while tls.certificates() != stored {
            if Instant::now() >= deadline {
                return Err(format!("the new files in {} have not been loaded", self.path().display()).into());
            }
            sleep(RELOAD_POLL).await;
        }
        Ok(if stored == loaded { pause } else { Duration::ZERO })
    }

    async fn report(
        &self,
        client: &Client,
        node: String,
        in_use: v2::CertificatesInUse,
    ) -> Result<Duration, Error> {
        let request = &message!(v2::RenewRequest {
            node: node,
            signing_request: self.signing_request()?,
            in_use: Some(in_use)
        });
        let files = client.enrollment(|mut it| async move { it.renew(request.clone()).await }).await?;

        // The syncs must not delay heartbeats.
        let (pause, directory) = (Duration::from_millis(files.again_after_ms), self.clone());
        spawn_blocking(move || directory.store(&files)).await.map_err(|error| error.to_string())??;
        Ok(pause)
    }

    async fn renew_if_overdue(&self, master: &NodeHandle) {
        let Ok((_, in_use)) = self.described() else { return };
        if !is_overdue(&message!(v2::EnrolledNode { in_use: Some(in_use) }), wall_ms()) {
            return;
        }

        let (Ok(snapshot), directory) = (master.snapshot().await, self.clone()) else { return };
        if let Ok(Err(error)) = spawn_blocking(move || directory.renew_from(&snapshot.state)).await {
            tracing::warn!(%error, "this master cannot renew its own certificate");
        }
    }
}
