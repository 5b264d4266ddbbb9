//! The command line.

mod coverage;
mod proofs;
mod runner;
mod search;

use crate::plan::Plan;
use crate::switches::Switch;
use clap::{Args, Parser};
use std::path::PathBuf;
use std::process::ExitCode;

/// Runs Hulse's servers under faults, reproducibly from a seed.
#[derive(Parser)]
enum Command {
    /// Run seeds, and shrink the first that fails
    Run(Options),
    /// Check that the search still finds every pinned fault
    Pins(Options),
    /// Cut the power of a standalone broker ten times in each seed
    Cuts {
        #[command(flatten)]
        options: Options,
        /// Skip this kind of sync, as `syncs` names it
        #[arg(long, value_name = "SYNC")]
        without: Option<String>,
    },
    /// Skip each kind of sync in turn, and expect a violation
    Syncs(Options),
    /// Run one plan in this process
    #[command(hide = true)]
    Child {
        plan: String,
        #[arg(long)]
        trace: bool,
    },
}

#[derive(Args, Clone)]
struct Options {
    /// Run only this seed
    #[arg(long, conflicts_with_all = ["seeds", "from"])]
    seed: Option<u64>,
    /// The number of seeds
    #[arg(long, default_value_t = 2000)]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Use these switches instead of the seed's
    #[arg(long, value_delimiter = ',', num_args = 0.., value_name = "SWITCHES", hide_possible_values = true)]
    only: Option<Vec<Switch>>,
    /// Use these switches as well as the seed's
    #[arg(long, value_delimiter = ',', value_name = "SWITCHES")]
    with: Vec<Switch>,
    /// The same as --with cluster
    #[arg(long)]
    cluster: bool,
    /// The same as --with regions
    #[arg(long)]
    regions: bool,
    /// Print the servers' logs and every event of one seed
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Print the pairs of switches that were exercised together, and list the others
    #[arg(long)]
    coverage: bool,
    /// Go on after a failure, and do not shrink it
    #[arg(long)]
    keep_going: bool,
    /// Keep the outcomes in this file, and skip the seeds that have passed according to it
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// The seeds that run at once
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..))]
    threads: u8,
}

impl Options {
    fn seeds(&self) -> std::ops::Range<u64> {
        let (first, count) = self.seed.map_or((self.from, self.seeds), |it| (it, 1));
        first..first.saturating_add(count)
    }

    fn plan(&self, seed: u64) -> Plan {
        let chosen = self
            .only
            .clone()
            .unwrap_or_else(|| Vec::from_iter(Plan::random(seed).switches));
        let flags = [
            self.cluster.then_some(&Switch::Cluster),
            self.regions.then_some(&Switch::Regions),
        ];
        let asked = self
            .only
            .iter()
            .flatten()
            .chain(&self.with)
            .chain(flags.into_iter().flatten());
        let asked = asked.flat_map(|it| [Some(*it), it.needs()]).flatten();
        Plan::with(seed, chosen.into_iter().chain(asked).collect())
    }
}

/// Runs the command of this process's arguments.
#[must_use]
pub fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Run(options) => search::search(&options, |seed| options.plan(seed)),
        Command::Pins(options) => Ok(proofs::pins(&options)),
        Command::Cuts { options, without } => search::search(&options, |seed| {
            proofs::cuts(&options, seed, without.clone())
        }),
        Command::Syncs(options) => Ok(proofs::syncs(&options)),
        Command::Child { plan, trace } => {
            trace.then(crate::trace::enable);
            serde_json::from_str(&plan)
                .map(|plan| crate::run::run(plan))
                .map_err(Into::into)
        }
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}
