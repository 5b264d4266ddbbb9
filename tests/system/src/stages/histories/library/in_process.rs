//! Makes the calls with `hulse-client`.

use super::{Answer, CALL_TIMEOUT, Call, Incoming, NUMBER_PROPERTY, Outgoing, Subscribe};
use crate::stages::histories::application::{Compression, Kind, ProducerOptions};
use anyhow::{Context, Result, bail};
use bytes::Bytes;
use hulse_client::schema::{Raw, SchemaInfo, SchemaType};
use hulse_client::{
    Batching, Client, Consumer, DeadLetter, Message, Producer, Schema, SubscriptionType,
    Transaction,
};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::timeout;

type AnySchema = Arc<dyn Schema<Value = Bytes>>;

pub struct InProcess {
    runtime: Handle,
    client: Option<Client>,
    producer: Option<Producer<AnySchema>>,
    consumer: Option<Consumer>,
    has_ack_receipts: bool,
    transaction: Option<Transaction>,
    received: Vec<Message>,
}

impl InProcess {
    pub fn new(runtime: Handle) -> InProcess {
        InProcess {
            runtime,
            client: None,
            producer: None,
            consumer: None,
            has_ack_receipts: false,
            transaction: None,
            received: Vec::new(),
        }
    }

    pub fn call(&mut self, call: &Call<'_>) -> Result<Answer<Value>> {
        let runtime = self.runtime.clone();
        let result = runtime.block_on(async { timeout(CALL_TIMEOUT, self.run(call)).await })?;
        Ok(
            result.map_err(|error| match error.downcast_ref::<hulse_client::Error>() {
                Some(error) => format!("{:?}: {error}", error.kind()),
                None => error.to_string(),
            }),
        )
    }

    async fn run(&mut self, call: &Call<'_>) -> Result<Value> {
        match *call {
            Call::Connect { url, .. } => self.client = Some(Client::connect(url).await?),
            Call::CreateProducer {
                topic,
                schema,
                options,
            } => self.create_producer(topic, schema, options).await?,
            Call::Send { messages } => return Ok(json!(self.send(messages).await?)),
            Call::CloseProducer => self.producer()?.close().await?,
            Call::Subscribe(ref request) => self.subscribe(request).await?,
            Call::Receive { wait_ms } => return Ok(json!(self.receive(wait_ms).await?)),
            Call::Ack {
                handle,
                is_cumulative,
            } => self.ack(&self.received[handle], is_cumulative).await?,
            Call::Nack { handle } => self.consumer()?.nack(&self.received[handle]),
            Call::Redeliver => bail!("hulse-client has no such call"),
            Call::CloseConsumer => self.consumer()?.close().await?,
            Call::Begin { timeout_ms } => {
                let transaction = self
                    .client()?
                    .transaction(Duration::from_millis(timeout_ms))
                    .await?;
                let id = self.transaction.insert(transaction).id();
                return Ok(json!([id.coordinator(), id.sequence()]));
            }
            Call::Commit => self.transaction()?.commit().await?,
            Call::Abort => self.transaction()?.abort().await?,
        }
        Ok(Value::Null)
    }

    async fn create_producer(
        &mut self,
        topic: &str,
        schema: Option<&str>,
        options: &ProducerOptions,
    ) -> Result<()> {
        let schema: AnySchema = match schema {
            Some(definition) => Arc::new(SchemaInfo::new(SchemaType::Json, definition.to_owned())),
            None => Arc::new(Raw),
        };
        let compression = match options.compression {
            Compression::None => hulse_client::Compression::None,
            Compression::Lz4 => hulse_client::Compression::Lz4,
            Compression::Zlib => hulse_client::Compression::Zlib,
            Compression::Zstd => hulse_client::Compression::Zstd,
            Compression::Snappy => hulse_client::Compression::Snappy,
        };
        let mut builder = self
            .client()?
            .producer(topic)
            .schema(schema)
            .send_timeout(None)
            .compression(compression)
            .batching(
                options
                    .batch_size
                    .map(|size| Batching::new().max_messages(size)),
            )
            .chunking(options.has_chunking);
        if let Some(name) = &options.name {
            builder = builder.name(name);
        }
        self.producer = Some(builder.create().await?);
        Ok(())
    }

