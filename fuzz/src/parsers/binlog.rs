//! The binary logs of MySQL and MariaDB: the events of transactions, and the values in their rows.

use crate::choices::Choices;
use quorate::fuzzing::binlog_records;
use quorate_net::worker::{Position, Record, WorkerError};
use serde_json::Value;

/// The bits of the first byte.
const MARIADB: u8 = 1;
const ONE_VALUE: u8 = 2;

/// The types of events.
const QUERY: u8 = 2;
const ROTATE: u8 = 4;
const FORMAT_DESCRIPTION: u8 = 15;
const XID: u8 = 16;
const TABLE_MAP: u8 = 19;
const WRITE_ROWS: u8 = 23;
const TRANSACTION_PAYLOAD: u8 = 40;
const HEARTBEATS: [u8; 2] = [27, 41];

/// The types of columns.
const JSON: u8 = 245;
const DECIMAL: u8 = 246;

const HEADER_BYTES: usize = 19;
const FIRST_OFFSET: u64 = 4;
/// The text of a JSON value has at most so many bytes for each that is stored: `\u0000` has six, and a number in three up to 25.
const JSON_GROWTH: usize = 16;

/// Reads a log. The first byte says whether it is MariaDB's (1), and whether the others are one value (2) or events.
///
/// An event is its type and a block with its body. A value is its column's type, a block with the column's metadata, and its bytes.
///
/// # Panics
/// When a line or a value does not have the form in `docs/guides/data-migration.md`, when reading on from a checkpoint gives other records, or
/// when a transaction that cannot be copied cannot be skipped.
pub fn run(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let form = choices.byte();
    let mut log = Log::new(form);

    if form & ONE_VALUE != 0 {
        return one_value(log, choices.byte(), choices.block(), choices.rest());
    }

    log.push_all(choices);
    transactions(&log);
}

struct Log {
    is_mariadb: bool,
    events: Vec<Vec<u8>>,
    /// The offset behind each event.
    ends: Vec<u64>,
}

impl Log {
    const fn new(form: u8) -> Self {
        Self { is_mariadb: form & MARIADB != 0, events: Vec::new(), ends: Vec::new() }
    }

    fn push(&mut self, kind: u8, body: &[u8]) {
        let size = (HEADER_BYTES + body.len()) as u32;
        let end = self.ends.last().map_or(FIRST_OFFSET, |end| *end) as u32 + size;

        // A time, the type, a server's id, the size, the end, and flags.
        let header = [&[0; 4][..], &[kind], &[0; 4], &size.to_le_bytes(), &end.to_le_bytes(), &[0; 2]];
        self.events.push([&header.concat(), body].concat());
        self.ends.push(end.into());
    }

    fn push_all(&mut self, mut choices: Choices<'_>) {
        while !choices.is_empty() {
            let kind = choices.byte();
            let body = choices.block();
            // The reader takes these to its server, and the library reads a description.
            if !HEARTBEATS.contains(&kind) {
                self.push(kind, if kind == FORMAT_DESCRIPTION { &[] } else { body });
            }
        }
    }

    fn has(&self, kind: u8) -> bool {
        self.events.iter().any(|event| event[4] == kind)
    }

    /// Reads the events behind an offset.
    fn read(&self, offset: u64, skip: Option<String>) -> (Vec<Record>, Option<WorkerError>) {
        let first = self.ends.partition_point(|end| *end <= offset);
        let from = Position { log: "binlog.000001".to_owned(), offset, fingerprint: None };
        binlog_records(&self.events[first..], self.is_mariadb, from, skip)
    }
}

fn lines(record: &Record) -> impl Iterator<Item = Value> {
    let lines = record.bytes.split_inclusive(|byte| *byte == b'\n');
    lines.map(|line| {
        let line = line.strip_suffix(b"\n").expect("a line is whole");
        serde_json::from_slice(line).expect("a line is JSON")
    })
}

