//! How the command line authenticates. The flags are named as `etcdctl`'s. No flag takes a password, because other users of
//! the machine can read a process's arguments.

use crate::{
    config::{
        credentials::{connector, password},
        encoding,
        layer::Layer,
        packaged::admin_directories,
        tls,
    },
    connect::client_options,
    failure::Failure,
    maintenance, output,
};
use clap::Args;
use quorate_maintenance::credentials::{CredentialsDirectory, Error};
use quorate_net::{Credentials, Login, metastore::EtcdAccess};
use std::{
    env,
    io::{IsTerminal as _, Read as _, stdin},
    path::PathBuf,
    sync::LazyLock,
    time::Duration,
};

/// The most bytes of a password that are read from stdin.
const PASSWORD_BYTES: u64 = 4 * 1024;
/// How long a command waits for the renewal of a certificate that is still valid.
const RENEWAL_WAIT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(super) struct CredentialArgs {
    /// Directory from `quorate init` or `quorate join`, with certificates and the masters' addresses [env: QUORATE_CREDENTIALS] [default: ~/.config/quorate/admin or /etc/quorate/admin, if it exists]
    #[arg(long = "credentials", global = true, value_name = "DIRECTORY", help_heading = "Global options")]
    credentials_directory: Option<PathBuf>,
    /// Connect with TLS, and trust the CA certificates in this file [env: QUORATE_CACERT]
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    cacert: Option<PathBuf>,
    /// Client certificate; its common name identifies the user [env: QUORATE_CERT]
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate [env: QUORATE_KEY]
    #[arg(long = "key", global = true, value_name = "FILE", help_heading = "Global options")]
    cert_key: Option<PathBuf>,
    /// Authenticate as this user, with the password from QUORATE_PASSWORD or from a prompt [env: QUORATE_USER]
    #[arg(long = "user", global = true, value_name = "NAME", help_heading = "Global options")]
    login: Option<String>,
}

fn variable(name: &str) -> Option<std::ffi::OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// A flag wins over its environment variable.
fn path(flag: Option<&PathBuf>, name: &str) -> Option<PathBuf> {
    flag.cloned().or_else(|| variable(name).map(PathBuf::from))
}

/// This machine's own credentials directories, each with the addresses of its masters.
static DEFAULT_DIRECTORIES: LazyLock<Vec<(CredentialsDirectory, Vec<String>)>> = LazyLock::new(|| {
    // A directory that cannot be listed is missing, or belongs to another user.
    let paths = admin_directories().into_iter().flatten().filter(|path| path.read_dir().is_ok());

    let open = |path| {
        let opened = CredentialsDirectory::open(path).and_then(|it| Ok((it.clone(), it.endpoints()?)));
        opened
            .inspect_err(|error| output::note(&format!("warning: your credentials are not used: {error}")))
            .ok()
    };
    paths.filter_map(open).collect()
});

/// Renews the certificate in a directory if that is due, and tells a CA rotation which CAs the directory has.
fn renew(directory: &CredentialsDirectory, endpoints: &[String]) -> Result<(), Failure> {
    let renew = async {
        maintenance::renew_if_expired(directory, endpoints).await?;
        if directory.is_report_due() {
            match directory.renew(endpoints, client_options(RENEWAL_WAIT)).await {
                // The command reports an outage itself.
                Err(Error::Client(error)) if error.is_unreachable() => {}
                Err(error) => output::note(&format!("warning: your certificate cannot be renewed: {error}")),
                Ok(()) => {}
            }
        }
        Ok(())
    };

    // The caller may be inside a runtime, in which no other can be started.
    let ended = std::thread::scope(|scope| scope.spawn(|| super::block(renew, false)).join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

impl CredentialArgs {
    pub(super) fn load(&self, endpoints: Vec<String>) -> Result<Credentials, Failure> {
        let EtcdAccess { tls, login, .. } = self.access(endpoints)?;
        Ok(Credentials {
            tls,
            login: login.map(|(user, password)| Login::password(&user, &password)).unwrap_or_default(),
        })
    }

    fn files(&self) -> [Option<PathBuf>; 3] {
        [(&self.cacert, "QUORATE_CACERT"), (&self.cert, "QUORATE_CERT"), (&self.cert_key, "QUORATE_KEY")]
            .map(|(flag, name)| path(flag.as_ref(), name))
    }

    /// Fills in what neither a flag nor a variable gives from the `tls` table of a settings file.
    pub(super) fn over_settings(&self, layer: &Layer) -> Result<Self, Failure> {
        let setting =
            |name| layer.get(name).filter(|it| !it.text.is_empty()).map(|it| PathBuf::from(&it.text));
        let [ca, cert, key] = self.files();
        let directory = tls::directory(layer)?.map(|it| it.path().to_owned());

        Ok(Self {
            credentials_directory: path(self.credentials_directory.as_ref(), "QUORATE_CREDENTIALS")
                .or(directory),
            cacert: ca.or_else(|| setting("tls.ca")),
            cert: cert.or_else(|| setting("tls.cert")),
            cert_key: key.or_else(|| setting("tls.key")),
            login: self.login.clone(),
        })
    }

    /// The directory that the user has named, or else this machine's own if it is meant for all of these endpoints.
    pub(super) fn directory(&self, endpoints: &[String]) -> Result<Option<CredentialsDirectory>, Failure> {
        let has_files = self.files().iter().any(Option::is_some);

        match path(self.credentials_directory.as_ref(), "QUORATE_CREDENTIALS") {
            Some(_) if has_files => Err(Failure::usage(
                "a credentials directory is given together with --cacert, --cert or --key",
            )
            .with_next("use one or the other; also check the environment variables")),
            Some(path) => {
                CredentialsDirectory::open(path).map(Some).map_err(|it| Failure::usage(it.to_string()))
            }
            None if has_files => Ok(None),
            None => {
                let meant = DEFAULT_DIRECTORIES
                    .iter()
                    .find(|(_, known)| endpoints.iter().all(|it| known.contains(it)));
                Ok(meant.map(|(directory, _)| directory.clone()))
            }
        }
    }

    /// The TLS files and the login for these endpoints.
    pub(super) fn access(&self, endpoints: Vec<String>) -> Result<EtcdAccess, Failure> {
        let tls = match self.directory(&endpoints)? {
            Some(directory) => Some(renew(&directory, &endpoints).and_then(|()| Ok(directory.connector()?))?),
            None => connector(self.files())?,
        };

        let login = match self
            .login
            .clone()
            .or_else(|| variable("QUORATE_USER").map(|it| it.to_string_lossy().into()))
        {
            Some(user) => Some((user.clone(), password(&user, "QUORATE_PASSWORD")?)),
            None => None,
        };

        Ok(EtcdAccess { endpoints, tls, login })
    }
}

/// Reads a new password, which is typed twice or is the first line of stdin. Returns its hash.
pub(super) fn new_password(user: &str) -> Result<String, Failure> {
    let text = if stdin().is_terminal() {
        let first = rpassword::prompt_password(format!("New password of {user}: "))?;
        if rpassword::prompt_password("Again: ")? != first {
            return Err(Failure::usage("the two passwords differ"));
        }
        first
    } else {
        let mut bytes = Vec::new();
        stdin().take(PASSWORD_BYTES).read_to_end(&mut bytes)?;
        encoding::decode(&bytes)
            .map_err(|_| Failure::usage("the password on stdin is neither UTF-8 nor UTF-16"))?
    };

    quorate_net::passwords::hash(text.lines().next().unwrap_or_default()).map_err(Failure::usage)
}
