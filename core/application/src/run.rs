//! Runs an application on JSON, for a master that does not know its types.

use crate::{Application, Event, Transaction, is_name, state::encode};
use core::panic::AssertUnwindSafe;
use quorate_base::host::{Context, Fault, Hosted, Input, LEASE, Output, RESTORED, TIMER};
use serde::{Serialize, de::DeserializeOwned};
use std::panic::catch_unwind;

/// The application `A` as a value, for those who assemble a master themselves. An invalid name or version is a compile
/// error.
#[must_use]
pub fn hosted<A: Application>() -> Hosted {
    const { assert!(is_name(A::NAME), "`Application::NAME` must have 1 to 64 of a-z, 0-9, `-` and `_`") };
    const { assert!(A::VERSION >= 1, "`Application::VERSION` must be at least 1") };
    Hosted::new(A::NAME, A::VERSION, run_guarded::<A>)
}

/// An application writes only to its transaction, so a panic leaves nothing half done.
fn run_guarded<A: Application>(context: Context<'_>, input: Input<'_>) -> Result<Output, Fault> {
    catch_unwind(AssertUnwindSafe(|| run::<A>(context, input))).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        Err(Fault::Panic(text.to_owned()))
    })
}

fn run<A: Application>(context: Context<'_>, input: Input<'_>) -> Result<Output, Fault> {
    let rejected = |why: A::Rejection| {
        let mut output = with_json(Output::default(), &why);
        output.is_rejected = true;
        output
    };
    let mut state = Transaction::<A>::new(context);

    let event = match input {
        Input::Command(json) => {
            let command = decode(json, context.is_trial)?;
            let needed = A::first_version(&command);
            if context.is_trial && needed > context.version {
                return Err(Fault::TooNew(needed));
            }

            let reply = A::apply(&mut state, command);
            return Ok(reply.map_or_else(rejected, |it| with_json(state.into_changes(), &it)));
        }
        Input::Query(json) => {
            let answer = A::query(&state, decode(json, true)?);
            return Ok(answer.map_or_else(rejected, |it| with_json(Output::default(), &it)));
        }
        Input::Due(key) if let Some(json) = key.strip_prefix(TIMER) => Event::Timer(decode(json, false)?),
        Input::Due(key) if let Some(name) = key.strip_prefix(LEASE) => {
            state.revoke_lease(name);
            Event::LeaseExpired(name.to_owned())
        }
        Input::Due(RESTORED) => Event::Restored,
        Input::Due(key) => return Err(Fault::Unreadable(format!("{key} is neither a timer nor a lease"))),
        Input::Upgraded(from) => Event::Upgraded { from },
        other => return Err(Fault::Unreadable(format!("the input {other:?} is unknown"))),
    };

    A::on_event(&mut state, event);
    Ok(state.into_changes())
}

fn with_json(mut output: Output, result: &impl Serialize) -> Output {
    output.json = encode(result);
    output
}

/// Only a leader is strict about unknown fields. A follower with an older version must still apply a command in which a
/// newer client has left a new field empty.
fn decode<T: DeserializeOwned>(json: &str, is_strict: bool) -> Result<T, Fault> {
    let mut unknown = None;
    let mut reader = serde_json::Deserializer::from_str(json);
    let decoded = serde_ignored::deserialize(&mut reader, |path| _ = unknown.get_or_insert(path.to_string()));

    match (decoded.and_then(|value| reader.end().map(|()| value)), unknown) {
        (Ok(_), Some(field)) if is_strict => Err(Fault::Unreadable(format!("unknown field `{field}`"))),
        (Ok(value), _) => Ok(value),
        (Err(error), _) => {
            // Tracking the path costs time, so it is done only for an error.
            let again =
                serde_path_to_error::deserialize::<_, T>(&mut serde_json::Deserializer::from_str(json));
            Err(Fault::Unreadable(again.err().map_or_else(|| error.to_string(), |error| error.to_string())))
        }
    }
}
