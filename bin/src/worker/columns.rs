//! The values of a row in a binary log, as JSON.

use super::Outcome;
use mysql_async::{
    Column, Value as Sql,
    binlog::row::BinlogRow,
    consts::{ColumnFlags, ColumnType::*},
};
use quorate_net::worker::Trouble;
use serde_json::{Value, json};

const MICROSECONDS: u32 = 1_000_000;

pub(super) fn columns(row: BinlogRow) -> Outcome<Value> {
    let columns = row.columns();
    let each = columns
        .iter()
        .zip(row.unwrap())
        .map(|(column, it)| Ok((column.name_str().into_owned(), value(column, Sql::try_from(it)?)?)));
    each.collect::<Outcome<_>>().map(Value::Object)
}

fn value(column: &Column, value: Sql) -> Outcome<Value> {
    let fraction = |micros: u32| if micros == 0 { String::new() } else { format!(".{micros:06}") };
    let number = |sum: u64, byte: &u8| sum << 8 | u64::from(*byte);
    Ok(match (value, column.column_type()) {
        (Sql::NULL, _) => Value::Null,
        // The library reads the three bytes without their sign.
        (Sql::Int(it), MYSQL_TYPE_INT24) if !column.flags().contains(ColumnFlags::UNSIGNED_FLAG) => (it << 40 >> 40).into(),
        (Sql::Int(it), _) => it.into(),
        (Sql::UInt(it), _) => it.into(),
        (Sql::Float(it), _) => it.into(),
        (Sql::Double(it), _) => it.into(),
        (Sql::Bytes(bytes), MYSQL_TYPE_BIT) => bytes.iter().fold(0, number).into(),
        (Sql::Bytes(bytes), MYSQL_TYPE_SET) => bytes.iter().rev().fold(0, number).into(),
        // Years begin with 1901.
        (Sql::Bytes(bytes), MYSQL_TYPE_YEAR) if bytes == b"1900" => "0000".into(),
        (Sql::Bytes(bytes), _) => String::from_utf8(bytes).map_or_else(
            |error| json!({ "hex": String::from_iter(error.as_bytes().iter().map(|byte| format!("{byte:02x}"))) }),
            Value::String,
        ),
        (Sql::Date(year, month, day, ..), MYSQL_TYPE_DATE | MYSQL_TYPE_NEWDATE) => format!("{year:04}-{month:02}-{day:02}").into(),
        (Sql::Date(year, month, day, hour, minute, second, micros), _) => {
            format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{}", fraction(micros)).into()
        }
        // What the library makes of a negative TIME(1) or TIME(2) with a fraction.
        (Sql::Time(.., MICROSECONDS..), _) => {
            let (table, name) = (column.table_str(), column.name_str());
            return Err(Trouble::Lasting(format!("{table}.{name} has a negative time with a fraction, which cannot be read")));
        }
        (Sql::Time(is_negative, days, hours, minutes, seconds, micros), _) => {
            let (sign, hours) = (if is_negative { "-" } else { "" }, days * 24 + u32::from(hours));
            format!("{sign}{hours:02}:{minutes:02}:{seconds:02}{}", fraction(micros)).into()
        }
    })
}
