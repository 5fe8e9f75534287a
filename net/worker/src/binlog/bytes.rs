//! Reads the numbers and strings of an event, and unpacks what MariaDB has compressed.

use flate2::read::{DeflateDecoder, ZlibDecoder};
use std::io::Read as _;

/// The most that one event or value unpacks to: no server takes a larger packet.
const UNPACKED_BYTES: u64 = 1024 * 1024 * 1024;

/// The result of parsing. The error says why the bytes are not understood.
pub(super) type Parsed<T> = Result<T, String>;

/// What is left of an event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

impl<'a> Input<'a> {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn take(&mut self, length: usize) -> Parsed<&'a [u8]> {
        self.0.split_off(..length).ok_or_else(|| "the event ends too early".to_owned())
    }

    pub(super) fn byte(&mut self) -> Parsed<u8> {
        Ok(self.take(1)?[0])
    }

    /// Reads a number of up to eight bytes.
    pub(crate) fn little_endian(&mut self, length: usize) -> Parsed<u64> {
        Ok(self.take(length)?.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
    }

    pub(super) fn big_endian(&mut self, length: usize) -> Parsed<u64> {
        Ok(self.take(length)?.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
    }

    /// Reads a length-encoded integer.
    pub(super) fn packed(&mut self) -> Parsed<usize> {
        let number = match self.byte()? {
            small @ ..=250 => small.into(),
            252 => self.little_endian(2)?,
            253 => self.little_endian(3)?,
            254 => self.little_endian(8)?,
            other => return Err(format!("a number begins with the byte {other}")),
        };
        Ok(number as usize)
    }

    /// Reads a string whose length precedes it as a length-encoded integer.
    pub(super) fn packed_string(&mut self) -> Parsed<&'a [u8]> {
        let length = self.packed()?;
        self.take(length)
    }

    /// Reads a string whose length precedes it in `prefix` bytes.
    pub(super) fn string(&mut self, prefix: usize) -> Parsed<&'a [u8]> {
        let length = self.little_endian(prefix)?;
        self.take(length as usize)
    }
}

/// Unpacks the end of a compressed event, or the value of a `COMPRESSED` column.
///
/// The first byte has the method in its upper half, then a bit that says whether zlib's wrapper is left out, then the size of
/// the length that follows.
pub(super) fn inflate(packed: &[u8]) -> Parsed<Vec<u8>> {
    const ZLIB: u8 = 8;
    const NO_WRAPPER: u8 = 0b1000;

    let mut input = Input(packed);
    let head = input.byte()?;
    let length = input.big_endian((head & 0b111).into())?;
    if head >> 4 != ZLIB || length > UNPACKED_BYTES {
        return Err(format!("{length} bytes are compressed with method {}, and not with zlib", head >> 4));
    }

    let mut bytes = Vec::new();
    let read = if head & NO_WRAPPER == 0 {
        ZlibDecoder::new(input.0).take(length + 1).read_to_end(&mut bytes)
    } else {
        DeflateDecoder::new(input.0).take(length + 1).read_to_end(&mut bytes)
    };

    match read {
        Ok(read) if read as u64 == length => Ok(bytes),
        Ok(read) => Err(format!("compressed data has {read} bytes, and says {length}")),
        Err(error) => Err(format!("compressed data is damaged: {error}")),
    }
}
