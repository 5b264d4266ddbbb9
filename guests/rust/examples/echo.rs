//! The echo program of `hulse lens check-client` for the `pulsar` crate.

use futures::StreamExt;
use pulsar::{Consumer, OperationRetryOptions, Pulsar, SubType, TokioExecutor};
use std::time::Duration;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for url in std::io::stdin().lines() {
        // The client has no `close`; its connections end with the runtime.
        tokio::runtime::Runtime::new()?.block_on(echo(url?))?;
        println!("done");
    }
    Ok(())
}

async fn echo(url: String) -> Result<(), pulsar::Error> {
    let retries = OperationRetryOptions {
        retry_delay: Duration::from_millis(200),
        ..Default::default()
    };
    let client = Pulsar::builder(url, TokioExecutor).with_operation_retry_options(retries);
    let client = client.build().await?;
    let mut producer = client.producer().with_topic("out").build().await?;
    let consumer = client.consumer().with_topic("in").with_subscription("echo");
    let consumer = consumer.with_subscription_type(SubType::Shared);
    let mut consumer: Consumer<Vec<u8>, _> = consumer.with_batch_size(10).build().await?;
    while let Some(received) = consumer.next().await {
        let Ok(message) = received.inspect_err(|error| eprintln!("{error}")) else {
            continue;
        };
        let payload = &message.payload.data[..];
        if payload == b"stop" {
            break;
        }
        while let Err(error) = async { producer.send_non_blocking(payload).await?.await }.await {
            eprintln!("{error}");
        }
        if let Err(error) = consumer.ack(&message).await {
            eprintln!("{error}");
        }
    }
    consumer.close().await?;
    producer.close().await
}
