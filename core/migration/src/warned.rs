//! Keeps a subtask paused at a warning of its target until an operator resumes it. The statement has run, so another worker
//! would not meet the warning again.

use crate::{
    error::{Error, Outcome, excerpt},
    fit::Warning,
    record,
    servers::{Servers, Session},
    statement::{Dialect, Statement},
    writer::Writer,
};
use serde::{Deserialize, Serialize};

const RECORD: &str = "warning";
/// What the name of the record begins with that says that an operator was told about a column.
const CAVEATS: &str = "caveat/";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Warned {
    /// See [`Servers::resumed`].
    resumed: u64,
    why: String,
}

/// Looks at the warnings of the statement that was just run. Returns the error with which the run must end, if any.
pub(crate) async fn note<S: Servers>(
    servers: &S,
    writer: &mut Writer<S>,
    statement: &str,
) -> Outcome<Option<Error>> {
    let warnings = writer.session().warnings();
    let Some(warning) = Warning::about_definition(&warnings) else { return Ok(None) };

    pause(servers, writer, &format!("with the {warning}"), statement).await.map(Some)
}

/// The same for a statement that an earlier run has sent, and whose warnings are lost with that run.
pub(crate) async fn note_lost<S: Servers>(
    servers: &S,
    writer: &mut Writer<S>,
    statement: &str,
    context: Option<&S::Context>,
) -> Outcome<Option<Error>> {
    if !Statement::parse(statement, "", Dialect::default()).may_only_warn(context.is_none_or(S::is_strict)) {
        return Ok(None);
    }
    pause(servers, writer, "that may change values, and its warnings are lost with a worker", statement)
        .await
        .map(Some)
}

/// Adds the caveats that are new to the open transaction. Returns the error with which the run must end after its commit.
pub(crate) async fn note_caveats<S: Servers>(
    servers: &S,
    session: &mut S::Session,
) -> Outcome<Option<Error>> {
    let mut new = Vec::new();
    for (column, why) in session.caveats() {
        let name = format!("{CAVEATS}{column}");
        if session.record(&name, false).await?.is_none() {
            session.set_record(&name, Some(&record::encode(&why))).await?;
            new.push(format!("{column} {why}"));
        }
    }
    if new.is_empty() {
        return Ok(None);
    }

    let warned =
        Warned { resumed: servers.resumed(), why: format!("{}; resume to accept that", new.join("; ")) };
    session.set_record(RECORD, Some(&record::encode(&warned))).await?;
    Ok(Some(Error::Permanent(warned.why)))
}

async fn pause<S: Servers>(
    servers: &S,
    writer: &mut Writer<S>,
    how: &str,
    statement: &str,
) -> Outcome<Error> {
    let why = format!(
        "the target has run a statement {how}; resume, and run `quorate task verify`: {}",
        excerpt(statement)
    );
    let warned = Warned { resumed: servers.resumed(), why };
    writer.save_record(RECORD, Some(&record::encode(&warned))).await?;
    Ok(Error::Permanent(warned.why))
}

/// Fails if nobody has resumed the subtask since its last warning.
pub(crate) async fn require_resumed<S: Servers>(servers: &S, writer: &mut Writer<S>) -> Outcome {
    let Some(text) = writer.session().record(RECORD, false).await? else { return Ok(()) };
    let Warned { resumed, why } = record::decode(&text)?;

    if resumed == servers.resumed() {
        Err(Error::Permanent(why))
    } else {
        writer.save_record(RECORD, None).await
    }
}
