//! Which query node holds which flushed segment, and what is left of segments that have ended.
//!
//! At any index of the log, each row of a loaded collection is in exactly one segment of its routes: one that a writer serves, or one
//! whose place is routed. A segment enters the routes in the entry in which what it stands for leaves them. A copy leaves its route
//! before its node is told to release it, and a node refuses a read of a segment that it lacks. So a reader with older routes gets
//! all rows once, or has to look again.
//!
//! | file | what |
//! |---|---|
//! | `table` | the records, and the indexes over them |
//! | `copies` | the steps of one place: copies are made, loaded and released, and it enters and leaves the routes |
//! | `search` | what the leader has done by itself: places for segments that lack some, and balance |
//! | `requests` | what users and query nodes ask for |
//! | `endings` | deleting and replacing segments, and their garbage |
//! | `routes` | what readers and query nodes are told |

mod copies;
mod endings;
mod requests;
mod routes;
mod search;
mod table;

pub(crate) use copies::flushed;
pub(crate) use endings::{delete, end, forget_garbage, replace};
pub(crate) use requests::{
    discharge, drain, drop_load, drop_tenant, enlist, forget, load, release, report, restore,
};
pub(crate) use search::{forget_position, is_due, search};
pub(crate) use table::Table;
