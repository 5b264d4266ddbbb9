//! `cargo xtask test client` checks the format against the Java client.

use super::*;
use crate::Keys;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, ECDSA_P521_SHA512_ASN1_SIGNING,
    EcdsaKeyPair, KeyPair as _,
};
use base64::Engine;
use prost::Message;
use std::sync::LazyLock;

fn pem(label: &str, der: &[u8]) -> String {
    let text = base64::engine::general_purpose::STANDARD.encode(der);
    format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n")
}

static PAIRS: LazyLock<[PrivateDecryptingKey; 2]> =
    LazyLock::new(|| [(); 2].map(|()| PrivateDecryptingKey::generate(KeySize::Rsa2048).unwrap()));

fn public(pair: usize) -> String {
    let der = PAIRS[pair].public_key().as_der().unwrap();
    pem("PUBLIC KEY", der.as_ref())
}

fn private(pair: usize) -> String {
    pem("PRIVATE KEY", PAIRS[pair].as_der().unwrap().as_ref())
}

fn encryptor() -> Encryptor {
    let keys = Keys::new().public("a", public(0)).public("b", public(1));
    Encryptor::new(Arc::new(keys), vec!["a".into(), "b".into()]).unwrap()
}

fn seal(encryptor: &mut Encryptor) -> (MessageMetadata, Bytes) {
    let mut metadata = MessageMetadata::default();
    let sealed = encryptor.encrypt(&mut metadata, b"secret").unwrap();
    (metadata, sealed)
}

fn open(keys: Keys, (metadata, sealed): &(MessageMetadata, Bytes)) -> Result<Bytes, String> {
    let opened = Decryptor::new(Arc::new(keys)).decrypt(metadata, sealed);
    opened.map_err(|error| error.to_string())
}

#[test]
fn each_recipient_can_decrypt() {
    let mut encryptor = encryptor();
    let message = seal(&mut encryptor);
    for (name, pair) in [("a", 0), ("b", 1)] {
        let keys = Keys::new().private(name, private(pair));
        assert_eq!(open(keys, &message).unwrap(), "secret");
    }
    let added = message.0.encoded_len() + message.1.len() - "secret".len();
    assert!(added <= encryptor.overhead());
    assert_ne!(seal(&mut encryptor).1, message.1, "a nonce was reused");
}

#[test]
fn a_pkcs1_private_key_decrypts() {
    // The PKCS#8 form of a 2048-bit key is a 26-byte header followed by the PKCS#1 form.
    let pkcs1 = pem(
        "RSA PRIVATE KEY",
        &PAIRS[0].as_der().unwrap().as_ref()[26..],
    );
    let opened = open(Keys::new().private("a", pkcs1), &seal(&mut encryptor()));
    assert_eq!(opened.unwrap(), "secret");
}

#[test]
fn keys_are_taken_however_they_were_saved() {
    let [public, private] =
        [public(0), private(0)].map(|it| hulse_util::text_file::saved_forms(&it));
    for ((name, public), (_, private)) in public.into_iter().zip(private) {
        let keys = Arc::new(Keys::new().public("a", public));
        let message = seal(&mut Encryptor::new(keys, vec!["a".into()]).unwrap());
        assert_eq!(
            open(Keys::new().private("a", private), &message).unwrap(),
            "secret",
            "{name}"
        );
    }
}

#[test]
fn failures_name_their_cause() {
    let message = seal(&mut encryptor());
    let right = || Keys::new().private("a", private(0));
    let cause = |keys, message| open(keys, message).unwrap_err();
    assert!(cause(Keys::new(), &message).contains("no such private key"));
    let wrong = Keys::new().private("a", private(1));
    assert!(cause(wrong, &message).contains("\"a\": it does not decrypt"));
    assert!(cause(Keys::new().private("a", "text"), &message).contains("not PEM"));
    let truncated = (message.0.clone(), message.1.slice(1..));
    assert!(cause(right(), &truncated).contains("damaged"));
    let mut without_nonce = message.clone();
    without_nonce.0.encryption_param = None;
    assert!(cause(right(), &without_nonce).contains("nonce"));
}

#[test]
fn elliptic_curve_keys_decrypt_only_their_own_intact_data_keys() {
    for curve in [
        &ECDSA_P256_SHA256_ASN1_SIGNING,
        &ECDSA_P384_SHA384_ASN1_SIGNING,
        &ECDSA_P521_SHA512_ASN1_SIGNING,
    ] {
        let [pair, other] = [(); 2].map(|()| EcdsaKeyPair::generate(curve).unwrap());
        let der: aws_lc_rs::encoding::PublicKeyX509Der<'_> = pair.public_key().as_der().unwrap();
        let encryptor = |der: &[u8]| {
            let keys = Keys::new().public("a", pem("PUBLIC KEY", der));
            Encryptor::new(Arc::new(keys), vec!["a".into()])
        };
        let private = |it: &EcdsaKeyPair| {
            Keys::new().private("a", pem("PRIVATE KEY", it.to_pkcs8v1().unwrap().as_ref()))
        };
        let message = seal(&mut encryptor(der.as_ref()).unwrap());
        assert_eq!(open(private(&pair), &message).unwrap(), "secret");
        assert!(
            open(private(&other), &message)
                .unwrap_err()
                .contains("does not decrypt")
        );
        let wrapped = message.0.encryption_keys[0].value().to_vec();
        for at in (0..wrapped.len()).step_by(7) {
            let mut flipped = wrapped.clone();
            flipped[at] ^= 1;
            for damaged in [flipped, wrapped[..at].to_vec()] {
                let mut message = message.clone();
                message.0.encryption_keys[0].value = Some(damaged.into());
                assert!(
                    open(private(&pair), &message)
                        .unwrap_err()
                        .contains("does not decrypt")
                );
            }
        }
        let mut off_curve = der.as_ref().to_vec();
        *off_curve.last_mut().unwrap() ^= 1;
        assert!(
            encryptor(&off_curve)
                .err()
                .unwrap()
                .to_string()
                .contains("P-256")
        );
    }
}

#[test]
fn an_empty_list_of_keys_is_refused() {
    assert!(Encryptor::new(Arc::new(Keys::new()), Vec::new()).is_err());
}

#[test]
fn the_data_key_is_replaced_before_nonces_can_collide() {
    let mut encryptor = encryptor();
    let mut decryptor = Decryptor::new(Arc::new(Keys::new().private("b", private(1))));
    let before = seal(&mut encryptor);
    encryptor.uses = DATA_KEY_USES_MAX;
    let after = seal(&mut encryptor);
    assert_ne!(before.0.encryption_keys, after.0.encryption_keys);
    for (metadata, sealed) in [&before, &after, &before] {
        assert_eq!(decryptor.decrypt(metadata, sealed).unwrap(), "secret");
    }
}

#[test]
fn debug_output_omits_the_keys() {
    let text = format!("{:?}", Keys::new().private("a", "hidden"));
    assert_eq!(text, r#"Keys { public: [], private: ["a"] }"#);
}
