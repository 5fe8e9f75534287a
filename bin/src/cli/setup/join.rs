//! `quorate join`: adds this machine to a cluster.

use super::{
    MachineArgs,
    layout::{Layout, admin_directory},
    network, settings,
};
use crate::{
    cli::{Shared, kv::done, token::parse_role},
    config::{encoding, values::parse_period},
    connect::client_options,
    failure::{Failure, Kind},
    output,
};
use clap::Args;
use quorate_core::state::enrollment::{node_id, role_name};
use quorate_maintenance::credentials::{Applicant, CredentialsDirectory, JoinToken};
use quorate_net::ClientOptions;
use quorate_proto::{v1 as pb, v2::NodeRole};
use serde_json::json;
use std::{
    io::{Read as _, stdin},
    time::Duration,
};

/// Maximum size of a token on stdin.
const TOKEN_BYTES: u64 = 64 * 1024;

const EXAMPLES: &str = "\
The token determines whether this machine becomes a master, an executor, a migration worker or an admin's workstation. \
`quorate init` and `quorate token create` print tokens. You can run this command again if it is interrupted.

Examples:
  Join with a token:
    quorate join TOKEN
  Read the token from a file, so that other users of this machine cannot see it:
    quorate join - <token.txt";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) struct JoinArgs {
    /// The join token, or `-` to read it from stdin
    token: String,
    /// Fail unless the token is for this role: master, executor, worker or admin
    #[arg(long = "as", value_name = "ROLE", value_parser = parse_role)]
    role: Option<NodeRole>,
    #[command(flatten)]
    machine: MachineArgs,
    /// How long to wait until a master votes, or an executor or a worker has registered
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_period)]
    wait: Duration,
}

/// The node that an earlier run has enrolled, and its member id. `None`: there is none, or it was removed.
async fn enrolled(
    directory: &CredentialsDirectory,
    token: &JoinToken,
    options: ClientOptions,
) -> Result<Option<(String, u64)>, Failure> {
    directory.require_cluster_of(token)?;
    let progress = directory.progress(&token.invitation.endpoints, options).await?;
    Ok(directory.describe()?.zip(progress).map(|((id, _), progress)| (id, progress.member)))
}

impl JoinArgs {
    pub(in crate::cli) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let token = self.token(shared)?;
        let role = token.invitation.role();
        if let Some(wanted) = self.role.filter(|wanted| *wanted != role) {
            return Err(Failure::refused(format!(
                "the join token is for the role {}, not {}",
                role_name(role),
                role_name(wanted)
            ))
            .with_next(format!("create another with `quorate token create {}`", role_name(wanted))));
        }
        self.machine.check(role)?;

