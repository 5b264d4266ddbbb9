//! How each library numbers its messages.

use crate::client::library::Library;
use hulse_reference_model::MessageId;

pub struct SequenceIds {
    library: Library,
    next: u64,
    /// No message has had this id or a higher one.
    unused_from: u64,
    /// Whether the next connect takes the broker's last id.
    follows_broker: bool,
    /// The ids that Go has given to messages which are not sent yet.
    overtaken: Vec<u64>,
    /// The first id of the latest batch.
    last_batch: Option<u64>,
}

/// The ids of one message or batch.
pub struct Assigned {
    pub first: u64,
    pub last: u64,
    /// An earlier message has had the first id or a higher one.
    pub is_reused: bool,
}

impl SequenceIds {
    pub fn new(library: Library) -> SequenceIds {
        SequenceIds {
            library,
            next: 0,
            unused_from: 0,
            follows_broker: true,
            overtaken: Vec::new(),
            last_batch: None,
        }
    }

    pub fn on_connected(&mut self, last_sequence_id: i64) {
        if self.follows_broker {
            self.next = (last_sequence_id + 1).cast_unsigned();
        }
        self.follows_broker &= last_sequence_id == -1 && self.library != Library::Go;
    }

    pub fn on_receipt(&mut self) {
        self.follows_broker = false;
    }

    /// Numbers `count` messages, which begin with `first_message`.
    pub fn assign(&mut self, first_message: MessageId, count: usize, is_batch: bool) -> Assigned {
        let first = match self.library {
            Library::Go => self.reordered(first_message, is_batch),
            Library::Careful | Library::Hulse => first_message as u64,
            _ => self.next,
        };
        let end = first + count as u64;
        self.next = if self.library == Library::Go {
            self.next.max(end)
        } else {
            end
        };
        self.follows_broker &= self.library == Library::Cpp;
        let is_reused = first < self.unused_from;
        self.unused_from = self.unused_from.max(self.next);
        Assigned {
            first,
            last: end - 1,
            is_reused,
        }
    }

    /// Go's entries overtake each other, but its batches keep their order.
    fn reordered(&mut self, first_message: MessageId, is_batch: bool) -> u64 {
        let late = self
            .overtaken
            .pop_if(|id| first_message % 2 == 1 && (!is_batch || Some(*id) > self.last_batch));
        if late.is_none() && first_message.is_multiple_of(3) {
            self.overtaken.push(self.next);
            self.next += 1;
        }
        let first = late.unwrap_or(self.next);
        if is_batch {
            self.last_batch = Some(first);
        }
        first
    }
}
