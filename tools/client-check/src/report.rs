//! The result of a scenario, as text, as a transcript and as JUnit XML.

use crate::failure::{Failure, FailureKind};
use crate::scenario::Step;
use hulse_lens::analysis::{Analyzer, FindingKind};
use hulse_transcript::Line;
use std::time::Duration;

/// How much of the transcript a report shows.
const EXCERPT_LINES: usize = 20;
const EXCERPT_COLUMNS: usize = 150;

pub(crate) struct Evidence {
    pub steps: Vec<Step>,
    pub failure: Failure,
    pub transcript: Vec<Line>,
    /// The program's last lines.
    pub output: Vec<String>,
}

impl Evidence {
    fn summary(&self) -> String {
        format!("{}: {}", self.failure.kind.name(), self.failure.text)
    }

    fn steps(&self) -> String {
        let steps: Vec<String> = self.steps.iter().map(Step::to_string).collect();
        format!("steps: {}", steps.join(", "))
    }

    /// What `hulse lens explain` says about the permits in the transcript.
    fn explanation(&self) -> Vec<String> {
        let wanted = match self.failure.kind {
            FailureKind::LeakedPermits => FindingKind::LeakedPermits,
            FailureKind::ExcessPermits => FindingKind::ExcessPermits,
            _ => return Vec::new(),
        };
        let mut analyzer = Analyzer::default();
        for (number, line) in (1..).zip(&self.transcript) {
            analyzer.observe(number, line);
        }
        analyzer.finish();
        let findings = analyzer
            .take_findings()
            .into_iter()
            .filter(|it| it.kind == wanted);
        findings.map(|it| format!("explain: {}", it.text)).collect()
    }

    fn details(&self) -> Vec<String> {
        let mut lines = vec![self.steps()];
        lines.extend(self.explanation());
        let total = self.transcript.len();
        let end = self.failure.evident_at.unwrap_or(total);
        let start = end.saturating_sub(EXCERPT_LINES);
        lines.push(format!(
            "transcript, lines {} to {end} of {total}:",
            start + 1
        ));
        for line in self.transcript.get(start..end).unwrap_or_default() {
            let mut text = line.to_string();
            if let Some((cut, _)) = text.char_indices().nth(EXCERPT_COLUMNS) {
                text.replace_range(cut.., "...");
            }
            lines.push(format!("  {text}"));
        }
        if !self.output.is_empty() {
            lines.push("last output of the program:".to_owned());
            lines.extend(self.output.iter().map(|line| format!("  {line}")));
        }
        lines
    }
}

/// The result of a scenario or a fuzz case.
pub struct Outcome {
    name: String,
    time: Duration,
    evidence: Option<Evidence>,
}

impl Outcome {
    pub(crate) fn new(name: String, time: Duration, evidence: Option<Evidence>) -> Outcome {
        Outcome {
            name,
            time,
            evidence,
        }
    }

    /// The scenario's name, or `seed-N`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the client failed.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.evidence.is_some()
    }

    /// `ok NAME`, or `FAILED NAME: KIND: TEXT` and indented details. They contain the client's
    /// text, unescaped.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let Some(evidence) = &self.evidence else {
            return vec![format!("ok {}", self.name)];
        };
        let mut lines = vec![format!("FAILED {}: {}", self.name, evidence.summary())];
        lines.extend(evidence.details().iter().map(|line| format!("  {line}")));
        lines
    }

    /// The failed session, in the format of `hulse record`.
    #[must_use]
    pub fn transcript(&self) -> Option<String> {
        let evidence = self.evidence.as_ref()?;
        let lines = evidence.transcript.iter().map(Line::to_string);
        // The comments come last, so that the line numbers are those of the report.
        let comments = [evidence.steps(), evidence.summary()].map(|text| format!("# {text}"));
        Some(lines.chain(comments).map(|line| line + "\n").collect())
    }
}

/// A JUnit XML report with one test case for each outcome.
#[must_use]
pub fn junit(outcomes: &[Outcome]) -> String {
    let failures = outcomes.iter().filter(|it| it.has_failed()).count();
    let time: f64 = outcomes.iter().map(|it| it.time.as_secs_f64()).sum();
    let mut xml = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n  <testsuite \
         name=\"check-client\" tests=\"{}\" failures=\"{failures}\" errors=\"0\" \
         time=\"{time:.3}\">\n",
        outcomes.len()
    );
    for Outcome {
        name,
        time,
        evidence,
    } in outcomes
    {
        let time = time.as_secs_f64();
        xml +=
            &format!("    <testcase classname=\"check-client\" name=\"{name}\" time=\"{time:.3}\"");
        xml += &match evidence {
            None => "/>\n".to_owned(),
            Some(evidence) => format!(
                ">\n      <failure type=\"{}\" message=\"{}\">{}</failure>\n    </testcase>\n",
                evidence.failure.kind.name(),
                escape(&evidence.failure.text),
                escape(&evidence.details().join("\n"))
            ),
        };
    }
    xml + "  </testsuite>\n</testsuites>\n"
}

/// XML cannot contain most control characters even as references, so they become `\u{1b}`.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\n' => escaped.push('\n'),
            '\0'..' ' | '\u{fffe}' | '\u{ffff}' => escaped.extend(character.escape_default()),
            _ => escaped.push(character),
        }
    }
    escaped
}