        match role {
            NodeRole::Admin => self.join_admin(shared, &token).await,
            _ => self.join_node(shared, &token).await,
        }
    }

    fn token(&self, shared: &Shared) -> Result<JoinToken, Failure> {
        let mut bytes = self.token.clone().into_bytes();
        if self.token == "-" {
            bytes.clear();
            stdin().take(TOKEN_BYTES).read_to_end(&mut bytes)?;
        }

        let parsed = encoding::decode(&bytes).and_then(|text| text.parse::<JoinToken>());
        let mut token =
            parsed.map_err(|why| Failure::usage(why).with_next("`quorate token create` prints a token"))?;
        if shared.endpoints.is_some() {
            token.invitation.endpoints = shared.endpoints()?;
        }
        Ok(token)
    }

    /// An earlier run decides the name.
    fn keep_name(&self, applicant: &mut Applicant, id: &str) -> Result<(), Failure> {
        if self.machine.name.is_some() && node_id(applicant.role, &applicant.name) != id {
            return Err(Failure::refused(format!("this machine has already joined as {id}"))
                .with_next(format!("leave out --name, or run `quorate node remove {id}` first")));
        }
        applicant.name = id.split_once(':').map_or(id, |(_, name)| name).to_owned();
        Ok(())
    }

    async fn join_admin(&self, shared: &Shared, token: &JoinToken) -> Result<(), Failure> {
        let (directory, options) =
            (admin_directory(self.machine.dir.as_deref())?, client_options(shared.timeout));
        let mut applicant = self.machine.applicant(NodeRole::Admin);

        match enrolled(&directory, token, options).await? {
            Some((id, _)) => self.keep_name(&mut applicant, &id)?,
            None => drop(directory.enroll(token, &applicant, options).await?),
        }
        directory.renew(&token.invitation.endpoints, options).await?;

        let (id, path) = (node_id(applicant.role, &applicant.name), directory.path().display().to_string());
        let text = format!(
            "you are {id}, with the role root\n{}",
            super::init::credentials_hint(&directory, &self.machine)
        );
        done(shared.output, &json!({ "node": id, "credentials": path }), &text)
    }

    async fn join_node(&self, shared: &Shared, token: &JoinToken) -> Result<(), Failure> {
        let (role, endpoints, options) =
            (token.invitation.role(), &token.invitation.endpoints, client_options(shared.timeout));
        let layout = Layout::of(role, self.machine.dir.as_deref())?;
        let is_configured = layout.is_configured()?;
        let known = match enrolled(&layout.credentials, token, options).await {
            // The cluster may lack a quorum just because this node is not running.
            Err(failure) if is_configured && failure.kind == Kind::Unreachable => {
                layout.credentials.describe()?.map(|(id, _)| (id, 0))
            }
            known => known?,
        };

        let host = match &self.machine.address {
            Some(host) => host.clone(),
            None => network::own_host(endpoints).await?,
        };
        let mut applicant =
            if role == NodeRole::Master { self.machine.master(&host) } else { self.machine.applicant(role) };
        known.iter().try_for_each(|(id, _)| self.keep_name(&mut applicant, id))?;

        if !is_configured {
            self.check_machine(&layout, &applicant, &host)?;

            // A master's addresses must be checked again, and only an enrollment does that.
            let member = match known.filter(|_| role != NodeRole::Master) {
                Some((_, member)) => member,
                None => layout.credentials.enroll(token, &applicant, options).await?,
            };
            layout.finish(&self.settings(&layout, &applicant, member, &host, endpoints))?;
        } else if known.is_none() {
            return Err(Failure::refused(format!(
                "{} has the settings of a node that was removed",
                layout.settings.display()
            ))
            .with_next("stop its process, move that file away, and run this command again"));
        } else {
            output::note(&format!(
                "note: this machine has joined before, so {} is unchanged, and options for addresses have no effect",
                layout.settings.display()
            ));
        }

        let member = layout.start(!is_configured, endpoints, options, self.wait).await?;

        let id = node_id(role, &applicant.name);
        let part =
            if role == NodeRole::Master { format!(", and votes as master {member}") } else { String::new() };
        let text = format!(
            "{id} has joined{part}\nit runs as {}\nits settings are in {}",
            layout.describe_process(),
            layout.settings.display()
        );
        let value =
            json!({ "node": id, "member": Some(member).filter(|it| *it != 0), "settings": layout.settings });
        done(shared.output, &value, &text)
    }

    /// Where an executor listens, and the address that it advertises unless it finds that by itself.
    fn executor_addresses(&self, host: &str) -> (String, Option<String>) {
        let address = network::with_port(host, self.machine.port.unwrap_or(network::EXECUTOR_PORT));
        let is_loopback = host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());

        match self.machine.address {
            None if !is_loopback => (network::wildcard(&address), None),
            _ => (network::listen_address(&address), Some(address)),
        }
    }

    /// Fails before the cluster is changed if the node could not start.
    fn check_machine(&self, layout: &Layout, applicant: &Applicant, host: &str) -> Result<(), Failure> {
        match (&applicant.member, applicant.role) {
            (Some(member), _) => {
                layout.require_no_data()?;
                [&member.peer_address, &member.client_address]
                    .into_iter()
                    .try_for_each(|it| network::require_free(&network::listen_address(it)))
            }
            (None, NodeRole::Executor) => network::require_free(&self.executor_addresses(host).0),
            (None, _) => Ok(()),
        }
    }

    fn settings(
        &self,
        layout: &Layout,
        applicant: &Applicant,
        id: u64,
        host: &str,
        endpoints: &[String],
    ) -> String {
        match (applicant.member.clone(), applicant.role) {
            (Some(member), _) => settings::joining_master(layout, &pb::AddMember { id, ..member }, endpoints),
            (None, NodeRole::Executor) => {
                let (listen, advertise) = self.executor_addresses(host);
                settings::executor(layout, &applicant.name, &listen, advertise.as_deref())
            }
            (None, _) => settings::worker(layout, &applicant.name),
        }
    }
}