    async fn send(&self, messages: &[Outgoing]) -> Result<Vec<Option<String>>> {
        let mut receipts = Vec::new();
        for message in messages {
            let mut builder = self
                .producer()?
                .message(message.payload.clone())
                .key(&message.key)
                .property(NUMBER_PROPERTY, &message.number);
            if let Some(transaction) = &self.transaction {
                builder = builder.transaction(transaction);
            }
            receipts.push(builder.enqueue().await);
        }
        let mut errors = Vec::new();
        for receipt in receipts {
            let result = async { receipt?.await }.await;
            errors.push(result.err().map(|error| error.to_string()));
        }
        Ok(errors)
    }

    async fn subscribe(&mut self, request: &Subscribe<'_>) -> Result<()> {
        let options = request.options;
        let kind = match request.kind {
            Kind::Exclusive => SubscriptionType::Exclusive,
            Kind::Failover => SubscriptionType::Failover,
            Kind::Shared => SubscriptionType::Shared,
            Kind::KeyShared => SubscriptionType::KeyShared,
        };
        let nack_delay = Duration::from_millis(options.nack_delay_ms);
        let mut builder = self
            .client()?
            .consumer(request.subscription)
            .topic(request.topic)
            .name(&request.name)
            .subscription_type(kind)
            .prefetch_messages(options.receiver_queue)
            .ack_delay(Duration::from_millis(options.ack_group_ms))
            .nack_backoff(nack_delay, nack_delay);
        if let Some(millis) = options.ack_timeout_ms {
            builder = builder.ack_timeout(Duration::from_millis(millis));
        }
        if let Some(policy) = &request.dead_letters {
            builder = builder
                .dead_letter(DeadLetter::after(policy.max_deliveries - 1).topic(&policy.topic));
        }
        self.has_ack_receipts = options.has_ack_receipts;
        self.consumer = Some(builder.subscribe().await?);
        Ok(())
    }

    async fn receive(&mut self, wait_ms: u64) -> Result<Option<Incoming>> {
        let Ok(result) = timeout(Duration::from_millis(wait_ms), self.consumer()?.receive()).await
        else {
            return Ok(None);
        };
        let message = result?;
        let incoming = Incoming {
            handle: self.received.len(),
            topic: message.topic().to_owned(),
            position: (
                message.id().ledger().try_into()?,
                message.id().entry().try_into()?,
            ),
            number: message
                .property(NUMBER_PROPERTY)
                .unwrap_or_default()
                .to_owned(),
            key: message.key().unwrap_or_default().to_owned(),
            payload: String::from_utf8_lossy(message.payload()).into_owned(),
        };
        self.received.push(message);
        Ok(Some(incoming))
    }

    async fn ack(&self, message: &Message, is_cumulative: bool) -> Result<()> {
        let consumer = self.consumer()?;
        match &self.transaction {
            Some(transaction) if is_cumulative => {
                consumer.ack_cumulative_in(message, transaction).await?
            }
            Some(transaction) => consumer.ack_in(message, transaction).await?,
            None if is_cumulative => consumer.ack_cumulative(message)?,
            None => consumer.ack(message)?,
        }
        if self.has_ack_receipts && self.transaction.is_none() {
            consumer.flush().await?;
        }
        Ok(())
    }

    fn client(&self) -> Result<&Client> {
        self.client.as_ref().context("there is no client")
    }

    fn producer(&self) -> Result<&Producer<AnySchema>> {
        self.producer.as_ref().context("there is no producer")
    }

    fn consumer(&self) -> Result<&Consumer> {
        self.consumer.as_ref().context("there is no consumer")
    }

    fn transaction(&self) -> Result<&Transaction> {
        self.transaction.as_ref().context("there is no transaction")
    }
}
