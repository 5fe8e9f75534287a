//! What a recorder gets that was written for [`Input`] alone.

use quorate_core::{Input, contract::NodeInput};
use std::borrow::Cow;

/// The released input that has the same effect on a node of feature level 9, which lowers a request of `quorate.v2` in the same way.
pub(super) fn released_input(input: &NodeInput) -> Cow<'_, Input> {
    if let NodeInput::Released(input) = input {
        return Cow::Borrowed(input);
    }

    if let NodeInput::Request(key, caller, request) = input
        && let Ok(Some(request)) = request.to_released()
    {
        let request = Box::new(request);
        return Cow::Owned(match caller.clone() {
            Some(caller) => Input::RequestAs { key: *key, caller, request },
            None => Input::Request { key: *key, request },
        });
    }

    // The outputs that follow need a step to belong to.
    tracing::warn!(
        "the recorder lacks `full_input`, and cannot take this input: its tape replays only up to here"
    );
    Cow::Owned(Input::Deadline)
}
