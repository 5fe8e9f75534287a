//! Reads the members of an etcd that runs, through their backups.

use super::{
    super::{flags::Given, list, urls::has_tls},
    certificates,
};
use crate::{
    cli::temporary::nameless_file, config::credentials::password, connect::client_options, failure::Failure,
};
use quorate_core::state::State;
use quorate_etcd_files::{
    backup,
    directory::{Content, Directory},
};
use quorate_net::{
    ClientError, address_of_url,
    import::{ImportError, RunningMember, SourceConnector},
    takeover::{Difference, TakeoverError, continues, same_users},
    tls::{Connector, Tls, TlsFiles, TlsOptions},
};
use quorate_proto::etcd::AuthenticateRequest;
use std::{env, fmt::Display, fs::File, path::PathBuf, time::Duration};

/// For how long a member may fail to answer.
const PATIENCE: Duration = Duration::from_secs(5);

/// How members are asked: with the variables of `etcdctl`, or else with the member's own certificate.
struct Caller<'a> {
    given: &'a Given,
    user: Option<AuthenticateRequest>,
}

impl<'a> Caller<'a> {
    fn new(given: &'a Given) -> Result<Self, Failure> {
        let Ok(user) = env::var("ETCDCTL_USER") else { return Ok(Self { given, user: None }) };

        let login = match user.split_once(':') {
            Some((name, password)) => {
                AuthenticateRequest { name: name.to_owned(), password: password.to_owned() }
            }
            None => AuthenticateRequest { password: password(&user, "ETCDCTL_PASSWORD")?, name: user },
        };
        Ok(Self { given, user: Some(login) })
    }

    fn connector(&self) -> Result<Connector, Failure> {
        let trusted = Some(self.given.text("trusted-ca-file")).filter(|file| !file.is_empty());
        let ca = env::var_os("ETCDCTL_CACERT").map(PathBuf::from).or_else(|| trusted.map(PathBuf::from));
        let own = certificates::of_etcdctl().or_else(|| certificates::of_flags(self.given, ["client-", ""]));
        let [cert, key] = own.map(|pair| pair.map(Some)).unwrap_or_default();

        let mut options = TlsOptions::default();
        options.matches_names_as_go = true;
        options.trusts_any_server =
            env::var("ETCDCTL_INSECURE_SKIP_TLS_VERIFY").is_ok_and(|text| text == "true");
        let connector = Tls::load_with(TlsFiles { ca, cert, key, crl: None }, options)?.connector(None);
        connector.map_err(|error| {
            Failure::from(error).with_next("set ETCDCTL_CACERT, or ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true")
        })
    }

    /// Connects to the first of a member's URLs that leads to it. Members may share one, such as that of `localhost`.
    async fn open(
        &self,
        name: &str,
        id: Option<u64>,
        urls: impl Iterator<Item = &str>,
    ) -> Result<RunningMember, Failure> {
        let mut why = missing(name, "it has never started, or has no client URL over TCP");

        for url in urls.filter(|url| !url.starts_with("unix")) {
            let connector = SourceConnector {
                endpoints: vec![address_of_url(url).map_err(Failure::usage)?],
                options: client_options(PATIENCE),
                credentials: has_tls(url).then(|| self.connector()).transpose()?.into(),
                user: self.user.clone(),
                patience: PATIENCE,
                on_outage: |_| (),
            };
            why = match RunningMember::open(connector).await {
                Ok(member) if id.is_none_or(|id| id == member.id()) => return Ok(member),
                Ok(_) => missing(name, format!("another member answers at {url}"))
                    .with_next("let it advertise a URL of its own"),
                Err(error) => unreadable(name, error),
            };
        }
        Err(why)
    }
}

fn missing(name: &str, why: impl Display) -> Failure {
    Failure::refused(format!("the member {name} cannot be read: {why}"))
        .with_next("a swap needs every member: start it, or remove it")
}

fn unreadable(name: &str, error: ClientError) -> Failure {
    match error {
        ClientError::Unreachable { endpoints, last } => {
            missing(name, format!("{} does not answer ({last})", endpoints.join(", ")))
        }
        error => missing(name, error).with_next(
            "this check needs root: set ETCDCTL_USER, or ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY",
        ),
    }
}

async fn backup_of(name: &str, member: &RunningMember) -> Result<File, Failure> {
    let mut file = nameless_file()?;
    match member.save(&mut file).await {
        Ok(()) => Ok(file),
        Err(ImportError::Client(error)) => Err(unreadable(name, error)),
        Err(ImportError::Backup(why)) => Err(missing(name, format!("its backup broke off ({why})"))
            .with_next(format!(
                "check that it runs, and that TMPDIR ({}) has room",
                env::temp_dir().display()
            ))),
        Err(error) => Err(error.into()),
    }
}

/// The etcd, as seen from the member whose flags were given.
pub(super) struct Etcd<'a> {
    caller: Caller<'a>,
    name: &'a str,
    own: RunningMember,
}

impl<'a> Etcd<'a> {
    pub(super) async fn connect(given: &'a Given) -> Result<Self, Failure> {
        let caller = Caller::new(given)?;
        let name = given.text("name");
        let own = caller.open(name, None, list(given.text("advertise-client-urls"))).await?;
        Ok(Self { caller, name, own })
    }

    pub(super) async fn content(&self, directory: &Directory) -> Result<Content, Failure> {
        let content = directory.read_while_running(&backup_of(self.name, &self.own).await?)?;
        if content.member != self.own.id() {
            return Err(Failure::usage(format!(
                "the data directory is that of the member {:x}, and --advertise-client-urls leads to {:x}: give this member's own URL",
                content.member,
                self.own.id()
            )));
        }
        Ok(content)
    }

    /// Compares the others with the state that this member had before the call. Returns their names.
    pub(super) async fn compare(&self, own: &State) -> Result<Vec<String>, Failure> {
        let members = self.own.members().await.map_err(|error| unreadable(self.name, error))?;
        let mut names = Vec::new();

        for member in members.into_iter().filter(|member| member.id != self.own.id()) {
            let name = if member.name.is_empty() { format!("{:x}", member.id) } else { member.name };
            let other = self
                .caller
                .open(&name, Some(member.id), member.client_ur_ls.iter().map(String::as_str))
                .await?;
            let read = backup::read(&backup_of(&name, &other).await?);
            let later = read.map_err(|problem| problem.of(format!("the member {name}")))?.state;

            let url = member.peer_ur_ls.first().map_or("", String::as_str);
            let diverged = |difference| {
                Failure::from(TakeoverError::Diverged(
                    address_of_url(url).unwrap_or_else(|_| name.clone()),
                    difference,
                ))
            };
            continues(own, &later).map_err(diverged)?;
            same_users(own, &later)
                .map_err(|it| diverged(it).with_next("if one was changed during this check, run it again"))?;

            // A write that this member has missed looks like one that came later, but the member never reaches its revision.
            let newest = self.own.revision().await.map_err(|error| unreadable(self.name, error))?;
            if newest < later.revision().signed() {
                return Err(diverged(Difference::Revision(later.revision().signed(), newest)));
            }
            names.push(name);
        }
        Ok(names)
    }
}
