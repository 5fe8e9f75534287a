//! The rewriting of `:authority` in the bytes of HTTP/2. The judge is the library that reads these bytes in a master.

use super::pieces;
use crate::choices::Choices;
use quorate_net::fuzzing::with_mended_authorities;
use std::{
    collections::BTreeMap,
    io,
    pin::{Pin, pin},
    task::{Context, Poll, Waker},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The preface of a connection, and empty settings.
const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const FRAME_HEAD_BYTES: usize = 9;
const RST_STREAM: u8 = 3;
const GOAWAY: u8 = 7;

/// Rewrites what a client sends. The first byte says how that is cut into pieces; below 128, a greeting is put in front.
///
/// # Panics
/// When the pieces matter, when a request changes in more than an authority that may be a URL, or when a valid connection breaks.
pub fn run(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let cut = choices.byte();
    let sent = [if cut < 128 { GREETING } else { &[] }, choices.rest()].concat();

    let mended = with_mended_authorities(&[&sent]);
    assert!(mended == with_mended_authorities(&pieces(&sent, cut)), "the pieces matter");
    if mended == sent {
        return;
    }

    let before = Served::of(&sent);
    let after = Served::of(&mended);
    assert!(after.is_valid || !before.is_valid, "a valid connection is broken: {before:?}, {after:?}");
    assert!(!before.is_valid || before.requests.keys().eq(after.requests.keys()), "{before:?}, {after:?}");

    for (stream, (authority, rest)) in &before.requests {
        let Some((new_authority, new_rest)) = after.requests.get(stream) else { continue };
        assert_eq!(rest, new_rest, "stream {stream}");
        assert!(
            authority == new_authority || authority.starts_with("http"),
            "the valid authority {authority} has become {new_authority}"
        );
    }
}

/// What a server makes of all that a client has sent.
#[derive(Debug, Default)]
struct Served {
    /// The authority and all the rest of each request, by its stream.
    requests: BTreeMap<u32, (String, String)>,
    /// Whether the server has refused nothing.
    is_valid: bool,
}

impl Served {
    fn of(sent: &[u8]) -> Self {
        let mut context = Context::from_waker(Waker::noop());
        let mut written = Vec::new();
        let socket = Socket { unread: sent, written: &mut written };
        let Poll::Ready(Ok(mut connection)) = pin!(h2::server::handshake(socket)).poll(&mut context) else {
            return Self::default();
        };

        // A request that is dropped would be reset.
        let mut accepted = Vec::new();
        while let Poll::Ready(Some(Ok(request))) = connection.poll_accept(&mut context) {
            accepted.push(request);
        }
        drop(connection);

        let mut requests = BTreeMap::new();
        for (request, response) in &accepted {
            let uri = request.uri();
            let authority = uri.authority().map(ToString::to_string).unwrap_or_default();
            let rest = (request.method(), uri.scheme(), uri.path_and_query(), request.headers());
            requests.insert(response.stream_id().as_u32(), (authority, format!("{rest:?}")));
        }
        Self { requests, is_valid: !has_refusal(&written) }
    }
}

fn has_refusal(mut frames: &[u8]) -> bool {
    while let Some((&[high, middle, low, kind, ..], rest)) = frames.split_first_chunk::<FRAME_HEAD_BYTES>() {
        if [RST_STREAM, GOAWAY].contains(&kind) {
            return true;
        }
        frames = &rest[u32::from_be_bytes([0, high, middle, low]) as usize..];
    }
    false
}

/// A connection in memory, whose client has sent everything and stays.
struct Socket<'a> {
    unread: &'a [u8],
    written: &'a mut Vec<u8>,
}

impl AsyncRead for Socket<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            return Poll::Pending;
        }

        let (read, rest) = self.unread.split_at(self.unread.len().min(into.remaining()));
        into.put_slice(read);
        self.unread = rest;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket<'_> {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.written.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_calls_of_old_etcd_clients_are_served_only_when_they_are_mended() {
        for seed in ["etcd-3.4-url", "etcd-3.4-https-url", "etcd-3.5.0-list"] {
            let input = std::fs::read(crate::corpus::folder("authority").join(seed)).unwrap();
            let sent = [GREETING, &input[1..]].concat();

            assert!(Served::of(&sent).requests.is_empty(), "{seed}");
            let mended = Served::of(&with_mended_authorities(&[&sent]));
            assert!(mended.is_valid && mended.requests.len() == 2, "{seed}: {mended:?}");
        }
    }
}
