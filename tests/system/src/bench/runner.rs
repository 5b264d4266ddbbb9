//! The measurements of both brokers.

use super::Measurement;
use std::fmt::Write;

struct Series {
    name: String,
    unit: String,
    /// Pulsar's values, then Hulse's, one per round.
    values: [Vec<f64>; 2],
}

/// All measurements in insertion order.
#[derive(Default)]
pub struct Results(Vec<Series>);

impl Results {
    /// Adds a measurement. `side` is 0 for Pulsar and 1 for Hulse.
    pub fn add(&mut self, side: usize, (name, value, unit): Measurement) {
        let known = self.0.iter().position(|series| series.name == name);
        let at = known.unwrap_or_else(|| {
            let values = [Vec::new(), Vec::new()];
            self.0.push(Series { name, unit, values });
            self.0.len() - 1
        });
        self.0[at].values[side].push(value);
    }

    /// Like [`Results::add`], for a measurement whose sum is reported instead of its median.
    pub fn add_to_total(&mut self, side: usize, (name, value, unit): Measurement) {
        let series = self.0.iter_mut().find(|series| series.name == name);
        let total = series.and_then(|series| series.values[side].pop());
        self.add(side, (name, total.unwrap_or(0.0) + value, unit));
    }

    /// Formats a Markdown table of the medians and the ratio of Hulse to Pulsar.
    pub fn table(&self) -> String {
        let mut text =
            "\n| what | Apache Pulsar | Hulse | ratio |\n| --- | --- | --- | --- |\n".to_owned();
        for series in &self.0 {
            let [pulsar, hulse] = series.values.each_ref().map(|values| median(values));
            let (name, unit) = (&series.name, &series.unit);
            let ratio = match hulse / pulsar {
                ratio if ratio.is_finite() => format!("{ratio:.2}"),
                _ => "-".to_owned(),
            };
            let (pulsar, hulse) = (format_value(pulsar), format_value(hulse));
            writeln!(
                text,
                "| {name} | {pulsar} {unit} | {hulse} {unit} | {ratio} |"
            )
            .ok();
        }
        text
    }
}

fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

fn format_value(value: f64) -> String {
    match value {
        large if large >= 10_000.0 => format!("{:.0} 000", large / 1000.0),
        large if large >= 10.0 => format!("{large:.0}"),
        small => format!("{small:.2}"),
    }
}

#[cfg(test)]
mod tests;
