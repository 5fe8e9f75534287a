//! `quorate certs`: a certificate authority in a directory, and the certificates that it issues. All keys are ECDSA on P-256.

use super::kv::done;
use crate::{
    cluster::storage::{make_directory, private_file},
    config::{identity::random_id, tls::DOMAIN},
    failure::Failure,
    output::{self, Format},
};
use clap::{Args, Subcommand, ValueEnum};
use quorate_net::{
    certificates::{self, Attribute, Names},
    tls::{Subject, TlsFiles},
};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType, DnValue,
    ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth},
    IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType,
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
Anyone who has ca-key.pem can impersonate any user or master. Do not store it on the cluster's machines.

Examples:
  Create a CA, and certificates for the masters, the executors and the root user, in the directory `certs`:
    quorate certs create certs --hosts 10.0.0.1,10.0.0.2,10.0.0.3
  Issue a certificate for the user ann:
    quorate certs issue certs ann
  Renew the masters' certificate for the same hosts:
    quorate certs issue certs master --renew";

/// The name of the authority's files.
const CA: &str = "ca";
/// The certificates that are issued with a new CA.
const FIRST: [(&str, Kind); 3] =
    [("master", Kind::Master), ("executor", Kind::Executor), ("root", Kind::User)];
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const CA_DAYS: u16 = 3_650;
/// How long before its issue a certificate becomes valid, to allow for clocks that are behind.
const BACKDATED: Duration = Duration::from_hours(1);

#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum CertsCommand {
    /// Create a certificate authority (CA), and certificates for the masters, the executors and the root user
    #[command(after_help = EXAMPLES)]
    Create(Set),
    /// Issue or renew a certificate with an existing CA
    #[command(after_help = EXAMPLES)]
    Issue {
        #[command(flatten)]
        set: Set,
        /// Common name of the certificate, which is also its user name and the base name of its files
        #[arg(value_parser = name)]
        name: String,
        /// Kind of certificate to issue [default: user]
        #[arg(long = "for", value_enum, ignore_case = true)]
        kind: Option<Kind>,
        /// Replace the existing certificate with this name. The new certificate has the same kind, and keeps its hosts and domain
        /// unless you pass --hosts or --domain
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

impl Kind {
    /// What stands before the domain in the DNS name that marks this kind.
    const fn prefix(self) -> Option<&'static str> {
        match self {
            Self::User => None,
            Self::Master => Some("master."),
            Self::Executor => Some("executor."),
        }
    }
}

/// Whom a certificate is made for.
struct Holder {
    kind: Kind,
    /// The certificate's common name.
    user: String,
    hosts: Vec<String>,
    /// Whether the certificate may authenticate a server, and not only a client.
    serves: bool,
    kept: Kept,
}

/// What a renewal takes over from a certificate that was made elsewhere, besides user and hosts.
#[derive(Default)]
struct Kept {
    subject: DistinguishedName,
    /// URIs and email addresses.
    alternatives: Vec<SanType>,
}

impl Kept {
    /// Reads the names of the first certificate in a file. Refuses a certificate with a name that its renewal would lose.
    fn of_file(path: &Path) -> Result<Self, Failure> {
        let names = certificates::all_in(&fs::read(path)?).first().and_then(|der| Names::of(der));

        names.ok_or_else(|| "damaged names".to_owned()).and_then(Self::of).map_err(|what| {
            Failure::refused(format!("{} has {what}, which a renewal cannot keep", path.display())).with_next(
                "renew it with the tool that issued it, or remove its files and issue a new certificate",
            )
        })
    }

    /// Converts a certificate's names for its renewal. The error describes the first name that cannot be kept.
    fn of(names: Names) -> Result<Self, String> {
        let mut kept = Self::default();

        for Attribute { oid, text } in names.subject {
            let kind = DnType::from_oid(&oid);
            let label = match &kind {
                DnType::CustomDnType(_) => Vec::from_iter(oid.iter().map(u64::to_string)).join("."),
                known => format!("{known:?}"),
            };
            let text = text.ok_or_else(|| format!("a {label} that is not in UTF-8"))?;

            // rcgen holds one value of each type. Of several common names the last one is the user, and replaces the others.
            if kind != DnType::CommonName && kept.subject.get(&kind).is_some() {
                return Err(format!("a second {label}, {text:?}"));
            }
            let value = attribute_value(&oid, &text).map_err(|_| format!("the {label} {text:?}"))?;
            kept.subject.push(kind, value);
        }

        for uri in &names.uris {
            let uri = uri.parse().map_err(|_| format!("the URI {uri:?}"))?;
            kept.alternatives.push(SanType::URI(uri));
        }
        for email in &names.emails {
            let email = email.parse().map_err(|_| format!("the email address {email:?}"))?;
            kept.alternatives.push(SanType::Rfc822Name(email));
        }

        names.others.first().map_or(Ok(kept), |other| Err(format!("the alternative name {other}")))
    }
}

