//! Benchmark results, printed as they arrive or collected as JSON.

use super::BenchError;
use super::usage::total_steal_time;
use serde_json::{Map, Value, json};
use std::time::Duration;

/// Latency samples.
#[derive(Clone, Debug, Default)]
pub struct Latencies {
    micros: Vec<u32>,
    /// See [`Latencies::with_steal_time`].
    steal_time: Option<Duration>,
}

impl Latencies {
    /// Runs `measure` and records the CPU steal time during it, summed over all CPUs. One percent
    /// of steal time is enough to determine a p99.
    pub fn with_steal_time(
        measure: impl FnOnce() -> Result<Latencies, BenchError>,
    ) -> Result<Latencies, BenchError> {
        let before = total_steal_time();
        let mut latencies = measure()?;
        latencies.steal_time = Some(total_steal_time().saturating_sub(before));
        Ok(latencies)
    }

    /// Adds a sample.
    pub fn add(&mut self, elapsed: Duration) {
        self.micros
            .push(u32::try_from(elapsed.as_micros()).unwrap_or(u32::MAX));
    }

    /// Whether there are no samples.
    pub fn is_empty(&self) -> bool {
        self.micros.is_empty()
    }

    /// Adds the samples of `others`.
    pub fn merge(&mut self, others: Latencies) {
        self.micros.extend(others.micros);
        self.steal_time = self.steal_time.zip(others.steal_time).map(|(a, b)| a + b);
    }

    /// The quantile `per_mille / 1000`, in milliseconds.
    pub fn quantile_ms(&mut self, per_mille: usize) -> f64 {
        if self.micros.is_empty() {
            return 0.0;
        }
        let at = (self.micros.len() * per_mille / 1000).min(self.micros.len() - 1);
        let (_, found, _) = self.micros.select_nth_unstable(at);
        f64::from(*found) / 1000.0
    }
}

/// All measurements of a run.
pub struct Report {
    prints_live: bool,
    measurements: Map<String, Value>,
    /// Measurements that exceeded their limit.
    violations: Vec<String>,
}

impl Report {
    /// With `prints_live`, each measurement is printed to stdout when it is added.
    pub fn new(prints_live: bool) -> Report {
        Report {
            prints_live,
            measurements: Map::new(),
            violations: Vec::new(),
        }
    }

    /// Prints a heading. Headings are not part of the JSON output.
    pub fn heading(&self, text: &str) {
        if self.prints_live {
            show(&format!("\n{text}"));
        }
    }

    /// Adds a measurement. `name` is its JSON key and must stay stable so that runs can be
    /// compared.
    pub fn add(&mut self, name: &str, value: f64, unit: &str) {
        if self.prints_live {
            show(&format!(
                "  {:<44} {:>12} {unit}",
                label(name),
                format_value(value)
            ));
        }
        let measurement = json!({"value": value, "unit": unit});
        self.measurements.insert(name.to_owned(), measurement);
    }

    /// Adds a measurement that fails the run, at its end, if it exceeds `max`.
    pub fn add_with_limit(&mut self, name: &str, value: f64, unit: &str, max: f64) {
        self.add(name, value, unit);
        if value > max {
            let value = format_value(value);
            self.violations.push(format!(
                "{} {value} {unit}, at most {max} {unit}",
                label(name)
            ));
        }
    }

    /// Fails if any measurement exceeded its limit.
    pub fn check_limits(&self) -> Result<(), BenchError> {
        match self.violations.is_empty() {
            true => Ok(()),
            false => Err(BenchError::LimitExceeded(self.violations.join("; "))),
        }
    }

    /// Adds p50, p99, p99.9 and any steal time.
    pub fn add_latency(&mut self, name: &str, latencies: &mut Latencies) {
        for (share, per_mille) in [("p50", 500), ("p99", 990), ("p99.9", 999)] {
            self.add(
                &format!("{name}, {share}"),
                latencies.quantile_ms(per_mille),
                "ms",
            );
        }
        if let Some(stolen) = latencies.steal_time {
            self.add(
                &format!("{name}, host stole"),
                stolen.as_secs_f64() * 1000.0,
                "ms",
            );
        }
    }

    /// The value of an earlier measurement, or NaN.
    pub fn get(&self, name: &str) -> f64 {
        let measurement = self
            .measurements
            .get(name)
            .and_then(|measurement| measurement.get("value"));
        measurement.and_then(Value::as_f64).unwrap_or(f64::NAN)
    }

    /// The report as JSON.
    pub fn to_json(&self) -> String {
        format!(
            "{:#}",
            json!({"hulse": env!("CARGO_PKG_VERSION"), "figures": self.measurements})
        )
    }
}

/// Phrases of released JSON keys, and the standard terms that are printed in their place.
const LABELS: [(&str, &str); 16] = [
    ("turns of a desk", "shard iterations"),
    ("somebody else's receipts", "latency of another producer"),
    ("nobody reads", "no readers"),
    (
        "worst turn beside the best",
        "worst round relative to the best",
    ),
    (
        "the same past the system's cache",
        "the same with direct I/O",
    ),
    ("a million holes beside it", "a million ack holes"),
    ("beside", "relative to"),
    ("processor of the broker", "broker CPU"),
    ("processor", "CPU"),
    ("at rest", "when idle"),
    ("with rests", "with pauses"),
    ("calm again after", "recovery time"),
    ("host stole", "CPU steal time"),
    ("making topics", "creating topics"),
    (
        "made, published to and left",
        "created, published to and closed",
    ),
    ("messages that come again", "redelivered messages"),
];

/// The printed name of a measurement.
fn label(key: &str) -> String {
    let replace = |text: String, (phrase, term): &(&str, &str)| text.replace(phrase, term);
    LABELS.iter().fold(key.to_owned(), replace)
}

fn show(line: &str) {
    // A closed stdout does not fail the run.
    let _ = crate::print(line);
}

/// Formats with about three significant digits.
pub fn format_value(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        size if size >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

#[cfg(test)]
mod tests;
