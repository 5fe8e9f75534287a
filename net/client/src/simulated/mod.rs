//! What joins hyper and tonic to madsim: sockets, timers and a channel. With these, a simulation sends the bytes that production
//! sends, through the same HTTP/2 and gRPC code.

mod channel;
pub(crate) mod clock;
mod socket;
mod timer;

pub use channel::Channel;
pub(crate) use channel::Settings;
pub use clock::lose_time;
pub use socket::{TcpStream, tear_packets};
pub use timer::Timer;
