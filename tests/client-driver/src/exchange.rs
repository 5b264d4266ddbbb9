//! Sends and describes the same messages as `guests/java-peer`.

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use hulse_client::schema::{
    Avro, Bool, Double, Dynamic, Float, Int8, Int16, Int32, Int64, Json, KeyValue, Protobuf, Raw,
    Utf8,
};
use hulse_client::{
    Batching, Client, Compression, Consumer, DeadLetter, InitialPosition, KeyHash, Keys, Message,
    Schema, SubscriptionType,
};
use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet};
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// Differs from Java's class in the order of its fields and by `note`, so that each side must
/// resolve the other's schema.
const ORDER: &str = r#"{"type": "record", "name": "Order", "namespace": "Peer", "fields": [
    {"name": "name", "type": ["null", "string"], "default": null},
    {"name": "note", "type": "string", "default": ""},
    {"name": "id", "type": "long"}]}"#;

#[derive(serde::Serialize, serde::Deserialize)]
struct Order {
    name: Option<String>,
    #[serde(default)]
    note: String,
    id: i64,
}

/// Its schema is derived, and must be compatible with that of Java's class.
#[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Peer.Invoice")]
struct Invoice {
    invoice_id: i64,
    customer: String,
    discount: Option<i32>,
    status: Status,
    lines: Vec<Line>,
    totals: BTreeMap<String, f64>,
}

#[derive(Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
enum Status {
    Open,
    Paid,
}

#[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
struct Line {
    count: i16,
    taxed: bool,
}

/// A value that both sides can make from a number and describe.
trait Sample: Send + Sync {
    fn make(number: u32, size: usize) -> Self;
    fn describe(&self) -> String;
}

impl Sample for Bytes {
    /// Small payloads are compressible. Large ones are not, so that they need chunks.
    fn make(number: u32, size: usize) -> Bytes {
        let (mut state, shift) = (number, if size < 1 << 20 { 30 } else { 24 });
        let mut next = || {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (state >> shift) as u8
        };
        (0..size).map(|_| next()).collect()
    }

    fn describe(&self) -> String {
        let step = |hash: i32, byte: &u8| hash.wrapping_mul(31).wrapping_add((*byte as i8).into());
        format!("{}#{}", self.len(), self.iter().fold(1, step))
    }
}

impl Sample for String {
    fn make(number: u32, _: usize) -> String {
        format!("caf\u{e9} \u{1f600} {number}")
    }

    fn describe(&self) -> String {
        Bytes::from(self.clone()).describe()
    }
}

impl Sample for Order {
    fn make(number: u32, _: usize) -> Order {
        Order {
            name: number.is_multiple_of(2).then(|| format!("order-{number}")),
            note: "unknown to Java".to_owned(),
            id: number.into(),
        }
    }

    fn describe(&self) -> String {
        format!("{}/{}", self.id, self.name.as_deref().unwrap_or("null"))
    }
}

impl Sample for serde_json::Value {
    fn make(number: u32, _: usize) -> serde_json::Value {
        serde_json::json!(Order::make(number, 0))
    }

    fn describe(&self) -> String {
        format!("{}/{}", self["id"], self["name"].as_str().unwrap_or("null"))
    }
}

impl Sample for Invoice {
    fn make(number: u32, _: usize) -> Invoice {
        let is_even = number.is_multiple_of(2);
        Invoice {
            invoice_id: number.into(),
            customer: "Ada".to_owned(),
            discount: is_even.then_some(5),
            status: if is_even { Status::Open } else { Status::Paid },
            lines: vec![Line {
                count: 3,
                taxed: is_even,
            }],
            totals: [("net".to_owned(), 1.5)].into(),
        }
    }

    fn describe(&self) -> String {
        let (Line { count, taxed }, net) = (&self.lines[0], self.totals["net"]);
        let (id, customer, discount) = (self.invoice_id, &self.customer, or_null(&self.discount));
        let status = format!("{:?}", self.status).to_uppercase();
        format!("{id}/{customer}/{discount}/{status}/{count}/{taxed}/{net}")
    }
}

impl Sample for bool {
    fn make(number: u32, _: usize) -> bool {
        number.is_multiple_of(2)
    }

    fn describe(&self) -> String {
        self.to_string()
    }
}

/// The numbers have both signs, and bytes that differ, so that the byte order matters.
macro_rules! numbers {
    ($($number:ty: $describe:expr),*) => {$(
        impl Sample for $number {
            fn make(number: u32, _: usize) -> $number {
                ((i64::from(number) - 2) * 0x0102_0304_0506_0708) as $number
            }

            fn describe(&self) -> String {
                $describe(*self).to_string()
            }
        }
    )*};
}

numbers!(i8: i64::from, i16: i64::from, i32: i64::from, i64: i64::from);
numbers!(f32: f32::to_bits, f64: f64::to_bits);

