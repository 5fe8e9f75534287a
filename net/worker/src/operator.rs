//! What an operator does beside a running worker: checks sources and tasks, compares tables, and gives orders.
//!
//! These calls connect to the servers themselves, so they need the passwords that otherwise only workers get.

pub use crate::{
    config::{GTID_NEEDS_DATABASE, with_order},
    database::{Finding, TableReport, Target, check, is_own_variable, is_word, verify},
    mysql::Server,
};
