//! Whether the topic exists, for PARTITIONED_METADATA and LOOKUP. Answered without opening the log.

use crate::Topic;
use crate::turn::{Turn, refusal};
use hulse_events::log::TopicFacts;
use hulse_events::{LogError, LogRequest, Refusal, RefusalCode, SessionLetter};
use hulse_model::{RequestId, SessionId, TopicName};

/// A question that waits for the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Find {
    session: SessionId,
    request_id: RequestId,
    may_create: bool,
}

/// What there is.
enum Found {
    /// A topic, or the promise of one, with so many partitions.
    With(u32),
    /// Nothing, and so many partitions to be made.
    ToBeMade(u32),
}

impl Topic {
    /// PARTITIONED_METADATA or LOOKUP came.
    pub(crate) fn find(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        may_create: bool,
        turn: &mut Turn<'_>,
    ) {
        if self.finds.len() >= self.settings.finds_max {
            let text = format!(
                "{}: {} lookups wait for metadata already; try again later",
                self.name,
                self.finds.len()
            );
            let refusal = refusal(RefusalCode::TooManyRequests, text);
            turn.tell(
                session,
                SessionLetter::TopicRefused {
                    request_id,
                    refusal,
                },
            );
            return;
        }
        let ticket = turn.ticket();
        self.finds.insert(
            ticket,
            Find {
                session,
                request_id,
                may_create,
            },
        );
        turn.ask(LogRequest::Find { ticket });
    }

    /// The log knows.
    pub(crate) fn found(
        &mut self,
        ticket: u64,
        result: Result<TopicFacts, LogError>,
        turn: &mut Turn<'_>,
    ) {
        let Some(Find {
            session,
            request_id,
            may_create,
        }) = self.finds.remove(&ticket)
        else {
            return;
        };
        let letter = match self.partitions(result, may_create) {
            Ok(Found::ToBeMade(partitions)) => SessionLetter::TopicToBeMade {
                request_id,
                partitions,
            },
            Ok(Found::With(partitions)) => SessionLetter::TopicFound {
                request_id,
                partitions,
            },
            Err(refusal) => SessionLetter::TopicRefused {
                request_id,
                refusal,
            },
        };
        turn.tell(session, letter);
    }

    /// Expectation: Java, Go and C++ close the connection on ServiceNotReady here, so it is never said.
    fn partitions(
        &self,
        result: Result<TopicFacts, LogError>,
        may_create: bool,
    ) -> Result<Found, Refusal> {
        let facts = match result {
            Ok(facts) => facts,
            Err(LogError::NoSuchNamespace(_)) => TopicFacts::default(),
            Err(LogError::NoSuchTopic(_)) => TopicFacts {
                namespace_exists: true,
                ..TopicFacts::default()
            },
            Err(error) => {
                let text = format!("The metadata of {} cannot be read: {error}", self.name);
                return Err(refusal(RefusalCode::MetadataError, text));
            }
        };
        // A partition has no partitions of its own. It may be made if its topic has so many, and only then.
        let (partitions, is_promised) = match self.name.partition() {
            Some(index) => (None, facts.partitions.map(|count| index < count)),
            None => (facts.partitions, None),
        };
        if facts.exists || partitions.is_some() || self.passes_now() {
            return Ok(Found::With(partitions.unwrap_or(0)));
        }
        if !facts.namespace_exists {
            let text = format!(
                "Namespace not found: {} does not exist",
                self.name.namespace()
            );
            return Err(refusal(RefusalCode::TopicNotFound, text));
        }
        if may_create && is_promised.unwrap_or(self.settings.auto_create_topics) {
            return Ok(match self.settings.auto_partitions {
                0 => Found::With(0),
                _ if self.name.partition().is_some() || is_for_failures(&self.name) => {
                    Found::With(0)
                }
                partitions => Found::ToBeMade(partitions),
            });
        }
        Err(refusal(
            RefusalCode::TopicNotFound,
            format!("Topic {} not found", self.name),
        ))
    }
}

/// Expectation: clients make topics with these endings for messages that were not consumed, and take them to have no
/// partitions.
pub(crate) fn is_for_failures(name: &TopicName) -> bool {
    let name = name.base();
    name.ends_with("-DLQ") || name.ends_with("-RETRY")
}
