//! One value of a row. docs/guides/data-migration.md has the JSON of each type; the layouts are those of MySQL's `field.cc` and `my_time.cc`.

use super::{
    bytes::{Input, Parsed, inflate},
    decimal, jsonb,
    table::{Column, Layout},
};
use serde_json::{Value, json};
use std::{borrow::Cow, fmt::Write as _};

/// The collation of `BINARY`, `VARBINARY` and `BLOB`.
const BINARY: usize = 63;

/// A value that may still be in the character set of its column.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cell<'a> {
    Ready(Value),
    /// A finite `FLOAT`.
    Float(f32),
    Binary(Cow<'a, [u8]>),
    /// Without a collation, the log does not say what the bytes are.
    Text {
        collation: Option<usize>,
        bytes: Cow<'a, [u8]>,
    },
}

/// The JSON for bytes that are no text, or whose character set is not known.
pub(super) fn hex(bytes: &[u8]) -> Value {
    json!({ "hex": hex_digits(bytes) })
}

pub(crate) fn hex_digits(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut digits, byte| {
        _ = write!(digits, "{byte:02x}");
        digits
    })
}

/// The JSON for binary data: text if the bytes are UTF-8, and otherwise [`hex`].
pub(super) fn binary(bytes: &[u8]) -> Value {
    str::from_utf8(bytes).map_or_else(|_| hex(bytes), Value::from)
}

/// Reads the value of a column that is not NULL.
pub(super) fn read<'a>(column: &Column, input: &mut Input<'a>) -> Parsed<Cell<'a>> {
    let value = match column.layout {
        Layout::Integer { size } => integer(input.little_endian(size)?, size, column.is_unsigned),
        Layout::Float => {
            let number = f32::from_bits(input.little_endian(4)? as u32);
            return finite(number.into()).map(|_| Cell::Float(number));
        }
        Layout::Double => finite(f64::from_bits(input.little_endian(8)?))?.into(),
        Layout::Decimal { precision, scale } => decimal::read(input, precision, scale)?.into(),
        Layout::Bit { size } => input.big_endian(size)?.into(),
        Layout::Choice { size } => input.little_endian(size)?.into(),

        Layout::Year => match input.byte()? {
            0 => "0000".into(),
            year => (1900 + u32::from(year)).to_string().into(),
        },
        Layout::Date => {
            let packed = input.little_endian(3)?;
            date(packed >> 9, packed >> 5 & 15, packed & 31).into()
        }
        Layout::Time { decimals } => time(input, decimals)?.into(),
        Layout::DateTime { decimals } => date_time(input, decimals)?.into(),
        Layout::Timestamp { decimals } => {
            let seconds = input.big_endian(4)?;
            format!("{seconds}{}", read_fraction(input, decimals)?).into()
        }
        Layout::OldTimestamp => input.little_endian(4)?.into(),
        Layout::OldTime => {
            let digits = signed(input.little_endian(3)?, 3);
            format!("{}{}", if digits < 0 { "-" } else { "" }, decimal_clock(digits.unsigned_abs())).into()
        }
        Layout::OldDateTime => {
            let digits = input.little_endian(8)?;
            let day = digits / 1_000_000;
            format!(
                "{} {}",
                date(day / 10_000, day / 100 % 100, day % 100),
                decimal_clock(digits % 1_000_000)
            )
            .into()
        }

        Layout::Fixed { size } => {
            let mut bytes = Cow::from(input.string(if size < 256 { 1 } else { 2 })?);
            if column.collation == Some(BINARY) && bytes.len() < size {
                bytes.to_mut().resize(size, 0);
            }
            return Ok(string(column, bytes));
        }
        Layout::Varying { prefix, is_compressed } => {
            let bytes = match input.string(prefix)? {
                [0, plain @ ..] if is_compressed => plain.into(),
                packed @ [_, ..] if is_compressed => inflate(packed)?.into(),
                plain => plain.into(),
            };
            return Ok(string(column, bytes));
        }
        Layout::Geometry { prefix } => return Ok(Cell::Binary(input.string(prefix)?.into())),
        Layout::Json { prefix } => jsonb::text(input.string(prefix)?)?.into(),
    };
    Ok(Cell::Ready(value))
}

fn string<'a>(column: &Column, bytes: Cow<'a, [u8]>) -> Cell<'a> {
    match column.collation {
        Some(BINARY) => Cell::Binary(bytes),
        collation => Cell::Text { collation, bytes },
    }
}

