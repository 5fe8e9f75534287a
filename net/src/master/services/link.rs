//! A connection to the client port, as its calls see it.

use crate::master::quotas::CallerQuota;
use std::sync::{Arc, Mutex};

/// What is known of one connection.
#[derive(Debug)]
pub(crate) struct Link {
    /// The connection's caller: the user in its certificate, or nobody.
    pub(crate) quota: Arc<CallerQuota>,
    /// The digest of the last correct password on this connection.
    pub(crate) proven: Mutex<Vec<u8>>,
    pub(crate) has_tls: bool,
    /// The connection has no certificate, and its port then requires a password.
    pub(crate) needs_password: bool,
    /// The connection's certificate may be a master's, and so needs no user: a joining master asks for the members with it.
    pub(crate) may_be_master: bool,
    /// The hash of the certificate's key, if the certificate has a name such as those of enrolled nodes.
    pub(crate) node_key: Option<bytes::Bytes>,
    /// The connection's port serves only probes and metrics, to everybody.
    pub(crate) only_probes: bool,
}
