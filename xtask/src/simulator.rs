//! Runs power cut tests and seeded simulations.

use crate::report::Report;
use crate::run::{at_low_priority, run_shown};
use crate::workspace::Workspace;
use std::process::Command;

/// The simulator's package and program.
pub const PROGRAM: &str = "hulse-simulator";

/// Options of `cargo xtask sim`.
#[derive(clap::Args)]
pub struct Options {
    /// Simulate several brokers and bookies, with modelled metadata.
    #[arg(long)]
    cluster: bool,
    /// Simulate two or three regions that replicate to each other.
    #[arg(long, conflicts_with = "cluster")]
    regions: bool,
    /// Number of seeds.
    #[arg(long, default_value_t = 2000)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// A progress file from which a later run resumes.
    #[arg(long)]
    state: Option<String>,
    /// Number of threads.
    #[arg(long, default_value_t = 2)]
    threads: u64,
    /// Run only this seed.
    #[arg(long)]
    seed: Option<u64>,
}

/// Runs the seeds that the options select.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) {
    let Options {
        seeds,
        from,
        threads,
        ..
    } = options;
    let mode = match options.cluster {
        true => "cluster",
        false if options.regions => "regions",
        false => "run",
    };
    let line = match options.seed {
        Some(seed) => format!("{mode} --seed {seed}"),
        None => format!("{mode} --seeds {seeds} --from {from} --threads {threads}"),
    };
    let state = options.state.iter().filter(|_| options.seed.is_none());
    let arguments = line
        .split(' ')
        .chain(state.flat_map(|file| ["--state", file]));
    step(workspace, &Vec::from_iter(arguments), report);
}

/// Runs a tier's seeds with one broker, a cluster and regions.
pub fn each_mode(workspace: &Workspace, long: bool, report: &mut Report) {
    for (mode, few, many) in [
        ("run", "150", "2000"),
        ("cluster", "50", "1000"),
        ("regions", "50", "1000"),
    ] {
        let seeds = if long { many } else { few };
        step(
            workspace,
            &[mode, "--seeds", seeds, "--from", "1", "--threads", "2"],
            report,
        );
    }
}

/// Cuts the power `count` times. The long tier also shows that each sync is needed.
pub fn power_cuts(workspace: &Workspace, count: u64, long: bool, report: &mut Report) {
    step(workspace, &["cuts", "--count", &count.to_string()], report);
    if long {
        step(workspace, &["syncs"], report);
    }
}

fn step(workspace: &Workspace, arguments: &[&str], report: &mut Report) {
    report.step(&format!("{PROGRAM} {}", arguments.join(" ")), || {
        let mut command = Command::new(workspace.program(PROGRAM)?);
        run_shown(&mut at_low_priority(command.args(arguments)))
    });
}
