//! The command line. Each stage and benchmark declares its own options.

mod aliases;
pub mod names;

use crate::simulator;
use anyhow::{Result, ensure};
use clap::{Arg, ArgAction, Command, Parser, Subcommand};
use names::{BENCHMARKS, DEFAULT_TIER, LONG_ONLY, STAGES};
use std::path::PathBuf;

/// Checks, tests, benchmarks and packages of this repository.
#[derive(Parser)]
#[command(bin_name = "cargo xtask", args_override_self = true)]
#[command(after_help = format!("{}\n{}", names::stage_help(), names::benchmark_help()))]
pub struct Arguments {
    /// What to do.
    #[command(subcommand)]
    pub task: Task,
    /// For `test`: every stage of the short tier, as in CI.
    #[arg(long, global = true)]
    all: bool,
    /// For `test`: the counts and parts of the long tier.
    #[arg(long, global = true)]
    long: bool,
    /// For `test` and `sim`: an optimized build instead of the test build, as the whole long tier does.
    #[arg(long, global = true)]
    release: bool,
    /// Uses the test build where the default is a release build.
    #[arg(long, global = true, hide = true)]
    test_build: bool,
    /// Uses this binary instead of building one.
    #[arg(long, global = true, value_name = "BINARY")]
    pub hulse: Option<PathBuf>,
}

