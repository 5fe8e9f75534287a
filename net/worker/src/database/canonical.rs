//! Gives equal values equal bytes, whichever server has printed them, and in whichever width.

use super::layout::{Column, Kind};
use std::borrow::Cow;

impl Column {
    /// `bytes` are what a server gives for [`selected`](Self::selected).
    pub(super) fn canonical<'a>(&self, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        match self.kind {
            Kind::Number => without_filling(without_padding(bytes)).into(),
            // MariaDB has no negative zero, and writes some small numbers out where MySQL uses an exponent.
            Kind::Real if bytes == b"-0" => bytes[1..].into(),
            Kind::Real if let Some(number) = small_number(bytes) => number.to_string().into_bytes().into(),
            Kind::Printed if self.declared.starts_with("date") || self.declared.starts_with("time") => {
                let bytes = without_padding(bytes);
                bytes.strip_suffix(b" 00:00:00").unwrap_or(bytes).into()
            }
            _ => bytes.into(),
        }
    }
}

fn small_number(bytes: &[u8]) -> Option<f64> {
    str::from_utf8(bytes).ok()?.parse().ok().filter(|number: &f64| (1e-15..1.0).contains(&number.abs()))
}

/// A number or a time without the zeros that a wider type adds to its fraction.
fn without_padding(mut bytes: &[u8]) -> &[u8] {
    if bytes.contains(&b'.') {
        while let [rest @ .., b'0'] = bytes {
            bytes = rest;
        }
    }
    bytes.strip_suffix(b".").unwrap_or(bytes)
}

/// A number without the zeros of `ZEROFILL`.
fn without_filling(mut bytes: &[u8]) -> &[u8] {
    while let [b'0', b'0'..=b'9', ..] = bytes {
        bytes = &bytes[1..];
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_zeros_without_a_meaning_are_dropped() {
        for (printed, value) in
            [("100", "100"), ("100.00", "100"), ("0010.050", "10.05"), ("00.0", "0"), ("-0.10", "-0.1")]
        {
            assert_eq!(without_filling(without_padding(printed.as_bytes())), value.as_bytes());
        }
    }
}
