//! `quorate ca`: the cluster's own certificate authority.

use super::{Shared, kv::done, node};
use crate::{
    config::values::{milliseconds, parse_period},
    connect::client_options,
    failure::Failure,
    output::{self, Format, time},
};
use clap::Subcommand;
use quorate_proto::{
    message,
    v2::{self, NodeRole},
};
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(500);
/// Maximum number of nodes that a message names.
const NAMED_NODES: usize = 10;

const OUTDATED_COPIES: &str = "note: a rotation does not update copies of ca.pem, such as those of tasks and of users with \
    passwords; replace them when it has finished, or their new connections will fail";

const EXAMPLES: &str = "\
These commands are for a cluster that `quorate init` created. For certificates that you manage yourself, see `quorate certs`.

Examples:
  Replace the CA without downtime, and wait until no node trusts the old one:
    quorate ca rotate --wait 5m
  Issue certificates that are valid for a week:
    quorate ca lifetime 7d";

#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum CaCommand {
    /// Show the CA, and the progress of a rotation
    #[command(after_help = EXAMPLES)]
    Status,
    /// Replace the CA and all certificates, unless a rotation is in progress. This revokes all join tokens
    #[command(after_help = EXAMPLES)]
    Rotate {
        /// Wait up to this long for the rotation to finish, and fail on timeout
        #[arg(long, value_name = "DURATION", value_parser = parse_period)]
        wait: Option<Duration>,
    },
    /// Set the lifetime of certificates, which is 90 days at first. Nodes renew theirs after a third of it
    #[command(after_help = EXAMPLES)]
    Lifetime {
        /// From 30 seconds to five years
        #[arg(value_name = "DURATION", value_parser = parse_period)]
        lifetime: Duration,
    },
}

impl CaCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;

        let status = match self {
            Self::Status => node::status(&cluster).await?,
            Self::Lifetime { lifetime } => {
                let request = message!(v2::SetLifetimeRequest { lifetime_ms: milliseconds(lifetime) });
                cluster.enrollment(|mut it| async move { it.set_lifetime(request).await }).await?
            }
            Self::Rotate { wait } => {
                let request = v2::RotateAuthorityRequest::default();
                cluster.enrollment(|mut it| async move { it.rotate_authority(request).await }).await?;
                output::note(OUTDATED_COPIES);
                follow_rotation(shared, wait).await?
            }
        };
        show(&status, shared.output)
    }
}

/// Takes the steps of the rotation for the caller's own credentials, for which it would otherwise wait.
async fn follow_rotation(shared: &Shared, wait: Option<Duration>) -> Result<v2::EnrollmentStatus, Failure> {
    let deadline = wait.map(|wait| Instant::now() + wait);
    let directory = shared.credentials_directory()?;
    let cluster = shared.cluster()?;

    let mut status = node::status(&cluster).await?;
    loop {
        if let Some(directory) = &directory {
            directory.renew(&cluster.endpoints(), client_options(shared.timeout)).await?;
        }

        let is_finished = !is_rotating(&status) && unfinished(&status).is_empty();
        match deadline {
            Some(deadline) if !is_finished && Instant::now() >= deadline => {
                return Err(Failure::refused(format!("the rotation continues, and is waiting for {}", names(&unfinished(&status))))
                    .with_next("running nodes follow within a minute, and admins with their next command; start other nodes, or remove them with `quorate node remove`"));
            }
            Some(_) if !is_finished => sleep(POLL).await,
            Some(_) => return Ok(status),
            None => return node::status(&cluster).await,
        }

        // The connection may have been made just before the old CA was dropped.
        status = match node::status(&cluster).await {
            Err(_) if deadline.is_some_and(|it| Instant::now() < it) => status,
            answer => answer?,
        };
    }
}

fn is_rotating(status: &v2::EnrollmentStatus) -> bool {
    status.authorities.as_ref().is_some_and(|all| all.next.is_some())
}

/// The nodes for which a rotation waits, or which still trust the old CA after it.
fn unfinished(status: &v2::EnrollmentStatus) -> Vec<String> {
    if is_rotating(status) {
        return status.awaited.clone();
    }

    let is_running =
        |node: &&v2::EnrolledNode| node.role() != NodeRole::Admin && !status.removed.contains(&node.id);
    let trusts_more = |node: &&v2::EnrolledNode| node.in_use.as_ref().is_some_and(|it| it.trusted.len() > 1);
    status.nodes.iter().filter(is_running).filter(trusts_more).map(|it| it.id.clone()).collect()
}

fn names(nodes: &[String]) -> String {
    match nodes.split_at_checked(NAMED_NODES) {
        Some((named, others @ [_, ..])) => format!("{} and {} more", named.join(", "), others.len()),
        _ => nodes.join(", "),
    }
}

fn show(status: &v2::EnrollmentStatus, format: Format) -> Result<(), Failure> {
    let Some((all, current)) = status.authorities.as_ref().and_then(|all| Some((all, all.current.as_ref()?)))
    else {
        return Err(Failure::refused(
            "this cluster has no CA of its own, because `quorate init` did not create it",
        )
        .with_next("manage its certificates with `quorate certs`"));
    };

    let waiting = unfinished(status);
    let step = match &all.next {
        Some(next) if all.is_next_trusted => Some((2, format!("nodes get certificates from {}", next.name))),
        Some(next) => Some((1, format!("nodes learn to trust {}", next.name))),
        None if waiting.is_empty() => None,
        None => Some((3, "nodes stop trusting the old CA".to_owned())),
    };

    let value = json!({
        "name": current.name, "certificate": current.certificate, "ends_wall_ms": current.ends_wall_ms,
        "lifetime_ms": all.lifetime_ms, "rotation_step": step.as_ref().map(|(number, _)| number), "waiting_for": waiting,
    });
    let rotation = step.map_or_else(
        || "no rotation is in progress".to_owned(),
        |(number, what)| format!("rotation, step {number} of 3: {what}\nwaiting for {}", names(&waiting)),
    );
    let (ends, lifetime) = (time::utc(current.ends_wall_ms), time::length(all.lifetime_ms));
    done(
        format,
        &value,
        &format!(
            "{}, valid until {ends}\nnew certificates are valid for {lifetime}\n{rotation}",
            current.name
        ),
    )
}
