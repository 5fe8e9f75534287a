//! The scenes of the stack level: clients of the services that only it has. They are added to the plan of the core level, whose
//! faults they meet.

use super::{
    PART_SERVICES,
    leader_changes::{add, some_place},
    members::add_spares,
    percent, pick,
    staging::planned,
    states::more_clients,
};
use crate::{
    common::endpoint::PLACES,
    plan::{
        EtcdStep, Fault, FaultKind, JobStep, MigrationStep, Operation, Plan, ServiceStep as Step, UserStep,
    },
};
use quorate_core::random::Rng;

/// Adds one scene to a plan.
type Scene = fn(&mut Rng, &mut Plan);

/// All scenes, each with the percentage of seeds that have it, and the most clients that it adds.
const SCENES: [(u64, usize, Scene); 13] = [
    (45, 2, keys),
    (35, 3, lock),
    (30, 2, logins),
    (25, 2, external_mode),
    (20, 1, feeds),
    (25, 4, migration),
    (25, 1, job_type),
    (30, 1, outputs),
    (20, 2, locked_work),
    (20, 1, import),
    (30, 1, members),
    (10, 1, tapes),
    (25, 1, torn_packets),
];

pub(super) fn add_to(plan: &mut Plan) {
    let mut draws = Rng::new(plan.seed, PART_SERVICES);

    for (number, (cases, clients, scene)) in (1..).zip(SCENES) {
        let own = &mut Rng::new(draws.any(), number);
        if percent(own, cases) && plan.clients.len() + clients < PLACES {
            scene(own, plan);
        }
    }
    plan.faults.sort_by_key(|fault| fault.at_ms);
}

/// Adds a client that makes some of these operations until the faults end, with pauses of at most `gap_ms`. Returns its place.
fn busy_client(
    draws: &mut Rng,
    plan: &mut Plan,
    gap_ms: u64,
    operation: impl Fn(&mut Rng) -> Operation,
) -> usize {
    let client = more_clients(plan, 1);

    let mut at_ms = draws.range(600, 1_500);
    while at_ms < plan.duration_ms {
        add(plan, client, at_ms, operation(draws));
        at_ms += draws.range(1, gap_ms);
    }
    client
}

fn one_of(draws: &mut Rng, steps: &[Step]) -> Operation {
    Operation::Service { step: *pick(draws, steps), luck: draws.any() as u32 }
}

/// Changes, reads and watches of keys.
fn keys(draws: &mut Rng, plan: &mut Plan) {
    let operation = |draws: &mut Rng| {
        let step = match draws.range(0, 29) {
            0 => return one_of(draws, &[Step::WatchKeys]),
            1..10 => return one_of(draws, &[Step::ReadOwnWrite]),
            10 => *pick(draws, &[EtcdStep::Compact, EtcdStep::Revoke, EtcdStep::AddMany]),
            11 | 12 => EtcdStep::KeepAlive,
            13..19 => EtcdStep::Read,
            _ => EtcdStep::Transact,
        };
        Operation::Etcd { step, luck: draws.any() as u32 }
    };

    for _ in 0..2 {
        let client = busy_client(draws, plan, 250, operation);
        let watch = planned(500, one_of(draws, &[Step::WatchKeys]));
        plan.clients[client].operations.insert(0, watch);
    }
}

fn lock(draws: &mut Rng, plan: &mut Plan) {
    let steps = [Step::ObserveLock, Step::Contend, Step::Contend, Step::Contend, Step::Contend];

    for _ in 0..draws.range(2, 3) {
        busy_client(draws, plan, 900, |draws| one_of(draws, &steps));
    }
}

