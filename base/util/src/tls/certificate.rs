//! The names in a certificate.

use rustls::CertificateError;
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// A client certificate whose chain was verified against the listener's trusted certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCertificate {
    common_name: Option<String>,
}

impl PeerCertificate {
    pub(crate) fn new(der: &[u8]) -> Option<PeerCertificate> {
        let certificate = parse(der).ok()?;
        let common_name = common_name(&certificate).map(str::to_owned);
        Some(PeerCertificate { common_name })
    }

    /// The subject's common name (CN), which is never empty.
    pub fn common_name(&self) -> Option<&str> {
        self.common_name.as_deref()
    }
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(CertificateError::BadEncoding),
    }
}

/// Of several, the last. Pulsar takes the first of the RFC 2253 form, which reverses the order.
fn common_name<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a str> {
    let value = certificate
        .subject()
        .iter_common_name()
        .last()?
        .attr_value();
    let name = str::from_utf8(value.data).ok()?;
    let is_text = match value.tag() {
        Tag::Utf8String => true,
        Tag::PrintableString | Tag::Ia5String | Tag::TeletexString => name.is_ascii(),
        _ => false,
    };
    (is_text && !name.is_empty()).then_some(name)
}

/// Whether the certificate names no host in a subject alternative name, and `host` in its CN.
pub(crate) fn common_name_matches(certificate: &X509Certificate<'_>, host: &str) -> bool {
    let is_host = |name: &_| matches!(name, &GeneralName::DNSName(_) | &GeneralName::IPAddress(_));
    match certificate.subject_alternative_name() {
        Ok(None) => {}
        Ok(Some(names)) if !names.value.general_names.iter().any(is_host) => {}
        _ => return false,
    }
    let Some(name) = common_name(certificate) else {
        return false;
    };
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, host_domain))) => {
            let is_address = host.parse::<std::net::IpAddr>().is_ok();
            !is_address && domain.contains('.') && domain.eq_ignore_ascii_case(host_domain)
        }
        _ => name.eq_ignore_ascii_case(host),
    }
}
