//! The metrics page: Pulsar's names where Pulsar has them, `hulse_` for our own.

pub(crate) mod lines;
#[cfg(test)]
mod page_tests;
mod rates;
mod small_numbers;
pub(crate) mod text;
mod topics;

use super::Pages;
use super::answer::Answer;
use super::places::{Place, Places};
use crate::counters::get;
use lines::{Kind, Lines};
use tokio::sync::Mutex;
use topics::Seen;

/// Pages about all topics that are made or read at a time. With a hundred thousand topics each takes some twelve megabytes until
/// it is read.
const READERS_MAX: usize = 2;

/// Who reads the page, and what the last one saw.
pub struct MetricsRoom {
    readers: Places,
    /// Of each desk.
    seen: Mutex<Vec<Seen>>,
}

impl Default for MetricsRoom {
    fn default() -> MetricsRoom {
        MetricsRoom {
            readers: Places::new(READERS_MAX, "reading about all topics"),
            seen: Mutex::default(),
        }
    }
}

impl MetricsRoom {
    /// A place for somebody who reads about all topics, to be kept until that is done.
    pub(super) async fn enter(&self) -> Result<Place, Answer> {
        self.readers.enter().await
    }
}

impl Pages {
    pub(super) async fn metrics_page(&self) -> Answer {
        let room = match self.metrics.enter().await {
            Ok(room) => room,
            Err(answer) => return answer,
        };
        let mut lines = Lines::new(&self.house.settings.cluster);
        self.doors(&mut lines);
        self.topics(&mut lines).await;
        let labels = lines.common_labels();
        let mut histograms = String::new();
        let counters = &self.house.counters;
        for (name, histogram) in [
            ("hulse_desk_turn_seconds", &counters.desk_turn),
            ("hulse_journal_commit_seconds", &counters.journal_commit),
            ("hulse_metadata_commit_seconds", &counters.metadata_commit),
        ] {
            histograms.push_str(&format!("# TYPE {name} histogram\n"));
            histogram.render(name, &labels, &mut histograms);
        }
        Answer::metrics(lines.finish(histograms).with_room(room))
    }

    fn doors(&self, lines: &mut Lines) {
        let counters = &self.house.counters;
        let connections = self.house.registry.connections();
        lines.add("pulsar_active_connections", Kind::Gauge, connections);
        // Dashboards find the clusters that there are by this one.
        let version = Some(("version", env!("CARGO_PKG_VERSION")));
        lines.add_part("pulsar_version_info", version, Kind::Gauge, 1_u64);
        let free = get(&counters.disk_free_bytes);
        lines.add("hulse_disk_free_bytes", Kind::Gauge, free);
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
                &counters.connections_refused,
            ),
            (
                "pulsar_connection_closed_total_count",
                &counters.connections_closed,
            ),
            ("hulse_read_bytes_total", &counters.bytes_read),
            ("hulse_written_bytes_total", &counters.bytes_written),
            ("hulse_desk_inputs_total", &counters.desk_inputs),
            ("hulse_requests_ignored_total", &counters.requests_ignored),
            ("hulse_sends_dropped_total", &counters.sends_dropped),
            (
                "hulse_acks_of_unreadable_entries_total",
                &counters.acks_of_unreadable_entries,
            ),
        ] {
            lines.add(name, Kind::Counter, get(counter));
        }
    }
}
