//! `hulse tail`: prints a topic's messages without a subscription, and creates nothing.

use crate::client::{ConnectError, HINT_DELAY, connect};
use crate::endpoint::BrokerOptions;
use crate::exit;
use crate::message_format::{self, Format};
use crate::printer::Printer;
use crate::topic_schema::Decoder;
use crate::units::{Start, parse_start};
use clap::Args;
use hulse_client::gateway::{existing_partitions, message_id};
use hulse_client::{Error as ClientError, Position, Reader};
use hulse_model::TopicName;
use std::io;
use std::pin::pin;
use std::process::ExitCode;
use thiserror::Error;

/// Arguments of `hulse tail`.
#[derive(Args)]
pub struct Arguments {
    /// The topic: a short name, or persistent://tenant/namespace/topic
    #[arg(value_parser = TopicName::parse)]
    topic: TopicName,
    /// earliest, latest, a message id, a time such as 2026-01-31T12:00:00Z, or a time ago such as 10m
    #[arg(long, value_name = "POSITION", default_value = "latest", value_parser = parse_start)]
    from: Start,
    /// Stop after N messages [default: never]
    #[arg(short = 'n', long, value_name = "N")]
    messages: Option<u64>,
    /// Stop at the end of the topic instead of waiting for more
    #[arg(short, long)]
    exit: bool,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    broker: BrokerOptions,
}

#[derive(Debug, Error)]
enum TailError {
    #[error("{0}")]
    Connect(#[from] ConnectError),
    #[error("cannot read {0}: {1}")]
    Read(TopicName, ClientError),
    #[error("{0}")]
    Start(String),
    #[error("cannot write the messages: {0}")]
    Output(#[from] io::Error),
}

/// Prints messages until the requested end, or until the user interrupts.
pub fn run(arguments: &Arguments) -> ExitCode {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = match runtime.enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return exit::with_error(exit::FAILED, &format!("cannot start: {error}")),
    };
    let outcome = runtime.block_on(async {
        tokio::select! {
            Ok(()) = tokio::signal::ctrl_c() => Ok(()),
            outcome = tail(arguments) => outcome,
        }
    });
    let Err(error) = outcome else {
        return ExitCode::SUCCESS;
    };
    let code = match &error {
        TailError::Output(it) if it.kind() == io::ErrorKind::BrokenPipe => {
            return ExitCode::SUCCESS;
        }
        TailError::Connect(it) => it.exit_code(),
        TailError::Read(_, it) => exit::of_client(it),
        TailError::Start(_) => exit::USAGE,
        TailError::Output(_) => exit::FAILED,
    };
    exit::with_error(code, &error)
}

async fn tail(arguments: &Arguments) -> Result<(), TailError> {
    let client = connect(&arguments.broker).await?;
    let failed = |error| TailError::Read(arguments.topic.clone(), error);
    let mut topic = arguments.topic.clone();
    let start = match arguments.from {
        Start::Earliest => Position::Earliest,
        Start::Latest => Position::Latest,
        Start::Time(time) => Position::Time(time),
        Start::Message(id) => {
            if id.partition.is_some() {
                let count = existing_partitions(&client, &topic).await.map_err(failed)?;
                topic = id.partition_of(&topic, count).map_err(TailError::Start)?;
            }
            Position::At(message_id(id))
        }
    };
    let reader = client.reader(topic.as_str()).create_topic(false);
    let reader = reader.schema(arguments.format.decoder()).start(start);
    let (reader, mut printer) = (reader.open().await.map_err(failed)?, Printer::start());
    let outcome = print_all(arguments, &reader, &mut printer).await;
    while printer.is_busy() {
        printer.printed().await?;
    }
    // The broker forgets a reader with its connection too.
    let _ = reader.close().await;
    outcome
}

async fn print_all(
    arguments: &Arguments,
    reader: &Reader<Decoder>,
    printer: &mut Printer<()>,
) -> Result<(), TailError> {
    let (mut count, mut has_hinted) = (0, false);
    let mut hint_time = pin!(tokio::time::sleep(HINT_DELAY));
    while count < arguments.messages.unwrap_or(u64::MAX) {
        let mut next = pin!(async {
            match arguments.exit {
                true => reader.receive_available().await,
                false => reader.receive().await.map(Some),
            }
        });
        let next = loop {
            tokio::select! {
                printed = printer.printed() => printed?,
                next = &mut next, if printer.has_capacity() => break next,
                () = &mut hint_time, if count == 0 && !has_hinted && !arguments.exit => {
                    has_hinted = true;
                    hint(arguments.from);
                }
            }
        };
        match next {
            Ok(Some(message)) => {
                printer.print(arguments.format.line(&message), ());
                count += 1;
            }
            Ok(None) => break,
            Err(error) => match error.message_id() {
                Some(id) => tracing::warn!("skipped {}: {error}", message_format::id(id)),
                None => return Err(TailError::Read(arguments.topic.clone(), error)),
            },
        }
    }
    if count == 0 && arguments.exit && arguments.messages != Some(0) {
        hint(arguments.from);
    }
    Ok(())
}

fn hint(from: Start) {
    match from {
        Start::Latest => tracing::info!(
            "no message yet: tail starts at the end of the topic unless --from says otherwise, as in --from earliest"
        ),
        _ => tracing::info!(
            "no message is stored from there on: a topic keeps messages only for its subscriptions, or by a retention policy"
        ),
    }
}
