//! Pulsar's authentication metrics. All label values are constants, so their number is bounded.

use crate::jwt::EXPIRED;
use crate::settings::ProviderClass;
use crate::{Identity, Rejection};
use std::collections::BTreeMap;
use std::fmt::{self, Write};

/// Pulsar's bounds, from five minutes to a year.
const MINUTES_BOUNDS: [u32; 12] = [
    5, 10, 60, 240, 1440, 10_080, 20_160, 43_200, 129_600, 259_200, 388_800, 525_600,
];

#[derive(Default)]
pub(crate) struct Metrics {
    /// By provider and method.
    successes: BTreeMap<(&'static str, &'static str), u64>,
    /// By provider, method and reason.
    failures: BTreeMap<(&'static str, &'static str, &'static str), u64>,
    expired_tokens: u64,
    /// Cumulative counts of the tokens' remaining minutes.
    minutes_buckets: [u64; MINUTES_BOUNDS.len()],
    minutes_count: u64,
    minutes_sum: f64,
}

impl Metrics {
    pub fn record(
        &mut self,
        class: ProviderClass,
        result: &Result<Identity, Rejection>,
        now_ms: u64,
    ) {
        let (name, method) = (class.name(), class.method());
        match result {
            Ok(identity) => {
                *self.successes.entry((name, method)).or_default() += 1;
                if let Some(expires_at_ms) = identity.expires_at_ms {
                    self.record_minutes(expires_at_ms.saturating_sub(now_ms) as f64 / 60_000.0);
                }
            }
            Err(rejection) => {
                *self
                    .failures
                    .entry((name, method, rejection.code))
                    .or_default() += 1;
                self.expired_tokens += u64::from(rejection.text == EXPIRED.text);
            }
        }
    }

    fn record_minutes(&mut self, minutes: f64) {
        for (count, bound) in self.minutes_buckets.iter_mut().zip(MINUTES_BOUNDS) {
            *count += u64::from(minutes <= f64::from(bound));
        }
        self.minutes_count += 1;
        self.minutes_sum += minutes;
    }

    pub fn write(&self, labels: &str, into: &mut String) -> fmt::Result {
        let name = "pulsar_authentication_success_total";
        writeln!(into, "# TYPE {name} counter")?;
        for ((provider, method), count) in &self.successes {
            let own = format!(r#"provider_name="{provider}",auth_method="{method}""#);
            writeln!(into, "{name}{{{labels},{own}}} {count}")?;
        }
        let name = "pulsar_authentication_failures_total";
        writeln!(into, "# TYPE {name} counter")?;
        for ((provider, method, reason), count) in &self.failures {
            let own =
                format!(r#"provider_name="{provider}",auth_method="{method}",reason="{reason}""#);
            writeln!(into, "{name}{{{labels},{own}}} {count}")?;
        }
        let name = "pulsar_expired_token_total";
        writeln!(into, "# TYPE {name} counter")?;
        writeln!(into, "{name}{{{labels}}} {}", self.expired_tokens)?;
        let (name, total) = ("pulsar_expiring_token_minutes", self.minutes_count);
        writeln!(into, "# TYPE {name} histogram")?;
        for (count, bound) in self.minutes_buckets.iter().zip(MINUTES_BOUNDS) {
            writeln!(into, r#"{name}_bucket{{{labels},le="{bound}.0"}} {count}"#)?;
        }
        writeln!(into, r#"{name}_bucket{{{labels},le="+Inf"}} {total}"#)?;
        writeln!(into, "{name}_count{{{labels}}} {total}")?;
        writeln!(into, "{name}_sum{{{labels}}} {}", self.minutes_sum)
    }
}
