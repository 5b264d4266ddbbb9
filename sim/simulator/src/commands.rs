//! The command line.

mod coverage;
mod proofs;
mod runner;
mod search;
mod state;
mod summary;

use crate::exceptions::NOT_WITH_APACHE_BOOKIES;
use crate::plan::Plan;
use crate::switches::{self, Switch, Switches};
use clap::{Args, Parser, value_parser};
use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;

/// Runs Hulse's servers under faults, reproducibly from a seed.
#[derive(Parser)]
enum Command {
    /// Run seeds, and shrink the first that fails
    Run(Options),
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

/// Keeps the sum of two seeds in range.
const SEED_MAX: u64 = 1 << 62;

#[derive(Args, Clone)]
struct Options {
    /// Run only this seed
    #[arg(long, conflicts_with_all = ["seeds", "from", "state"], value_parser = value_parser!(u64).range(..SEED_MAX))]
    seed: Option<u64>,
    /// The number of seeds
    #[arg(long, default_value_t = 2000, value_parser = value_parser!(u64).range(1..SEED_MAX))]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(..SEED_MAX))]
    from: u64,
    /// Use these switches instead of the seed's
    #[arg(long, value_delimiter = ',', num_args = 0.., value_name = "SWITCHES", hide_possible_values = true)]
    only: Option<Vec<Switch>>,
    /// Use these switches as well as the seed's
    #[arg(long, value_delimiter = ',', value_name = "SWITCHES")]
    with: Vec<Switch>,
    /// The same as --with cluster
    #[arg(long, hide = true)]
    cluster: bool,
    /// The same as --with regions
    #[arg(long, hide = true)]
    regions: bool,
    /// Print the servers' logs and every event of one seed
    #[arg(long, requires = "seed", conflicts_with_all = ["seeds", "from", "state"])]
    trace: bool,
    /// Print the pairs of switches that were exercised on one topic, and list the others
    #[arg(long)]
    coverage: bool,
    /// Treat these pins or exceptions as failures, so that the search finds and shrinks one
    #[arg(long, value_delimiter = ',', value_name = "NAMES", value_parser = parse_known_name)]
    fail_on: Vec<String>,
    /// Fail unless the search meets each of these pins or exceptions
    #[arg(long, value_delimiter = ',', value_name = "NAMES", value_parser = parse_known_name)]
    expect: Vec<String>,
    /// Fail unless this percentage of the confirmed messages is held to the full promise
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = value_parser!(u8).range(..=100))]
    min_held: u8,
    /// Go on after a failure, and do not shrink it
    #[arg(long)]
    keep_going: bool,
    /// Keep the outcomes in this file, and skip the seeds that have passed according to it
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// The seeds that run at once
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u8).range(1..))]
    threads: u8,
}

/// Also takes the kebab case that switches have.
fn parse_known_name(text: &str) -> Result<String, String> {
    let capitalize = |word: &str| match word.split_at_checked(1) {
        Some((first, rest)) => Ok(first.to_uppercase() + rest),
        None => Err("expected a name such as OrphanLedger".to_owned()),
    };
    text.split('-').map(capitalize).collect()
}

impl Options {
    fn seeds(&self) -> Range<u64> {
        let (first, count) = self.seed.map_or((self.from, self.seeds), |it| (it, 1));
        first..first + count
    }

    /// The switches that were named, with those that they need.
    fn asked(&self) -> Switches {
        let flags = [
            (self.cluster, Switch::Cluster),
            (self.regions, Switch::Regions),
        ];
        let flags = flags.into_iter().filter(|it| it.0).map(|it| it.1);
        let named = self
            .only
            .iter()
            .flatten()
            .chain(&self.with)
            .copied()
            .chain(flags);
        named.flat_map(Switch::with_needed).collect()
    }

    fn plan(&self, seed: u64) -> Plan {
        let mut switches = self.asked();
        let may_be_apache = !NOT_WITH_APACHE_BOOKIES
            .iter()
            .any(|it| switches.contains(it));
        let random = Plan::random(seed)
            .switches
            .into_iter()
            .filter(|_| self.only.is_none());
        switches.extend(random.filter(|it| may_be_apache || *it != Switch::ApacheBookies));
        Plan::with(seed, switches)
    }

    /// Fails if a switch that was asked for would be left out.
    fn search(&self, plan_of: impl Fn(u64) -> Plan + Sync) -> Result<bool, String> {
        let left_out = &self.asked() - &plan_of(self.from).switches;
        match left_out.is_empty() {
            true => search::search(self, plan_of),
            false => Err(format!(
                "{} cannot run with this command or the other switches",
                switches::list(&left_out)
            )),
        }
    }
}

/// Runs the command of this process's arguments.
pub fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Run(options) => options.search(|seed| options.plan(seed)),
        Command::Cuts { options, without } => {
            options.search(|seed| proofs::cuts(&options, seed, without.clone()))
        }
        Command::Syncs(options) => Ok(proofs::syncs(&options)),
        Command::Child { plan, trace } => {
            crate::trace::read_logs(trace);
            let plan = serde_json::from_str(&plan).map_err(|error| error.to_string());
            plan.map(|plan| crate::run::run(plan))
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
