//! The `hulse` binary: the broker and the command-line tools.

#![deny(clippy::print_stdout, clippy::print_stderr)]

mod bookie;
mod broker;
mod cluster;
mod config;
mod config_command;
mod discard;
mod dry_run;
mod ephemeral;
mod escape;
mod exact_json;
mod exit;
mod initialize;
mod log;
mod metadata;
mod pulsar_flags;
mod server;
mod standalone;
mod stores;
mod takeover;
mod wipe;

mod admin;
mod client;
mod completions;
mod connection_options;
mod consume;
mod context;
mod endpoint;
mod http_client;
mod lens;
mod message_format;
mod output;
mod printer;
mod produce;
mod pulsar_arguments;
mod pulsar_client;
mod record;
mod tail;
mod tokens;
mod topic_schema;
mod units;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use connection_options::ConnectionOptions;
use endpoint::{BrokerOptions, DEFAULT_URL};
use hulse_bench::{BenchArguments, BenchError};
use std::path::PathBuf;
use std::process::ExitCode;

/// The version with the commit.
const VERSION: &str = env!("HULSE_VERSION");

/// A Pulsar-compatible message broker in one program.
#[derive(Parser)]
#[command(name = "hulse", version = VERSION, about, max_term_width = 100)]
struct CommandLine {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    log: log::LogArguments,
}

#[derive(Subcommand)]
enum Command {
    /// Run broker, storage and metadata in this process
    Standalone(StandaloneArguments),
    /// Run one broker of a cluster on ZooKeeper or etcd and BookKeeper
    Broker(broker::BrokerArguments),
    /// Run one bookie: a storage node of a cluster, with BookKeeper's protocol
    Bookie(bookie::BookieArguments),
    /// Show, check and restore a cluster, and remove or rebuild its bookies
    Cluster(cluster::ClusterArguments),
    /// Take over a stopped Apache Pulsar cluster in place, or hand one back
    Takeover(takeover::TakeoverArguments),
    /// Create the metadata of a new cluster, before its bookies and brokers first start
    InitializeClusterMetadata(Box<initialize::InitializeArguments>),
    /// Read a key of a cluster's metadata store, or create an empty one
    Metadata(metadata::MetadataArguments),
    /// Show each setting with its value, origin, default and support status
    Config(ConfigArguments),
    /// After a start on older metadata: confirm the metadata in the data directory, so that the
    /// next start deletes all messages that it does not list
    DiscardOrphanLedgers(ConfigurationArguments),
    /// Send messages to a topic: those given with -m, or the lines of stdin
    Produce(produce::Arguments),
    /// Print and acknowledge the messages of a subscription, one per line
    Consume(ConsumeArguments),
    /// Print the messages of a topic without a subscription
    Tail(tail::Arguments),
    #[command(flatten)]
    Admin(admin::AdminCommand),
    /// Run produce and consume of Apache Pulsar's pulsar-client, with its arguments
    #[command(disable_help_flag = true)]
    PulsarClient(pulsar_arguments::Words),
    /// Create and check keys and tokens for authentication
    #[command(subcommand)]
    Tokens(tokens::TokensCommand),
    /// Proxy clients to a broker and record a protocol transcript
    Record(RecordArguments),
    /// Inspect a broker or a recording, and test clients
    #[command(subcommand)]
    Lens(lens::LensCommand),
    /// Benchmark a broker against the raw disk and network, or compare two results
    Bench {
        #[command(flatten)]
        arguments: BenchArguments,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
    /// Print a shell completion script
    #[command(alias = "completion")]
    Completions(completions::Arguments),
}

impl Command {
    /// Whether a person reads its warnings as they come, so that they need no time.
    fn is_for_people(&self) -> bool {
        use Command::{Admin, Config, Consume, Metadata, Produce, PulsarClient, Tail, Tokens};
        matches!(
            self,
            Admin(_)
                | Config(_)
                | Consume(_)
                | Metadata(_)
                | Produce(_)
                | PulsarClient(_)
                | Tail(_)
                | Tokens(_)
        )
    }
}

/// Arguments of `hulse standalone`.
#[derive(Args)]
pub struct StandaloneArguments {
    /// Delete all topics, subscriptions and policies in the data directory before starting
    #[arg(long)]
    wipe_data: bool,
    /// Run a throwaway broker for tests: on free loopback ports, which it prints as JSON, and with data that
    /// vanishes when it ends. If stdin is a pipe, it ends when that closes
    #[arg(long, conflicts_with_all = ["wipe_data", "data_dir", "bookkeeper_dir"])]
    ephemeral: bool,
    #[command(flatten)]
    configuration: ConfigurationArguments,
}

/// The arguments that determine the configuration.
#[derive(Args)]
pub struct ConfigurationArguments {
    /// The data directory [default: data]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// A configuration file with Pulsar's keys, such as its standalone.conf [default:
    /// $PULSAR_STANDALONE_CONF]
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a setting from the file or the environment (`PULSAR_PREFIX_KEY`); may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    sets: Vec<String>,
    #[command(flatten)]
    pulsar: pulsar_flags::PulsarFlags,
}

/// Arguments of `hulse config`.
#[derive(Args)]
pub struct ConfigArguments {
    /// Show every Pulsar key, not only those that are supported or set
    #[arg(long, conflicts_with = "changed")]
    all: bool,
    /// Show only values that differ from the default
    #[arg(long)]
    changed: bool,
    /// Show the settings of hulse broker, not those of hulse standalone
    #[arg(long)]
    broker: bool,
    /// Also fail on unknown keys, which a start ignores
    #[arg(long)]
    strict: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    configuration: ConfigurationArguments,
}

/// Arguments of `hulse consume`.
#[derive(Args)]
pub struct ConsumeArguments {
    /// The topic: a short name, or persistent://tenant/namespace/topic
    topic: String,
    /// The subscription name; created if it does not exist
    #[arg(short, long, alias = "subscription-name", value_name = "NAME")]
    subscription: String,
    /// The subscription type
    #[arg(short = 't', long = "type", alias = "subscription-type", value_enum, ignore_case = true, default_value_t = SubscriptionKind::Exclusive)]
    kind: SubscriptionKind,
    /// Stop after N messages [default: never]
    #[arg(
        short = 'n',
        long = "messages",
        alias = "num-messages",
        value_name = "N"
    )]
    messages: Option<u64>,
    /// The initial position of a new subscription
    #[arg(short, long, alias = "subscription-position", value_enum, ignore_case = true, default_value_t = Position::Latest)]
    position: Position,
    #[command(flatten)]
    format: message_format::Format,
    /// Take partitions in steps and shed them to keep the process below this size, such as 256MiB
    #[arg(long, value_name = "SIZE", value_parser = units::parse_size)]
    memory_limit: Option<u64>,
    #[command(flatten)]
    broker: BrokerOptions,
}

