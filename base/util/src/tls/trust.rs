//! Certificate verification.
//!
//! webpki validates chains (`chain.rs`). Two kinds of certificate that Java accepts and that Pulsar
//! installations commonly have are accepted without it, while they are within their dates:
//!
//! - A certificate that is itself in the trust file, such as a self-signed one.
//! - An X.509 v1 certificate, which `openssl x509 -req` issues before OpenSSL 3.2, if an authority
//!   in the trust file signed it directly and has no name constraints.

use crate::tls::algorithms::{certificate_signatures, signatures};
use crate::tls::certificate::parse;
use crate::tls::chain::{self, Purpose};
use crate::tls::stand_in::key_allows;
use crate::tls::{Error, files, refusal};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{
    CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, RootCertStore};
use std::path::Path;
use std::sync::Once;
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::{KeyUsage, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

/// The certificates of a trust file.
#[derive(Debug)]
pub(crate) struct Trust {
    listed: Vec<CertificateDer<'static>>,
    /// Those that may issue certificates.
    roots: RootCertStore,
    /// For each of those, the number of certificates that a chain may have below it.
    depths: Vec<usize>,
}

/// An authority states `CA:TRUE`, or is a self-issued X.509 v1 certificate, which cannot state it.
/// Any other certificate is trusted only as itself, or its holder could issue every role.
fn may_issue(certificate: &X509Certificate<'_>) -> bool {
    match certificate.basic_constraints() {
        Ok(Some(constraints)) => constraints.value.ca,
        Ok(None) => {
            is_v1(certificate) && certificate.subject().as_raw() == certificate.issuer().as_raw()
        }
        Err(_) => false,
    }
}

fn is_v1(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() == X509Version::V1 && certificate.extensions().is_empty()
}

fn has_issued(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    issuer.subject().as_raw() == certificate.issuer().as_raw()
        && is_signed_by(
            issuer,
            &certificate_signatures(),
            certificate.tbs_certificate.as_ref(),
            &certificate.signature_value.data,
        )
}

/// The depth that `keyUsage` and `pathlen` allow. webpki reads neither in a trusted certificate.
fn stated_depth(authority: &X509Certificate<'_>) -> usize {
    if !key_allows(authority, KeyUsage::key_cert_sign) {
        return 0;
    }
    let constraints = authority.basic_constraints().ok().flatten();
    let length = constraints.and_then(|it| it.value.path_len_constraint);
    length.map_or(usize::MAX, |length| (length as usize).saturating_add(1))
}

/// An authority is also bound by the `pathlen` of its issuers among `others`, except that listing
/// it lets it issue peers' certificates.
fn depth(authority: &X509Certificate<'_>, others: &[&X509Certificate<'_>]) -> usize {
    let mut others = others.to_vec();
    others.retain(|it| it.subject().as_raw() != authority.subject().as_raw());
    let issuers = others.iter().filter(|it| has_issued(it, authority));
    let inherited = issuers.map(|it| depth(it, &others).max(2) - 1).max();
    stated_depth(authority).min(inherited.unwrap_or(usize::MAX))
}

impl Trust {
    pub fn read(path: &Path) -> Result<Trust, Error> {
        let listed = files::certificates(path)?;
        let (mut roots, mut authorities) = (RootCertStore::empty(), Vec::new());
        for (index, der) in listed.iter().enumerate() {
            let invalid = || Error::file(path, format!("certificate {} is invalid", index + 1));
            let parsed = parse(der).map_err(|_| invalid())?;
            if may_issue(&parsed) {
                roots.add(der.clone()).map_err(|_| invalid())?;
                authorities.push(parsed);
            }
        }
        let all = Vec::from_iter(&authorities);
        let depths = all.iter().map(|it| depth(it, &all)).collect();
        Ok(Trust {
            listed,
            roots,
            depths,
        })
    }

