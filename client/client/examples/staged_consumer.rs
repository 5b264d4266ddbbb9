//! A consumer that stays within its container's memory limit and tells the pods that it needs to Prometheus.
//!
//! `staged_consumer SERVICE_URL METRICS_ADDRESS TOPIC...`. A StatefulSet's pod has its ordinal in its host
//! name; elsewhere, put it in `POD_INDEX`. `kubernetes/` has manifests that scale it.

use hulse_client::{Client, Consumer, ErrorKind, Memory, Staging, SubscriptionType};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [url, metrics_address, topics @ ..] = &arguments[..] else {
        return Err("usage: staged_consumer SERVICE_URL METRICS_ADDRESS TOPIC...".into());
    };
    let mut staging = Staging::new(Memory::auto());
    if let Ok(index) = std::env::var("POD_INDEX") {
        staging = staging.pod_index(index.parse()?);
    }
    let client = Client::connect(url).await?;
    let consumer = client
        .consumer("billing")
        .topics(topics)
        .subscription_type(SubscriptionType::Shared)
        .staging(staging)
        .subscribe()
        .await?;

    let (listener, observed) = (TcpListener::bind(metrics_address).await?, consumer.clone());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(serve_metrics(socket, observed.clone()));
        }
    });

    loop {
        let message = consumer.receive().await?;
        println!("{} bytes from {}", message.payload().len(), message.topic());
        match consumer.ack(&message) {
            // The partition was shed meanwhile, and the broker delivers the message again.
            Err(error) if error.kind() == ErrorKind::Revoked => {}
            result => result?,
        }
    }
}

/// An application would add a route to the HTTP server that it already has.
async fn serve_metrics(mut socket: TcpStream, consumer: Consumer) -> std::io::Result<()> {
    let mut request = BufReader::new((&mut socket).take(8192)).lines();
    while request
        .next_line()
        .await?
        .is_some_and(|line| !line.is_empty())
    {}
    let page = consumer.coverage().map(|coverage| coverage.prometheus());
    let head = "HTTP/1.0 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\n\r\n";
    let response = head.to_owned() + &page.unwrap_or_default();
    socket.write_all(response.as_bytes()).await
}
