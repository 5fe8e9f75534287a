//! Judges access control: whether it is enabled, and whether a grant on keys opens several of Quorate's own areas.

use super::{evidence::Evidence, findings::Findings};
use crate::{
    limits::FRAME_PREFIX,
    state::{Access, Area, ROOT},
};
use core::net::SocketAddr;
use quorate_proto::{
    etcd::{Permission, permission::Type, prefix_end},
    v1 as pb,
};

pub(super) fn examine(findings: &mut Findings, evidence: &Evidence, access: &Access, caller: &pb::Caller) {
    let is_local = |address: &str| {
        address.starts_with("localhost:")
            || address.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback())
    };
    let is_shared =
        evidence.has_tls || evidence.masters.iter().any(|it| !is_local(&it.member.client_address));

    // Without a leader, this master may not have applied the entry that enabled it.
    if is_shared && evidence.has_leader() && !access.settings().enabled {
        let who =
            if evidence.has_tls { "every client with a certificate" } else { "anyone who reaches a master" };
        findings.warning(
            "authentication-off",
            "roles/",
            format!(
                "access control is disabled, so {who} can read all keys and run any command on the executors"
            ),
            "create the users, and run `quorate auth enable`; see docs/operations/security.md",
        );
    }

    broad_grants(findings, access, caller);
}

/// Looks at the roles that the caller may list: all of them for root, and otherwise its own.
fn broad_grants(findings: &mut Findings, access: &Access, caller: &pb::Caller) {
    let roles = access.list(caller).map(|listed| listed.roles).unwrap_or_default();

    for pb::UserRole { name, permissions } in roles.iter().filter(|role| role.name != ROOT) {
        for grant in permissions {
            let areas = areas_of(grant);
            if areas.len() < 2 {
                continue;
            }

            let key = grant.key.escape_ascii();
            let revoke = if grant.range_end == prefix_end(&grant.key) {
                format!("quorate role revoke {name} keys {key}")
            } else {
                format!("etcdctl role revoke-permission {name} {key} {}", grant.range_end.escape_ascii())
            };
            let opens_projects = grant.perm_type() != Type::Write && areas.contains(&"projects");
            let risk =
                if opens_projects { ", so its jobs can read the secrets of other projects" } else { "" };

            findings.warning(
                "broad-grant",
&format!("roles/{name}"),
                format!("role {name} has a grant on {key} that covers {}{risk}", areas.join(", ")),
                &format!("grant the role only the areas that it needs (`read simulations` for a simulation), and run `{revoke}`"),
            );
        }
    }
}

/// The areas that a range reaches. One that extends beyond `/_frame/` covers only ordinary keys.
fn areas_of(Permission { key, range_end, .. }: &Permission) -> Vec<&'static str> {
    let is_of_records = key.starts_with(FRAME_PREFIX) && *range_end <= prefix_end(FRAME_PREFIX);
    let reaches = |name: &&str| {
        let start = [FRAME_PREFIX, name.as_bytes(), b"/"].concat();
        is_of_records && *key < prefix_end(&start) && *range_end > start
    };

    Area::ALL
        .iter()
        .map(|(name, _)| *name)
        .chain(["projects", "simulations", "application", "backups"])
        .filter(reaches)
        .collect()
}
