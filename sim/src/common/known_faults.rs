//! The known faults of the product that this process reports. All others are excluded.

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
