//! Checks the requests for a user's application, as far as that is possible without the application.

use super::{LogCommand, field::Checked};
use crate::{limits::APPLICATION_VALUE_BYTES, refuse::invalid};
use quorate_proto::{message, v2};

/// The longest name of an application.
const NAME_BYTES: usize = 64;

fn check(name: &str, field: &str, json: &str) -> Checked<()> {
    if name.len() > NAME_BYTES {
        return Err(invalid(format!(
            "application has {} bytes: a name has at most {NAME_BYTES}",
            name.len()
        )));
    }

    match json.len() {
        0 => Err(invalid(format!(
            "{field} is missing: it must be JSON in the form that the application defines"
        ))),
        1..=APPLICATION_VALUE_BYTES => Ok(()),
        size => Err(invalid(format!("{field} has {size} bytes: {APPLICATION_VALUE_BYTES} is the limit"))),
    }
}

/// The request's id is in the entry's header, and the leader adds the user.
pub(super) fn call(request: &v2::CallApplicationRequest) -> Checked<LogCommand> {
    check(&request.application, "command", &request.command)?;

    let request = Box::new(message!(v2::CallApplicationRequest {
        application: request.application.clone(),
        command: request.command.clone()
    }));
    Ok(LogCommand::CallApplication { request, user: String::new() })
}

pub(super) fn query(request: &v2::QueryApplicationRequest) -> Checked<()> {
    check(&request.application, "query", &request.query)
}
