//! `quorate certs`: an authority in a directory, and certificates of it. All keys are ECDSA on P-256.

use super::kv::done;
use crate::{
    cluster::storage::{make_directory, private_file},
    config::{identity::random_id, tls::DOMAIN},
    failure::Failure,
    output::Format,
};
use clap::{Args, Subcommand, ValueEnum};
use quorate_net::tls::hosts_in;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType,
    ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth},
    IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use serde_json::json;
use std::{
    fs,
    io::{self, Write as _},
    net::IpAddr,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

const EXAMPLES: &str = "\
Whoever has ca-key.pem can be anybody: keep it away from the machines of the cluster.

Examples:
  Make an authority, and certificates for the masters, the executors and the user root:
    quorate certs create certs --hosts 10.0.0.1,10.0.0.2,10.0.0.3
  Make one for another user:
    quorate certs issue certs ann
  Renew that of the masters, with the hosts that it has:
    quorate certs issue certs master --renew";

/// The name of the authority's files.
const CA: &str = "ca";
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const CA_DAYS: u16 = 3_650;
/// A certificate is valid from so long ago, for clocks that are behind.
const BACKDATED: Duration = Duration::from_hours(1);

#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum CertsCommand {
    /// Make an authority, and the certificates master, executor and root
    #[command(after_help = EXAMPLES)]
    Create(Set),
    /// Make one more certificate of that authority
    #[command(after_help = EXAMPLES)]
    Issue {
        #[command(flatten)]
        set: Set,
        /// Its common name, which is its user, and the name of its files
        #[arg(value_parser = name)]
        name: String,
        /// Whose it is [default: user]
        #[arg(long = "for", value_enum, ignore_case = true)]
        kind: Option<Kind>,
        /// Replace the files of this name; it keeps its kind, and its hosts and domain unless these are given
        #[arg(long)]
        renew: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Kind {
    User,
    Master,
    Executor,
}

#[derive(Debug, Args)]
pub(super) struct Set {
    /// Where the files are
    directory: PathBuf,
    /// The names and IP addresses at which clients reach the masters, by commas; loopback is always among them
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = host)]
    hosts: Vec<String>,
    /// For how long a certificate is valid; the authority is for ten years
    #[arg(long, value_name = "NUMBER", default_value_t = 365, value_parser = clap::value_parser!(u16).range(1..=CA_DAYS.into()))]
    days: u16,
    /// The setting tls.domain of the cluster [default: quorate]
    #[arg(long, value_name = "NAME", value_parser = host)]
    domain: Option<String>,
}

fn host(text: &str) -> Result<String, String> {
    let text = text.trim().trim_matches(['[', ']']);
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it))
    };
    if text.parse::<IpAddr>().is_ok() || text.strip_prefix("*.").unwrap_or(text).split('.').all(is_label) {
        return Ok(text.to_ascii_lowercase());
    }
    Err("write a DNS name or an IP address, without a port".to_owned())
}

fn name(text: &str) -> Result<String, String> {
    let is_plain =
        text.chars().all(|it| it.is_alphanumeric() || "-_.@".contains(it)) && (1..=64).contains(&text.len());
    if is_plain && !text.eq_ignore_ascii_case(CA) && !text.to_ascii_lowercase().ends_with("-key") {
        return Ok(text.to_owned());
    }
    Err("a name has 1 to 64 letters, digits, - _ . or @; it is not `ca`, and does not end with -key"
        .to_owned())
}

impl From<rcgen::Error> for Failure {
    fn from(error: rcgen::Error) -> Self {
        Self::refused(format!("the certificate cannot be made: {error}"))
    }
}

fn subject(name: &str, hosts: Vec<String>, days: u16) -> Result<CertificateParams, Failure> {
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(quorate_net::rt::wall_ms());
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (now - BACKDATED, now + Duration::from_hours(24) * days.into());
    Ok(params)
}

impl Set {
    /// The key, and the certificate.
    fn files(&self, name: &str) -> [PathBuf; 2] {
        ["-key.pem", ".pem"].map(|end| self.directory.join(format!("{name}{end}")))
    }

    /// Each file appears as a whole.
    fn write(&self, name: &str, key: &KeyPair, certificate: &Certificate) -> Result<(), Failure> {
        for (path, (text, mode)) in
            self.files(name).iter().zip([(key.serialize_pem(), 0o600), (certificate.pem(), 0o644)])
        {
            let write = || -> io::Result<()> {
                make_directory(&self.directory)?;
                let aside = path.with_added_extension(format!("{:x}", random_id()?));
                let mut file = private_file().mode(mode).create_new(true).open(&aside)?;
                file.write_all(text.as_bytes())
                    .and_then(|()| file.sync_all())
                    .and_then(|()| fs::rename(&aside, path))
            };
            write().map_err(|error| {
                Failure::refused(format!("{} cannot be written: {error}", path.display()))
            })?;
        }
        Ok(())
    }

