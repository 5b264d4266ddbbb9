//! Has webpki validate a chain up to the authorities of a trust file.

use crate::tls::algorithms::certificate_signatures;
use crate::tls::refusal;
use crate::tls::stand_in::{OverOriginal, StandIn};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, KeyUsage,
    RequiredEkuNotFoundContext, VerifiedPath,
};

const SERVER_AUTH: KeyPurposeId<'_> = KeyPurposeId::new(&[0x2b, 6, 1, 5, 5, 7, 3, 1]);
const CLIENT_AUTH: KeyPurposeId<'_> = KeyPurposeId::new(&[0x2b, 6, 1, 5, 5, 7, 3, 2]);
const ANY_EXTENDED_KEY_USAGE: KeyPurposeId<'_> = KeyPurposeId::new(&[0x55, 29, 37, 0]);

/// The side of the connection that presents a certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Client,
    Server,
}

/// `depths` has the number of certificates that a chain may have below each of `roots`.
pub(crate) fn verify(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &RootCertStore,
    depths: &[usize],
    purpose: Purpose,
    now: UnixTime,
) -> Result<(), rustls::Error> {
    let mut chain = vec![StandIn::of_leaf(leaf)?];
    chain.extend(
        intermediates
            .iter()
            .filter_map(|der| StandIn::of_issuer(der)),
    );
    let over_original = |algorithm| OverOriginal {
        algorithm,
        chain: &chain,
    };
    let algorithms = Vec::from_iter(certificate_signatures().into_iter().map(over_original));
    let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
        algorithms.iter().map(|it| it as _).collect();
    let copies = Vec::from_iter(chain.iter().map(StandIn::der));
    let leaf = EndEntityCert::try_from(&copies[0]).map_err(refusal::of_chain)?;
    let (roots, issuers) = (&roots.roots, &copies[1..]);
    let check_depth = |path: &VerifiedPath<'_>| {
        // As in RFC 5280, a certificate for an authority's own new key does not count.
        let between = path
            .intermediate_certificates()
            .filter(|it| it.subject() != it.issuer())
            .count();
        let mut limits = roots.iter().zip(depths);
        match limits.any(|(root, depth)| root == path.anchor() && between < *depth) {
            true => Ok(()),
            false => Err(webpki::Error::PathLenConstraintViolated),
        }
    };
    let path = leaf.verify_for_usage(
        &algorithms,
        roots,
        issuers,
        now,
        purpose,
        None,
        Some(&check_depth),
    );
    path.map(drop).map_err(refusal::of_chain)
}

/// Unlike webpki's own check, and like Java's, this accepts `anyExtendedKeyUsage`.
impl ExtendedKeyUsageValidator for Purpose {
    fn validate(&self, stated: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let stated = stated.collect::<Result<Vec<_>, _>>()?;
        let (id, required) = match self {
            Purpose::Client => (CLIENT_AUTH, KeyUsage::client_auth()),
            Purpose::Server => (SERVER_AUTH, KeyUsage::server_auth()),
        };
        if stated.is_empty() || stated.contains(&id) || stated.contains(&ANY_EXTENDED_KEY_USAGE) {
            return Ok(());
        }
        let present = stated.iter().map(KeyPurposeId::to_decoded_oid).collect();
        let context = RequiredEkuNotFoundContext { required, present };
        Err(webpki::Error::RequiredEkuNotFoundContext(context))
    }
}
