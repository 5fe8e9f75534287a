//! The text of a value in MySQL's binary JSON, which can also hold decimals, times and binary data.

use super::{
    bytes::{Input, Parsed},
    decimal,
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use mysql_common::{
    binlog::{
        jsonb::{self, ComplexValue, Object, OpaqueValue, StorageFormat},
        time::MysqlTime,
    },
    constants::ColumnType,
    io::ParseBuf,
};
use serde_json::Value;
use std::{error::Error, io};

/// MySQL breaks a line of base64 after 76 characters, which encode this many bytes.
const BASE64_LINE_BYTES: usize = 57;
/// How deeply MySQL nests arrays and objects: `JSON_DOCUMENT_MAX_DEPTH`.
const DEPTH: usize = 100;
/// The least that a value takes in its array or object: its type, and its offset.
const ENTRY_BYTES: usize = 3;

type Written = Result<String, Box<dyn Error>>;

/// The value as text without spaces, with the keys of objects in order.
pub(super) fn text(bytes: &[u8]) -> Parsed<String> {
    // MySQL stores an empty value where a `NOT NULL` column was given NULL.
    if bytes.is_empty() {
        return Ok("null".to_owned());
    }

    let mut writer = Writer { unread: bytes.len() };
    writer.value(ParseBuf(bytes).parse(()), 0).map_err(|error| format!("its JSON is not understood: {error}"))
}

struct Writer {
    /// The bytes that no value has accounted for. Values are found by offsets: if they could share bytes, a few hundred bytes
    /// would make a text that fills any memory.
    unread: usize,
}

impl Writer {
    fn account(&mut self, bytes: usize) -> Result<(), &'static str> {
        self.unread = self.unread.checked_sub(bytes).ok_or("its values overlap")?;
        Ok(())
    }

    /// `depth`: the arrays and objects around the value.
    fn value(&mut self, value: io::Result<jsonb::Value<'_>>, depth: usize) -> Written {
        if depth > DEPTH {
            return Err(format!("it is nested deeper than {DEPTH}").into());
        }

        match value? {
            jsonb::Value::SmallArray(items) => self.array(items.iter(), depth + 1),
            jsonb::Value::LargeArray(items) => self.array(items.iter(), depth + 1),
            jsonb::Value::SmallObject(members) => self.object(&members, depth + 1),
            jsonb::Value::LargeObject(members) => self.object(&members, depth + 1),
            jsonb::Value::Opaque(value) => {
                self.account(value.data_raw().len())?;
                opaque(&value)
            }
            // Without an exponent, it would be taken for a decimal.
            jsonb::Value::F64(number) if (1e15..1e16).contains(&number.abs()) => Ok(format!("{number:e}")),
            scalar => {
                let scalar = Value::try_from(scalar)?;
                self.account(scalar.as_str().map_or(0, str::len))?;
                Ok(scalar.to_string())
            }
        }
    }

    fn array<'a>(
        &mut self,
        items: impl Iterator<Item = io::Result<jsonb::Value<'a>>>,
        depth: usize,
    ) -> Written {
        let mut texts = Vec::new();
        for item in items {
            self.account(ENTRY_BYTES)?;
            texts.push(self.value(item, depth)?);
        }
        Ok(format!("[{}]", texts.join(",")))
    }

    fn object<T: StorageFormat>(&mut self, members: &ComplexValue<'_, T, Object>, depth: usize) -> Written {
        let mut pairs = Vec::new();
        for member in members.iter() {
            let (key, value) = member?;
            self.account(ENTRY_BYTES + key.value_raw().len())?;
            pairs.push((str::from_utf8(key.value_raw())?.to_owned(), self.value(Ok(value), depth)?));
        }
        pairs.sort_unstable();

        let pairs =
            Vec::from_iter(pairs.into_iter().map(|(key, value)| format!("{}:{value}", Value::from(key))));
        Ok(format!("{{{}}}", pairs.join(",")))
    }
}

