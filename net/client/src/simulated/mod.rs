//! What joins hyper and tonic to madsim: sockets, timers, a channel, and the files of certificates. With these, a simulation sends the bytes that production
//! sends, through the same HTTP/2 and gRPC code.

mod channel;
pub(crate) mod clock;
pub(crate) mod files;
mod socket;
mod timer;

pub use channel::Channel;
pub(crate) use channel::Settings;
pub use clock::lose_time;
pub use files::write_file;
pub use socket::{TcpStream, break_connections, tear_packets};
pub use timer::Timer;
