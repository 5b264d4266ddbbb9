//! `cargo xtask test console`: runs the scripts in `server/console/test`, which
//! start their own brokers and drive the console in headless Chromium.

use std::path::PathBuf;
use xtask::console::{command, has_programs, run_script};
use xtask::report::Report;
use xtask::workspace::Workspace;

/// Options of `cargo xtask test console`.
#[derive(clap::Args)]
pub struct Options {
    /// Writes a screenshot of every page to this directory.
    #[arg(long, value_name = "DIRECTORY")]
    pub screenshots: Option<PathBuf>,
}

/// Tests the console on standalone brokers.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) {
    const NAME: &str = "the console in Chromium";
    if has_programs(NAME, &["node", "npm", "chromium"], report) {
        report.step(NAME, || {
            let hulse = workspace.hulse()?;
            for script in ["test/standalone.js", "test/operate.js"] {
                let mut node = command(workspace, "node")?;
                node.env("HULSE", &hulse);
                if let Some(directory) = &options.screenshots {
                    node.env("SCREENSHOTS", std::path::absolute(directory)?);
                }
                run_script(node.args(["--test-reporter=spec", script]))?;
            }
            Ok(())
        });
    }
}

/// Tests the console on a running cluster without authentication.
pub fn run_on_cluster(workspace: &Workspace, web_urls: &[&str], report: &mut Report) {
    const NAME: &str = "the console on a cluster";
    if has_programs(NAME, &["node", "npm", "chromium"], report) {
        report.step(NAME, || {
            let mut node = command(workspace, "node")?;
            node.env("BROKERS", web_urls.join(" "));
            run_script(node.args(["--test-reporter=spec", "test/cluster.js"]))
        });
    }
}
