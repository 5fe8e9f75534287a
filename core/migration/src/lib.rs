//! The rules by which a database is loaded into another, and then kept in step with it.

pub mod error;
pub mod gtid;
pub mod limits;
pub mod name;
pub mod openapi;
pub mod pattern;
pub mod position;
pub mod progress;
pub mod record;
pub mod rules;
pub mod servers;
pub mod statement;
pub mod subtask;
mod sync;
pub mod task;
mod writer;
