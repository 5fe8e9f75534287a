//! Reads what the command line needs to issue and to renew certificates.

use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

/// The certificates in the bytes of a PEM file, each as DER, up to the first that is damaged.
///
/// It takes the files that TLS takes: the marks and zeros of other encodings are dropped, and the blanks around lines.
#[must_use]
pub fn all_in(pem: &[u8]) -> Vec<Vec<u8>> {
    let ascii: String =
        pem.iter().filter(|byte| (1..128).contains(*byte)).map(|byte| char::from(*byte)).collect();
    let text = Vec::from_iter(ascii.split(['\r', '\n']).map(str::trim)).join("\n");

    CertificateDer::pem_slice_iter(text.as_bytes()).map_while(Result::ok).map(|der| der.to_vec()).collect()
}

/// One attribute of a certificate's subject, such as its organisation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attribute {
    /// The object identifier of its type.
    pub oid: Vec<u64>,
    /// `None`: it is neither ASCII nor UTF-8.
    pub text: Option<String>,
}

/// The names in a certificate, but for its DNS names and IP addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    /// The attributes of its subject, in their order.
    pub subject: Vec<Attribute>,
    /// Its alternative names that are URIs.
    pub uris: Vec<String>,
    /// Its alternative names that are email addresses.
    pub emails: Vec<String>,
    /// Its alternative names of other kinds, described for people.
    pub others: Vec<String>,
}

impl Names {
    /// Those of a certificate in DER. `None`: it is damaged.
    #[must_use]
    pub fn of(der: &[u8]) -> Option<Self> {
        let (_, certificate) = parse_x509_certificate(der).ok()?;
        let mut names = Self::default();

        for attribute in certificate.subject().iter_attributes() {
            let oid = attribute.attr_type().iter()?.collect();
            names.subject.push(Attribute { oid, text: attribute.as_str().ok().map(str::to_owned) });
        }

        let alternatives = certificate.subject_alternative_name().ok()?;
        for name in alternatives.iter().flat_map(|extension| &extension.value.general_names) {
            match *name {
                GeneralName::DNSName(_) | GeneralName::IPAddress(_) => {}
                GeneralName::URI(uri) => names.uris.push(uri.to_owned()),
                GeneralName::RFC822Name(email) => names.emails.push(email.to_owned()),
                _ => names.others.push(name.to_string()),
            }
        }

        Some(names)
    }
}
