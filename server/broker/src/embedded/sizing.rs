//! Scales the segment size to a small disk. The headroom and the reserve are counted in segments,
//! so they scale with it.

use crate::BrokerSettings;
use crate::start_error::StartError;

const MIB: u64 = 1024 * 1024;

/// The smallest disk, or `hulse.diskSpaceMb`, on which the default segment size can be scaled.
pub const DISK_BYTES_MIN: u64 = 128 * MIB;

/// What a file system leaves of [`DISK_BYTES_MIN`].
const CAPACITY_MIN: u64 = 104 * MIB;

const SEGMENT_BYTES_MIN: u64 = 8 * MIB;

/// The number of segments that a disk should hold. Six are headroom.
const SEGMENTS_WANTED: u64 = 12;

/// With fewer segments, hardly any message is accepted.
const SEGMENTS_MIN: u64 = 8;

/// Space for a message's metadata and the entry header.
const ENTRY_OVERHEAD_BYTES: u64 = 16 * 1024;

/// Whether this much space needs no scaling.
pub fn is_ample(settings: &BrokerSettings, bytes: u64) -> bool {
    bytes >= SEGMENTS_WANTED * settings.segment_bytes
}

/// Lowers the default segment size, and if necessary the message size limit, to fit `capacity`: the
/// free space plus the size of the data directory. `earlier_segment_bytes` is the segment size of an
/// existing log.
///
/// # Errors
///
/// A new data directory would accept no messages. An existing one always starts, so that its
/// messages can be consumed.
pub fn fit_to_disk(
    settings: &mut BrokerSettings,
    capacity: u64,
    earlier_segment_bytes: Option<u64>,
) -> Result<(), StartError> {
    let configured = settings.segment_bytes;
    let is_scalable = configured == BrokerSettings::default().segment_bytes;
    let (needed, advertised) = match is_scalable {
        true => (CAPACITY_MIN, DISK_BYTES_MIN),
        false => (SEGMENTS_MIN * configured, SEGMENTS_MIN * configured),
    };
    if earlier_segment_bytes.is_none() && capacity < needed {
        return Err(StartError::DiskTooSmall {
            directory: settings.data_directory.display().to_string(),
            available_mb: capacity / MIB,
            needed_mb: advertised / MIB,
        });
    }
    if !is_scalable || is_ample(settings, capacity) {
        return Ok(());
    }
    // A power of two stays the same between starts although the free space varies.
    let scaled = 1 << (capacity / SEGMENTS_WANTED).max(SEGMENT_BYTES_MIN).ilog2();
    let for_messages = segment_bytes_for_messages(settings);
    settings.segment_bytes = match capacity >= SEGMENTS_MIN * for_messages {
        true => for_messages.max(scaled),
        // Clients reject incoming frames above the advertised limit, so it must not fall below the
        // size of messages that are already stored.
        false => for_messages
            .min(earlier_segment_bytes.unwrap_or(0))
            .max(scaled),
    };
    let (capacity_mb, segment_mb) = (capacity / MIB, settings.segment_bytes / MIB);
    tracing::info!(
        "using segments of {segment_mb} MB, because only {capacity_mb} MB of disk space are available"
    );
    if settings.segment_bytes < for_messages {
        let bytes = settings.segment_bytes / 4 - ENTRY_OVERHEAD_BYTES;
        settings.message_size_max = u32::try_from(bytes).unwrap_or(u32::MAX);
        tracing::warn!(
            "maxMessageSize is lowered to {bytes} bytes to fit these segments; larger messages need chunking or a larger disk"
        );
    }
    Ok(())
}

/// Lowers the default segment size as far as the messages allow, for a disk of `hulse.diskSpaceMb`. A
/// start after a crash reads the last segment.
pub fn use_small_segments(settings: &mut BrokerSettings) -> Result<(), StartError> {
    let is_default = settings.segment_bytes == BrokerSettings::default().segment_bytes;
    fit_to_disk(settings, settings.disk_bytes_max, None)?;
    if is_default {
        let needed = segment_bytes_for_messages(settings).max(SEGMENT_BYTES_MIN);
        settings.segment_bytes = settings.segment_bytes.min(needed);
    }
    Ok(())
}

/// The log limits an entry to a quarter of a segment.
fn segment_bytes_for_messages(settings: &BrokerSettings) -> u64 {
    let entry_bytes = u64::from(settings.message_size_max) + ENTRY_OVERHEAD_BYTES;
    (4 * entry_bytes).next_multiple_of(MIB)
}

#[cfg(test)]
mod tests;
