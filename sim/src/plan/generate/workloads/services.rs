//! Clients of the services that only the stack level runs.

use super::applied_jobs;
use crate::plan::{
    ActionKind, EtcdStep, FaultKind, JobStep, MigrationStep, Operation, ServiceStep as Step, TlsStep,
    UserStep,
    generate::{Draft, draft::OPERATOR},
};

pub(crate) fn one_of(draft: &Draft, steps: &[Step]) -> Operation {
    Operation::Service { step: draft.pick(steps), luck: draft.luck() }
}

/// Adds a client that makes such operations until the faults end, with pauses of at most `gap_ms`.
pub(crate) fn busy_client(draft: &mut Draft, gap_ms: u64, operation: impl Fn(&Draft) -> Operation) -> u8 {
    let client = draft.own_client();
    for at_ms in draft.times(1, gap_ms) {
        draft.ask(client, at_ms, operation(draft));
    }
    client
}

/// Pauses the programs of these clients in turn, mostly for longer than a lease. So the one that has taken over is next.
fn stall_in_turn(draft: &mut Draft, clients: &[u8]) {
    let mut at_ms = draft.range(1_500, 3_000);

    for &client in clients.iter().cycle().take(if draft.percent(50) { 100 } else { 0 }) {
        let for_ms = draft.range(2_500, 7_000);
        draft.fault(at_ms, for_ms, FaultKind::ClientStall { client });
        at_ms += for_ms + draft.range(100, 1_000);
    }
}

/// Changes, reads and watches of keys.
pub(crate) fn watches(draft: &mut Draft) {
    let operation = |draft: &Draft| {
        let step = match draft.range(0, 29) {
            0 => return one_of(draft, &[Step::WatchKeys]),
            1..10 => return one_of(draft, &[Step::ReadOwnWrite]),
            10 => draft.pick(&[EtcdStep::Compact, EtcdStep::Revoke, EtcdStep::AddMany]),
            11 | 12 => EtcdStep::KeepAlive,
            13..19 => EtcdStep::Read,
            _ => EtcdStep::Transact,
        };
        Operation::Etcd { step, luck: draft.luck() }
    };

    for _ in 0..2 {
        let client = busy_client(draft, 250, operation);
        draft.ask(client, 500, one_of(draft, &[Step::WatchKeys]));
    }
}

pub(crate) fn lock(draft: &mut Draft) {
    let steps = [Step::ObserveLock, Step::Contend, Step::Contend, Step::Contend, Step::Contend];
    for _ in 0..draft.range(2, 3) {
        busy_client(draft, 900, |draft| one_of(draft, &steps));
    }
}

/// An administrator enables authentication and changes a user's password, while that user logs in.
pub(crate) fn logins(draft: &mut Draft) {
    let steps = [Step::SetPassword, Step::SetPassword, Step::SetPassword, Step::DeleteUser];
    let admin = busy_client(draft, 6_000, |draft| one_of(draft, &steps));
    for step in [UserStep::AddRoot, UserStep::GrantRoot, UserStep::Enable] {
        draft.ask(admin, 500, Operation::ChangeUsers { step, luck: 0 });
    }
    draft.ask(admin, 500, one_of(draft, &[Step::SetPassword]));

    let steps = [Step::Authenticate, Step::UsePassword, Step::UseToken, Step::UseToken];
    busy_client(draft, draft.pick(&[200, 800]), |draft| one_of(draft, &steps));
}

/// Two processes of one master in external mode, which are killed, stopped and paused.
pub(crate) fn external_processes(draft: &mut Draft) {
    let ends_in = draft.pick(&[8, 30, 1_000]);
    let operation = |draft: &Draft| {
        let ends = draft.range(1, ends_in) == 1;
        one_of(draft, if ends { &[Step::KillProgram, Step::StopProgram] } else { &[Step::HoldFiles] })
    };

    let clients = [(); 2].map(|()| busy_client(draft, 800, operation));
    stall_in_turn(draft, &clients);
}