/// One pair has no key, and every fourth has no value.
impl<K: Sample, V: Sample> Sample for (Option<K>, Option<V>) {
    fn make(number: u32, size: usize) -> Self {
        let key = (number != 3).then(|| K::make(number, size));
        (key, (number % 4 != 1).then(|| V::make(number, size)))
    }

    fn describe(&self) -> String {
        format!("{}:{}", or_null(&self.0), or_null(&self.1))
    }
}

fn or_null(value: &Option<impl Sample>) -> String {
    value.as_ref().map_or("null".to_owned(), Sample::describe)
}

impl Sample for prost_types::Duration {
    fn make(number: u32, _: usize) -> prost_types::Duration {
        let (seconds, nanos) = (number.into(), 7);
        prost_types::Duration { seconds, nanos }
    }

    fn describe(&self) -> String {
        format!("{}/{}", self.seconds, self.nanos)
    }
}

fn duration_schema() -> Result<Protobuf<prost_types::Duration>> {
    let field = |name: &str, number, kind: Type| FieldDescriptorProto {
        name: Some(name.into()),
        number: Some(number),
        label: Some(Label::Optional.into()),
        r#type: Some(kind.into()),
        ..Default::default()
    };
    let file = vec![FileDescriptorProto {
        name: Some("google/protobuf/duration.proto".into()),
        package: Some("google.protobuf".into()),
        syntax: Some("proto3".into()),
        message_type: vec![DescriptorProto {
            name: Some("Duration".into()),
            field: vec![
                field("seconds", 1, Type::Int64),
                field("nanos", 2, Type::Int32),
            ],
            ..Default::default()
        }],
        ..Default::default()
    }];
    let set = FileDescriptorSet { file }.encode_to_vec();
    Ok(Protobuf::new(&set, "google.protobuf.Duration")?)
}

/// Calls `$function(schema, $arguments)` with the schema that the options name.
macro_rules! with_schema {
    ($options:expr, $function:ident($($argument:expr),*)) => {
        match $options.first().copied() {
            Some("string") => $function(Utf8, $($argument),*).await,
            Some("json") => $function(Json::<Order>::new(ORDER)?, $($argument),*).await,
            Some("avro") => $function(Avro::<Order>::new(ORDER)?, $($argument),*).await,
            Some("protobuf") => $function(duration_schema()?, $($argument),*).await,
            Some("json-derived") => $function(Json::<Invoice>::derive()?, $($argument),*).await,
            Some("dynamic") => {
                let order = Avro::<Order>::new(ORDER)?.info().context("no schema")?;
                $function(Dynamic::new(order)?, $($argument),*).await
            }
            Some("bool") => $function(Bool, $($argument),*).await,
            Some("int8") => $function(Int8, $($argument),*).await,
            Some("int16") => $function(Int16, $($argument),*).await,
            Some("int32") => $function(Int32, $($argument),*).await,
            Some("int64") => $function(Int64, $($argument),*).await,
            Some("float") => $function(Float, $($argument),*).await,
            Some("double") => $function(Double, $($argument),*).await,
            Some("inline") => {
                let order = Avro::<Order>::new(ORDER)?;
                $function(KeyValue::inline(order, Utf8), $($argument),*).await
            }
            Some("inline-bytes") => $function(KeyValue::inline(Raw, Raw), $($argument),*).await,
            Some("separated") => {
                let order = Avro::<Order>::new(ORDER)?;
                $function(KeyValue::separated(Int32, order), $($argument),*).await
            }
            _ => $function(Raw, $($argument),*).await,
        }
    };
}

/// The working directory holds the key pairs.
fn keys() -> Result<Keys> {
    let mut keys = Keys::new();
    for (name, prefix) in [("key", ""), ("p256", "p256-"), ("p521", "p521-")] {
        keys = keys.public(name, std::fs::read(format!("{prefix}public.pem"))?);
        keys = keys.private(name, std::fs::read(format!("{prefix}private.pem"))?);
    }
    Ok(keys)
}

pub async fn send(
    client: &Client,
    topic: &str,
    count: u32,
    size: usize,
    options: &[&str],
) -> Result<String> {
    with_schema!(options, send_values(client, topic, count, size, options))
}

