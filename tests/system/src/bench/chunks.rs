//! `cargo xtask bench chunks`: what incomplete chunked messages cost the other messages of their topic.
//!
//! One connection publishes unbatched messages, receives them and acknowledges each with a command of
//! its own. Libraries group their acks, so this is the worst case for the broker.

use super::monitor::Monitor;
use super::runner::{self, Round, WARM_UP};
use crate::support::broker::Broker;
use crate::support::chunks;
use crate::support::raw_connection::RawConnection;
use anyhow::{Context, Result, bail};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::path::PathBuf;
use xtask::workspace::Workspace;

/// As many as a topic waits for.
const INCOMPLETE: usize = 2_000;
const MESSAGE_BYTES: usize = 128;
/// The messages that are in flight at a time.
const WINDOW: u64 = 100;

/// Options of `cargo xtask bench chunks`.
#[derive(clap::Args)]
pub struct Options {
    /// Number of measured rounds.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Plain messages per measurement.
    #[arg(long, default_value_t = 50_000)]
    messages: u64,
    /// Another build of Hulse, which takes its own turns and gets its own column.
    #[arg(long, value_name = "BINARY")]
    second_hulse: Option<PathBuf>,
}

/// A subscription type and its kind of ack, by their names in the protocol.
#[derive(Clone, Copy)]
struct Consumer {
    subscription_type: &'static str,
    ack_type: &'static str,
}

const CONSUMERS: [Consumer; 2] = [
    Consumer {
        subscription_type: "Shared",
        ack_type: "Individual",
    },
    Consumer {
        subscription_type: "Exclusive",
        ack_type: "Cumulative",
    },
];

/// Measures and prints the results.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let mut programs = vec![workspace.hulse()?];
    programs.extend(options.second_hulse.clone());
    let sides = &["Hulse", "Second Hulse"][..programs.len()];
    runner::compare(sides, |runner| {
        runner.alternate(WARM_UP..=options.rounds, |round| {
            let data = workspace.scratch("chunks-bench")?;
            let broker = Broker::start(&programs[round.side], &data)?;
            for consumer in CONSUMERS {
                for incomplete in [0, INCOMPLETE] {
                    measure_topic(&broker, consumer, incomplete, options.messages, round)?;
                }
            }
            broker.stop()
        })
    })
}

fn measure_topic(
    broker: &Broker,
    consumer: Consumer,
    incomplete: usize,
    messages: u64,
    round: &mut Round<'_>,
) -> Result<()> {
    let Consumer {
        subscription_type,
        ack_type,
    } = consumer;
    let topic = format!("public/default/{subscription_type}-{incomplete}");
    let first_chunks = Vec::from_iter((0..incomplete).map(|number| format!("m{number}-0")));
    let first_chunks = Vec::from_iter(first_chunks.iter().map(String::as_str));
    chunks::publish(&broker.endpoints(), &topic, MESSAGE_BYTES, &first_chunks)?;

    let mut connection = RawConnection::open(&broker.url)?;
    let name = format!(r#"topic="persistent://{topic}""#);
    let subscribe = format!(
        r#"SUBSCRIBE {name} subscription="s" subType={subscription_type} consumer_id=1 request_id=1 initialPosition=Earliest"#
    );
    connection.request(&subscribe, &[], "SUCCESS")?;
    let producer = format!("PRODUCER {name} producer_id=1 request_id=2");
    connection.request(&producer, &[], "PRODUCER_SUCCESS")?;
    let permits = messages + incomplete as u64;
    connection.send(&format!("FLOW consumer_id=1 messagePermits={permits}"), &[])?;

    let monitor = Monitor::start(broker.pid());
    let outcome = exchange(&mut connection, ack_type, messages);
    let usage = monitor.finish();
    outcome?;
    let what = format!("{subscription_type}, {incomplete} incomplete messages, broker CPU");
    round.add(&what, usage.micros_each(messages), "µs/message");
    Ok(())
}

/// Publishes, receives and acknowledges this many messages.
fn exchange(connection: &mut RawConnection, ack_type: &str, messages: u64) -> Result<()> {
    let metadata = MessageMetadata {
        producer_name: Some("plain".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        ..MessageMetadata::default()
    };
    let entry = encode_entry(&metadata, &[0; MESSAGE_BYTES]);
    let mut sent = 0;
    let mut received = 0;
    // Earlier releases also deliver the incomplete messages' chunks, which precede the first receipt's entry.
    let mut first_plain = None;
    while received < messages {
        if received == sent {
            sent = messages.min(received + WINDOW);
            for sequence_id in received..sent {
                connection.send(
                    &format!("SEND producer_id=1 sequence_id={sequence_id}"),
                    &entry,
                )?;
            }
        }
        match connection.receive()?.cmd.context("a command has no body")? {
            Cmd::SendReceipt(receipt) => {
                let id = receipt.message_id.context("a receipt has no id")?;
                first_plain.get_or_insert((id.ledger_id(), id.entry_id()));
            }
            Cmd::Message(message) => {
                let id = message.message_id.context("a message has no id")?;
                let (ledger, entry) = (id.ledger_id(), id.entry_id());
                if first_plain.is_some_and(|first| first <= (ledger, entry)) {
                    received += 1;
                    let ack = format!(
                        "ACK consumer_id=1 ack_type={ack_type} message_id=[{{ledgerId={ledger} entryId={entry}}}]"
                    );
                    connection.send(&ack, &[])?;
                }
            }
            Cmd::Ping(_) => connection.send("PONG", &[])?,
            other => bail!("the broker sent {other:?}"),
        }
    }
    Ok(())
}
