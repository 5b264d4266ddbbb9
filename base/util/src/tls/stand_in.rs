//! Lets webpki validate certificates that RFC 5280 allows and the web's stricter profile does not.
//!
//! webpki gets a copy in which two kinds of flag are cleared, and every other byte is the same:
//!
//! - `CA:TRUE` of the peer's own certificate. Path validation reads it only in issuers.
//! - `critical` of the policy extensions. Any policy is acceptable here, so they restrict nothing
//!   unless an authority sets `requireExplicitPolicy`. That extension stays critical, and is refused.
//!
//! The signature of a copy is verified over the original.

use crate::tls::certificate::parse;
use rustls::CertificateError;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use std::ops::Range;
use x509_parser::prelude::{KeyUsage, ParsedExtension, X509Certificate};

/// DER's `BOOLEAN TRUE`.
const TRUE: [u8; 3] = [1, 1, 0xff];

/// A certificate, and the copy for webpki.
#[derive(Debug)]
pub(crate) struct StandIn<'a> {
    original: &'a [u8],
    copy: Vec<u8>,
    /// The signed part of both.
    signed: Range<usize>,
}

impl<'a> StandIn<'a> {
    /// For the peer's own certificate. It stays an authority's if its key is not for handshakes.
    pub fn of_leaf(der: &'a [u8]) -> Result<StandIn<'a>, CertificateError> {
        let parsed = parse(der)?;
        let clears_ca = key_allows(&parsed, KeyUsage::digital_signature);
        StandIn::new(der, &parsed, clears_ca).ok_or(CertificateError::BadEncoding)
    }

    /// For an intermediate certificate. webpki does not read key usages, so one without
    /// `keyCertSign` loses its `CA:TRUE`.
    pub fn of_issuer(der: &'a [u8]) -> Option<StandIn<'a>> {
        let parsed = parse(der).ok()?;
        StandIn::new(der, &parsed, !key_allows(&parsed, KeyUsage::key_cert_sign))
    }

    fn new(
        original: &'a [u8],
        parsed: &X509Certificate<'_>,
        clears_ca: bool,
    ) -> Option<StandIn<'a>> {
        let end_of = |part: &[u8]| Some(original.element_offset(part.last()?)? + 1);
        let mut copy = original.to_vec();
        for extension in parsed.extensions() {
            let before_flag = match extension.parsed_extension() {
                ParsedExtension::BasicConstraints(it) if it.ca && clears_ca => {
                    extension.value.get(..2)?
                }
                policy if extension.critical && restricts_nothing(policy) => {
                    extension.oid.as_bytes()
                }
                _ => continue,
            };
            let flag = copy[end_of(before_flag)?..].first_chunk_mut::<3>();
            flag.filter(|flag| **flag == TRUE)?[2] = 0;
        }
        let signed = parsed.tbs_certificate.as_ref();
        let end = end_of(signed)?;
        Some(StandIn {
            original,
            copy,
            signed: end - signed.len()..end,
        })
    }

    pub fn der(&self) -> CertificateDer<'_> {
        self.copy.as_slice().into()
    }

    fn original_of(&self, message: &[u8]) -> Option<&[u8]> {
        (self.copy[self.signed.clone()] == *message).then(|| &self.original[self.signed.clone()])
    }
}

pub(crate) fn key_allows(certificate: &X509Certificate<'_>, usage: fn(&KeyUsage) -> bool) -> bool {
    (certificate.key_usage()).is_ok_and(|stated| stated.is_none_or(|it| usage(it.value)))
}

fn restricts_nothing(extension: &ParsedExtension<'_>) -> bool {
    match extension {
        ParsedExtension::CertificatePolicies(_)
        | ParsedExtension::PolicyMappings(_)
        | ParsedExtension::InhibitAnyPolicy(_) => true,
        ParsedExtension::PolicyConstraints(it) => it.require_explicit_policy.is_none(),
        _ => false,
    }
}

/// An algorithm that is given the signed part of a copy, and verifies that of its original.
#[derive(Debug)]
pub(crate) struct OverOriginal<'a> {
    pub algorithm: &'a dyn SignatureVerificationAlgorithm,
    pub chain: &'a [StandIn<'a>],
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let original = self.chain.iter().find_map(|it| it.original_of(message));
        let original = original.ok_or(InvalidSignature)?;
        self.algorithm.verify_signature(key, original, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
