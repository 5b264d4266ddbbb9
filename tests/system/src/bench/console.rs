//! `cargo xtask bench console`: runs `server/console/test/bench.js`, which measures in Chromium.

use anyhow::Result;
use std::path::PathBuf;
use xtask::console::{command, run_script};
use xtask::workspace::Workspace;

/// Options of `cargo xtask bench console`.
#[derive(clap::Args)]
pub struct Options {
    /// A build without the console, whose idle memory is measured too.
    #[arg(long, value_name = "BINARY")]
    baseline: Option<PathBuf>,
    /// The number of topics with which the topic list is timed; 0 skips that.
    #[arg(long, default_value_t = 100_000)]
    topics: u32,
}

/// Measures the idle broker's memory and the topic list.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let hulse = workspace.hulse()?;
    let mut node = command(workspace, "node")?;
    node.env("HULSE", hulse);
    node.env("TOPICS", options.topics.to_string());
    if let Some(baseline) = &options.baseline {
        node.env("BASELINE", std::path::absolute(baseline)?);
    }
    run_script(node.arg("test/bench.js"))
}