/// An administrator enables authentication and changes a user's password, while that user logs in.
fn logins(draws: &mut Rng, plan: &mut Plan) {
    let steps = [Step::SetPassword, Step::SetPassword, Step::SetPassword, Step::DeleteUser];
    let admin = busy_client(draws, plan, 6_000, |draws| one_of(draws, &steps));

    let enable = [UserStep::AddRoot, UserStep::GrantRoot, UserStep::Enable]
        .map(|step| Operation::ChangeUsers { step, luck: 0 });
    for operation in enable.into_iter().chain([one_of(draws, &[Step::SetPassword])]) {
        add(plan, admin, 500, operation);
    }
    plan.clients[admin].operations.sort_by_key(|planned| planned.at_ms);

    let steps = [Step::Authenticate, Step::UsePassword, Step::UseToken, Step::UseToken];
    let gap_ms = *pick(draws, &[200, 800]);
    busy_client(draws, plan, gap_ms, |draws| one_of(draws, &steps));
}

/// Pauses the programs of these clients in turn, mostly for longer than a lease. So the one that has taken over is next.
fn stall(draws: &mut Rng, plan: &mut Plan, clients: &[usize]) {
    let mut at_ms = draws.range(1_500, 3_000);

    for &client in clients.iter().cycle() {
        if at_ms >= plan.duration_ms {
            return;
        }

        let for_ms = draws.range(2_500, 7_000);
        let kind = FaultKind::ClientStall { client: client as u8 };
        plan.faults.push(Fault { at_ms, for_ms, kind });
        at_ms += for_ms + draws.range(100, 1_000);
    }
}

/// Two processes of one master in external mode, which are killed, stopped and paused.
fn external_mode(draws: &mut Rng, plan: &mut Plan) {
    let ends_in = *pick(draws, &[8, 30, 1_000]);
    let operation = |draws: &mut Rng| {
        let ends = draws.range(1, ends_in) == 1;
        one_of(draws, if ends { &[Step::KillProgram, Step::StopProgram] } else { &[Step::HoldFiles] })
    };

    let clients = [(); 2].map(|()| busy_client(draws, plan, 800, operation));
    // They also stand still by themselves, and then the other one must be awake to take over.
    if percent(draws, 50) {
        stall(draws, plan, &clients);
    }
}

/// A migration that runs all the time, while its workers crash and stand still. The migration of the core level changes so often
/// that its workers seldom write, so a plan that has that one keeps it.
fn migration(draws: &mut Rng, plan: &mut Plan) {
    let mut operations = plan.clients.iter().flat_map(|client| &client.operations);
    if operations.any(|planned| matches!(planned.operation, Operation::Migrate { .. })) {
        return;
    }

    let steps = [Step::StartMigration, Step::StartMigration, Step::StartMigration, Step::PauseMigration];
    busy_client(draws, plan, 1_200, |draws| one_of(draws, &steps));

    let crashes_in = *pick(draws, &[15, 50, 1_000]);
    let clients = [0, 1, 2].map(|name| {
        let operation = |draws: &mut Rng| {
            let work = MigrationStep::Work { name, ttl_ms: 1_000 };
            let step = if draws.range(1, crashes_in) == 1 { MigrationStep::Crash } else { work };
            Operation::Migrate { step, luck: draws.any() as u32 }
        };
        busy_client(draws, plan, 400, operation)
    });
    if percent(draws, 50) {
        stall(draws, plan, &clients);
    }
}

/// Readers of the feeds, and definitions for them to read.
fn feeds(draws: &mut Rng, plan: &mut Plan) {
    let operation = |draws: &mut Rng| {
        let name = format!("fed-{}", draws.range(0, 2));
        match draws.range(0, 4) {
            0 | 1 => Operation::CreateCollection { name },
            2 | 3 => Operation::DropCollection { name },
            _ => one_of(draws, &[Step::FollowFeed]),
        }
    };
    busy_client(draws, plan, 400, operation);
}

