//! A message id as people give it, and as clients and Hulse's commands print it.

use crate::{Position, TopicName};
use std::fmt;

/// A message's entry, with its partition and its place in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageId {
    /// The entry.
    pub position: Position,
    /// The partition index.
    pub partition: Option<u32>,
    /// The batch index.
    pub index: Option<u32>,
}

impl MessageId {
    /// Parses `ledger:entry[:partition[:index]]`, or `(ledger,entry,partition,index)` as printed by the
    /// C++ and Python clients. A chunked message's id is two of these with a semicolon between.
    pub fn parse(text: &str) -> Result<MessageId, String> {
        let last = text.rsplit(';').next().unwrap_or(text);
        let plain = last.trim_start_matches('(').trim_end_matches(')');
        let numbers: Result<Vec<i64>, _> = plain
            .split([':', ','])
            .map(|it| it.trim().parse())
            .collect();
        let Ok([ledger, entry, rest @ ..]) = numbers.as_deref() else {
            let text = format!("'{text}' is not a message id; expected LEDGER:ENTRY, such as 3:17");
            return Err(text);
        };
        // -1 means not partitioned or not batched.
        let optional = |at: usize| {
            rest.get(at)
                .filter(|it| **it >= 0)
                .map(|it| u32::try_from(*it).unwrap_or(u32::MAX))
        };
        Ok(MessageId {
            position: Position::new(*ledger, *entry),
            partition: optional(0),
            index: optional(1),
        })
    }

    /// Whether an id that [`Self::parse`] takes ends with its partition. Go prints this form also for a
    /// message of a batch, so it does not show whether one message is meant or the whole entry.
    #[must_use]
    pub fn omits_index(text: &str) -> bool {
        let last = text.rsplit(';').next().unwrap_or(text);
        last.split([':', ',']).count() == 3
    }

    /// Where the message is, in a topic of `count` partitions.
    pub fn partition_of(self, topic: &TopicName, count: u32) -> Result<TopicName, String> {
        let text = match self.partition {
            // Go prints the partition 0 for a topic without partitions.
            index
                if count == 0
                    && index.is_none_or(|it| it == topic.partition().unwrap_or(0) || it == 0) =>
            {
                return Ok(topic.clone());
            }
            Some(index) => match topic.partition_name(index).ok().filter(|_| index < count) {
                Some(partition) => return Ok(partition),
                None => format!(
                    "{topic} has {count} partitions, so no partition {index}; a message id is LEDGER:ENTRY:PARTITION:INDEX, with -1 for none"
                ),
            },
            None => format!(
                "{topic} has {count} partitions: specify the message as LEDGER:ENTRY:PARTITION, such as 3:17:0"
            ),
        };
        Err(text)
    }
}

/// The shortest form that `parse` takes back.
impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.position.ledger, self.position.entry)?;
        match (self.partition, self.index) {
            (None, None) => Ok(()),
            (Some(partition), None) => write!(f, ":{partition}"),
            (partition, Some(index)) => write!(f, ":{}:{index}", partition.map_or(-1, i64::from)),
        }
    }
}
