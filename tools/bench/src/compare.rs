//! Comparison of two benchmark results.

use super::BenchError;
use super::report::format_value;
use serde_json::{Map, Value};
use std::path::Path;

/// Formats the measurements present in both files, with their ratio.
pub fn files(before: &Path, after: &Path) -> Result<String, BenchError> {
    let (before, after) = (read(before)?, read(after)?);
    let mut text = format!(
        "{:<46} {:>10} {:>10} {:>7}\n",
        "", "before", "after", "ratio"
    );
    for (name, measurement) in &before {
        let number = |measurement: &Value| measurement.get("value").and_then(Value::as_f64);
        let found = number(measurement).zip(after.get(name).and_then(number));
        let Some((one, other)) = found else {
            continue;
        };
        let unit = measurement
            .get("unit")
            .and_then(Value::as_str)
            .unwrap_or("");
        let ratio = match one == 0.0 {
            true => "-".to_owned(),
            false => format!("{:.2}", other / one),
        };
        let (one, other) = (format_value(one), format_value(other));
        text += &format!("{name:<46} {one:>10} {other:>10} {ratio:>7} {unit}\n");
    }
    Ok(text)
}

fn read(path: &Path) -> Result<Map<String, Value>, BenchError> {
    let name = || path.display().to_string();
    let text =
        hulse_util::text_file::read(path).map_err(|error| BenchError::File(name(), error))?;
    let invalid = |reason: &str| BenchError::InvalidResultFile(name(), reason.to_owned());
    let value: Value = serde_json::from_str(&text).map_err(|error| invalid(&error.to_string()))?;
    match value.get("figures") {
        Some(Value::Object(figures)) => Ok(figures.clone()),
        _ => Err(invalid("the `figures` object is missing")),
    }
}