/// Encodes `text` in the string type that the attribute `oid` must have (RFC 5280, appendix A.1).
fn attribute_value(oid: &[u64], text: &str) -> Result<DnValue, rcgen::Error> {
    Ok(match oid {
        // The serial number, the country, and the qualifier.
        [2, 5, 4, 5 | 6 | 46] => DnValue::PrintableString(text.try_into()?),
        // The email address, and a component of a domain.
        [1, 2, 840, 113_549, 1, 9, 1] | [0, 9, 2342, 19_200_300, 100, 1, 25] => {
            DnValue::Ia5String(text.try_into()?)
        }
        _ => text.into(),
    })
}

#[derive(Debug, Args)]
pub(super) struct Set {
    /// Directory that contains the CA and the certificates
    directory: PathBuf,
    /// Comma-separated host names and IP addresses that clients use to connect to the masters. Loopback addresses are always
    /// included
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = host)]
    hosts: Vec<String>,
    /// Number of days for which a certificate is valid. The CA is always valid for ten years
    #[arg(long, value_name = "NUMBER", default_value_t = 365, value_parser = clap::value_parser!(u16).range(1..=CA_DAYS.into()))]
    days: u16,
    /// The cluster's `tls.domain` setting [default: quorate]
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
        Self::refused(format!("the certificate cannot be created: {error}"))
    }
}

/// The curve is named because the library's default, P-384, makes a handshake several times as expensive.
pub(super) fn new_key() -> Result<KeyPair, Failure> {
    Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)
}

/// The parameters of a certificate with this common name and these hosts, which is valid for `days` from now.
pub(super) fn subject(name: &str, hosts: Vec<String>, days: u16) -> Result<CertificateParams, Failure> {
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(quorate_net::rt::wall_ms());

    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = now - BACKDATED;
    params.not_after = now + Duration::from_hours(24) * days.into();
    Ok(params)
}

impl Set {
    /// The paths of the key and of the certificate called `name`.
    fn files(&self, name: &str) -> [PathBuf; 2] {
        ["-key.pem", ".pem"].map(|end| self.directory.join(format!("{name}{end}")))
    }

    /// Writes a key and its certificate. Each file is written aside and renamed, so that nobody reads half of it.
    fn write(&self, name: &str, key: &KeyPair, certificate: &Certificate) -> Result<(), Failure> {
        for (path, (text, mode)) in
            self.files(name).iter().zip([(key.serialize_pem(), 0o600), (certificate.pem(), 0o644)])
        {
            write_file(path, &text, mode)?;
        }
        Ok(())
    }

    /// Creates a CA and its first certificates, and returns their files.
    fn create(&self) -> Result<Vec<PathBuf>, Failure> {
        let names = [CA].into_iter().chain(FIRST.map(|(name, _)| name));
        let files = Vec::from_iter(names.flat_map(|name| self.files(name)));
        refuse_existing(&files)?;

        self.make_authority()?;
        FIRST.into_iter().try_for_each(|(name, kind)| self.issue(name, self.holder(name, kind)))?;
        Ok(files)
    }

    fn make_authority(&self) -> Result<(), Failure> {
        let mut params = subject(&format!("Quorate authority {:016x}", random_id()?), Vec::new(), CA_DAYS)?;
        let key = new_key()?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

        self.write(CA, &key, &params.self_signed(&key)?)
    }

    /// The holder of a new certificate. Only a master's has addresses.
    fn holder(&self, name: &str, kind: Kind) -> Holder {
        let own_name =
            kind.prefix().map(|prefix| format!("{prefix}{}", self.domain.as_deref().unwrap_or(DOMAIN)));
        let addresses = LOOPBACK
            .map(str::to_owned)
            .into_iter()
            .chain(self.hosts.clone())
            .filter(|_| kind == Kind::Master);

        Holder {
            kind,
            user: name.to_owned(),
            hosts: own_name.into_iter().chain(addresses).collect(),
            serves: kind != Kind::User,
            kept: Kept::default(),
        }
    }

