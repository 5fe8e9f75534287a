//! A `DECIMAL` as text: `decimal2bin` in MySQL's `decimal.cc` writes these bytes.
//!
//! The library trusts them: it panics at a scale above the precision, and prints a group of digits whatever its value is.

use super::bytes::{Input, Parsed};
use mysql_common::binlog::decimal::{Decimal, decimal_bin_size};
use std::iter::repeat_n;

/// The digits of a whole group.
const GROUP_DIGITS: usize = 9;
/// The bytes of a group, by the number of its digits.
const GROUP_BYTES: [usize; GROUP_DIGITS + 1] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];

pub(super) fn read(input: &mut Input<'_>, precision: usize, scale: usize) -> Parsed<String> {
    if scale > precision {
        return Err(format!("a decimal has {scale} of its {precision} digits behind the point"));
    }

    let bytes = input.take(decimal_bin_size(precision, scale))?;
    check_digits(bytes, precision - scale, scale)?;
    Ok(Decimal::read_bin(bytes, precision, scale, false).map_err(|error| error.to_string())?.to_string())
}

/// Checks that no group is too large for its digits. The short groups are the first and the last.
fn check_digits(bytes: &[u8], whole: usize, scale: usize) -> Parsed<()> {
    // The first bit is set in a number that is not negative, and a negative number has all bits inverted.
    let mask = if bytes.first().is_some_and(|first| *first < 0x80) { 0xff } else { 0 };
    let mut plain = Vec::from_iter(bytes.iter().map(|byte| byte ^ mask));
    if let Some(first) = plain.first_mut() {
        *first ^= 0x80;
    }

    let full = repeat_n(GROUP_DIGITS, whole / GROUP_DIGITS + scale / GROUP_DIGITS);
    let mut input = Input(&plain);
    for digits in [whole % GROUP_DIGITS].into_iter().chain(full).chain([scale % GROUP_DIGITS]) {
        let group = input.big_endian(GROUP_BYTES[digits])?;
        if group >= 10_u64.pow(digits as u32) {
            return Err(format!("a decimal has {group} in the place of {digits} digits"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The examples of `decimal.cc`.
    #[test]
    fn the_sign_and_all_groups_are_read() {
        let text = |bytes: &[u8]| read(&mut Input(bytes), 14, 4);
        assert_eq!(text(b"\x81\x0d\xfb\x38\xd2\x04\xd2").unwrap(), "1234567890.1234");
        assert_eq!(text(b"\x7e\xf2\x04\xc7\x2d\xfb\x2d").unwrap(), "-1234567890.1234");
    }

    #[test]
    fn the_largest_and_the_smallest_number_of_each_type_are_read() {
        for (whole, scale) in (1..=35).flat_map(|whole| (0..=30).map(move |scale| (whole, scale))) {
            let text = format!("{}.{}", "9".repeat(whole), "9".repeat(scale));
            for text in [text.trim_end_matches('.').to_owned(), format!("-{}", text.trim_end_matches('.'))] {
                let mut bytes = Vec::new();
                text.parse::<Decimal>().unwrap().write_bin(&mut bytes).unwrap();
                assert_eq!(read(&mut Input(&bytes), whole + scale, scale), Ok(text));
            }
        }
    }

    #[test]
    fn what_is_no_decimal_is_refused() {
        assert!(read(&mut Input(b"\x80"), 1, 2).unwrap_err().contains("2 of its 1 digits"));
        assert!(read(&mut Input(b"\x80\x64"), 4, 2).unwrap_err().contains("100 in the place of 2 digits"));
    }
}
