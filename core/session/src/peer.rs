//! Who is at the other end, as it said in CONNECT.

use crate::authorization::Principal;

/// The newest protocol version this broker speaks.
pub(crate) const PROTOCOL_VERSION: i32 = 21;

/// Longest client version that is kept, characters; it is repeated in letters and statistics.
const CLIENT_VERSION_MAX: usize = 256;

#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub address: String,
    pub principal: Principal,
    /// As announced, below 1 if nothing was.
    pub protocol_version: i32,
    pub client_version: String,
}

impl Peer {
    pub fn new(address: String) -> Peer {
        Peer {
            address,
            principal: Principal::Anonymous,
            protocol_version: 0,
            client_version: String::new(),
        }
    }

    pub fn set_versions(&mut self, client_version: &str, protocol_version: i32) {
        self.client_version = client_version.chars().take(CLIENT_VERSION_MAX).collect();
        self.protocol_version = protocol_version;
    }

    pub fn supports_ping(&self) -> bool {
        self.protocol_version >= 1
    }

    /// `Expectation:` pulsar-rs takes a CLOSE_PRODUCER from the broker for an answer nobody waits for, and its
    /// producer never learns of it; a closed connection it understands.
    pub fn supports_close_producer(&self) -> bool {
        self.protocol_version >= 5 && !self.client_version.starts_with("pulsar-rs")
    }

    pub fn supports_close_consumer(&self) -> bool {
        self.protocol_version >= 5
    }

    /// `Expectation:` the Go client forgets a consumer that was closed after it has told it so. One that knows where its topic is
    /// may be back by then, on the same connection and with the same number: it is forgotten, and waits for good. To look the
    /// topic up first takes long enough.
    pub fn supports_assigned_consumer_url(&self) -> bool {
        !self.client_version.starts_with("Pulsar-Go")
    }

    pub fn supports_active_consumer_change(&self) -> bool {
        self.protocol_version >= 12
    }

    pub fn supports_topic_migrated(&self) -> bool {
        self.protocol_version >= 20
    }

    /// `Expectation:` the clients of Go and C++ (so those of Python and Node too) close their connection when they get a
    /// REACHED_END_OF_TOPIC, come back, and get it again; without it they just wait.
    pub fn supports_end_of_topic(&self) -> bool {
        let is_known = |name| self.client_version.starts_with(name);
        self.protocol_version >= 9 && ["Pulsar-Java", "pulsar-rs"].into_iter().any(is_known)
    }
}
