//! Stores the results of searches, with their commits, as JSON lines. Files from several machines can be
//! merged, filtered and rendered as an HTML page.

mod chart;
mod commit;
mod file;
mod keep;
mod merge;
mod page;
mod record;
mod timestamp;
mod view;

pub use commit::{Commit, UNKNOWN, parse as parse_commit};
pub use file::{ResultFile, read, write};
pub(crate) use keep::records_by_rule;
pub use keep::{FinishedSearch, records};
pub use merge::{Bounds, FAILURES_MAX, Merged, SEARCHES_MAX, merge};
pub use page::page;
pub use record::{Failing, Origin, Record, Search, VERSION};
pub use timestamp::Timestamp;
pub use view::{CommitRow, GroupRow, Query, View};
