//! The sticky key by which a Key_Shared subscription routes messages.

use crate::peek::MetadataPeek;
use std::borrow::Cow;

/// The sticky key of an entry whose metadata or key cannot be read.
pub const NONE_KEY: &[u8] = b"NONE_KEY";

impl<'a> MetadataPeek<'a> {
    /// Returns the ordering key, else the partition key, else a key unique to the message so that
    /// keyless messages spread over all consumers. A batch uses the key in its entry metadata, not
    /// those of its messages.
    pub fn sticky_key(&self) -> Cow<'a, [u8]> {
        match (self.ordering_key, self.partition_key) {
            (Some(key), _) => key.into(),
            (None, Some(key)) if self.partition_key_b64_encoded => {
                decode_base64(key).map_or(NONE_KEY.into(), Cow::Owned)
            }
            (None, Some(key)) => key.into(),
            // Java formats the sequence id as a signed number.
            (None, None) => format!("{}-{}", self.producer_name, self.sequence_id as i64)
                .into_bytes()
                .into(),
        }
    }
}

/// Decodes like Java's decoder: padding may be omitted, but must not be partial.
fn decode_base64(text: &[u8]) -> Option<Vec<u8>> {
    let digits = match text {
        [digits @ .., b'=', b'='] if text.len().is_multiple_of(4) => digits,
        [digits @ .., b'='] if text.len().is_multiple_of(4) => digits,
        _ => text,
    };
    if digits.len() % 4 == 1 {
        return None;
    }
    let mut bytes = Vec::with_capacity(digits.len() * 3 / 4);
    for group in digits.chunks(4) {
        let mut word = 0u32;
        for digit in group {
            word = word << 6 | base64_digit(*digit)?;
        }
        let word = word << (6 * (4 - group.len())) << 8;
        bytes.extend(word.to_be_bytes().into_iter().take(group.len() * 3 / 4));
    }
    Some(bytes)
}

fn base64_digit(digit: u8) -> Option<u32> {
    Some(u32::from(match digit {
        b'A'..=b'Z' => digit - b'A',
        b'a'..=b'z' => digit - b'a' + 26,
        b'0'..=b'9' => digit - b'0' + 52,
        b'+' => 62,
        b'/' => 63,
        _ => return None,
    }))
}

#[cfg(test)]
#[path = "sticky_key_tests.rs"]
mod tests;
