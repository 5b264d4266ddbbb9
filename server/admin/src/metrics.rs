//! Collects Prometheus metrics. They use Pulsar's names where they exist and the `hulse_` prefix
//! otherwise.

mod lag;
mod rates;
mod samples;
#[cfg(test)]
mod scrape_tests;
mod text;
mod topics;
mod varint_vec;

use crate::facade::BrokerFacade;
use crate::http::error::ApiResult;
use crate::http::limiter::{RequestLimiter, RequestPermit};
use hulse_broker::handle::get;
use samples::{MetricType, Samples};
use text::MetricsText;
use tokio::sync::Mutex;
use topics::ShardRates;

/// Limits concurrent responses that cover all topics. With 100,000 topics, each holds about 12 MB
/// until it is sent.
const CONCURRENT_SCRAPES_MAX: usize = 2;

/// Limits concurrent scrapes and keeps the previous scrape's totals.
pub struct MetricsManager {
    limiter: RequestLimiter,
    /// Indexed by shard.
    shard_rates: Mutex<Vec<ShardRates>>,
}

impl Default for MetricsManager {
    fn default() -> MetricsManager {
        MetricsManager {
            limiter: RequestLimiter::new(CONCURRENT_SCRAPES_MAX, "reading stats of all topics"),
            shard_rates: Mutex::default(),
        }
    }
}

impl MetricsManager {
    /// Acquires a permit for a response that covers all topics. Hold it until the response is sent.
    pub async fn acquire(&self) -> ApiResult<RequestPermit> {
        self.limiter.acquire().await
    }

    /// Collects all metrics. The text is rendered while it is sent.
    pub async fn scrape(&self, broker: &BrokerFacade) -> ApiResult<MetricsText> {
        let permit = self.acquire().await?;
        let mut samples = Samples::new(&broker.settings().cluster);
        add_server_metrics(broker, &mut samples);
        // Collect one scrape at a time to limit the load on the shards.
        let mut shard_rates = self.shard_rates.lock().await;
        topics::add_topic_metrics(broker, &mut shard_rates, &mut samples).await;
        let labels = samples.common_labels();
        let mut histograms = String::new();
        let counters = broker.counters();
        for (name, histogram) in [
            ("hulse_desk_turn_seconds", &counters.shard_iteration),
            ("hulse_journal_commit_seconds", &counters.journal_commit),
            ("hulse_metadata_commit_seconds", &counters.metadata_commit),
        ] {
            histograms.push_str(&format!("# TYPE {name} histogram\n"));
            histogram.render(name, &labels, &mut histograms);
        }
        Ok(samples.finish(histograms).with_permit(permit))
    }
}

fn add_server_metrics(broker: &BrokerFacade, samples: &mut Samples) {
    let counters = broker.counters();
    let connections = broker.connections();
    samples.add("pulsar_active_connections", MetricType::Gauge, connections);
    // Dashboards discover clusters through this metric.
    let version = Some(("version", env!("CARGO_PKG_VERSION")));
    samples.add_labeled("pulsar_version_info", version, MetricType::Gauge, 1_u64);
    let free = get(&counters.disk_free_bytes);
    samples.add("hulse_disk_free_bytes", MetricType::Gauge, free);
    for (name, counter) in [
        (
            "pulsar_connection_created_total_count",
            &counters.connections_opened,
        ),
        (
            "pulsar_connection_create_success_count",
            &counters.connections_opened,
        ),
        (
            "pulsar_connection_create_fail_count",
            &counters.connections_rejected,
        ),
        (
            "pulsar_connection_closed_total_count",
            &counters.connections_closed,
        ),
        ("hulse_read_bytes_total", &counters.bytes_read),
        ("hulse_written_bytes_total", &counters.bytes_written),
        ("hulse_desk_inputs_total", &counters.shard_inputs),
        ("hulse_requests_ignored_total", &counters.requests_ignored),
        ("hulse_sends_dropped_total", &counters.sends_dropped),
        (
            "hulse_acks_of_unreadable_entries_total",
            &counters.acks_of_unreadable_entries,
        ),
    ] {
        samples.add(name, MetricType::Counter, get(counter));
    }
}
