//! Join tokens, and CA rotations among nodes that report, load their files and join in any order.

use super::{catalog::refused, members::record, *};
use crate::{
    level::ENROLLMENT_LEVEL,
    random::Rng,
    state::{Area, enrollment::node_id},
};
use quorate_proto::{
    message,
    v2::{self, NodeRole, change_enrollment_request::Change},
};

/// The wall clock of every entry of a [`World`].
const WALL_MS: u64 = 1_700_000_000_000;

fn hash(text: &str) -> Bytes {
    format!("{text:32}").into()
}

fn authority(name: &str) -> Change {
    Change::AddAuthority(message!(v2::Authority {
        name: name.into(),
        certificate: "c".into(),
        key: "k".into()
    }))
}

fn token(role: NodeRole, ends_wall_ms: u64) -> Change {
    let id = format!("for-{}", role as i32);
    let mut token = message!(v2::JoinToken { secret_hash: hash(&id), id: id, ends_wall_ms: ends_wall_ms });
    token.set_role(role);
    Change::AddToken(token)
}

/// Joins with the token of its own role.
fn joining(role: NodeRole, name: &str) -> v2::Enroll {
    let id = format!("for-{}", role as i32);
    let mut request =
        message!(v2::Enroll { secret_hash: hash(&id), token: id, name: name.into(), key_hash: hash(name) });
    request.set_role(role);
    if role == NodeRole::Master {
        request.peer_address = format!("{name}:1");
    }
    request
}

impl World {
    fn with_authority() -> Self {
        let mut world = Self::at_level(ENROLLMENT_LEVEL);
        world.internal(Command::FoundMembers { members: vec![record(1, 10)] });
        world.enrolls(authority("ca-0"));
        world
    }

    fn tries(&mut self, change: Change) -> Body {
        let reply = self.ask_only(message!(v2::ChangeEnrollmentRequest { change: Some(change) }));
        reply.released.unwrap().body.unwrap()
    }

    #[track_caller]
    fn enrolls(&mut self, change: Change) {
        let reply = self.tries(change);
        assert!(!matches!(reply, Body::Refusal(_)), "{reply:?}");
    }

    fn joins_as(&mut self, role: NodeRole, name: &str) {
        self.enrolls(token(role, WALL_MS + 1));
        self.enrolls(Change::Enroll(joining(role, name)));
    }
}

#[test]
fn a_token_admits_only_its_own_role_until_it_ends() {
    let roles = [NodeRole::Master, NodeRole::Executor, NodeRole::Worker, NodeRole::Admin];
    for role in roles {
        let mut world = World::with_authority();
        let valid = joining(role, "a");
        let fails = |world: &mut World, request: &v2::Enroll, says| {
            refused(world.tries(Change::Enroll(request.clone())), RefusalCode::Precondition, says);
            assert_eq!(world.state.enrollment().nodes().count(), 0);
        };

        world.enrolls(token(role, WALL_MS));
        fails(&mut world, &valid, "has expired");
        world.enrolls(Change::RevokeToken(valid.token.clone()));

        world.enrolls(token(role, WALL_MS + 1));
        for other in roles.into_iter().filter(|other| *other != role) {
            let mut request = joining(other, "a");
            (request.token, request.secret_hash) = (valid.token.clone(), valid.secret_hash.clone());
            fails(&mut world, &request, "is for the role");
        }
        let mut guessed = valid.clone();
        guessed.secret_hash = hash("guess");
        fails(&mut world, &guessed, "does not know");

        let mut restored = world.clone();
        restored.restores();
        fails(&mut restored, &valid, "does not know");
        let mut rotated = world.clone();
        rotated.enrolls(authority("ca-1"));
        fails(&mut rotated, &valid, "does not know");

        world.enrolls(Change::RevokeToken(valid.token.clone()));
        fails(&mut world, &valid, "revoked");
    }
}

#[test]
fn a_name_belongs_to_one_key_until_its_node_is_removed() {
    let mut world = World::with_authority();
    world.joins_as(NodeRole::Executor, "a");
    world.joins_as(NodeRole::Executor, "a");

    let mut other = joining(NodeRole::Executor, "a");
    other.key_hash = hash("other");
    refused(world.tries(Change::Enroll(other.clone())), RefusalCode::AlreadyExists, "node remove executor:a");

    let user = world.state.access().user("executor:a").unwrap();
    let permissions = &world.state.access().role(&user.roles[0]).unwrap().permissions;
    assert_eq!((user.roles.len(), permissions.len(), &permissions[0].key), (1, 1, &Area::Agents.key("")));
    assert_eq!(permissions[0].perm_type(), quorate_proto::etcd::permission::Type::Write);

    world.enrolls(Change::RemoveNode("executor:a".into()));
    assert!(world.state.access().user("executor:a").is_err());
    assert!(world.state.enrollment().check_node("executor:a", &hash("a")).is_err());
    world.enrolls(Change::Enroll(other));
}

