//! Records a topic manager's inputs for exact replay.
//!
//! Layout: the magic `HDR1`, then per input a `u32` length (little-endian) and that many bytes of
//! postcard: `(Now, ManagerInput)`. The manager reads no clock and uses no randomness, so the same
//! inputs produce the same effects.

use crate::{ManagerEffect, ManagerInput, TopicManager};
use hulse_model::Now;

const MAGIC: &[u8; 4] = b"HDR1";

/// Appends inputs to a buffer that the caller can drain incrementally.
pub struct Recorder {
    bytes: Vec<u8>,
}

/// An invalid recording.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordingError {
    /// Not written by this version of [`Recorder`].
    #[error("unknown input recording format: expected the magic 'HDR1'")]
    Magic,
    /// Ends in the middle of an input.
    #[error("the input recording is truncated at byte {0}")]
    Truncated(usize),
    /// An input cannot be decoded.
    #[error("the input recording is corrupt at byte {0}: {1}")]
    Corrupt(usize, String),
}

impl Default for Recorder {
    fn default() -> Recorder {
        Recorder {
            bytes: MAGIC.to_vec(),
        }
    }
}

impl Recorder {
    /// Records one input. Call before the manager handles it.
    pub fn record(&mut self, now: Now, input: &ManagerInput) -> Result<(), RecordingError> {
        let at = self.bytes.len();
        let body = postcard::to_stdvec(&(now, input))
            .map_err(|e| RecordingError::Corrupt(at, e.to_string()))?;
        let length = u32::try_from(body.len())
            .map_err(|_| RecordingError::Corrupt(at, "an input of more than 4 GiB".to_owned()))?;
        self.bytes.extend_from_slice(&length.to_le_bytes());
        self.bytes.extend_from_slice(&body);
        Ok(())
    }

    /// Takes the bytes recorded since the last call. The first result starts with the magic.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.bytes)
    }
}

/// Reads a recording back.
pub fn read(bytes: &[u8]) -> Result<Vec<(Now, ManagerInput)>, RecordingError> {
    let mut rest = bytes.strip_prefix(MAGIC).ok_or(RecordingError::Magic)?;
    let mut inputs = Vec::new();
    while !rest.is_empty() {
        let at = bytes.len() - rest.len();
        let (length, tail) = rest
            .split_first_chunk::<4>()
            .ok_or(RecordingError::Truncated(at))?;
        let length = u32::from_le_bytes(*length) as usize;
        let body = tail.get(..length).ok_or(RecordingError::Truncated(at))?;
        let input =
            postcard::from_bytes(body).map_err(|e| RecordingError::Corrupt(at, e.to_string()))?;
        inputs.push(input);
        rest = &tail[length..];
    }
    Ok(inputs)
}

/// Feeds recorded inputs to `manager` and returns its effects.
pub fn replay(manager: &mut TopicManager, inputs: Vec<(Now, ManagerInput)>) -> Vec<ManagerEffect> {
    let mut effects = Vec::new();
    for (now, input) in inputs {
        manager.handle(now, input, &mut effects);
    }
    effects
}