/// Arguments of `hulse record`.
#[derive(Args)]
pub struct RecordArguments {
    /// The address to accept clients on
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:6660")]
    listen: String,
    /// The broker's service URL
    #[arg(long, value_name = "URL", default_value = DEFAULT_URL)]
    to: String,
    /// The output file; must not exist [default: stdout]
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionOptions,
}

/// The subscription type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SubscriptionKind {
    /// Only one consumer may connect
    Exclusive,
    /// Messages are distributed among all consumers
    Shared,
    /// One consumer is active; another takes over when it disconnects
    Failover,
    /// Messages with the same key go to the same consumer
    #[value(name = "key_shared", aliases = ["key-shared", "keyshared"])]
    KeyShared,
}

/// The initial position of a new subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Position {
    /// At the oldest retained message
    Earliest,
    /// After the last message
    Latest,
}

fn main() -> ExitCode {
    let command_line = parse_arguments();
    log::start(
        &command_line.log,
        command_line
            .command
            .as_ref()
            .is_none_or(Command::is_for_people),
        matches!(&command_line.command, Some(Command::Standalone(it)) if it.ephemeral),
    );
    let code = run(command_line.command);
    log::flush();
    code
}

/// Like `CommandLine::parse`, with the short options of Pulsar's scripts.
fn parse_arguments() -> CommandLine {
    let mut program = CommandLine::command();
    let arguments = pulsar_flags::with_long_forms(&program, std::env::args_os().collect());
    let matches = program.try_get_matches_from_mut(arguments);
    let parsed = CommandLine::from_arg_matches_mut(&mut matches.unwrap_or_else(|it| it.exit()));
    parsed.unwrap_or_else(|error| error.format(&mut program).exit())
}

fn run(command: Option<Command>) -> ExitCode {
    match command {
        None => {
            // Ignore a closed stdout.
            let _ = CommandLine::command().print_help();
            ExitCode::SUCCESS
        }
        Some(Command::Standalone(arguments)) => standalone::run(&arguments),
        Some(Command::Broker(arguments)) => broker::run(&arguments),
        Some(Command::Bookie(arguments)) => bookie::run(&arguments),
        Some(Command::Cluster(arguments)) => cluster::run(&arguments),
        Some(Command::Takeover(arguments)) => takeover::run(&arguments),
        Some(Command::InitializeClusterMetadata(arguments)) => initialize::run(&arguments),
        Some(Command::Metadata(arguments)) => metadata::run(&arguments),
        Some(Command::Config(arguments)) => config_command::run(&arguments),
        Some(Command::DiscardOrphanLedgers(arguments)) => discard::run(&arguments),
        Some(Command::Produce(arguments)) => produce::run(&arguments),
        Some(Command::Consume(arguments)) => consume::run(&arguments),
        Some(Command::Tail(arguments)) => tail::run(&arguments),
        Some(Command::Admin(command)) => admin::run(command),
        Some(Command::PulsarClient(words)) => pulsar_client::run(words),
        Some(Command::Tokens(command)) => tokens::run(&command),
        Some(Command::Record(arguments)) => record::run(&arguments),
        Some(Command::Lens(command)) => lens::run(&command),
        Some(Command::Completions(arguments)) => {
            completions::run(CommandLine::command(), &arguments)
        }
        Some(Command::Bench {
            arguments,
            connection,
        }) => bench(arguments, &connection),
    }
}

fn bench(mut arguments: BenchArguments, options: &ConnectionOptions) -> ExitCode {
    let url = arguments.url.as_deref().unwrap_or(DEFAULT_URL);
    let (url, connection) = match endpoint::direct(url, options) {
        Ok(found) => found,
        Err(error) => return exit::with_error(exit::USAGE, &error),
    };
    if arguments.url.is_some() || options.names_context() {
        arguments.url = Some(url);
    }
    match hulse_bench::run(&arguments, connection, log::flush) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ BenchError::InMemory(_)) => exit::with_error(exit::USAGE, &error),
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}
