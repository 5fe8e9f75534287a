//! Begins TLS on an accepted connection, and tells a client that is refused why.

use super::{
    connection::{Incoming, Place},
    http::{self, Handler, PortLimits},
};
use crate::{
    shared::{limits::GREETING_WITHIN, listener::Socket, rt, serving::pages::turned_away},
    tls::{
        Acceptor,
        words::{self, Side},
    },
};
use futures::future::ready;
use std::{io, pin::Pin, sync::atomic::Ordering::Relaxed};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tonic::Status;

/// The first byte of TLS (RFC 8446, section 5.1).
const HANDSHAKE: u8 = 22;

/// Returns the connection after its handshake. `None`: the client has left, is late, or is refused, which is logged.
pub(super) async fn secure(stream: Pin<Box<dyn Socket>>, place: Place, tls: &Acceptor) -> Option<Incoming> {
    let from = place.from;
    let greeted = rt::timeout(GREETING_WITHIN, Box::pin(handshake(stream, place, tls))).await?;

    greeted.unwrap_or_else(|error| {
        let why = words::of_handshake(&error, Side::Client).unwrap_or_else(|| error.to_string());
        tls.refused.fetch_add(1, Relaxed);
        tracing::warn!(%from, %why, "a client's TLS is refused");
        None
    })
}

/// Makes the TLS handshake. `None`: the client has left without sending anything, as TCP probes do.
async fn handshake(
    stream: Pin<Box<dyn Socket>>,
    place: Place,
    tls: &Acceptor,
) -> io::Result<Option<Incoming>> {
    // The buffer holds only the first byte: larger reads pass it by.
    let mut stream = BufReader::with_capacity(1, stream);
    let Ok(&[first]) = stream.fill_buf().await else { return Ok(None) };
    if first != HANDSHAKE && tls.is_optional() {
        return Ok(Some(Incoming::new(Box::pin(stream), place)));
    }
    if first != HANDSHAKE {
        let why = "this port speaks TLS: use https://, with the certificate of the cluster's authority (--cacert, or tls.ca)";
        return Err(turn_away(Incoming::new(Box::pin(stream), place), why.to_owned()));
    }

    let (stream, certificate) = tls.accept(stream).await?;
    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
    let objection = certificate.as_ref().and_then(|it| tls.objection(it));
    // A simulated machine has no resolver, and no simulated port binds its clients.
    #[cfg(not(madsim))]
    let objection = match (objection, &certificate) {
        (None, Some(shown)) => super::origin::objection(shown.bound_to(), place.from.ip()).await,
        (objection, _) => objection,
    };

    let mut stream = Incoming::new(Box::pin(stream), place);
    stream.has_tls = true;
    stream.is_http2 = is_http2;
    stream.certificate = certificate;
    match objection {
        Some(why) => Err(turn_away(stream, why)),
        None => Ok(Some(stream)),
    }
}

/// Serves a refused connection for a moment, and answers each call with the reason. Returns the reason as an error.
fn turn_away(stream: Incoming, why: String) -> io::Error {
    let status = Status::failed_precondition(&why);
    let handler = Handler::new(move |request| ready(turned_away(request.headers(), status.clone())));

    rt::spawn(rt::timeout(GREETING_WITHIN, http::connection(stream, PortLimits::CLIENTS, handler)));
    io::Error::other(why)
}
