//! Clients of etcd's API, over its real gRPC services, and the rules for what they are told.
//!
//! * [`connection`]: a client's connections, used as etcd's own client uses them.
//! * [`keys`], [`answers`]: calls on keys and leases, and their checks against the committed log.
//! * [`backups`]: backups, and what they must hold. [`defragment`]: what files must not hold.
//! * [`locks`], [`queue`]: contenders for a lock, and the rules of its queue.
//! * [`logins`], [`passwords`]: a user with passwords and tokens, and the rule of who is let in.
//! * [`members`]: members that are added by their URL, and announce themselves.

pub(super) mod answers;
mod backups;
pub(super) mod connection;
mod defragment;
mod keys;
mod locks;
pub(super) mod logins;
pub(super) mod members;
pub(super) mod passwords;
pub(super) mod queue;
