//! Decides when a certificate or a token is about to expire.

const DAY_SECONDS: i64 = 86_400;

/// The longest notice. A short-lived credential gets a tenth of its life, because it is renewed often.
const NOTICE_SECONDS_MAX: i64 = 30 * DAY_SECONDS;

/// The notice for a credential that does not say when it was issued.
const NOTICE_SECONDS_DEFAULT: i64 = 7 * DAY_SECONDS;

/// When a credential is valid, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// Not every token says when it was issued.
    pub from: Option<i64>,
    /// When it expires.
    pub until: i64,
}

impl Validity {
    /// A sentence about `subject`, if that has expired at `now` or soon will.
    pub fn warning(&self, subject: &str, now: i64) -> Option<String> {
        let notice = match self.from {
            Some(from) => NOTICE_SECONDS_MAX.min(self.until.saturating_sub(from) / 10),
            None => NOTICE_SECONDS_DEFAULT,
        };
        match self.until.saturating_sub(now) {
            ..=0 => Some(format!("{subject} has expired")),
            left if left > notice => None,
            1..DAY_SECONDS => Some(format!("{subject} expires within a day")),
            left => Some(format!(
                "{subject} expires within {} days",
                left / DAY_SECONDS + 1
            )),
        }
    }
}

/// The time in seconds since 1970.
pub fn now() -> i64 {
    let elapsed = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    elapsed.as_secs().cast_signed()
}