    fn make_authority(&self) -> Result<(), Failure> {
        let (mut params, key) = (
            subject(&format!("Quorate authority {:016x}", random_id()?), Vec::new(), CA_DAYS)?,
            KeyPair::generate()?,
        );
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        self.write(CA, &key, &params.self_signed(&key)?)
    }

    /// The DNS names and addresses of a new certificate.
    fn hosts_of(&self, kind: Kind) -> Vec<String> {
        let domain = self.domain.as_deref().unwrap_or(DOMAIN);
        match kind {
            Kind::Master => {
                [&[format!("master.{domain}")][..], &LOOPBACK.map(str::to_owned), &self.hosts].concat()
            }
            Kind::Executor => vec![format!("executor.{domain}")],
            Kind::User => Vec::new(),
        }
    }

    /// The kind and the hosts of a certificate that replaces another: those of the old one, but for what is given anew.
    fn renewed(&self, old: &Path, given: Option<Kind>) -> Result<(Kind, Vec<String>), Failure> {
        let mut hosts = match (hosts_in(old), given) {
            (Ok(hosts), _) => hosts,
            (Err(_), Some(kind)) => return Ok((kind, self.hosts_of(kind))),
            (Err(error), None) => {
                return Err(Failure::refused(error.to_string()).with_next("say whose it is, with --for"));
            }
        };

        let is_named = |kind| hosts.first().is_some_and(|first| first.starts_with(kind));
        let (kind, word) = match () {
            () if is_named("master.") => (Kind::Master, "master"),
            () if is_named("executor.") => (Kind::Executor, "executor"),
            () if hosts.is_empty() => (Kind::User, "user"),
            // It was made elsewhere.
            () => (given.unwrap_or(Kind::Master), ""),
        };
        if given.is_some_and(|given| given != kind) {
            let message =
                format!("{} is the certificate of a {word}, and a renewal keeps that", old.display());
            return Err(Failure::usage(message).with_next("leave --for out, or remove its files first"));
        }

        let mut new = self.hosts_of(kind);
        if !word.is_empty() && !hosts.is_empty() {
            let own_name = hosts.remove(0);
            if self.domain.is_none() {
                new[0] = own_name;
            }
        }
        if self.hosts.is_empty() {
            hosts.retain(|host| !new.contains(host));
            new.append(&mut hosts);
        }
        Ok((kind, new))
    }

    fn issue(&self, name: &str, kind: Kind, hosts: Vec<String>) -> Result<(), Failure> {
        let [ca_key, ca] = self.files(CA).map(|path| {
            fs::read_to_string(&path).map_err(|error| {
                Failure::refused(format!("{} cannot be read: {error}", path.display()))
                    .with_next("name the directory of `quorate certs create`")
            })
        });
        let issuer = Issuer::from_ca_cert_pem(&ca?, KeyPair::from_pem(&ca_key?)?)?;
        let (mut params, key) = (subject(name, hosts, self.days)?, KeyPair::generate()?);
        (params.is_ca, params.use_authority_key_identifier_extension) = (IsCa::ExplicitNoCa, true);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            if kind == Kind::User { vec![ClientAuth] } else { vec![ClientAuth, ServerAuth] };
        self.write(name, &key, &params.signed_by(&key, &issuer)?)
    }
}

impl CertsCommand {
    pub(super) fn run(self, format: Format) -> Result<(), Failure> {
        const FIRST: [(&str, Kind); 3] =
            [("master", Kind::Master), ("executor", Kind::Executor), ("root", Kind::User)];

        let files = match &self {
            Self::Create(set) => {
                let files = Vec::from_iter(
                    [CA].into_iter().chain(FIRST.map(|(name, _)| name)).flat_map(|name| set.files(name)),
                );
                refuse_existing(&files)?;

                set.make_authority()?;
                FIRST.into_iter().try_for_each(|(name, kind)| set.issue(name, kind, set.hosts_of(kind)))?;
                files
            }
            Self::Issue { set, name, kind, renew } => {
                let files = set.files(name);
                let [_, certificate] = &files;
                let (kind, hosts) = match kind.unwrap_or(Kind::User) {
                    _ if *renew && certificate.exists() => set.renewed(certificate, *kind)?,
                    kind => (kind, set.hosts_of(kind)),
                };
                if kind != Kind::Master && !set.hosts.is_empty() {
                    return Err(Failure::usage(
                        "--hosts is given: only the certificate of a master has hosts, with --for master",
                    ));
                }
                if !renew {
                    refuse_existing(&files)?;
                }

                set.issue(name, kind, hosts)?;
                files.into()
            }
        };

        let files: Vec<_> = files.iter().map(|file| file.display().to_string()).collect();
        done(format, &json!({ "files": files }), &files.join("\n"))
    }
}

fn refuse_existing(files: &[PathBuf]) -> Result<(), Failure> {
    let Some(there) = files.iter().find(|file| file.symlink_metadata().is_ok()) else { return Ok(()) };
    Err(Failure::refused(format!("{} exists already, and nothing was written", there.display())).with_next(
        "`quorate certs issue --renew` replaces one certificate; a new authority needs a new directory",
    ))
}
