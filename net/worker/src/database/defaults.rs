//! Mends the defaults in what `SHOW CREATE TABLE` prints: a `FLOAT` has only six digits there, and an emoji may be a `?`.

use super::{
    layout::{Column, Kind, Layout},
    sql,
};
use mysql_async::{Conn, prelude::Queryable as _};
use quorate_migration::name::{TableName, quote};
use std::ops::Range;

const KEYWORD: &str = " DEFAULT ";

/// Where a definition has the default of a column, if that is a text or a number.
fn literal(definition: &str, column: &Column) -> Option<Range<usize>> {
    let beginning = format!("\n  {} ", quote(&column.name));
    let line_start = definition.find(&beginning)? + beginning.len();
    let line = definition[line_start..].lines().next()?;
    let (before, rest) = line.split_once(KEYWORD).filter(|(before, _)| !before.contains('\''))?;

    // A quote in a text is doubled.
    let mut is_in_text = false;
    let length = rest.find(|letter| {
        is_in_text ^= letter == '\'';
        !is_in_text && matches!(letter, ' ' | ',')
    });
    let text = &rest[..length.unwrap_or(rest.len())];

    let start = line_start + before.len() + KEYWORD.len();
    (text.starts_with('\'') || sql::is_number(text.as_bytes())).then_some(start..start + text.len())
}

/// The definition of a table with its defaults as the server has them.
pub(super) async fn exact(
    connection: &mut Conn,
    table: &TableName,
    layout: &Layout,
    mut definition: String,
) -> mysql_async::Result<String> {
    for column in layout.stored() {
        let Some(place) = literal(&definition, column) else { continue };
        let is_float = column.declared.starts_with("float");
        let may_hide = matches!(column.kind, Kind::Text(_))
            && column.declared.contains("char")
            && definition[place.clone()].contains('?');
        if !is_float && !may_hide {
            continue;
        }

        let name = quote(&column.name);
        let widening = if is_float { " + 0e0" } else { "" };
        // An empty table has no row to ask. MariaDB answers for the first of these, and MySQL for the second.
        let rows = [
            format!("(SELECT 1) AS one LEFT JOIN (SELECT {name} FROM {table} LIMIT 1) AS own ON TRUE"),
            format!("(SELECT {name}, COUNT(*) FROM {table} WHERE FALSE) AS own"),
        ];

        let mut value: Option<Vec<u8>> = None;
        for row in rows {
            if value.is_none() {
                value = connection
                    .query_first(format!("SELECT DEFAULT({name}){widening} FROM {row}"))
                    .await?
                    .flatten();
            }
        }
        let Some(value) = value else { continue };

        match column.charset() {
            Some(charset) => definition.replace_range(place, &sql::hex_string(charset, &value)),
            None if sql::is_number(&value) => {
                definition.replace_range(place, &String::from_utf8_lossy(&value));
            }
            None => {}
        }
    }
    Ok(definition)
}
