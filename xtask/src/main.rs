//! The one way in: `cargo xtask check`, `test`, `guests`, `record`, `oracle`, `beside`, `kills`, `cuts`, `sim`, `mutants`, `strace`, `readme`.
//!
//! `cargo xtask test` runs everything, says plainly what it skipped and why, and ends with a line
//! `N passed, N failed, N skipped`. With `CI=true` a skip is a failure.

mod broker;
mod check;
mod client_compat;
mod client_setup;
mod clients;
mod configuration;
mod mutants;
mod prefetch;
mod pulsar;
mod pulsar_bench;
mod pulsar_compare;
mod readme;
mod recordings;
mod report;
mod run;
mod simulator;
mod status;
mod strace;
mod tests;
mod workspace;

use anyhow::Result;
use clap::{Parser, Subcommand};
use report::Report;
use std::process::ExitCode;
use workspace::Workspace;

/// Checks, tests and simulations of this repository.
#[derive(Parser)]
#[command(name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Formatting, lints, documentation.
    Check,
    /// Everything: check, all Rust tests, power cuts, the city, the guests, the kills, the README.
    Test,
    /// The real clients against a running broker.
    Guests {
        /// Only these: python-new, python-3.5.0, java, go, rust, node.
        #[arg(long)]
        only: Vec<String>,
        /// Writes docs/clients.md from what they did.
        #[arg(long, conflicts_with = "only")]
        write: bool,
    },
    /// Writes down what a client says while it plays scenarios, for `conversations/recorded`.
    Record {
        /// One of the guests.
        guest: String,
        /// What it plays.
        #[arg(required = true)]
        scenarios: Vec<String>,
        /// This program instead of a release build.
        #[arg(long)]
        hulse: Option<std::path::PathBuf>,
    },
    /// The same calls to a real Apache Pulsar and to Hulse, their answers compared.
    Oracle {
        /// Writes Pulsar's answers into the table of calls instead.
        #[arg(long)]
        write: bool,
        /// This program instead of a release build.
        #[arg(long)]
        hulse: Option<std::path::PathBuf>,
    },
    /// Measures a real Apache Pulsar and Hulse under the same clients, in turns.
    Beside(pulsar_bench::Options),
    /// Kills the broker again and again under the load of the Java client.
    Kills {
        /// How often.
        #[arg(long, default_value_t = 200)]
        count: u32,
        /// Decides the moments of the kills.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Cuts the power of a simulated machine again and again.
    Cuts {
        /// How often.
        #[arg(long, default_value_t = 20_000)]
        count: u64,
    },
    /// A broker and its clients in one thread, from seeds.
    Sim {
        /// How many seeds.
        #[arg(long, default_value_t = 2000)]
        seeds: u64,
        /// The first of them.
        #[arg(long, default_value_t = 1)]
        from: u64,
        /// A file that says how far the run has come: the next one with it goes on there.
        #[arg(long)]
        state: Option<std::path::PathBuf>,
        /// Threads.
        #[arg(long, default_value_t = 2)]
        threads: u64,
        /// Just this one.
        #[arg(long)]
        seed: Option<u64>,
    },
    /// Plants faults, one at a time, and shows what notices them.
    Mutants {
        /// Only these, by the names in xtask/src/mutants/list.txt.
        names: Vec<String>,
        /// Writes what was found into docs/mutants.md.
        #[arg(long)]
        write: bool,
    },
    /// Shows with strace that each receipt leaves after the sync that covers it.
    Strace,
    /// Runs every block of the README's tour.
    Readme,
    /// Makes docs/status.md and docs/configuration.md from their tables.
    Status,
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(report) => report.finish(),
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<Report> {
    let workspace = Workspace::find()?;
    let mut report = Report::default();
    match arguments.task {
        Task::Check => check::all(&workspace, &mut report),
        Task::Test => tests::all(&workspace, &mut report)?,
        Task::Guests { only, write } => client_compat::run(&workspace, &only, write, &mut report)?,
        Task::Record {
            guest,
            scenarios,
            hulse,
        } => recordings::record(&workspace, hulse, &guest, &scenarios)?,
        Task::Oracle { write, hulse } => {
            pulsar_compare::run(&workspace, hulse, write, &mut report)?
        }
        Task::Beside(options) => pulsar_bench::measure(&workspace, &options, &mut report)?,
        Task::Kills { count, seed } => client_compat::kills(&workspace, count, seed, &mut report)?,
        Task::Cuts { count } => simulator::power_cuts(&workspace, count, &mut report)?,
        Task::Sim {
            seed: Some(seed), ..
        } => simulator::seed(&workspace, seed, &mut report)?,
        Task::Sim {
            seeds,
            from,
            state,
            threads,
            ..
        } => {
            let range = simulator::SeedRange {
                seeds,
                from,
                threads,
                state,
            };
            simulator::run_seeds(&workspace, &range, &mut report)?;
        }
        Task::Mutants { names, write } => mutants::run(&workspace, &names, write, &mut report)?,
        Task::Strace => strace::receipts_after_syncs(&workspace, &mut report)?,
        Task::Readme => readme::tour(&workspace, &mut report)?,
        Task::Status => status::write(&workspace, &mut report)?,
    }
    Ok(report)
}
