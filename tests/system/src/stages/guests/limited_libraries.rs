//! The warnings about the `pulsar` crate and pulsar-flex, which their echo programs raise.

use crate::stages::check_client::echo_program;
use crate::support::admin::{call_v2, warning_codes};
use crate::support::broker::Broker;
use crate::support::java::Program;
use crate::support::pulsar::Endpoints;
use crate::support::raw_connection::publish_entry;
use crate::support::{chunks, eventually};
use anyhow::{Context, Result, ensure};
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::proto::{CompressionType, MessageMetadata, SingleMessageMetadata};
use std::process::Command;
use xtask::workspace::Workspace;

/// The topic that an echo program consumes.
const TOPIC: &str = "public/default/in";

/// What Java's `CompressionCodecZLib` makes of "a".
const JAVA_ZLIB: [u8; 9] = [0x78, 0x9c, 0x4a, 0x04, 0x00, 0x00, 0x00, 0xff, 0xff];

/// Sends a client what it can read, and then what it cannot.
pub fn check_consumer(workspace: &Workspace, client: &'static str) -> Result<()> {
    let data = workspace.scratch(&format!("guests-limited-{client}"))?;
    let broker = Broker::start(&workspace.hulse()?, &data)?;
    let endpoints = broker.endpoints();
    let admin = |method, path: &str, body: &str| {
        call_v2(
            &endpoints,
            method,
            &format!("persistent/{TOPIC}/{path}"),
            body,
        )
    };
    admin("PUT", "subscription/echo", "")?;
    admin(
        "POST",
        "entryFilters",
        r#"{"entryFilterNames": "hulse:key != 'hidden'"}"#,
    )?;
    publish_batch(&endpoints, ["a", "b"])?;

    let words = echo_program(workspace, client, None)?;
    let (program, arguments) = words.split_first().context("there is no program")?;
    let mut echo = Program::spawn(Command::new(program).args(arguments))?;
    echo.send(&broker.url)?;
    eventually(|| {
        let backlog = admin("GET", "stats", "")?["subscriptions"]["echo"]["msgBacklog"].take();
        ensure!(backlog == 0, "the backlog is {backlog}");
        Ok(())
    })?;
    expect(&endpoints, "none")?;

    publish_batch(&endpoints, ["a", "hidden"])?;
    chunks::publish(&endpoints, TOPIC, 100, &["a0", "a1", "a2"])?;
    expect(&endpoints, "unsupported-chunks unsupported-partial-batch")?;
    if client == "rust" {
        let metadata = MessageMetadata {
            compression: Some(CompressionType::Zlib as i32),
            uncompressed_size: Some(1),
            ..MessageMetadata::default()
        };
        publish_entry(&endpoints.url, TOPIC, metadata, &JAVA_ZLIB)?;
        expect(
            &endpoints,
            "incompatible-compression unsupported-chunks unsupported-partial-batch",
        )?;
    }
    Ok(())
}

/// The crate's scenario `compressions` has a topic for each codec, with and without batches.
pub fn check_snappy(broker: &Endpoints) -> Result<()> {
    let all = crate::support::admin::call_url(
        format!("http://{}/hulse/warnings", broker.web),
        "GET",
        "",
    )?;
    let all = all.as_array().context("the warnings are no list")?;
    let of_producers = all
        .iter()
        .filter(|it| it["code"] == "incompatible-compression" && it["subscription"].is_null());
    let count = of_producers.count();
    ensure!(count == 2, "{count} topics have the warning");
    Ok(())
}

fn expect(broker: &Endpoints, expected: &str) -> Result<()> {
    eventually(|| {
        let codes = warning_codes(broker, TOPIC)?;
        ensure!(
            codes == expected,
            "the warnings are {codes}, not {expected}"
        );
        Ok(())
    })
}

fn publish_batch(broker: &Endpoints, keys: [&str; 2]) -> Result<()> {
    let mut batch = BatchBuilder::new();
    for key in keys {
        let metadata = SingleMessageMetadata {
            partition_key: Some(key.to_owned()),
            ..SingleMessageMetadata::default()
        };
        batch.push(metadata, key.as_bytes());
    }
    let metadata = MessageMetadata {
        num_messages_in_batch: Some(2),
        ..MessageMetadata::default()
    };
    publish_entry(&broker.url, TOPIC, metadata, &batch.finish())
}
