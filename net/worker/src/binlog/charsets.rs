//! Turns the text of any character set into Unicode.
//!
//! The tables of a server differ from those of any standard in some characters. So the server is asked for each character, once.

use super::{
    value::{binary, hex, hex_digits},
    variables::Variables,
};
use crate::{
    Outcome,
    mysql::{Collation, Server},
};
use mysql_async::Row;
use quorate_net::worker::WorkerError;
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};

/// Characters that one query asks for.
const ASKED_CHARACTERS: usize = 1_000;

/// How the server converts the characters of one collation to Unicode.
#[derive(Default)]
struct Characters {
    /// By the bytes of each character. `None`: Unicode has no such character.
    known: HashMap<Vec<u8>, Option<char>>,
    /// Whether every ASCII byte is known to mean the same character as in ASCII.
    has_ascii: bool,
}

/// Decodes the texts of one server.
pub(crate) struct Charsets {
    server: Server,
    collations: HashMap<usize, Collation>,
    /// By collation: `latin2_czech_cs` has other characters than the rest of `latin2`.
    characters: HashMap<usize, Characters>,
}

impl Charsets {
    pub(super) async fn of(server: &Server) -> Outcome<Self> {
        Ok(Self::new(server.clone(), server.collations().await?))
    }

    pub(super) fn new(server: Server, collations: HashMap<usize, Collation>) -> Self {
        Self { server, collations, characters: HashMap::new() }
    }

    pub(crate) fn collation(&self, id: usize) -> Option<&Collation> {
        self.collations.get(&id)
    }

    /// Decodes a statement, which is in the character set of the client that has sent it.
    pub(crate) async fn decode_statement(&mut self, variables: &Variables, text: &[u8]) -> Outcome<Value> {
        match variables.client_collation {
            Some(collation) => self.decode(collation, text).await,
            None => Ok(binary(text)),
        }
    }

    /// Decodes bytes in the collation `id` to text, or to their hexadecimal form if text would lose any of them.
    pub(super) async fn decode(&mut self, id: usize, bytes: &[u8]) -> Outcome<Value> {
        let Some(collation) = self.collations.get(&id) else { return Ok(hex(bytes)) };

        let text = match collation.charset.as_str() {
            "binary" | "utf8" | "utf8mb3" | "utf8mb4" => return Ok(binary(bytes)),
            "utf16" => units(bytes, u16::from_be_bytes).and_then(|it| String::from_utf16(&it).ok()),
            "utf16le" => units(bytes, u16::from_le_bytes).and_then(|it| String::from_utf16(&it).ok()),
            "ucs2" => units(bytes, |it| u16::from_be_bytes(it).into()).and_then(code_points),
            "utf32" => units(bytes, u32::from_be_bytes).and_then(code_points),
            _ => self.characters.entry(id).or_default().decode(&self.server, collation, bytes).await?,
        };
        Ok(text.map_or_else(|| hex(bytes), Value::String))
    }
}

fn units<const SIZE: usize, T>(bytes: &[u8], unit: fn([u8; SIZE]) -> T) -> Option<Vec<T>> {
    let (units, rest) = bytes.as_chunks();
    rest.is_empty().then(|| units.iter().copied().map(unit).collect())
}

fn code_points(numbers: Vec<u32>) -> Option<String> {
    numbers.into_iter().map(char::from_u32).collect()
}

/// Cuts a text into its characters. A wrong cut gives bytes that the server does not take for one character.
fn split<'a>(charset: &'a str, mut bytes: &'a [u8]) -> impl Iterator<Item = &'a [u8]> + Clone {
    std::iter::from_fn(move || {
        let size = match (charset, bytes) {
            (_, []) => return None,
            ("gb18030", [0x81..=0xfe, b'0'..=b'9', ..]) => 4,
            ("ujis" | "eucjpms", [0x8f, ..]) => 3,
            ("sjis" | "cp932", [0x81..=0x9f | 0xe0..=0xfc, ..])
            | ("big5" | "euckr" | "gb2312" | "gbk" | "gb18030" | "ujis" | "eucjpms", [0x81..=0xfe, ..]) => 2,
            _ => 1,
        };
        bytes.split_off(..size.min(bytes.len()))
    })
}

impl Characters {
    async fn decode(
        &mut self,
        server: &Server,
        collation: &Collation,
        bytes: &[u8],
    ) -> Outcome<Option<String>> {
        if self.known.is_empty() {
            let every_byte = Vec::from_iter(0..=u8::MAX);
            self.learn(server, collation, &Vec::from_iter(every_byte.chunks(1))).await?;
            self.has_ascii = (0..0x80).all(|byte| self.known[&[byte][..]] == Some(byte.into()));
        }

        if self.has_ascii && bytes.is_ascii() {
            return Ok(String::from_utf8(bytes.to_vec()).ok());
        }

        let characters = split(&collation.charset, bytes);
        let new = BTreeSet::from_iter(characters.clone().filter(|it| !self.known.contains_key(*it)));
        for some in Vec::from_iter(new).chunks(ASKED_CHARACTERS) {
            self.learn(server, collation, some).await?;
        }
        Ok(characters.map(|it| self.known[it]).collect())
    }

    /// Asks the server for the code points of these characters, and remembers them.
    async fn learn(&mut self, server: &Server, collation: &Collation, characters: &[&[u8]]) -> Outcome {
        let Collation { name, charset } = collation;
        // Both names become part of the query.
        if !name.bytes().chain(charset.bytes()).all(|letter| letter.is_ascii_alphanumeric() || letter == b'_')
        {
            return Err(WorkerError::Lasting(format!("the server has a collation {name:?} of {charset:?}")));
        }

        let convert = |it: &&[u8]| {
            format!("HEX(CONVERT(CONVERT(x'{}' USING {charset}) COLLATE {name} USING utf32))", hex_digits(it))
        };
        let query = format!("SELECT {}", Vec::from_iter(characters.iter().map(convert)).join(", "));
        let row: Option<Row> = server.ask(&query).await?.pop();

        for (place, bytes) in characters.iter().enumerate() {
            let digits = row.as_ref().and_then(|row| row.get_opt::<String, _>(place)?.ok());
            let number = digits.filter(|it| it.len() == 8).and_then(|it| u32::from_str_radix(&it, 16).ok());

            // The server answers `?` or U+FFFD for a character that it cannot convert.
            let is_lost = |it: &char| (*it == '?' && *bytes != b"?") || *it == char::REPLACEMENT_CHARACTER;
            self.known.insert(bytes.to_vec(), number.and_then(char::from_u32).filter(|it| !is_lost(it)));
        }
        Ok(())
    }
}
