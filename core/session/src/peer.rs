//! The client's identity and capabilities, from CONNECT.

use crate::authorization::Principal;
use hulse_events::library::{Library, LibraryName};
use hulse_events::replication::LINK_VERSION_SUFFIX;
use hulse_events::{ChunkHabits, ErrorCode};
use hulse_warnings::{Code, Warning};

/// The newest protocol version this broker speaks.
pub(crate) const PROTOCOL_VERSION: i32 = 21;

/// The client version is truncated to this many characters, because it is copied into commands and
/// statistics.
const CLIENT_VERSION_MAX: usize = 256;

#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub address: String,
    pub principal: Principal,
    /// Below 1 if the client announced none.
    pub protocol_version: i32,
    pub client_version: String,
    library: Library,
    /// The feature `supports_repl_dedup_by_lid_and_eid`.
    pub uses_source_positions: bool,
    /// A producer has one name on all partitions.
    pub supports_partial_producer: bool,
    pub supports_entry_metadata: bool,
}

impl Peer {
    pub fn new(address: String) -> Peer {
        Peer {
            address,
            principal: Principal::Anonymous,
            protocol_version: 0,
            client_version: String::new(),
            library: Library::of("", false),
            uses_source_positions: false,
            supports_partial_producer: false,
            supports_entry_metadata: false,
        }
    }

    pub fn set_versions(
        &mut self,
        client_version: &str,
        protocol_version: i32,
        asks_for_entry_metadata: bool,
    ) {
        self.library = Library::of(client_version, asks_for_entry_metadata);
        self.supports_entry_metadata = protocol_version >= 18 && asks_for_entry_metadata;
        self.client_version = client_version.chars().take(CLIENT_VERSION_MAX).collect();
        self.protocol_version = protocol_version;
    }

    /// A warning about one of its producers or consumers, whose name a session does not keep.
    pub fn warning(&self, code: Code) -> Warning {
        Warning::new(code).client("", &self.client_version, &self.address)
    }

    pub fn supports_ping(&self) -> bool {
        self.protocol_version >= 1
    }

    /// `Expectation:` pulsar-rs treats the broker's CLOSE_PRODUCER as an unexpected response and
    /// never notifies its producer. It does handle a closed connection.
    pub fn supports_close_producer(&self) -> bool {
        self.protocol_version >= 5 && self.library.name != LibraryName::PulsarRs
    }

    pub fn supports_close_consumer(&self) -> bool {
        self.protocol_version >= 5
    }

    /// `Expectation:` the Go client unregisters a closed consumer only after notifying it. With an
    /// assigned URL the consumer can resubscribe first, on the same connection with the same id,
    /// and is then unregistered and hangs. A lookup delays it enough.
    pub fn supports_assigned_consumer_url(&self) -> bool {
        self.library.name != LibraryName::Go
    }

    /// `Expectation:` in the C++ client before 4.1, which Python and Node.js wrap, a seek never
    /// returns if its response arrives while the consumer is subscribing again.
    pub fn may_resubscribe_during_seek(&self) -> bool {
        !self.library.is_before(LibraryName::Cpp, (4, 1))
    }

    /// `Expectation:` since 4.0.1, the C++ client counts a consumer as connected once it has sent SUBSCRIBE, and
    /// does not repeat a refused one until it gets CLOSE_CONSUMER. From 4.2 on that holds only for a new consumer.
    /// A needless close doubles its backoff, so it gets one only for the error that passes quickly.
    pub fn needs_close_after_refusal(&self, code: ErrorCode) -> bool {
        let is_before = |version| self.library.is_before(LibraryName::Cpp, version);
        self.library.name == LibraryName::Cpp
            && !is_before((4, 0))
            && !self.client_version.starts_with("Pulsar-CPP-v4.0.0")
            && (is_before((4, 2)) || code == ErrorCode::ServiceNotReady)
    }