/// Extends the sign of a number of `size` bytes.
const fn signed(bits: u64, size: usize) -> i64 {
    let unused = 64 - 8 * size;
    (bits << unused).cast_signed() >> unused
}

/// The JSON for an integer. It has both readings if they differ and the log does not say whether the column is signed.
fn integer(bits: u64, size: usize, is_unsigned: Option<bool>) -> Value {
    let signed = signed(bits, size);
    match is_unsigned {
        Some(false) => signed.into(),
        None if signed < 0 => json!({ "signed": signed, "unsigned": bits }),
        Some(true) | None => bits.into(),
    }
}

fn finite(number: f64) -> Parsed<f64> {
    if number.is_finite() { Ok(number) } else { Err("it is no finite number".to_owned()) }
}

fn date(year: u64, month: u64, day: u64) -> String {
    format!("{year:04}-{month:02}-{day:02}")
}

/// Formats a time of day from the decimal digits `HHMMSS`.
fn decimal_clock(digits: u64) -> String {
    format!("{:02}:{:02}:{:02}", digits / 10_000, digits / 100 % 100, digits % 100)
}

/// Formats a time of day from six bits each of seconds and minutes, with the hours above them.
fn packed_clock(bits: u64) -> String {
    format!("{:02}:{:02}:{:02}", bits >> 12, bits >> 6 & 63, bits & 63)
}

/// A fraction of a second has a byte for every two decimals.
fn fraction_size(decimals: u8) -> Parsed<usize> {
    if decimals > 6 {
        Err(format!("a time has {decimals} decimals"))
    } else {
        Ok(decimals.div_ceil(2).into())
    }
}

fn fraction(stored: u64, size: usize) -> String {
    if stored == 0 { String::new() } else { format!(".{:06}", stored * 100_u64.pow(3 - size as u32)) }
}

fn read_fraction(input: &mut Input<'_>, decimals: u8) -> Parsed<String> {
    let size = fraction_size(decimals)?;
    Ok(fraction(input.big_endian(size)?, size))
}

/// Reads a `TIME`. Clock and fraction are stored as one signed number, to which half of its range is added.
fn time(input: &mut Input<'_>, decimals: u8) -> Parsed<String> {
    let size = fraction_size(decimals)?;
    let fraction_bits = 8 * size;
    let number = input.big_endian(3 + size)?.cast_signed() - (0x80_0000 << fraction_bits);

    let sign = if number < 0 { "-" } else { "" };
    let bits = number.unsigned_abs();
    Ok(format!(
        "{sign}{}{}",
        packed_clock(bits >> fraction_bits),
        fraction(bits & ((1 << fraction_bits) - 1), size)
    ))
}

/// Reads a `DATETIME`: one bit that is set, 17 bits of year times 13 plus month, 5 of the day, and 17 of the clock.
fn date_time(input: &mut Input<'_>, decimals: u8) -> Parsed<String> {
    let bits = input.big_endian(5)?.checked_sub(1 << 39).ok_or("a date is negative")?;
    let months = bits >> 22;

    let day = date(months / 13, months % 13, bits >> 17 & 31);
    Ok(format!("{day} {}{}", packed_clock(bits & 0x1_ffff), read_fraction(input, decimals)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of a column about which the log says no more than its layout.
    fn value(layout: Layout, bytes: &[u8]) -> Value {
        let column = Column { name: String::new(), layout, is_unsigned: None, collation: None };
        let mut input = Input(bytes);
        let Ok(Cell::Ready(value)) = read(&column, &mut input) else { panic!("{layout:?} is not read") };

        assert!(input.is_empty());
        value
    }

    #[test]
    fn what_the_log_leaves_open_is_not_guessed() {
        assert_eq!(value(Layout::Integer { size: 1 }, &[127]), 127);
        assert_eq!(value(Layout::Integer { size: 1 }, &[255]), json!({ "signed": -1, "unsigned": 255 }));

        let text = Column {
            name: String::new(),
            layout: Layout::Fixed { size: 4 },
            is_unsigned: None,
            collation: None,
        };
        assert_eq!(
            read(&text, &mut Input(b"\x02O`")),
            Ok(Cell::Text { collation: None, bytes: b"O`".into() })
        );
    }

    /// No server that the tests run writes these.
    #[test]
    fn times_of_before_mysql_5_6_4_keep_their_sign_and_their_hours() {
        assert_eq!(value(Layout::OldTime, &(-8_385_959_i32).to_le_bytes()[..3]), "-838:59:59");
        assert_eq!(value(Layout::OldDateTime, &20_200_229_100_102_u64.to_le_bytes()), "2020-02-29 10:01:02");
    }
}
