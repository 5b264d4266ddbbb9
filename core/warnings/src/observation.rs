//! What topics and sessions report.

use crate::Code;

/// Clients choose the names, so those are cut to this many characters.
const NAME_CHARACTERS_MAX: usize = 256;

/// News about the warnings of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Observation {
    /// A mistake was seen.
    Raised(Warning),
    /// The warnings with this code no longer hold. A subscription or a client narrows them down.
    Withdrawn(Warning),
    /// The topic was deleted on request, so a new one of its name starts without warnings.
    TopicDeleted,
}

/// A mistake, and who has made it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// Its row of the table.
    pub code: Code,
    /// The subscription concerned.
    pub subscription: Option<String>,
    /// The producer or consumer concerned.
    pub client: Option<Client>,
    /// What the table cannot say, such as a message id.
    pub detail: Option<String>,
    /// How often it was seen.
    pub count: u64,
}

/// A producer or a consumer. A field is empty if it is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// The producer's or consumer's name.
    pub name: String,
    /// The version that its library announces.
    pub version: String,
    /// Its network address.
    pub address: String,
}

impl Warning {
    /// A warning about a whole topic, seen once.
    #[must_use]
    pub fn new(code: Code) -> Warning {
        Warning {
            code,
            subscription: None,
            client: None,
            detail: None,
            count: 1,
        }
    }

    /// Names the subscription.
    #[must_use]
    pub fn subscription(mut self, name: &str) -> Warning {
        self.subscription = Some(name.chars().take(NAME_CHARACTERS_MAX).collect());
        self
    }

    /// Names the client.
    #[must_use]
    pub fn client(mut self, name: &str, version: &str, address: &str) -> Warning {
        self.client = Some(Client {
            name: name.chars().take(NAME_CHARACTERS_MAX).collect(),
            version: version.to_owned(),
            address: address.to_owned(),
        });
        self
    }

    /// Adds a detail.
    #[must_use]
    pub fn detail(mut self, detail: String) -> Warning {
        self.detail = Some(detail);
        self
    }

    /// Sets the count.
    #[must_use]
    pub fn count(mut self, count: u64) -> Warning {
        self.count = count;
        self
    }

    /// The name of its client.
    #[must_use]
    pub fn client_name(&self) -> Option<&str> {
        self.client.as_ref().map(|client| client.name.as_str())
    }
}
