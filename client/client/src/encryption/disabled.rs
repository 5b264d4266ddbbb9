//! Replaces `cipher` in a build without the feature `encryption`. Every use is an error.

use super::{EncryptionError, KeyReader};
use bytes::Bytes;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::sync::Arc;

pub(crate) const NO_KEYS: &str =
    "the message is encrypted, and decryption needs the Cargo feature `encryption`";

pub(crate) enum Encryptor {}

impl Encryptor {
    pub(crate) fn new(_: Arc<dyn KeyReader>, _: Vec<String>) -> Result<Encryptor, EncryptionError> {
        let text = "encryption needs the Cargo feature `encryption`";
        Err(EncryptionError::new(text))
    }

    pub(crate) fn encrypt(
        &mut self,
        _: &mut MessageMetadata,
        _: &[u8],
    ) -> Result<Bytes, EncryptionError> {
        match *self {}
    }

    pub(crate) fn overhead(&self) -> usize {
        match *self {}
    }
}

pub(crate) struct Decryptor;

impl Decryptor {
    pub(crate) fn new(_: Arc<dyn KeyReader>) -> Decryptor {
        Decryptor
    }

    pub(crate) fn decrypt(
        &mut self,
        _: &MessageMetadata,
        _: &[u8],
    ) -> Result<Bytes, EncryptionError> {
        Err(EncryptionError::new(NO_KEYS))
    }
}
