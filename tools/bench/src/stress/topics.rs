//! Stress scenario: creates many topics in a burst, then deletes them.

use super::{run_with_probe, sum};
use crate::BenchError;
use crate::broker::Broker;
use crate::report::Report;
use hulse_util::http::reqwest::{Client, RequestBuilder};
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
            let web = web.clone();
            all.spawn(async move { delete(&web, first).await });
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
async fn delete(web: &str, first: u64) -> Result<u64, BenchError> {
    let client = http_client()?;
    let mut count = 0;
    for number in (first..TOPICS).step_by(DELETERS as usize) {
        let url =
            format!("http://{web}/admin/v2/persistent/public/default/topic-{number}?force=true");
        send(client.delete(url)).await?;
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
        let text = send(http_client()?.get(format!("http://{web}/metrics"))).await?;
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

fn http_client() -> Result<Client, BenchError> {
    let builder = hulse_util::http::builder(&crate::connect::settings().tls.config());
    builder.build().map_err(|error| rejected(&error))
}

/// Returns the body. A status other than 2xx is an error.
async fn send(request: RequestBuilder) -> Result<String, BenchError> {
    let text = async { request.send().await?.error_for_status()?.text().await };
    text.await.map_err(|error| rejected(&error))
}

fn rejected(reason: &dyn std::fmt::Display) -> BenchError {
    BenchError::Rejected(reason.to_string())
}
