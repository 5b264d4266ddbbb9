//! `cargo xtask test histories`: random applications on real client libraries, judged by the
//! simulator's reference model. docs/internals/histories.md explains it.
//!
//! [`application`] draws what to run, [`run`](mod@run) runs it and fills a [`record`], and
//! [`judge`] reads nothing but that record.

mod application;
mod consumer;
mod judge;
mod library;
mod link;
mod observer;
mod producer;
mod record;
mod run;
mod server;
mod summary;
mod transaction;

use crate::support::pulsar;
use anyhow::Result;
use application::{Application, FaultKind};
use clap::ValueEnum;
use library::{Libraries, Library};
use record::History;
use server::Server;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use summary::Summary;
use xtask::report::Report;
use xtask::workspace::Workspace;

/// Cheap seeds that together have each library, each fault, chunks, transactions and both kinds of
/// dead letters. A change of the draw needs new ones.
const SHORT_SEEDS: [u64; 3] = [36, 18, 25];
const LONG_SEEDS: u64 = 200;

/// Options of `cargo xtask test histories`.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,
    /// Only these seeds.
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["seeds", "from"])]
    seed: Vec<u64>,
    /// Number of seeds [default: three fixed ones, or 200 with --long or --from].
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// The first seed [default: 1].
    #[arg(long)]
    from: Option<u64>,
    /// Draws only these libraries.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Library>,
    /// Leaves out these faults.
    #[arg(long, value_delimiter = ',')]
    without: Vec<FaultKind>,
    /// Runs Apache Pulsar instead of Hulse, one history at a time.
    #[arg(long, conflicts_with = "jobs")]
    pulsar: bool,
    /// Number of histories that run at once.
    #[arg(long, default_value = "2")]
    jobs: NonZeroUsize,
    /// Judges saved records again, and runs nothing.
    #[arg(long, num_args = 1.., value_name = "RECORD", exclusive = true)]
    judge: Vec<PathBuf>,
}

impl Options {
    fn is_short_tier(&self) -> bool {
        !self.long && self.seed.is_empty() && self.seeds.is_none() && self.from.is_none()
    }

    fn applications(&self) -> Vec<Application> {
        let mut seeds = self.seed.clone();
        if self.is_short_tier() {
            seeds.extend(SHORT_SEEDS);
        } else if seeds.is_empty() {
            let first = self.from.unwrap_or(1);
            seeds.extend(first..first.saturating_add(self.seeds.unwrap_or(LONG_SEEDS)));
        }
        let libraries = if self.only.is_empty() {
            Library::value_variants()
        } else {
            &self.only
        };
        let draw = |seed| {
            let mut application = Application::draw(seed, libraries);
            application
                .faults
                .retain(|fault| !self.without.contains(&fault.kind));
            if self.pulsar {
                application.move_to_pulsar();
            }
            application
        };
        seeds.into_iter().map(draw).collect()
    }
}

/// Runs the histories, or judges saved ones, and prints their summary.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let summary = Mutex::new(Summary::default());
    if options.judge.is_empty() {
        search(workspace, options, &summary, report)?;
    }
    for file in &options.judge {
        report.step(&format!("history {}", file.display()), || {
            check(&History::load(file)?, file, &summary)
        });
    }
    print!("{}", summary.lock().expect("not poisoned"));
    Ok(())
}

fn search(
    workspace: &Workspace,
    options: &Options,
    summary: &Mutex<Summary>,
    report: &mut Report,
) -> Result<()> {
    if options.pulsar && !pulsar::can_run("histories", report) {
        return Ok(());
    }
    let mut applications = options.applications();
    let mut jobs = options.jobs.get();
    let mut directory = "histories";
    if options.pulsar {
        // Pulsar is slow to start, and must start again when this setting changes.
        applications.sort_by_key(|application| application.broker_has_index_acks);
        jobs = 1;
        directory = "histories-pulsar";
    }
    let directory = workspace.scratch(directory)?;
    let used = applications
        .iter()
        .flat_map(Application::libraries)
        .collect();
    let libraries = match Libraries::prepare(workspace, used, jobs, &directory) {
        Ok(libraries) => libraries,
        Err(reason) => {
            report.skip("histories", &format!("{reason:#}"));
            return Ok(());
        }
    };
    let next = AtomicUsize::new(0);
    report.in_parallel(libraries, |libraries, report| {
        let mut previous: Option<Server> = None;
        while let Some(application) = applications.get(next.fetch_add(1, Ordering::Relaxed)) {
            let mut attempt = |name: String| {
                let reusable = previous
                    .take()
                    .filter(|server| server.can_also_serve(application));
                let mut server = match reusable {
                    Some(server) => server,
                    None => Server::start(workspace, application, &name)?,
                };
                let history = run::run(application, &name, &mut server, &libraries)?;
                previous = Some(server);
                let file = directory.join(format!("{name}.jsonl"));
                history.save(&file)?;
                check(&history, &file, summary)?;
                // A broker reserves about 300 MB, so a long search would fill the disk.
                if let Some(Server::Hulse(broker)) = &mut previous {
                    broker.delete_data()?;
                }
                anyhow::Ok(())
            };
            let seed = application.seed;
            report.step(&format!("history {seed}"), || {
                match attempt(seed.to_string()) {
                    // The libraries have races of their own, which must not fail an unrelated change.
                    Err(error) if options.is_short_tier() => {
                        println!(
                            "history {seed} runs again, to see whether this recurs: {error:#}"
                        );
                        attempt(format!("{seed}-again"))
                    }
                    result => result,
                }
            });
        }
    });
    Ok(())
}

fn check(history: &History, file: &Path, summary: &Mutex<Summary>) -> Result<()> {
    let verdict = judge::judge(history);
    summary.lock().expect("not poisoned").add(history, &verdict);
    verdict.ensure_explained(file)
}

#[cfg(test)]
mod tests;
