//! The echo program of `hulse lens check-client` for `hulse-client`.

use hulse_client::{Client, Result, SubscriptionType};

pub async fn session(url: &str) -> Result<()> {
    let client = Client::connect(url).await?;
    let producer = client.producer("out").create().await?;
    let consumer = client.consumer("echo").topic("in").prefetch_messages(10);
    let consumer = consumer.subscription_type(SubscriptionType::Shared);
    let consumer = consumer.subscribe().await?;
    loop {
        let message = match consumer.receive().await {
            Err(error) if error.message_id().is_some() => continue,
            received => received?,
        };
        let payload = message.value()?;
        if payload == "stop" {
            break;
        }
        while let Err(error) = producer.send(payload.clone()).await {
            eprintln!("{error}");
        }
        if let Err(error) = consumer.ack(&message) {
            eprintln!("{error}");
        }
    }
    consumer.close().await?;
    producer.close().await?;
    client.close().await;
    Ok(())
}