    /// `Expectation:` the Go client looks a transaction coordinator up again only when its
    /// connection closes.
    pub fn follows_coordinators(&self) -> bool {
        self.library.name != LibraryName::Go
    }

    /// `Expectation:` the Go client returns the joined or decrypted payload only if the entry states an
    /// uncompressed size. Otherwise it returns the entry's own bytes: the last chunk, or the ciphertext.
    pub fn needs_uncompressed_size(&self) -> bool {
        self.library.name == LibraryName::Go
    }

    /// `Expectation:` the Go client takes a message without payload, properties and batch for a damaged
    /// one, and acknowledges it unseen.
    pub fn drops_empty_messages(&self) -> bool {
        self.library.name == LibraryName::Go
    }

    /// `Expectation:` the Go client reconnects beside its loop of sends, and sometimes twice in a row. It
    /// can then send a pending entry twice on the new connection.
    pub fn doubles_resends(&self) -> bool {
        self.library.name == LibraryName::Go
    }

    /// `Expectation:` the Go client numbers an unbatched message before it queues it, and sends it ahead
    /// of a batch that it has begun earlier.
    pub fn reorders_ids(&self) -> bool {
        self.library.name == LibraryName::Go
    }

    /// `Expectation:` the C++ client fails a single send only for `ChecksumError`. After any other error it
    /// reconnects, and repeats that send and all later ones until they time out.
    pub fn repeats_refused_sends(&self) -> bool {
        self.library.name == LibraryName::Cpp
    }

    /// `Expectation:` the C++ client keeps the first chunks of a message over a reconnect, and discards the
    /// message if it begins again under the same uuid. Under another, the old half just expires.
    pub fn keeps_half_messages(&self) -> bool {
        self.library.name == LibraryName::Cpp
    }

    /// `Expectation:` each habit is as read in the library's source.
    pub fn chunk_habits(&self) -> ChunkHabits {
        let name = self.library.name;
        let is_link = self.client_version.ends_with(LINK_VERSION_SUFFIX);
        let may_be_old_java = self.library.is_before(LibraryName::Cpp, (2, 8));
        ChunkHabits {
            acks_each_chunk: is_link
                || matches!(name, LibraryName::PulsarRs | LibraryName::PulsarFlex),
            acks_all_chunks_at_once: name == LibraryName::Java,
            drops_acked_ids: name == LibraryName::Java || may_be_old_java,
            needs_rising_ids: name == LibraryName::Hulse && !is_link,
        }
    }

    pub fn supports_active_consumer_change(&self) -> bool {
        self.protocol_version >= 12
    }

    pub fn supports_topic_migrated(&self) -> bool {
        self.protocol_version >= 20
    }

    /// `Expectation:` the Go and C++ clients (and so Python and Node) close the connection on
    /// REACHED_END_OF_TOPIC and reconnect in a loop. Without it they just wait.
    pub fn supports_end_of_topic(&self) -> bool {
        self.protocol_version >= 9
            && matches!(
                self.library.name,
                LibraryName::Java | LibraryName::PulsarRs | LibraryName::Hulse
            )
    }

    /// `Expectation:` the Go client before 0.20 registers a consumer only between the SUBSCRIBE
    /// response and its first FLOW, and drops what arrives for it earlier.
    pub fn drops_early_commands(&self) -> bool {
        self.library.is_before(LibraryName::Go, (0, 20))
    }

    /// `Expectation:` the Go client from 0.13 to 0.21 returns a permit for each message of a batch
    /// that was acknowledged before. If those cost nothing, its bounded queue overflows, and the
    /// connection stops reading. Later versions are left out until they have been tried: one that
    /// returns fewer permits than it is charged would run out of them.
    pub fn returns_permits_for_acked(&self) -> bool {
        let is_before = |version| self.library.is_before(LibraryName::Go, version);
        is_before((0, 22)) && !is_before((0, 13))
    }
}

#[cfg(test)]
mod tests;
