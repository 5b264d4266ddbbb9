//! The metadata of messages that a WebSocket client has encrypted itself.

use crate::json::{BASE64, NewMessage, Scalar, key_values, number};
use crate::{Parameters, Refusal};
use base64::Engine;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::proto::{CompressionType, EncryptionKeys, MessageMetadata};
use serde::Deserialize;
use std::collections::BTreeMap;

/// The data key, encrypted for each reader.
pub struct Encryption(Vec<EncryptionKeys>);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Key<'a> {
    key_value: String,
    #[serde(borrow)]
    metadata: Option<BTreeMap<String, Scalar<'a>>>,
}

impl Encryption {
    pub fn from_query(query: &Parameters) -> Result<Option<Encryption>, Refusal> {
        let expected =
            r#"Base64 of {"NAME": {"keyValue": "BASE64"}}, because the broker holds no keys"#;
        query.parse("encryptionKeys", expected, |text| {
            let json = BASE64.decode(text.replace(' ', "+")).ok()?;
            let keys: BTreeMap<String, Key<'_>> = serde_json::from_slice(&json).ok()?;
            let keys = keys.into_iter().map(|(name, key)| {
                Some(EncryptionKeys {
                    key: Some(name),
                    value: Some(BASE64.decode(key.key_value).ok()?.into()),
                    metadata: key_values(key.metadata.iter().flatten()),
                })
            });
            keys.collect::<Option<Vec<_>>>()
                .filter(|it| !it.is_empty())
                .map(Encryption)
        })
    }

    /// What it adds to each message.
    pub fn size(&self) -> usize {
        self.0.iter().map(Message::encoded_len).sum()
    }

    pub fn describe(
        &self,
        message: &NewMessage<'_>,
        entry: &mut MessageMetadata,
    ) -> Result<(), String> {
        entry.encryption_keys.clone_from(&self.0);
        let parameter = message
            .encryption_param
            .as_deref()
            .map(|it| BASE64.decode(it))
            .transpose();
        let parameter =
            parameter.map_err(|error| format!("Invalid Base64 encryptionParam error={error}"))?;
        entry.encryption_param = parameter.map(Into::into);
        entry.uncompressed_size = number(
            "uncompressedMessageSize",
            &message.uncompressed_message_size,
        )?;
        match CompressionType::from_str_name(message.compression_type.as_deref().unwrap_or("NONE"))
        {
            Some(CompressionType::None) => {}
            Some(codec) if entry.uncompressed_size.is_some() => {
                entry.compression = Some(codec as i32)
            }
            Some(_) => return Err("compressionType needs uncompressedMessageSize".to_owned()),
            None => {
                return Err("compressionType must be NONE, LZ4, ZLIB, ZSTD or SNAPPY".to_owned());
            }
        }
        Ok(())
    }
}
