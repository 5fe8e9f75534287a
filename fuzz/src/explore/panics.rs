//! Catches the panic of a target, with its place, and prints nothing.

use crate::Target;
use std::{
    cell::{Cell, RefCell},
    fmt, panic,
    sync::Once,
};

/// What a target said when it failed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Panic {
    /// File, line and column. Two inputs that panic at one place count as the same failure.
    pub(super) place: String,
    message: String,
}

impl fmt::Display for Panic {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "panics at {}:\n{}", self.place, self.message)
    }
}

thread_local! {
    /// Whether this thread is in [`of`]. The hook belongs to the whole process, and must go on printing all other panics.
    static CATCHES: Cell<bool> = const { Cell::new(false) };
    static CAUGHT: RefCell<Panic> = RefCell::default();
}

/// Runs a target. `None`: the input passes.
pub(super) fn of(target: Target, bytes: &[u8]) -> Option<Panic> {
    static HOOK: Once = Once::new();
    HOOK.call_once(install_hook);

    CATCHES.set(true);
    let outcome = panic::catch_unwind(|| target(bytes));
    CATCHES.set(false);

    outcome.is_err().then(|| CAUGHT.take())
}

/// Only a hook learns the place of a panic.
fn install_hook() {
    let print = panic::take_hook();

    panic::set_hook(Box::new(move |panic| {
        if !CATCHES.get() {
            return print(panic);
        }

        CAUGHT.set(Panic {
            place: panic.location().map(ToString::to_string).unwrap_or_default(),
            message: panic.payload_as_str().unwrap_or_default().to_owned(),
        });
    }));
}