fn transactions(log: &Log) {
    let (records, error) = log.read(FIRST_OFFSET, None);
    for line in records.iter().flat_map(lines) {
        let images = (line["before"].is_object(), line["after"].is_object());
        match line["type"].as_str() {
            Some("insert") => assert_eq!(images, (false, true), "{line}"),
            Some("update") => assert_eq!(images, (true, true), "{line}"),
            Some("delete") => assert_eq!(images, (true, false), "{line}"),
            other => assert!(other == Some("statement") && !line["query"].is_null(), "{line}"),
        }
    }

    // The offsets here are those of one log, whose events are not packed.
    if log.has(ROTATE) || log.has(TRANSACTION_PAYLOAD) {
        return;
    }
    assert!(records.is_sorted_by(|one, next| one.end < next.end), "{records:?}");

    if let Some((first, later)) = records.split_first() {
        let (again, same_error) = log.read(first.end.offset, None);
        assert_eq!((&again[..], &same_error), (later, &error), "from the checkpoint at {}", first.end);
    }

    if let Some(WorkerError::Lasting(why)) = error {
        let at = records.last().map_or(FIRST_OFFSET, |record| record.end.offset);
        let (after, _) = log.read(at, Some(format!("binlog.000001:{at}")));
        let line = after.first().and_then(|record| lines(record).next());
        assert!(line.is_some_and(|line| line["type"] == "skipped"), "{why}, and skipping gives {after:?}");
    }
}

/// Reads a transaction that inserts into a table of one column.
fn one_value(mut log: Log, column: u8, metadata: &[u8], stored: &[u8]) {
    let metadata = &metadata[..metadata.len().min(2)];
    let id_and_flags = [0; 8];
    log.push(QUERY, &[&[0; 14][..], b"BEGIN"].concat());
    log.push(
        TABLE_MAP,
        &[&id_and_flags[..], b"\x01s\0\x01t\0", &[1, column, metadata.len() as u8], metadata, &[0]].concat(),
    );
    log.push(WRITE_ROWS, &[&id_and_flags[..], &[1, 1, 0], stored].concat());
    log.push(XID, &[0; 8]);

    let (records, error) = log.read(FIRST_OFFSET, None);
    assert_eq!(records.len(), usize::from(error.is_none()), "{error:?}");

    for line in records.iter().flat_map(lines) {
        match (column, metadata, line["after"]["@0"].as_str()) {
            (DECIMAL, &[precision, scale], Some(text)) => assert_decimal(text, precision, scale),
            (JSON, _, Some(text)) => {
                assert!(serde_json::from_str::<Value>(text).is_ok(), "{text} is no JSON");
                assert!(text.len() <= JSON_GROWTH * stored.len().max(1), "{} bytes are {text}", stored.len());
            }
            _ => {}
        }
    }
}

fn assert_decimal(text: &str, precision: u8, scale: u8) {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));

    let fits = whole.bytes().chain(fraction.bytes()).all(|letter| letter.is_ascii_digit())
        && fraction.len() == usize::from(scale)
        && whole.trim_start_matches('0').len() + fraction.len() <= usize::from(precision);
    assert!(fits, "{text} is no DECIMAL({precision}, {scale})");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_logs_of_real_servers_are_copied() {
        for (seed, part) in [
            ("mysql-numbers", r#""h":"-12345678901.500000""#),
            ("mysql-json", r#"{\"a\":[1,-70000,1.5,true,null,\"é\"],\"b\":{\"c\":18446744073709551615}}"#),
            ("mysql-texts", r#""c":"学校""#),
            ("mariadb-times", r#""b":"-838:59:58.500000""#),
            ("mariadb-compressed-columns", "abababab"),
            ("mariadb-compressed-events", "DROP TABLE"),
        ] {
            let input = std::fs::read(crate::corpus::folder("binlog").join(seed)).unwrap();
            let mut log = Log::new(input[0]);
            log.push_all(Choices::new(&input[1..]));

            let (records, error) = log.read(FIRST_OFFSET, None);
            let copied: String = records.iter().flat_map(lines).map(|line| line.to_string()).collect();
            assert!(error.is_none() && copied.contains(part), "{seed}: {error:?} after {copied}");
        }
    }
}
