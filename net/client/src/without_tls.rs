//! Stands in for the module `tls` in a build without TLS, so that [`Credentials`](crate::Credentials) has the same fields in every build.

/// Without the feature `tls`, there is no connector.
#[derive(Clone, Debug)]
pub enum Connector {}

impl Connector {
    #[doc(hidden)]
    pub fn certificate_at(&self, _: &str) -> core::future::Ready<Result<(String, u64), String>> {
        match *self {}
    }

    pub(crate) const fn set_tcp_timeout(&mut self, _: core::time::Duration) {
        match *self {}
    }

    pub(crate) fn renewal(&self) -> impl Future<Output = ()> + use<> {
        core::future::pending()
    }
}

/// Without TLS, no certificate is refused.
pub(crate) const fn is_refused(_: &tonic::Status) -> bool {
    false
}
