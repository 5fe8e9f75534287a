//! The bytes of log entries, and what their commands do to a state.

use crate::{choices::Choices, machine::Machine};
use bytes::Bytes;
use quorate_core::{codec, level::SHIPPED_LEVEL};

/// The first byte of an input that holds several entries, each after its length. No entry begins with it.
pub(crate) const MANY: u8 = 0xFF;
/// The first byte of an input whose other bytes choose requests, and the commands of masters.
pub(crate) const CHOSEN: u8 = 0xFE;
/// Most entries or steps of one input.
const ENTRIES: usize = 64;

/// Returns the state with what was applied to it.
pub(crate) fn run(bytes: &[u8]) -> Machine {
    let mut choices = Choices::new(bytes);
    let form = choices.byte();
    let mut machine = if form == CHOSEN { Machine::founded() } else { Machine::default() };

    match form {
        CHOSEN => {
            repeat(&mut choices, |choices| machine.step(choices));
            machine.check_snapshot();
        }
        MANY => repeat(&mut choices, |choices| entry(&mut machine, choices.block())),
        _ => entry(&mut machine, bytes),
    }
    machine
}

fn repeat(choices: &mut Choices<'_>, mut step: impl FnMut(&mut Choices<'_>)) {
    for _ in 0..ENTRIES {
        if !choices.is_empty() {
            step(choices);
        }
    }
}

fn entry(machine: &mut Machine, bytes: &[u8]) {
    if let Ok(proposal) = codec::decode_proposal(&Bytes::copy_from_slice(bytes), SHIPPED_LEVEL) {
        machine.apply(proposal);
    }
}
