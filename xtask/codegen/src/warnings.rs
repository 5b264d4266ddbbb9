//! Fills the manual's page of warnings from their table.

use anyhow::{Context, Result};
use hulse_warnings::Code;
use std::fmt::Write;

pub const PAGE: &str = "docs/reference/warnings.md";

/// The page is written by hand up to this line.
const MARKER: &str =
    "<!-- `cargo xtask generate` writes the rest from core/warnings/src/table.rs. -->\n";

pub fn page(committed: &str) -> Result<String> {
    let (introduction, _) = committed
        .split_once(MARKER)
        .with_context(|| format!("{PAGE} lacks the line {MARKER}"))?;
    let mut page = format!("{introduction}{MARKER}");
    for code in Code::ALL {
        let definition = code.definition();
        write!(page, "\n### {}\n\n", code.name())?;
        write!(page, "{} {}\n\n", definition.effect, definition.advice)?;
        for (language, setting) in definition.settings {
            writeln!(page, "- {}: `{setting}`", language.label())?;
        }
        if !definition.settings.is_empty() {
            page.push('\n');
        }
        writeln!(page, "*Raised when:* {}", definition.condition)?;
    }
    Ok(page)
}
