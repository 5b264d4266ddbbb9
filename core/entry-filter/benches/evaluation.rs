//! Measures filter evaluation in nanoseconds per message: `cargo bench -p hulse-entry-filter`.

use bytes::Bytes;
use hulse_entry_filter::{Filter, evaluate};
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{CompressionType, KeyValue, MessageMetadata, SingleMessageMetadata};
use std::hint::black_box;
use std::time::Instant;

const EXPRESSIONS: [(&str, &str); 5] = [
    ("one comparison", "properties.region == 'eu'"),
    (
        "four comparisons",
        "properties.region == 'eu' && int(properties.price) > 100 && key.startsWith('k') && has(properties.kind)",
    ),
    ("a simple regex", "properties.region.matches('^e[a-z]$')"),
    (
        "a regex with many states",
        "properties.text.matches('(a|b)*a(a|b)(a|b)(a|b)(a|b)(a|b)(a|b)(a|b)(a|b)(a|b)(a|b)(a|b)(a|b)(a|b)$')",
    ),
    (
        "a regex over the work budget",
        "properties.text.matches('(a|b)*a(a|b){900}c')",
    ),
];

const ROUNDS: usize = 200_000;

fn properties() -> Vec<KeyValue> {
    let text = "ab".repeat(400);
    let all = [
        ("region", "eu"),
        ("price", "120"),
        ("kind", "book"),
        ("text", &text),
    ];
    let pair = |(key, value): &(&str, &str)| KeyValue {
        key: Some((*key).to_owned()),
        value: Some((*value).to_owned()),
    };
    all.iter().map(pair).collect()
}

fn metadata() -> MessageMetadata {
    MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(1),
        publish_time: Some(2),
        ..Default::default()
    }
}

fn batch(messages: usize, codec: CompressionType) -> Bytes {
    let mut batch = BatchBuilder::new();
    for _ in 0..messages {
        let single = SingleMessageMetadata {
            properties: properties(),
            partition_key: Some("k".to_owned()),
            ..Default::default()
        };
        batch.push(single, &[7; 100]);
    }
    let metadata = MessageMetadata {
        num_messages_in_batch: Some(messages as i32),
        uncompressed_size: Some(batch.size_bytes() as u32),
        compression: Some(codec as i32),
        ..metadata()
    };
    let plain = batch.finish();
    match codec {
        CompressionType::Lz4 => encode_entry(&metadata, &lz4_flex::block::compress(&plain)),
        _ => encode_entry(&metadata, &plain),
    }
}

fn main() {
    let single = MessageMetadata {
        properties: properties(),
        partition_key: Some("k".to_owned()),
        ..metadata()
    };
    let entries = [
        ("alone", 1, encode_entry(&single, &[7; 100])),
        ("in a batch of 100", 100, batch(100, CompressionType::None)),
        (
            "in an LZ4 batch of 100",
            100,
            batch(100, CompressionType::Lz4),
        ),
    ];
    for (label, text) in EXPRESSIONS {
        let filter = Filter::parse(text).expect("a filter");
        for (layout, messages, entry) in &entries {
            let rounds = ROUNDS / messages;
            let start = Instant::now();
            for _ in 0..rounds {
                black_box(evaluate([&filter].into_iter(), black_box(entry), None));
            }
            let each = start.elapsed().as_nanos() / (rounds * messages) as u128;
            println!("{each:>8} ns  {label}, {layout}");
        }
    }
}
