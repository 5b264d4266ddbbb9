//! Uses a broker over TLS with each authentication method. xtask/src/security.rs describes the
//! arguments.

use futures::TryStreamExt;
use futures::future::BoxFuture;
use pulsar::authentication::Authentication;
use pulsar::authentication::basic::BasicAuthentication;
use pulsar::error::AuthenticationError;
use pulsar::{Consumer, Pulsar, TokioExecutor};
use std::path::{Path, PathBuf};
use std::time::Duration;

type Outcome = Result<(), Box<dyn std::error::Error>>;

const REFRESH_SECONDS: u8 = 12;

/// The token in a file, read for each connection.
struct TokenFile(PathBuf);

impl Authentication for TokenFile {
    fn auth_method_name(&self) -> String {
        "token".to_owned()
    }

    fn initialize<'a: 'b, 'b>(&'a mut self) -> BoxFuture<'b, Result<(), AuthenticationError>> {
        Box::pin(async { Ok(()) })
    }

    fn auth_data<'a: 'b, 'b>(&'a mut self) -> BoxFuture<'b, Result<Vec<u8>, AuthenticationError>> {
        let token = std::fs::read(&self.0);
        Box::pin(async { token.map_err(|error| AuthenticationError::Custom(error.to_string())) })
    }
}

fn token(text: String) -> Box<dyn Authentication> {
    Box::new(pulsar::Authentication {
        name: "token".to_owned(),
        data: text.into(),
    })
}

#[cfg(feature = "oauth2")]
fn oauth2(directory: &Path) -> Result<Box<dyn Authentication>, Box<dyn std::error::Error>> {
    use pulsar::authentication::oauth2::{OAuth2Authentication, OAuth2Params};
    Ok(OAuth2Authentication::client_credentials(OAuth2Params {
        issuer_url: std::fs::read_to_string(directory.join("issuer.url"))?,
        credentials_url: format!("file://{}", directory.join("oauth2-client.json").display()),
        audience: Some("pulsar".to_owned()),
        scope: None,
    }))
}

async fn run(url: &str, directory: &Path, scenario: &str) -> Outcome {
    let read = |name: &str| std::fs::read_to_string(directory.join(name));
    let authentication: Box<dyn Authentication> = match scenario {
        "token" => token(read("app.token")?),
        "forbidden" => token(read("stranger.token")?),
        #[cfg(feature = "oauth2")]
        "oauth2" => oauth2(directory)?,
        "basic" => BasicAuthentication::new("myName", "myPassword"),
        "refresh" => Box::new(TokenFile(directory.join("short.token"))),
        _ => return Err("no such scenario".into()),
    };
    let client = Pulsar::builder(url, TokioExecutor)
        .with_auth_provider(authentication)
        .with_certificate_chain_file(directory.join("ca.pem"))?
        .build()
        .await?;
    let topic = format!("persistent://public/default/rust-{scenario}");
    let producer = client.producer().with_topic(&topic).build().await;
    if scenario == "forbidden" {
        return match producer {
            Err(error) if format!("{error:?}").contains("AuthorizationError") => Ok(()),
            other => Err(format!("expected AuthorizationError, got {:?}", other.err()).into()),
        };
    }
    let mut producer = producer?;
    let consumer = client.consumer().with_topic(&topic).with_subscription("s");
    let mut consumer: Consumer<Vec<u8>, _> = consumer.build().await?;
    for number in 0..REFRESH_SECONDS {
        let payload = vec![number; 50_000];
        // The client does not offer to refresh, so the broker closes its connection at each expiry.
        let mut attempts = if scenario == "refresh" { 3 } else { 1 };
        while let Err(error) =
            async { producer.send_non_blocking(payload.clone()).await?.await }.await
        {
            attempts -= 1;
            if attempts == 0 {
                return Err(error.into());
            }
        }
        loop {
            let message = consumer.try_next().await?.ok_or("the consumer ended")?;
            consumer.ack(&message).await?;
            if message.payload.data == payload {
                break;
            }
        }
        if scenario == "refresh" {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    for scenario in &arguments[3..] {
        let running = run(&arguments[1], Path::new(&arguments[2]), scenario);
        match tokio::time::timeout(Duration::from_secs(60), running).await {
            Ok(Ok(())) => println!("ok {scenario}"),
            Ok(Err(error)) => println!("FAILED {scenario}: {error}"),
            Err(error) => println!("FAILED {scenario}: {error}"),
        }
    }
}
