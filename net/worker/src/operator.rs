//! What an operator does beside a running worker: checks sources and tasks, compares tables, and gives orders.
//!
//! These calls connect to the servers themselves, so they need the passwords that otherwise only workers get.

pub use crate::{
    compat::with_order,
    config::GTID_NEEDS_DATABASE,
    database::{CutOver, Finding, TableReport, Target, Verdict, check, is_own_variable, is_word, verify},
    mysql::Server,
};
