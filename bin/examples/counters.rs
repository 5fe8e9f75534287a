//! The smallest master with a state machine of its own: named counters.
//!
//! Run it with `cargo run --example counters -- dev`. Then send it a command with `quorate application call '"visits"'`.

use quorate_application::{Application, Record, Transaction, View};

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Counter(u64);

impl Record for Counter {
    const TABLE: &str = "counters";
    type Key = String;
}

struct Counters;

impl Application for Counters {
    const NAME: &str = "counters";
    type Command = String;
    type Reply = u64;
    type Query = String;
    type Answer = u64;
    type Rejection = String;
    type Timer = ();

    fn apply(state: &mut Transaction<'_, Self>, name: String) -> Result<u64, String> {
        let count = state.get::<Counter>(&name).unwrap_or_default().0 + 1;
        state.put(&name, &Counter(count));
        Ok(count)
    }

    fn query(state: &View<'_>, name: String) -> Result<u64, String> {
        state.get::<Counter>(&name).map(|it| it.0).ok_or(format!("there is no counter {name}"))
    }
}

// The allocator of the program `quorate`. It is optional.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate::main_with::<Counters>()
}
