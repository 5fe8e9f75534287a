//! The variables of the session that has run a statement: the status variables of `Query_event` in MySQL's
//! `statement_events.h`, and those that MariaDB adds in `log_event.h`. The library's reader knows only MySQL's.

use super::bytes::{Input, Parsed};
use mysql_async::binlog::events::QueryEvent;

/// In the place of the number of schemas that a statement has changed: too many to list.
const TOO_MANY_SCHEMAS: u8 = 254;

/// What decides the effect of a statement that defines data. `None`: the event does not say.
#[derive(Clone, Debug, Default)]
pub(crate) struct Variables {
    pub(crate) flags: u64,
    pub(crate) sql_mode: u64,
    /// `auto_increment_increment` and `auto_increment_offset`.
    pub(crate) auto_increment: Option<(u64, u64)>,
    pub(crate) client_collation: Option<usize>,
    pub(crate) server_collation: Option<usize>,
    pub(crate) time_zone: Option<String>,
    /// Of the time at which the statement began.
    pub(crate) microseconds: u64,
    pub(crate) explicit_defaults_for_timestamp: Option<bool>,
}

impl Variables {
    pub(crate) fn of(event: &QueryEvent<'_>) -> Parsed<Self> {
        let mut input = Input(event.status_vars_raw());
        let mut variables = Self::default();

        while !input.is_empty() {
            match input.byte()? {
                0 => variables.flags = input.little_endian(4)?,
                1 => variables.sql_mode = input.little_endian(8)?,
                3 => variables.auto_increment = Some((input.little_endian(2)?, input.little_endian(2)?)),
                4 => {
                    variables.client_collation = Some(input.little_endian(2)? as usize);
                    let _of_connection = input.take(2)?;
                    variables.server_collation = Some(input.little_endian(2)? as usize);
                }
                5 => variables.time_zone = Some(String::from_utf8_lossy(input.string(1)?).into_owned()),
                13 | 128 => variables.microseconds = input.little_endian(3)?,
                16 => variables.explicit_defaults_for_timestamp = Some(input.byte()? != 0),

                // The catalog, the locale, the schema's collation, tables of an update, a size, the invoker, and schemas.
                6 => _ = input.string(1)?,
                7 | 8 => _ = input.take(2)?,
                9 => _ = input.take(8)?,
                10 => _ = input.take(4)?,
                11 => _ = (input.string(1)?, input.string(1)?),
                12 => {
                    let count = input.byte()?;
                    for _ in 0..if count == TOO_MANY_SCHEMAS { 0 } else { count } {
                        while input.byte()? != 0 {}
                    }
                }
                // Variables have no lengths, so a replica stops at the first that it does not know. New ones come last.
                _ => break,
            }
        }
        Ok(variables)
    }
}
