//! What joins hyper and tonic to madsim: sockets, timers and a channel. With these, a simulation sends the bytes that production
//! sends, through the same HTTP/2 and gRPC code.

mod channel;
mod socket;
mod timer;

pub use channel::Channel;
pub use socket::TcpStream;
pub use timer::Timer;