/// Formats an opaque value as `wrapper_to_string` in MySQL's `json_dom.cc` does.
fn opaque(value: &OpaqueValue<'_>) -> Written {
    let data = value.data_raw();
    let packed = || {
        let packed = i64::from_le_bytes(*data.first_chunk().ok_or("a time is cut short")?);
        // The library negates a negative time.
        if packed == i64::MIN { Err("a time is out of range") } else { Ok(packed) }
    };

    let text = match value.value_type() {
        ColumnType::MYSQL_TYPE_NEWDECIMAL => {
            let mut input = Input(data);
            let precision = input.byte()?.into();
            let scale = input.byte()?.into();
            return Ok(decimal::read(&mut input, precision, scale)?);
        }
        ColumnType::MYSQL_TYPE_DATE => MysqlTime::from_int64_date_packed(packed()?).to_string(),
        ColumnType::MYSQL_TYPE_TIME => format!("{:.6}", MysqlTime::from_int64_time_packed(packed()?)),
        ColumnType::MYSQL_TYPE_DATETIME | ColumnType::MYSQL_TYPE_TIMESTAMP => {
            format!("{:.6}", MysqlTime::from_int64_datetime_packed(packed()?))
        }
        ColumnType::MYSQL_TYPE_VAR_STRING => str::from_utf8(data)?.to_owned(),
        other => {
            let lines =
                Vec::from_iter(data.chunks(BASE64_LINE_BYTES).map(|line| BASE64_STANDARD.encode(line)));
            format!("base64:type{}:{}", other as u8, lines.join("\n"))
        }
    };
    Ok(Value::from(text).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Arrays inside each other. All `items` of one have the same offset.
    fn nested(depth: usize, items: u16) -> Vec<u8> {
        const SMALL_ARRAY: u8 = 2;
        let start = 4 + 3 * items;

        let mut array = vec![0, 0, 4, 0];
        for _ in 1..depth {
            let entries = [SMALL_ARRAY, start as u8, 0].repeat(items.into());
            array = [&items.to_le_bytes()[..], &(start + array.len() as u16).to_le_bytes(), &entries, &array]
                .concat();
        }
        [&[SMALL_ARRAY], &array[..]].concat()
    }

    #[test]
    fn arrays_are_nested_as_deeply_as_in_mysql() {
        assert_eq!(text(&nested(DEPTH, 1)), Ok("[".repeat(DEPTH) + &"]".repeat(DEPTH)));
        assert!(text(&nested(9_000, 1)).unwrap_err().contains("deeper than 100"));
    }

    /// As MySQL 9.6 has logged it.
    #[test]
    fn decimals_times_and_bytes_are_shown_as_in_mysql() {
        let stored = b"\x02\x05\x00\x3e\x00\x0f\x13\x00\x0f\x1c\x00\x0f\x26\x00\x0f\x30\x00\x0f\x3a\x00\xf6\x07\x0b\x02\
            \x7f\xff\xff\xf3\xcd\x0a\x08\x00\x00\x00\x00\x00\xba\xa5\x19\x0b\x08\xe0\x5e\xf8\xbd\x5f\xff\xff\
            \xff\x0c\x08\x00\x00\x00\x42\xa0\xba\xa5\x19\x0f\x02\xff\x00";
        assert_eq!(
            text(stored).unwrap(),
            r#"[-12.50,"2020-02-29","-10:01:02.500000","2020-02-29 10:01:02.000000","base64:type15:/wA="]"#
        );
    }

    #[test]
    fn values_that_share_bytes_are_refused() {
        assert!(text(&nested(12, 2)).unwrap_err().contains("overlap"));
    }

    #[test]
    fn a_time_that_has_no_negation_is_refused() {
        let time = [&[0x0f, 11, 8][..], &i64::MIN.to_le_bytes()].concat();
        assert!(text(&time).unwrap_err().contains("out of range"));
    }
}
