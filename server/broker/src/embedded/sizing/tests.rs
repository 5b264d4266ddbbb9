use super::*;

/// The segment size in MiB and the message size limit.
fn fitted(capacity_mb: u64, earlier_mb: Option<u64>) -> Result<(u64, u32), String> {
    let mut settings = BrokerSettings::default();
    fit_to_disk(
        &mut settings,
        capacity_mb * MIB,
        earlier_mb.map(|mb| mb * MIB),
    )
    .map_err(|error| error.to_string())?;
    Ok((settings.segment_bytes / MIB, settings.message_size_max))
}

#[test]
fn segments_shrink_before_messages_do() {
    assert_eq!(fitted(768, None), Ok((64, 5_242_880)));
    assert_eq!(fitted(512, None), Ok((32, 5_242_880)));
    assert_eq!(fitted(256, None), Ok((21, 5_242_880)));
    assert_eq!(fitted(128, None), Ok((8, 2_080_768)));
}

#[test]
fn only_a_new_directory_is_refused() {
    let error = fitted(100, None).unwrap_err();
    assert!(
        error.contains("100 MB") && error.contains("128 MB"),
        "{error}"
    );
    assert_eq!(fitted(20, Some(8)), Ok((8, 2_080_768)));
}

#[test]
fn a_shrunken_disk_keeps_the_limit_of_stored_messages() {
    assert_eq!(fitted(150, Some(21)), Ok((21, 5_242_880)));
    assert_eq!(fitted(150, Some(64)), Ok((21, 5_242_880)));
}

#[test]
fn a_configured_segment_size_is_kept() {
    let mut settings = BrokerSettings {
        segment_bytes: 32 * MIB,
        ..BrokerSettings::default()
    };
    assert!(fit_to_disk(&mut settings, 255 * MIB, None).is_err());
    fit_to_disk(&mut settings, 320 * MIB, None).unwrap();
    assert_eq!(settings.segment_bytes, 32 * MIB);
}
