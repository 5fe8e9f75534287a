//! A small application, and the requests for it.

use super::{KindV2, Variant};
use core::time::Duration;
use quorate_application::{Application, Event, Hosted, Record, Transaction, View};
use quorate_core::state::State;
use quorate_proto::{message, v2};
use serde::{Deserialize, Serialize};

pub(super) const KINDS: &[KindV2] = &[("call-application", call), ("query-application", query)];

/// Keeps notes, each until its timer or its lease ends.
struct Notes;

#[derive(Serialize, Deserialize)]
struct Note(u8);

impl Record for Note {
    const TABLE: &str = "notes";
    type Key = String;
}

impl Application for Notes {
    const NAME: &str = "notes";
    /// The name of a note, and a number that says what happens to it.
    type Command = (String, u8);
    type Reply = ();
    type Query = String;
    type Answer = u8;
    type Rejection = ();
    type Timer = String;

    fn apply(state: &mut Transaction<'_, Self>, (name, kind): (String, u8)) -> Result<(), ()> {
        state.put(&name, &Note(kind));
        match kind {
            0 => state.set_timer(&name, Duration::from_millis(20)),
            1 => state.renew_lease(&name, Duration::from_millis(20)),
            2 => state.cancel_timer(&name),
            _ => return Err(()),
        }
        Ok(())
    }

    fn query(state: &View<'_>, name: String) -> Result<u8, ()> {
        state.get::<Note>(&name).map(|note| note.0).ok_or(())
    }

    fn on_event(state: &mut Transaction<'_, Self>, event: Event<String>) {
        if let Event::Timer(name) | Event::LeaseExpired(name) = event {
            state.delete::<Note>(&name);
        }
    }
}

pub(crate) fn hosted() -> Hosted {
    quorate_application::hosted::<Notes>()
}

/// An empty state that can apply the application's entries.
pub(crate) fn hosting_state() -> State {
    let mut state = State::default();
    state.host(Some(hosted()));
    state
}

/// The kind 4 is invalid.
fn call(_: &State, variant: &mut Variant) -> v2::Request {
    let kind = variant.among(["0", "1", "2", "3", "-1"]);
    message!(v2::CallApplicationRequest { command: format!(r#"["{}",{kind}]"#, variant.name()) }).into()
}

fn query(_: &State, variant: &mut Variant) -> v2::Request {
    message!(v2::QueryApplicationRequest { query: format!(r#""{}""#, variant.name()) }).into()
}
