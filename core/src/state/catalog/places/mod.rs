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
//! | `usage` | the sums over the replicas of a query node, and what the node needs from the reconciler |
//! | `copies` | the steps of one place: copies are made, loaded and released, and it enters and leaves the routes |
//! | `spread` | failure domains |
//! | `reconciler` | assigns replicas to query nodes, and moves them |
//! | `search` | the same at feature level 10 |
//! | `requests` | what users and query nodes ask for |
//! | `identity` | query nodes that restart and get their replicas back |
//! | `endings` | registering, deleting and replacing segments, and their garbage |
//! | `routes` | what readers and query nodes are told |

mod copies;
mod endings;
mod identity;
mod reconciler;
mod requests;
mod routes;
mod search;
mod spread;
mod table;
mod usage;

pub(crate) use copies::flushed;
pub(crate) use endings::{delete, end, forget_garbage, register, replace};
pub(crate) use identity::{await_return, predecessor, succeed};
pub(crate) use reconciler::{has_work, reconcile, start as start_reconciler, stop as stop_reconciler};
pub(crate) use requests::{
    discharge, drain, drop_load, drop_tenant, enlist, forget, load, release, report, restore,
};
pub(crate) use search::{is_due, search};
pub(crate) use table::Table;
