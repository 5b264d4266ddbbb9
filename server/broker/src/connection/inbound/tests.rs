use super::{Inbound, READ_BYTES_MAX};

/// A reader that has received `buffered` bytes of a frame of size `frame`.
fn reader(frame: u32, buffered: usize) -> Inbound {
    let mut inbound = Inbound::new(5 * 1024 * 1024);
    inbound.frame_bytes_max = inbound.connected_frame_bytes_max;
    inbound.read_bytes = READ_BYTES_MAX;
    inbound.buffer.extend_from_slice(&(frame - 4).to_be_bytes());
    inbound.buffer.resize(buffered, 7);
    inbound.reserve(false);
    inbound
}

#[test]
fn a_large_frame_gets_a_buffer_of_its_size() {
    let inbound = reader(130_000, 6000);
    assert_eq!(inbound.buffer.capacity(), 130_000);
    assert_eq!(inbound.buffer.len(), 6000);
    assert_eq!(inbound.buffer[5999], 7);
}

#[test]
fn small_frame_buffer_has_capacity_for_more_frames() {
    let inbound = reader(1000, 600);
    assert!(inbound.buffer.capacity() >= 600 + READ_BYTES_MAX);
}

#[test]
fn declared_frame_size_is_not_preallocated() {
    let inbound = reader(5_000_000, 100);
    assert!(inbound.buffer.capacity() <= 100 + READ_BYTES_MAX);
}
