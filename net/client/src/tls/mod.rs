//! TLS 1.2 and 1.3 by rustls, from files that are read again when they change.

mod accept;
mod connect;
mod curves;
mod files;
mod form;
mod hostnames;
mod issuers;
mod names;
mod normalized;
mod options;
mod own;
mod revoked;
mod uris;
mod verify;
#[doc(hidden)]
pub mod words;

#[doc(hidden)]
pub use accept::Admitted;
pub use accept::{Acceptor, ClientAuth, ClientAuth as Demand};
pub(crate) use connect::is_refused;
pub use connect::{Connector, Outgoing};
pub use files::{Subject, TlsFiles};
pub use options::{TlsOptions, Versions};

use crate::{
    limits::{TLS_GRACE, TLS_RELOAD, TLS_WARNING},
    rt::{self, lock},
};
use files::{Contents, Material};
use own::Purpose;
use rustls::CertificateError;
use std::{
    io,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Instant,
};
use x509_parser::time::ASN1Time;

/// The target of log lines, by which operators filter them.
const LOG_TARGET: &str = "quorate_net::tls";

/// What is wrong with a certificate, and what would be right.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct TlsError {
    text: String,
    cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    TooEarly,
    Revoked,
    Other,
}

impl TlsError {
    const fn new(text: String) -> Self {
        Self { text, cause: Cause::Other }
    }

    const fn too_early(text: String) -> Self {
        Self { text, cause: Cause::TooEarly }
    }

    const fn revoked(text: String) -> Self {
        Self { text, cause: Cause::Revoked }
    }

    /// Whether the error ends by itself: the certificate is not valid yet, as while a machine's clock is behind after its boot.
    #[must_use]
    pub fn passes(&self) -> bool {
        self.cause == Cause::TooEarly
    }
}

/// The certificates of a process. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Tls {
    shared: Arc<Shared>,
    /// A client's certificate logs it in as the user that its common name names.
    names_users: bool,
    /// A port with these files also serves clients without TLS.
    is_optional: bool,
}

#[derive(Debug)]
struct Shared {
    current: Mutex<Arc<Material>>,
    options: TlsOptions,
    /// The purposes for which the own certificate was checked. New files must be fit for them too.
    purposes: Mutex<Vec<Purpose>>,
    /// The files have changed, and cannot be used.
    stale: AtomicBool,
}

impl Tls {
    /// Reads the files, and follows them for as long as a clone is left. Open connections keep their certificate.
    ///
    /// # Errors
    /// A file cannot be read or is incomplete, the key does not belong to the certificate, or the certificate has expired.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        Self::load_with(files, TlsOptions::default())
    }

    /// Like [`load`](Self::load), with chosen versions and ciphers.
    ///
    /// # Errors
    /// As `load`, or the options leave no cipher.
    pub fn load_with(files: TlsFiles, options: TlsOptions) -> Result<Self, TlsError> {
        let contents = files.read()?;
        let shared = Arc::new(Shared {
            current: Mutex::new(Arc::new(Material::of(&contents, &options)?)),
            options,
            purposes: Mutex::default(),
            stale: AtomicBool::new(false),
        });

        let follower = Follower {
            shared: Arc::downgrade(&shared),
            files,
            last: Ok(contents.clone()),
            in_use: contents,
            reported: None,
            warned: None,
        };
        follower.start().map_err(|error| TlsError::new(format!("cannot start a thread: {error}")))?;
        Ok(Self { shared, names_users: true, is_optional: false })
    }

    /// Returns the same certificates for ports at which a client's certificate lets it connect, but logs nobody in. That is what
    /// etcd does without `--client-cert-auth`.
    #[must_use]
    pub fn without_logins(self) -> Self {
        Self { names_users: false, ..self }
    }

    fn current(&self) -> Arc<Material> {
        Arc::clone(&lock(&self.shared.current))
    }

    /// Checks that others with the same authorities would accept this process's certificate as that of a client with this DNS
    /// name. From then on, new files that fail this check are not used.
    ///
    /// # Errors
    /// Why they would refuse the certificate.
    pub fn check_own(&self, host: &str) -> Result<(), TlsError> {
        self.require(Purpose::Client(host.to_owned()))
    }

    /// Like [`check_own`](Self::check_own), for a server with this DNS name.
    ///
    /// # Errors
    /// Why others would refuse the certificate.
    pub fn check_own_as_server(&self, host: &str) -> Result<(), TlsError> {
        self.require(Purpose::Server(host.to_owned()))
    }

    /// Checks that these authorities and this list of revoked certificates let in a client with the certificate of `client`.
    ///
    /// # Errors
    /// Why they do not.
    pub fn check_client(&self, client: &Self) -> Result<(), TlsError> {
        self.current().check_client(&client.current())
    }

    fn require(&self, purpose: Purpose) -> Result<(), TlsError> {
        self.current().check(&purpose)?;
        lock(&self.shared.purposes).push(purpose);
        Ok(())
    }

    /// When the first certificate expires that a handshake needs, in Unix seconds: its own, or that of an authority above it.
    #[doc(hidden)]
    pub fn ends(&self) -> i64 {
        self.current().ends
    }

    /// The process's own certificate and those of its CAs, as they are in use now, in DER format.
    #[doc(hidden)]
    #[must_use]
    pub fn certificates(&self) -> (Vec<u8>, Vec<Vec<u8>>) {
        let material = self.current();
        let own = material.chain().first().map(|it| it.to_vec()).unwrap_or_default();
        (own, material.authorities.iter().map(|it| it.to_vec()).collect())
    }

    /// Whether the files have changed and cannot be used, so that older contents are still in use.
    #[doc(hidden)]
    pub fn is_stale(&self) -> bool {
        self.shared.stale.load(Relaxed)
    }
}