#[test]
fn masters_get_ids_of_their_own_and_renew_only_as_members() {
    let mut world = World::with_authority();
    for name in ["m1", "m2", "m3", "m2"] {
        world.joins_as(NodeRole::Master, name);
    }

    let enrollment = world.state.enrollment();
    let ids = Vec::from_iter(enrollment.nodes().map(|node| (node.member, enrollment.is_removed(node))));
    assert_eq!(ids, [(1, false), (2, true), (3, true)]);
    assert!(enrollment.check_node("master:m2", &hash("m2")).is_err());

    let mut at_same_address = joining(NodeRole::Master, "new");
    at_same_address.peer_address = "m1:1".into();
    refused(world.tries(Change::Enroll(at_same_address)), RefusalCode::AlreadyExists, "member remove 1");
    refused(
        world.tries(Change::RemoveNode("master:m1".into())),
        RefusalCode::Precondition,
        "member remove 1",
    );
}

/// A node's files, and what its process has loaded from them.
#[derive(Clone, Debug)]
struct Machine {
    name: String,
    files: v2::CertificatesInUse,
    loaded: v2::CertificatesInUse,
}

impl Machine {
    fn join(world: &mut World, name: String) -> Self {
        world.joins_as(NodeRole::Executor, &name);
        let mut files = world
            .state
            .enrollment()
            .node(&node_id(NodeRole::Executor, &name))
            .unwrap()
            .in_use
            .clone()
            .unwrap();
        (files.begins_wall_ms, files.ends_wall_ms) = (WALL_MS, WALL_MS + 60_000);
        Self { name, loaded: files.clone(), files }
    }

    fn report(&mut self, world: &mut World) {
        world.enrolls(Change::Report(message!(v2::NodeReport {
            node: node_id(NodeRole::Executor, &self.name),
            key_hash: hash(&self.name),
            in_use: Some(self.loaded.clone())
        })));

        let Ok(orders) = world.state.enrollment().orders(&self.loaded, WALL_MS) else { return };
        self.files.trusted.retain(|name| orders.keeps_authorities && *name != orders.trusted.name);
        self.files.trusted.push(orders.trusted.name.clone());
        if let Some(signer) = orders.signer {
            self.files.issuer.clone_from(&signer.name);
        }
    }
}

fn assert_all_trust_each_other(machines: &[Machine], seed: u64) {
    for (one, other) in machines.iter().flat_map(|one| machines.iter().map(move |other| (one, other))) {
        assert!(one.loaded.trusted.contains(&other.loaded.issuer), "seed {seed}: {one:?} rejects {other:?}");
    }
}

/// Lets all nodes report and load, and checks that they end with the one CA of the cluster.
fn finish_rotation(world: &mut World, machines: &mut [Machine], seed: u64) {
    for at in (0..machines.len()).cycle().take(6 * machines.len()) {
        machines[at].report(world);
        machines[at].loaded = machines[at].files.clone();
        assert_all_trust_each_other(machines, seed);
    }

    let names = Vec::from_iter(world.state.enrollment().valid_authorities().map(|it| it.name.clone()));
    assert_eq!(names.len(), 1, "seed {seed}");
    assert!(machines.iter().all(|it| it.loaded.trusted == names), "seed {seed}: {machines:?}");
}

#[test]
fn no_order_of_steps_in_rotations_separates_two_nodes() {
    for seed in 0..100 {
        let draws = &mut Rng::new(seed, 0);
        let mut world = World::with_authority();
        let mut machines = vec![Machine::join(&mut world, "first".into())];

        for step in 1..150 {
            let at = draws.range(0, machines.len() as u64 - 1) as usize;
            match draws.range(0, 19) {
                0 | 1 => _ = world.tries(authority(&format!("ca-{step}"))),
                2 if machines.len() < 4 => machines.push(Machine::join(&mut world, format!("n{step}"))),
                3 if machines.len() > 1 => {
                    world.enrolls(Change::RemoveNode(node_id(NodeRole::Executor, &machines.remove(at).name)));
                }
                4..12 => machines[at].report(&mut world),
                _ => machines[at].loaded = machines[at].files.clone(),
            }
            assert_all_trust_each_other(&machines, seed);
        }
        finish_rotation(&mut world, &mut machines, seed);
    }
}

#[test]
fn a_restore_does_not_bring_back_a_retired_authority_and_a_rotation_repairs_it() {
    let mut world = World::with_authority();
    let mut machines = ["a", "b"].map(|name| Machine::join(&mut world, name.into()));
    let mut backup = world.clone();
    world.enrolls(authority("ca-1"));
    finish_rotation(&mut world, &mut machines, 0);

    backup.restores();
    machines[0].report(&mut backup);
    assert_eq!(machines[0].files.trusted, ["ca-1"]);

    backup.enrolls(authority("ca-2"));
    finish_rotation(&mut backup, &mut machines, 0);
    assert_eq!(machines[0].loaded.issuer, "ca-2");
}
