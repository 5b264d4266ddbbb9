//! The keys for end-to-end encryption.

#[cfg_attr(not(feature = "encryption"), path = "encryption/disabled.rs")]
mod cipher;
#[cfg(feature = "encryption")]
mod ecies;

pub(crate) use cipher::{Decryptor, Encryptor, NO_KEYS};

use std::collections::BTreeMap;
use std::{fmt, io};

/// Supplies the keys for end-to-end encryption. The methods are called when a data key changes, on the
/// client's tasks, and should not block for long.
///
/// The format is the Java client's: AES-256-GCM for the payload, and RSA-OAEP or ECIES for the data key,
/// which changes every four hours. Keys and properties of a message that is not batched stay readable.
///
/// | Key | Supported |
/// | --- | --- |
/// | RSA with 2048 to 8192 bits; the curves P-256, P-384 and P-521, also with explicit parameters | Yes |
/// | Other sizes and curves, compressed points, certificates, `RSA PUBLIC KEY`, a passphrase | No; the error names the key |
/// | Key metadata (`EncryptionKeyInfo.getMetadata`) | Not sent, and ignored on receipt |
///
/// ```sh
/// openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out billing.key
/// openssl pkey -in billing.key -pubout -out billing.pub
/// ```
///
/// Without the feature `encryption`, encrypting and decrypting fail with an error that says so.
pub trait KeyReader: Send + Sync + 'static {
    /// A producer's key as PEM: `BEGIN PUBLIC KEY`.
    fn public_key(&self, name: &str) -> io::Result<Vec<u8>>;

    /// A consumer's key as PEM: `BEGIN PRIVATE KEY`, `RSA PRIVATE KEY` or `EC PRIVATE KEY`. The name
    /// comes from the message, so it must not be used as a path unchecked.
    fn private_key(&self, name: &str) -> io::Result<Vec<u8>>;
}

/// A [`KeyReader`] with a fixed set of keys.
///
/// ```no_run
/// let keys = hulse_client::Keys::new().private("billing", std::fs::read("billing.key")?);
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Default)]
#[must_use]
pub struct Keys {
    public: BTreeMap<String, Vec<u8>>,
    private: BTreeMap<String, Vec<u8>>,
}

impl Keys {
    /// No keys.
    pub fn new() -> Keys {
        Keys::default()
    }

    /// Adds a public key.
    pub fn public(mut self, name: impl Into<String>, pem: impl Into<Vec<u8>>) -> Keys {
        self.public.insert(name.into(), pem.into());
        self
    }

    /// Adds a private key.
    pub fn private(mut self, name: impl Into<String>, pem: impl Into<Vec<u8>>) -> Keys {
        self.private.insert(name.into(), pem.into());
        self
    }
}

impl KeyReader for Keys {
    fn public_key(&self, name: &str) -> io::Result<Vec<u8>> {
        let key = self.public.get(name).cloned();
        key.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no such public key"))
    }

    fn private_key(&self, name: &str) -> io::Result<Vec<u8>> {
        let key = self.private.get(name).cloned();
        key.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no such private key"))
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys")
            .field("public", &self.public.keys())
            .field("private", &self.private.keys())
            .finish()
    }
}

/// A message could not be encrypted or decrypted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct EncryptionError(String);

impl EncryptionError {
    fn new(cause: &str) -> EncryptionError {
        EncryptionError(cause.to_owned())
    }
}
