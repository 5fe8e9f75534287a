//! Says what each simulated client stands for.

use crate::plan::{ActionKind, MigrationStep, Operation, RunPlan, Step, StorePart};

/// The role of a client in a plan, such as "query node". Most clients are plain users, and have none.
pub(crate) fn client_role(plan: &RunPlan, client: u8) -> Option<&'static str> {
    let in_store = plan.actions.iter().find_map(|action| match action.kind {
        ActionKind::Store { client: own, part, .. } | ActionKind::LibraryStore { client: own, part, .. }
            if own == client =>
        {
            Some(match part {
                StorePart::Keeper => "store admin",
                StorePart::Proxy | StorePart::BlockingProxy => "proxy",
                StorePart::Writer | StorePart::DrowsyWriter => "writer",
                StorePart::QueryNode => "query node",
                StorePart::Reader => "reader",
                StorePart::Auditor => "auditor",
            })
        }
        _ => None,
    });

    let mut operations = plan.base.clients.get(usize::from(client))?.operations.iter();
    in_store.or_else(|| operations.find_map(|planned| role_of(&planned.operation)))
}

const fn role_of(operation: &Operation) -> Option<&'static str> {
    Some(match operation {
        Operation::Participate { step: Step::Tick { role: 1, .. } } => "proxy",
        Operation::Participate { step: Step::Tick { role: 2, .. } } => "writer",
        Operation::Participate { step: Step::Tick { .. } } => "query node",
        Operation::Migrate { step: MigrationStep::Work { .. }, .. } => "migration worker",
        Operation::Elect { .. } => "candidate",
        Operation::Etcd { .. } => "etcd client",
        Operation::ChangeMembers { .. } | Operation::ChangeUsers { .. } => "operator",
        _ => return None,
    })
}