    /// The holder of a renewed certificate: that of the old one at `path`, with the hosts and the domain of the flags, if given.
    fn renewed(&self, name: &str, path: &Path, given: Option<Kind>) -> Result<Holder, Failure> {
        let old = match (Subject::of_file(path), given) {
            (Ok(old), _) => old,
            (Err(_), Some(kind)) => return Ok(self.holder(name, kind)),
            (Err(_), None)
                if !path.exists() && !name.starts_with("master") && !name.starts_with("executor") =>
            {
                return Ok(self.holder(name, Kind::User));
            }
            (Err(error), None) => {
                return Err(Failure::refused(error.to_string())
                    .with_next("specify the kind of certificate with --for"));
            }
        };

        let is_own_name =
            |kind: Kind, host: &String| kind.prefix().is_some_and(|prefix| host.starts_with(prefix));
        let is_of = |kind: &Kind| old.serves && old.hosts.iter().any(|host| is_own_name(*kind, host));
        let kind = given.into_iter().chain([Kind::Master, Kind::Executor]).find(is_of).unwrap_or(Kind::User);
        if given.is_some_and(|given| given != kind) {
            let message = format!(
                "the kind of {} does not match --for, and a renewal cannot change the kind",
                path.display()
            );
            return Err(
                Failure::usage(message).with_next("omit --for, or remove the certificate's files first")
            );
        }

        // The first host of a new certificate marks its kind. It replaces the old mark only if `--domain` is given.
        let mut hosts = old.hosts.clone();
        let mut new = self.holder(name, kind).hosts.into_iter();
        if let Some(own_name) =
            new.next().filter(|own_name| self.domain.is_some() && !hosts.contains(own_name))
        {
            hosts.retain(|host| !is_own_name(kind, host));
            hosts.insert(0, own_name);
        }
        if !self.hosts.is_empty() {
            hosts.retain(|host| is_own_name(kind, host));
            hosts.extend(new);
            for dropped in old.hosts.iter().filter(|host| !hosts.contains(host) && !is_own_name(kind, host)) {
                output::note(&format!(
                    "note: the new certificate lacks {dropped}: --hosts replaces the old list"
                ));
            }
        }

        Ok(Holder {
            kind,
            user: old.common_name.unwrap_or_else(|| name.to_owned()),
            hosts,
            serves: old.serves,
            kept: Kept::of_file(path)?,
        })
    }

    /// The authority to which `ca-key.pem` belongs. While an authority is being replaced, `ca.pem` has several certificates.
    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, Failure> {
        let [key, all] = self.files(CA).map(|path| {
            fs::read_to_string(&path).map_err(|error| {
                Failure::refused(format!("{} cannot be read: {error}", path.display()))
                    .with_next("specify the directory that `quorate certs create` wrote")
            })
        });
        let key = KeyPair::from_pem(&key?)?;
        let all = all?;

        let public = key.public_key_raw();
        let has_key = |der: &Vec<u8>| der.windows(public.len()).any(|part| part == public);
        let own = certificates::all_in(all.as_bytes()).into_iter().find(has_key).ok_or_else(|| {
            Failure::refused(format!(
                "ca-key.pem in {} does not match any certificate in ca.pem",
                self.directory.display()
            ))
        })?;
        Ok(Issuer::from_ca_cert_der(&own.into(), key)?)
    }

    fn issue(&self, name: &str, holder: Holder) -> Result<(), Failure> {
        let issuer = self.issuer()?;
        let mut params = subject(&holder.user, holder.hosts, self.days)?;

        params.distinguished_name = holder.kept.subject;
        params.distinguished_name.push(DnType::CommonName, holder.user);
        params.subject_alt_names.extend(holder.kept.alternatives);

        let key = new_key()?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            if holder.serves { vec![ClientAuth, ServerAuth] } else { vec![ClientAuth] };

        self.write(name, &key, &params.signed_by(&key, &issuer)?)
    }
}

