//! `cargo xtask test authorization`: tries every route and command with each kind of credentials on
//! Apache Pulsar, which must give the recorded outcomes. A test of the `hulse` package compares
//! Hulse with the same recording.

use crate::support::eventually;
use crate::support::pulsar::{self, Endpoints, Pulsar};
use anyhow::ensure;
use hulse_admin_compare::authorization::{Matrix, SUPERUSER, settings, token};
use hulse_admin_compare::http::call_with_headers;
use std::time::{SystemTime, UNIX_EPOCH};
use xtask::report::Report;
use xtask::workspace::Workspace;

/// Pulsar's outcomes.
const TABLE: &str = "app/hulse/tests/data/authorization-of-pulsar-4.0.8.tsv";

/// Options of `cargo xtask test authorization`.
#[derive(clap::Args)]
pub struct Options {
    /// Records Pulsar's outcomes instead of comparing.
    #[arg(long)]
    write: bool,
    /// Use this running Pulsar standalone, which must have the settings in
    /// `tests/admin-compare/src/authorization/credentials.rs`.
    #[arg(long, num_args = 2, value_names = ["SERVICE_URL", "WEB_URL"])]
    reference: Vec<String>,
}

/// Checks or records Pulsar's outcomes.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) {
    if !pulsar::can_run("authorization", report) {
        return;
    }
    report.step("Apache Pulsar authorizes as recorded", || {
        let started;
        let pulsar = match &options.reference[..] {
            [url, web] => Endpoints::new(url, web),
            _ => {
                let settings = settings();
                started = Pulsar::start(
                    workspace,
                    &Vec::from_iter(settings.iter().map(String::as_str)),
                )?;
                started.endpoints()
            }
        };
        // The script takes a 401 for ready, but Pulsar creates its cluster and this namespace later.
        eventually(|| {
            let (path, header) = (
                "/admin/v2/namespaces/public/default",
                format!("Authorization: Bearer {}\r\n", token(SUPERUSER)),
            );
            let status = call_with_headers(&pulsar.web, "GET", path, &header, "")?.status;
            ensure!(status == 200, "{path} returned {status}");
            Ok(())
        })?;
        let read = |file: &str| std::fs::read_to_string(workspace.root.join(file));
        let matrix = Matrix {
            binary: pulsar.binary(),
            web: &pulsar.web,
            tenant: &format!(
                "t{}",
                SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs()
            ),
            routes: &read("docs/reference/status/routes.tsv")?,
            commands: &read("docs/reference/status/commands.tsv")?,
        };
        let table = matrix.record()?;
        if options.write {
            return Ok(std::fs::write(workspace.root.join(TABLE), table)?);
        }
        let recorded = read(TABLE)?;
        let is_new = |row: &&str| !recorded.lines().any(|known| known == *row);
        let rows = Vec::from_iter(table.lines().filter(is_new));
        ensure!(
            rows.is_empty(),
            "{TABLE} lacks these rows:\n{}",
            rows.join("\n")
        );
        Ok(())
    });
}
