//! Numbers in few bytes: seven bits a byte, the lowest first; the high bit says that more follow. What is stored is full of small
//! ones.

/// The bytes of a number: one to ten.
pub fn encode(number: u64) -> impl Iterator<Item = u8> {
    let mut rest = Some(number);
    std::iter::from_fn(move || {
        let number = rest?;
        rest = Some(number >> 7).filter(|more| *more > 0);
        Some((number & 0x7f) as u8 | u8::from(rest.is_some()) << 7)
    })
}

/// Reads a number. `None`: the bytes end in the middle of it, or it has more than 64 bits.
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

/// A signed number with its sign in the lowest bit, so that small ones stay small.
#[must_use]
pub fn zigzag_encode(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

/// The other way round.
#[must_use]
pub fn zigzag_decode(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -(number & 1).cast_signed()
}
