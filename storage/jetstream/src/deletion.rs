//! Deletes messages in the background. What a process leaves undone, the next one finds at its start.

use crate::Error;
use crate::scan::{Content, Scan};
use crate::stream::Stream;
use async_nats::Subject;
use futures_util::future::try_join_all;
use serde_json::json;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The server handles these requests in turn with the writes of the same connection.
const REQUESTS_IN_FLIGHT: usize = 32;

/// A handle to the task that deletes. Its queue holds one subject for each deleted ledger.
#[derive(Clone)]
pub(crate) struct Deleter(UnboundedSender<(Subject, Option<u64>)>);

impl Deleter {
    pub fn start(stream: Stream) -> Deleter {
        let (sender, mut queue) = unbounded_channel();
        let deleter = Deleter(sender);
        let retries = deleter.clone();
        tokio::spawn(async move {
            while let Some((subject, before)) = queue.recv().await {
                if let Err(error) = delete(&stream, &subject, before).await {
                    // The writer reports outages.
                    if !matches!(error, Error::Unavailable(_)) {
                        tracing::warn!("cannot delete the messages on {subject} yet: {error}");
                    }
                    retries.delete(subject, before);
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        });
        deleter
    }

    /// Deletes the messages of a subject, or only those before a sequence number.
    pub fn delete(&self, subject: Subject, before: Option<u64>) {
        let _ = self.0.send((subject, before));
    }
}

async fn delete(stream: &Stream, subject: &Subject, before: Option<u64>) -> Result<(), Error> {
    // JetStream would take 0 and 1 for "no limit".
    if before.is_some_and(|before| before <= 1) {
        return Ok(());
    }
    if stream.client.is_server_compatible(2, 10, 0) {
        let request = json!({ "filter": subject.as_str(), "seq": before.unwrap_or(0) });
        return stream.request("STREAM.PURGE", request).await.map(drop);
    }
    // In 2.9, a purge of one subject neither shrinks files that hold other subjects nor lowers the
    // usage that the server checks against its limits. Deleting single messages does both.
    let mut scan = Scan::to_end(stream, subject, 1, Content::Headers).await?;
    let mut sequences = Vec::new();
    while let Some((sequence, _)) = scan.next_message().await?
        && before.is_none_or(|before| sequence < before)
    {
        sequences.push(sequence);
    }
    // Backwards, so that a file keeps its first message while the server rewrites it: after a kill,
    // 2.9 would use the old index for the new file. The last one stays longest, for a later scan.
    let last = sequences.pop();
    for chunk in sequences
        .rchunks(REQUESTS_IN_FLIGHT)
        .chain([last.as_slice()])
    {
        let requests = chunk
            .iter()
            .rev()
            .map(|it| json!({ "seq": it, "no_erase": true }));
        let deleted = try_join_all(requests.map(|it| stream.request("STREAM.MSG.DELETE", it)));
        // Requests that yield to Tokio's scheduler before they are sent resume in another order.
        tokio::task::unconstrained(deleted).await?;
    }
    Ok(())
}
