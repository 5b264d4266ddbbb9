//! Why a peer's certificate is refused, and the remedy.

use rustls::{CertificateError, OtherError};
use std::error::Error;
use std::sync::Arc;

pub(crate) fn because(reason: &str) -> rustls::Error {
    let reason = Box::<dyn Error + Send + Sync>::from(reason);
    CertificateError::Other(OtherError(Arc::from(reason))).into()
}

pub(crate) fn of_chain(error: webpki::Error) -> rustls::Error {
    use webpki::Error::*;
    because(match error {
        // These three have their own alerts, which tell the peer.
        UnknownIssuer => return CertificateError::UnknownIssuer.into(),
        CertExpired { time, not_after } => {
            return CertificateError::ExpiredContext { time, not_after }.into();
        }
        CertNotValidYet { time, not_before } => {
            return CertificateError::NotValidYetContext { time, not_before }.into();
        }
        CaUsedAsEndEntity => {
            "it is an authority's certificate, whose keyUsage lacks digitalSignature: reissue it \
             with CA:FALSE and that usage"
        }
        EndEntityUsedAsCa | PathLenConstraintViolated => {
            "an issuer may not issue it: use an authority with CA:TRUE, keyCertSign and a \
             sufficient pathlen"
        }
        RequiredEkuNotFoundContext(_) | EmptyEkuExtension => {
            "its extendedKeyUsage, or an intermediate's, is for another purpose: reissue that \
             certificate with clientAuth for a client and serverAuth for a server"
        }
        UnsupportedCriticalExtension => {
            "it or an intermediate has a critical extension that is unknown or sets \
             requireExplicitPolicy: reissue that certificate without it, or add that certificate \
             to the trust file"
        }
        NameConstraintViolation => {
            "its authority's name constraints exclude it, or concern other names than hosts and \
             addresses: reissue it within them, or from another authority"
        }
        UnsupportedSignatureAlgorithmContext(_)
        | UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            "its signature algorithm, or an intermediate's, is not supported: reissue that \
             certificate with Ed25519, or with RSA or ECDSA and SHA-256; for RSA-PSS, use -sigopt \
             rsa_pss_saltlen:digest"
        }
        InvalidSignatureForPublicKey => {
            "a signature is not that of the trusted authority of that name, or is by an RSA key of \
             less than 2048 bits: correct the trust file, or reissue the chain"
        }
        other => {
            return because(&format!(
                "it or an intermediate cannot be validated ({other:?}): reissue that certificate \
                 as X.509 v3 in DER, without unique identifiers"
            ));
        }
    })
}
