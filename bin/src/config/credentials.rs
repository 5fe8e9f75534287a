//! Reads the certificates and the password with which this program connects to a cluster, or to an etcd.

use crate::failure::Failure;
use quorate_net::tls::{Connector, Tls, TlsFiles};
use std::{env, path::PathBuf};

/// Loads a client's TLS from these files. `None` if no file is given.
pub(crate) fn connector([ca, cert, key]: [Option<PathBuf>; 3]) -> Result<Option<Connector>, Failure> {
    let files = Some(TlsFiles { ca, cert, key, crl: None }).filter(|files| *files != TlsFiles::default());
    Ok(files.map(|files| Tls::load(files)?.connector(None)).transpose()?)
}

/// Reads a user's password from the environment variable `variable`, or else asks at the terminal.
pub(crate) fn password(user: &str, variable: &str) -> Result<String, Failure> {
    if user.contains(':') {
        return Err(Failure::usage(format!(
            "the user name contains a colon: remove the password from it, and set {variable}"
        )));
    }

    (env::var(variable).or_else(|_| rpassword::prompt_password(format!("Password of {user}: ")))).map_err(
        |_| {
            Failure::usage(format!(
                "user {user} needs a password, but there is no terminal for a prompt: set {variable}"
            ))
        },
    )
}
