//! The error of a command, as its user sees it.

use super::{Format, note};
use crate::failure::{Failure, Kind};
use serde_json::json;

/// Prints a failure to stderr, as text or JSON.
pub(crate) fn print(failure: &Failure, format: Format) {
    if failure.kind == Kind::ReaderGone {
        return;
    }

    let text = match format {
        Format::Table => {
            let next = failure.next.as_deref().map(|next| format!("\nnext: {next}")).unwrap_or_default();
            format!("error: {}{next}", failure.message)
        }
        Format::Json => {
            let mut error = json!({ "kind": failure.kind.name(), "message": failure.message });
            if let (Some(next), Some(fields)) = (&failure.next, error.as_object_mut()) {
                fields.insert("next".to_owned(), json!(next));
            }
            if let Some(rejection) = &failure.rejection {
                error["rejection"] = serde_json::from_str(rejection).unwrap_or_else(|_| json!(rejection));
            }
            json!({ "error": error }).to_string()
        }
    };
    note(&text);
}
