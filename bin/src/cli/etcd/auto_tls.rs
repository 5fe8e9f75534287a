//! The self-signed certificates of `--auto-tls` and `--peer-auto-tls`.

use super::{flags::Given, list};
use crate::{
    cli::certs::{new_key, subject, write_file},
    config::values::parse_number,
    failure::Failure,
};
use quorate_net::{
    address_of_url,
    tls::{Tls, TlsFiles, TlsOptions},
};
use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

/// The most years for which a certificate is made.
const MOST_YEARS: u64 = 100;

/// Loads the certificate of a `side` (`client` or `peer`) from where etcd keeps it, and makes one if there is none. One that has
/// expired may be etcd's, so it stays, and its successor stands beside it.
pub(super) fn load(
    given: &Given,
    directory: &Path,
    side: &str,
    options: &TlsOptions,
) -> Result<Tls, Failure> {
    let load = |folder: &Path| {
        let files = TlsFiles {
            cert: Some(folder.join("cert.pem")),
            key: Some(folder.join("key.pem")),
            ..TlsFiles::default()
        };
        Tls::load_with(files, options.clone())
    };

    let first = directory.join("fixtures").join(side);
    let renewed = first.with_extension("renewed");
    for folder in [&directory.join("fixtures"), &first, &renewed] {
        if fs::metadata(folder).is_ok_and(|it| it.permissions().mode() & 0o022 != 0) {
            tracing::warn!(folder = %folder.display(), "other users may replace the certificate there: run `chmod 700` on it");
        }
    }

    if let Ok(tls) = load(&first).or_else(|_| load(&renewed)) {
        return Ok(tls);
    }

    let folder = if first.join("cert.pem").exists() { renewed } else { first };
    make(given, &folder, side)?;
    tracing::info!(folder = %folder.display(), "has made a self-signed certificate");
    Ok(load(&folder)?)
}

/// Makes a certificate for the hosts of the side's URLs.
fn make(given: &Given, folder: &Path, side: &str) -> Result<(), Failure> {
    let years = given.parse("self-signed-cert-validity", |text| parse_number(text, 1, MOST_YEARS))?;
    let flags = match side {
        "peer" => &["listen-peer-urls"][..],
        _ => &["listen-client-urls", "listen-client-http-urls", "advertise-client-urls"],
    };

    let addresses =
        flags.iter().flat_map(|flag| list(given.text(flag))).filter_map(|url| address_of_url(url).ok());
    let host = |address: String| Some(address.rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned());
    let params = subject("etcd", addresses.filter_map(host).collect(), 365 * years as u16)?;

    // The certificate comes last, because it marks the folder as complete.
    let key = new_key()?;
    write_file(&folder.join("key.pem"), &key.serialize_pem(), 0o600)?;
    write_file(&folder.join("cert.pem"), &params.self_signed(&key)?.pem(), 0o644)
}
