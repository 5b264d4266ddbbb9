//! `hulse-simulator`: seeded runs with power cuts, skipped syncs or the full workload.

use hulse_simulator::commands::arguments::{self, Command};
use hulse_simulator::commands::{cuts, cuts_one, run, run_one, syncs};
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
        Command::Run(range) => run(&range),
        Command::RunOne { seed, trace } => run_one(seed, trace),
    };
    if passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