    /// As in Java and RFC 5280, the dates of a trusted authority are not enforced.
    pub fn warn_of_dates(&self) {
        for authority in self.parsed().filter(may_issue) {
            if !authority.validity().is_valid() {
                let subject = authority.subject().to_string();
                tracing::warn!(
                    "the authority {subject:?} has expired or is not valid yet, but vouches for \
                     clients until it is removed from the trust file"
                );
            }
        }
    }

    fn parsed(&self) -> impl Iterator<Item = X509Certificate<'_>> {
        self.listed.iter().flat_map(|der| parse(der))
    }

    /// The issuers by which a client selects its certificate.
    pub fn issuer_names(&self) -> Vec<DistinguishedName> {
        let name = |listed: X509Certificate<'_>| match may_issue(&listed) {
            true => listed.subject().as_raw().to_vec().into(),
            false => listed.issuer().as_raw().to_vec().into(),
        };
        self.parsed().map(name).collect()
    }

    /// Verifies `leaf` as one of the two special kinds, or else by its chain.
    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let certificate = parse(leaf)?;
        check_key(&certificate)?;
        if self.listed.iter().any(|listed| listed[..] == leaf[..]) {
            return check_dates(&certificate, now);
        }
        if !is_v1(&certificate) {
            chain::verify(leaf, intermediates, &self.roots, &self.depths, purpose, now)?;
            if purpose == Purpose::Client && may_issue(&certificate) {
                warn_of_authority(&certificate);
            }
            return Ok(());
        }
        let is_issuer = |issuer: X509Certificate<'_>| {
            may_issue(&issuer)
                && stated_depth(&issuer) > 0
                && matches!(issuer.name_constraints(), Ok(None))
                && has_issued(&issuer, &certificate)
        };
        if !self.parsed().any(is_issuer) {
            return Err(rustls::Error::General(
                "the peer's X.509 v1 certificate is not signed, with SHA-256 or better, by an \
                 authority in the trust file: add its direct issuer to that file, or reissue it as \
                 X.509 v3"
                    .to_owned(),
            ));
        }
        check_dates(&certificate, now)
    }
}

fn warn_of_authority(certificate: &X509Certificate<'_>) {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let subject = certificate.subject().to_string();
        tracing::warn!(
            "the client certificate of {subject:?} has CA:TRUE, so its holder may be able to issue \
             one for any role: issue client certificates with CA:FALSE. This is logged once"
        );
    });
}

/// A short key would only fail later, as a bad signature.
fn check_key(certificate: &X509Certificate<'_>) -> Result<(), rustls::Error> {
    match certificate.public_key().parsed() {
        Ok(PublicKey::RSA(key)) if key.modulus.len() < 2048 / 8 => Err(refusal::because(
            "its RSA key has less than 2048 bits: reissue it with a longer key",
        )),
        _ => Ok(()),
    }
}

fn check_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), rustls::Error> {
    let (validity, now) = (certificate.validity(), i128::from(now.as_secs()));
    if now < validity.not_before.timestamp().into() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > validity.not_after.timestamp().into() {
        return Err(CertificateError::Expired.into());
    }
    Ok(())
}

fn is_signed_by(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(signer.public_key().raw);
    RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
        let mut algorithms = algorithms.iter();
        algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}

/// Verifies that the peer of a TLS 1.2 handshake holds the key of `leaf`.
pub(crate) fn verify_tls12_signature(
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, rustls::Error> {
    let certificate = parse(leaf)?;
    let is_valid = signatures().mapping.iter().any(|(scheme, algorithms)| {
        *scheme == signed.scheme
            && is_signed_by(&certificate, algorithms, message, signed.signature())
    });
    match is_valid {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

/// Verifies that the peer of a TLS 1.3 handshake holds the key of `leaf`.
pub(crate) fn verify_tls13_signature(
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, rustls::Error> {
    let certificate = parse(leaf)?;
    let key = SubjectPublicKeyInfoDer::from(certificate.public_key().raw);
    rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, signatures())
}
