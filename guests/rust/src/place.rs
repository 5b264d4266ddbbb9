//! Where the broker is, and how to kill it if it is ours.

use crate::{Outcome, Problem};
use pulsar::{ConnectionRetryOptions, OperationRetryOptions, Pulsar, TokioExecutor};
use regex::Regex;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// A client of this guest.
pub type Client = Pulsar<TokioExecutor>;

/// A broker.
pub struct Place {
    /// `pulsar://127.0.0.1:PORT`
    pub url: String,
    http: String,
    own: Option<Own>,
}

struct Own {
    binary: String,
    directory: PathBuf,
    process: Child,
}

impl Place {
    /// Somebody else's.
    pub fn of(url: &str, http: &str) -> Place {
        let (url, http) = (url.to_owned(), http.to_owned());
        Place {
            url,
            http,
            own: None,
        }
    }

    /// Our own, on free ports, in a directory of its own.
    pub async fn own(binary: &str) -> Result<Place, Problem> {
        let directory = std::env::temp_dir().join(format!("hulse-guest-{}", unique()));
        std::fs::create_dir_all(&directory)?;
        let (process, url, http) = start(binary, &directory, "0", "0").await?;
        let binary = binary.to_owned();
        let own = Some(Own {
            binary,
            directory,
            process,
        });
        Ok(Place { url, http, own })
    }

