//! Pending liveness probes. A topic requests one when a new producer or consumer conflicts with one
//! on this connection.

use hulse_model::{Instant, TopicName};
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Probes {
    timeout: Duration,
    open: Vec<Probe>,
}

#[derive(Debug)]
pub(crate) struct Probe {
    pub topic: TopicName,
    pub token: u64,
    deadline: Instant,
}

impl Probes {
    pub fn new(timeout: Duration) -> Probes {
        Probes {
            timeout,
            open: Vec::new(),
        }
    }

    pub fn start(&mut self, topic: TopicName, token: u64, now: Instant) {
        self.open.push(Probe {
            topic,
            token,
            deadline: now.after(self.timeout),
        });
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub fn take_all(&mut self) -> Vec<Probe> {
        std::mem::take(&mut self.open)
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.open.iter().map(|probe| probe.deadline).min()
    }

    pub fn has_timed_out(&self, now: Instant) -> bool {
        self.next_deadline().is_some_and(|deadline| deadline <= now)
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    pub fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.open.iter().map(|probe| &probe.topic)
    }
}
