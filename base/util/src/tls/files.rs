//! Reads certificates and private keys.

use crate::tls::{Error, algorithms, certificate};
use rustls::pki_types::pem::{PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::path::Path;
use std::sync::Arc;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The commands that convert a JKS or PKCS#12 store to one PEM file, which can be named as
/// certificate, key or trust file.
pub fn key_store_conversion(store: &str) -> String {
    format!(
        "`keytool -importkeystore -srckeystore {store} -destkeystore store.p12 -deststoretype \
         PKCS12 && openssl pkcs12 -in store.p12 -nodes -out store.pem`"
    )
}

fn is_key_store(bytes: &[u8]) -> bool {
    // PKCS#12 is a sequence that starts with the version, 3.
    matches!(
        bytes,
        [0xfe, 0xed, 0xfe, 0xed, ..]
            | [0xce, 0xce, 0xce, 0xce, ..]
            | [0x30, 0x80, 2, 1, 3, ..]
            | [0x30, 0x82, _, _, 2, 1, 3, ..]
            | [0x30, 0x83, _, _, _, 2, 1, 3, ..]
    )
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let bytes = crate::text_file::read_bytes(path).map_err(|error| Error::file(path, error))?;
    if is_key_store(&bytes) {
        let commands = key_store_conversion(&path.display().to_string());
        let reason = format!("Java key stores are not supported. Convert it to PEM: {commands}");
        return Err(Error::file(path, reason));
    }
    Ok(bytes)
}

/// The text of a PEM file, for libraries that build their own TLS configuration.
pub fn read_pem(path: &Path) -> Result<String, Error> {
    Ok(plain_pem(&read(path)?))
}

/// Undoes what editors and `cat` do to PEM, where the parser would skip a section: byte order
/// marks, UTF-16, indentation, and sections joined without a line break.
fn plain_pem(bytes: &[u8]) -> String {
    let ascii = bytes.iter().filter(|byte| (1..128).contains(*byte));
    let text: String = ascii.copied().map(char::from).collect();
    let text = text.replace("----------BEGIN ", "-----\n-----BEGIN ");
    let lines = text.split(['\r', '\n']).map(str::trim);
    lines
        .filter(|line| !line.is_empty())
        .flat_map(|line| [line, "\n"])
        .collect()
}

/// For libraries that read a file themselves: fails if they would miss one of its sections.
pub fn require_plain_pem(path: &Path) -> Result<(), Error> {
    let sections = |pem: &[u8]| {
        <(SectionKind, Vec<u8>)>::pem_slice_iter(pem)
            .map_while(Result::ok)
            .count()
    };
    let bytes = read(path)?;
    if sections(&bytes) < sections(plain_pem(&bytes).as_bytes()).max(1) {
        let reason = "save it as PEM in ASCII, without a byte order mark and with each -----BEGIN \
                      at the start of a line";
        return Err(Error::file(path, reason));
    }
    Ok(())
}

/// The certificates of a file, at least one. Like Java, this also accepts a single DER certificate.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let bytes = read(path)?;
    if certificate::parse(&bytes).is_ok() {
        return Ok(vec![bytes.into()]);
    }
    let text = plain_pem(&bytes);
    // The parser's error quotes the file, which may also hold a key.
    let all: Vec<_> = CertificateDer::pem_slice_iter(text.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|_| Error::file(path, "the PEM encoding is damaged or incomplete"))?;
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let labels = lines.flat_map(|line| line.split("--BEGIN ").skip(1));
    let is_bundle = |label: &str| label.starts_with("PKCS") || label.starts_with("CMS");
    if labels.clone().any(is_bundle) || contains_der(&bytes) {
        let reason = "it has a PKCS#7 bundle, or a DER certificate beside other contents: convert \
                      that part with `openssl pkcs7 -print_certs` or `openssl x509 -inform DER`";
        return Err(Error::file(path, reason));
    }
    let begun = labels.filter(|rest| rest.contains("CERTIFICATE--")).count();
    if all.len() < begun {
        let reason = format!(
            "only {} of its {begun} certificates can be read: each needs the lines -----BEGIN \
             CERTIFICATE----- and -----END CERTIFICATE-----, as `openssl x509` writes them",
            all.len()
        );
        return Err(Error::file(path, reason));
    }
    match all.is_empty() {
        true => Err(Error::file(path, "there is no BEGIN CERTIFICATE section")),
        false => Ok(all),
    }
}

fn contains_der(bytes: &[u8]) -> bool {
    let mut tails = (0..bytes.len()).map(|start| &bytes[start..]);
    tails.any(|it| matches!(it, [0x30, 0x81..=0x83, ..]) && X509Certificate::from_der(it).is_ok())
}

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, Error> {
    let text = read_pem(path)?;
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
        let reason = match text.contains("ENCRYPTED") {
            true => format!(
                "the key is encrypted. Decrypt it: `openssl pkcs8 -topk8 -nocrypt -in {} -out key.pem`",
                path.display()
            ),
            false => "there is no PEM private key (PKCS#8, PKCS#1 or SEC1)".to_owned(),
        };
        Error::file(path, reason)
    })
}

/// A certificate chain with the key of its first certificate.
pub(crate) fn identity(chain_path: &Path, key_path: &Path) -> Result<Arc<SingleCertAndKey>, Error> {
    let chain = certificates(chain_path)?;
    let key = algorithms::provider()
        .key_provider
        .load_private_key(private_key(key_path)?)
        .map_err(|_| {
            let reason = "the key is not RSA of 2048 bits or more, ECDSA on P-256, P-384 or P-521, \
                          or Ed25519";
            Error::file(key_path, reason)
        })?;
    // `CertifiedKey::keys_match` does not read X.509 v1.
    let leaf = certificate::parse(&chain[0])
        .map_err(|_| Error::file(chain_path, "the first certificate is not valid X.509"))?;
    if (key.public_key()).is_some_and(|public| public.as_ref() != leaf.public_key().raw) {
        let chain_path = chain_path.display();
        let reason = format!("the key does not belong to the first certificate of {chain_path}");
        return Err(Error::file(key_path, reason));
    }
    if !leaf.validity().is_valid() {
        let (path, validity) = (chain_path.display(), leaf.validity());
        let (from, to) = (validity.not_before, validity.not_after);
        tracing::warn!("the certificate in {path} is valid only from {from} to {to}");
    }
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}
