//! Decodes text as editors save it: UTF-8 with or without a byte order mark, and UTF-16.

/// Decodes the text of a file.
///
/// # Errors
/// The line with another encoding, and what to do.
pub(crate) fn decode(bytes: &[u8]) -> Result<String, String> {
    let from_utf16_bytes = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
        let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
        text.ok_or_else(|| "the file is not valid UTF-16: save it as UTF-8".to_owned())
    };

    match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => from_utf8_bytes(rest),
        [0xFF, 0xFE, rest @ ..] => from_utf16_bytes(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => from_utf16_bytes(rest, u16::from_be_bytes),
        // UTF-16 without a byte order mark: a file of settings begins with a character that UTF-8 encodes without a zero byte.
        [1..=255, 0, ..] => from_utf16_bytes(bytes, u16::from_le_bytes),
        [0, 1..=255, ..] => from_utf16_bytes(bytes, u16::from_be_bytes),
        _ => from_utf8_bytes(bytes),
    }
}

fn from_utf8_bytes(bytes: &[u8]) -> Result<String, String> {
    String::from_utf8(bytes.to_vec()).map_err(|error| {
        let before = &bytes[..error.utf8_error().valid_up_to()];
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        format!("line {line} is not in UTF-8: save the file in that encoding")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_however_an_editor_saved_it() {
        let text = "name = \"k\u{f6}ln\"\n";
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xEF\xBB\xBF", text.as_bytes()].concat(),
            [b"\xFF\xFE", &little[..]].concat(),
            [b"\xFE\xFF", &big[..]].concat(),
            little,
            big,
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:?}");
        }
        assert_eq!(decode(b""), Ok(String::new()));
        let why = decode(b"a = 1\nname = \"k\xF6ln\"\n").unwrap_err();
        assert!(why.starts_with("line 2 is not in UTF-8"), "{why}");
    }
}
