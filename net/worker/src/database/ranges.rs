//! Queries for the rows of a table in the order of a key.

use super::{
    layout::Column,
    sql::{self, is_plain_literal},
};
use mysql_async::{Row, Value};
use quorate_migration::{
    error::{Error, Outcome},
    name::{TableName, quote},
    servers::Key,
};

/// The rows above one key and up to another.
#[derive(Clone, Copy, Default)]
pub(super) struct Range<'a> {
    pub(super) after: Option<&'a Key>,
    pub(super) up_to: Option<&'a Key>,
}

/// A `SELECT` of these expressions, in the order of `key` if it has columns.
pub(super) fn select(
    expressions: &[String],
    table: &TableName,
    key: &[&Column],
    range: Range<'_>,
) -> Outcome<String> {
    let mut query = format!("SELECT {} FROM {table} WHERE TRUE", expressions.join(", "));

    for (bound, sign, last_sign) in [(range.after, ">", ">"), (range.up_to, "<", "<=")] {
        let Some(values) = bound else { continue };
        // A key may come from the target's records.
        let no_key = || Error::Permanent(format!("{values:?} is no key of {table}"));
        if values.len() != key.len() || !values.iter().all(|value| is_plain_literal(value)) {
            return Err(no_key());
        }

        // Servers use an index for this form, but not always for a comparison of rows.
        let mut parts = key.iter().map(|column| quote(&column.name)).zip(values).rev();
        let (name, value) = parts.next().ok_or_else(no_key)?;
        let mut condition = format!("{name} {last_sign} {value}");
        for (name, value) in parts {
            condition = format!("{name} {sign} {value} OR {name} = {value} AND ({condition})");
        }
        query += &format!(" AND ({condition})");
    }

    if !key.is_empty() {
        query += &format!(" ORDER BY {}", Vec::from_iter(key.iter().map(|it| quote(&it.name))).join(", "));
    }
    Ok(query)
}

/// A value of the text protocol. `None` is NULL.
pub(super) fn bytes_at(row: &Row, place: usize) -> Option<&[u8]> {
    if let Some(Value::Bytes(bytes)) = row.as_ref(place) { Some(bytes) } else { None }
}

/// The key of a row that has what [`Column::selected`] gives for each of `columns`.
pub(super) fn key_of(row: &Row, columns: &[&Column], key: &[&Column]) -> Key {
    let value = |part: &&Column| {
        let place = columns.iter().position(|column| column.name == part.name).expect("the key is selected");
        let bytes = bytes_at(row, place).unwrap_or_default();
        part.charset()
            .map_or_else(|| String::from_utf8_lossy(bytes).into_owned(), |it| sql::hex_string(it, bytes))
    };
    key.iter().map(value).collect()
}
