//! Stands in for the module `tls` in a simulation without the feature `simulated-tls`. None of these types has a value.

pub(crate) use quorate_client::tls::Connector;

use quorate_client::rt::Notify;
use std::{
    io,
    sync::{Arc, atomic::AtomicU64},
};

#[derive(Clone, Debug)]
pub(crate) enum Tls {}

impl Tls {
    pub(crate) const fn ends(&self) -> i64 {
        match *self {}
    }

    pub(crate) const fn is_stale(&self) -> bool {
        match *self {}
    }
}

/// The TLS of one port.
#[derive(Clone, Debug)]
pub struct Acceptor {
    pub(crate) tls: Tls,
    pub(crate) refused: Arc<AtomicU64>,
}

impl Acceptor {
    pub(crate) const fn takes_passwords(&self) -> bool {
        match self.tls {}
    }

    pub(crate) const fn objection(&self, _: &Admitted) -> Option<String> {
        match self.tls {}
    }
}

#[derive(Debug)]
pub(crate) struct Admitted {
    pub(crate) distrusted: Arc<Notify>,
    tls: Tls,
}

impl Admitted {
    pub(crate) const fn user(&self) -> Option<&str> {
        match self.tls {}
    }

    pub(crate) const fn public_key(&self) -> Vec<u8> {
        match self.tls {}
    }

    pub(crate) const fn check(&mut self) -> io::Result<()> {
        match self.tls {}
    }
}
