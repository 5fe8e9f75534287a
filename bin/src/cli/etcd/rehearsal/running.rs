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
use quorate_proto::{etcd::AuthenticateRequest, v1::RefusalCode};
use std::{
    env,
    fmt::Display,
    fs::File,
    net::{TcpStream, ToSocketAddrs as _},
    path::PathBuf,
    time::Duration,
};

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
        target: Target<'_>,
        id: Option<u64>,
        urls: impl Iterator<Item = &str>,
    ) -> Result<RunningMember, Failure> {
        let mut clearest = (Obstacle::NoUrl, "it has no client URL over TCP".to_owned());

        for url in urls.filter(|url| !url.starts_with("unix")) {
            let connector = SourceConnector {
                endpoints: vec![address_of_url(url).map_err(Failure::usage)?],
                options: client_options(PATIENCE),
                credentials: has_tls(url).then(|| self.connector()).transpose()?.into(),
                user: self.user.clone(),
                patience: PATIENCE,
                on_outage: |_| (),
            };
            let found = match RunningMember::open(connector).await {
                Ok(member) if id.is_none_or(|id| id == member.id()) => return Ok(member),
                Ok(_) => (Obstacle::OtherMember, format!("another member responds at {url}")),
                Err(error) => diagnose(error),
            };
            clearest = clearest.max(found);
        }
        Err(target.failure(clearest.0, clearest.1))
    }
}

/// What keeps a member from being read. The later variants say more about it, so they win if its URLs give different results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    NeverStarted,
    NoUrl,
    /// Nothing accepts connections at its URL.
    Closed,
    OtherMember,
    /// It accepts connections, but has no quorum, hangs, or reports corruption.
    NotServing,
    Denied,
    Learner,
}

fn diagnose(error: ClientError) -> (Obstacle, String) {
    // The status codes of these two errors differ between releases of etcd.
    let text = error.to_string();
    if text.contains("not supported for learner") {
        return (Obstacle::Learner, "it is a learner".to_owned());
    }
    if text.contains("corrupt cluster") {
        return (Obstacle::NotServing, "the cluster has a CORRUPT alarm".to_owned());
    }

    match error {
        ClientError::Unreachable { endpoints, last } => {
            let is_listening = endpoints.iter().any(|endpoint| accepts_connections(endpoint));
            let (obstacle, what) = match is_listening {
                true => (Obstacle::NotServing, "accepts connections, but does not serve reads"),
                false => (Obstacle::Closed, "does not accept connections"),
            };
            (obstacle, format!("{} {what} ({last})", endpoints.join(", ")))
        }
        ClientError::Deadline { .. }
        | ClientError::Refused { code: RefusalCode::Unavailable | RefusalCode::Exhausted, .. } => {
            (Obstacle::NotServing, text)
        }
        _ => (Obstacle::Denied, text),
    }
}

/// It blocks, which delays nothing else: the check asks one member at a time.
fn accepts_connections(endpoint: &str) -> bool {
    let mut addresses = endpoint.to_socket_addrs().into_iter().flatten();
    addresses.any(|address| TcpStream::connect_timeout(&address, PATIENCE).is_ok())
}

/// A member that is to be read.
#[derive(Clone, Copy)]
struct Target<'a> {
    name: &'a str,
    /// It is the member whose flags were given. It is running, because its database is locked.
    is_own: bool,
}

