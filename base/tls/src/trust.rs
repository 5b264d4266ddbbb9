//! Certificate verification.
//!
//! webpki validates chains (`chain.rs`). Two kinds of certificate that Java accepts and that Pulsar
//! installations commonly have are accepted without it, while they are within their dates:
//!
//! - A certificate that is itself in the trust file, such as a self-signed one.
//! - An X.509 v1 certificate, which `openssl x509 -req` issues before OpenSSL 3.2, if an authority
//!   in the trust file signed it directly and has no name constraints.

use crate::algorithms::{certificate_signatures, signatures};
use crate::certificate::parse;
use crate::chain::{self, Purpose};
use crate::{Error, files, refusal};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{
    CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, RootCertStore};
use std::path::Path;
use std::sync::Once;
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::{X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

/// The certificates of a trust file.
#[derive(Debug)]
pub(crate) struct Trust {
    listed: Vec<CertificateDer<'static>>,
    /// Those that may issue certificates.
    roots: RootCertStore,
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

impl Trust {
    pub fn read(path: &Path) -> Result<Trust, Error> {
        let listed = files::certificates(path)?;
        let mut roots = RootCertStore::empty();
        for (index, der) in listed.iter().enumerate() {
            let invalid = || Error::file(path, format!("certificate {} is invalid", index + 1));
            if may_issue(&parse(der).map_err(|_| invalid())?) {
                roots.add(der.clone()).map_err(|_| invalid())?;
            }
        }
        Ok(Trust { listed, roots })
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
            chain::verify(leaf, intermediates, &self.roots, purpose, now)?;
            if purpose == Purpose::Client && may_issue(&certificate) {
                warn_of_authority(&certificate);
            }
            return Ok(());
        }
        let is_issuer = |issuer: X509Certificate<'_>| {
            issuer.subject().as_raw() == certificate.issuer().as_raw()
                && may_issue(&issuer)
                && matches!(issuer.name_constraints(), Ok(None))
                && is_signed_by(
                    &issuer,
                    &certificate_signatures(),
                    certificate.tbs_certificate.as_ref(),
                    &certificate.signature_value.data,
                )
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
