//! A WebSocket client for tests. The binary's tests use it too.

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::{SinkExt, StreamExt};
use hulse_util::tls::{Connector, Stream};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_websockets::upgrade::Error::DidNotSwitchProtocols;
use tokio_websockets::{ClientBuilder, Error, Message, WebSocketStream};

#[derive(Debug)]
pub struct Socket(pub WebSocketStream<Stream>);

impl Socket {
    /// Opens `/ws/PATH`, or returns the status of the refusal.
    pub async fn open(address: &str, path: &str) -> Result<Socket, u16> {
        Socket::open_with(address, path, &[], None).await
    }

    pub async fn open_with(
        address: &str,
        path: &str,
        headers: &[(&str, &str)],
        tls: Option<&Connector>,
    ) -> Result<Socket, u16> {
        let tcp = TcpStream::connect(address).await.unwrap();
        tcp.set_nodelay(true).unwrap();
        let stream = match tls {
            Some(tls) => tls.connect("localhost", tcp).await.unwrap(),
            None => tcp.into(),
        };
        let mut builder = ClientBuilder::new()
            .uri(&format!("ws://{address}/ws/{path}"))
            .unwrap();
        for (name, value) in headers {
            builder = builder
                .add_header(name.parse().unwrap(), value.parse().unwrap())
                .unwrap();
        }
        match builder.connect_on(stream).await {
            Ok((socket, _)) => Ok(Socket(socket)),
            Err(Error::Upgrade(DidNotSwitchProtocols(status))) => Err(status),
            Err(error) => panic!("{path}: {error}"),
        }
    }

    pub async fn send(&mut self, text: impl ToString) {
        self.0.send(Message::text(text.to_string())).await.unwrap();
    }

    /// The next text as JSON, or `{"closed": CODE}`.
    pub async fn receive(&mut self) -> Value {
        let next = tokio::time::timeout(Duration::from_secs(60), self.0.next());
        match next.await.unwrap() {
            Some(Ok(message)) => match message.as_close() {
                Some((code, reason)) => json!({"closed": u16::from(code), "reason": reason}),
                None => message.as_text().unwrap().parse().unwrap(),
            },
            _ => json!({"closed": 1006}),
        }
    }

    pub async fn call(&mut self, text: impl ToString) -> Value {
        self.send(text).await;
        self.receive().await
    }

    /// Returns the result in the receipt.
    pub async fn publish(&mut self, payload: &str) -> Value {
        self.call(json!({"payload": BASE64_STANDARD.encode(payload)}))
            .await["result"]
            .take()
    }

    /// Receives and acknowledges a message, and returns its payload.
    pub async fn consume(&mut self) -> String {
        let message = self.receive().await;
        let payload = payload(&message);
        self.send(json!({"messageId": message["messageId"]})).await;
        payload
    }
}

pub fn payload(message: &Value) -> String {
    let text = message["payload"]
        .as_str()
        .unwrap_or_else(|| panic!("{message}"));
    String::from_utf8(BASE64_STANDARD.decode(text).unwrap()).unwrap()
}
