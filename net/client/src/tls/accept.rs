//! The server's side of a handshake: who is let in.

use super::{
    Material, Tls, TlsError,
    issuers::is_renewal,
    names::{common_name, hosts, is_for},
};
use crate::rt::Notify;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::{
    io,
    sync::{Arc, atomic::AtomicU64},
};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

/// What a client has to show at a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// Nothing, as at a port without TLS.
    Nothing,
    /// A certificate of the authorities, or else a password with each call.
    CertificateOrPassword,
    /// A certificate of the authorities.
    Certificate,
    /// A certificate with one of these common names.
    CommonName(Vec<String>),
    /// A certificate that is valid for one of these hosts.
    Host(Vec<String>),
}

/// The TLS of one port.
#[derive(Clone, Debug)]
pub struct Acceptor {
    #[doc(hidden)]
    pub tls: Tls,
    #[doc(hidden)]
    pub demand: ClientAuth,
    /// Handshakes that have failed.
    #[doc(hidden)]
    pub refused: Arc<AtomicU64>,
}

/// The certificate with which a client was let in.
#[derive(Debug)]
#[doc(hidden)]
pub struct Admitted {
    /// Empty if the certificate has none.
    pub common_name: String,
    /// Notified when the certificate's authority is removed: the connection has little time left, and should take no more calls.
    pub distrusted: Arc<Notify>,
    chain: Vec<CertificateDer<'static>>,
    /// The time of the handshake. Later checks are made as of this time.
    at: UnixTime,
    /// The latest generation of the files that has accepted the certificate.
    by: Arc<Material>,
    tls: Tls,
}

impl Tls {
    /// Makes the acceptor of a port.
    ///
    /// # Errors
    /// The files lack the server's certificate, or the authorities that `demand` needs.
    pub fn acceptor(&self, demand: ClientAuth) -> Result<Acceptor, TlsError> {
        let material = self.current();
        if material.servers.is_none() {
            return Err(TlsError::new("a port with TLS needs a certificate and its key".to_owned()));
        }
        if !material.verifier.offer_client_auth() && demand != ClientAuth::Nothing {
            return Err(TlsError::new(
                "certificates of clients cannot be checked without that of their authority".to_owned(),
            ));
        }

        Ok(Acceptor { tls: self.clone(), demand, refused: Arc::default() })
    }
}

impl Acceptor {
    /// Performs the handshake, and returns the client's certificate if it showed one. The caller must set a timeout.
    #[doc(hidden)]
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<(TlsStream<S>, Option<Admitted>)> {
        let by = self.tls.current();
        let required = !matches!(self.demand, ClientAuth::Nothing | ClientAuth::CertificateOrPassword);
        let servers = by.servers.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        let config = Arc::clone(if required { &servers.required } else { &servers.optional });

        let stream = match TlsAcceptor::from(config).accept(stream).into_fallible().await {
            Ok(stream) => stream,
            Err((error, mut stream)) => {
                // To close with unread bytes would reset the connection, and the client would not get the alert.
                let _ = (stream.shutdown().await, tokio::io::copy(&mut stream, &mut tokio::io::sink()).await);
                return Err(error);
            }
        };

        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let name = chain.first().map(|own| common_name(own).unwrap_or_default());
        Ok((
            stream,
            name.map(|common_name| Admitted {
                common_name,
                distrusted: Arc::default(),
                chain,
                at: UnixTime::now(),
                by,
                tls: self.tls.clone(),
            }),
        ))
    }

    /// Whether a client without a certificate must show a password in its place.
    #[doc(hidden)]
    pub fn takes_passwords(&self) -> bool {
        self.demand == ClientAuth::CertificateOrPassword
    }

    /// Makes the port serve clients without TLS too, as etcd does where one address has both schemes.
    #[must_use]
    pub fn optional(self) -> Self {
        Self { tls: Tls { is_optional: true, ..self.tls }, ..self }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn is_optional(&self) -> bool {
        self.tls.is_optional
    }

    /// Why a valid certificate is not good for this port.
    #[doc(hidden)]
    pub fn objection(&self, client: &Admitted) -> Option<String> {
        let has = |host: &String| is_for(&client.chain[0], host, self.tls.shared.options.matches_names_as_go);
        let wanted = match &self.demand {
            ClientAuth::CommonName(names) if !names.contains(&client.common_name) => names,
            ClientAuth::Host(hosts) if !hosts.iter().any(has) => hosts,
            _ => return None,
        };
        Some(format!(
            "this port is only for {}, and the certificate is that of {:?}",
            wanted.join(" or "),
            client.common_name
        ))
    }
}

impl Admitted {
    /// The user that the certificate logs in. `None`: at its port, [none does](Tls::without_logins).
    pub fn user(&self) -> Option<&str> {
        self.tls.names_users.then_some(&self.common_name)
    }

    /// The certificate's public key, without its algorithm.
    pub fn public_key(&self) -> Vec<u8> {
        let parsed = x509_parser::parse_x509_certificate(&self.chain[0]);
        parsed.map(|(_, it)| it.public_key().subject_public_key.data.to_vec()).unwrap_or_default()
    }

    /// The DNS names and addresses from one of which the client must call. Empty: it may call from anywhere.
    pub fn bound_to(&self) -> Vec<String> {
        if self.tls.shared.options.checks_client_address { hosts(&self.chain[0]) } else { Vec::new() }
    }

    /// Fails once the certificate is revoked, or its authority is gone from the files. Expiry ends no connection: the client
    /// has renewed its certificate long before, and would lose calls.
    pub fn check(&mut self) -> io::Result<()> {
        if self.by.replaced.get().is_none() {
            return Ok(());
        }

        let newer = self.tls.current();
        if let Err(objection) = newer.verifier.verify_client_cert(&self.chain[0], &self.chain[1..], self.at)
            && !is_renewal(&objection)
        {
            self.distrusted.notify_one();
            return self.by.tolerate(objection);
        }
        self.by = newer;
        Ok(())
    }
}
