//! Accepts a bounded number of connections, and closes those that do not begin soon.
//!
//! The server checks regularly whether an HTTP/2 connection is alive, but only once HTTP/2 has begun on it. Without a deadline
//! a client could open connections, send nothing, and hold their descriptors forever.

use super::connection::{Incoming, Place, Ticket};
#[cfg(not(madsim))]
use super::descriptors::{connections, descriptors};
#[cfg(any(not(madsim), feature = "simulated-tls"))]
use super::handshake::secure;
use crate::shared::{
    listener::Accepted,
    rt::{Listener, Semaphore},
};
use futures::{Stream, StreamExt, future::ready};
use std::{io, net::SocketAddr, sync::Arc};

/// Decides whether a port takes one more connection from an address. `None`: it does not.
pub(crate) type Admission = Arc<dyn Fn(SocketAddr) -> Option<Ticket> + Send + Sync>;

/// The admission of a port that has no limit for each address.
pub(crate) fn everybody() -> Admission {
    Arc::new(|_| Some(Box::new(())))
}

/// The connections of a listener, after their handshakes. Connections over a limit are closed at once, so that their clients try
/// another master. So are those that `admission` refuses.
pub(crate) fn incoming(
    listener: Listener,
    admission: Admission,
) -> impl Stream<Item = io::Result<Incoming>> + Send {
    #[cfg(not(madsim))]
    let limit = connections(descriptors());
    #[cfg(madsim)]
    let limit = crate::shared::limits::CONNECTIONS;

    at_most(limit, listener, admission)
}

/// Like [`incoming`], with at most `limit` connections at a time.
fn at_most(
    limit: usize,
    listener: Listener,
    admission: Admission,
) -> impl Stream<Item = io::Result<Incoming>> + Send {
    let room = Arc::new(Semaphore::new(limit));
    let tls = listener.tls.clone();
    let begin = move |accepted: io::Result<Accepted>| {
        let room = Arc::clone(&room);
        let tls = tls.clone();
        let admission = Arc::clone(&admission);
        async move {
            let (stream, from) = accepted?;

            let ticket = admission(from);
            let (Ok(_permit), Some(ticket)) = (room.try_acquire_owned(), ticket) else {
                tracing::warn!(%from, limit, "one connection too many, in all or of its address, is closed");
                return Ok(None);
            };

            let place = Place { from, _permit, ticket };
            Ok(match tls {
                None => Some(Incoming::new(stream, place)),
                #[cfg(any(not(madsim), feature = "simulated-tls"))]
                Some(tls) => secure(stream, place, &tls).await,
            })
        }
    };

    // One more than the limit, so that a surplus connection is still seen and closed while all others are in their handshakes.
    listener
        .connections()
        .map(begin)
        .buffer_unordered(limit + 1)
        .filter_map(|it: io::Result<_>| ready(it.transpose()))
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;
    use crate::shared::rt;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
    };

    #[tokio::test]
    async fn one_connection_too_many_is_closed_and_there_is_room_when_another_ends() {
        let listener = Listener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.address().unwrap();
        let mut connections = Box::pin(at_most(2, listener, everybody()));
        let mut clients = Vec::new();
        let mut served = Vec::new();
        for _ in 0..2 {
            clients.push(TcpStream::connect(address).await.unwrap());
            served.push(connections.next().await.unwrap().unwrap());
        }
        let mut third = TcpStream::connect(address).await.unwrap();
        let mut fourth = TcpStream::connect(address).await.unwrap();
        // The third is accepted, and closed before the next one is accepted.
        assert!(rt::timeout(rt::Duration::from_millis(200), connections.next()).await.is_none());
        assert_eq!(third.read(&mut [0]).await.unwrap_or(0), 0);
        assert_eq!(fourth.read(&mut [0]).await.unwrap_or(0), 0);
        served.pop();
        clients.push(TcpStream::connect(address).await.unwrap());
        let mut last = connections.next().await.unwrap().unwrap();
        clients[2].write_all(b"x").await.unwrap();
        assert_eq!(last.read(&mut [0]).await.unwrap(), 1);
    }
}
