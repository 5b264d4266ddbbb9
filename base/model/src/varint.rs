//! Varints (LEB128) for stored formats: seven bits per byte, least significant first, with the high
//! bit as continuation flag.

/// Encodes a number in 1 to 10 bytes.
pub fn encode(number: u64) -> impl Iterator<Item = u8> {
    let mut rest = Some(number);
    std::iter::from_fn(move || {
        let number = rest?;
        rest = Some(number >> 7).filter(|more| *more > 0);
        Some((number & 0x7f) as u8 | u8::from(rest.is_some()) << 7)
    })
}

/// Decodes a varint. Returns `None` if it is truncated or exceeds 64 bits.
pub fn decode(mut next: impl FnMut() -> Option<u8>) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = next()?;
        let bits = u64::from(byte & 0x7f);
        if shift == 63 && bits > 1 {
            return None;
        }
        number |= bits << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Moves the sign to the lowest bit, so that small magnitudes have short encodings.
#[must_use]
pub fn zigzag_encode(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

/// The inverse of `zigzag_encode`.
#[must_use]
pub fn zigzag_decode(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -(number & 1).cast_signed()
}

#[cfg(test)]
mod tests;
