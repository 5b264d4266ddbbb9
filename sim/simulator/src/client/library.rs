//! The client libraries whose habits the applications have, and a consumer's options.
//!
//! The habits are those of Java 4.0, C++ 4.1, which Python wraps, and Go 0.19.

use crate::dice;
use crate::switches::Switch;
use crate::world::World;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    /// It speaks as Java, but drops stale copies, acknowledges by batch index, and never reuses a sequence
    /// id. So no habit of a library excuses what it loses.
    Careful,
    /// It is as careful, but has the name of `hulse-client`. So its ordered consumers and its readers get
    /// chunks in the order of the log.
    Hulse,
    Java,
    Cpp,
    Go,
}

impl Library {
    /// One of those that are switched on.
    pub fn draw(world: &World) -> Library {
        let mut all = vec![Library::Java, Library::Cpp, Library::Go, Library::Hulse];
        all.retain(|library| library.switch().is_some_and(|switch| world.has(switch)));
        if all.is_empty() {
            Library::Careful
        } else {
            dice::pick(&all)
        }
    }

    pub fn switch(self) -> Option<Switch> {
        match self {
            Library::Careful => None,
            Library::Hulse => Some(Switch::HulseClients),
            Library::Java => Some(Switch::JavaClients),
            Library::Cpp => Some(Switch::CppClients),
            Library::Go => Some(Switch::GoClients),
        }
    }

    pub fn client_version(self) -> &'static str {
        match self {
            Library::Careful | Library::Java => "Pulsar-Java-v4.0.8",
            Library::Hulse => "Hulse-client-v0.2.0",
            Library::Cpp => "Pulsar-CPP-v4.1.0",
            Library::Go => "Pulsar-Go-v0.19.0",
        }
    }

    /// Whether it has consumer epochs, highest sequence ids and protocol version 21.
    pub fn speaks_as_java(self) -> bool {
        self.is_careful() || self == Library::Java
    }

    pub fn is_careful(self) -> bool {
        matches!(self, Library::Careful | Library::Hulse)
    }

    /// Whether it returns permits for the acknowledged messages of a batch too.
    pub fn returns_permits_for_acked(self) -> bool {
        self == Library::Go
    }

    pub fn has_transactions(self) -> bool {
        self != Library::Cpp
    }

    /// How many messages the application still gets when the library clears its receiver queue.
    pub fn messages_in_hand(self) -> usize {
        match self {
            Library::Careful | Library::Hulse => 0,
            Library::Java | Library::Cpp => dice::pick(&[0, 1, 1, 5]),
            // Its channel to the application is never cleared.
            Library::Go => 10,
        }
    }
}

/// What an application has configured for its consumer.
#[derive(Clone, Copy, Debug)]
pub struct ConsumerOptions {
    pub library: Library,
    pub receiver_queue: usize,
    pub has_batch_index_acks: bool,
    pub ack_group_time: Option<Duration>,
    pub ack_timeout: Option<Duration>,
    pub nack_delay: Duration,
}

impl ConsumerOptions {
    pub fn draw(world: &World, library: Library) -> ConsumerOptions {
        let has_timeout = world.has(Switch::AckTimeouts) && library != Library::Go;
        let options = ConsumerOptions {
            library,
            receiver_queue: dice::pick(&[1, 4, 20, 200]),
            has_batch_index_acks: dice::one_in(2),
            ack_group_time: world
                .has(Switch::AckGrouping)
                .then_some(Duration::from_millis(100)),
            ack_timeout: has_timeout.then_some(Duration::from_secs(1)),
            nack_delay: dice::millis(dice::pick(&[0, 300])),
        };
        if library.is_careful() {
            options.corrected()
        } else {
            options
        }
    }

    /// With the settings that the manual advises against stalls.
    pub fn corrected(self) -> ConsumerOptions {
        ConsumerOptions {
            has_batch_index_acks: true,
            ..self
        }
    }
}
