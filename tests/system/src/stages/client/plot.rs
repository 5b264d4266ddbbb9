//! Draws memory over time as SVG.

const COLOURS: [&str; 3] = ["#c0392b", "#b7791f", "#1f6fb2"];

/// The plot area.
const LEFT: f64 = 56.0;
const TOP: f64 = 44.0;
const WIDTH: f64 = 660.0;
const HEIGHT: f64 = 260.0;

const POINTS_MAX: usize = 300;

/// The memory of one process.
pub struct Series {
    pub name: &'static str,
    /// Seconds since its start, and the fraction of the limit in use.
    pub samples: Vec<(f64, f64)>,
    /// The largest fraction.
    pub peak: f64,
    pub was_killed: bool,
}

/// Plots the series, with dashed lines at the limit and at the fraction `mark`.
pub fn svg(title: &str, mark: f64, all: &[Series]) -> String {
    let ends = all.iter().filter_map(|series| series.samples.last());
    let end = ends.map(|(seconds, _)| *seconds).fold(1.0, f64::max);
    let x = |seconds: f64| LEFT + WIDTH * seconds / end;
    let y = |fraction: f64| TOP + HEIGHT * (1.0 - fraction);
    let mut lines = vec![
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="740" height="410" font-family="sans-serif" font-size="13" fill="#222">"##.to_owned(),
        r##"<rect width="740" height="410" fill="#fff"/>"##.to_owned(),
        text(LEFT, 22.0, "start", title),
    ];
    for fraction in [0.0, 0.2, 0.4, 0.6, mark, 1.0] {
        let style = match fraction >= mark {
            true => r##"stroke="#666" stroke-dasharray="5 4""##,
            false => r##"stroke="#ddd""##,
        };
        let (at, label) = (y(fraction), format!("{:.0}%", 100.0 * fraction));
        lines.push(format!(r#"<path d="M{LEFT} {at:.1}h{WIDTH}" {style}/>"#));
        lines.push(text(LEFT - 8.0, at + 4.0, "end", &label));
    }
    let steps = [1, 2, 5, 10, 20, 60];
    let step = steps.into_iter().find(|step| end <= 12.0 * *step as f64);
    for second in (0..=end as u32).step_by(step.unwrap_or(120)) {
        let label = format!("{second} s");
        lines.push(text(x(second.into()), y(0.0) + 18.0, "middle", &label));
    }
    for ((series, colour), row) in all.iter().zip(COLOURS).zip(0..) {
        // Thinning keeps the highest sample of each group.
        let group = series.samples.len().div_ceil(POINTS_MAX).max(1);
        let points: Vec<String> = (series.samples.chunks(group))
            .filter_map(|group| group.iter().max_by(|a, b| a.1.total_cmp(&b.1)))
            .map(|(seconds, used)| format!("{:.1} {:.1}", x(*seconds), y(*used)))
            .collect();
        let legend = y(0.0) + 46.0 + 20.0 * f64::from(row);
        let mut path = format!("M{LEFT} {legend}h24M{}", points.join("L"));
        let outcome = match series.was_killed {
            true => {
                path += "m-5 -5l10 10m0 -10l-10 10";
                "out of memory".to_owned()
            }
            false => format!("handles every message, peak {:.0}%", 100.0 * series.peak),
        };
        lines.push(format!(
            r#"<path d="{path}" fill="none" stroke="{colour}" stroke-width="2"/>"#
        ));
        let label = format!("{}: {outcome}", series.name);
        lines.push(text(LEFT + 32.0, legend + 4.0, "start", &label));
    }
    lines.join("\n") + "\n</svg>\n"
}

fn text(x: f64, y: f64, anchor: &str, words: &str) -> String {
    format!(r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{words}</text>"#)
}
