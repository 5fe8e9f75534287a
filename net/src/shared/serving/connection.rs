//! One accepted connection, with or without TLS. The connection is closed if its greeting is late, if its client reads nothing
//! for long, or if its certificate is no longer accepted.

use super::{authority::AuthorityRewriter, limit::Limit};
use crate::{
    shared::{
        limits::{GREETING_BYTES, GREETING_WITHIN, WRITE_STALL},
        listener::Socket,
        rt::{self, OwnedSemaphorePermit, Sleep},
    },
    tls::Admitted,
};
use std::{
    any::Any,
    io,
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// What the owner of a port keeps for as long as a connection lasts. Its type is erased, so that the server is compiled once.
pub(crate) type Ticket = Box<dyn Any + Send + Sync>;

/// A connection's share of the connection limits of its port and of its address. Dropping it frees both.
pub(super) struct Place {
    pub(super) from: SocketAddr,
    pub(super) _permit: OwnedSemaphorePermit,
    pub(super) ticket: Ticket,
}

pub(crate) struct Incoming {
    stream: Pin<Box<dyn Socket>>,
    /// The bytes that are still missing from the HTTP/2 preface, and its deadline.
    greeting: Option<(usize, Pin<Box<Sleep>>)>,
    /// The deadline of a write that waits.
    stall: Option<Pin<Box<Sleep>>>,
    authority: AuthorityRewriter,
    pub(super) from: SocketAddr,
    /// The TLS handshake has agreed on HTTP/2, or the port serves nothing else.
    pub(super) is_http2: bool,
    pub(crate) has_tls: bool,
    pub(crate) certificate: Option<Admitted>,
    place: Place,
}

impl Incoming {
    pub(super) fn new(stream: Pin<Box<dyn Socket>>, place: Place) -> Self {
        let greeting = Some((GREETING_BYTES, Box::pin(rt::sleep(GREETING_WITHIN))));
        Self {
            stream,
            greeting,
            stall: None,
            authority: AuthorityRewriter::default(),
            from: place.from,
            is_http2: false,
            has_tls: false,
            certificate: None,
            place,
        }
    }

    pub(super) fn with_only_http2(self) -> Self {
        Self { is_http2: true, ..self }
    }

    /// The ticket with which the connection was admitted, if it is a `T`.
    pub(crate) fn ticket<T: Any>(&self) -> Option<&T> {
        self.place.ticket.downcast_ref()
    }

    /// Polls a write, and fails it if it has made no progress for [`WRITE_STALL`].
    fn write<T>(
        &mut self,
        context: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut dyn Socket>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        self.certificate.as_mut().map(Admitted::check).transpose()?;

        if let Poll::Ready(written) = write(self.stream.as_mut(), context) {
            self.stall = None;
            return Poll::Ready(written);
        }

        ready!(self.stall.get_or_insert_with(|| Box::pin(rt::sleep(WRITE_STALL))).as_mut().poll(context));
        Limit::WriteStall.report(self.from);
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Incoming {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        self.certificate.as_mut().map(Admitted::check).transpose()?;

        // The socket comes first: the deadline may have passed while this process stood still.
        if self.stream.as_mut().poll_read(context, buffer)?.is_pending() {
            let Some((_, until)) = &mut self.greeting else { return Poll::Pending };
            ready!(until.as_mut().poll(context));
            let text = format!("its greeting did not come within {GREETING_WITHIN:?}");
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, text)));
        }

        let arrived = &mut buffer.filled_mut()[before..];
        self.authority.mend(arrived);
        self.greeting.take_if(|(left, _)| {
            *left = left.saturating_sub(arrived.len());
            *left == 0
        });
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Incoming {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |stream, context| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |stream, context| stream.poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write(context, |stream, context| stream.poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write(context, |stream, context| stream.poll_shutdown(context))
    }
}
