//! The connection, the stream's configuration and subjects, and requests to the JetStream API.

use crate::{Error, Settings};
use async_nats::{Client, Event, Message, RequestErrorKind, Subject, Subscriber};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::StreamExt;
use serde_json::{Value, json};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long JetStream may take to answer.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

/// JetStream's error codes.
pub(crate) const STREAM_NOT_FOUND: u64 = 10059;
pub(crate) const WRONG_LAST_SEQUENCE: u64 = 10071;
const MESSAGE_NOT_FOUND: u64 = 10037;

/// The largest body of a message. It bounds the memory of the messages in flight.
const BODY_BYTES_MAX: usize = 256 * 1024;

/// The part of the server's `max_payload` that is left for headers.
const HEADER_BYTES_MAX: usize = 512;

const MAX_PAYLOAD_MIN: usize = 4096;

const PING_INTERVAL: Duration = Duration::from_secs(10);
const RECONNECT_DELAY_STEP: Duration = Duration::from_millis(50);
const RECONNECT_DELAY_MAX: Duration = Duration::from_secs(1);

/// A stream on a connection that reconnects by itself.
#[derive(Clone)]
pub(crate) struct Stream {
    pub client: Client,
    pub name: Arc<str>,
    /// Changes when the connection is lost or established.
    pub connection: watch::Receiver<()>,
}

/// A message as the stream holds it.
pub(crate) struct StoredMessage {
    pub sequence: u64,
    pub subject: String,
    pub body: Vec<u8>,
}

impl Stream {
    /// Connects, creates the stream if it is missing, and checks that it keeps what it is given.
    pub async fn open(settings: &Settings) -> Result<Stream, Error> {
        settings.check()?;
        let stream = Stream::connect(settings).await?;
        stream.check_server(&settings.addresses())?;
        let info = match stream.info().await {
            Err(Error::Refused(STREAM_NOT_FOUND, _)) => stream.create(settings.replicas).await?,
            info => info?,
        };
        stream.check_configuration(&info["config"])?;
        let replicas = &info["config"]["num_replicas"];
        if replicas.as_u64() < Some(settings.replicas.into()) {
            return Err(Error::Unsuitable(format!(
                "hulse.natsReplicas={}, but the existing stream {} has num_replicas={replicas}; \
                 change it with `nats stream edit`",
                settings.replicas, stream.name
            )));
        }
        Ok(stream)
    }

    async fn connect(settings: &Settings) -> Result<Stream, Error> {
        let (changed, connection) = watch::channel(());
        let on_event = move |event| {
            match event {
                Event::Connected | Event::Disconnected => changed.send_replace(()),
                Event::ServerError(error) => tracing::warn!("NATS reports an error: {error}"),
                _ => {}
            }
            std::future::ready(())
        };
        let delay = |attempts: usize| {
            let failures = u32::try_from(attempts.saturating_sub(1)).unwrap_or(u32::MAX);
            (RECONNECT_DELAY_STEP * failures).min(RECONNECT_DELAY_MAX)
        };
        let options = (settings.connect_options()?.name("hulse"))
            .max_reconnects(None)
            .request_timeout(None)
            .reconnect_delay_callback(delay)
            .ping_interval(PING_INTERVAL)
            .event_callback(on_event);
        let client = options.connect(settings.servers()?).await;
        let client = client.map_err(|error| {
            let addresses = settings.addresses();
            Error::Unavailable(format!("cannot connect to NATS at {addresses}: {error}"))
        })?;
        Ok(Stream {
            client,
            name: settings.stream.as_str().into(),
            connection,
        })
    }

    fn check_server(&self, addresses: &str) -> Result<(), Error> {
        let server = self.client.server_info();
        let problem = if !self.client.is_server_compatible(2, 9, 0) {
            format!("has version {}; Hulse needs 2.9 or later", server.version)
        } else if !server.jetstream {
            "runs without JetStream; start it with --jetstream".to_owned()
        } else if server.max_payload < MAX_PAYLOAD_MIN {
            let max = server.max_payload;
            format!("has max_payload={max}; Hulse needs at least {MAX_PAYLOAD_MIN}")
        } else {
            if !self.client.is_server_compatible(2, 10, 0) {
                tracing::warn!(
                    "the NATS server at {addresses} has version {}, which cannot sync each write and may need a \
                     repair after a kill: use 2.10 or later",
                    server.version
                );
            }
            return Ok(());
        };
        let text = format!("the NATS server at {addresses} {problem}");
        Err(Error::Unsuitable(text))
    }

    async fn create(&self, replicas: u32) -> Result<Value, Error> {
        let configuration = json!({
            "name": &*self.name,
            "description": "The topics, cursors and metadata of a Hulse broker",
            "subjects": self.subjects(),
            "storage": "file",
            "retention": "limits",
            "discard": "new",
            "num_replicas": replicas,
        });
        self.request("STREAM.CREATE", configuration).await
    }

