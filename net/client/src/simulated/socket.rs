//! madsim's TCP stream, corrected where it differs from a real one.

use crate::rt::random;
use madsim::task::NodeId;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    io,
    pin::Pin,
    task::{Context, Poll, Waker, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

thread_local! {
    /// One in this many packets is torn; 0 = none. A simulation has a thread of its own.
    static TORN_ONE_IN: Cell<u64> = const { Cell::new(0) };
    /// The machines whose new connections break, each with the most bytes that such a connection receives.
    static BREAKING: RefCell<BTreeMap<NodeId, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// Tears one in so many packets of all connections from now on; 0 = none. Only the first bytes of a torn packet arrive, and its
/// connection is reset.
pub fn tear_packets(one_in: u64) {
    TORN_ONE_IN.set(one_in);
}

/// Resets each connection that the calling machine opens from now on, after it has received at most so many bytes. `None` ends that.
pub fn break_connections(after_bytes: Option<u64>) {
    let machine = madsim::plugin::node();
    BREAKING.with_borrow_mut(|breaking| match after_bytes {
        Some(most) => breaking.insert(machine, most),
        None => breaking.remove(&machine),
    });
}

/// A simulated connection. Its end reaches the other side only over a link that works, so a machine that is cut off, or has lost
/// its power, falls silent.
#[derive(Debug)]
pub struct TcpStream {
    stream: madsim::net::TcpStream,
    /// The next packet. madsim sends one for each flush, even an empty one, and HTTP/2 flushes after each packet that it reads.
    unsent: Vec<u8>,
    is_reset: bool,
    /// How many more bytes it receives before it is reset. `None`: any number.
    left: Option<usize>,
}

impl From<madsim::net::TcpStream> for TcpStream {
    fn from(stream: madsim::net::TcpStream) -> Self {
        Self { stream, unsent: Vec::new(), is_reset: false, left: None }
    }
}

impl TcpStream {
    pub(crate) async fn connect(address: &str) -> io::Result<Self> {
        let mut stream = Self::from(madsim::net::TcpStream::connect(address).await?);

        let most = BREAKING.with_borrow(|breaking| breaking.get(&madsim::plugin::node()).copied());
        stream.left = most.map(|most| (random() % most) as usize);
        Ok(stream)
    }

    #[cfg_attr(
        not(feature = "simulated-tls"),
        expect(dead_code, reason = "only TLS opens its own connections")
    )]
    pub(crate) fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        self.stream.set_nodelay(nodelay)
    }

    fn send_packet(&mut self) {
        let context = &mut Context::from_waker(Waker::noop());
        let _buffered = Pin::new(&mut self.stream).poll_write(context, &self.unsent);
        self.unsent.clear();

        // The only error says that the other side is gone. A real machine learns that from a packet, and so does this one.
        let _sent = Pin::new(&mut self.stream).poll_flush(context);
    }

    fn check_open(&self) -> io::Result<()> {
        if self.is_reset { Err(io::ErrorKind::ConnectionReset.into()) } else { Ok(()) }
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
        self.check_open()?;
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;

        let arrived = buffer.filled().len() - before;
        match self.left {
            Some(left) if arrived > left => {
                // At least one byte, because a read of none would be an orderly end.
                buffer.set_filled(before + left + 1);
                self.is_reset = true;
            }
            Some(left) => self.left = Some(left - arrived),
            None => {}
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_open()?;
        self.unsent.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.unsent.is_empty() {
            let one_in = TORN_ONE_IN.get();
            if one_in > 0 && random().is_multiple_of(one_in) {
                let arriving = random() as usize % self.unsent.len();
                self.unsent.truncate(arriving);
                self.is_reset = true;
            }
            self.send_packet();
        }
        Poll::Ready(self.check_open())
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(context)
    }
}
