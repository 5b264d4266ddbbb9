//! Figures: shown as they come, or kept as JSON.

use super::BenchError;
use super::usage::stolen;
use crate::exit;
use serde_json::{Map, Value, json};
use std::time::Duration;

/// How long each of many things took.
#[derive(Clone, Debug, Default)]
pub struct Latencies {
    micros: Vec<u32>,
    /// See [`Latencies::watched`].
    stolen: Option<Duration>,
}

impl Latencies {
    /// Measures, and notes for how long the host of a virtual machine kept processors from running meanwhile (their sum): a
    /// hundredth of the time decides a p99.
    pub fn watched(
        measure: impl FnOnce() -> Result<Latencies, BenchError>,
    ) -> Result<Latencies, BenchError> {
        let before = stolen();
        let mut latencies = measure()?;
        latencies.stolen = Some(stolen().saturating_sub(before));
        Ok(latencies)
    }

    /// One more.
    pub fn add(&mut self, took: Duration) {
        self.micros
            .push(u32::try_from(took.as_micros()).unwrap_or(u32::MAX));
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.micros.is_empty()
    }

    /// Those of others too.
    pub fn join(&mut self, others: Latencies) {
        self.micros.extend(others.micros);
        self.stolen = self.stolen.zip(others.stolen).map(|(a, b)| a + b);
    }

    /// The time within which so many of a thousand were done, milliseconds.
    pub fn within(&mut self, thousandths: usize) -> f64 {
        if self.micros.is_empty() {
            return 0.0;
        }
        let at = (self.micros.len() * thousandths / 1000).min(self.micros.len() - 1);
        let (_, found, _) = self.micros.select_nth_unstable(at);
        f64::from(*found) / 1000.0
    }
}

/// All figures of a run.
pub struct Report {
    is_shown: bool,
    figures: Map<String, Value>,
    /// Figures that are worse than they may be.
    missed: Vec<String>,
}

impl Report {
    /// `is_shown`: each figure is a line on stdout as soon as it is there.
    pub fn new(is_shown: bool) -> Report {
        Report {
            is_shown,
            figures: Map::new(),
            missed: Vec::new(),
        }
    }

    /// A heading, for people only.
    pub fn heading(&self, text: &str) {
        if self.is_shown {
            show(&format!("\n{text}"));
        }
    }

    /// One figure. `name` stays the same from run to run, so that runs can be compared.
    pub fn add(&mut self, name: &str, value: f64, unit: &str) {
        if self.is_shown {
            show(&format!("  {name:<44} {:>12} {unit}", shown(value)));
        }
        let figure = json!({"value": value, "unit": unit});
        self.figures.insert(name.to_owned(), figure);
    }

    /// One that may be so large and no larger, or the run fails when all is measured.
    pub fn add_at_most(&mut self, name: &str, value: f64, unit: &str, most: f64) {
        self.add(name, value, unit);
        if value > most {
            let value = shown(value);
            self.missed
                .push(format!("{name} {value} {unit}, at most {most} {unit}"));
        }
    }

    /// Whether all figures are as they should be.
    pub fn judged(&self) -> Result<(), BenchError> {
        match self.missed.is_empty() {
            true => Ok(()),
            false => Err(BenchError::Missed(self.missed.join("; "))),
        }
    }

    /// The usual three of a latency.
    pub fn add_latency(&mut self, name: &str, latencies: &mut Latencies) {
        for (share, thousandths) in [("p50", 500), ("p99", 990), ("p99.9", 999)] {
            self.add(
                &format!("{name}, {share}"),
                latencies.within(thousandths),
                "ms",
            );
        }
        if let Some(stolen) = latencies.stolen {
            self.add(
                &format!("{name}, host stole"),
                stolen.as_secs_f64() * 1000.0,
                "ms",
            );
        }
    }

    /// A figure that was added before.
    pub fn get(&self, name: &str) -> f64 {
        let figure = self
            .figures
            .get(name)
            .and_then(|figure| figure.get("value"));
        figure.and_then(Value::as_f64).unwrap_or(f64::NAN)
    }

    /// Everything.
    pub fn to_json(&self) -> String {
        format!(
            "{:#}",
            json!({"hulse": env!("CARGO_PKG_VERSION"), "figures": self.figures})
        )
    }
}

fn show(line: &str) {
    // Whoever reads may have seen enough; the figures are there all the same.
    let _ = exit::print(&line);
}

/// With three digits that count.
pub fn shown(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        size if size >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_that_is_too_large_fails_the_run_and_is_named() {
        let mut report = Report::new(false);
        report.add_at_most("storm: calm again after", 5.0, "s", 5.0);
        assert!(report.judged().is_ok());
        report.add_at_most("flood: calm again after", 5.5, "s", 5.0);
        report.add_at_most("storm: calm again after", 1.0, "s", 5.0);
        let text = report.judged().unwrap_err().to_string();
        assert!(
            text.ends_with(": flood: calm again after 5.50 s, at most 5 s"),
            "{text}"
        );
        assert_eq!(report.get("flood: calm again after"), 5.5);
    }
}
