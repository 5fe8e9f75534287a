//! TLS 1.2 and 1.3 by rustls, from files that are read again when they change.

mod accept;
mod connect;
mod files;

pub(crate) use accept::Admitted;
pub use accept::{Acceptor, Demand};
pub(crate) use connect::is_refused;
pub use connect::{Connector, Outgoing};
pub use files::TlsFiles;

use crate::{limits::TLS_RELOAD, rt::lock};
use files::{Contents, Material};
use std::sync::{
    Arc, Mutex, Weak,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// What is wrong with a certificate, and what would be right.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

/// The certificates of a process. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Tls(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    current: Mutex<Arc<Material>>,
    /// The files have changed, and cannot be used.
    stale: AtomicBool,
}

impl Tls {
    /// Reads the files, and follows them for as long as a clone is left. Open connections keep their certificate.
    ///
    /// # Errors
    /// A file cannot be read or is incomplete, the key is not that of the certificate, or that has expired.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let contents = files.read()?;
        let shared = Arc::new(Shared {
            current: Mutex::new(Arc::new(Material::of(&contents)?)),
            stale: AtomicBool::new(false),
        });
        let weak = Arc::downgrade(&shared);
        // On a thread, because a file system may hang.
        let follower = std::thread::Builder::new()
            .name("quorate-tls".to_owned())
            .spawn(move || follow(&files, contents, &weak));
        follower.map(|_| Self(shared)).map_err(|error| TlsError(format!("cannot start a thread: {error}")))
    }

    fn current(&self) -> Arc<Material> {
        Arc::clone(&lock(&self.0.current))
    }

    /// When its own certificate or the last of its authorities expires, whichever is first, in Unix seconds.
    pub(crate) fn ends(&self) -> i64 {
        self.current().ends
    }

    pub(crate) fn is_stale(&self) -> bool {
        self.0.stale.load(Relaxed)
    }
}

fn follow(files: &TlsFiles, mut in_use: Contents, shared: &Weak<Shared>) {
    let (mut last, mut said) = (Ok(in_use.clone()), None);
    loop {
        std::thread::sleep(TLS_RELOAD);
        let (Some(shared), read) = (shared.upgrade(), files.read()) else { return };
        // A list of certificates that is still being written may look complete.
        if std::mem::replace(&mut last, read.clone()) != read {
            continue;
        }
        let taken = read.and_then(|contents| {
            if contents != in_use {
                let material = Arc::new(Material::of(&contents)?);
                std::mem::replace(&mut *lock(&shared.current), material).replaced.store(true, Relaxed);
                in_use = contents;
                tracing::info!("the new certificates are in use");
            }
            Ok(())
        });
        shared.stale.store(taken.is_err(), Relaxed);
        if let Some(error) = taken.as_ref().err().filter(|error| said.as_ref() != Some(*error)) {
            tracing::warn!(%error, "the old certificates stay in use");
        }
        said = taken.err();
    }
}