    /// Refuses a stream of another application, and one that deletes or rejects messages by itself.
    fn check_configuration(&self, configuration: &Value) -> Result<(), Error> {
        let name = &self.name;
        let subjects = configuration["subjects"].as_array();
        let has = |subject: &String| subjects.is_some_and(|all| all.iter().any(|it| it == subject));
        if !self.subjects().iter().all(has) || subjects.map(Vec::len) != Some(3) {
            return Err(Error::Unsuitable(format!(
                "the stream {name} exists with the subjects {}, which are not Hulse's; choose \
                 another name with hulse.natsStream",
                configuration["subjects"]
            )));
        }
        let required = [
            ("storage", json!("file")),
            ("retention", json!("limits")),
            ("discard", json!("new")),
            ("max_age", json!(0)),
            ("max_msgs", json!(-1)),
            ("max_msgs_per_subject", json!(-1)),
            ("max_msg_size", json!(-1)),
            ("no_ack", json!(false)),
            ("sealed", json!(false)),
            ("deny_delete", json!(false)),
            ("deny_purge", json!(false)),
            ("persist_mode", json!("default")),
        ];
        for (field, value) in required {
            let found = &configuration[field];
            if !found.is_null() && *found != value {
                return Err(Error::Unsuitable(format!(
                    "the stream {name} has {field}={found}, but Hulse needs {field}={value} to \
                     keep its data"
                )));
            }
        }
        Ok(())
    }

    fn subjects(&self) -> [String; 3] {
        [
            self.claim_subject().to_string(),
            self.metadata_subject().to_string(),
            self.ledger_subject("*").to_string(),
        ]
    }

    pub fn claim_subject(&self) -> Subject {
        format!("{}.claim", self.name).into()
    }

    pub fn metadata_subject(&self) -> Subject {
        format!("{}.metadata", self.name).into()
    }

    pub fn ledger_subject(&self, ledger: impl Display) -> Subject {
        format!("{}.ledger.{ledger}", self.name).into()
    }

    /// The largest body that one message can have.
    pub fn body_bytes_max(&self) -> usize {
        let max_payload = self.client.max_payload().max(MAX_PAYLOAD_MIN);
        (max_payload - HEADER_BYTES_MAX).min(BODY_BYTES_MAX)
    }

    /// The stream's configuration and state.
    pub async fn info(&self) -> Result<Value, Error> {
        self.request("STREAM.INFO", Value::Null).await
    }

    /// The message that a `STREAM.MSG.GET` request selects.
    pub async fn get(&self, selection: Value) -> Result<Option<StoredMessage>, Error> {
        let reply = match self.request("STREAM.MSG.GET", selection).await {
            Err(Error::Refused(MESSAGE_NOT_FOUND, _)) => return Ok(None),
            reply => reply?,
        };
        let text = |field| reply["message"][field].as_str().unwrap_or_default();
        Ok(Some(StoredMessage {
            sequence: number(&reply["message"]["seq"])?,
            subject: text("subject").to_owned(),
            body: BASE64_STANDARD.decode(text("data")).map_err(unavailable)?,
        }))
    }

    /// Calls an operation of the JetStream API on this stream.
    pub async fn request(&self, operation: &str, body: Value) -> Result<Value, Error> {
        self.call(&format!("{operation}.{}", self.name), body).await
    }

    /// Calls `$JS.API.<path>`.
    pub async fn call(&self, path: &str, body: Value) -> Result<Value, Error> {
        let body = match body {
            Value::Null => String::new(),
            body => body.to_string(),
        };
        let request = self.client.request(format!("$JS.API.{path}"), body.into());
        let reply = self
            .wait(request)
            .await?
            .map_err(|error| match error.kind() {
                RequestErrorKind::NoResponders => no_responders(),
                _ => unavailable(error),
            })?;
        parse_reply(&reply)
    }

    /// A new subject for replies, and its subscription.
    pub async fn inbox(&self) -> Result<(Subject, Subscriber), Error> {
        let subject = Subject::from(self.client.new_inbox());
        let subscriber = self.client.subscribe(subject.clone()).await;
        Ok((subject, subscriber.map_err(unavailable)?))
    }

    /// The next message of an inbox.
    pub async fn receive(&self, inbox: &mut Subscriber) -> Result<Message, Error> {
        self.wait(inbox.next()).await?.ok_or_else(connection_lost)
    }

    /// Waits for an answer, which a lost connection would never bring.
    async fn wait<T>(&self, answer: impl Future<Output = T>) -> Result<T, Error> {
        let mut connection = self.connection.clone();
        connection.mark_unchanged();
        let lost = async { while connection.changed().await.is_ok() && self.is_connected() {} };
        tokio::select! {
            biased;
            answer = timeout(TIMEOUT, answer) => answer.map_err(|_| timed_out()),
            () = lost => Err(connection_lost()),
        }
    }

    fn is_connected(&self) -> bool {
        self.client.connection_state() == async_nats::connection::State::Connected
    }
}

/// The JSON of an API reply or a publish acknowledgement.
pub(crate) fn parse_reply(reply: &Message) -> Result<Value, Error> {
    if reply.status.is_some() {
        return Err(no_responders());
    }
    let reply: Value = serde_json::from_slice(&reply.payload).map_err(unavailable)?;
    match &reply["error"] {
        Value::Null => Ok(reply),
        error => Err(Error::Refused(
            error["err_code"].as_u64().unwrap_or_default(),
            error["description"].as_str().unwrap_or_default().to_owned(),
        )),
    }
}

pub(crate) fn number(field: &Value) -> Result<u64, Error> {
    let number = field.as_u64();
    number.ok_or_else(|| unavailable("a reply lacks a number"))
}

pub(crate) fn unavailable(error: impl Display) -> Error {
    Error::Unavailable(format!("a request to JetStream failed: {error}"))
}

pub(crate) fn timed_out() -> Error {
    Error::Unavailable("JetStream did not answer in time".to_owned())
}

pub(crate) fn connection_lost() -> Error {
    Error::Unavailable("the connection to NATS was lost".to_owned())
}

fn no_responders() -> Error {
    let text = "JetStream is not running, or is not enabled for this NATS account";
    Error::Unavailable(text.to_owned())
}