impl CertsCommand {
    pub(super) fn run(self, format: Format) -> Result<(), Failure> {
        let files = match &self {
            Self::Create(set) => set.create()?,
            Self::Issue { set, name, kind, renew } => {
                let files = set.files(name);
                let [_, certificate] = &files;
                let holder = if *renew {
                    set.renewed(name, certificate, *kind)?
                } else {
                    set.holder(name, kind.unwrap_or(Kind::User))
                };
                if holder.kind != Kind::Master && !set.hosts.is_empty() {
                    return Err(Failure::usage(
                        "--hosts applies only to the certificate of a master: add --for master",
                    ));
                }
                if !renew {
                    refuse_existing(&files)?;
                }

                set.issue(name, holder)?;
                files.into()
            }
        };

        let files: Vec<_> = files.iter().map(|file| file.display().to_string()).collect();
        done(format, &json!({ "files": files }), &files.join("\n"))
    }
}

/// Creates a CA for a short-lived cluster on this machine. Returns the files of the masters, the executors and root.
pub(super) fn create_for_loopback(directory: PathBuf) -> Result<[TlsFiles; 3], Failure> {
    let set = Set { directory, hosts: Vec::new(), days: 1, domain: None };
    set.create()?;

    Ok(FIRST.map(|(name, _)| {
        let ([_, ca], [key, cert]) = (set.files(CA).map(Some), set.files(name).map(Some));
        TlsFiles { ca, cert, key, crl: None }
    }))
}

fn refuse_existing(files: &[PathBuf]) -> Result<(), Failure> {
    let Some(existing) = files.iter().find(|file| file.symlink_metadata().is_ok()) else { return Ok(()) };
    Err(Failure::refused(format!("{} exists already, and nothing was written", existing.display()))
        .with_next(
            "use `quorate certs issue --renew` to replace one certificate, or a new directory to create a new CA",
        ))
}

/// Replaces a file in one step, and makes its directory if that is missing.
pub(super) fn write_file(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let write = || -> io::Result<()> {
        path.parent().filter(|it| !it.as_os_str().is_empty()).map_or(Ok(()), make_directory)?;
        let aside = path.with_added_extension(format!("{:x}", random_id()?));
        let mut file = private_file().mode(mode).create_new(true).open(&aside)?;
        file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&aside, path))
    };
    write().map_err(|error| Failure::refused(format!("{} cannot be written: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names_in(path: &Path) -> Names {
        Names::of(&certificates::all_in(&fs::read(path).unwrap())[0]).unwrap()
    }

    #[test]
    fn keys_are_on_the_documented_curve() {
        assert_eq!(new_key().unwrap().algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }

    #[test]
    fn a_renewal_keeps_the_names_of_a_certificate_from_elsewhere_or_refuses() {
        let directory = std::env::temp_dir().join(format!("quorate-certs-{:x}", random_id().unwrap()));
        let set = Set { directory, hosts: Vec::new(), days: 1, domain: None };
        let [_, path] = set.files("ann");
        set.make_authority().unwrap();

        let key = KeyPair::generate().unwrap();
        let mut params = subject("ann", vec!["ann.example".to_owned()], 1).unwrap();
        params.distinguished_name.push(DnType::CountryName, "DE");
        params.distinguished_name.push(DnType::OrganizationName, "Example");
        params.distinguished_name.push(DnType::OrganizationalUnitName, "Search");
        params.subject_alt_names.push(SanType::URI("spiffe://example/ann".parse().unwrap()));
        params.subject_alt_names.push(SanType::Rfc822Name("ann@example.org".parse().unwrap()));
        set.write("ann", &key, &params.self_signed(&key).unwrap()).unwrap();
        let before = names_in(&path);
        assert_eq!((before.subject.len(), before.uris.len(), before.emails.len()), (4, 1, 1));

        set.issue("ann", set.renewed("ann", &path, None).unwrap()).unwrap();
        assert_eq!(names_in(&path), before);
        assert_eq!(Subject::of_file(&path).unwrap().hosts, ["ann.example"]);

        // The library takes this for another type than the first unit.
        params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 11]), "Ads");
        set.write("ann", &key, &params.self_signed(&key).unwrap()).unwrap();
        let refusal = set.renewed("ann", &path, None).err().unwrap();
        assert!(refusal.message.contains("a second OrganizationalUnitName, \"Ads\""), "{refusal}");

        fs::remove_dir_all(&set.directory).unwrap();
    }
}
