//! Follows a redrive through the statistics of its subscription on each dead-letter partition.

use super::control::hulse_path;
use crate::admin::api::{Api, segment};
use crate::admin::report::{cell, items};
use crate::admin::target::{Topic, topic_path};
use crate::admin::{AdminError, Result};
use crate::exit;
use crate::output::counted;
use hulse_model::TopicName;
use serde_json::Value;
use std::time::{Duration, Instant};

/// A redrive that has not advanced for this long is explained instead of awaited.
const PATIENCE: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The redrive on one partition, or on a topic that has none.
struct Part {
    topic: TopicName,
    /// The last value of the broker's counter, which starts again when the topic is loaded.
    counter: u64,
    returned: u64,
    /// The entries that are left, once that is known.
    backlog: Option<u64>,
}

impl Part {
    fn new(topic: TopicName, counter: u64) -> Part {
        Part {
            topic,
            counter,
            returned: 0,
            backlog: None,
        }
    }

    fn is_finished(&self) -> bool {
        self.backlog == Some(0)
    }

    /// Takes new statistics, and returns whether it has advanced.
    fn update(&mut self, stats: &Value) -> bool {
        let counter = stats["msgMovedCounter"].as_u64().unwrap_or(0);
        let backlog = stats["msgBacklog"].as_u64().unwrap_or(0);
        let moved = counter.checked_sub(self.counter).unwrap_or(counter);
        let has_advanced = moved > 0 || self.backlog.is_none_or(|before| backlog < before);
        self.returned += moved;
        self.counter = counter;
        self.backlog = Some(backlog);
        has_advanced
    }
}

/// Waits for the redrive that the broker's response describes. Returns how many messages it has returned.
pub fn wait(api: &Api, outcome: &Value, has_rate: bool) -> Result<u64> {
    let cursor = outcome["subscription"].as_str().unwrap_or_default();
    let mut parts = parts(api, outcome)?;
    let mut advanced_at = Instant::now();
    loop {
        if poll(api, cursor, &mut parts)? {
            advanced_at = Instant::now();
        }
        if parts.iter().all(Part::is_finished) {
            return Ok(returned(&parts));
        }
        if advanced_at.elapsed() >= PATIENCE {
            require_only_slow(api, cursor, &parts, has_rate)?;
            advanced_at = Instant::now();
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn parts(api: &Api, outcome: &Value) -> Result<Vec<Part>> {
    let name = |value: &Value| {
        let name = TopicName::parse(value["topic"].as_str().unwrap_or_default());
        name.map_err(|error| AdminError::new(exit::FAILED, error.to_string()))
    };
    let Some(started) = outcome["started"].as_array() else {
        // An older broker starts on all partitions of one topic.
        let all = Topic::find(api, name(outcome)?)?.parts().into_iter();
        return Ok(all.map(|topic| Part::new(topic, 0)).collect());
    };
    let mut parts = Vec::new();
    for start in started {
        let counter = start["movedBefore"].as_u64().unwrap_or(0);
        parts.push(Part::new(name(start)?, counter));
    }
    Ok(parts)
}

fn returned(parts: &[Part]) -> u64 {
    parts.iter().map(|part| part.returned).sum()
}

/// Updates the unfinished parts, and returns whether any has advanced.
fn poll(api: &Api, cursor: &str, parts: &mut [Part]) -> Result<bool> {
    let running = Vec::from_iter(parts.iter_mut().filter(|part| !part.is_finished()));
    let mut paths = Vec::new();
    for part in &running {
        let path = topic_path(&part.topic)?;
        paths.push(format!("{path}/stats?getPreciseBacklog=true"));
    }
    let mut has_advanced = false;
    let mut deleted_on = None;
    for (part, stats) in running.into_iter().zip(api.get_all(paths.into_iter())?) {
        match stats?["subscriptions"].get(cursor) {
            Some(stats) => has_advanced |= part.update(stats),
            None => deleted_on = Some(part.topic.clone()),
        }
    }
    if let Some(topic) = deleted_on {
        let text = format!(
            "the redrive has stopped after {}: subscription '{cursor}' of {topic} was deleted",
            counted(returned(parts), "dead letter")
        );
        return Err(AdminError::new(exit::FAILED, text));
    }
    Ok(has_advanced)
}

/// Fails with the cause, unless every unfinished part only waits for its rate.
fn require_only_slow(api: &Api, cursor: &str, parts: &[Part], has_rate: bool) -> Result<()> {
    let unfinished = parts.iter().filter(|part| !part.is_finished());
    let left: u64 = parts.iter().filter_map(|part| part.backlog).sum();
    for Part { topic, .. } in unfinished {
        let path = hulse_path("why", topic)?;
        let reasons = api.get(&format!("{path}?subscription={}", segment(cursor)?))?;
        let mut reasons = items(&reasons).iter();
        let found =
            reasons.find(|it| it["reason"] != "caught-up" && it["reason"] != "after-redrive");
        let reason = match found {
            Some(found) if found["reason"] == "rate-limited" => continue,
            // After a batch, it pauses for as long as all its messages take at that rate.
            Some(found) if has_rate && found["reason"] == "dead-letter" => continue,
            Some(found) => cell(&found["text"]),
            None => "no reason is known".to_owned(),
        };
        let text = format!(
            "the redrive has returned {} and waits with a backlog of {left}: {reason}; subscription '{cursor}' of {topic} keeps trying, unless you give up the rest with discard-dead-letters",
            counted(returned(parts), "dead letter")
        );
        return Err(AdminError::new(exit::FAILED, text));
    }
    Ok(())
}
