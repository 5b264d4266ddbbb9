//! Numbers as users write them. Languages with one type of number give integers a fraction or an exponent.
//! Their digits are read exactly: a double would round those above 2^53.

use std::str::FromStr;

/// The nearest float or double, also for `NaN` and `Infinity`. `None` if a finite number is out of range.
#[must_use]
pub fn floating<T: FromStr + Copy + Into<f64>>(text: &str) -> Option<T> {
    let number: T = text.parse().ok()?;
    let has_digits = text.bytes().any(|byte| byte.is_ascii_digit());
    let has_overflowed = has_digits && number.into().is_infinite();
    (!has_overflowed).then_some(number)
}

/// The integer that `5`, `5.0` or `5e2` stands for. `None` for `5.5`, or if it is out of range.
#[must_use]
pub fn whole<T: TryFrom<i128>>(text: &str) -> Option<T> {
    let (integer, has_fraction) = split(text)?;
    if has_fraction {
        return None;
    }
    integer.try_into().ok()
}

/// The same, but a fraction is dropped, as Pulsar's JSON parser does.
#[must_use]
pub fn truncated<T: TryFrom<i128>>(text: &str) -> Option<T> {
    split(text)?.0.try_into().ok()
}

/// The part before the point, and whether a digit other than 0 follows it.
fn split(text: &str) -> Option<(i128, bool)> {
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<isize>().ok()?),
        None => (text, 0),
    };
    let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
    let (before, after) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let mut digits = before.bytes().chain(after.bytes());
    if before.is_empty() || !digits.clone().all(|it| it.is_ascii_digit()) {
        return None;
    }
    let point = before.len().saturating_add_signed(exponent);
    let mut integer = (digits.by_ref().take(point)).try_fold(0_i128, |sum, digit| {
        sum.checked_mul(10)?.checked_add((digit - b'0').into())
    })?;
    if integer != 0 {
        let zeros = point.saturating_sub(before.len() + after.len());
        integer = integer.checked_mul(10_i128.checked_pow(zeros.try_into().ok()?)?)?;
    }
    let sign = if mantissa.starts_with('-') { -1 } else { 1 };
    Some((sign * integer, digits.any(|it| it != b'0')))
}

#[cfg(test)]
mod tests;
