//! Stress scenario: creates many topics in a burst, then deletes them.

use super::{run_with_probe, sum};
use crate::BenchError;
use crate::broker::Broker;
use crate::report::Report;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

const TOPICS: u64 = 100_000;

/// Concurrent HTTP connections that delete topics.
const DELETERS: u64 = 16;

/// Shard event loop iterations longer than this are reported.
const ITERATION_SECONDS_MAX: f64 = 0.001;

pub(super) async fn topics(broker: &Broker, report: &mut Report) -> Result<(), BenchError> {
    let web = &broker.web;
    report.heading("100 000 topics, created in a burst and then deleted");
    let creating = crate::topic_setup::create_topics(&broker.url, TOPICS);
    run_with_probe(broker, "making topics", report, creating).await?;
    let before = IterationHistogram::fetch(web).await?;
    let deleting = async {
        let mut all = JoinSet::new();
        for first in 0..DELETERS {
            all.spawn(delete(web.clone(), first));
        }
        sum(all).await.map(drop)
    };
    run_with_probe(broker, "deleting topics", report, deleting).await?;
    let after = IterationHistogram::fetch(web).await?;
    report.add(
        "deleting topics: turns of a desk",
        after.count - before.count,
        "",
    );
    for (bound, within) in &after.buckets {
        let longer = |histogram: &IterationHistogram, within: f64| histogram.count - within;
        let earlier = before.buckets.iter().find(|(other, _)| other == bound);
        let earlier = earlier.map_or(0.0, |(_, within)| longer(&before, *within));
        let name = format!("deleting topics: longer than {} ms", bound * 1000.0);
        if *bound >= ITERATION_SECONDS_MAX {
            report.add(&name, longer(&after, *within) - earlier, "");
        }
    }
    Ok(())
}

/// Deletes every `DELETERS`-th topic, starting at `first`.
async fn delete(web: String, first: u64) -> Result<u64, BenchError> {
    let mut client = HttpClient::open(&web).await?;
    let mut count = 0;
    for number in (first..TOPICS).step_by(DELETERS as usize) {
        let path = format!("/admin/v2/persistent/public/default/topic-{number}?force=true");
        client.request("DELETE", &path).await?;
        count += 1;
    }
    Ok(count)
}

/// The histogram of shard event loop iteration times.
struct IterationHistogram {
    count: f64,
    /// Upper bounds in seconds with their cumulative counts.
    buckets: Vec<(f64, f64)>,
}

impl IterationHistogram {
    async fn fetch(web: &str) -> Result<IterationHistogram, BenchError> {
        let text = HttpClient::open(web)
            .await?
            .request("GET", "/metrics")
            .await?;
        let lines = text.lines().filter_map(|line| {
            let (name, value) = line.rsplit_once(' ')?;
            let name = name.strip_prefix("hulse_desk_turn_seconds_")?;
            Some((name, value.parse::<f64>().ok()?))
        });
        let mut histogram = IterationHistogram {
            count: 0.0,
            buckets: Vec::new(),
        };
        for (name, value) in lines {
            if name.starts_with("count") {
                histogram.count = value;
            }
            let bound = name
                .split_once("le=\"")
                .and_then(|(_, rest)| rest.split_once('"'));
            if let Some(bound) = bound.and_then(|(bound, _)| bound.parse::<f64>().ok()) {
                histogram.buckets.push((bound, value));
            }
        }
        histogram.buckets.retain(|(bound, _)| bound.is_finite());
        Ok(histogram)
    }
}

/// A connection to the broker's HTTP port.
struct HttpClient {
    socket: TcpStream,
}

impl HttpClient {
    async fn open(web: &str) -> Result<HttpClient, BenchError> {
        let socket = TcpStream::connect(web)
            .await
            .map_err(|error| rejected(&error))?;
        Ok(HttpClient { socket })
    }

    /// Sends a request and returns the body of a 2xx response.
    async fn request(&mut self, method: &str, path: &str) -> Result<String, BenchError> {
        let request =
            format!("{method} {path} HTTP/1.1\r\nHost: bench\r\nContent-Length: 0\r\n\r\n");
        let written = self.socket.write_all(request.as_bytes()).await;
        written.map_err(|error| rejected(&error))?;
        let mut response = Vec::new();
        loop {
            let count = self.socket.read_buf(&mut response).await;
            if count.map_err(|error| rejected(&error))? == 0 {
                return Err(rejected(&"the broker closed the connection"));
            }
            let text = String::from_utf8_lossy(&response);
            let Some((head, body)) = text.split_once("\r\n\r\n") else {
                continue;
            };
            let length = head.lines().find_map(|line| {
                let (name, value) = line.split_once(':')?;
                let is_match = name.eq_ignore_ascii_case("content-length");
                is_match.then(|| value.trim().parse::<usize>().ok())?
            });
            if body.len() < length.unwrap_or(0) {
                continue;
            }
            let is_success = head.starts_with("HTTP/1.1 2");
            return is_success
                .then(|| body.to_owned())
                .ok_or_else(|| rejected(&text));
        }
    }
}

fn rejected(reason: &dyn std::fmt::Display) -> BenchError {
    BenchError::Rejected(reason.to_string())
}