impl Material {
    /// Judges a connection that was made with these files, and that newer ones refuse.
    ///
    /// A revocation ends the connection at once. If its authority was removed, it may go on for [`TLS_GRACE`], to finish its
    /// calls.
    fn tolerate(&self, objection: rustls::Error) -> io::Result<()> {
        let is_revoked = objection == CertificateError::Revoked.into();
        if is_revoked || self.replaced.get().is_none_or(|at| at.elapsed() >= TLS_GRACE) {
            return Err(io::Error::other(objection));
        }
        Ok(())
    }
}

impl Shared {
    /// Puts changed files into use, unless a start would refuse them.
    fn take(&self, contents: &Contents) -> Result<(), TlsError> {
        let new = Arc::new(Material::of(contents, &self.options)?);
        let old = Arc::clone(&lock(&self.current));

        match lock(&self.purposes).iter().try_for_each(|purpose| new.check(purpose)) {
            // The new list revokes this process's certificate. It is used anyway, because it may revoke others too.
            Err(error) if error.cause == Cause::Revoked && new.chain() == old.chain() => {
                tracing::error!(target: LOG_TARGET, "its own certificate is revoked: nobody will accept it");
            }
            verdict => verdict?,
        }

        let hosts = |material: &Material| material.chain().first().map(names::hosts).unwrap_or_default();
        let kept = hosts(&new);
        let lost = Vec::from_iter(hosts(&old).into_iter().filter(|host| !kept.contains(host)));
        if !lost.is_empty() {
            tracing::warn!(
                target: LOG_TARGET,
                hosts = lost.join(","),
                "the new certificate lacks hosts of the old: clients that use them are shut out"
            );
        }

        *lock(&self.current) = new;
        old.replaced.get_or_init(Instant::now);
        Ok(())
    }

    /// Warns if a certificate that a handshake needs expires soon. Returns whether it has warned.
    fn warn_of_expiry(&self) -> bool {
        let material = Arc::clone(&lock(&self.current));
        let left = material.ends - (rt::wall_ms() / 1_000).cast_signed();

        // At most the last fifth of the lifetime counts as near, or a certificate that lives for hours would always be warned of.
        let is_near = left < TLS_WARNING.0.as_secs().cast_signed().min(material.lifetime / 5);
        let at =
            ASN1Time::from_timestamp(material.ends).ok().filter(|_| is_near && material.servers.is_some());
        at.inspect(
            |at| tracing::warn!(target: LOG_TARGET, %at, "its certificate, or that of an authority above it, expires: renew it"),
        )
        .is_some()
    }
}

/// Reads the files again and again, and puts changes into use, until the last [`Tls`] is dropped.
struct Follower {
    shared: Weak<Shared>,
    files: TlsFiles,
    in_use: Contents,
    /// The result of the last read.
    last: Result<Contents, TlsError>,
    /// Why the files cannot be used, as it was logged.
    reported: Option<TlsError>,
    /// When it last warned of an expiry.
    warned: Option<Instant>,
}

impl Follower {
    /// Follows the files on a thread, because a file system may hang.
    #[cfg(not(madsim))]
    fn start(mut self) -> io::Result<()> {
        let follow = move || {
            loop {
                std::thread::sleep(TLS_RELOAD);
                let Some(shared) = self.shared.upgrade() else { return };
                self.look(&shared);
            }
        };
        std::thread::Builder::new().name("quorate-tls".to_owned()).spawn(follow).map(drop)
    }

    #[cfg(madsim)]
    fn start(mut self) -> io::Result<()> {
        let follow = async move {
            loop {
                rt::sleep(TLS_RELOAD).await;
                let Some(shared) = self.shared.upgrade() else { return };
                self.look(&shared);
            }
        };
        rt::dedicated("quorate-tls", follow).map(drop)
    }

    /// Reads the files once.
    fn look(&mut self, shared: &Shared) {
        let read = self.files.read();
        if self.warned.is_none_or(|at| at.elapsed() >= TLS_WARNING.1) && shared.warn_of_expiry() {
            self.warned = Some(Instant::now());
        }

        // Two reads in a row must agree: a list of certificates that is still being written may look complete.
        if std::mem::replace(&mut self.last, read.clone()) != read {
            return;
        }
        let taken = read.and_then(|contents| {
            if contents != self.in_use {
                shared.take(&contents)?;
                self.in_use = contents;
                tracing::info!(target: LOG_TARGET, "the new certificates are in use");
            }
            Ok(())
        });

        // A revocation must not wait until the other files are right again.
        if taken.is_err()
            && let Ok(contents) = self.files.with_present_list(self.in_use.clone())
            && contents != self.in_use
            && shared.take(&contents).is_ok()
        {
            self.in_use = contents;
            tracing::info!(target: LOG_TARGET, "the new list of revoked certificates is in use");
        }

        shared.stale.store(taken.is_err(), Relaxed);
        if let Some(error) = taken.as_ref().err().filter(|error| self.reported.as_ref() != Some(*error)) {
            tracing::warn!(target: LOG_TARGET, %error, "the old certificates stay in use");
        }
        self.reported = taken.err();
    }
}