async fn send_values<S: Schema<Value: Sample>>(
    schema: S,
    client: &Client,
    topic: &str,
    count: u32,
    size: usize,
    options: &[&str],
) -> Result<String> {
    let (is_typed, uses_key) = (schema.info().is_some(), schema.uses_key());
    let mut producer = client.producer(topic).schema(schema).batching(None);
    // Only the flush ends a batch, so that both sides form the same ones.
    let batching = || Batching::new().max_delay(Duration::from_secs(20));
    for option in options {
        producer = match *option {
            "batch" => producer.batching(Some(batching().by_key(false))),
            "batch-by-key" => producer.batching(Some(batching().by_key(true))),
            "lz4" => producer.compression(Compression::Lz4),
            "zlib" => producer.compression(Compression::Zlib),
            "zstd" => producer.compression(Compression::Zstd),
            "snappy" => producer.compression(Compression::Snappy),
            "chunks" => producer.chunking(true),
            "encrypted" => producer.encryption(keys()?, ["key"]),
            "murmur3" => producer.key_hash(KeyHash::Murmur3),
            "p256" | "p521" => producer.encryption(keys()?, [*option]),
            "plain" | "binary-key" => producer,
            _ if is_typed && *option == options[0] => producer,
            _ => bail!("unknown option {option}"),
        };
    }
    let producer = producer.create().await?;
    for number in 0..count {
        let mut message = producer.message(S::Value::make(number, size));
        if options.contains(&"binary-key") {
            message = message.key_bytes([255, 0, (number / 2) as u8]);
        } else if !uses_key {
            message = message.key(String::make(number / 2, 0));
        }
        let message = message
            .ordering_key(format!("order-{}", number / 2).into_bytes())
            .property("number", number.to_string())
            .event_time(UNIX_EPOCH + Duration::from_millis(1000 + u64::from(number)));
        drop(message.enqueue().await?);
    }
    producer.flush().await?;
    producer.close().await?;
    Ok(count.to_string())
}

/// Describes the first messages of a topic, sorted.
pub async fn read(client: &Client, topic: &str, count: u32, options: &[&str]) -> Result<String> {
    with_schema!(options, read_values(client, topic, count))
}

async fn read_values<S: Schema<Value: Sample>>(
    schema: S,
    client: &Client,
    topic: &str,
    count: u32,
) -> Result<String> {
    let consumer = client.consumer("read-by-rust").schema(schema).topic(topic);
    let consumer = consumer.initial_position(InitialPosition::Earliest);
    let consumer = consumer.decryption(keys()?).subscribe().await?;
    let mut descriptions = Vec::new();
    for _ in 0..count {
        descriptions.push(describe(&receive(&consumer).await?)?);
    }
    consumer.close().await?;
    descriptions.sort();
    Ok(descriptions.join(" | "))
}

/// Rejects a topic's first message until it is in `TOPIC-SUBSCRIPTION-DLQ`.
pub async fn reject(
    client: &Client,
    topic: &str,
    subscription: &str,
    retries: bool,
) -> Result<String> {
    let dead_letters = client.consumer("waiting");
    let dead_letters = dead_letters.topic(format!("{topic}-{subscription}-DLQ"));
    let dead_letters = dead_letters.subscribe().await?;
    let (delay, policy) = (Duration::from_millis(10), DeadLetter::after(1));
    let consumer = client
        .consumer(subscription)
        .topic(topic)
        .name("rejecting")
        .subscription_type(SubscriptionType::Shared)
        .initial_position(InitialPosition::Earliest)
        .nack_backoff(delay, delay)
        .dead_letter(match retries {
            true => policy.with_retry_topic(),
            false => policy,
        })
        .subscribe()
        .await?;
    for _ in 0..2 {
        let message = receive(&consumer).await?;
        match retries {
            true => consumer.retry_later(&message, delay).await?,
            false => consumer.nack(&message),
        }
    }
    // The dead letter may be written only while the consumer is polled.
    tokio::select! {
        dead = receive(&dead_letters) => drop(dead?),
        third = consumer.receive() => bail!("a third delivery: {:?}", third.map(|m| m.id())),
    }
    consumer.close().await?;
    dead_letters.close().await?;
    Ok("rejected".to_owned())
}

async fn receive<S: Schema>(consumer: &Consumer<S>) -> Result<Message<S>> {
    Ok(tokio::time::timeout(RECEIVE_TIMEOUT, consumer.receive()).await??)
}

fn describe<S: Schema<Value: Sample>>(message: &Message<S>) -> Result<String> {
    let properties = message.properties();
    let mut properties: Vec<String> = properties.map(|(k, v)| format!("{k}={v}")).collect();
    properties.sort();
    let event_time = message.event_time().unwrap_or(UNIX_EPOCH);
    Ok(format!(
        "{} value={} key={}/{} ordering={} event={} partition={} batch={}",
        properties.join(","),
        message.value()?.describe(),
        message.key().unwrap_or_default().to_owned().describe(),
        message.key_bytes().unwrap_or_default().describe(),
        String::from_utf8_lossy(message.ordering_key().unwrap_or_default()),
        event_time.duration_since(UNIX_EPOCH)?.as_millis(),
        message.id().partition().map_or(-1, i64::from),
        message.id().batch_index().map_or(-1, i64::from),
    ))
}