/// Jobs of a registered type, which are applied, canceled and deleted all the time.
fn job_type(draws: &mut Rng, plan: &mut Plan) {
    use JobStep::{Cancel, Delete, Engine, Project, Type};
    plan.executors.offers = true;
    plan.executors.slots = plan.executors.slots.max(3);

    let steps = [Engine, Engine, Engine, Type, Delete, Delete, Cancel];
    let operation =
        |draws: &mut Rng| Operation::Declare { step: *pick(draws, &steps), luck: draws.any() as u32 };
    let client = busy_client(draws, plan, 500, operation);

    let first = [(Project, 0), (Project, 1), (Type, 0)];
    let first = first.map(|(step, luck)| planned(500, Operation::Declare { step, luck }));
    plan.clients[client].operations.splice(0..0, first);
}

fn outputs(draws: &mut Rng, plan: &mut Plan) {
    busy_client(draws, plan, 500, |draws| one_of(draws, &[Step::ReadOutput]));
}

/// Two clients take turns under a lock, and are cut off for about as long as its lease lasts.
fn locked_work(draws: &mut Rng, plan: &mut Plan) {
    for _ in 0..2 {
        let client = busy_client(draws, plan, 1_500, |draws| one_of(draws, &[Step::RunLocked])) as u8;

        for _ in 0..draws.range(0, 2) {
            let kind = FaultKind::CutClientOneWay { client, deaf: percent(draws, 50) };
            plan.faults.push(Fault {
                at_ms: draws.range(0, plan.duration_ms),
                for_ms: draws.range(500, 5_000),
                kind,
            });
        }
    }
}

fn import(draws: &mut Rng, plan: &mut Plan) {
    busy_client(draws, plan, 5_000, |draws| one_of(draws, &[Step::Import]));
}

/// Masters change the members by themselves: as pods, or after `etcdctl member add`. An operator cannot know then which directories
/// the cluster can spare, so none is damaged, and all machines are repaired.
fn members(draws: &mut Rng, plan: &mut Plan) {
    if plan.masters.founders > 0 || plan.masters.clocks.len() > 5 {
        return;
    }
    plan.faults.retain(|fault| fault.kind.damages().is_none());
    plan.left_out.clear();
    plan.core = None;
    for client in &mut plan.clients {
        client.operations.retain(|planned| !matches!(planned.operation, Operation::ChangeMembers { .. }));
    }

    if percent(draws, 50) {
        add_spares(draws, plan, 2);
        let client = busy_client(draws, plan, 6_000, |draws| one_of(draws, &[Step::Scale]));
        // Before the cluster has begun, nobody would follow the first number.
        for planned in &mut plan.clients[client].operations {
            planned.at_ms += 1_500;
        }
        return;
    }

    add_spares(draws, plan, 3);
    // Only a learner that nobody promotes shows whether it stays one.
    let last = *pick(draws, &[Step::AddMember, Step::PromoteMember]);
    let steps = [Step::AddMember, Step::AddMember, Step::AddMember, last];
    let client = busy_client(draws, plan, 2_500, |draws| one_of(draws, &steps));
    for at_ms in Vec::from_iter(plan.clients[client].operations.iter().map(|planned| planned.at_ms)) {
        if percent(draws, 30) {
            let kind = FaultKind::Crash { master: some_place(draws, plan) };
            plan.faults.push(Fault { at_ms: at_ms + draws.range(0, 20), for_ms: draws.range(50, 800), kind });
        }
    }
}

/// Masters record their inputs, and their tapes are replayed when the faults end.
fn tapes(draws: &mut Rng, plan: &mut Plan) {
    let client = more_clients(plan, 1);
    add(plan, client, plan.duration_ms.saturating_sub(1), one_of(draws, &[Step::ReplayTapes]));
}

/// Connections break in the middle of a packet, half of the times while a watch begins.
fn torn_packets(draws: &mut Rng, plan: &mut Plan) {
    let client = more_clients(plan, 1);

    let mut at_ms = draws.range(600, 1_500);
    while at_ms < plan.duration_ms {
        if percent(draws, 50) {
            add(plan, client, at_ms, one_of(draws, &[Step::WatchKeys]));
        }
        add(plan, client, at_ms, one_of(draws, &[Step::TearPackets]));
        at_ms += draws.range(100, 1_200);
    }
}
