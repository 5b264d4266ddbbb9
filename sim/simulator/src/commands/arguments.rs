//! Command-line parsing; see `USAGE` for the syntax.

use super::run::SeedRange;

/// Default number of threads.
const THREADS: usize = 2;

/// A parsed command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Run power cuts over consecutive seeds, starting at 1.
    Cuts {
        /// Total number of power cuts.
        count: u64,
    },
    /// Run the power cuts of one seed.
    CutsOne {
        /// The seed.
        seed: u64,
        /// Print every event.
        trace: bool,
        /// Skip every sync with this name.
        without: Option<String>,
    },
    /// Skip each kind of sync in turn.
    Syncs {
        /// Seeds to try for each.
        seeds: u64,
    },
    /// Run the full workload for a range of seeds.
    Run(SeedRange),
    /// Run the full workload for one seed.
    RunOne {
        /// The seed.
        seed: u64,
        /// Print every event.
        trace: bool,
    },
    /// Run a cluster for a range of seeds.
    Cluster(SeedRange),
    /// Run a cluster for one seed.
    ClusterOne {
        /// The seed.
        seed: u64,
        /// Print every event.
        trace: bool,
    },
    /// Run replicated regions for a range of seeds.
    Regions(SeedRange),
    /// Run replicated regions for one seed.
    RegionsOne {
        /// The seed.
        seed: u64,
        /// Print every event.
        trace: bool,
    },
}

/// The usage text.
pub const USAGE: &str = "usage: hulse-simulator cuts --count N
       hulse-simulator cuts --seed S [--trace] [--without SYNC]
       hulse-simulator syncs [--seeds N]
       hulse-simulator run|cluster|regions --seeds N [--from S] [--threads N] [--state FILE]
       hulse-simulator run|cluster|regions --seed S [--trace]";

/// Parses the arguments after the program name.
///
/// # Errors
/// Returns a message that describes the invalid argument.
pub fn parse(arguments: impl IntoIterator<Item = String>) -> Result<Command, String> {
    let mut arguments = arguments.into_iter();
    let command = arguments.next().ok_or("missing command")?;
    let mut count = None;
    let mut seed = None;
    let mut seeds = None;
    let mut from = None;
    let mut threads = None;
    let mut state = None;
    let mut trace = false;
    let mut without = None;
    while let Some(name) = arguments.next() {
        let slot = match name.as_str() {
            "--count" => &mut count,
            "--seed" => &mut seed,
            "--seeds" => &mut seeds,
            "--from" => &mut from,
            "--threads" => &mut threads,
            "--state" => {
                state = Some(arguments.next().ok_or("--state requires a file")?.into());
                continue;
            }
            "--trace" => {
                trace = true;
                continue;
            }
            "--without" => {
                without = Some(
                    arguments
                        .next()
                        .ok_or("--without requires the name of a sync")?,
                );
                continue;
            }
            other => return Err(format!("unknown option {other}")),
        };
        let value = arguments
            .next()
            .ok_or_else(|| format!("{name} requires a number"))?;
        *slot = Some(
            value
                .parse::<u64>()
                .map_err(|_| format!("{name} requires a number, got {value}"))?,
        );
    }
    let range = |seeds| SeedRange {
        from: from.unwrap_or(1),
        seeds,
        threads: threads.map_or(THREADS, |threads| threads as usize),
        state,
    };
    match (command.as_str(), seed, seeds) {
        ("cuts", Some(seed), None) => Ok(Command::CutsOne {
            seed,
            trace,
            without,
        }),
        ("cuts", None, None) => Ok(Command::Cuts {
            count: count.unwrap_or(1000),
        }),
        ("syncs", None, _) => Ok(Command::Syncs {
            seeds: seeds.unwrap_or(4000),
        }),
        ("run", Some(seed), None) => Ok(Command::RunOne { seed, trace }),
        ("run", None, Some(seeds)) => Ok(Command::Run(range(seeds))),
        ("cluster", Some(seed), None) => Ok(Command::ClusterOne { seed, trace }),
        ("cluster", None, Some(seeds)) => Ok(Command::Cluster(range(seeds))),
        ("regions", Some(seed), None) => Ok(Command::RegionsOne { seed, trace }),
        ("regions", None, Some(seeds)) => Ok(Command::Regions(range(seeds))),
        ("run" | "cluster" | "regions", ..) => {
            Err(format!("{command} requires either --seeds N or --seed S"))
        }
        (other, ..) => Err(format!("unknown command or invalid options: {other}")),
    }
}

#[cfg(test)]
mod tests;
