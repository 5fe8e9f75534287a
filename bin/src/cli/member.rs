//! `quorate member`: the masters of the cluster.

use super::{Shared, learners};
use crate::{
    config::values::{names_no_machine, parse_address},
    failure::Failure,
    output::{self, Format, Table, records},
};
use clap::{Args, Subcommand};
use pb::member_change::Change;
use quorate_proto::v1 as pb;
use serde_json::{Value, json};
use std::time::Duration;

/// How long to wait for the list of members after a change.
const LIST_WITHIN: Duration = Duration::from_secs(2);

const EXAMPLES: &str = "\
Examples:
  List the masters, and show which one is the leader:
    quorate member list
  Add master 4 as a learner, which replicates the log but does not vote:
    quorate member add 4 --peer 10.0.0.4:7702 --client 10.0.0.4:7701
  Promote the learner to a voter after it has caught up:
    quorate member promote 4
  Promote master 4 and remove master 2 in one atomic change:
    quorate member promote 4 --instead-of 2
  Remove one master, or several masters in one atomic change:
    quorate member remove 2
    quorate member remove 4 5
  Transfer leadership, for example before you stop the current leader:
    quorate member transfer-leader
  Make master 3 the leader only as a last resort, for example because it is in a remote region:
    quorate member set-priority 3 -1
  Let master 3 rejoin as a learner after it has lost its disk:
    quorate member replace 3";

/// The subcommands of `quorate member`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum MemberCommand {
    /// List the masters with their roles and addresses, and show which one is the leader
    #[command(after_help = EXAMPLES)]
    List {
        /// Read one master's local member list, which may be out of date. This works without a quorum
        #[arg(long)]
        stale: bool,
    },
    /// Add a master as a learner, which replicates the log but does not vote until you promote it
    #[command(after_help = EXAMPLES)]
    Add(Place),
    /// Promote a learner to a voter after it has caught up with the leader
    #[command(after_help = EXAMPLES)]
    Promote {
        #[command(flatten)]
        which: Several,
        /// Remove these masters in the same atomic change, for example to keep the number of voters constant
        #[arg(long, value_name = "ID", value_delimiter = ',')]
        instead_of: Vec<u64>,
        /// Wait up to --timeout for the learner to start and catch up
        #[arg(long)]
        wait: bool,
        /// Promote the learner even if this machine cannot connect to its client address
        #[arg(long)]
        force: bool,
    },
    /// Demote a voter to a learner, which replicates the log but does not vote
    #[command(after_help = EXAMPLES)]
    Demote(Several),
    /// Permanently remove a master from the cluster
    #[command(after_help = EXAMPLES)]
    Remove(Several),
    /// Let a master that lost its disk rejoin as a learner, with the same ID and an empty data directory
    #[command(after_help = EXAMPLES)]
    Replace(Which),
    /// Transfer leadership to another master, and wait for the transfer to complete
    #[command(after_help = EXAMPLES)]
    TransferLeader {
        /// ID of the new leader [default: the voter with the most up-to-date log]
        #[arg(value_name = "ID")]
        id: Option<u64>,
    },
    /// Set a master's leader priority. Leadership moves to the available voter with the highest priority
    #[command(after_help = EXAMPLES)]
    SetPriority {
        /// ID of the master
        #[arg(value_name = "ID")]
        id: u64,
        /// Priority from -100 to 100, initially 0. A master with a negative priority leads only as a last resort
        #[arg(value_name = "PRIORITY", allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(-100..=100))]
        priority: i32,
    },
    /// Change a master's peer and client addresses
    #[command(after_help = EXAMPLES)]
    Update(Place),
}

/// One master.
#[derive(Debug, Args)]
pub(super) struct Which {
    /// ID of the master
    #[arg(value_name = "ID")]
    id: u64,
}

/// One master, or several.
#[derive(Debug, Args)]
pub(super) struct Several {
    /// IDs of one or more masters. Changes to several masters are applied atomically
    #[arg(value_name = "ID", required = true)]
    ids: Vec<u64>,
}

impl Several {
    fn each(self, change: fn(u64) -> Change) -> Vec<Change> {
        self.ids.into_iter().map(change).collect()
    }
}

/// A master and where it is.
#[derive(Debug, Args)]
pub(super) struct Place {
    /// ID of the master
    #[arg(value_name = "ID")]
    id: u64,
    /// Address that other masters use to connect to this master, as HOST:PORT
    #[arg(long, value_name = "ADDRESS", value_parser = listed_address)]
    peer: String,
    /// Address that clients use to connect to this master, as HOST:PORT
    #[arg(long, value_name = "ADDRESS", value_parser = listed_address)]
    client: String,
}

/// An address at which others are to reach a master.
fn listed_address(text: &str) -> Result<String, String> {
    let address = parse_address(text, false)?;
    if names_no_machine(&address) {
        return Err(
            "a wildcard address cannot be advertised: use the address that others connect to".to_owned()
        );
    }
    Ok(address)
}

impl Place {
    fn member(self) -> Result<pb::AddMember, Failure> {
        if self.peer == self.client {
            return Err(Failure::usage(format!(
                "--peer and --client are both {}: use a different port for each",
                self.peer
            )));
        }
        Ok(pb::AddMember { id: self.id, peer_address: self.peer, client_address: self.client })
    }
}

