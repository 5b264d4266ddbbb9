//! Makes this process the only writer of the stream.
//!
//! A running process answers on `<stream>.owner`, and a second one then refuses to start. That is a
//! courtesy: a paused or partitioned process does not answer, and may write again later.
//!
//! Safety comes from the claim. A writer names the sequence number of each message and is never
//! more than [`WINDOW`] messages ahead of what it has confirmed. Once a claim has taken one of its
//! numbers, it confirms nothing more. After `WINDOW` consecutive claims, every number that it could
//! still name is taken.

use crate::Error;
use crate::log::WINDOW;
use crate::stream::{Stream, number, parse_reply, unavailable};
use bytes::Bytes;
use futures_util::StreamExt;
use std::time::Duration;
use tokio::time::timeout;

/// How long a running process may take to answer. Without one, NATS answers at once.
const OWNER_TIMEOUT: Duration = Duration::from_secs(5);

/// The previous writer can interrupt only the first attempt.
const ATTEMPTS_MAX: usize = 3;

/// Returns the sequence number of the last claim.
pub(crate) async fn claim(stream: &Stream) -> Result<u64, Error> {
    let in_use = || {
        Error::Unsuitable(format!(
            "another Hulse process uses the stream {}; stop it, or choose another stream with \
             hulse.natsStream",
            stream.name
        ))
    };
    let (client, subject) = (stream.client.clone(), format!("{}.owner", stream.name));
    let asked = client.request(subject.clone(), Bytes::new());
    if let Ok(Ok(_)) = timeout(OWNER_TIMEOUT, asked).await {
        return Err(in_use());
    }
    for _ in 0..ATTEMPTS_MAX {
        let Some(last) = write_claims(stream).await? else {
            continue;
        };
        let mut questions = client.subscribe(subject).await.map_err(unavailable)?;
        tokio::spawn(async move {
            while let Some(question) = questions.next().await {
                if let Some(reply) = question.reply {
                    let _ = client.publish(reply, Bytes::new()).await;
                }
            }
        });
        return Ok(last);
    }
    Err(in_use())
}

/// Returns the last sequence number, unless another process wrote in between.
async fn write_claims(stream: &Stream) -> Result<Option<u64>, Error> {
    let (inbox, mut acks) = stream.inbox().await?;
    let subject = stream.claim_subject();
    for _ in 0..WINDOW {
        let sent = (stream.client).publish_with_reply(subject.clone(), inbox.clone(), Bytes::new());
        sent.await.map_err(unavailable)?;
    }
    let (mut first, mut last) = (u64::MAX, 0);
    for _ in 0..WINDOW {
        let sequence = number(&parse_reply(&stream.receive(&mut acks).await?)?["seq"])?;
        (first, last) = (first.min(sequence), last.max(sequence));
    }
    Ok((last - first + 1 == WINDOW as u64).then_some(last))
}
