//! A memory-aware client for Apache Pulsar and Hulse, on tokio.
//!
//! ```no_run
//! use hulse_client::schema::Utf8;
//! use hulse_client::{Client, SubscriptionType};
//!
//! #[tokio::main]
//! async fn main() -> hulse_client::Result<()> {
//!     let client = Client::connect("pulsar://localhost:6650").await?;
//!     let consumer = client
//!         .consumer("billing")
//!         .topic("orders")
//!         .schema(Utf8)
//!         .subscription_type(SubscriptionType::Shared)
//!         .subscribe()
//!         .await?;
//!     let producer = client.producer("orders").schema(Utf8).create().await?;
//!     producer.message("one coffee").key("table-4").send().await?;
//!
//!     let message = consumer.receive().await?;
//!     println!("{}", message.value()?);
//!     consumer.ack(&message)?;
//!     client.close().await;
//!     Ok(())
//! }
//! ```
//!
//! A [`Client`] makes [`Producer`]s, [`Consumer`]s, [`Reader`]s and [`TableView`]s. All are cheap to
//! clone and reconnect by themselves. Each method says what happens if its future is dropped, and
//! each [`Error`] says whether to retry. Reconnects and skipped messages are logged with `tracing`.
//! A [`Transaction`] makes sends and acknowledgements take effect together. The [`reference`](mod@reference) says what
//! can come twice, and how chunks, the memory budget and staging work.
//!
//! # Memory
//!
//! A producer holds at most [`max_pending_bytes`](ProducerBuilder::max_pending_bytes). A consumer
//! prefetches [`prefetch_bytes`](ConsumerBuilder::prefetch_bytes) over all its partitions, and keeps
//! them compressed until they are received. With [`Staging`] it also watches the memory of the
//! process, and takes only as many partitions as fit.
//!
//! # Features
//!
//! | Feature | Default | Adds |
//! | --- | --- | --- |
//! | `tls-aws-lc-rs` | Yes | TLS with aws-lc-rs |
//! | `tls-ring` | | TLS with ring |
//! | `tls` | | TLS with only the provider that the application installs in rustls |
//! | `oauth2` | Yes | OAuth 2.0 credentials; implies `tls` |
//! | `encryption` | Yes | End-to-end encryption, with aws-lc-rs |
//! | `zstd` | Yes | Zstandard compression |
//! | `avro`, `protobuf` | | Those [`schema`]s |
//! | `schemars` | | A JSON schema derived from the type |
//! | `opentelemetry` | | The trace context of [spans](ClientBuilder::tracing) in message properties |
//!
//! A provider installed with rustls's `CryptoProvider::install_default` before the first TLS
//! connection takes precedence. Without default features the crate needs no C compiler.
//!
//! Without its feature, `Tls` or `OAuth2` does not compile, and any other use is an error that names the
//! feature. A Zstandard or encrypted message is then [unreadable](OnUnreadable).

mod channel;
mod client;
mod closing;
mod cluster;
mod consumer;
mod driver;
mod encryption;
mod error;
mod failover;
#[doc(hidden)]
pub mod gateway;
mod health;
mod lookup;
mod memory;
mod message;
mod message_id;
mod producer;
mod reader;
pub mod reference;
mod requests;
pub mod schema;
mod security;
mod service_url;
mod spans;
mod staging;
mod stats;
mod table_view;
mod test_message;
mod transaction;
mod util;

pub use bytes::Bytes;
pub use client::{Client, ClientBuilder};
pub use cluster::Cluster;
pub use consumer::{
    AckKind, Consumer, ConsumerBuilder, ConsumerEvent, DeadLetter, InitialPosition, OnUnreadable,
    SubscriptionType,
};
pub use encryption::{EncryptionError, KeyReader, Keys};
pub use error::{Error, ErrorKind, Result};
pub use failover::Failover;
pub use memory::{Memory, MemoryUsage};
pub use message::Message;
pub use message_id::{MessageId, Position};
pub use producer::{
    AccessMode, Batching, Compression, KeyHash, MessageBuilder, OutgoingMessage, Producer,
    ProducerBuilder, Receipt, RoutedMessage,
};
pub use reader::{Reader, ReaderBuilder};
pub use schema::Schema;
pub use security::Credentials;
#[cfg(feature = "oauth2")]
pub use security::OAuth2;
#[cfg(feature = "tls")]
pub use security::Tls;
pub use staging::{Coverage, CoverageState, Staging};
pub use stats::{ClientStats, ConsumerStats, Latency, ProducerStats};
pub use table_view::{TableView, TableViewBuilder};
pub use test_message::TestMessage;
pub use transaction::{Transaction, TransactionId};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
