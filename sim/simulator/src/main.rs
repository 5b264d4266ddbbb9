//! `city`: power cuts, syncs left out, and the life of a city, from seeds.

use hulse_simulator::programs::arguments::{self, Command};
use hulse_simulator::programs::{cuts, cuts_of_one, run, run_one, syncs};
use std::process::ExitCode;

/// A life in the city makes and drops so many small things that a quarter of its time is memory's.
#[global_allocator]
static MEMORY: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let command = match arguments::parse(std::env::args().skip(1)) {
        Ok(command) => command,
        Err(why) => {
            eprintln!("{why}\n{}", arguments::USAGE);
            return ExitCode::from(2);
        }
    };
    let kept = match command {
        Command::Cuts { count } => cuts(count),
        Command::CutsOfOne {
            seed,
            trace,
            without,
        } => cuts_of_one(seed, trace, without),
        Command::Syncs { seeds } => syncs(seeds),
        Command::Run(range) => run(&range),
        Command::RunOne { seed, trace } => run_one(seed, trace),
    };
    if kept {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
