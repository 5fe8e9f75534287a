//! madsim's TCP stream, corrected where it differs from a real one.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, Waker},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A simulated connection. Its end reaches the other side only over a link that works, so a machine that is cut off, or has lost
/// its power, falls silent.
#[derive(Debug)]
pub struct TcpStream {
    stream: madsim::net::TcpStream,
    /// madsim sends a packet for each flush, even an empty one, and HTTP/2 flushes after each packet that it reads.
    has_unsent_bytes: bool,
}

impl From<madsim::net::TcpStream> for TcpStream {
    fn from(stream: madsim::net::TcpStream) -> Self {
        Self { stream, has_unsent_bytes: false }
    }
}

impl TcpStream {
    fn send_packet(&mut self) {
        // The only error says that the other side is gone. A real machine learns that from a packet, and so does this one.
        let _sent = Pin::new(&mut self.stream).poll_flush(&mut Context::from_waker(Waker::noop()));
    }
}

impl Drop for TcpStream {
    /// Sends a last packet: the other side reads the end of the stream only after that has arrived.
    fn drop(&mut self) {
        self.send_packet();
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.has_unsent_bytes = true;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.has_unsent_bytes) {
            self.send_packet();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(context)
    }
}
