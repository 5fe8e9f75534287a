//! The known faults of the product that this process reports. All others are excluded.

use super::planted::current_key;
use quorate_models::KnownFault;
use std::sync::OnceLock;

static INCLUDED: OnceLock<Vec<KnownFault>> = OnceLock::new();

pub(crate) fn include(faults: &[KnownFault]) {
    INCLUDED.get_or_init(|| faults.to_vec());
}

pub(crate) fn included() -> &'static [KnownFault] {
    INCLUDED.get().map_or(&[], Vec::as_slice)
}

pub(crate) fn named(name: &str) -> Result<KnownFault, String> {
    let names = || Vec::from_iter(KnownFault::all().map(KnownFault::name)).join(", ");
    KnownFault::all().find(|it| it.name() == name).ok_or_else(|| format!("it must be one of: {}", names()))
}

/// The arguments with which another command has the same planted bug, and includes the same faults.
pub(crate) fn bug_arguments() -> String {
    let faults = included().iter().map(|fault| format!(" --include {}", fault.name()));
    current_key().map(|bug| format!(" --bug {bug}")).into_iter().chain(faults).collect()
}
