//! Reads a binary log without a server, for the fuzzer.

use super::{Lines, Reader, charsets::Charsets};
use crate::mysql::{Collation, Flavor, Server};
use futures::FutureExt as _;
use mysql_async::binlog::{
    BinlogVersion,
    events::{Event, FormatDescriptionEvent},
};
use quorate_net::worker::{Position, Record, UnitError, WorkerError};
use quorate_proto::v1 as pb;

/// The collations of the character sets that the reader decodes without asking the server.
const COLLATIONS: [(usize, &str); 8] = [
    (33, "utf8mb3"),
    (35, "ucs2"),
    (45, "utf8mb4"),
    (54, "utf16"),
    (56, "utf16le"),
    (60, "utf32"),
    (63, "binary"),
    (255, "utf8mb4"),
];

/// The records that a worker makes of these events, and the error at which it stops. Each event is whole, and has no checksum.
///
/// # Panics
/// If an event is shorter than its header says.
#[must_use]
pub fn binlog_records(
    events: &[Vec<u8>],
    is_mariadb: bool,
    from: Position,
    skip: Option<String>,
) -> (Vec<Record>, Option<WorkerError>) {
    // No file has this name, so each attempt to open the log fails before it connects.
    let tls = pb::TlsUpstream { server: Some(Default::default()), ca: "\0".to_owned(), ..Default::default() };
    let server = Server::of(&pb::source_config::Upstream::MysqlTls(tls.into()), "").expect("it is a server");
    let collation = |(id, name): (usize, &str)| (id, Collation { name: name.into(), charset: name.into() });
    let charsets = Charsets::new(server.clone(), COLLATIONS.map(collation).into());
    let flavor = if is_mariadb { Flavor::MariaDb } else { Flavor::MySql };

    // An event ends two records at most, so the reader never waits.
    let (sender, mut receiver) = tokio::sync::mpsc::channel(2 * events.len() + 1);
    let mut reader = Reader::new(server, flavor, charsets, from, Lines::new(sender, skip));
    let description = FormatDescriptionEvent::new(BinlogVersion::Version4);
    let read = async {
        for event in events {
            reader.take(&Event::read(&description, &event[..]).map_err(WorkerError::from)?).await?;
        }
        Ok(())
    };

    let error =
        read.now_or_never().expect("the reader waits for nothing").err().map(UnitError::into_released);
    (std::iter::from_fn(|| receiver.try_recv().ok()?.ok()).collect(), error)
}