impl MemberCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let changes = match self {
            Self::List { stale: true } => return show(shared, shared.cluster()?.known_members().await?),
            Self::List { stale: false } => return show(shared, shared.cluster()?.members().await?),
            Self::Add(place) => vec![Change::Add(place.member()?)],
            Self::Promote { which, instead_of, wait, force } => {
                if let Some(id) = instead_of.iter().find(|id| which.ids.contains(id)) {
                    return Err(Failure::usage(format!(
                        "--instead-of names {id}, which is also being promoted: specify a different master to remove"
                    )));
                }
                if wait {
                    learners::wait(shared, &which.ids).await?;
                }
                if !force {
                    learners::require_usable(shared, &which.ids).await?;
                }

                let gone = instead_of.into_iter().map(Change::Remove);
                which.each(Change::Promote).into_iter().chain(gone).collect()
            }
            Self::Demote(which) => which.each(Change::Demote),
            Self::Remove(which) => which.each(Change::Remove),
            Self::Replace(which) => vec![Change::Replace(which.id)],
            Self::Update(place) => vec![Change::Update(place.member()?)],
            Self::SetPriority { id, priority } => vec![Change::Priority(pb::MemberPriority { id, priority })],
            Self::TransferLeader { id } => {
                shared.cluster()?.transfer_leader(id).await?;
                return show(shared, shared.cluster()?.members().await?);
            }
        };

        let cluster = shared.cluster()?;
        let endpoints = cluster.endpoints().join(",");
        let has_tls = shared.has_tls()?;
        let has_own_ca = shared.credentials_directory()?.is_some();
        let next = |change: &Change| match change {
            Change::Add(_) | Change::Replace(_) if has_own_ca => {
                Some("see \"Replace a master\" in docs/operations/joining.md".to_owned())
            }
            _ => next(change, &endpoints, has_tls),
        };
        let next: Vec<String> = changes.iter().filter_map(next).collect();

        let change = |change| pb::MemberChange { change: Some(change) };
        let made = cluster.change_members(changes.into_iter().map(change).collect()).await?;

        // The change is made, even if the list cannot be fetched now: the master that was asked may have been removed.
        let listed = tokio::time::timeout(LIST_WITHIN, async { cluster.members().await }).await;
        show(shared, listed.ok().and_then(Result::ok).unwrap_or_else(|| members_after(made)))?;
        if shared.output == Format::Table {
            // To stderr, because stdout has the table.
            next.iter().for_each(|next| output::note(&format!("next: {next}")));
        }
        Ok(())
    }
}

/// What the operator has to do after a change, as in `docs/operations/maintenance.md`.
fn next(change: &Change, endpoints: &str, has_tls: bool) -> Option<String> {
    let tls = if has_tls { " --tls-ca ca.pem --tls-cert master.pem --tls-key master-key.pem" } else { "" };
    let begin = |id: u64| {
        format!(
            "start it with an empty directory: quorate server --node {id} --join {endpoints} --data-dir DIRECTORY{tls} \
             (or with join = \"{endpoints}\" in its settings; a member of `quorate etcd` keeps its flags, with \
             --initial-cluster-state existing); then: quorate member promote {id}"
        )
    };

    match change {
        Change::Add(member) if has_tls => Some(format!(
            "issue the master a certificate that is valid for the host in {}, and {}",
            member.client_address,
            begin(member.id)
        )),
        Change::Add(member) => Some(begin(member.id)),
        Change::Replace(id) => Some(begin(*id)),
        Change::Remove(id) => Some(format!(
            "stop master {id}, and delete its data directory: the cluster now rejects its messages"
        )),
        Change::Update(member) => Some(format!(
            "update the addresses of master {} in its `members` setting, and start it at the new addresses",
            member.id
        )),
        _ => None,
    }
}

/// The members from the reply to a change, which does not contain the cluster and the leader.
fn members_after(made: pb::Membership) -> pb::ListMembersReply {
    let member = |record: pb::MemberRecord| pb::Member {
        id: record.id,
        peer_address: record.peer_address,
        client_address: record.client_address,
        is_leader: false,
        part: record.part,
        storage: record.storage,
        priority: record.priority,
    };
    let members = made.members.into_iter().map(member).collect();
    pb::ListMembersReply { members, cluster: 0, index: made.index }
}

fn show(shared: &Shared, reply: pb::ListMembersReply) -> Result<(), Failure> {
    if shared.output == Format::Json {
        let members: Vec<Value> = reply.members.iter().map(records::member).collect();
        let cluster = (reply.cluster != 0).then(|| records::hex(reply.cluster));
        return output::json(&json!({ "cluster": cluster, "members": members }));
    }

    let mut table = Table::new(["ID", "PART", "LEADER", "PRIORITY", "PEER ADDRESS", "CLIENT ADDRESS"]);
    for member in reply.members {
        let part = records::part(member.part()).to_owned();
        let leads = if member.is_leader { "yes" } else { "" };
        let id = member.id.to_string();
        let priority = member.priority.to_string();
        table.row([id, part, leads.to_owned(), priority, member.peer_address, member.client_address]);
    }
    table.print()
}
