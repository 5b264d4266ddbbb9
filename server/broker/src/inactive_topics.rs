//! Takes the shards' reports of inactive topics to the admin API, which deletes them.

use hulse_model::TopicName;
use std::sync::Mutex;
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// Further reports are dropped. Their topics repeat them.
const QUEUED_MAX: usize = 100_000;

/// The queue of reports.
pub struct InactiveTopics {
    pub(crate) sender: Sender<TopicName>,
    receiver: Mutex<Option<Receiver<TopicName>>>,
}

impl InactiveTopics {
    pub(crate) fn new() -> InactiveTopics {
        let (sender, receiver) = channel(QUEUED_MAX);
        InactiveTopics {
            sender,
            receiver: Mutex::new(Some(receiver)),
        }
    }

    /// The reports, for the first caller.
    pub fn take(&self) -> Option<Receiver<TopicName>> {
        self.receiver.lock().ok()?.take()
    }
}
