//! The keys of records, as text that people can read and that sorts numbers by value.

use core::borrow::Borrow;

mod private {
    #[allow(unreachable_pub, reason = "it keeps other crates from implementing `Key`")]
    pub trait Sealed {}
}

/// A type that can identify a [`Record`](crate::Record): `String`, `u32`, `u64`, a pair of keys, or `()` for a table
/// with one record.
///
/// Numbers sort by value. Strings sort by their bytes, with `%` written as `%25` and `/` as `%2F`. Pairs with the same
/// first part are adjacent, in the order of their second parts.
pub trait Key: Borrow<Self::Borrowed> + Sized + private::Sealed {
    /// How a key is passed: `str` for `String`, and otherwise the type itself.
    type Borrowed: ?Sized;

    #[doc(hidden)]
    fn write(key: &Self::Borrowed, text: &mut String);

    #[doc(hidden)]
    fn read(parts: &mut dyn Iterator<Item = &str>) -> Option<Self>;
}

impl private::Sealed for String {}
impl private::Sealed for u32 {}
impl private::Sealed for u64 {}
impl private::Sealed for () {}
impl<A: Key, B: Key> private::Sealed for (A, B) {}

impl Key for String {
    type Borrowed = str;

    /// A slash separates the parts of a pair, so it is escaped as in a URL.
    fn write(key: &str, text: &mut String) {
        for letter in key.chars() {
            match letter {
                '%' => text.push_str("%25"),
                '/' => text.push_str("%2F"),
                other => text.push(other),
            }
        }
    }

    fn read(parts: &mut dyn Iterator<Item = &str>) -> Option<Self> {
        Some(parts.next()?.replace("%2F", "/").replace("%25", "%"))
    }
}

impl Key for u32 {
    type Borrowed = Self;

    fn write(key: &Self, text: &mut String) {
        u64::write(&u64::from(*key), text);
    }

    fn read(parts: &mut dyn Iterator<Item = &str>) -> Option<Self> {
        parts.next()?.parse().ok()
    }
}

impl Key for u64 {
    type Borrowed = Self;

    fn write(key: &Self, text: &mut String) {
        text.push_str(&format!("{key:020}"));
    }

    fn read(parts: &mut dyn Iterator<Item = &str>) -> Option<Self> {
        parts.next()?.parse().ok()
    }
}

impl Key for () {
    type Borrowed = Self;

    fn write((): &Self, _: &mut String) {}

    fn read(parts: &mut dyn Iterator<Item = &str>) -> Option<Self> {
        parts.next()?.is_empty().then_some(())
    }
}

impl<A: Key, B: Key> Key for (A, B) {
    type Borrowed = Self;

    fn write((first, second): &Self, text: &mut String) {
        A::write(first.borrow(), text);
        text.push('/');
        B::write(second.borrow(), text);
    }

    fn read(parts: &mut dyn Iterator<Item = &str>) -> Option<Self> {
        Some((A::read(parts)?, B::read(parts)?))
    }
}

/// Reads a whole key.
pub(crate) fn parse<K: Key>(text: &str) -> Option<K> {
    let mut parts = text.split('/');
    K::read(&mut parts).filter(|_| parts.next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text<K: Key>(key: &K) -> String {
        let mut text = String::new();
        K::write(key.borrow(), &mut text);
        text
    }

    fn strings() -> Vec<String> {
        let letters = ["", "a", "/", "%", "2F", "25", ".", "-", "é"];
        letters.iter().flat_map(|one| letters.map(|two| format!("{one}{two}"))).collect()
    }

    #[test]
    fn every_key_reads_back() {
        for first in strings() {
            for second in strings() {
                let key = ((first.clone(), u32::MAX), (second, ()));
                assert_eq!(parse(&text(&key)), Some(key));
            }
        }
        assert_eq!(parse::<String>("a/b"), None);
        assert_eq!(parse::<u32>(&text(&u64::MAX)), None);
    }

    #[test]
    fn numbers_sort_by_value_and_pairs_stay_together() {
        assert!([0, 9, 10, u64::MAX].map(|number| text(&number)).is_sorted());

        let firsts = std::collections::BTreeSet::from_iter(strings());
        let mut pairs = Vec::from_iter(firsts.iter().flat_map(|it| [(it.clone(), 10), (it.clone(), 9_u32)]));
        pairs.sort_by_key(text);
        assert!(pairs.chunks(2).all(|two| two[0].0 == two[1].0 && two[0].1 == 9));
    }
}
