//! `hulse-simulator`: seeded runs with power cuts, skipped syncs, the full workload, a cluster or
//! regions.

use hulse_simulator::commands::arguments::{self, Command};
use hulse_simulator::commands::{Scenario, cuts, cuts_one, run, run_one, syncs};
use std::process::ExitCode;

/// A run makes so many small allocations that they take a quarter of its time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let command = match arguments::parse(std::env::args().skip(1)) {
        Ok(command) => command,
        Err(error) => {
            eprintln!("{error}\n{}", arguments::USAGE);
            return ExitCode::from(2);
        }
    };
    let passed = match command {
        Command::Cuts { count } => cuts(count),
        Command::CutsOne {
            seed,
            trace,
            without,
        } => cuts_one(seed, trace, without),
        Command::Syncs { seeds } => syncs(seeds),
        Command::Run(range) => run(&range, &Scenario::Full),
        Command::Cluster(range) => run(&range, &Scenario::Cluster(None)),
        Command::Regions(range) => run(&range, &Scenario::Regions),
        Command::RegionsOne { seed, trace } => run_one(seed, trace, &Scenario::Regions),
        Command::RunOne { seed, trace } => run_one(seed, trace, &Scenario::Full),
        Command::ClusterOne { seed, trace } => run_one(seed, trace, &Scenario::Cluster(None)),
    };
    if passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