/// A verb.
#[derive(Subcommand)]
pub enum Task {
    /// Checks formatting, lints, documentation, links, layout, layers and crate packaging.
    Check,
    /// Runs the default tests, the short tier (--all), the long one (--long), or the named stages.
    #[command(after_help = names::stage_help())]
    Test {
        /// Stages, or one stage and its options, which `test STAGE --help` lists.
        #[arg(value_name = "STAGE", allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Runs a benchmark on a release build.
    #[command(after_help = names::benchmark_help())]
    Bench {
        /// The benchmark and its options, which `bench NAME --help` lists.
        #[arg(value_name = "NAME", required = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Runs the deterministic simulator, with debug assertions and overflow checks.
    Sim(simulator::Options),
    /// Runs a local cluster of brokers, bookies and a metadata store until Ctrl-C.
    #[command(disable_help_flag = true)]
    Cluster {
        /// The options that `cluster --help` lists.
        #[arg(allow_hyphen_values = true)]
        options: Vec<String>,
    },
    /// Rewrites the generated files.
    Generate {
        /// Files that are generated only on request.
        #[command(subcommand)]
        what: Option<Generate>,
    },
    /// Writes a tarball, a Debian package, a container image and the test fixtures to `target/packages`.
    Dist {
        /// A Rust target for this operating system and another processor.
        #[arg(long)]
        target: Option<String>,
        /// Builds once, without profile-guided optimization.
        #[arg(long)]
        plain: bool,
    },
    /// Runs the loads whose profile guides the optimization of the packages.
    Train,
}

/// Files that are generated only on request.
#[derive(Subcommand)]
pub enum Generate {
    /// Records protocol transcripts of client scenarios into `conversations/recorded`.
    Transcripts {
        /// The client, named as for `test guests --only`.
        client: String,
        /// The scenarios to record.
        #[arg(required = true)]
        scenarios: Vec<String>,
    },
}

impl Arguments {
    /// This process's arguments. Prints the usage and exits if they are wrong.
    pub fn of_process() -> Arguments {
        Arguments::of(std::env::args().skip(1)).unwrap_or_else(|error| error.exit())
    }

    /// Parses the words after `cargo xtask`.
    pub fn of(words: impl Iterator<Item = String>) -> Result<Arguments, clap::Error> {
        let (common, rest) = take_common(words);
        let (implied, rest) = take_common(aliases::expand(rest).into_iter());
        let arguments =
            Arguments::try_parse_from([vec!["xtask".to_owned()], common, implied, rest].concat())?;
        match &arguments.task {
            Task::Bench { words } if !names::contains(&BENCHMARKS, &words[0]) => {
                let text = format!(
                    "there is no benchmark '{}'\n\n{}",
                    words[0],
                    names::benchmark_help()
                );
                Err(clap::Error::raw(clap::error::ErrorKind::InvalidValue, text))
            }
            Task::Test { words }
                if words
                    .first()
                    .is_some_and(|it| !names::contains(&STAGES, it)) =>
            {
                let text = format!(
                    "there is no stage '{}'\n\n{}",
                    words[0],
                    names::stage_help()
                );
                Err(clap::Error::raw(clap::error::ErrorKind::InvalidValue, text))
            }
            _ => Ok(arguments),
        }
    }

    /// Whether the task runs the programs of the test build instead of a release build.
    pub fn uses_test_build(&self) -> bool {
        match &self.task {
            _ if self.test_build => true,
            Task::Test { words } => !(self.release || self.long && words.is_empty()),
            _ => false,
        }
    }

    /// Whether the simulator gets a build of its own, which pays off after some thousand seeds.
    pub fn optimizes_simulator(&self) -> bool {
        (self.release || self.long) && !self.test_build
    }
}

/// Separates the options of [`Arguments`], which may stand among those of a stage.
fn take_common(mut words: impl Iterator<Item = String>) -> (Vec<String>, Vec<String>) {
    let (mut common, mut rest) = (Vec::new(), Vec::new());
    while let Some(word) = words.next() {
        match word.as_str() {
            "--hulse" => common.push(format!("--hulse={}", words.next().unwrap_or_default())),
            "--all" | "--long" | "--release" | "--test-build" => common.push(word),
            _ if word.starts_with("--hulse=") => common.push(word),
            _ => rest.push(word),
        }
    }
    (common, rest)
}

/// What `cargo xtask test` is asked to run.
pub struct Selection<'a> {
    /// The names of the stages.
    pub stages: Vec<&'a str>,
    /// Whether they are a whole tier, because none was named.
    pub is_tier: bool,
    /// Whether that tier is [`DEFAULT_TIER`].
    pub is_default: bool,
    /// Whether they run as in the long tier.
    pub long: bool,
    /// The options of a single stage.
    options: &'a [String],
}

impl<'a> Selection<'a> {
    /// Divides the words after `test` into stages and options.
    pub fn new(words: &'a [String], arguments: &Arguments) -> Result<Selection<'a>> {
        let Arguments { all, long, .. } = *arguments;
        let named = words.iter().map(String::as_str);
        let mut stages: Vec<&str> = named
            .take_while(|it| names::contains(&STAGES, it))
            .collect();
        let (options, is_tier) = (&words[stages.len()..], words.is_empty());
        ensure!(
            options.is_empty() || stages.len() == 1,
            "'{}' is no stage, and only a single stage takes options; see `cargo xtask test --help`",
            options[0]
        );
        ensure!(is_tier || !all, "--all cannot be combined with a stage");
        let is_default = is_tier && !all && !long;
        if is_default {
            stages.extend(DEFAULT_TIER.map(|(name, _)| name));
        } else if is_tier {
            stages.extend(STAGES.map(|(name, _)| name));
            stages.retain(|name| long || !LONG_ONLY.contains(name));
        }
        Ok(Selection {
            stages,
            is_tier,
            is_default,
            long,
            options,
        })
    }

    /// Parses a stage with its options. It gets `--long` through a field with `from_global`.
    pub fn parse<T: Subcommand>(&self, stage: &str) -> Result<T, clap::Error> {
        let long = Arg::new("long").long("long").action(ArgAction::SetTrue);
        let long = long
            .global(true)
            .help("Runs the stage as the long tier does");
        let command = T::augment_subcommands(Command::new("test").arg(long));
        let default = DEFAULT_TIER
            .iter()
            .filter(|it| self.is_default && it.0 == stage);
        let words = ["cargo xtask test", stage]
            .into_iter()
            .chain(default.flat_map(|it| it.1.iter().copied()))
            .chain(self.long.then_some("--long"));
        T::from_arg_matches(
            &command.try_get_matches_from(words.chain(self.options.iter().map(String::as_str)))?,
        )
    }
}

#[cfg(test)]
mod tests;