impl Target<'_> {
    fn failure(self, obstacle: Obstacle, why: impl Display) -> Failure {
        self.unreadable(why).with_next(match obstacle {
            Obstacle::NeverStarted => "a takeover needs every member: start it, or remove it",
            Obstacle::NoUrl | Obstacle::OtherMember => "add a unique http or https URL to the member's --advertise-client-urls",
            Obstacle::Closed if self.is_own => {
                "etcd is running in this data directory: pass the --advertise-client-urls at which it serves clients"
            }
            Obstacle::Closed => {
                "a takeover needs every member: if it is stopped, start it or remove it; otherwise check the network path to it"
            }
            Obstacle::NotServing => {
                "check that the cluster has a leader and no alarms (`etcdctl endpoint status`), and that the URL has the right scheme"
            }
            Obstacle::Denied => {
                "this check needs the root role: set ETCDCTL_USER, or ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY"
            }
            Obstacle::Learner => {
                "Quorate cannot take over a cluster with a learner: run `etcdctl member promote` or `etcdctl member remove` first"
            }
        })
    }

    fn unreadable(self, why: impl Display) -> Failure {
        Failure::refused(format!("the member {} cannot be read: {why}", self.name))
    }

    fn failed(self, error: ClientError) -> Failure {
        let (obstacle, why) = diagnose(error);
        self.failure(obstacle, why)
    }

    async fn backup(self, member: &RunningMember) -> Result<File, Failure> {
        let mut file = nameless_file()?;
        match member.save(&mut file).await {
            Ok(()) => Ok(file),
            Err(ImportError::Client(error)) => Err(self.failed(error)),
            Err(ImportError::Backup(why)) => {
                Err(self.unreadable(format!("its backup was interrupted ({why})")).with_next(format!(
                    "check that the member is still running, and that TMPDIR ({}) has enough free space",
                    env::temp_dir().display()
                )))
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// The etcd, as seen from the member whose flags were given.
pub(super) struct Etcd<'a> {
    caller: Caller<'a>,
    target: Target<'a>,
    own: RunningMember,
}

impl<'a> Etcd<'a> {
    pub(super) async fn connect(given: &'a Given) -> Result<Self, Failure> {
        let caller = Caller::new(given)?;
        let target = Target { name: given.text("name"), is_own: true };
        let own = caller.open(target, None, list(given.text("advertise-client-urls"))).await?;
        Ok(Self { caller, target, own })
    }

    pub(super) async fn content(&self, directory: &Directory) -> Result<Content, Failure> {
        let content = directory.read_while_running(&self.target.backup(&self.own).await?)?;
        if content.member != self.own.id() {
            return Err(Failure::usage(format!(
                "the data directory belongs to the member {:x}, but --advertise-client-urls leads to {:x}: pass this member's own URL",
                content.member,
                self.own.id()
            )));
        }
        Ok(content)
    }

    /// Compares the others with the state that this member had before the call. Returns their names.
    pub(super) async fn compare(&self, own: &State) -> Result<Vec<String>, Failure> {
        let members = self.own.members().await.map_err(|error| self.target.failed(error))?;
        let mut names = Vec::new();

        for member in members.into_iter().filter(|member| member.id != self.own.id()) {
            let has_started = !member.name.is_empty();
            let name = if has_started { member.name } else { format!("{:x}", member.id) };
            let target = Target { name: &name, is_own: false };
            if !has_started {
                return Err(target.failure(Obstacle::NeverStarted, "it has never started"));
            }

            let other = self
                .caller
                .open(target, Some(member.id), member.client_ur_ls.iter().map(String::as_str))
                .await?;
            let read = backup::read(&target.backup(&other).await?);
            let later = read.map_err(|problem| problem.of(format!("the member {name}")))?.state;

            let url = member.peer_ur_ls.first().map_or("", String::as_str);
            let diverged = |difference| {
                Failure::from(TakeoverError::Diverged(
                    address_of_url(url).unwrap_or_else(|_| name.clone()),
                    difference,
                ))
            };
            continues(own, &later).map_err(diverged)?;
            same_users(own, &later).map_err(|it| {
                diverged(it).with_next("if a user or role was changed during this check, run the check again")
            })?;

            // A write that this member has missed looks like one that came later, but the member never reaches its revision.
            let newest = self.own.revision().await.map_err(|error| self.target.failed(error))?;
            if newest < later.revision().signed() {
                return Err(diverged(Difference::Revision(later.revision().signed(), newest)));
            }
            names.push(name);
        }
        Ok(names)
    }
}
