//! `quorate init` and `quorate join`, which turn a machine into a node of a secure cluster.
//!
//! Both commands can be repeated after an interruption at any point. The settings file is written last, so a service never
//! starts with incomplete credentials.

mod founding;
mod init;
mod join;
mod layout;
mod network;
mod service;
mod settings;

pub(super) use init::InitArgs;
pub(super) use join::JoinArgs;

use crate::{config::agent::host_name, failure::Failure};
use clap::Args;
use quorate_maintenance::credentials::Applicant;
use quorate_proto::v2::NodeRole;
use std::path::PathBuf;

/// The options that both commands have.
#[derive(Debug, Args)]
struct MachineArgs {
    /// Name of this node [default: the host name]
    #[arg(long)]
    name: Option<String>,
    /// IP address or host name at which other machines reach this one [default: the address of its route to them]
    #[arg(long, value_name = "HOST", value_parser = network::parse_host)]
    address: Option<String>,
    /// Port to listen on. A master also uses the next port, for other masters [default: 7701 for a master, 7800 for an executor]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..65535))]
    port: Option<u16>,
    /// More host names and addresses for a master's certificate, such as that of a load balancer
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = network::parse_host)]
    hosts: Vec<String>,
    /// Keep all files in this directory, and start a background process instead of a systemd service. This needs no root privileges
    #[arg(long, value_name = "DIRECTORY")]
    dir: Option<PathBuf>,
}

impl MachineArgs {
    /// Rejects the options that have no effect on a role.
    fn check(&self, role: NodeRole) -> Result<(), Failure> {
        let listens = matches!(role, NodeRole::Master | NodeRole::Executor);
        if !listens && (self.address.is_some() || self.port.is_some()) {
            return Err(Failure::usage("--address and --port are only for masters and executors"));
        }
        if role != NodeRole::Master && !self.hosts.is_empty() {
            return Err(Failure::usage("--hosts is only for masters"));
        }
        Ok(())
    }

    fn applicant(&self, role: NodeRole) -> Applicant {
        let default = || match (role, std::env::var("USER")) {
            (NodeRole::Admin, Ok(user)) => format!("{user}@{}", host_name()),
            _ => host_name(),
        };
        Applicant::new(role, self.name.clone().unwrap_or_else(default))
    }

    /// A master that other machines reach at `host`.
    fn master(&self, host: &str) -> Applicant {
        let mut applicant = self.applicant(NodeRole::Master);
        applicant.member = Some(network::member(host, self.port));
        applicant.hosts = [&[host.to_owned()], &self.hosts[..]].concat();
        applicant
    }
}