    /// Sends SIGKILL, and blocks the runtime's only thread until the process is gone.
    ///
    /// The kernel can close a killed process's connections before its listener. A client that ran
    /// meanwhile would connect again and be reset in the handshake, which ends the crate's consumer
    /// for good (`cut-in-handshake` in docs/reference/clients.md).
    pub fn kill(&mut self) -> Outcome {
        let own = self.own.as_mut().ok_or("this broker is not ours to kill")?;
        own.process.start_kill()?;
        while own.process.try_wait()?.is_none() {
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Starts the killed broker again, with the same ports and directory.
    pub async fn start_again(&mut self) -> Outcome {
        let own = self
            .own
            .as_mut()
            .ok_or("this broker is not ours to start")?;
        let (port, web) = (port_of(&self.url), port_of(&self.http));
        own.process = start(&own.binary, &own.directory, port, web).await?.0;
        Ok(())
    }

    /// A client that gives up at the first refusal, instead of asking again and again.
    pub async fn client(&self) -> Result<Client, Problem> {
        let once = OperationRetryOptions {
            max_retries: Some(0),
            ..Default::default()
        };
        Ok(Pulsar::builder(&self.url, TokioExecutor)
            .with_operation_retry_options(once)
            .build()
            .await?)
    }

    /// A client that comes back to a broker that was away.
    pub async fn patient_client(&self) -> Result<Client, Problem> {
        let retry = ConnectionRetryOptions {
            max_backoff: Duration::from_millis(500),
            max_retries: 60,
            ..Default::default()
        };
        let again = OperationRetryOptions {
            retry_delay: Duration::from_millis(100),
            ..Default::default()
        };
        Ok(Pulsar::builder(&self.url, TokioExecutor)
            .with_connection_retry_options(retry)
            .with_operation_retry_options(again)
            .build()
            .await?)
    }

    /// Makes a partitioned topic.
    pub async fn partitioned(&self, topic: &str, partitions: u32) -> Outcome {
        let page = page_of(topic, "partitions");
        self.put(&page, &partitions.to_string()).await
    }

    /// Makes a namespace whose topics store no message of a producer twice; how the names of its topics begin.
    pub async fn deduplicating_namespace(&self) -> Result<String, Problem> {
        let name = format!("public/rust-{}", unique());
        let policies = r#"{"deduplicationEnabled":true}"#;
        self.put(&format!("namespaces/{name}"), policies).await?;
        Ok(format!("persistent://{name}"))
    }

    /// Makes the subscription `sub`, which is there, give up what was delivered so often.
    pub async fn give_up_after(&self, topic: &str, deliveries: u32) -> Outcome {
        let policy = format!(r#"{{"hulse.dead-letter.max-deliveries":"{deliveries}"}}"#);
        let page = page_of(topic, "subscription/sub/properties");
        self.put(&page, &policy).await
    }

    /// How many connections the producers and consumers of a topic have, by its statistics.
    pub async fn connections(&self, topic: &str) -> Result<usize, Problem> {
        let answer = self.ask("GET", &page_of(topic, "stats"), "").await?;
        let address = Regex::new(r#""address":"[^"]+""#)?;
        let found = address.find_iter(&answer);
        Ok(found
            .map(|found| found.as_str())
            .collect::<BTreeSet<_>>()
            .len())
    }

    /// How many consumers a topic has, by its statistics.
    pub async fn consumers(&self, topic: &str) -> Result<usize, Problem> {
        let answer = self.ask("GET", &page_of(topic, "stats"), "").await?;
        Ok(answer.matches(r#""consumerName":"#).count())
    }

    async fn put(&self, page: &str, body: &str) -> Outcome {
        let answer = self.ask("PUT", page, body).await?;
        match answer.starts_with("HTTP/1.1 204") {
            true => Ok(()),
            false => Err(format!("PUT {page} was refused: {answer}").into()),
        }
    }

    /// Asks a page of the HTTP admin; the whole answer.
    async fn ask(&self, method: &str, page: &str, body: &str) -> Result<String, Problem> {
        let mut url = format!("{}/admin/v2/{page}", self.http);
        // A broker of a cluster redirects to the owner of the topic.
        for _ in 0..10 {
            let rest = url.trim_start_matches("http://");
            let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
            let request = format!(
                "{method} /{path} HTTP/1.1\r\nHost: {address}\r\n\
                 Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
                body.len()
            );
            let mut stream = TcpStream::connect(address).await?;
            stream.write_all(request.as_bytes()).await?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await?;
            match answer.lines().find_map(|l| {
                l.strip_prefix("Location: ")
                    .or(l.strip_prefix("location: "))
            }) {
                Some(location) if answer.starts_with("HTTP/1.1 307") => url = location.to_owned(),
                _ => return Ok(answer),
            }
        }
        Err(format!("{method} {page} was redirected too often").into())
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if let Some(own) = &mut self.own {
            own.process.start_kill().ok();
            std::fs::remove_dir_all(&own.directory).ok();
        }
    }
}

async fn start(
    binary: &str,
    directory: &PathBuf,
    port: &str,
    web: &str,
) -> Result<(Child, String, String), Problem> {
    let mut command = Command::new(binary);
    command.arg("standalone").arg("--data-dir").arg(directory);
    command.args(["--set", &format!("brokerServicePort={port}")]);
    command.args(["--set", &format!("webServicePort={web}")]);
    command.args([
        "--set",
        "bindAddress=127.0.0.1",
        "--set",
        "advertisedAddress=127.0.0.1",
    ]);
    let mut process = command
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    let mut out = BufReader::new(process.stdout.take().ok_or("no standard output")?);
    let mut line = String::new();
    out.read_line(&mut line).await?;
    tokio::spawn(async move { out.read_to_string(&mut String::new()).await });
    let url = |scheme: &str| {
        let word = line
            .split_whitespace()
            .find(|word| word.starts_with(scheme))?;
        Some(word.trim_end_matches([',', '/']).to_owned())
    };
    match (url("pulsar://"), url("http://")) {
        (Some(pulsar), Some(http)) => Ok((process, pulsar, http)),
        _ => Err(format!("the broker did not start: {line:?}").into()),
    }
}

fn page_of(topic: &str, page: &str) -> String {
    let local = topic.rsplit('/').next().unwrap_or(topic);
    format!("persistent/public/default/{local}/{page}")
}

fn port_of(url: &str) -> &str {
    url.rsplit(':').next().unwrap_or("0")
}

/// A name for a topic that nobody used before.
pub fn topic(name: &str) -> String {
    format!("persistent://public/default/rust-{name}-{}", unique())
}

/// Eight letters that nobody used before.
pub fn unique() -> String {
    format!("{:08x}", rand::random::<u32>())
}
