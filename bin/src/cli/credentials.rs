//! How the command line authenticates. The flags are named as `etcdctl`'s. No flag takes a password, because other users of
//! the machine can read a process's arguments.

use crate::{
    config::{
        credentials::{connector, password},
        encoding,
    },
    failure::Failure,
};
use clap::Args;
use quorate_net::{Credentials, Login, metastore::EtcdAccess};
use std::{
    env,
    io::{IsTerminal as _, Read as _, stdin},
    path::PathBuf,
};

/// The most bytes of a password that are read from stdin.
const PASSWORD_BYTES: u64 = 4 * 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(super) struct CredentialArgs {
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

impl CredentialArgs {
    pub(super) fn load(&self) -> Result<Credentials, Failure> {
        let EtcdAccess { tls, login, .. } = self.access(Vec::new())?;
        Ok(Credentials {
            tls,
            login: login.map(|(user, password)| Login::password(&user, &password)).unwrap_or_default(),
        })
    }

    /// The TLS files and the login for these endpoints. A flag wins over its environment variable.
    pub(super) fn access(&self, endpoints: Vec<String>) -> Result<EtcdAccess, Failure> {
        let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
        let files =
            [(&self.cacert, "QUORATE_CACERT"), (&self.cert, "QUORATE_CERT"), (&self.cert_key, "QUORATE_KEY")];
        let tls =
            connector(files.map(|(flag, name)| flag.clone().or_else(|| variable(name).map(PathBuf::from))))?;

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
