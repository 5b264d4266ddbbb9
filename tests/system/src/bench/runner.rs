//! Runs the rounds of a benchmark, and prints the medians of its figures with their ratios.

use anyhow::{Context, Result};
use std::ops::RangeInclusive;

/// The sides of most benchmarks.
pub const PULSAR_AND_HULSE: &[&str] = &["Apache Pulsar", "Hulse"];

/// The number of the round whose figures are discarded. Rounds from 1 on are measured.
pub const WARM_UP: u32 = 0;

/// The figures of the sides that a benchmark compares.
pub struct Runner {
    sides: Vec<String>,
    rows: Vec<Row>,
    /// How many sides, from the first on, are the baseline. A ratio is to the lowest of them.
    pub baselines: usize,
}

struct Row {
    name: String,
    unit: String,
    /// By side and round.
    values: Vec<Vec<f64>>,
    summarize: fn(&[f64]) -> f64,
}

/// One side's turn.
pub struct Round<'a> {
    runner: &'a mut Runner,
    /// The index of the side.
    pub side: usize,
    /// [`WARM_UP`], or the number of a measured round.
    pub number: u32,
}

/// Runs a benchmark and prints its table, also if it fails part of the way.
pub fn compare(sides: &[&str], work: impl FnOnce(&mut Runner) -> Result<()>) -> Result<()> {
    let sides = sides.iter().map(|side| (*side).to_owned()).collect();
    let mut runner = Runner {
        sides,
        rows: Vec::new(),
        baselines: 1,
    };
    let outcome = work(&mut runner);
    if !runner.rows.is_empty() {
        print!("\n{}", runner.table());
    }
    outcome
}

/// Measures Hulse once, with nothing beside it.
pub fn once(work: impl FnOnce(&mut Round<'_>) -> Result<()>) -> Result<()> {
    compare(&["Hulse"], |runner| {
        work(&mut Round {
            runner,
            side: 0,
            number: 1,
        })
    })
}

impl Runner {
    /// Gives each side a turn in each round, so that a change in the machine's speed affects all. The sides
    /// after the first go backwards in every second round, so that none always follows the same other side.
    pub fn alternate(
        &mut self,
        rounds: RangeInclusive<u32>,
        mut turn: impl FnMut(&mut Round<'_>) -> Result<()>,
    ) -> Result<()> {
        for number in rounds {
            let mut order = Vec::from_iter(0..self.sides.len());
            if number.is_multiple_of(2) {
                order[1..].reverse();
            }
            for side in order {
                self.alone(side, number..=number, &mut turn)?;
            }
        }
        Ok(())
    }

    /// Runs all rounds of one side, for sides that do not exist at the same time.
    pub fn alone(
        &mut self,
        side: usize,
        rounds: RangeInclusive<u32>,
        mut turn: impl FnMut(&mut Round<'_>) -> Result<()>,
    ) -> Result<()> {
        for number in rounds {
            let title = match number {
                WARM_UP => format!("{}, warm-up", self.sides[side]),
                _ => format!("{}, round {number}", self.sides[side]),
            };
            println!("{title}");
            turn(&mut Round {
                runner: self,
                side,
                number,
            })
            .context(title)?;
        }
        Ok(())
    }

    /// For each row whose name ends in `suffix`: the name, and the figure of `side` over that of `other`.
    pub fn ratios(&self, suffix: &str, side: usize, other: usize) -> Vec<(&str, f64)> {
        let rows = self.rows.iter().filter(|row| row.name.ends_with(suffix));
        let figure = |row: &Row, side: usize| (row.summarize)(&row.values[side]);
        rows.map(|row| (row.name.as_str(), figure(row, side) / figure(row, other)))
            .collect()
    }

    /// A Markdown table in which a ratio follows each side that is no baseline.
    fn table(&self) -> String {
        let mut header = vec!["what"];
        for (side, name) in self.sides.iter().enumerate() {
            header.push(name);
            header.extend((side >= self.baselines).then_some("ratio"));
        }
        let mut lines = vec![header.join(" | "), vec!["---"; header.len()].join(" | ")];
        lines.extend(
            self.rows
                .iter()
                .map(|row| row.cells(self.baselines).join(" | ")),
        );
        lines.iter().map(|line| format!("| {line} |\n")).collect()
    }
}

impl Row {
    fn cells(&self, baselines: usize) -> Vec<String> {
        let values = Vec::from_iter(self.values.iter().map(|it| (self.summarize)(it)));
        let baseline = values[..baselines].iter().copied().fold(f64::NAN, f64::min);
        let mut cells = vec![self.name.clone()];
        for (side, value) in values.into_iter().enumerate() {
            cells.push(format!("{} {}", format_value(value), self.unit));
            cells.extend((side >= baselines).then(|| format_value(value / baseline)));
        }
        cells
    }
}

impl Round<'_> {
    /// Records a figure, of which the table shows the median.
    pub fn add(&mut self, name: &str, value: f64, unit: &str) {
        self.add_with(median, name, value, unit);
    }

    /// Records a figure, of which the table shows what `summarize` makes of all rounds.
    pub fn add_with(&mut self, summarize: fn(&[f64]) -> f64, name: &str, value: f64, unit: &str) {
        println!("  {name}: {value:.2} {unit}");
        if self.number == WARM_UP {
            return;
        }
        let Runner { sides, rows, .. } = self.runner;
        let at = rows
            .iter()
            .position(|row| row.name == name)
            .unwrap_or(rows.len());
        if at == rows.len() {
            rows.push(Row {
                name: name.to_owned(),
                unit: unit.to_owned(),
                values: vec![Vec::new(); sides.len()],
                summarize,
            });
        }
        rows[at].values[self.side].push(value);
    }
}

pub fn sum(values: &[f64]) -> f64 {
    values.iter().sum()
}

pub fn mean(values: &[f64]) -> f64 {
    sum(values) / values.len() as f64
}

pub fn highest(values: &[f64]) -> f64 {
    values.iter().copied().fold(f64::NAN, f64::max)
}

fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

fn format_value(value: f64) -> String {
    match value {
        _ if !value.is_finite() => "-".to_owned(),
        large if large >= 10_000.0 => format!("{:.0} 000", large / 1000.0),
        large if large >= 10.0 => format!("{large:.0}"),
        small => format!("{small:.2}"),
    }
}

#[cfg(test)]
mod tests;