/// A migration that runs all the time, while its workers crash and stand still.
pub(crate) fn steady_migration(draft: &mut Draft) {
    let steps = [Step::StartMigration, Step::StartMigration, Step::StartMigration, Step::PauseMigration];
    busy_client(draft, 1_200, |draft| one_of(draft, &steps));

    let crashes_in = draft.pick(&[15, 50, 1_000]);
    let clients = [0, 1, 2].map(|name| {
        busy_client(draft, 400, |draft| {
            let work = MigrationStep::Work { name, ttl_ms: 1_000 };
            let step = if draft.range(1, crashes_in) == 1 { MigrationStep::Crash } else { work };
            Operation::Migrate { step, luck: draft.luck() }
        })
    });
    stall_in_turn(draft, &clients);
}

/// Readers of the feeds, and definitions for them to read.
pub(crate) fn feeds(draft: &mut Draft) {
    busy_client(draft, 400, |draft| {
        let name = format!("fed-{}", draft.range(0, 2));
        match draft.range(0, 4) {
            0 | 1 => Operation::CreateCollection { name },
            2 | 3 => Operation::DropCollection { name },
            _ => one_of(draft, &[Step::FollowFeed]),
        }
    });
}

/// Jobs of a registered type, which are applied, canceled and deleted all the time.
pub(crate) fn job_type(draft: &mut Draft) {
    use JobStep::{Cancel, Delete, Engine, Type};

    applied_jobs::prepare(draft, 2);
    applied_jobs::steps(draft, &[Engine, Engine, Engine, Type, Delete, Delete, Cancel], 200);
}

pub(crate) fn task_output(draft: &mut Draft) {
    busy_client(draft, 500, |draft| one_of(draft, &[Step::ReadOutput]));
}

/// Two clients take turns under a lock, and are cut off for about as long as its lease lasts.
pub(crate) fn locked_work(draft: &mut Draft) {
    for _ in 0..2 {
        let client = busy_client(draft, 1_500, |draft| one_of(draft, &[Step::RunLocked]));
        for _ in 0..draft.range(0, 2) {
            let cut = FaultKind::CutClientOneWay { client, deaf: draft.percent(50) };
            draft.fault(draft.sometime(), draft.range(500, 5_000), cut);
        }
    }
}

pub(crate) fn etcd_import(draft: &mut Draft) {
    busy_client(draft, 5_000, |draft| one_of(draft, &[Step::Import]));
}

/// Masters record their inputs, and their tapes are replayed when the faults end.
pub(crate) fn tapes(draft: &mut Draft) {
    let client = draft.own_client();
    draft.ask(client, draft.before_end(1), one_of(draft, &[Step::ReplayTapes]));
}

/// Connections break in the middle of a packet, half of the times while a watch begins.
pub(crate) fn torn_packets(draft: &mut Draft) {
    let client = draft.own_client();

    for at_ms in draft.times(100, 1_200) {
        if draft.percent(50) {
            draft.ask(client, at_ms, one_of(draft, &[Step::WatchKeys]));
        }
        draft.ask(client, at_ms, one_of(draft, &[Step::TearPackets]));
    }
}

pub(crate) fn broken_streams(draft: &mut Draft) {
    let client = draft.own_client();
    for at_ms in draft.times(1, 8_000) {
        draft.act(at_ms + 500, 0, ActionKind::BreakStreams { client, luck: draft.luck() });
    }
}

/// The masters speak TLS. An operator changes their files, while a user calls them with all kinds of certificates.
pub(crate) fn tls(draft: &mut Draft) {
    use TlsStep::{Call, ChangeAuthority, Misissue, Renew, Revoke};

    for (gap_ms, steps) in [(8_000, &[Renew, Revoke, Misissue, ChangeAuthority][..]), (250, &[Call])] {
        let client = draft.own_client();
        for at_ms in draft.times(1, gap_ms) {
            draft.act(
                at_ms + 500,
                0,
                ActionKind::Tls { client, step: draft.pick(steps), luck: draft.luck() },
            );
        }
    }
}

/// Value files are defragmented, and the files of a master are damaged or lost while it is down.
pub(crate) fn decaying_files(draft: &mut Draft) {
    super::keys::cold_values(draft);
    draft.spare_all_directories();

    for at_ms in draft.times(1_000, 4_000) {
        draft.act(at_ms, 0, ActionKind::Defragment { client: OPERATOR, master: draft.master() });
    }
    for at_ms in draft.times(500, 1_500) {
        let decay = ActionKind::Decay { master: draft.master(), luck: draft.luck() };
        draft.act(at_ms, draft.pick(&[15, 50, 600]), decay);
    }
}
