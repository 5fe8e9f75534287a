//! The rules by which a database is loaded into another, and then kept in step with it.
//!
//! This crate does no IO, and has no clock and no runtime. [`run`] is a state machine that the compiler makes of an `async`
//! function: it advances only when one of its calls to [`Servers`](servers::Servers) is answered. Quorate's worker answers them
//! with real servers. The simulator answers them with models, and may kill or freeze the run at each.
//!
//! It holds at all times, whichever runs were killed or frozen, that
//!
//! * each row in the target is as the source had it at the checkpoint's position;
//! * once the load is done, the target has all rows of that position.
//!
//! The crate is a part of the program `quorate`, and may change in any release.

pub mod cascades;
pub mod case;
pub mod error;
pub mod fit;
pub mod gate;
pub mod gtid;
pub mod limits;
mod load;
pub mod name;
pub mod openapi;
pub mod options;
pub mod order;
pub mod pattern;
pub mod position;
pub mod progress;
pub mod record;
pub mod rules;
mod scope;
pub mod servers;
pub mod statement;
pub mod subtask;
mod sync;
pub mod task;
mod warned;
mod writer;

pub use writer::{cut_over, fence};

use error::{Error, Outcome};
use servers::{Report, Servers};
use subtask::{Mode, Subtask};
use writer::Writer;

/// Runs a subtask from where its target says that it is. Only a task of the mode `full` ends without an error. The future may be
/// dropped at any time.
///
/// # Errors
/// Why the subtask pauses.
pub async fn run<S: Servers>(servers: &S, subtask: &Subtask) -> Outcome {
    let mut snapshots = 1;
    loop {
        // Each try claims the target anew, because lanes of the one before may still be committing.
        match run_once(servers, subtask).await {
            Err(Error::Redefined(_)) if snapshots < limits::SNAPSHOTS => snapshots += 1,
            result => return result,
        }
    }
}

async fn run_once<S: Servers>(servers: &S, subtask: &Subtask) -> Outcome {
    let mut writer = Writer::claim(servers, subtask.epoch, subtask.has_begun).await?;
    warned::require_resumed(servers, &mut writer).await?;
    scope::require_tables(subtask, &mut writer).await?;
    scope::adopt(servers, subtask, &mut writer).await?;
    case::review(&subtask.rules, &mut writer).await?;

    let is_new = writer.checkpoint.position.is_none();
    if is_new && subtask.mode == Mode::Incremental {
        load::omit(servers, subtask, &mut writer).await?;
    } else if is_new || writer.checkpoint.is_loading {
        servers.report(Report::Preparing);
        load::load(servers, subtask, &mut writer).await?;
    }

    servers.report(Report::Reached(writer.checkpoint.position.clone().expect("the subtask has begun")));
    servers.report(Report::Loaded);
    if subtask.mode == Mode::Full { Ok(()) } else { sync::follow(servers, subtask, &mut writer, None).await }
}
